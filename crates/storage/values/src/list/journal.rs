//! The journal of a quicklist (see [`crate::journal`]). The first pushes and pops record one element each. Any other
//! edit copies its node.

use super::ListLimits;
use super::node::Node;

/// The totals of a list when its journal started, and the changes of its nodes since.
#[derive(Debug)]
pub(super) struct ListJournal {
    pub(super) len: usize,
    pub(super) compressed: usize,
    pub(super) changes: Vec<NodeChange>,
    /// The limits of a conversion to a pack, which is postponed until the commit.
    pub(super) shrinks: Option<ListLimits>,
}

/// A change of the node at an index, with what it has replaced.
#[derive(Debug)]
pub(super) enum NodeChange {
    Edited(usize, Node),
    Inserted(usize),
    Removed(usize, Node),
    /// An element was inserted at this index of the node.
    Pushed(usize, usize),
    /// An element was removed from this index of the node.
    Popped(usize, usize, Box<[u8]>),
}

impl ListJournal {
    /// Returns whether a change of one element of `node` is recorded by itself, instead of by a copy of the node.
    pub(super) fn records_element(&self, node: &Node) -> bool {
        /// The number of records beyond which one copy is cheaper.
        const RECORDS_MAX: usize = 16;
        self.changes.len() < RECORDS_MAX && !node.is_compressed()
    }

    /// Records a node that is about to be edited, unless it has been recorded since nodes last moved.
    pub(super) fn node_changes(&mut self, at: usize, node: &Node) {
        /// The number of records that are searched. Scripts mostly edit the two ends.
        const RECENT: usize = 4;
        for change in self.changes.iter().rev().take(RECENT) {
            match change {
                NodeChange::Edited(index, _) | NodeChange::Inserted(index) if *index == at => {
                    return;
                }
                NodeChange::Edited(..) => {}
                _ => break,
            }
        }
        self.changes.push(NodeChange::Edited(at, node.clone()));
    }
}
