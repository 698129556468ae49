//! `fix`: repairs the problems that `check` finds.
//!
//! Keys stored on a node that does not own their slot are moved, never deleted. The owner of a slot is chosen by
//! current ownership first, then by key count.

pub(super) mod coverage;
pub(super) mod open;
pub(super) mod owners;

use super::manager::Manager;
use super::node::{Node, NodeError};
use super::nodes::{self, Cluster, NodeIndex};
use super::slot_move::{self, Step};
use crate::session::CliError;
use client::slots::Slots;
use resp::Value;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::Duration;

/// How often, and how many times, a node is asked whether it has heard of the highest epoch.
const EPOCH_POLL_INTERVAL: Duration = Duration::from_millis(50);
const EPOCH_POLLS: usize = 400;

/// Fails if a primary is unreachable, because its slots would be reassigned and their data lost.
pub(super) fn require_all_primaries(
    manager: &mut Manager,
    cluster: &Cluster,
) -> Result<(), CliError> {
    let lost = cluster.unreachable_primaries;
    if lost == 0 || manager.flags.fixes_without_primaries {
        return Ok(());
    }
    Err(manager.fail(format!(
        "*** {lost} primaries are unreachable. Their slots would be reassigned and their data lost. \
         To proceed anyway, add --cluster-fix-with-unreachable-masters."
    )))
}

/// Returns whether a repair step succeeded. A failure has already been reported and does not abort the check.
pub(super) fn succeeded(step: Result<(), CliError>) -> Result<bool, CliError> {
    match step {
        Ok(()) => Ok(true),
        Err(CliError::Output(error)) => Err(CliError::Output(error)),
        Err(_) => Ok(false),
    }
}

/// Returns the node in `indexes` with the most keys in `slot`. The first one wins a tie.
fn with_most_keys(
    manager: &mut Manager,
    cluster: &mut Cluster,
    indexes: &[NodeIndex],
    slot: u16,
) -> Result<Option<NodeIndex>, CliError> {
    let counts = count_keys_at(manager, cluster, indexes, slot)?;
    Ok(indexes.iter().copied().min_by_key(|node_index| Reverse(counts[node_index])))
}

/// Returns the number of keys that each node in `indexes` has in `slot`.
fn count_keys_at(
    manager: &mut Manager,
    cluster: &mut Cluster,
    indexes: &[NodeIndex],
    slot: u16,
) -> Result<BTreeMap<NodeIndex, i64>, CliError> {
    let counts =
        cluster.try_each(manager, "Counting keys", indexes.iter().copied(), |_, node| {
            Ok(node.count_keys(&[slot])?.first().copied().unwrap_or(0))
        })?;
    Ok(counts.into_iter().collect())
}

fn count_keys(
    manager: &mut Manager,
    cluster: &mut Cluster,
    node_index: NodeIndex,
    slot: u16,
) -> Result<i64, CliError> {
    Ok(count_keys_at(manager, cluster, &[node_index], slot)?[&node_index])
}

/// Returns an epoch field of CLUSTER INFO.
fn epoch(node: &mut Node, name: &str) -> Result<u64, NodeError> {
    let info = node.query(&["CLUSTER", "INFO"])?;
    let text = info.as_text().unwrap_or_default();
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    Ok(value.and_then(|value| value.parse().ok()).unwrap_or(0))
}

/// Waits until a node has heard of the highest epoch of the primaries. Before that, BUMPEPOCH would not exceed it, so a
/// delayed claim of the previous owner could win, and the node would delete the keys of the slot.
fn await_highest_epoch(
    manager: &mut Manager,
    cluster: &mut Cluster,
    node_index: NodeIndex,
) -> Result<(), CliError> {
    let epochs = cluster.try_each(manager, "Reading epochs", cluster.primaries(), |_, node| {
        epoch(node, "cluster_my_epoch")
    })?;
    let highest = epochs.into_iter().map(|(_, epoch)| epoch).max().unwrap_or(0);
    for _ in 0..EPOCH_POLLS {
        let node = &mut cluster[node_index];
        let current = epoch(node, "cluster_current_epoch");
        if current.map_err(|node_error| manager.node_failed(node, &node_error))? >= highest {
            return Ok(());
        }
        sleep(EPOCH_POLL_INTERVAL);
    }
    Err(manager.fail(format!(
        "[ERR] Cannot assign slots to {}: it has not heard of epoch {highest}. Check its cluster bus, and run fix again.",
        cluster[node_index]
    )))
}

/// Assigns slots to a node regardless of their previous state, and bumps its epoch so that the assignment wins.
fn assign_slots(
    manager: &mut Manager,
    cluster: &mut Cluster,
    node_index: NodeIndex,
    slots: &[u16],
) -> Result<(), CliError> {
    await_highest_epoch(manager, cluster, node_index)?;
    let words = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>();
    let node = &mut cluster[node_index];
    let mut claim = words(&["CLUSTER", "ADDSLOTS"]);
    let mut requests = vec![words(&["MULTI"])];
    let is_owner = matches!(slots, [slot] if node.member.slots.contains(*slot));
    let open = node.member.importing.iter().chain(&node.member.migrating);
    let open: std::collections::BTreeSet<u16> = open.map(|(slot, _)| *slot).collect();
    if !is_owner {
        // Each command blocks the node, and DELSLOTS fails as a whole if the node knows no owner for one of its slots.
        let members = nodes::members(manager, node)?;
        let assigned: Slots = members.iter().flat_map(|member| member.slots.iter()).collect();
        let stale = slots.iter().filter(|&&slot| slots.len() == 1 || assigned.contains(slot));
        let mut release = words(&["CLUSTER", "DELSLOTS"]);
        release.extend(stale.map(u16::to_string));
        requests.extend((release.len() > 2).then_some(release));
    }
    for &number in slots {
        let slot = number.to_string();
        if is_owner {
            // The bus can carry the state between DELSLOTS and ADDSLOTS, and an importing node would then take the slot.
            claim = words(&["CLUSTER", "SETSLOT", &slot, "NODE", &node.member.id]);
        } else {
            claim.push(slot.clone());
        }
        // Each of these saves the node's configuration, which blocks it. A single slot may have been opened by this repair.
        if slots.len() == 1 || open.contains(&number) {
            requests.push(words(&["CLUSTER", "SETSLOT", &slot, "STABLE"]));
        }
    }
    let added = requests.len() - 1;
    requests.extend([claim, words(&["CLUSTER", "BUMPEPOCH"]), words(&["EXEC"])]);
    let replies =
        node.query_all(&requests).map_err(|node_error| manager.node_failed(node, &node_error))?;
    // Only the claim must succeed: the node may not have owned the slots, or may already have the highest epoch.
    let done = replies.last().and_then(Value::as_array).and_then(|replies| replies.get(added));
    if let Some(text) = done.or(replies.last()).and_then(Value::as_error) {
        return Err(manager.fail(format!("Node {node} replied with error:\n{text}")));
    }
    for slot in slots {
        node.member.slots.insert(*slot);
    }
    Ok(())
}

/// Removes a slot from a node before it is reassigned. A node that learns of the reassignment by gossip deletes the
/// slot's keys.
fn release(cluster: &mut Cluster, node_index: NodeIndex, slot: u16) {
    // An error means that the node did not own the slot, which is fine.
    let _ = cluster[node_index].query(&["CLUSTER", "DELSLOTS", &slot.to_string()]);
    cluster[node_index].member.slots.remove(slot);
}

/// Moves the keys that a node stores in another node's slot to the owner.
fn move_to_owner(
    manager: &mut Manager,
    cluster: &mut Cluster,
    node_index: NodeIndex,
    owner: NodeIndex,
    slot: u16,
) -> Result<(), CliError> {
    slot_move::set_slot(manager, cluster, node_index, slot, Step::Node(owner))?;
    if count_keys(manager, cluster, node_index, slot)? == 0 {
        return Ok(());
    }
    // Otherwise the node would redirect MIGRATE to the owner, like any other request for the slot.
    slot_move::set_slot(manager, cluster, node_index, slot, Step::Importing(owner))?;
    slot_move::keys_verbose(manager, cluster, node_index, owner, slot)?;
    slot_move::set_slot(manager, cluster, node_index, slot, Step::Stable)
}
