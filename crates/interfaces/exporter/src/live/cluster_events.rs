//! Derives the events of a cluster's timeline from successive views of its nodes.

use base::HostPort;
use std::collections::BTreeMap;

/// A cluster node, as the node that serves the console sees it.
#[derive(Clone, Debug)]
pub struct ClusterNode {
    /// The node ID.
    pub id: String,
    /// The shard ID, which a failover does not change.
    pub shard: String,
    /// The client address.
    pub address: HostPort,
    /// The role of the node.
    pub role: Role,
    /// Whether the node is unreachable.
    pub is_failing: bool,
}

/// The role of a cluster node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A primary with slots.
    Owner,
    /// A primary without slots.
    EmptyPrimary,
    /// A replica.
    Replica,
}

/// The previous view of the cluster.
#[derive(Debug, Default)]
pub(super) struct ClusterView {
    nodes: BTreeMap<String, ClusterNode>,
    /// The last owner of each shard's slots. A shard may have none for a moment during a failover.
    owners: BTreeMap<String, ClusterNode>,
}

impl ClusterView {
    /// Replaces the view by `nodes`, and returns the name and the text of each event in between.
    pub(super) fn update(&mut self, nodes: Vec<ClusterNode>) -> Vec<(&'static str, String)> {
        let nodes: BTreeMap<_, _> = nodes.into_iter().map(|node| (node.id.clone(), node)).collect();
        let mut events = Vec::new();
        for node in nodes.values() {
            let address = &node.address;
            let before = self.nodes.get(&node.id);
            match (before.is_some_and(|before| before.is_failing), node.is_failing) {
                (false, true) => events.push(("down", format!("{address} is unreachable"))),
                (true, false) => events.push(("up", format!("{address} is reachable again"))),
                _ => {}
            }
            if node.role == Role::Replica
                && before.is_some_and(|before| before.role != Role::Replica)
            {
                events.push(("replica", format!("{address} has become a replica")));
            }
        }
        for node in nodes.values().filter(|node| node.role == Role::Owner) {
            let former = self.owners.entry(node.shard.clone()).or_insert_with(|| node.clone());
            let current = nodes.get(&former.id);
            if current.is_none_or(|current| current.role != Role::Owner) {
                let address = &current.unwrap_or(former).address;
                events.push((
                    "failover",
                    format!("{} is the new primary, replacing {address}", node.address),
                ));
                former.clone_from(node);
            }
        }
        self.owners.retain(|shard, _| nodes.values().any(|node| node.shard == *shard));
        self.nodes = nodes;
        events
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Role::{EmptyPrimary, Owner, Replica};

    #[test]
    fn a_failover_is_one_event_however_its_steps_are_observed() {
        let mut view = ClusterView::default();
        for (states, expected) in [
            ([(Owner, false), (Replica, false)], ""),
            ([(Owner, true), (Replica, false)], "h:1 is unreachable"),
            ([(Owner, true), (EmptyPrimary, false)], ""),
            ([(Owner, true), (Owner, false)], ""),
            ([(EmptyPrimary, true), (Owner, false)], "h:2 is the new primary, replacing h:1"),
            (
                [(Replica, false), (Owner, false)],
                "h:1 is reachable again; h:1 has become a replica",
            ),
            ([(Replica, false), (Replica, false)], "h:2 has become a replica"),
            ([(Owner, false), (Replica, false)], "h:1 is the new primary, replacing h:2"),
        ] {
            let nodes = (1..).zip(states).map(|(port, (role, is_failing))| ClusterNode {
                id: format!("{port}"),
                shard: "s".to_owned(),
                address: HostPort::new("h", port),
                role,
                is_failing,
            });
            let texts: Vec<_> =
                view.update(nodes.collect()).into_iter().map(|(_, text)| text).collect();
            assert_eq!(texts.join("; "), expected);
        }
    }
}
