//! The vectors of one field. A clone shares all pages.
//!
//! A new vector goes into a flat list, which queries scan, and the indexer thread later links it into the graph. Equal
//! vectors share a node: separate ones would link mostly to each other, and fill the candidates of every search that
//! comes near them. A node without owners is unlinked later. Only that thread changes the graph.

use super::documents::Slot;
use crate::clock::Clock;
use crate::error::Result;
use crate::schema::vector::{Algorithm, VectorOptions};
use ahash::AHashMap;
use hnsw::{Geometry, Graph, NodeId, Pages, Vector};
use smallvec::SmallVec;
use std::sync::Arc;

const VECTOR_PAGE_BYTES: usize = 32 << 10;
const PAGE_BYTES: usize = 4 << 10;
/// The number of vectors below which a scan is as fast as a graph.
const GRAPH_VECTORS_MIN: usize = 256;
/// The approximate number of distances that a graph search computes per candidate.
pub(crate) const DISTANCES_PER_CANDIDATE: usize = 20;
/// The number of vectors for which one thread searches the neighbors before any is linked.
const LINKS_PER_THREAD: usize = 24;

/// A row of the flat list plus [`FLAT`], or a node.
type Place = u32;
const FLAT: Place = 1 << 31;

/// A query vector, or one that is stored.
type View<'a> = Vector<&'a [u8]>;

/// A saved node: the hash of its vector, and its links to earlier nodes by layer.
pub(super) type SavedNode = (u64, Vec<Vec<NodeId>>);

/// A list of slots or of places, which usually has one item.
#[derive(Clone, Debug, Default)]
enum List {
    #[default]
    Empty,
    One(u32),
    Many(Arc<Vec<u32>>),
}

impl List {
    fn items(&self) -> &[u32] {
        match self {
            List::Empty => &[],
            List::One(item) => std::slice::from_ref(item),
            List::Many(items) => items,
        }
    }

    fn push(&mut self, item: u32) {
        match self {
            List::Empty => *self = List::One(item),
            List::One(first) => *self = List::Many(Arc::new(vec![*first, item])),
            List::Many(items) => Arc::make_mut(items).push(item),
        }
    }

    /// Replaces one occurrence of `old`, or with `None` removes it.
    fn replace(&mut self, old: u32, new: Option<u32>) {
        let Some(at) = self.items().iter().rposition(|&item| item == old) else { return };
        match (&mut *self, new) {
            (List::Many(items), Some(new)) => Arc::make_mut(items)[at] = new,
            (List::Many(items), None) => _ = Arc::make_mut(items).swap_remove(at),
            _ => *self = new.map_or(List::Empty, List::One),
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Vectors {
    options: VectorOptions,
    geometry: Geometry,
    flat: Pages<u8>,
    flat_owners: Pages<Slot>,
    graph: Graph,
    node_owners: Pages<List>,
    /// A stack with every node that has no owner. It can also have others.
    orphans: Pages<NodeId>,
    /// The places of each slot's vectors, in their order.
    places: Pages<List>,
}

/// A graph with more vectors, and the owner and the node of each of those.
pub(super) struct Links {
    graph: Graph,
    nodes: Vec<(Slot, NodeId)>,
}

/// Identifies a vector in saved graphs.
pub(super) fn hash(vector: &[u8]) -> u64 {
    twox_hash::XxHash3_64::oneshot(vector)
}

impl Vectors {
    pub(super) fn new(options: VectorOptions) -> Vectors {
        let geometry = options.geometry();
        Vectors {
            options,
            geometry,
            flat: Pages::new(geometry.vector_bytes(), VECTOR_PAGE_BYTES),
            flat_owners: Pages::new(1, PAGE_BYTES),
            graph: Graph::new(geometry, options.m.max(2)),
            node_owners: Pages::new(1, PAGE_BYTES),
            orphans: Pages::new(1, PAGE_BYTES),
            places: Pages::new(1, PAGE_BYTES),
        }
    }

    pub(super) fn graph(&self) -> &Graph {
        &self.graph
    }

    fn vector(&self, place: Place) -> View<'_> {
        match place.checked_sub(FLAT) {
            Some(row) => Vector::from_bytes(self.flat.row(row)),
            None => self.graph.vector(place),
        }
    }

    fn places(&self, slot: Slot) -> &[Place] {
        if slot < self.places.len() { self.places.row(slot)[0].items() } else { &[] }
    }

    fn places_mut(&mut self, slot: Slot) -> &mut List {
        (self.places.len()..=slot).for_each(|_| _ = self.places.push());
        &mut self.places.row_mut(slot)[0]
    }

    fn owners(&self, node: NodeId) -> &[Slot] {
        self.node_owners.row(node)[0].items()
    }

    /// Replaces the vectors of a document. One that has not changed retains its place.
    pub(super) fn set(&mut self, slot: Slot, vectors: &[&Vector]) {
        let is_same =
            |(place, new): &(&Place, &&Vector)| self.vector(**place).bytes() == new.bytes();
        let same = self.places(slot).iter().zip(vectors).take_while(is_same).count();
        while let Some(&place) = self.places(slot)[same..].last() {
            self.places_mut(slot).replace(place, None);
            if let Some(row) = place.checked_sub(FLAT) {
                self.remove_row(row);
            } else {
                self.node_owners.row_mut(place)[0].replace(slot, None);
                self.note_orphan(place);
            }
        }
        vectors[same..].iter().for_each(|vector| self.push_row(slot, vector.bytes()));
    }

    fn push_row(&mut self, slot: Slot, vector: &[u8]) {
        let place = FLAT + self.flat.len();
        self.places_mut(slot).push(place);
        self.flat.push().copy_from_slice(vector);
        self.flat_owners.push()[0] = slot;
    }

    fn remove_row(&mut self, row: u32) {
        self.flat.swap_remove(row);
        self.flat_owners.swap_remove(row);
        let last = self.flat.len();
        if row < last {
            self.places_mut(self.flat_owners.row(row)[0]).replace(FLAT + last, Some(FLAT + row));
        }
    }

    fn note_orphan(&mut self, node: NodeId) {
        if self.owners(node).is_empty() {
            self.orphans.push()[0] = node;
        }
    }

    /// Returns the number of vectors that are waiting to be linked.
    pub(crate) fn unlinked(&self) -> usize {
        let is_small = self.flat.len() as usize + self.nodes() < GRAPH_VECTORS_MIN;
        if is_small || self.options.algorithm == Algorithm::Flat {
            0
        } else {
            self.flat.len() as usize
        }
    }

    /// Returns a graph that also has the newest flat vectors. `threads` search for their neighbors.
    pub(super) fn link(&self, threads: usize) -> Links {
        let rows: Vec<u32> =
            (0..self.unlinked() as u32).rev().take(threads * LINKS_PER_THREAD).collect();
        let prepare = |rows: &&[u32]| {
            let prepare = |&row: &u32| {
                let bytes = self.flat.row(row);
                let slot = self.flat_owners.row(row)[0];
                let level = hash(bytes) ^ hash(&slot.to_le_bytes());
                let vector = Vector::from_bytes(bytes.to_vec());
                (slot, self.graph.prepare(vector, level, self.options.ef_construction))
            };
            rows.iter().map(prepare).collect::<Vec<_>>()
        };
        let chunks: Vec<_> = rows.chunks(LINKS_PER_THREAD).collect();
        let prepared = base::thread::map("search-linker", chunks.len(), &chunks, prepare);
        let mut graph = self.graph.clone();
        let nodes = prepared.into_iter().flatten().map(|(slot, insertion)| {
            (slot, graph.find_equal(&insertion).unwrap_or_else(|| graph.commit(insertion)))
        });
        Links { nodes: nodes.collect(), graph }
    }

    /// Adopts the result of [`Vectors::link`] on a clone. The vectors may have been deleted since.
    pub(super) fn install(&mut self, Links { graph, nodes }: Links) {
        let new = self.graph.len()..graph.len();
        self.graph = graph;
        new.clone().for_each(|_| _ = self.node_owners.push());
        for (slot, node) in nodes {
            let is_source =
                |&&place: &&Place| place >= FLAT && self.vector(place) == self.graph.vector(node);
            if let Some(&place) = self.places(slot).iter().find(is_source) {
                self.places_mut(slot).replace(place, Some(node));
                self.node_owners.row_mut(node)[0].push(slot);
                self.remove_row(place - FLAT);
            }
        }
        new.for_each(|node| self.note_orphan(node));
    }

    pub(super) fn has_orphans(&self) -> bool {
        !self.orphans.is_empty()
    }

    pub(super) fn unlink_one(&mut self) {
        let Some(top) = self.orphans.len().checked_sub(1) else { return };
        let node = self.orphans.row(top)[0];
        self.orphans.swap_remove(top);
        if node >= self.graph.len() || !self.owners(node).is_empty() {
            return;
        }
        self.graph.swap_remove(node);
        self.node_owners.swap_remove(node);
        let moved = self.graph.len();
        if node < moved {
            let owners = self.node_owners.row(node)[0].clone();
            for &slot in owners.items() {
                self.places_mut(slot).replace(moved, Some(node));
            }
            self.note_orphan(node);
        }
    }

    /// Builds the graph from saved nodes. Does nothing if so many vectors are gone that the remaining links would make a
    /// poor graph.
    pub(super) fn restore(&mut self, saved: &[SavedNode]) {
        let hashes: Vec<u64> = (0..self.flat.len()).map(|row| hash(self.flat.row(row))).collect();
        let mut by_hash: AHashMap<u64, SmallVec<[u32; 2]>> = AHashMap::with_capacity(hashes.len());
        (0..).zip(&hashes).for_each(|(row, &hash)| by_hash.entry(hash).or_default().push(row));
        // The owner of each row, and the saved node that it becomes.
        let mut rows: Vec<_> =
            (0..self.flat.len()).map(|row| (self.flat_owners.row(row)[0], None)).collect();
        let mut first_nodes = AHashMap::with_capacity(saved.len());
        for (at, (hash, _)) in saved.iter().enumerate() {
            if let Some(row) = by_hash.get_mut(hash).and_then(SmallVec::pop) {
                rows[row as usize].1 = Some(at);
                first_nodes.entry(*hash).or_insert(at);
            }
        }
        if !self.graph.is_empty()
            || rows.iter().filter(|row| row.1.is_some()).count() * 4 < saved.len() * 3
        {
            return;
        }
        // The rows of the nodes stay where they are, and become the vectors of the graph.
        let mut flat = std::mem::replace(self, Vectors::new(self.options)).flat;
        let mut others = Vec::new();
        for row in (0..flat.len()).rev() {
            if let (slot, None) = rows[row as usize] {
                others.push((slot, flat.row(row).to_vec(), first_nodes.get(&hashes[row as usize])));
                flat.swap_remove(row);
                rows.swap_remove(row as usize);
            }
        }
        let levels = rows.iter().map(|row| row.1.map_or(0, |at| saved[at].1.len() - 1));
        self.graph = Graph::with_vectors(self.geometry, self.graph.m(), flat, levels);
        let mut nodes = vec![None; saved.len()];
        for (node, &(slot, at)) in (0..).zip(&rows) {
            if let Some(at) = at {
                nodes[at] = Some(node);
            }
            self.node_owners.push();
            self.adopt(slot, node);
        }
        self.restore_links(saved, &nodes);
        for (slot, vector, copy) in others {
            match copy
                .and_then(|&at| nodes[at])
                .filter(|&node| self.graph.vector(node).bytes() == vector)
            {
                Some(node) => self.adopt(slot, node),
                None => self.push_row(slot, &vector),
            }
        }
    }

    fn adopt(&mut self, slot: Slot, node: NodeId) {
        self.node_owners.row_mut(node)[0].push(slot);
        self.places_mut(slot).push(node);
    }

    /// Adds the saved links between `nodes`, which has the node for each saved one.
    fn restore_links(&mut self, saved: &[SavedNode], nodes: &[Option<NodeId>]) {
        for (at, (_, layers)) in saved.iter().enumerate() {
            let Some(node) = nodes[at] else { continue };
            for (layer, links) in layers.iter().enumerate() {
                let targets = links.iter().filter_map(|&old| *nodes[..at].get(old as usize)?);
                targets.for_each(|target| self.graph.restore_link(node, target, layer));
            }
        }
    }

    /// Returns the work of one distance, for a [`Clock`].
    pub(crate) fn distance_work(&self) -> usize {
        2 + self.geometry.vector_bytes() / 128
    }

    /// Returns the number of nodes in the graph.
    pub(crate) fn nodes(&self) -> usize {
        self.graph.len() as usize
    }

    /// Returns the distance of a document's nearest vector.
    pub(crate) fn distance(&self, query: View<'_>, slot: Slot) -> Option<f64> {
        let distance = |&place| self.geometry.precise_distance(query, self.vector(place));
        self.places(slot).iter().map(distance).min_by(f64::total_cmp)
    }

    /// Returns the distances and owners of the accepted vectors that are not in the graph.
    pub(crate) fn scan(
        &self,
        query: View<'_>,
        accepts: impl Fn(Slot) -> bool,
        clock: &Clock<'_>,
    ) -> Result<Vec<(f64, Slot)>> {
        clock.expect(self.flat.len() as usize * self.distance_work())?;
        let measure = |(row, owner)| {
            clock.spend(self.distance_work())?;
            Ok((self.geometry.precise_distance(query, self.vector(FLAT + row)), owner))
        };
        let rows = (0..self.flat.len()).map(|row| (row, self.flat_owners.row(row)[0]));
        rows.filter(|&(_, owner)| accepts(owner)).map(measure).collect()
    }

    /// Returns the distances and owners of up to `ef` nodes near `query` that have an accepted owner, nearest first.
    pub(crate) fn search(
        &self,
        query: View<'_>,
        ef: usize,
        accepts: impl Fn(Slot) -> bool,
    ) -> Vec<(f64, &[Slot])> {
        let mut is_accepted = |node| self.owners(node).iter().any(|&slot| accepts(slot));
        let found = self.graph.search_filtered(query, ef, usize::MAX, &mut is_accepted);
        let result = |node| {
            (self.geometry.precise_distance(query, self.graph.vector(node)), self.owners(node))
        };
        found.into_iter().map(|neighbor| result(neighbor.node())).collect()
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        let lists = self.node_owners.heap_bytes() + self.places.heap_bytes();
        let numbers = self.flat_owners.heap_bytes() + self.orphans.heap_bytes();
        self.flat.heap_bytes() + self.graph.heap_bytes() + lists + numbers
    }

    pub(super) fn reclaimable_bytes(&self) -> usize {
        (self.orphans.len() as usize).min(self.nodes()) * self.graph.heap_bytes()
            / self.nodes().max(1)
    }
}
