//! The elements of a set by node ID, with an index in lexicographical order.
//!
//! The index is a sorted list of IDs in copy-on-write chunks, none of which is empty.

use hnsw::{NodeId, Pages};
use std::sync::Arc;
use values::RelocationStep;

/// The number of IDs at which a chunk is split.
const CHUNK_LEN_MAX: usize = 1024;

/// The name and attributes of a node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Element {
    pub(crate) name: Arc<[u8]>,
    pub(crate) attributes: Option<Arc<[u8]>>,
}

impl Element {
    /// Creates an element. Empty attributes are stored as none.
    pub(crate) fn new(name: &[u8], attributes: &[u8]) -> Element {
        Element {
            name: name.into(),
            attributes: (!attributes.is_empty()).then(|| attributes.into()),
        }
    }

    fn heap_bytes(&self) -> usize {
        let size = |bytes: &Arc<[u8]>| (bytes.len() + 16).next_multiple_of(16);
        size(&self.name) + self.attributes.as_ref().map_or(0, size)
    }
}

/// The elements, at the same positions as their nodes in the graph.
#[derive(Clone, Debug)]
pub(crate) struct Names {
    elements: Pages<Element>,
    chunks: Vec<Arc<Vec<NodeId>>>,
    text_bytes: usize,
    with_attributes: usize,
}

impl Names {
    pub(crate) fn new() -> Names {
        let elements = Pages::new(1, 4 << 10);
        Names { elements, chunks: Vec::new(), text_bytes: 0, with_attributes: 0 }
    }

    pub(crate) fn get(&self, node: NodeId) -> &Element {
        &self.elements.row(node)[0]
    }

    /// Returns the number of elements that have attributes.
    pub(crate) fn with_attributes(&self) -> usize {
        self.with_attributes
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        let index_bytes = self.elements.len() as usize * 2 * size_of::<NodeId>();
        self.elements.heap_bytes() + self.text_bytes + index_bytes
    }

    /// Returns the chunk and the position at which `name` is, or would be inserted.
    fn locate(&self, name: &[u8]) -> (usize, usize) {
        let following = self.chunks.partition_point(|chunk| *self.get(chunk[0]).name <= *name);
        let chunk = following.saturating_sub(1);
        let is_before = |&node: &NodeId| *self.get(node).name < *name;
        (chunk, self.chunks.get(chunk).map_or(0, |nodes| nodes.partition_point(is_before)))
    }

    /// Iterates in order over the nodes whose name is at least `name`.
    pub(crate) fn starting_at(&self, name: &[u8]) -> impl Iterator<Item = NodeId> + use<'_> {
        let (chunk, at) = self.locate(name);
        let first = self.chunks.get(chunk).map_or(&[][..], |nodes| &nodes[at..]);
        first
            .iter()
            .chain(self.chunks.iter().skip(chunk + 1).flat_map(|nodes| nodes.iter()))
            .copied()
    }

    pub(crate) fn find(&self, name: &[u8]) -> Option<NodeId> {
        self.starting_at(name).next().filter(|&node| *self.get(node).name == *name)
    }

    /// Appends an element with a new name.
    pub(crate) fn push(&mut self, element: Element) {
        let (chunk, at) = self.locate(&element.name);
        if self.chunks.is_empty() {
            self.chunks.push(Arc::default());
        }
        let nodes = Arc::make_mut(&mut self.chunks[chunk]);
        nodes.insert(at, self.elements.len());
        if nodes.len() == CHUNK_LEN_MAX {
            let upper = nodes.split_off(CHUNK_LEN_MAX / 2);
            self.chunks.insert(chunk + 1, Arc::new(upper));
        }
        self.text_bytes += element.heap_bytes();
        self.with_attributes += usize::from(element.attributes.is_some());
        self.elements.push()[0] = element;
    }

    /// Replaces the attributes of a node. Empty attributes remove them.
    pub(crate) fn set_attributes(&mut self, node: NodeId, attributes: &[u8]) {
        let element = &mut self.elements.row_mut(node)[0];
        self.text_bytes -= element.heap_bytes();
        self.with_attributes -= usize::from(element.attributes.is_some());
        element.attributes = (!attributes.is_empty()).then(|| attributes.into());
        self.text_bytes += element.heap_bytes();
        self.with_attributes += usize::from(element.attributes.is_some());
    }

    /// Removes and returns an element. The last element takes over its ID.
    pub(crate) fn swap_remove(&mut self, node: NodeId) -> Element {
        let element = self.get(node).clone();
        let (chunk, at) = self.locate(&element.name);
        let (last_chunk, last_at) = self.locate(&self.get(self.elements.len() - 1).name);
        Arc::make_mut(&mut self.chunks[last_chunk])[last_at] = node;
        Arc::make_mut(&mut self.chunks[chunk]).remove(at);
        if self.chunks[chunk].is_empty() {
            self.chunks.remove(chunk);
        }
        self.elements.swap_remove(node);
        self.text_bytes -= element.heap_bytes();
        self.with_attributes -= usize::from(element.attributes.is_some());
        element
    }

    /// Relocates the pages of `step`, with their names and attributes.
    pub(crate) fn relocate(&mut self, step: &mut RelocationStep<'_>) {
        let indexes = step.take(self.chunks.len());
        self.chunks[indexes].iter_mut().for_each(|chunk| step.mover.shared_vec(chunk));
        self.elements.relocate(step, |element, mover| {
            mover.shared(&mut element.name);
            element.attributes.iter_mut().for_each(|attributes| mover.shared(attributes));
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn the_index_matches_an_ordered_set() {
        let mut names = Names::new();
        let mut model = BTreeSet::new();
        let mut random = base::random::Random::from_seed(1);
        for _ in 0..8000 {
            let name = random.below(4000).to_string().into_bytes();
            if let Some(node) = names.find(&name) {
                assert!(model.remove(&*names.swap_remove(node).name));
            } else {
                names.push(Element::new(&name, b"{}"));
                assert!(model.insert(name));
            }
        }
        let listed = names.starting_at(b"2").map(|node| names.get(node).name.to_vec());
        assert!(listed.eq(model.range(b"2".to_vec()..).cloned()));
        assert_eq!(names.with_attributes(), model.len());
    }
}
