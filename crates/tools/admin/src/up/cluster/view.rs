//! The cluster topology as one node reports it in `CLUSTER NODES`.

use super::super::group::Node;
use super::super::observe::query;
use client::Address;

/// One line of `CLUSTER NODES`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct ClusterNode {
    id: String,
    /// The host and port that the node announces to clients.
    address: String,
    is_primary: bool,
    is_down: bool,
    /// The ID of the node's primary.
    primary_id: String,
    /// The node's slot ranges, as they appear in the line.
    slots: String,
}

/// One node's view of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct View(Vec<ClusterNode>);

impl View {
    /// Queries the view of `node`. Returns `None` if the node does not reply.
    pub(super) fn of(node: &Node) -> Option<View> {
        let response = query(&mut None, node.server_endpoint(), &["CLUSTER", "NODES"])?;
        Some(View::parse(&response.as_text()?))
    }

    fn parse(text: &str) -> View {
        let entries = text.lines().filter_map(|line| {
            let mut words = line.split(' ');
            let id = words.next()?;
            let address = words.next()?;
            let flags = words.next()?;
            let primary_id = words.next()?;
            let has = |flag: &str| flags.split(',').any(|found| found == flag);
            // Skips two timestamps, the epoch and the link state. Migrating slots are in brackets.
            let slots = words.skip(4).filter(|slots| !slots.starts_with('['));
            Some(ClusterNode {
                id: id.to_owned(),
                address: address.split('@').next()?.to_owned(),
                is_primary: has("master"),
                is_down: has("fail"),
                primary_id: primary_id.to_owned(),
                slots: slots.collect::<Vec<_>>().join(" "),
            })
        });
        View(entries.collect())
    }

    /// Returns the primaries that own slots, sorted by their first slot.
    fn primaries(&self) -> Vec<&ClusterNode> {
        let mut primaries: Vec<&ClusterNode> =
            self.0.iter().filter(|entry| entry.is_primary && !entry.slots.is_empty()).collect();
        let first =
            |entry: &&ClusterNode| entry.slots.split(['-', ' ']).next()?.parse::<u16>().ok();
        primaries.sort_by_key(first);
        primaries
    }

    pub(super) fn has_slots(&self) -> bool {
        !self.primaries().is_empty()
    }

    pub(super) fn shards(&self) -> usize {
        self.primaries().len()
    }

    /// Returns a log line for each failover since `before`.
    pub(super) fn changes(&self, before: &View, nodes: &[Node]) -> Vec<String> {
        let then = before.primaries();
        let moved = self.primaries().into_iter().filter_map(|now| {
            let old = then.iter().find(|old| old.slots == now.slots && old.id != now.id)?;
            let new = name(now, nodes);
            let old = name(old, nodes);
            Some(format!("{new} has taken over slots {} from {old}", now.slots))
        });
        moved.collect()
    }

    /// Returns a table with one row per shard.
    pub(super) fn rows(&self, nodes: &[Node]) -> Vec<String> {
        let state = |entry: &ClusterNode| if entry.is_down { " (down)" } else { "" };
        let mut rows = vec![format!("{:<14}{:<26}replicas", "slots", "primary")];
        for primary in self.primaries() {
            let replicas = self.0.iter().filter(|entry| entry.primary_id == primary.id);
            let replicas = replicas.map(|entry| format!("{}{}", name(entry, nodes), state(entry)));
            let replicas = replicas.collect::<Vec<_>>().join(", ");
            let own = format!("{} {}{}", name(primary, nodes), primary.address, state(primary));
            rows.push(format!("{:<14}{own:<26}{replicas}", primary.slots));
        }
        rows
    }
}

/// Returns the name of the node's directory, or the address of a node that was added manually.
fn name(entry: &ClusterNode, nodes: &[Node]) -> String {
    let is_same_node = |node: &Node| match &node.server {
        Address::Tcp(at) => at.to_string() == entry.address || at.words() == entry.address,
        Address::Unix(_) => false,
    };
    let index = nodes.iter().position(is_same_node);
    index.map_or_else(|| entry.address.clone(), |index| format!("node-{index}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::up::group;

    #[test]
    fn a_failover_is_logged_and_shown() {
        let nodes = group::tests::group(7000, 4).nodes;
        let before = View::parse(
            "a 127.0.0.1:7000@17000 myself,master - 0 0 1 connected 0-8191\n\
             b 127.0.0.1:7001@17001,host master - 0 1 2 connected 8192-16383 [7->-a]\n\
             c 127.0.0.1:7002@17002 slave a 0 1 1 connected\n",
        );
        let after = View::parse(
            "a 127.0.0.1:7000@17000 master,fail - 0 0 1 disconnected\n\
             b 127.0.0.1:7001@17001 master - 0 1 2 connected 8192-16383\n\
             c 127.0.0.1:7002@17002 master - 0 1 3 connected 0-8191\n",
        );
        assert_eq!((before.shards(), after.shards()), (2, 2));
        assert_eq!(before.changes(&View::default(), &nodes), [""; 0]);
        let response = after.changes(&before, &nodes);
        assert_eq!(response, ["node-2 has taken over slots 0-8191 from node-0"]);
        let rows = before.rows(&nodes);
        assert_eq!(rows[1], "0-8191        node-0 127.0.0.1:7000     node-2");
        assert_eq!(rows[2], "8192-16383    node-1 127.0.0.1:7001     ");
    }
}
