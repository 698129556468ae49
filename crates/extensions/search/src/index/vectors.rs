//! The vectors of one field.
//!
//! A new vector goes into a flat list, which queries scan, and the indexer thread later links it into the graph. A
//! deleted node is marked, and unlinked later. Only that thread changes the graph.

use super::contents::DELETED;
use super::documents::Slot;
use crate::clock::Clock;
use crate::error::Result;
use crate::schema::vector::{Algorithm, VectorOptions};
use ahash::AHashMap;
use hnsw::{Graph, Insertion, NodeId, Pages, Vector};
use smallvec::SmallVec;
use std::collections::BTreeSet;

const PAGE_BYTES: usize = 16 << 10;
/// The number of vectors below which a scan is as fast as a graph.
const GRAPH_VECTORS_MIN: usize = 256;
/// The approximate number of distances that a graph search computes per candidate.
pub(crate) const DISTANCES_PER_CANDIDATE: usize = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    Flat(u32),
    Node(NodeId),
}

/// A query vector, or one that is stored.
type View<'a> = Vector<&'a [u8]>;

#[derive(Debug)]
pub(crate) struct Vectors {
    pub(crate) options: VectorOptions,
    flat: Pages<u8>,
    flat_owners: Vec<Slot>,
    graph: Graph,
    node_owners: Vec<Slot>,
    deleted_nodes: BTreeSet<NodeId>,
    places: AHashMap<Slot, SmallVec<[Place; 2]>>,
}

/// The result of the search for the neighbors of the last flat vector.
pub(super) struct Link {
    row: u32,
    vector: Vector,
    insertion: Insertion,
}

/// Identifies a vector in saved graphs, and determines its level.
pub(super) fn hash(vector: &[u8]) -> u64 {
    twox_hash::XxHash3_64::oneshot(vector)
}

impl Vectors {
    pub(super) fn new(options: VectorOptions) -> Vectors {
        Vectors {
            options,
            flat: Pages::new(options.space.vector_bytes(), PAGE_BYTES),
            flat_owners: Vec::new(),
            graph: Graph::new(options.space, options.m.max(2)),
            node_owners: Vec::new(),
            deleted_nodes: BTreeSet::new(),
            places: AHashMap::new(),
        }
    }

    pub(super) fn graph(&self) -> &Graph {
        &self.graph
    }

    fn vector(&self, place: Place) -> View<'_> {
        match place {
            Place::Flat(row) => Vector::from_bytes(self.flat.row(row)),
            Place::Node(node) => self.graph.vector(node),
        }
    }

    /// Replaces the vectors of a document. One that has not changed retains its place.
    pub(super) fn set(&mut self, slot: Slot, vectors: &[&Vector]) {
        let mut old = self.places.remove(&slot).unwrap_or_default();
        let is_kept =
            |(place, new): &(&Place, &&Vector)| self.vector(**place).bytes() == new.bytes();
        let kept = old.iter().zip(vectors).take_while(is_kept).count();
        let mut removed: SmallVec<[Place; 2]> = old.drain(kept..).collect();
        if !vectors.is_empty() {
            self.places.insert(slot, old);
        }
        // Removing the highest row first moves only rows that remain.
        removed.sort_by_key(|place| {
            if let Place::Flat(row) = place {
                std::cmp::Reverse(*row)
            } else {
                std::cmp::Reverse(0)
            }
        });
        for place in removed {
            match place {
                Place::Flat(row) => self.remove_row(row),
                Place::Node(node) => {
                    self.node_owners[node as usize] = DELETED;
                    self.deleted_nodes.insert(node);
                }
            }
        }
        for vector in &vectors[kept..] {
            self.places.entry(slot).or_default().push(Place::Flat(self.flat.len()));
            self.flat.push().copy_from_slice(vector.bytes());
            self.flat_owners.push(slot);
        }
    }

    fn relocate(&mut self, slot: Slot, from: Place, to: Place) {
        self.places
            .get_mut(&slot)
            .into_iter()
            .flatten()
            .filter(|place| **place == from)
            .for_each(|place| *place = to);
    }

    fn remove_row(&mut self, row: u32) {
        self.flat.swap_remove(row);
        self.flat_owners.swap_remove(row as usize);
        if let Some(&moved) = self.flat_owners.get(row as usize) {
            self.relocate(moved, Place::Flat(self.flat.len()), Place::Flat(row));
        }
    }

    /// Returns the number of vectors that are waiting to be linked.
    pub(crate) fn unlinked(&self) -> usize {
        let is_small = self.flat_owners.len() + self.node_owners.len() < GRAPH_VECTORS_MIN;
        if is_small || self.options.algorithm == Algorithm::Flat {
            0
        } else {
            self.flat_owners.len()
        }
    }

    pub(super) fn prepare_link(&self) -> Option<Link> {
        let row = self.unlinked().checked_sub(1)? as u32;
        let bytes = self.flat.row(row);
        let vector = Vector::from_bytes(bytes.to_vec());
        let insertion =
            self.graph.prepare(vector.clone(), hash(bytes), self.options.ef_construction);
        Some(Link { row, vector, insertion })
    }

    /// Moves the vector of `link` into the graph, unless it has been deleted.
    pub(super) fn commit_link(&mut self, Link { row, vector, insertion }: Link) {
        if row < self.flat.len() && self.flat.row(row) == vector.bytes() {
            let node = self.graph.commit(insertion);
            self.adopt(row, node);
            self.remove_row(row);
        }
    }

    /// Gives the newest node the owner of a flat row.
    fn adopt(&mut self, row: u32, node: NodeId) {
        let owner = self.flat_owners[row as usize];
        self.node_owners.push(owner);
        self.relocate(owner, Place::Flat(row), Place::Node(node));
    }

    pub(super) fn has_deleted_nodes(&self) -> bool {
        !self.deleted_nodes.is_empty()
    }

    pub(super) fn unlink_one(&mut self) {
        let Some(node) = self.deleted_nodes.pop_last() else { return };
        self.graph.swap_remove(node);
        self.node_owners.swap_remove(node as usize);
        if let Some(&moved) = self.node_owners.get(node as usize) {
            self.relocate(moved, Place::Node(self.graph.len()), Place::Node(node));
        }
    }

    /// Builds the graph from saved nodes: the hash of each vector, and its links to earlier nodes by layer. Does nothing
    /// if so many vectors are gone that the remaining links would make a poor graph.
    pub(super) fn restore(&mut self, saved: &[(u64, Vec<Vec<NodeId>>)]) {
        let mut by_hash: AHashMap<u64, SmallVec<[u32; 2]>> = AHashMap::new();
        (0..self.flat.len())
            .for_each(|row| by_hash.entry(hash(self.flat.row(row))).or_default().push(row));
        let rows: Vec<Option<u32>> =
            saved.iter().map(|(hash, _)| by_hash.get_mut(hash)?.pop()).collect();
        if !self.graph.is_empty() || rows.iter().flatten().count() * 4 < saved.len() * 3 {
            return;
        }
        let mut nodes: Vec<Option<NodeId>> = Vec::with_capacity(saved.len());
        for ((_, layers), row) in saved.iter().zip(&rows) {
            let renumber = |links: &Vec<NodeId>| {
                links.iter().filter_map(|&old| *nodes.get(old as usize)?).collect()
            };
            let layers: Vec<Vec<NodeId>> = layers.iter().map(renumber).collect();
            nodes.push(row.map(|row| {
                let node =
                    self.graph.append(&Vector::from_bytes(self.flat.row(row).to_vec()), &layers);
                self.adopt(row, node);
                node
            }));
        }
        let mut moved: Vec<u32> = rows.into_iter().flatten().collect();
        moved.sort_unstable();
        moved.into_iter().rev().for_each(|row| self.remove_row(row));
    }

    /// Returns the work of one distance, for a [`Clock`].
    pub(crate) fn distance_work(&self) -> usize {
        2 + self.options.space.blob_bytes() / 128
    }

    /// Returns the number of nodes in the graph.
    pub(crate) fn nodes(&self) -> usize {
        self.node_owners.len()
    }

    /// Returns the distance of a document's nearest vector.
    pub(crate) fn distance(&self, query: View<'_>, slot: Slot) -> Option<f64> {
        let places = self.places.get(&slot)?.iter();
        places
            .map(|&place| self.options.space.distance(query, self.vector(place)))
            .min_by(f64::total_cmp)
    }

    /// Returns the distances and owners of the vectors that are not in the graph.
    pub(crate) fn scan(&self, query: View<'_>, clock: &Clock<'_>) -> Result<Vec<(f64, Slot)>> {
        clock.expect(self.flat_owners.len() * self.distance_work())?;
        let measure = |(row, &owner): (u32, &Slot)| {
            clock.spend(self.distance_work())?;
            Ok((self.options.space.distance(query, self.vector(Place::Flat(row))), owner))
        };
        (0..).zip(&self.flat_owners).map(measure).collect()
    }

    /// Returns the distances and owners of up to `ef` nodes near `query`, nearest first.
    pub(crate) fn search(
        &self,
        query: View<'_>,
        ef: usize,
        accept: impl Fn(Slot) -> bool,
    ) -> Vec<(f64, Slot)> {
        let owner = |node: NodeId| self.node_owners[node as usize];
        let found = self.graph.search_filtered(query, ef, usize::MAX, &mut |node| {
            owner(node) != DELETED && accept(owner(node))
        });
        let exact = |node| self.options.space.distance(query, self.graph.vector(node));
        found.into_iter().map(|neighbor| (exact(neighbor.node()), owner(neighbor.node()))).collect()
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        let owners =
            (self.flat_owners.capacity() + self.node_owners.capacity()) * size_of::<Slot>();
        let places = self.places.capacity() * size_of::<(Slot, SmallVec<[Place; 2]>)>();
        self.flat.heap_bytes() + self.graph.heap_bytes() + owners + places
    }

    pub(super) fn reclaimable_bytes(&self) -> usize {
        self.deleted_nodes.len() * self.graph.heap_bytes() / self.nodes().max(1)
    }
}
