//! Clusters that tasks start: three shards of a primary and a replica each, or one server that has all slots.

use crate::failure::Outcome;
use crate::node::Node;
use crate::program::Program;
use crate::{papers, wait};
use std::path::Path;

/// Primaries; as many replicas, one each, follow them in the list of nodes.
pub const SHARDS: usize = 3;
const NODES: u16 = 6;
/// The slots of each primary, and a hash tag of one of them.
pub const SLOTS: [(&str, &str, &str); SHARDS] =
    [("0", "5460", "b"), ("5461", "10922", "c"), ("10923", "16383", "a")];
/// How long a cluster may take to form, or to replace a primary.
pub const LIMIT_MS: u64 = 30_000;
/// The node timeout of all.
pub const NODE_TIMEOUT_MS: u64 = 2_000;

/// What makes a server a node of a cluster, with its bus at that port.
pub fn settings(bus: u16) -> [String; 3] {
    [
        "cluster-enabled yes".to_owned(),
        format!("cluster-node-timeout {NODE_TIMEOUT_MS}"),
        format!("cluster-port {bus}"),
    ]
}

/// Six nodes as a cluster of three shards.
///
/// # Errors
/// When a server does not start, or they do not find each other.
pub fn start(
    folder: &Path,
    programs: [&Program; 2 * SHARDS],
    is_encrypted: bool,
) -> Outcome<Vec<Node>> {
    if is_encrypted {
        papers::certify(folder)?;
    }
    let first = ports::free(3 * NODES)?;
    let (bus, tls) = (first + NODES, first + 2 * NODES);
    let mut nodes = Vec::new();
    for (program, at) in programs.into_iter().zip(0..) {
        let mut settings = settings(bus + at).to_vec();
        settings.push("enable-debug-command yes".to_owned());
        if is_encrypted {
            settings.extend(papers::settings(folder, tls + at));
            settings.extend(["tls-cluster yes".to_owned(), "tls-replication yes".to_owned()]);
        }
        let folder = folder.join(first.to_string()).join(at.to_string());
        nodes.push(Node::server(program, &folder, first + at, &settings)?);
    }
    for (node, (place, (from, to, _))) in nodes.iter().zip((1..).zip(SLOTS)) {
        node.ask(&["CLUSTER", "ADDSLOTSRANGE", from, to])?;
        node.ask(&["CLUSTER", "SET-CONFIG-EPOCH", &format!("{place}")])?;
    }
    let (port, bus) = (if is_encrypted { tls } else { first }.to_string(), bus.to_string());
    // A node abandons a handshake after the node timeout, which a busy host can exceed. MEET has no effect during one.
    let id = nodes[0].ask(&["CLUSTER", "MYID"])?;
    let mut waiting: Vec<&Node> = nodes[1..].iter().collect();
    wait::until("completed handshakes", LIMIT_MS, || {
        waiting.retain(|node| !node.ask(&["CLUSTER", "NODES"]).is_ok_and(|all| all.contains(&id)));
        for node in &waiting {
            node.ask(&["CLUSTER", "MEET", "127.0.0.1", &port, &bus]).ok()?;
        }
        waiting.is_empty().then_some(())
    })?;
    serve_everything(&nodes)?;
    for (at, replica) in nodes[SHARDS..].iter().enumerate() {
        let primary = nodes[at].ask(&["CLUSTER", "MYID"])?;
        replica.ask(&["CLUSTER", "REPLICATE", &primary])?;
        replica.linked()?;
    }
    serve_everything(&nodes)?;
    Ok(nodes)
}

/// Gives a node all slots, and waits until it serves them.
///
/// # Errors
/// When it does not.
pub fn own_everything(node: &Node) -> Outcome {
    node.ask(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"])?;
    serve_everything(std::slice::from_ref(node))
}

/// Waits until every node knows all others and finds the cluster up.
///
/// # Errors
/// When that does not come about.
pub fn serve_everything(nodes: &[Node]) -> Outcome {
    let known = format!("cluster_known_nodes:{}\r\n", nodes.len());
    let is_up = |node: &Node| {
        let info = node.ask(&["CLUSTER", "INFO"]).unwrap_or_default();
        info.contains("cluster_state:ok\r\n") && info.contains(&known)
    };
    wait::until("a whole cluster", LIMIT_MS, || nodes.iter().all(is_up).then_some(()))
}
