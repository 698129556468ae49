//! `reshard` moves a number of slots to one node; `rebalance` distributes slots by weight.

use super::arguments;
use super::check::{self, CheckOptions};
use super::manager::{LogLevel, Manager};
use super::nodes::{Cluster, NodeIndex};
use super::progress::Progress;
use super::shares::{self, Share, Transfer};
use super::slot_move::{self, Move};
use crate::session::CliError;
use client::slots::SLOTS;
use std::fmt::Write;

/// Implements `reshard`. Prompts for values that the options do not specify.
pub(super) fn reshard(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), CliError> {
    let (host, port) = arguments::require_address(manager, words)?;
    let mut cluster = Cluster::find(manager, &host, port)?;
    if check::run(manager, &mut cluster, CheckOptions::default())?.problems > 0 {
        manager.console.print_error("*** Please fix your cluster problems before resharding");
        return Err(CliError::Failed);
    }
    let count = count(manager)?;
    let target = target(manager, &cluster)?;
    let sources = sources(manager, &cluster, target)?;
    if sources.is_empty() {
        manager.console.print_error("*** No source nodes given, operation aborted.");
        return Err(CliError::Failed);
    }
    let moves = plan(&cluster, &sources, target, count);
    show(manager, &cluster, &sources, target, count, &moves)?;
    let question = "Do you want to proceed with the proposed reshard plan (yes/no)? ";
    if !manager.flags.assumes_yes && !manager.confirm(question)? {
        return Err(CliError::Failed);
    }
    let progress = Progress::bar_or(manager, moves.len(), Progress::Lines);
    slot_move::slots(manager, &mut cluster, &moves, progress)?;
    cluster.converge();
    Ok(())
}

fn count(manager: &mut Manager) -> Result<usize, CliError> {
    if let Some(count) = manager.flags.slots.filter(|count| *count > 0) {
        return Ok(count);
    }
    loop {
        let question = format!("How many slots do you want to move (from 1 to {SLOTS})? ");
        if let Ok(count @ 1..=SLOTS) = manager.read(&question)?.parse() {
            return Ok(usize::from(count));
        }
    }
}

fn target(manager: &mut Manager, cluster: &Cluster) -> Result<NodeIndex, CliError> {
    let mut id = manager.flags.to.clone().unwrap_or_default();
    while id.is_empty() {
        id = manager.read("What is the receiving node ID? ")?;
    }
    primary(manager, cluster, &id)
}

/// Returns the primary with this ID.
fn primary(manager: &mut Manager, cluster: &Cluster, id: &str) -> Result<NodeIndex, CliError> {
    let found = cluster.index_of(id).filter(|node_index| !cluster[*node_index].is_replica());
    found.ok_or_else(|| {
        manager.fail(format!(
            "*** The specified node ({id}) is not known or not a master, please retry."
        ))
    })
}

/// Returns the source nodes: those listed before `done`, or all other primaries for `all`.
fn sources(
    manager: &mut Manager,
    cluster: &Cluster,
    target: NodeIndex,
) -> Result<Vec<NodeIndex>, CliError> {
    let mut named = manager.flags.from.as_deref().map(|ids| ids.split(','));
    if named.is_none() {
        manager.print(
            "Please enter all the source node IDs.\n  Type 'all' to use all the nodes as source nodes for the hash \
             slots.\n  Type 'done' once you entered all the source nodes IDs.\n",
        )?;
    }
    let mut sources = Vec::new();
    loop {
        let id = match &mut named {
            Some(ids) => ids.next().unwrap_or("done").to_owned(),
            None => manager.read(&format!("Source node #{}: ", sources.len() + 1))?,
        };
        match id.as_str() {
            "" => {}
            "done" => return Ok(sources),
            "all" => {
                let others =
                    cluster.primaries().into_iter().filter(|node_index| *node_index != target);
                return Ok(others.collect());
            }
            id => {
                let source = primary(manager, cluster, id)?;
                if source == target {
                    let message = "*** It is not possible to use the target node as source node.";
                    manager.log(LogLevel::Bad, message)?;
                } else if !sources.contains(&source) {
                    sources.push(source);
                }
            }
        }
    }
}

fn plan(cluster: &Cluster, sources: &[NodeIndex], to: NodeIndex, count: usize) -> Vec<Move> {
    let sources: Vec<_> = sources
        .iter()
        .map(|node_index| (*node_index, &cluster[*node_index].member.slots))
        .collect();
    let picked = shares::pick(&sources, count);
    picked.into_iter().map(|(slot, from)| Move { slot, from, to }).collect()
}

fn show(
    manager: &mut Manager,
    cluster: &Cluster,
    sources: &[NodeIndex],
    target: NodeIndex,
    count: usize,
    moves: &[Move],
) -> Result<(), CliError> {
    let indent = "    ";
    let mut text = format!("\nReady to move {count} slots.\n  Source nodes:\n");
    for node_index in sources {
        let _ = writeln!(text, "{}", cluster[*node_index].description(indent));
    }
    let target = cluster[target].description(indent);
    let _ = writeln!(text, "  Destination node:\n{target}\n  Resharding plan:");
    for Move { slot, from, .. } in moves {
        let _ = writeln!(text, "{indent}Moving slot {slot} from {}", cluster[*from].member.id);
    }
    Ok(manager.print(text)?)
}

/// Implements `rebalance`.
pub(super) fn rebalance(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), CliError> {
    let (host, port) = arguments::require_address(manager, words)?;
    let mut cluster = Cluster::find(manager, &host, port)?;
    let shares = weighted_shares(manager, &cluster)?;
    let rules = CheckOptions { is_brief: true, ..CheckOptions::default() };
    if check::run(manager, &mut cluster, rules)?.problems > 0 {
        return Err(manager.fail("*** Please fix your cluster problems before rebalancing"));
    }
    let threshold = manager.flags.threshold;
    let Some(surplus) = shares::surplus(&shares, threshold) else {
        let message = format!(
            "*** No rebalancing needed! All nodes are within the {threshold:.2}% threshold."
        );
        return Ok(manager.log(LogLevel::Warning, message)?);
    };
    let total: f64 = shares.iter().map(|share| share.weight).sum();
    let message =
        format!(">>> Rebalancing across {} nodes. Total weight = {total:.2}", shares.len());
    manager.log(LogLevel::Step, message)?;
    if manager.options.is_verbose {
        for (node_index, surplus) in &surplus {
            manager.print(format!("{} balance is {surplus} slots\n", cluster[*node_index]))?;
        }
    }
    for Transfer { from, to, count } in shares::transfers(surplus) {
        let message = format!("Moving {count} slots from {} to {}\n", cluster[from], cluster[to]);
        manager.print(message)?;
        if manager.flags.simulates {
            manager.print(format!("{}\n", "#".repeat(count)))?;
            continue;
        }
        let moves = plan(&cluster, &[from], to, count);
        let progress = Progress::bar_or(manager, count, Progress::Marks);
        slot_move::slots(manager, &mut cluster, &moves, progress)?;
    }
    cluster.converge();
    Ok(())
}

/// Returns the weights of the primaries that own slots, or of all primaries with `--cluster-use-empty-masters`.
fn weighted_shares(manager: &mut Manager, cluster: &Cluster) -> Result<Vec<Share>, CliError> {
    let mut weights = vec![1.0; cluster.indexes().len()];
    for word in &manager.flags.weights {
        let (id, weight) = word.split_once('=').unwrap_or((word, ""));
        let Ok(weight) = weight.parse::<f64>() else {
            return Err(manager.fail(format!("*** invalid input {word}")));
        };
        let id = id.to_ascii_lowercase();
        let Some(node_index) = cluster.indexes().find(|at| cluster[*at].member.id.starts_with(&id))
        else {
            return Err(manager.fail(format!("*** No such master node {id}")));
        };
        weights[node_index] = weight.max(0.0);
    }
    let uses_empty = manager.flags.uses_empty_primaries;
    let share = |node_index: NodeIndex| {
        let slots = cluster[node_index].member.slots.len();
        (uses_empty || slots > 0).then(|| Share { node_index, slots, weight: weights[node_index] })
    };
    Ok(cluster.primaries().into_iter().filter_map(share).collect())
}
