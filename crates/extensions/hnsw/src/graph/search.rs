//! Searches: a greedy descent through the upper layers, and a best-first search within one layer.

use super::{Graph, NodeId};
use crate::Vector;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// The sign bit of a float.
const SIGN: u32 = 1 << 31;

/// A node and its distance from a query. Neighbors are ordered by distance, then by ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Neighbor(u64);

#[allow(clippy::cast_possible_truncation, reason = "each half is a 32-bit field")]
impl Neighbor {
    /// Flipping the sign bit of a positive float, and all bits of a negative one, gives integers in the same order.
    pub(super) fn new(node: NodeId, distance: f32) -> Neighbor {
        let bits = distance.to_bits();
        let ordered = if bits & SIGN == 0 { bits | SIGN } else { !bits };
        Neighbor((u64::from(ordered) << 32) | u64::from(node))
    }

    /// Returns the node.
    pub fn node(self) -> NodeId {
        self.0 as u32
    }

    /// Returns the distance.
    pub fn distance(self) -> f32 {
        let ordered = (self.0 >> 32) as u32;
        f32::from_bits(if ordered & SIGN == 0 { !ordered } else { ordered & !SIGN })
    }
}

/// The nearest nodes found so far.
struct Nearest {
    heap: BinaryHeap<Neighbor>,
    len_max: usize,
}

impl Nearest {
    fn new(len_max: usize) -> Nearest {
        Nearest { heap: BinaryHeap::new(), len_max: len_max.max(1) }
    }

    /// Returns the distance that a node must be below to be added.
    fn bound(&self) -> f32 {
        match self.heap.peek() {
            Some(farthest) if self.heap.len() == self.len_max => farthest.distance(),
            _ => f32::INFINITY,
        }
    }

    /// Adds a node that is below the bound.
    fn add(&mut self, neighbor: Neighbor) {
        if self.heap.len() < self.len_max {
            self.heap.push(neighbor);
        } else if let Some(mut farthest) = self.heap.peek_mut() {
            *farthest = neighbor;
        }
    }

    fn into_sorted(self) -> Vec<Neighbor> {
        let mut neighbors = self.heap.into_vec();
        neighbors.sort_unstable();
        neighbors
    }
}

/// Marks `node` in a bit set. Returns whether it was unmarked.
fn visit(visited: &mut [u64], node: NodeId) -> bool {
    let word = &mut visited[node as usize / 64];
    let bit = 1 << (node % 64);
    let is_new = *word & bit == 0;
    *word |= bit;
    is_new
}

impl Graph {
    /// Returns up to `ef` nodes near `query`, nearest first.
    pub fn search(&self, query: Vector<&[u8]>, ef: usize) -> Vec<Neighbor> {
        self.search_filtered(query, ef, usize::MAX, &mut |_| true)
    }

    /// Returns up to `ef` nodes near `query` that pass `filter`, after following the links of at most `effort` nodes.
    pub fn search_filtered(
        &self,
        query: Vector<&[u8]>,
        ef: usize,
        effort: usize,
        filter: &mut dyn FnMut(NodeId) -> bool,
    ) -> Vec<Neighbor> {
        if self.is_empty() {
            return Vec::new();
        }
        self.search_layer(query, self.descend(query, 0), 0, ef, effort, filter)
    }

    /// Returns the `count` nearest nodes that pass `filter`, by comparing `query` with every node.
    pub fn scan(
        &self,
        query: Vector<&[u8]>,
        count: usize,
        filter: &mut dyn FnMut(NodeId) -> bool,
    ) -> Vec<Neighbor> {
        let mut nearest = Nearest::new(count);
        for node in 0..self.len() {
            let neighbor = self.measure(query, node);
            if neighbor.distance() < nearest.bound() && filter(node) {
                nearest.add(neighbor);
            }
        }
        nearest.into_sorted()
    }

    pub(super) fn measure(&self, query: Vector<&[u8]>, node: NodeId) -> Neighbor {
        Neighbor::new(node, self.space.distance(query, self.vector(node)))
    }

    /// Returns the node at which a search of `layer` starts.
    pub(super) fn descend(&self, query: Vector<&[u8]>, layer: usize) -> Neighbor {
        let mut best = self.measure(query, self.entry);
        for above in (layer + 1..=self.top_level()).rev() {
            loop {
                let links = self.links(best.node(), above).iter();
                match links.map(|&link| self.measure(query, link)).min() {
                    Some(next) if next.distance() < best.distance() => best = next,
                    _ => break,
                }
            }
        }
        best
    }

    pub(super) fn search_layer(
        &self,
        query: Vector<&[u8]>,
        start: Neighbor,
        layer: usize,
        ef: usize,
        effort: usize,
        filter: &mut dyn FnMut(NodeId) -> bool,
    ) -> Vec<Neighbor> {
        let mut visited = vec![0; (self.len() as usize).div_ceil(64)];
        let mut nearest = Nearest::new(ef);
        let mut frontier = BinaryHeap::from([Reverse(start)]);
        let mut batch = Vec::with_capacity(self.links_max(layer));
        visit(&mut visited, start.node());
        if filter(start.node()) {
            nearest.add(start);
        }
        for _ in 0..effort {
            let Some(Reverse(current)) = frontier.pop() else { break };
            if current.distance() > nearest.bound() {
                break;
            }
            let links = self.links(current.node(), layer).iter().copied();
            let unvisited = links.filter(|&link| visit(&mut visited, link));
            batch.extend(unvisited.map(|link| (link, self.vector(link))));
            // Reading the start of all vectors first lets their cache misses overlap.
            std::hint::black_box(batch.iter().fold(0, |sum, (_, vector)| sum ^ vector.0[0]));
            for (node, vector) in batch.drain(..) {
                let distance = self.space.distance(query, vector);
                if distance < nearest.bound() {
                    let neighbor = Neighbor::new(node, distance);
                    frontier.push(Reverse(neighbor));
                    if filter(node) {
                        nearest.add(neighbor);
                    }
                }
            }
        }
        nearest.into_sorted()
    }
}
