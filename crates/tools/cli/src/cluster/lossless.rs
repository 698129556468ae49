//! The cluster manager in a lossless cluster, where each shard has its own voters and slots migrate only atomically.

use super::manager::{LogLevel, Manager};
use super::nodes::{Cluster, NodeIndex};
use crate::session::CliError;
use client::lossless::{State, Status};
use std::thread::sleep;
use std::time::Duration;

/// How often, and how many times, a voter is queried until LOSSLESS DISABLE has reached it.
const DISABLE_POLL_INTERVAL: Duration = Duration::from_millis(50);
const DISABLE_POLLS: usize = 400;

/// Returns a line for each primary whose voters are incomplete, or that is not in the mode of the others.
pub(super) fn warnings(cluster: &mut Cluster) -> Vec<String> {
    let statuses = cluster.each(cluster.primaries(), |_, node| node.lossless());
    let is_lossless = statuses.iter().any(|(_, status)| status.is_some());
    let warning = |(index, status): (NodeIndex, Option<Status>)| {
        let problem = status
            .map_or(Some("the shard is not in lossless mode".to_owned()), |it| it.problem())?;
        Some(format!("[WARNING] Node {}: {problem}.", cluster[index]))
    };
    statuses.into_iter().filter(|_| is_lossless).filter_map(warning).collect()
}

/// Fails if only one of two primaries has voters.
pub(super) fn require_same_mode(
    manager: &mut Manager,
    cluster: &mut Cluster,
    from: NodeIndex,
    to: NodeIndex,
) -> Result<(), CliError> {
    let [source, target] =
        [from, to].map(|index| cluster[index].lossless().is_some_and(|it| it.is_voter()));
    if source == target {
        return Ok(());
    }
    Err(manager.fail(format!(
        "[ERR] Cannot migrate slots between a lossless shard and one that is not. Give {} 2 or 4 replicas, and run \
         LOSSLESS BOOTSTRAP on it.",
        cluster[if source { to } else { from }]
    )))
}

/// Fails if the cluster has functions, which a primary in the state `new` cannot load.
pub(super) fn require_no_functions(
    manager: &mut Manager,
    cluster: &mut Cluster,
) -> Result<(), CliError> {
    let primary = cluster.primaries().first().copied().unwrap_or(0);
    let libraries = cluster[primary].query(&["FUNCTION", "LIST"]);
    if libraries.is_ok_and(|list| list.as_array().is_some_and(|list| !list.is_empty())) {
        return Err(manager.fail(
            "[ERR] Cannot copy the cluster's functions to a node that is waiting for LOSSLESS BOOTSTRAP. Start it \
             without `lossless yes`; the bootstrap enables the mode.",
        ));
    }
    Ok(())
}

/// Prints the command that makes a node that was added to a lossless cluster a voter.
pub(super) fn print_next_step(
    manager: &mut Manager,
    cluster: &mut Cluster,
    added: NodeIndex,
    primary: Option<NodeIndex>,
) -> Result<(), CliError> {
    let mut has_voters =
        |index: NodeIndex| cluster[index].lossless().is_some_and(|it| it.is_voter());
    let line = if let Some(primary) = primary.filter(|index| has_voters(*index)) {
        format!(
            "The node is not a voter. To make it one, run LOSSLESS ADD {} on {}.",
            cluster[added], cluster[primary]
        )
    } else if (0..added).any(has_voters) {
        let primary = &cluster[primary.unwrap_or(added)];
        format!(
            "Before the shard can receive slots, run LOSSLESS BOOTSTRAP on {primary}, which needs 2 or 4 replicas."
        )
    } else {
        return Ok(());
    };
    Ok(manager.log(LogLevel::Step, format!(">>> {line}"))?)
}

/// Ends the membership of a voter that is about to be deleted, because voters reject CLUSTER RESET and REPLICATE. A shard
/// without slots leaves lossless mode. The voters of any other shard are for the user to change.
pub(super) fn leave(
    manager: &mut Manager,
    cluster: &mut Cluster,
    removed: NodeIndex,
) -> Result<(), CliError> {
    let Some(own) = cluster[removed].lossless().filter(|it| it.state != State::New) else {
        return Ok(());
    };
    let primary = cluster[removed].member.primary.clone().and_then(|id| cluster.index_of(&id));
    let primary = primary.unwrap_or(removed);
    if own.is_voter() && cluster[primary].member.slots.is_empty() {
        let message = format!(
            ">>> Sending LOSSLESS DISABLE to {}, whose shard has no slots.",
            cluster[primary]
        );
        manager.log(LogLevel::Step, message)?;
        manager.query(&mut cluster[primary], &["LOSSLESS", "DISABLE"])?;
        return await_disabled(manager, cluster, primary);
    }
    if own.is_voter() {
        return Err(manager.fail(format!(
            "[ERR] Node {} is a voter of a shard that has slots. Add its replacement with LOSSLESS ADD, run \
             LOSSLESS REMOVE {} on {}, and try again.",
            cluster[removed], own.id, cluster[primary]
        )));
    }
    manager.query(&mut cluster[removed], &["LOSSLESS", "RESET"]).map(drop)
}

/// Waits until no node in the shard of `primary` is a voter.
fn await_disabled(
    manager: &mut Manager,
    cluster: &mut Cluster,
    primary: NodeIndex,
) -> Result<(), CliError> {
    let id = Some(cluster[primary].member.id.clone());
    let mut voters: Vec<NodeIndex> = cluster
        .indexes()
        .filter(|&index| index == primary || cluster[index].member.primary == id)
        .collect();
    for _ in 0..DISABLE_POLLS {
        voters.retain(|&index| cluster[index].lossless().is_some_and(|it| it.is_voter()));
        if voters.is_empty() {
            return Ok(());
        }
        sleep(DISABLE_POLL_INTERVAL);
    }
    Err(manager.fail(format!("[ERR] Node {} is still a voter after LOSSLESS DISABLE. Check its replication link, and try again.", cluster[voters[0]])))
}
