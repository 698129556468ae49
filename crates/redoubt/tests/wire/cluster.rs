//! A small cluster whose nodes discover each other over the cluster bus.

use crate::server::{Server, ask, wait_until};
use harness::topology::Topology;
use resp::value::Value;
use tempfile::TempDir;

/// The timeouts are long enough that a busy host does not reach them; see [`detect_failures`]. Frequent pings spread
/// changes quickly all the same.
const ENABLED: &[&str] = &[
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
pub(crate) struct Node {
    pub(crate) server: Server,
    pub(crate) bus: String,
}

pub(crate) fn start_in(dir: TempDir) -> Node {
    start_with(dir, &[])
        .unwrap_or_else(|(_, output_text)| panic!("the node does not start: {output_text}"))
}

/// Starts a node with `more` options. Returns its directory and output if it fails to start.
pub(crate) fn start_with(dir: TempDir, more: &[&str]) -> Result<Node, (TempDir, String)> {
    let bus = ports::free(1).unwrap().to_string();
    let options = [ENABLED, &["--cluster-port", &bus], more].concat();
    Server::start_in(dir, &options).map(|server| Node { server, bus })
}

impl Node {
    pub(crate) fn ask(&self, line: &str) -> String {
        ask(&mut self.server.connect(), line)
    }

    #[track_caller]
    pub(crate) fn ok(&self, line: &str) {
        assert_eq!(self.ask(line), "OK", "{line}");
    }

    pub(crate) fn meet(&self, other: &Node) {
        self.ok(&format!("cluster meet 127.0.0.1 {} {}", other.server.port, other.bus));
    }

    pub(crate) fn wait(&self, line: &str, holds: impl Fn(&str) -> bool) {
        wait_until(|| holds(&self.ask(line)), || format!("{line}: {}", self.ask(line)));
    }
}

/// Starts three primaries and a replica of the first.
pub(crate) fn cluster() -> Vec<Node> {
    cluster_with(&[])
}

/// Starts the same cluster as `cluster`, with `more` options.
pub(crate) fn cluster_with(more: &[&str]) -> Vec<Node> {
    sharded(&[&[0, 3], &[1], &[2]], more)
}

/// Starts a cluster of `count` primaries with equal shares of the slots.
pub(crate) fn primaries(count: usize, more: &[&str]) -> Vec<Node> {
    sharded(&(0..count).collect::<Vec<_>>().chunks(1).collect::<Vec<_>>(), more)
}

/// Starts a cluster. Each of `shards` lists the indexes of a primary and of its replicas.
pub(crate) fn sharded(shards: &[&[usize]], more: &[&str]) -> Vec<Node> {
    let start = |_| start_with(tempfile::tempdir().unwrap(), more).expect("a node");
    let nodes: Vec<Node> = shards.concat().into_iter().map(start).collect();
    let ports = |shard: &&[usize]| shard.iter().map(|index| nodes[*index].server.port).collect();
    Topology::sharded(shards.iter().map(ports).collect()).form().unwrap();
    nodes
}

/// Waits until the nodes agree on the members, their roles and their slots.
pub(crate) fn agree<'a>(nodes: impl IntoIterator<Item = &'a Node>) {
    Topology::cluster(nodes.into_iter().map(|node| node.server.port)).agree().unwrap();
}

/// Shortens the node timeout, for a test that waits for an automatic failover.
pub(crate) fn detect_failures(nodes: &[Node]) {
    for node in nodes {
        node.ok("config set cluster-node-timeout 5000");
    }
}

#[test]
fn a_replica_replaces_its_dead_primary_and_has_its_data() {
    let mut nodes = cluster();
    // Slot 866 belongs to the first node.
    let mut client = nodes[0].server.connect();
    assert_eq!(ask(&mut client, "set hello world"), "OK");
    assert_eq!(ask(&mut client, "wait 1 0"), "Integer(1)");
    let dir = nodes.remove(0).server.kill();
    detect_failures(&nodes);
    let successor = &nodes[2];
    successor.wait("role", |text| text.contains("master") || text.contains("109, 97, 115"));
    successor.wait("cluster info", |text| text.contains("cluster_state:ok\r\n"));
    assert_eq!(successor.ask("get hello"), "world");
    let back = start_in(dir);
    back.wait("info replication", |text| {
        text.contains("role:slave") && text.contains("master_link_status:up")
    });
    agree(nodes.iter().chain([&back]));
}

#[test]
fn a_resumed_primary_does_not_acknowledge_a_write_after_it_was_replaced() {
    let nodes = cluster();
    let mut client = nodes[0].server.connect();
    assert_eq!(ask(&mut client, "set hello world"), "OK");
    assert_eq!(ask(&mut client, "wait 1 0"), "Integer(1)");
    detect_failures(&nodes);
    nodes[0].server.freeze();
    nodes[3].wait("info replication", |text| text.contains("role:master"));
    client.send(b"SET hello lost\r\n");
    nodes[0].server.signal("CONT");
    let reply = client.reply();
    assert!(matches!(reply, Value::Error(_)), "{reply:?}");
}

#[test]
fn a_manual_failover_loses_no_data() {
    let nodes = cluster();
    nodes[0].ok("set hello world");
    nodes[3].ok("cluster failover");
    nodes[3].wait("info replication", |text| text.contains("role:master"));
    nodes[0].wait("info replication", |text| {
        text.contains("role:slave") && text.contains("master_link_status:up")
    });
    nodes[3].wait("cluster info", |text| text.contains("cluster_state:ok\r\n"));
    assert_eq!(nodes[3].ask("get hello"), "world");
    nodes[3].ok("set hello again");
}

#[test]
fn a_reset_replica_discards_its_data() {
    let nodes = cluster();
    nodes[0].ok("set hello world");
    nodes[3].wait("dbsize", |text| text == "Integer(1)");
    nodes[3].ok("cluster reset");
    assert_eq!(nodes[3].ask("dbsize"), "Integer(0)");
    assert!(nodes[3].ask("cluster info").contains("cluster_known_nodes:1\r\n"));
    assert!(nodes[3].ask("info replication").contains("role:master"));
}

#[test]
fn redirections_follow_the_settings_at_once() {
    let nodes = cluster();
    // Slot 12182 belongs to the third node.
    let (mut client, port) = (nodes[0].server.connect(), nodes[2].server.port);
    for (kind, host) in [("unknown-endpoint", ""), ("ip", "127.0.0.1")].repeat(10) {
        assert_eq!(
            ask(&mut client, &format!("config set cluster-preferred-endpoint-type {kind}")),
            "OK"
        );
        assert_eq!(ask(&mut client, "set foo bar"), format!("MOVED 12182 {host}:{port}"));
    }
}

#[test]
fn clients_get_the_announced_port_and_nodes_use_the_real_one() {
    let nodes = cluster();
    nodes[0].ok("config set cluster-announce-client-port 6380");
    nodes[1].wait("get hello", |text| text == "MOVED 866 127.0.0.1:6380");
    assert!(nodes[1].ask("cluster nodes").contains(" 127.0.0.1:6380@"));
    for line in ["cluster slots", "cluster shards"] {
        assert!(nodes[1].ask(line).contains("Integer(6380)"), "{line}");
    }
    nodes[3].wait("cluster nodes", |text| text.contains(":6380@"));
    let followed = format!("master_port:{}\r\n", nodes[0].server.port);
    assert!(nodes[3].ask("info replication").contains(&followed));
    nodes[0].ok("config set cluster-announce-client-port 0");
    nodes[1].wait("get hello", |text| text.ends_with(&format!(":{}", nodes[0].server.port)));
}

#[test]
fn a_message_published_on_one_node_is_received_on_another() {
    let nodes = cluster();
    let mut subscriber = nodes[1].server.connect();
    subscriber.call(&["subscribe", "news"]);
    assert_eq!(nodes[2].server.connect().call(&["publish", "news", "hi"]), Value::Integer(0));
    let message = subscriber.reply();
    assert_eq!(message.as_array().unwrap()[2].as_text().unwrap(), "hi");
}

#[test]
fn a_node_keeps_its_id_and_rejects_a_damaged_file() {
    let node = start_in(tempfile::tempdir().unwrap());
    let id = node.ask("cluster myid");
    let node = start_in(node.server.kill());
    assert_eq!(node.ask("cluster myid"), id);
    let mut dir = node.server.kill();
    let path = dir.path().join("nodes.conf");
    for damaged in ["\n\n", ""] {
        std::fs::write(&path, damaged).unwrap();
        let output_text;
        (dir, output_text) = Server::start_in(dir, ENABLED).map(drop).unwrap_err();
        assert!(
            output_text.contains("Cannot start: corrupted cluster config file."),
            "{output_text}"
        );
    }
    std::fs::remove_file(&path).unwrap();
    assert_ne!(start_in(dir).ask("cluster myid"), id);
}

#[test]
fn a_node_starts_with_an_empty_nodes_file() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("nodes.conf"), "").unwrap();
    assert_eq!(start_in(dir).ask("cluster myid").len(), 40);
}
