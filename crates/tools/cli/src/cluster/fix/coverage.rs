//! Repairs uncovered slots. Each is assigned to the node that stores its keys, or to the primary with the fewest slots.

use super::super::manager::{LogLevel, Manager};
use super::super::nodes::{Cluster, NodeIndex};
use super::{assign_slots, move_to_owner, with_most_keys};
use crate::session::CliError;
use client::slots::Slots;
use std::collections::BTreeMap;

/// Assigns owners to the `uncovered` slots. Prompts for each kind of case, even with `--cluster-yes`.
///
/// # Errors
/// Returns an error if a command fails or the user declines every prompt.
pub(in super::super) fn cover(
    manager: &mut Manager,
    cluster: &mut Cluster,
    uncovered: &Slots,
) -> Result<(), CliError> {
    manager.log(LogLevel::Step, ">>> Fixing slots coverage...")?;
    let slots: Vec<u16> = uncovered.iter().collect();
    let stored = cluster.try_each(manager, "Counting keys", cluster.primaries(), |_, node| {
        node.slots_with_keys(&slots)
    })?;
    let holders = |slot: u16| {
        let holders = stored.iter().filter(|(_, slots)| slots.contains(slot));
        (slot, holders.map(|(node_index, _)| *node_index).collect::<Vec<_>>())
    };
    let cases = slots.into_iter().map(holders).collect::<Vec<_>>();
    let of = |fits: fn(usize) -> bool| -> Vec<(u16, Vec<NodeIndex>)> {
        cases.iter().filter(|(_, holders)| fits(holders.len())).cloned().collect()
    };
    let mut is_any_covered = false;
    for (found, question, cases, cover) in [
        (
            "The following uncovered slots have no keys across the cluster:",
            "Fix these slots by covering with a random node?",
            of(|holders| holders == 0),
            without_keys as Cover,
        ),
        (
            "The following uncovered slots have keys in just one node:",
            "Fix these slots by covering with those nodes?",
            of(|holders| holders == 1),
            with_one_holder,
        ),
        (
            "The following uncovered slots have keys in multiple nodes:",
            "Fix these slots by moving keys into a single node?",
            of(|holders| holders > 1),
            with_many_holders,
        ),
    ] {
        if cases.is_empty() {
            continue;
        }
        let slots: Slots = cases.iter().map(|(slot, _)| *slot).collect();
        manager.print(format!("{found}\n{slots}\n"))?;
        if manager.confirm(&format!("{question} (type 'yes' to accept): "))? {
            cover(manager, cluster, cases)?;
            is_any_covered = true;
        }
    }
    if is_any_covered { Ok(()) } else { Err(CliError::Failed) }
}

/// Assigns owners to slots, given the nodes that store keys in each.
type Cover = fn(&mut Manager, &mut Cluster, Vec<(u16, Vec<NodeIndex>)>) -> Result<(), CliError>;

fn without_keys(
    manager: &mut Manager,
    cluster: &mut Cluster,
    cases: Vec<(u16, Vec<NodeIndex>)>,
) -> Result<(), CliError> {
    let slots: Slots = cases.into_iter().map(|(slot, _)| slot).collect();
    for (first, last) in slots.ranges() {
        let fewest =
            cluster.primaries().into_iter().min_by_key(|at| cluster[*at].member.slots.len());
        let Some(node_index) = fewest else {
            return Err(manager.fail("[ERR] There is no primary."));
        };
        for slot in first..=last {
            manager.log(
                LogLevel::Step,
                format!(">>> Covering slot {slot} with {}", cluster[node_index]),
            )?;
        }
        assign_slots(manager, cluster, node_index, &(first..=last).collect::<Vec<_>>())?;
    }
    Ok(())
}

fn with_one_holder(
    manager: &mut Manager,
    cluster: &mut Cluster,
    cases: Vec<(u16, Vec<NodeIndex>)>,
) -> Result<(), CliError> {
    let mut by_holder: BTreeMap<NodeIndex, Vec<u16>> = BTreeMap::new();
    for (slot, holders) in cases {
        for node_index in holders {
            manager.log(
                LogLevel::Step,
                format!(">>> Covering slot {slot} with {}", cluster[node_index]),
            )?;
            by_holder.entry(node_index).or_default().push(slot);
        }
    }
    for (node_index, slots) in by_holder {
        assign_slots(manager, cluster, node_index, &slots)?;
    }
    Ok(())
}

fn with_many_holders(
    manager: &mut Manager,
    cluster: &mut Cluster,
    cases: Vec<(u16, Vec<NodeIndex>)>,
) -> Result<(), CliError> {
    for (slot, holders) in cases {
        let Some(owner) = with_most_keys(manager, cluster, &holders, slot)? else { continue };
        let message = format!(">>> Covering slot {slot} moving keys to {}", cluster[owner]);
        manager.log(LogLevel::Step, message)?;
        assign_slots(manager, cluster, owner, &[slot])?;
        for node_index in holders.into_iter().filter(|node_index| *node_index != owner) {
            move_to_owner(manager, cluster, node_index, owner, slot)?;
        }
    }
    Ok(())
}
