//! The storage of a graph.
//!
//! Vectors and links are in separate pages, so linking a node never copies the vectors of its neighbors. A list of
//! links is a count followed by a fixed number of slots: 2M in layer 0, and M in each higher layer.
//!
//! Invariants:
//! - Every link is reciprocal. Removal relies on this to find the nodes that refer to a node, and Redis requires it.
//! - The entry point is the first node of the highest level, so a saved graph does not have to record it.

mod link;
mod load;
mod search;
#[cfg(test)]
mod tests;

pub use link::Insertion;
pub use load::{InvalidGraph, Loader};
pub use search::Neighbor;

use crate::{Geometry, Pages, Vector};
use std::cmp::Reverse;
use std::sync::Arc;
use structures::RelocationStep;

/// The position of a node. It changes only as described for [`Graph::swap_remove`].
pub type NodeId = u32;

/// The highest level of a node.
pub const LEVEL_MAX: usize = 16;

/// An HNSW graph. Methods panic if a node or layer does not exist.
#[derive(Clone, Debug)]
pub struct Graph {
    space: Geometry,
    m: usize,
    vectors: Pages<u8>,
    bottom: Pages<u32>,
    /// The links of each node in the layers above 0.
    upper: Pages<Option<Arc<[u32]>>>,
    /// The total number of lists in `upper`.
    upper_lists: usize,
    entry: NodeId,
}

impl Graph {
    /// Creates an empty graph with up to `m` links per node and layer, and twice as many in layer 0.
    pub fn new(space: impl Into<Geometry>, m: usize) -> Graph {
        let space = space.into();
        Graph {
            space,
            m,
            vectors: Pages::new(space.vector_bytes(), 32 << 10),
            bottom: Pages::new(2 * m + 1, 4 << 10),
            upper: Pages::new(1, 4 << 10),
            upper_lists: 0,
            entry: 0,
        }
    }

    /// Creates a graph without links that has a node for each row of `vectors`, which it does not copy. The rows must
    /// have [`Geometry::vector_bytes`] bytes. A level that is missing is 0, and one that is too high is lowered.
    pub fn with_vectors(
        space: impl Into<Geometry>,
        m: usize,
        vectors: Pages<u8>,
        levels: impl IntoIterator<Item = usize>,
    ) -> Graph {
        let mut graph = Graph { vectors, ..Graph::new(space, m) };
        let mut levels = levels.into_iter();
        for _ in 0..graph.len() {
            graph.push_lists(levels.next().unwrap_or(0).min(LEVEL_MAX));
        }
        graph
    }

    /// Returns the parameter M.
    pub fn m(&self) -> usize {
        self.m
    }

    /// Returns the number of nodes.
    pub fn len(&self) -> u32 {
        self.vectors.len()
    }

    /// Returns whether there are no nodes.
    pub fn is_empty(&self) -> bool {
        self.vectors.is_empty()
    }

    /// Returns the heap usage in bytes, in O(1) time.
    pub fn heap_bytes(&self) -> usize {
        let pages = self.vectors.heap_bytes() + self.bottom.heap_bytes() + self.upper.heap_bytes();
        pages + self.upper_lists * (self.m + 1) * size_of::<u32>()
    }

    /// Returns the vector of a node.
    pub fn vector(&self, node: NodeId) -> Vector<&[u8]> {
        Vector(self.vectors.row(node))
    }

    /// Returns the highest layer that contains a node.
    pub fn level(&self, node: NodeId) -> usize {
        self.upper.row(node)[0].as_ref().map_or(0, |lists| lists.len() / (self.m + 1))
    }

    /// Returns the highest level of any node, or 0.
    pub fn top_level(&self) -> usize {
        if self.is_empty() { 0 } else { self.level(self.entry) }
    }

    /// Returns the maximum number of links of a node in a layer.
    pub fn links_max(&self, layer: usize) -> usize {
        if layer == 0 { 2 * self.m } else { self.m }
    }

    /// Returns the neighbors of a node in a layer.
    pub fn links(&self, node: NodeId, layer: usize) -> &[NodeId] {
        let list = if layer == 0 {
            self.bottom.row(node)
        } else {
            &self.upper.row(node)[0].as_deref().unwrap_or_default()[(layer - 1) * (self.m + 1)..]
        };
        &list[1..=list[0] as usize]
    }

    /// Returns the distance between two nodes.
    pub fn distance(&self, one: NodeId, other: NodeId) -> f32 {
        self.space.distance(self.vector(one), self.vector(other))
    }

    fn list_mut(&mut self, node: NodeId, layer: usize) -> &mut [u32] {
        if layer == 0 {
            return self.bottom.row_mut(node);
        }
        let lists = self.upper.row_mut(node)[0].as_mut().expect("the node is in the layer");
        &mut Arc::make_mut(lists)[(layer - 1) * (self.m + 1)..][..=self.m]
    }

    fn free_slots(&self, node: NodeId, layer: usize) -> usize {
        self.links_max(layer) - self.links(node, layer).len()
    }

    /// Adds one direction of a link.
    fn push_link(&mut self, from: NodeId, to: NodeId, layer: usize) {
        let list = self.list_mut(from, layer);
        list[0] += 1;
        list[list[0] as usize] = to;
    }

    fn connect(&mut self, one: NodeId, other: NodeId, layer: usize) {
        self.push_link(one, other, layer);
        self.push_link(other, one, layer);
    }

    fn disconnect(&mut self, one: NodeId, other: NodeId, layer: usize) {
        for (from, to) in [(one, other), (other, one)] {
            let slot = self.slot_of(from, to, layer);
            let list = self.list_mut(from, layer);
            list[slot] = list[list[0] as usize];
            list[0] -= 1;
        }
    }

    /// Returns the position of `to` in the list of `from`.
    fn slot_of(&self, from: NodeId, to: NodeId, layer: usize) -> usize {
        let position = self.links(from, layer).iter().position(|&link| link == to);
        1 + position.expect("links are reciprocal")
    }

    /// Appends a node without links.
    fn push_node(&mut self, vector: &Vector, level: usize) -> NodeId {
        self.vectors.push().copy_from_slice(&vector.0);
        self.push_lists(level)
    }

    /// Appends the empty lists of links for the first vector that has none.
    fn push_lists(&mut self, level: usize) -> NodeId {
        let node = self.bottom.len();
        self.bottom.push();
        self.upper.push()[0] = (level > 0).then(|| vec![0; level * (self.m + 1)].into());
        self.upper_lists += level;
        self.offer_entry(node);
        node
    }

    /// Adds a saved link in both directions. Computes no distance. The arguments are untrusted, so a link that is not
    /// possible is skipped.
    pub fn restore_link(&mut self, node: NodeId, target: NodeId, layer: usize) {
        let has_slot = |end: NodeId| {
            end < self.len()
                && (layer == 0 || self.level(end) >= layer)
                && self.free_slots(end, layer) > 0
        };
        if node != target
            && has_slot(node)
            && has_slot(target)
            && !self.links(node, layer).contains(&target)
        {
            self.connect(node, target, layer);
        }
    }

    /// Makes `node` the entry point if it ranks above the current one.
    fn offer_entry(&mut self, node: NodeId) {
        if (self.level(node), Reverse(node)) > (self.level(self.entry), Reverse(self.entry)) {
            self.entry = node;
        }
    }

    /// Removes a node and links its neighbors to each other. The last node takes over its ID.
    ///
    /// Removing the entry point takes O(N) time to find its successor.
    pub fn swap_remove(&mut self, node: NodeId) {
        for layer in 0..=self.level(node) {
            self.unlink(node, layer);
        }
        self.upper_lists -= self.level(node);
        let last = self.len() - 1;
        for layer in 0..=self.level(last) {
            for neighbor in self.links(last, layer).to_owned() {
                let slot = self.slot_of(neighbor, last, layer);
                self.list_mut(neighbor, layer)[slot] = node;
            }
        }
        self.vectors.swap_remove(node);
        self.bottom.swap_remove(node);
        self.upper.swap_remove(node);
        if self.entry == node {
            self.entry = 0;
            (0..last).for_each(|other| self.offer_entry(other));
        } else if self.entry == last {
            self.entry = node;
        } else if node != last {
            self.offer_entry(node);
        }
    }

    /// Relocates the pages of `step`, for defragmentation.
    pub fn relocate(&mut self, step: &mut RelocationStep<'_>) {
        self.vectors.relocate(step, |_, _| {});
        self.bottom.relocate(step, |_, _| {});
        self.upper
            .relocate(step, |links, mover| links.iter_mut().for_each(|links| mover.shared(links)));
    }
}
