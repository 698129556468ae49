//! Measures an HNSW index with the default graph parameters: inserts, queries at a fixed recall, and restarts.

use super::{Command, Document, Fixtures, LIMIT_MS, Row, Subject};
use super::{alternate, command, dataset, lower_quartiles, script, script_during};
use crate::report::float;
use crate::{BenchContext, GENERATOR_CPU, SERVER_CPU, server};
use harness::failure::{Failure, Outcome};
use harness::wait;
use harness::wire::{ValueExt, Wire};
use std::fs;

const SCHEMA: &str = "vector VECTOR HNSW 6 TYPE FLOAT32 DIM 384 DISTANCE_METRIC COSINE";
/// The size of a vector.
const VECTOR_BYTES: usize = 384 * size_of::<f32>();
/// The ratio of `--keys` to the number of vectors.
const DIVISOR: u64 = 10;
/// The maximum number of vectors for rewrites.
const REWRITTEN_MAX: u64 = 2_500;
/// The number of neighbors that a query requests.
const NEIGHBORS: usize = 10;
/// The recall at which queries are measured.
const RECALL: f64 = 0.99;
/// The largest `EF_RUNTIME` that is tried.
const EF_MAX: usize = 5_000;
/// The maximum ratio of the time of a query to that of usearch.
const QUERY_TARGET: f64 = 0.6;
/// The maximum ratio of the CPU time of a restart to that without an index.
const RESTART_TARGET: f64 = 2.0;

/// The fields of each document, the query vectors, and the keys of each query's nearest documents.
struct Embeddings {
    documents: Vec<Document>,
    queries: Vec<Vec<u8>>,
    nearest: Vec<Vec<String>>,
}

/// The lowest `EF_RUNTIME` that reaches the recall, and the queries with it.
struct Tuning {
    ef: f64,
    recall: f64,
    queries: Vec<Command>,
}

impl Embeddings {
    fn load(with: &BenchContext<'_>, count: u64) -> Outcome<Embeddings> {
        let directory = dataset(with, count);
        if !directory.join("nearest.txt").exists() {
            script(with, "embeddings", count)?;
        }
        let read = |name| fs::read(directory.join(name));
        let fields = |vector: &[u8]| Document::new([("vector", vector)]);
        let keys = |line: &str| line.split(' ').map(|number| format!("doc:{number}")).collect();
        Ok(Embeddings {
            documents: read("vectors.f32")?.chunks(VECTOR_BYTES).map(fields).collect(),
            queries: read("queries.f32")?.chunks(VECTOR_BYTES).map(Vec::from).collect(),
            nearest: String::from_utf8_lossy(&read("nearest.txt")?).lines().map(keys).collect(),
        })
    }

    fn searches(&self, ef: usize) -> Vec<Command> {
        let search = |vector: &Vec<u8>| {
            let mut search = command("FT.SEARCH idx");
            search.push(format!("*=>[KNN {NEIGHBORS} @vector $v EF_RUNTIME {ef}]").into());
            search.extend(command("NOCONTENT DIALECT 2 PARAMS 2 v"));
            search.push(vector.clone());
            search
        };
        self.queries.iter().map(search).collect()
    }

    fn tune(&self, wire: &mut Wire) -> Outcome<Tuning> {
        let mut ef = NEIGHBORS;
        while ef <= EF_MAX {
            let searches = self.searches(ef);
            let mut found = 0;
            for (reply, nearest) in wire.replies(searches.iter())?.iter().zip(&self.nearest) {
                reply.as_error().map_or(Ok(()), |error| Err(Failure::new(error)))?;
                found += reply.items().iter().filter(|key| nearest.contains(&key.text())).count();
            }
            let recall = float(found as u64) / float((searches.len() * NEIGHBORS) as u64);
            if recall >= RECALL {
                return Ok(Tuning { ef: float(ef as u64), recall, queries: searches });
            }
            ef += ef / 10;
        }
        Err(Failure::new(format!("the index does not reach a recall of {RECALL}")))
    }
}

/// Measures inserts and queries.
pub(super) fn measure(with: &BenchContext<'_>, fixtures: &mut Fixtures) -> Outcome<Vec<Row>> {
    let count = with.plan.keys / DIVISOR;
    let data = Embeddings::load(with, count)?;
    let fill = || Subject::filled(with, "graph", SCHEMA, &data.documents);
    let (mut usearch, (mut indexed, insert_us)) =
        script_during(with, "usearch-build", count, fill)?;
    usearch.extend(script(with, "usearch", count)?);
    let Tuning { ef, recall, queries } = data.tune(&mut indexed.wire)?;
    let [query_us] = alternate(with, [(&mut indexed, &queries)])?;
    fixtures.graph = Some(indexed);
    let row = |name: String, precision, result, key: &str| {
        Row::new(name, precision, result).against("usearch", usearch[key])
    };
    Ok(vec![
        row(format!("HNSW insert with its HSET, {count} vectors, µs"), 0, insert_us, "insert")
            .at_most(1.0),
        row(format!("Lowest EF with a recall of {RECALL}"), 0, ef, "ef"),
        row("Recall at that EF".to_owned(), 3, recall, "recall"),
        row(format!("KNN {NEIGHBORS} at that EF, µs"), 0, query_us, "query").at_most(QUERY_TARGET),
    ])
}

/// Compares a rewritten index with a new one, each at its own `EF_RUNTIME`.
pub(super) fn measure_rewrites(with: &BenchContext<'_>) -> Outcome<Vec<Row>> {
    let count = (with.plan.keys / DIVISOR).min(REWRITTEN_MAX);
    let data = Embeddings::load(with, count)?;
    let (mut plain, _) = Subject::filled(with, "plain", "", &data.documents)?;
    let (mut new, _) = Subject::filled(with, "new", SCHEMA, &data.documents)?;
    let (mut old, _) = Subject::filled(with, "rewritten", SCHEMA, &data.documents)?;
    old.rewrite(&data.documents)?;
    let bytes = [new.index_bytes(&mut plain, count)?, old.index_bytes(&mut plain, count)?];
    let queries = [data.tune(&mut new.wire)?.queries, data.tune(&mut old.wire)?.queries];
    let query_us = alternate(with, [(&mut new, &queries[0]), (&mut old, &queries[1])])?;
    Ok(vec![
        Row::rewritten("index memory per vector, bytes", 0, bytes),
        Row::rewritten(&format!("KNN {NEIGHBORS} at a recall of {RECALL}, µs"), 0, query_us),
    ])
}

/// Measures restarts from a snapshot, until the index is complete.
pub(super) fn measure_restart(
    with: &BenchContext<'_>,
    fixtures: &mut Fixtures,
) -> Outcome<Vec<Row>> {
    let count = with.plan.keys / DIVISOR;
    let data = Embeddings::load(with, count)?;
    let (mut plain, _) = Subject::filled(with, "restarted-plain", "", &data.documents)?;
    let mut indexed = match fixtures.graph.take() {
        Some(graph) => graph,
        None => Subject::filled(with, "graph", SCHEMA, &data.documents)?.0,
    };
    plain.wire.ok(&["SAVE"])?;
    indexed.wire.ok(&["SAVE"])?;
    let mut rounds = Vec::new();
    for _ in 0..with.plan.rounds {
        rounds.push([restart_ms(&mut plain, count)?, restart_ms(&mut indexed, count)?]);
    }
    let [plain_ms, indexed_ms] = lower_quartiles(&rounds);
    let row = Row::new(format!("Restart with {count} vectors, ms"), 0, indexed_ms);
    Ok(vec![row.against("No index", plain_ms).at_most(RESTART_TARGET)])
}

/// Kills the server, starts it again, and returns the CPU time of the new process.
fn restart_ms(subject: &mut Subject, keys: u64) -> Outcome<f64> {
    let node = subject.server.node();
    node.kill();
    server::pin(SERVER_CPU)?;
    node.launch_only()?;
    server::pin(GENERATOR_CPU)?;
    wait::until("the snapshot to load", LIMIT_MS, || {
        node.query(&["DBSIZE"]).ok().filter(|size| *size == keys.to_string())
    })?;
    subject.wire = Wire::open(node.port, LIMIT_MS, None)?;
    subject.wait_until_indexed()?;
    Ok(float(subject.server.process_cpu_us()?) / 1e3)
}
