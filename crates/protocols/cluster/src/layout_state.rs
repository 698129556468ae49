//! The state that determines where a node stores a key: its placement rules (`rules.rs`) and its databases (`databases.rs`).

use base::{Millis, NodeId};
use placement::Rules;
use std::collections::BTreeSet;

/// The placement rules of this node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Placement {
    pub(crate) rules: Rules,
    pub(crate) change: Option<Change>,
    /// The rules of the cluster that this node is about to join.
    pub(crate) offered: Option<String>,
    pub(crate) next_warning: Millis,
}

/// A switch that some nodes may not have made yet.
#[derive(Clone, Debug)]
pub(crate) struct Change {
    pub(crate) previous: Rules,
    pub(crate) since: Millis,
    /// The nodes that have reported the new rules since then.
    pub(crate) confirmed: BTreeSet<NodeId>,
}

impl Change {
    pub(crate) fn new(previous: Rules, since: Millis) -> Change {
        Change { previous, since, confirmed: BTreeSet::new() }
    }
}

impl Placement {
    pub(crate) fn new(rules: Rules) -> Placement {
        Placement { rules, ..Placement::default() }
    }
}

/// The databases of this node.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Databases {
    /// Their number, if it is above 1 and does not come from `cluster-databases`.
    pub(crate) implicit: Option<u32>,
    /// This node has been invited to a cluster that it can join only after a switch.
    pub(crate) must_switch: bool,
}

impl Databases {
    pub(crate) fn new(implicit: Option<u32>) -> Databases {
        Databases { implicit: implicit.filter(|count| *count > 1), must_switch: false }
    }
}
