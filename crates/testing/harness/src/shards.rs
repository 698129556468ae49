//! Test clusters: three shards with one primary and one replica each, or a single node that owns all slots.

use crate::certificates;
use crate::deployment::{Deployment, Mode, Options};
use crate::failure::Outcome;
use crate::node::Node;
use crate::program::Program;
use crate::topology::Topology;
use std::path::Path;

/// The number of shards. In the list of nodes, the primaries come first and their replicas follow.
pub const SHARDS: usize = 3;
const NODES: u16 = 6;
/// The slot range of each primary, and a hash tag that maps to it.
pub const SLOTS: [(&str, &str, &str); SHARDS] =
    [("0", "5460", "b"), ("5461", "10922", "c"), ("10923", "16383", "a")];
/// The timeout for a cluster to fail over.
pub const LIMIT_MS: u64 = 30_000;

/// Returns the configuration of a cluster of three shards.
pub fn options() -> Options {
    Options {
        mode: Mode::Cluster,
        shards: vec![vec![0, 3], vec![1, 4], vec![2, 5]],
        ..Options::default()
    }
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
    let port = ports::free(NODES)?;
    let tls = ports::free(NODES)?;
    let mut options =
        Options { port: Some(port), programs: programs.map(Program::clone).to_vec(), ..options() };
    if is_encrypted {
        certificates::certify(directory)?;
        options.settings = vec!["tls-cluster yes".to_owned(), "tls-replication yes".to_owned()];
        for index in 0..NODES {
            let lines = certificates::settings(directory, tls + index).into_iter();
            options.overrides.extend(lines.map(|line| (index, line)));
        }
    }
    let mut cluster = Deployment::start(programs[0], &directory.join(port.to_string()), &options)?;
    Ok(std::mem::take(&mut cluster.nodes))
}

/// Assigns all slots to a node and waits until it serves them.
///
/// # Errors
/// Returns an error if the cluster is not up in time.
pub fn own_everything(node: &Node) -> Outcome {
    node.query(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"])?;
    agree(std::slice::from_ref(node))
}

/// Introduces the nodes to each other, and waits until they agree.
///
/// # Errors
/// Returns an error on timeout.
pub fn join(nodes: &[Node]) -> Outcome {
    Topology::cluster(nodes.iter().map(|node| node.port)).meet()?;
    agree(nodes)
}

/// Waits until all nodes agree on the members, their roles and their slots.
///
/// # Errors
/// Returns an error on timeout.
pub fn agree(nodes: &[Node]) -> Outcome {
    Topology::cluster(nodes.iter().map(|node| node.port)).agree().map(drop)
}
