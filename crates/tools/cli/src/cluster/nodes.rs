//! Discovers the nodes of a cluster from one address, and queries each node for its own state.
//!
//! Nodes are identified by their index in the list. Nodes are never removed, so indexes remain valid.

use super::manager::{LogLevel, Manager};
use super::node::{Node, NodeError};
use crate::session::CliError;
use base::clock;
use client::info;
use client::member::{self, Member};
use resp::Value;
use std::ops::{Index, IndexMut};
use std::thread::sleep;
use std::time::Duration;

/// The time allowed for a change to reach every node by gossip.
const GOSSIP_MS: u64 = 2_000;
/// The interval between agreement checks.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The index of a node in its cluster's list.
pub(super) type NodeIndex = usize;

pub(super) struct Cluster {
    /// The nodes, starting with the one that the user specified.
    nodes: Vec<Node>,
    /// The number of primaries that the first node lists but that are unreachable.
    pub(super) unreachable_primaries: usize,
}

impl Index<NodeIndex> for Cluster {
    type Output = Node;

    fn index(&self, node_index: NodeIndex) -> &Node {
        &self.nodes[node_index]
    }
}

impl IndexMut<NodeIndex> for Cluster {
    fn index_mut(&mut self, node_index: NodeIndex) -> &mut Node {
        &mut self.nodes[node_index]
    }
}

impl Cluster {
    /// Creates a list of nodes that are about to form a cluster.
    pub(super) fn of(nodes: Vec<Node>) -> Cluster {
        Cluster { nodes, unreachable_primaries: 0 }
    }

    /// Discovers the cluster of the node at `host` and `port`.
    pub(super) fn find(manager: &mut Manager, host: &str, port: u16) -> Result<Cluster, CliError> {
        let mut first = manager.connect(host, port)?;
        require_cluster_mode(manager, &mut first)?;
        let members = members(manager, &mut first)?;
        let (myself, others): (Vec<_>, Vec<_>) = members.into_iter().partition(Member::is_myself);
        first.member = myself.into_iter().next().unwrap_or_default();
        let mut cluster = Cluster::of(vec![first]);
        for known in others {
            match cluster.join(manager, &known) {
                Ok(node) => cluster.nodes.push(node),
                Err(CliError::Output(error)) => return Err(error.into()),
                Err(_) if known.is_replica() => {}
                Err(_) => cluster.unreachable_primaries += 1,
            }
        }
        cluster.count_replicas(manager)?;
        Ok(cluster)
    }

    /// Connects to `known`, a node listed by the first node, and reads its state.
    fn join(&mut self, manager: &mut Manager, known: &Member) -> Result<Node, CliError> {
        let Member { host, port, .. } = known;
        if !known.is_reachable() {
            let message = format!(
                "Could not connect to Redis at {host}:{port}: the cluster reports it as unreachable"
            );
            manager.console.print_error(message);
            return Err(CliError::Failed);
        }
        let mut node = manager.connect(host, *port)?;
        for seen in members(manager, &mut node)? {
            if seen.is_myself() {
                node.member = Member { host: host.clone(), ..seen };
            } else if seen.id == self[0].member.id {
                // A node does not always report its own host.
                self[0].member.host = seen.host;
            }
        }
        Ok(node)
    }

    /// Adds the node with this ID, which the first node does not list, if another node does and it is reachable.
    pub(super) fn discover(&mut self, manager: &mut Manager, id: &str) -> Option<NodeIndex> {
        let is_match = |member: &Member| member.id.eq_ignore_ascii_case(id);
        let views = self.nodes.iter_mut().filter_map(|node| query_members(node).ok());
        let known = views.flatten().find(|member| is_match(member) && member.is_reachable())?;
        let node = self.join(manager, &known).ok().filter(|node| is_match(&node.member))?;
        Some(self.add(node))
    }

    fn count_replicas(&mut self, manager: &mut Manager) -> Result<(), CliError> {
        for node_index in self.indexes() {
            let Some(primary) = self[node_index].member.primary.clone() else { continue };
            match self.index_of(&primary) {
                Some(primary) => self[primary].replicas += 1,
                None => manager.log(
                    LogLevel::Warning,
                    format!(
                        "*** WARNING: {} claims to be slave of unknown node ID {primary}.",
                        self[node_index]
                    ),
                )?,
            }
        }
        Ok(())
    }

    /// Adds a node that is not in the cluster yet.
    pub(super) fn add(&mut self, node: Node) -> NodeIndex {
        self.nodes.push(node);
        self.nodes.len() - 1
    }

    /// Returns the first node and a mutable reference to another one.
    pub(super) fn first_and(&mut self, other: NodeIndex) -> (&Node, &mut Node) {
        let (first, others) = self.nodes.split_at_mut(1);
        (&first[0], &mut others[other - 1])
    }

    pub(super) fn indexes(&self) -> std::ops::Range<NodeIndex> {
        0..self.nodes.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter()
    }

    /// Returns the indexes of all primaries.
    pub(super) fn primaries(&self) -> Vec<NodeIndex> {
        self.indexes().filter(|node_index| !self[*node_index].is_replica()).collect()
    }

    /// Returns the index of the node with this ID.
    pub(super) fn index_of(&self, id: &str) -> Option<NodeIndex> {
        self.nodes.iter().position(|node| node.member.id.eq_ignore_ascii_case(id))
    }

    /// Returns the primary with the fewest replicas, excluding `without`.
    pub(super) fn primary_with_fewest_replicas(
        &self,
        without: Option<NodeIndex>,
    ) -> Option<NodeIndex> {
        let others = self.primaries().into_iter().filter(|node_index| Some(*node_index) != without);
        others.min_by_key(|node_index| self[*node_index].replicas)
    }

    /// Returns each node's view of the cluster, or `None` if any node does not reply.
    pub(super) fn views(&mut self) -> Option<Vec<Vec<Member>>> {
        self.nodes.iter_mut().map(|node| query_members(node).ok()).collect()
    }

    /// Returns whether all nodes agree on the slot owners, allowing time for gossip to converge.
    pub(super) fn agrees_soon(&mut self) -> bool {
        let began = clock::monotonic();
        while !self.agrees() {
            if clock::monotonic().since(began).0 > GOSSIP_MS {
                return false;
            }
            sleep(POLL_INTERVAL);
        }
        true
    }

    /// Returns whether all nodes agree on the slot owners.
    pub(super) fn agrees(&mut self) -> bool {
        let Some(views) = self.views() else { return false };
        views.windows(2).all(|pair| member::owners(&pair[0]) == member::owners(&pair[1]))
    }
}

/// Returns a node's view of the cluster.
pub(super) fn members(manager: &mut Manager, node: &mut Node) -> Result<Vec<Member>, CliError> {
    query_members(node).map_err(|node_error| manager.node_failed(node, &node_error))
}

fn query_members(node: &mut Node) -> Result<Vec<Member>, NodeError> {
    let reply = node.query(&["CLUSTER", "NODES"])?;
    member::read(&reply.as_text().unwrap_or_default())
        .ok_or_else(|| NodeError::Reply("invalid CLUSTER NODES reply".to_owned()))
}

/// Fails unless the server runs in cluster mode.
pub(super) fn require_cluster_mode(manager: &mut Manager, node: &mut Node) -> Result<(), CliError> {
    let reply = node.query(&["INFO", "cluster"]);
    match reply {
        Ok(text) if field(&text, "cluster_enabled") == 1 => Ok(()),
        Ok(_) => {
            Err(manager.fail(format!("[ERR] Node {node} is not configured as a cluster node.")))
        }
        Err(node_error) => Err(manager.fail(format!("[ERR] Node {node} {node_error}"))),
    }
}

/// Fails if the node has keys or has met other nodes.
pub(super) fn require_empty(manager: &mut Manager, node: &mut Node) -> Result<(), CliError> {
    let keys = if node.lossless().is_some() {
        node.count_all_keys().ok()
    } else {
        manager.query(node, &["DBSIZE"])?.as_integer()
    };
    let state = manager.query(node, &["CLUSTER", "INFO"])?;
    if keys == Some(0) && field(&state, "cluster_known_nodes") == 1 {
        return Ok(());
    }
    Err(manager.fail(format!(
        "[ERR] Node {node} is not empty. Either the node already knows other nodes (check with CLUSTER NODES) or \
         contains some key in database 0."
    )))
}

/// Returns a numeric field of an INFO-style reply, or -1 if it is missing.
pub(super) fn field(reply: &Value, name: &str) -> i64 {
    info::number(&reply.as_text().unwrap_or_default(), name).unwrap_or(-1)
}
