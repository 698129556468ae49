//! The options of a VECTOR field.

use crate::arguments::{Arguments, Bytes, name_of, named};
use crate::error::{Code, Result, show};
use hnsw::{AffineSpace, Element, ExactSpace, Geometry, Metric, Vector};

pub(crate) const DIMENSIONS_MAX: usize = 32_768;
/// The maximum M. A graph reserves room for all links of each node.
pub(crate) const M_MAX: usize = 2_048;
pub(crate) const EF_MAX: usize = 1_000_000;

/// The element types and metrics, in the order of their numbers in RDB files.
pub(crate) const ELEMENTS: &[(&str, Element)] = &[
    ("FLOAT32", Element::Float32),
    ("FLOAT64", Element::Float64),
    ("BFLOAT16", Element::Bfloat16),
    ("FLOAT16", Element::Float16),
    ("INT8", Element::Int8),
    ("UINT8", Element::Uint8),
];
pub(crate) const METRICS: &[(&str, Metric)] =
    &[("L2", Metric::L2), ("IP", Metric::InnerProduct), ("COSINE", Metric::Cosine)];

/// The flag of the compressions for which Redis also reduces the number of dimensions.
const LEANVEC: usize = 1 << 16;
/// The compressions and their numbers in RDB files. Redoubt stores 8 bits per component for each of them.
pub(crate) const COMPRESSIONS: &[(&str, usize)] = &[
    ("LVQ4", 4),
    ("LVQ8", 8),
    ("LVQ4x4", 4 | 4 << 8),
    ("LVQ4x8", 4 | 8 << 8),
    ("LeanVec4x8", 4 | 8 << 8 | LEANVEC),
    ("LeanVec8x8", 8 | 8 << 8 | LEANVEC),
];
/// The number of vectors after which Redis trains a compression by default.
const TRAINING_THRESHOLD: u64 = 10_240;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Algorithm {
    Flat,
    Hnsw,
    /// Served by an HNSW graph.
    Vamana,
}

pub(crate) const ALGORITHMS: &[(&str, Algorithm)] =
    &[("FLAT", Algorithm::Flat), ("HNSW", Algorithm::Hnsw), ("SVS-VAMANA", Algorithm::Vamana)];

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct VectorOptions {
    pub(crate) algorithm: Algorithm,
    pub(crate) space: ExactSpace,
    /// The number of links of a node in each upper layer of the graph.
    pub(crate) m: usize,
    pub(crate) ef_construction: usize,
    pub(crate) ef_runtime: usize,
    /// The fraction by which a range query looks beyond its radius, or 0 for the default.
    pub(crate) epsilon: f64,
    /// A number from [`COMPRESSIONS`], or 0 for none.
    pub(crate) compression: usize,
}

impl VectorOptions {
    pub(crate) fn new(algorithm: Algorithm, space: ExactSpace) -> VectorOptions {
        VectorOptions {
            algorithm,
            space,
            m: 16,
            ef_construction: 200,
            ef_runtime: 10,
            epsilon: 0.0,
            compression: 0,
        }
    }

    /// Returns the name of the compression, as FT.INFO reports it.
    pub(crate) fn compression_name(&self) -> &'static str {
        if self.compression == 0 {
            "NO_COMPRESSION"
        } else {
            name_of(COMPRESSIONS, &self.compression)
        }
    }

    /// Returns Redis's default for `TRAINING_THRESHOLD`, or 0 without compression. Only RDB files and FT.INFO use it.
    pub(crate) fn training_threshold(&self) -> u64 {
        if self.compression == 0 { 0 } else { TRAINING_THRESHOLD }
    }

    /// Returns Redis's default for `REDUCE`, or 0 if that does not apply. Only RDB files and FT.INFO use it.
    pub(crate) fn reduced_dimensions(&self) -> usize {
        if self.compression & LEANVEC == 0 { 0 } else { self.space.dimensions / 2 }
    }

    /// Returns the compressed form of the vectors, if it is requested and saves memory.
    fn compressed(&self) -> Option<AffineSpace> {
        Some(AffineSpace(self.space)).filter(|affine| {
            self.compression != 0 && affine.vector_bytes() < self.space.blob_bytes()
        })
    }

    pub(crate) fn geometry(&self) -> Geometry {
        self.compressed().map_or(Geometry::Exact(self.space), Geometry::Affine)
    }

    /// Converts the vector of a document or a query to the form of [`VectorOptions::geometry`]. Returns `None` if `blob`
    /// has the wrong size.
    pub(crate) fn encode(&self, blob: &[u8]) -> Option<Vector> {
        self.compressed().map_or_else(|| self.space.encode(blob), |affine| affine.encode(blob))
    }

    pub(crate) fn parse(arguments: &mut Arguments<'_>) -> Result<VectorOptions> {
        let algorithm = arguments.choice("vector similarity algorithm", ALGORITHMS)?;
        let name = name_of(ALGORITHMS, &algorithm);
        let mut list = arguments.counted("vector similarity number of parameters")?;
        let mut element = None;
        let mut dimensions = None;
        let mut metric = None;
        let space = ExactSpace { dimensions: 1, element: Element::Float32, metric: Metric::L2 };
        let mut options = VectorOptions::new(algorithm, space);
        while let Some(word) = list.next() {
            let word = show(word).to_ascii_uppercase();
            let what = &format!("vector similarity {name} index `{word}`");
            match (word.as_str(), algorithm) {
                ("TYPE", _) => element = Some(list.choice(what, ELEMENTS)?),
                ("DIM", _) => dimensions = Some(list.within(what, 1, DIMENSIONS_MAX)?),
                ("DISTANCE_METRIC", _) => metric = Some(list.choice(what, METRICS)?),
                ("M", Algorithm::Hnsw) => options.m = list.within(what, 1, M_MAX)?,
                ("GRAPH_MAX_DEGREE", Algorithm::Vamana) => {
                    options.m = list.within(what, 1, 2 * M_MAX)?.div_ceil(2);
                }
                ("EF_CONSTRUCTION", Algorithm::Hnsw)
                | ("CONSTRUCTION_WINDOW_SIZE", Algorithm::Vamana) => {
                    options.ef_construction = list.within(what, 1, EF_MAX)?;
                }
                ("EF_RUNTIME", Algorithm::Hnsw) | ("SEARCH_WINDOW_SIZE", Algorithm::Vamana) => {
                    options.ef_runtime = list.within(what, 1, EF_MAX)?;
                }
                ("EPSILON", Algorithm::Hnsw | Algorithm::Vamana) => {
                    options.epsilon = list.within(what, 0.0, f64::MAX)?;
                }
                ("COMPRESSION", Algorithm::Vamana) => {
                    // An AOF of an earlier release can have any name.
                    options.compression = named(COMPRESSIONS, list.word(what)?).unwrap_or(0);
                }
                // These tune storage that Redoubt does not have.
                ("INITIAL_CAP" | "BLOCK_SIZE", _)
                | ("REDUCE" | "TRAINING_THRESHOLD", Algorithm::Vamana) => {
                    _ = list.number::<u64>(what)?;
                }
                ("RERANK", Algorithm::Hnsw) => _ = list.word(what)?,
                _ => {
                    return Code::Argument
                        .fail(format_args!("Bad arguments for algorithm {name}: {word}"));
                }
            }
        }
        let missing = |option: &str| {
            Code::Argument.error(format_args!("Missing mandatory parameter: cannot create {name} index without specifying {option} argument"))
        };
        options.space = ExactSpace {
            element: element.ok_or_else(|| missing("TYPE"))?,
            dimensions: dimensions.ok_or_else(|| missing("DIM"))?,
            metric: metric.ok_or_else(|| missing("DISTANCE_METRIC"))?,
        };
        Ok(options)
    }

    /// Returns the arguments from which [`VectorOptions::parse`] builds the options.
    pub(crate) fn arguments(&self) -> Vec<Bytes> {
        let VectorOptions {
            algorithm,
            space,
            m,
            ef_construction,
            ef_runtime,
            epsilon,
            compression,
        } = self;
        let element = name_of(ELEMENTS, &space.element);
        let metric = name_of(METRICS, &space.metric);
        let mut tuning = match algorithm {
            Algorithm::Flat => String::new(),
            Algorithm::Hnsw => format!(
                "M {m} EF_CONSTRUCTION {ef_construction} EF_RUNTIME {ef_runtime} EPSILON {epsilon}"
            ),
            Algorithm::Vamana => format!(
                "GRAPH_MAX_DEGREE {} CONSTRUCTION_WINDOW_SIZE {ef_construction} SEARCH_WINDOW_SIZE {ef_runtime} EPSILON {epsilon}",
                2 * m
            ),
        };
        if *compression != 0 {
            tuning = format!("{tuning} COMPRESSION {}", self.compression_name());
        }
        let list =
            format!("TYPE {element} DIM {} DISTANCE_METRIC {metric} {tuning}", space.dimensions);
        let line = format!(
            "{} {} {list}",
            name_of(ALGORITHMS, algorithm),
            list.split_whitespace().count()
        );
        line.split_whitespace().map(Bytes::from).collect()
    }
}
