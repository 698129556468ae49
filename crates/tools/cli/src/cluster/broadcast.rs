//! `info`, `call` and `set-timeout`: subcommands that send the same command to every node.

use super::arguments;
use super::manager::{LogLevel, Manager};
use super::nodes::Cluster;
use crate::format::{self, Delimiters, Output};
use crate::session::CliError;
use client::Progress;
use client::slots::SLOTS;

/// The minimum `cluster-node-timeout`, in milliseconds.
const NODE_TIMEOUT_MS_MIN: u64 = 100;
/// The length of an abbreviated node ID.
const ID_SHOWN: usize = 8;

/// Implements `info`.
pub(super) fn info(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), CliError> {
    let (host, port) = arguments::require_address(manager, words)?;
    let mut cluster = Cluster::find(manager, &host, port)?;
    summary(manager, &mut cluster)
}

/// Prints the number of keys, slots and replicas of each primary.
pub(super) fn summary(manager: &mut Manager, cluster: &mut Cluster) -> Result<(), CliError> {
    let primaries = cluster.primaries();
    let mut total_keys = 0;
    for (node_index, keys) in cluster.each(cluster.primaries(), |_, node| node.count_all_keys()) {
        let node = &cluster[node_index];
        let keys = keys.map_err(|node_error| manager.node_failed(node, &node_error))?;
        let id = node.member.id.get(..ID_SHOWN).unwrap_or(&node.member.id);
        let slots = node.member.slots.len();
        let replicas = node.replicas;
        let line =
            format!("{node} ({id}...) -> {keys} keys | {slots} slots | {replicas} slaves.\n");
        manager.print(line)?;
        total_keys += keys;
    }
    let message = format!("[OK] {total_keys} keys in {} masters.", primaries.len());
    manager.log(LogLevel::Good, message)?;
    #[allow(clippy::cast_precision_loss, reason = "two decimals are shown")]
    let average = total_keys as f64 / f64::from(SLOTS);
    Ok(manager.print(format!("{average:.2} keys per slot on average.\n"))?)
}

/// Implements `call ADDRESS COMMAND...`.
pub(super) fn call(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), CliError> {
    let (host, port) = arguments::require_address(manager, &words[..1])?;
    let mut cluster = Cluster::find(manager, &host, port)?;
    let command = &words[1..];
    let shown: Vec<String> = command.iter().map(|word| arguments::text(word)).collect();
    manager.log(LogLevel::Step, format!(">>> Calling {}", shown.join(" ")))?;
    let flags = manager.flags;
    let is_selected = |node_index: &usize| {
        if cluster[*node_index].is_replica() { !flags.only_primaries } else { !flags.only_replicas }
    };
    let selected: Vec<_> = cluster.indexes().filter(is_selected).collect();
    let progress = Progress::counter("Calling nodes", selected.len());
    let requests = [command.to_vec()];
    let replies = cluster.each(selected, |_, node| progress.count(node.query_all(&requests)));
    drop(progress);
    for (node_index, replies) in replies {
        let mut line = format!("{}: ", cluster[node_index]).into_bytes();
        match replies.ok().and_then(|mut replies| replies.pop()) {
            Some(reply) => {
                line.extend(format::reply(&reply, Output::Raw, false, &Delimiters::default()));
            }
            None => line.extend_from_slice(b"Failed!\n"),
        }
        manager.print(line)?;
    }
    Ok(())
}

/// Implements `set-timeout ADDRESS MILLISECONDS`. A failure on one node is reported and does not stop the others.
pub(super) fn set_timeout(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), CliError> {
    let (host, port) = arguments::require_address(manager, &words[..1])?;
    let timeout = arguments::text(&words[1]);
    if !timeout.parse().is_ok_and(|timeout: u64| timeout >= NODE_TIMEOUT_MS_MIN) {
        manager.console.print_error(format!(
            "Setting a node timeout of less than {NODE_TIMEOUT_MS_MIN} milliseconds is a bad idea."
        ));
        return Err(CliError::Failed);
    }
    let mut cluster = Cluster::find(manager, &host, port)?;
    manager.log(LogLevel::Step, ">>> Reconfiguring node timeout in every cluster node...")?;
    let mut set = 0;
    let mut node_failed = 0;
    let results = cluster.each(cluster.indexes(), |_, node| {
        node.query(&["CONFIG", "SET", "cluster-node-timeout", &timeout])?;
        node.query(&["CONFIG", "REWRITE"])
    });
    for (node_index, done) in results {
        let node = &cluster[node_index];
        match done {
            Ok(_) => {
                set += 1;
                manager.log(LogLevel::Warning, format!("*** New timeout set for {node}"))?;
            }
            Err(node_error) => {
                node_failed += 1;
                let message = format!("ERR setting node-timeout for {node}: {node_error}");
                manager.log(LogLevel::Bad, message)?;
            }
        }
    }
    let message = format!(">>> New node timeout set. {set} OK, {node_failed} ERR.");
    Ok(manager.log(LogLevel::Step, message)?)
}
