//! Helpers for the tests of clusters.

use crate::support::server::{Server, ask, wait_until};
use harness::topology::Topology;
use tempfile::TempDir;

/// The timeouts are long enough that a busy host does not reach them; see [`detect_failures`]. Frequent pings spread
/// changes quickly all the same.
pub const ENABLED: &[&str] = &[
    "--cluster-enabled",
    "yes",
    "--cluster-node-timeout",
    "30000",
    "--cluster-manual-failover-timeout",
    "30000",
    "--cluster-ping-interval",
    "200",
    "--repl-diskless-sync-delay",
    "0",
];

/// A node and its cluster bus port.
pub struct Node {
    pub server: Server,
    pub bus: String,
}

pub fn start_in(dir: TempDir) -> Node {
    start_with(dir, &[])
        .unwrap_or_else(|(_, output_text)| panic!("the node does not start: {output_text}"))
}

/// Starts a node with `more` options. Returns its directory and output if it fails to start.
pub fn start_with(dir: TempDir, more: &[&str]) -> Result<Node, (TempDir, String)> {
    let bus = ports::free(1).unwrap().to_string();
    let options = [ENABLED, &["--cluster-port", &bus], more].concat();
    Server::start_in(dir, &options).map(|server| Node { server, bus })
}

impl Node {
    pub fn ask(&self, line: &str) -> String {
        ask(&mut self.server.connect(), line)
    }

    #[track_caller]
    pub fn ok(&self, line: &str) {
        assert_eq!(self.ask(line), "OK", "{line}");
    }

    pub fn meet(&self, other: &Node) {
        self.ok(&format!("cluster meet 127.0.0.1 {} {}", other.server.port, other.bus));
    }

    pub fn wait(&self, line: &str, holds: impl Fn(&str) -> bool) {
        wait_until(|| holds(&self.ask(line)), || format!("{line}: {}", self.ask(line)));
    }
}

/// Starts three primaries and a replica of the first.
pub fn cluster() -> Vec<Node> {
    cluster_with(&[])
}

/// Starts the same cluster as `cluster`, with `more` options.
pub fn cluster_with(more: &[&str]) -> Vec<Node> {
    sharded(&[&[0, 3], &[1], &[2]], more)
}

/// Starts a cluster of `count` primaries with equal shares of the slots.
pub fn primaries(count: usize, more: &[&str]) -> Vec<Node> {
    sharded(&(0..count).collect::<Vec<_>>().chunks(1).collect::<Vec<_>>(), more)
}

/// Starts a cluster. Each of `shards` lists the indexes of a primary and of its replicas.
pub fn sharded(shards: &[&[usize]], more: &[&str]) -> Vec<Node> {
    let start = |_| start_with(tempfile::tempdir().unwrap(), more).expect("a node");
    let nodes: Vec<Node> = shards.concat().into_iter().map(start).collect();
    let ports = |shard: &&[usize]| shard.iter().map(|index| nodes[*index].server.port).collect();
    Topology::sharded(shards.iter().map(ports).collect()).form().unwrap();
    nodes
}

/// Waits until the nodes agree on the members, their roles and their slots.
pub fn agree<'a>(nodes: impl IntoIterator<Item = &'a Node>) {
    Topology::cluster(nodes.into_iter().map(|node| node.server.port)).agree().unwrap();
}

/// Shortens the node timeout, for a test that waits for an automatic failover.
pub fn detect_failures(nodes: &[Node]) {
    for node in nodes {
        node.ok("config set cluster-node-timeout 5000");
    }
}
