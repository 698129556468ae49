//! The RDB encoding of vector sets, which is that of Redis 8.
//!
//! ```text
//! set:    dimensions, count, quantization | M << 8, flags, [input dimensions, matrix], node...
//! node:   name, [attributes], components, number of parameters, parameter...
//! params: ID, level | version << 24, layer..., norm | range << 32
//! layer:  number of links, capacity, ID..., [worst link, in version 1]
//! ```
//!
//! Nodes are written in version 0, for which Redis computes the worst links when it loads the set.

use crate::names::{Element, Names};
use crate::projection::Projection;
use crate::set::{DIMENSIONS_MAX, M_DEFAULT, M_RANGE, VectorSet};
use hnsw::{Graph, Loader, NodeId, Quantization, Space};
use rdb::{DataType, DecodeError, FieldReader};
use values::{ExtensionRef, ExtensionValue, Field, ModuleTypeId, RelocationStep};

/// The name of the type, and its decoder.
pub(crate) const TYPE: DataType =
    DataType::new(ModuleTypeId::new("vectorset", 0), |fields, _version| {
        load(fields).map(ExtensionRef::new)
    });

const HAS_PROJECTION: u64 = 1;
const HAS_ATTRIBUTES: u64 = 2;

const BAD_HEADER: DecodeError = DecodeError("vector set with an invalid header");
const BAD_NODE: DecodeError = DecodeError("vector set with an invalid element");
const BAD_LINK: DecodeError = DecodeError("vector set with an invalid link");

impl ExtensionValue for VectorSet {
    fn relocate(&mut self, step: &mut RelocationStep<'_>) {
        self.graph.relocate(step);
        self.names.relocate(step);
    }

    fn copied(&self) -> Option<ExtensionRef> {
        Some(ExtensionRef::new(self.clone()))
    }

    fn module_type(&self) -> ModuleTypeId {
        TYPE.id
    }

    fn save(&self, write: &mut dyn FnMut(Field<'_>)) {
        let graph = &self.graph;
        let space = self.space;
        let quantization = match space.quantization {
            Quantization::None => 0,
            Quantization::Q8 => 1,
            Quantization::Binary => 2,
        };
        let has_attributes = self.names.with_attributes() > 0;
        let flags = u64::from(self.projection.is_some()) * HAS_PROJECTION
            + u64::from(has_attributes) * HAS_ATTRIBUTES;
        let config = quantization | ((graph.m() as u64) << 8);
        for number in [space.dimensions as u64, graph.len().into(), config, flags] {
            write(Field::Unsigned(number));
        }
        if let Some(Projection { input_dimensions, weights }) = &self.projection {
            write(Field::Unsigned(*input_dimensions as u64));
            write(Field::Bytes(&weights.iter().flat_map(|x| x.to_le_bytes()).collect::<Vec<_>>()));
        }
        for node in 0..graph.len() {
            let element = self.names.get(node);
            write(Field::Bytes(&element.name));
            if has_attributes {
                write(Field::Bytes(element.attributes.as_deref().unwrap_or_default()));
            }
            write(Field::Bytes(graph.vector(node).components()));
            let parameters = parameters(graph, node);
            write(Field::Unsigned(parameters.len() as u64));
            for parameter in parameters {
                write(Field::Unsigned(parameter));
            }
        }
    }

    /// The order of the nodes and their links depend on the server.
    fn each_element(&self, visit: &mut dyn FnMut(&[&[u8]])) -> bool {
        let weights = self.projection.iter().flat_map(|projection| projection.weights.iter());
        visit(&[&weights.flat_map(|weight| weight.to_le_bytes()).collect::<Vec<_>>()]);
        for node in 0..self.graph.len() {
            let element = self.names.get(node);
            let vector = self.graph.vector(node);
            let attributes = element.attributes.as_deref().unwrap_or_default();
            let [norm, range] = [vector.norm(), vector.range()].map(f32::to_le_bytes);
            visit(&[&element.name, attributes, vector.components(), &norm, &range]);
        }
        true
    }

    fn heap_bytes(&self) -> usize {
        let matrix = self.projection.as_ref().map_or(0, |matrix| size_of_val(&*matrix.weights));
        self.graph.heap_bytes() + self.names.heap_bytes() + matrix
    }
}

fn parameters(graph: &Graph, node: NodeId) -> Vec<u64> {
    // Redis reserves the ID 0.
    let label = |node: &NodeId| u64::from(*node) + 1;
    let mut parameters = vec![label(&node), graph.level(node) as u64];
    for layer in 0..=graph.level(node) {
        let links = graph.links(node, layer);
        parameters.extend([links.len() as u64, graph.links_max(layer) as u64]);
        parameters.extend(links.iter().map(label));
    }
    let vector = graph.vector(node);
    parameters
        .push(u64::from(vector.norm().to_bits()) | (u64::from(vector.range().to_bits()) << 32));
    parameters
}

fn dimensions(fields: &mut FieldReader<'_>) -> Result<usize, DecodeError> {
    let count = usize::try_from(fields.unsigned()?).ok();
    count.filter(|count| (1..=DIMENSIONS_MAX).contains(count)).ok_or(BAD_HEADER)
}

fn load(fields: &mut FieldReader<'_>) -> Result<VectorSet, DecodeError> {
    let dimensions = dimensions(fields)?;
    let count = fields.unsigned()?;
    let config = fields.unsigned()?;
    let flags = fields.unsigned()?;
    let [quantization, m_low, m_high, ..] = config.to_le_bytes();
    let quantization = match quantization {
        0 => Quantization::None,
        1 => Quantization::Q8,
        2 => Quantization::Binary,
        _ => return Err(BAD_HEADER),
    };
    let m = match u16::from_le_bytes([m_low, m_high]) {
        0 => M_DEFAULT,
        m => usize::from(m),
    };
    if !M_RANGE.contains(&m) || count >= u64::from(NodeId::MAX) {
        return Err(BAD_HEADER);
    }
    let projection = (flags & HAS_PROJECTION != 0).then(|| load_projection(fields, dimensions));
    let projection = projection.transpose()?;
    let space = Space { dimensions, quantization };
    let mut loader = Loader::new(Graph::new(space, m));
    let mut names = Names::new();
    let mut node_uid_max = 0;
    for _ in 0..count {
        let name = fields.bytes()?;
        let attributes = if flags & HAS_ATTRIBUTES == 0 { Vec::new() } else { fields.bytes()? };
        let components = fields.bytes()?;
        let mut parameters = Vec::new();
        for _ in 0..fields.unsigned()? {
            parameters.push(fields.unsigned()?);
        }
        if names.find(&name).is_some() {
            return Err(BAD_NODE);
        }
        let label = load_node(&mut loader, space, &components, &parameters).ok_or(BAD_NODE)?;
        node_uid_max = label.max(node_uid_max);
        names.push(Element::new(&name, &attributes));
    }
    let graph = loader.finish().map_err(|_| BAD_LINK)?;
    Ok(VectorSet { node_uid_max, ..VectorSet::new(space, graph, names, projection) })
}

fn load_projection(fields: &mut FieldReader<'_>, rows: usize) -> Result<Projection, DecodeError> {
    let input_dimensions = dimensions(fields)?;
    let bytes = fields.bytes()?;
    if bytes.len() as u64 != input_dimensions as u64 * rows as u64 * 4 {
        return Err(BAD_HEADER);
    }
    let weights = bytes.as_chunks().0.iter().copied().map(f32::from_le_bytes).collect();
    Ok(Projection { input_dimensions, weights })
}

/// Adds a node to `loader` and returns its saved ID, or `None` if it is invalid.
fn load_node(
    loader: &mut Loader,
    space: Space,
    components: &[u8],
    parameters: &[u64],
) -> Option<u64> {
    let (&[label, header], mut rest) = parameters.split_first_chunk()?;
    let [level, _, _, version @ (0 | 1), ..] = header.to_le_bytes() else { return None };
    let mut layers = Vec::new();
    for _ in 0..=level {
        let (&[len, _capacity], tail) = rest.split_first_chunk()?;
        let (links, tail) = tail.split_at_checked(usize::try_from(len).ok()?)?;
        layers.push(links);
        rest = tail.get(usize::from(version)..)?;
    }
    let scales = rest.first()?.to_le_bytes();
    let norm = f32::from_le_bytes(*scales.first_chunk()?);
    // Redis does not initialize the range of vectors that do not use it.
    let is_ranged = space.quantization == Quantization::Q8;
    let range = if is_ranged { f32::from_le_bytes(*scales.last_chunk()?) } else { 0.0 };
    loader.push(label, &space.assemble(norm, range, components)?, &layers).ok()?;
    Some(label)
}
