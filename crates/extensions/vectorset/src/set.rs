//! The value: a graph, and the element that belongs to each of its nodes.

use crate::names::{Element, Names};
use crate::projection::Projection;
use hnsw::{Graph, Insertion, NodeId, Space};
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicU64, Ordering};
use twox_hash::XxHash3_64;

/// The maximum number of dimensions.
pub(crate) const DIMENSIONS_MAX: usize = 1 << 16;

/// The valid values of M.
pub(crate) const M_RANGE: RangeInclusive<usize> = 4..=4096;

/// The value of M unless VADD specifies one.
pub(crate) const M_DEFAULT: usize = 16;

/// A vector set. A clone shares its pages with the original.
#[derive(Clone, Debug)]
pub(crate) struct VectorSet {
    pub(crate) space: Space,
    pub(crate) graph: Graph,
    pub(crate) names: Names,
    pub(crate) projection: Option<Projection>,
    /// A number that is unique in the process. Only VINFO uses it.
    pub(crate) uid: u64,
    /// Identifies the state of the graph: sets with the same revision have equal graphs.
    pub(crate) revision: u64,
    /// The highest node ID in the loaded data, plus the number of insertions since. Only VINFO uses it.
    pub(crate) node_uid_max: u64,
}

/// The result of the search for the neighbors of a new element.
pub(crate) struct Prepared {
    revision: u64,
    insertion: Insertion,
}

/// Returns a number that is unique in the process.
fn unique_number() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

impl VectorSet {
    pub(crate) fn new(
        space: Space,
        graph: Graph,
        names: Names,
        projection: Option<Projection>,
    ) -> VectorSet {
        let uid = unique_number();
        VectorSet { space, graph, names, projection, uid, revision: uid, node_uid_max: 0 }
    }

    /// Searches for the neighbors of a new element. `values` has the dimensions of the graph.
    pub(crate) fn prepare(&self, name: &[u8], values: &[f32], ef: usize) -> Prepared {
        let vector = self.space.encode(values);
        let insertion = self.graph.prepare(vector, XxHash3_64::oneshot(name), ef);
        Prepared { revision: self.revision, insertion }
    }

    /// Adds an element or replaces its vector. Returns whether it is new.
    ///
    /// `prepared` is used only if the graph has not changed since, so that a replica computes the same links.
    pub(crate) fn add(
        &mut self,
        name: &[u8],
        values: &[f32],
        ef: usize,
        attributes: Option<&[u8]>,
        prepared: Option<Prepared>,
    ) -> bool {
        let old = self.names.find(name).map(|node| self.remove(node));
        let attributes = attributes.or_else(|| old.as_ref()?.attributes.as_deref());
        let prepared = prepared.filter(|prepared| prepared.revision == self.revision);
        let prepared = prepared.unwrap_or_else(|| self.prepare(name, values, ef));
        self.graph.commit(prepared.insertion);
        self.names.push(Element::new(name, attributes.unwrap_or_default()));
        self.revision = unique_number();
        self.node_uid_max = self.node_uid_max.saturating_add(1);
        old.is_none()
    }

    pub(crate) fn remove(&mut self, node: NodeId) -> Element {
        self.revision = unique_number();
        self.graph.swap_remove(node);
        self.names.swap_remove(node)
    }
}
