//! Discovers the nodes of a cluster from one address, and queries each node for its own state.
//!
//! Nodes are identified by their index in the list. Nodes are never removed, so indexes remain valid.
//!
//! Nodes are queried in parallel, and the results are returned in the order of the list. Only the first [`RETAINED_MAX`]
//! nodes and a few recently used ones stay connected, so that 1,024 descriptors suffice for any cluster.

use super::dialer::Dialer;
use super::manager::{LogLevel, Manager};
use super::node::{Failure, Node, NodeError};
use crate::session::CliError;
use base::{clock, thread};
use client::member::{self, Member, MemberCache};
use client::{ClientError, PARALLEL_MAX, Progress, info};
use resp::Value;
use std::collections::{BTreeSet, VecDeque};
use std::ops::{Index, IndexMut};
use std::sync::Arc;
use std::thread::sleep;
use std::time::Duration;

/// The time allowed for a change to reach every node by gossip.
const GOSSIP_MS: u64 = 2_000;
/// The minimum interval between two polls of all nodes.
const POLL_INTERVAL_MS: u64 = 100;
/// The number of nodes at the start of the list whose connections stay open.
const RETAINED_MAX: usize = 512;
/// The number of other nodes whose connections stay open after a sequential request.
const RECENT_MAX: usize = 8;

/// The index of a node in its cluster's list.
pub(super) type NodeIndex = usize;

pub(super) struct Cluster {
    /// The nodes, starting with the one that the user specified.
    nodes: Vec<Node>,
    /// The number of primaries that the first node lists but that are unreachable.
    pub(super) unreachable_primaries: usize,
    /// Whether the new owners of migrated slots may not have reached all nodes yet.
    pub(super) is_converging: bool,
    /// The nodes after the first [`RETAINED_MAX`] that may be connected, oldest first.
    recent: VecDeque<NodeIndex>,
}

impl Index<NodeIndex> for Cluster {
    type Output = Node;

    fn index(&self, node_index: NodeIndex) -> &Node {
        &self.nodes[node_index]
    }
}

impl IndexMut<NodeIndex> for Cluster {
    fn index_mut(&mut self, node_index: NodeIndex) -> &mut Node {
        if node_index >= RETAINED_MAX && !self.recent.contains(&node_index) {
            self.recent.push_back(node_index);
            if self.recent.len() > RECENT_MAX
                && let Some(oldest) = self.recent.pop_front()
            {
                self.nodes[oldest].disconnect();
            }
        }
        &mut self.nodes[node_index]
    }
}

impl Cluster {
    /// Creates a list of nodes that are about to form a cluster.
    pub(super) fn of(nodes: Vec<Node>) -> Cluster {
        Cluster { nodes, unreachable_primaries: 0, is_converging: false, recent: VecDeque::new() }
    }

    /// Discovers the cluster of the node at `host` and `port`.
    pub(super) fn find(manager: &mut Manager, host: &str, port: u16) -> Result<Cluster, CliError> {
        let mut first = manager.connect(host, port)?;
        require_cluster_mode(&mut first).map_err(|failure| manager.report(failure))?;
        let members = members(manager, &mut first)?;
        let (myself, others): (Vec<_>, Vec<_>) = members.into_iter().partition(Member::is_myself);
        first.member = myself.into_iter().next().unwrap_or_default();
        let dialer = &manager.dialer;
        let cache = MemberCache::default();
        let progress = Progress::counter("Querying nodes", others.len() + 1);
        progress.count(());
        let joined =
            thread::map("node-query", PARALLEL_MAX, (1..).zip(&others), |(index, known)| {
                let joined = progress.count(join(dialer, &cache, known, &first.member.id));
                joined.map(|(mut node, host)| {
                    release(index, &mut node);
                    (node, host)
                })
            });
        drop(progress);
        let mut cluster = Cluster::of(vec![first]);
        for (known, joined) in others.iter().zip(joined) {
            match joined.map_err(|failure| manager.report(failure)) {
                Ok((node, first_host)) => {
                    cluster.nodes.push(node);
                    // A node does not always report its own host.
                    if let Some(host) = first_host {
                        cluster[0].member.host = host;
                    }
                }
                Err(CliError::Output(error)) => return Err(error.into()),
                Err(_) if known.is_replica() => {}
                Err(_) => cluster.unreachable_primaries += 1,
            }
        }
        cluster.count_replicas(manager)?;
        Ok(cluster)
    }

    /// Adds the node with this ID, which the first node does not list, if another node does and it is reachable.
    pub(super) fn discover(&mut self, manager: &mut Manager, id: &str) -> Option<NodeIndex> {
        let is_match = |member: &Member| member.id.eq_ignore_ascii_case(id);
        let mut members = self.views().into_iter().flatten();
        let known = members.find(|member| is_match(member) && member.is_reachable())?;
        let joined = join(&manager.dialer, &MemberCache::default(), &known, "");
        let (node, _) = joined.map_err(|failure| manager.report(failure)).ok()?;
        is_match(&node.member).then(|| self.add(node))
    }

    /// Runs `task` on the nodes at `indexes` in parallel. Returns each index with its result, in the order of the list.
    pub(super) fn each<T: Send>(
        &mut self,
        indexes: impl IntoIterator<Item = NodeIndex>,
        task: impl Fn(NodeIndex, &mut Node) -> T + Sync,
    ) -> Vec<(NodeIndex, T)> {
        thread::map("node-query", PARALLEL_MAX, self.select(indexes), |(node_index, node)| {
            let result = task(node_index, node);
            release(node_index, node);
            (node_index, result)
        })
    }

    /// Like [`Cluster::each`], with a progress counter. Prints the first failure.
    pub(super) fn try_each<T: Send>(
        &mut self,
        manager: &mut Manager,
        label: &'static str,
        indexes: impl IntoIterator<Item = NodeIndex>,
        task: impl Fn(NodeIndex, &mut Node) -> Result<T, NodeError> + Sync,
    ) -> Result<Vec<(NodeIndex, T)>, CliError> {
        let nodes = self.select(indexes);
        let progress = Progress::counter(label, nodes.len());
        let results = thread::try_map("node-query", PARALLEL_MAX, nodes, |(node_index, node)| {
            let result = progress.count(task(node_index, node));
            release(node_index, node);
            result.map(|value| (node_index, value)).map_err(|error| node.failure(&error))
        });
        drop(progress);
        results.map_err(|failure| manager.report(failure))
    }

    /// Returns whether `test` holds for all nodes, which are tested in parallel until one fails.
    pub(super) fn all(&mut self, test: impl Fn(&mut Node) -> bool + Sync) -> bool {
        let nodes = self.nodes.iter_mut().enumerate();
        let results = thread::try_map("node-query", PARALLEL_MAX, nodes, |(node_index, node)| {
            let holds = test(node);
            release(node_index, node);
            holds.then_some(()).ok_or(())
        });
        results.is_ok()
    }

    fn select(
        &mut self,
        indexes: impl IntoIterator<Item = NodeIndex>,
    ) -> Vec<(NodeIndex, &mut Node)> {
        let indexes: BTreeSet<NodeIndex> = indexes.into_iter().collect();
        self.nodes.iter_mut().enumerate().filter(|(index, _)| indexes.contains(index)).collect()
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

    /// Returns each node's view of the cluster, which is empty if the node does not reply.
    pub(super) fn views(&mut self) -> Vec<Vec<Arc<Member>>> {
        let cache = MemberCache::default();
        let views = self.each(self.indexes(), |_, node| view(node, &cache).unwrap_or_default());
        views.into_iter().map(|(_, view)| view).collect()
    }

    /// Returns the interval between two polls of all nodes: at least 1 ms per node, so that polling does not starve them.
    pub(super) fn poll_interval(&self) -> Duration {
        Duration::from_millis(POLL_INTERVAL_MS.max(self.nodes.len() as u64))
    }

    /// Waits for the announcements of the new owners of migrated slots to reach the other nodes.
    pub(super) fn converge(&mut self) {
        if std::mem::take(&mut self.is_converging) {
            self.agrees_soon();
        }
    }

    /// Returns whether all nodes agree on the slot owners, allowing time for gossip to converge.
    pub(super) fn agrees_soon(&mut self) -> bool {
        let began = clock::monotonic();
        while !self.agrees() {
            if clock::monotonic().since(began).0 > GOSSIP_MS {
                return false;
            }
            sleep(self.poll_interval());
        }
        true
    }

    /// Returns whether all nodes agree on the slot owners.
    pub(super) fn agrees(&mut self) -> bool {
        let cache = MemberCache::default();
        let Ok(first) = view(&mut self[0], &cache) else { return false };
        let owners = member::owners(&first);
        self.all(|node| view(node, &cache).is_ok_and(|view| member::owners(&view) == owners))
    }
}

/// Closes the connection of the node at `node_index`, unless it is among those that stay open.
pub(super) fn release(node_index: NodeIndex, node: &mut Node) {
    if node_index >= RETAINED_MAX {
        node.disconnect();
    }
}

/// Connects to `known`, a member that another node lists, and reads its state. Also returns the host under which it lists
/// the node `first_id`.
fn join(
    dialer: &Arc<Dialer>,
    cache: &MemberCache,
    known: &Member,
    first_id: &str,
) -> Result<(Node, Option<String>), Failure> {
    let Member { host, port, .. } = known;
    if !known.is_reachable() {
        return Err(Failure::unreachable(host, *port, "the cluster reports it as unreachable"));
    }
    let mut node = Node::connect(dialer, host, *port)?;
    let mut first_host = None;
    for seen in view(&mut node, cache).map_err(|error| node.failure(&error))? {
        if seen.is_myself() {
            node.member = Member { host: host.clone(), ..Member::clone(&seen) };
        } else if seen.id == first_id {
            first_host = Some(seen.host.clone());
        }
    }
    Ok((node, first_host))
}

/// Returns a node's view of the cluster.
pub(super) fn members(manager: &mut Manager, node: &mut Node) -> Result<Vec<Member>, CliError> {
    let view = view(node, &MemberCache::default());
    let view = view.map_err(|node_error| manager.node_failed(node, &node_error))?;
    Ok(view.into_iter().map(Arc::unwrap_or_clone).collect())
}

fn view(node: &mut Node, cache: &MemberCache) -> Result<Vec<Arc<Member>>, NodeError> {
    let reply = node.inspect(&["CLUSTER", "NODES"])?;
    let view = cache.read(&reply.as_text().unwrap_or_default());
    view.ok_or_else(|| NodeError::Reply("invalid CLUSTER NODES reply".to_owned()))
}

/// Fails unless the server runs in cluster mode.
fn require_cluster_mode(node: &mut Node) -> Result<(), Failure> {
    let problem = match node.inspect(&["INFO", "cluster"]) {
        Ok(text) if field(&text, "cluster_enabled") == 1 => return Ok(()),
        Ok(_) => "is not configured as a cluster node.".to_owned(),
        Err(error @ NodeError::Connection(ClientError::TimedOut)) => {
            return Err(node.failure(&error));
        }
        Err(node_error) => node_error.to_string(),
    };
    Err(Failure::Stdout(format!("[ERR] Node {node} {problem}")))
}

/// Reads the state of a node that is about to join a cluster. Fails if it has keys or has met other nodes.
pub(super) fn require_new(node: &mut Node) -> Result<(), Failure> {
    require_cluster_mode(node)?;
    if is_empty(node).map_err(|error| node.failure(&error))? {
        return Ok(());
    }
    Err(Failure::Stdout(format!(
        "[ERR] Node {node} is not empty. Either the node already knows other nodes (check with CLUSTER NODES) or \
         contains some key in database 0."
    )))
}

fn is_empty(node: &mut Node) -> Result<bool, NodeError> {
    let myself = view(node, &MemberCache::default())?.into_iter().find(|it| it.is_myself());
    node.member = myself.map(Arc::unwrap_or_clone).unwrap_or_default();
    let keys = if node.lossless().is_some() {
        node.count_all_keys().ok()
    } else {
        node.query(&["DBSIZE"])?.as_integer()
    };
    let state = node.query(&["CLUSTER", "INFO"])?;
    Ok(keys == Some(0) && field(&state, "cluster_known_nodes") == 1)
}

/// Returns a numeric field of an INFO-style reply, or -1 if it is missing.
pub(super) fn field(reply: &Value, name: &str) -> i64 {
    info::number(&reply.as_text().unwrap_or_default(), name).unwrap_or(-1)
}
