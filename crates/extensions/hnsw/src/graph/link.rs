//! The choice of links when a node is inserted or removed.
//!
//! Links are reciprocal, so a full node can gain a link only if another node loses one. The rules below avoid dropping
//! the links that join clusters, and the last links of a node.

use super::{Graph, Neighbor, NodeId};
use crate::Vector;

/// The number of hash bits per level: each layer has 1/16 of the nodes of the layer below.
const LEVEL_BITS: u32 = 4;

/// A link that is this many times longer than its replacement may be the only one between two clusters.
const BRIDGE_RATIO: f32 = 1.5;

/// The number of former neighbors that are considered for each node after a removal.
const REPAIR_CANDIDATES: usize = 64;

/// A new node and the candidates for its links. It is valid until a node is removed from the graph that it was
/// prepared on.
#[derive(Debug)]
pub struct Insertion {
    vector: Vector,
    /// The candidates in each layer of the node, from layer 0 upwards.
    layers: Vec<Vec<Neighbor>>,
    /// The number of nodes in the graph that was searched.
    searched: NodeId,
}

impl Graph {
    /// Appends a node and links it to some of the `ef` nearest nodes. Its level is derived from `hash`.
    pub fn insert(&mut self, vector: Vector, hash: u64, ef: usize) -> NodeId {
        self.commit(self.prepare(vector, hash, ef))
    }

    /// Performs the search of [`Graph::insert`], which is most of its work.
    pub fn prepare(&self, vector: Vector, hash: u64, ef: usize) -> Insertion {
        let level = (hash.trailing_zeros() / LEVEL_BITS) as usize;
        let mut layers = vec![Vec::new(); level + 1];
        if !self.is_empty() {
            let top = level.min(self.top_level());
            let mut start = self.descend(vector.view(), top);
            for layer in (0..=top).rev() {
                let candidates = self.search_layer(
                    vector.view(),
                    start,
                    layer,
                    ef.max(self.m),
                    usize::MAX,
                    &mut |_| true,
                );
                start = candidates[0];
                layers[layer] = candidates;
            }
        }
        Insertion { vector, layers, searched: self.len() }
    }

    /// Returns a node with the same bytes as the vector of `insertion`, among its candidates and the nodes that were
    /// appended since it was prepared.
    pub fn find_equal(&self, insertion: &Insertion) -> Option<NodeId> {
        let candidates = insertion.layers.iter().flatten().map(|candidate| candidate.node());
        let mut nodes = candidates.chain(insertion.searched..self.len());
        nodes.find(|&node| self.vector(node) == insertion.vector.view())
    }

    /// Appends and links a node that was prepared on this graph or on an equal one.
    ///
    /// The nodes that were appended since then are also candidates, at the cost of one distance each. A batch can
    /// therefore be prepared in parallel, even if its vectors are nearest to each other.
    pub fn commit(&mut self, Insertion { vector, layers, searched }: Insertion) -> NodeId {
        let recent: Vec<_> =
            (searched..self.len()).map(|other| self.measure(vector.view(), other)).collect();
        let node = self.push_node(&vector, layers.len() - 1);
        for (layer, mut candidates) in layers.into_iter().enumerate().rev() {
            candidates.extend(recent.iter().filter(|other| self.level(other.node()) >= layer));
            candidates.sort_unstable();
            self.link(node, layer, &candidates);
        }
        node
    }

    /// Links `node` to `candidates`, which are sorted by distance.
    fn link(&mut self, node: NodeId, layer: usize, candidates: &[Neighbor]) {
        // First come candidates in directions that no chosen neighbor covers, then the nearest of the others.
        let mut covered = Vec::new();
        for &candidate in candidates {
            if self.free_slots(node, layer) == 0 {
                return;
            }
            let is_nearer =
                |&link: &u32| self.distance(link, candidate.node()) < candidate.distance();
            if self.links(node, layer).iter().any(is_nearer) {
                covered.push(candidate);
            } else {
                self.try_connect(node, candidate, layer);
            }
        }
        for candidate in covered {
            if self.links(node, layer).len() >= self.links_max(layer) / 2 {
                break;
            }
            self.try_connect(node, candidate, layer);
        }
        for candidate in candidates {
            if self.links(node, layer).len() >= self.m / 2 || self.free_slots(node, layer) < 2 {
                break;
            }
            self.splice(node, candidate.node(), layer);
        }
    }

    /// Links `node` to `candidate` if that has a free slot, or a longer link that it can spare.
    fn try_connect(&mut self, node: NodeId, candidate: Neighbor, layer: usize) {
        let target = candidate.node();
        if self.free_slots(target, layer) == 0 {
            let links = self.links(target, layer);
            let is_spare = |link: &Neighbor| {
                let others = self.links(link.node(), layer);
                link.distance() > candidate.distance()
                    && others.len() > self.links_max(layer) / 2
                    && (link.distance() < candidate.distance() * BRIDGE_RATIO
                        || others.iter().any(|other| links.contains(other)))
            };
            let sorted = self.by_distance(target, links.iter().copied());
            let Some(spare) = sorted.into_iter().rfind(is_spare) else { return };
            self.disconnect(target, spare.node(), layer);
        }
        self.connect(node, target, layer);
    }

    /// Links `node`, which has 2 free slots, to `target`. If that is full, `node` is put in the middle of one of its
    /// links, which leaves all nodes connected.
    fn splice(&mut self, node: NodeId, target: NodeId, layer: usize) {
        let own = self.links(node, layer);
        if own.contains(&target) {
            return;
        }
        if self.free_slots(target, layer) == 0 {
            let others = self.links(target, layer).iter().filter(|link| !own.contains(link));
            let nearest = others.map(|&link| self.measure(self.vector(node), link)).min();
            let Some(other) = nearest else { return };
            self.disconnect(target, other.node(), layer);
            self.connect(node, other.node(), layer);
        }
        self.connect(node, target, layer);
    }

    fn by_distance(&self, from: NodeId, nodes: impl Iterator<Item = NodeId>) -> Vec<Neighbor> {
        let mut sorted: Vec<_> = nodes.map(|node| self.measure(self.vector(from), node)).collect();
        sorted.sort_unstable();
        sorted
    }

    /// Removes the links of `node` in `layer`, and pairs up its former neighbors.
    pub(super) fn unlink(&mut self, node: NodeId, layer: usize) {
        let orphans = self.links(node, layer).to_vec();
        for &orphan in &orphans {
            self.disconnect(node, orphan, layer);
        }
        for (at, &orphan) in orphans.iter().enumerate() {
            if self.free_slots(orphan, layer) == 0 {
                continue;
            }
            let own = self.links(orphan, layer);
            let others = orphans[at + 1..].iter().chain(&orphans[..at]).take(REPAIR_CANDIDATES);
            let others = others.filter(|other| !own.contains(other)).copied();
            let sorted = self.by_distance(orphan, others);
            if let Some(other) =
                sorted.iter().find(|other| self.free_slots(other.node(), layer) > 0)
            {
                self.connect(orphan, other.node(), layer);
            } else if let Some(other) = sorted.first()
                && own.len() < self.m / 2
                && self.free_slots(orphan, layer) >= 2
            {
                self.splice(orphan, other.node(), layer);
            }
        }
    }
}
