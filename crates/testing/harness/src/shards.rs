//! Test clusters: three shards with one primary and one replica each, or a single node that owns all slots.

use crate::failure::Outcome;
use crate::node::Node;
use crate::program::Program;
use crate::{certificates, wait};
use std::path::Path;

/// The number of shards. In the list of nodes, the primaries come first and their replicas follow.
pub const SHARDS: usize = 3;
const NODES: u16 = 6;
/// The slot range of each primary, and a hash tag that maps to it.
pub const SLOTS: [(&str, &str, &str); SHARDS] =
    [("0", "5460", "b"), ("5461", "10922", "c"), ("10923", "16383", "a")];
/// The timeout for a cluster to form or to fail over.
pub const LIMIT_MS: u64 = 30_000;
/// The `cluster-node-timeout` of all nodes.
pub const NODE_TIMEOUT_MS: u64 = 2_000;

/// Returns the settings of a cluster node with the bus port `bus`.
pub fn settings(bus: u16) -> [String; 3] {
    [
        "cluster-enabled yes".to_owned(),
        format!("cluster-node-timeout {NODE_TIMEOUT_MS}"),
        format!("cluster-port {bus}"),
    ]
}

/// Starts six nodes as a cluster of three shards.
///
/// # Errors
/// Returns an error if a server fails to start or the cluster does not form.
pub fn start(
    directory: &Path,
    programs: [&Program; 2 * SHARDS],
    is_encrypted: bool,
) -> Outcome<Vec<Node>> {
    if is_encrypted {
        certificates::certify(directory)?;
    }
    let first = ports::free(3 * NODES)?;
    let (bus, tls) = (first + NODES, first + 2 * NODES);
    let mut nodes = Vec::new();
    for (program, at) in programs.into_iter().zip(0..) {
        let mut settings = settings(bus + at).to_vec();
        settings.push("enable-debug-command yes".to_owned());
        if is_encrypted {
            settings.extend(certificates::settings(directory, tls + at));
            settings.extend(["tls-cluster yes".to_owned(), "tls-replication yes".to_owned()]);
        }
        let directory = directory.join(first.to_string()).join(at.to_string());
        nodes.push(Node::server(program, &directory, first + at, &settings)?);
    }
    for (node, (place, (from, to, _))) in nodes.iter().zip((1..).zip(SLOTS)) {
        node.query(&["CLUSTER", "ADDSLOTSRANGE", from, to])?;
        node.query(&["CLUSTER", "SET-CONFIG-EPOCH", &format!("{place}")])?;
    }
    let (port, bus) = (if is_encrypted { tls } else { first }.to_string(), bus.to_string());
    // A node abandons a handshake after the node timeout, which a busy host can exceed. MEET has no effect during one.
    let id = nodes[0].query(&["CLUSTER", "MYID"])?;
    let mut waiting: Vec<&Node> = nodes[1..].iter().collect();
    wait::until("completed handshakes", LIMIT_MS, || {
        waiting
            .retain(|node| !node.query(&["CLUSTER", "NODES"]).is_ok_and(|all| all.contains(&id)));
        for node in &waiting {
            node.query(&["CLUSTER", "MEET", "127.0.0.1", &port, &bus]).ok()?;
        }
        waiting.is_empty().then_some(())
    })?;
    serve_everything(&nodes)?;
    for (at, replica) in nodes[SHARDS..].iter().enumerate() {
        let primary = nodes[at].query(&["CLUSTER", "MYID"])?;
        replica.query(&["CLUSTER", "REPLICATE", &primary])?;
        replica.linked()?;
    }
    serve_everything(&nodes)?;
    Ok(nodes)
}

/// Assigns all slots to a node and waits until it serves them.
///
/// # Errors
/// Returns an error if the cluster is not up in time.
pub fn own_everything(node: &Node) -> Outcome {
    node.query(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"])?;
    serve_everything(std::slice::from_ref(node))
}

/// Waits until every node lists all others and reports the cluster as up.
///
/// # Errors
/// Returns an error on timeout.
pub fn serve_everything(nodes: &[Node]) -> Outcome {
    let known = format!("cluster_known_nodes:{}\r\n", nodes.len());
    let is_up = |node: &Node| {
        let info = node.query(&["CLUSTER", "INFO"]).unwrap_or_default();
        info.contains("cluster_state:ok\r\n") && info.contains(&known)
    };
    wait::until("a healthy cluster", LIMIT_MS, || nodes.iter().all(is_up).then_some(()))
}
