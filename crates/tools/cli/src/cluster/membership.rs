//! `add-node` and `del-node`: changes to cluster membership.

use super::check::{self, CheckOptions};
use super::manager::{LogLevel, Manager};
use super::node::{Node, NodeError};
use super::nodes::{self, Cluster, NodeIndex};
use super::{arguments, join, lossless, rules};
use crate::session::CliError;

/// Implements `add-node NEW EXISTING`. Adds a primary without slots, or a replica with `--cluster-slave`.
pub(super) fn add(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), CliError> {
    let (new_host, new_port) = arguments::require_address(manager, &words[..1])?;
    let (host, port) = arguments::require_address(manager, &words[1..])?;
    let message = format!(">>> Adding node {new_host}:{new_port} to cluster {host}:{port}");
    manager.log(LogLevel::Step, message)?;
    let mut cluster = Cluster::find(manager, &host, port)?;
    check::run(manager, &mut cluster, CheckOptions::default())?.require_healthy()?;
    let primary = if manager.flags.adds_replica { Some(primary(manager, &cluster)?) } else { None };

    let mut node = manager.connect(&new_host, new_port).inspect_err(|_| {
        // The cause is already on standard error; report the outcome on standard output.
        let _ = manager.fail(format!("[ERR] Sorry, can't connect to node {new_host}:{new_port}"));
    })?;
    nodes::require_new(&mut node).map_err(|failure| manager.report(failure))?;
    let placement = rules::of(&mut cluster[0]).current;
    rules::assign(&mut node, &placement).map_err(|error| manager.node_failed(&node, &error))?;
    if primary.is_none() && node.lossless().is_some() {
        lossless::require_no_functions(manager, &mut cluster)?;
    } else if primary.is_none() {
        // A replica receives the functions from its primary.
        copy_functions(manager, &mut cluster[0], &mut node)?;
    }
    let message = format!(">>> Send CLUSTER MEET to node {node} to make it join the cluster.");
    manager.log(LogLevel::Step, message)?;
    manager.query(&mut node, &join::meet_request(&cluster[0]))?;
    let node_index = cluster.add(node);
    if let Some(primary) = primary {
        join::wait(manager, &mut cluster)?;
        let message = format!(">>> Configure node as replica of {}.", cluster[primary]);
        manager.log(LogLevel::Step, message)?;
        let id = cluster[primary].member.id.clone();
        let node = &mut cluster[node_index];
        join::replicate(node, &id).map_err(|error| manager.node_failed(node, &error))?;
    }
    join::wait_until_served(&mut cluster);
    manager.log(LogLevel::Good, "[OK] New node added correctly.")?;
    lossless::print_next_step(manager, &mut cluster, node_index, primary)
}

/// Selects the primary of a new replica.
fn primary(manager: &mut Manager, cluster: &Cluster) -> Result<NodeIndex, CliError> {
    if let Some(id) = &manager.flags.primary_id {
        let found = cluster.index_of(id);
        return found.ok_or_else(|| manager.fail(format!("[ERR] No such master ID {id}")));
    }
    let Some(node_index) = cluster.primary_with_fewest_replicas(None) else {
        return Err(manager.fail("[ERR] The cluster has no master"));
    };
    manager.print(format!("Automatically selected master {}\n", cluster[node_index]))?;
    Ok(node_index)
}

fn copy_functions(manager: &mut Manager, from: &mut Node, to: &mut Node) -> Result<(), CliError> {
    manager.log(LogLevel::Step, ">>> Getting functions from cluster")?;
    let functions = match from.query(&["FUNCTION", "DUMP"]) {
        Ok(functions) => functions,
        Err(NodeError::Reply(text)) => {
            let message = format!(">>> Cannot get functions from the cluster: {text}");
            return Ok(manager.log(LogLevel::Step, message)?);
        }
        Err(node_error) => return Err(manager.node_failed(from, &node_error)),
    };
    let message = format!(">>> Send FUNCTION LIST to {to} to verify there is no functions in it");
    manager.log(LogLevel::Step, message)?;
    let known = manager.query(to, &["FUNCTION", "LIST"])?;
    if known.as_array().is_some_and(|libraries| !libraries.is_empty()) {
        return Err(manager.fail(
            ">>> New node already contains functions and can not be added to the cluster. Use FUNCTION FLUSH and try \
             again.",
        ));
    }
    manager.log(LogLevel::Step, format!(">>> Send FUNCTION RESTORE to {to}"))?;
    let functions = functions.as_bytes().unwrap_or_default();
    let request: [&[u8]; 3] = [b"FUNCTION", b"RESTORE", functions];
    manager.query(to, &request).map(drop)
}

/// Implements `del-node EXISTING ID`. The node must not own or import slots. Its replicas are assigned to other primaries.
/// After a failure, the command can be repeated as long as any node still lists the ID.
pub(super) fn remove(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), CliError> {
    let (host, port) = arguments::require_address(manager, &words[..1])?;
    let id = arguments::text(&words[1]);
    manager.log(LogLevel::Step, format!(">>> Removing node {id} from cluster {host}:{port}"))?;
    let mut cluster = Cluster::find(manager, &host, port)?;
    let Some(removed) = cluster.index_of(&id).or_else(|| cluster.discover(manager, &id)) else {
        return Err(manager.fail(format!("[ERR] No such node ID {id}")));
    };
    if !cluster[removed].member.slots.is_empty() {
        let node = &cluster[removed];
        return Err(manager
            .fail(format!("[ERR] Node {node} is not empty! Reshard data away and try again.")));
    }
    // The keys that were already migrated exist only on this node.
    if let Some((slot, _)) = cluster[removed].member.importing.first() {
        let node = &cluster[removed];
        return Err(manager.fail(format!(
            "[ERR] Cannot remove node {node}: it is importing slot {slot}. Run --cluster fix, reshard data away and try again."
        )));
    }
    lossless::leave(manager, &mut cluster, removed)?;
    manager.log(LogLevel::Step, ">>> Sending CLUSTER FORGET messages to the cluster...")?;
    let id = cluster[removed].member.id.clone();
    let remaining: Vec<NodeIndex> =
        cluster.indexes().filter(|node_index| *node_index != removed).collect();
    // The first FORGET spreads through the cluster, so the steps that can be refused come before it.
    for &node_index in &remaining {
        if cluster[node_index].member.primary.as_ref() == Some(&id) {
            move_replica(manager, &mut cluster, node_index, removed)?;
        }
    }
    let forget = ["CLUSTER", "FORGET", &id];
    // The second round reports failures.
    cluster.each(remaining.iter().copied(), |_, node| node.query(&forget));
    manager.log(LogLevel::Step, ">>> Sending CLUSTER RESET SOFT to the deleted node.")?;
    let node = &mut cluster[removed];
    let mut result = node.query(&["CLUSTER", "RESET", "SOFT"]).map(drop).map_err(|cause| {
        manager.fail(format!(
            "[ERR] Failed to reset node {node}: {cause}. Stop it, or run CLUSTER RESET SOFT on it."
        ))
    });
    // Until the reset, the node may have completed a handshake, or have sent MEET to a node that had just forgotten it.
    for (node_index, reply) in cluster.each(remaining, |_, node| node.query(&forget)) {
        let node = &cluster[node_index];
        if let Err(cause) = reply
            && !cause.to_string().contains("Unknown node")
        {
            result = Err(manager.fail(format!("[ERR] Node {node} failed to forget {id}: {cause}. If it still lists the ID, run del-node again.")));
        }
    }
    result
}

fn move_replica(
    manager: &mut Manager,
    cluster: &mut Cluster,
    replica: NodeIndex,
    removed: NodeIndex,
) -> Result<(), CliError> {
    let Some(primary) = cluster.primary_with_fewest_replicas(Some(removed)) else {
        return Err(manager.fail("[ERR] No other master is left for its replicas"));
    };
    let message = format!(">>> {} as replica of {}", cluster[replica], cluster[primary]);
    manager.log(LogLevel::Step, message)?;
    let id = cluster[primary].member.id.clone();
    cluster[primary].replicas += 1;
    let node = &mut cluster[replica];
    join::replicate(node, &id).map_err(|error| manager.node_failed(node, &error))
}
