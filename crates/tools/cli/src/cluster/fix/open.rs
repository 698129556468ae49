//! Repairs open slots by completing or rolling back an interrupted migration.

use super::super::manager::{LogLevel, Manager};
use super::super::nodes::{Cluster, NodeIndex};
use super::super::slot_move::{self, Step};
use super::{assign_slots, count_keys, count_keys_at, release, with_most_keys};
use crate::session::CliError;

/// The nodes involved in an open slot.
struct Participants {
    /// The nodes that own the slot or store keys in it.
    claimants: Vec<NodeIndex>,
    /// The nodes on which the slot is migrating.
    sources: Vec<NodeIndex>,
    /// The nodes on which the slot is importing.
    targets: Vec<NodeIndex>,
}

/// Closes `slot`, leaving it and all its keys on one node.
pub(in super::super) fn close(
    manager: &mut Manager,
    cluster: &mut Cluster,
    slot: u16,
) -> Result<(), CliError> {
    manager.log(LogLevel::Step, format!(">>> Fixing open slot {slot}"))?;
    let mut participants = find(manager, cluster, slot)?;
    for (state, indexes) in
        [("migrating", &participants.sources), ("importing", &participants.targets)]
    {
        if !indexes.is_empty() {
            manager.print(format!("Set as {state} in: {}\n", names(cluster, indexes)))?;
        }
    }
    let owner = match participants.claimants.as_slice() {
        [only] if cluster[*only].member.slots.contains(slot) => *only,
        _ => choose_owner(manager, cluster, slot, &mut participants)?,
    };
    resolve_migration(manager, cluster, slot, owner, &participants)
}

fn find(manager: &mut Manager, cluster: &mut Cluster, slot: u16) -> Result<Participants, CliError> {
    let mut participants = Participants { claimants: vec![], sources: vec![], targets: vec![] };
    let primaries = cluster.primaries();
    for (node_index, keys) in count_keys_at(manager, cluster, &primaries, slot)? {
        let member = &cluster[node_index].member;
        let is_open_in = |slots: &[(u16, String)]| slots.iter().any(|(open, _)| *open == slot);
        let is_source = is_open_in(&member.migrating);
        let is_target = is_open_in(&member.importing);
        if member.slots.contains(slot) {
            participants.claimants.push(node_index);
        } else if keys > 0 {
            let node = &cluster[node_index];
            let message = format!("*** Found keys about slot {slot} in non-owner node {node}!");
            manager.log(LogLevel::Warning, message)?;
            participants.claimants.push(node_index);
        }
        if is_source {
            participants.sources.push(node_index);
        } else if is_target {
            participants.targets.push(node_index);
        }
    }
    Ok(participants)
}

/// Chooses an owner among the claimants, or among all primaries if there is none. The other claimants are set to
/// importing.
fn choose_owner(
    manager: &mut Manager,
    cluster: &mut Cluster,
    slot: u16,
    participants: &mut Participants,
) -> Result<NodeIndex, CliError> {
    let message = ">>> No single clear owner for the slot, selecting an owner by # of keys...";
    manager.log(LogLevel::Step, message)?;
    // A node that owns the slot takes precedence over one that only stores keys in it.
    let mut candidates = participants.claimants.clone();
    candidates.sort_by_key(|node_index| !cluster[*node_index].member.slots.contains(slot));
    if candidates.is_empty() {
        candidates = cluster.primaries();
    }
    let Some(owner) = with_most_keys(manager, cluster, &candidates, slot)? else {
        return Err(manager.fail("[ERR] Can't select a slot owner. Impossible to fix."));
    };
    let message = format!("*** Configuring {} as the slot owner", cluster[owner]);
    manager.log(LogLevel::Warning, message)?;
    participants.claimants.retain(|node_index| *node_index != owner);
    for node_index in &participants.claimants {
        release(cluster, *node_index, slot);
    }
    assign_slots(manager, cluster, owner, &[slot])?;
    participants.sources.retain(|node_index| *node_index != owner);
    participants.targets.retain(|node_index| *node_index != owner);
    for &node_index in &participants.claimants {
        slot_move::set_slot(manager, cluster, node_index, slot, Step::Node(owner))?;
        slot_move::set_slot(manager, cluster, node_index, slot, Step::Importing(owner))?;
        participants.sources.retain(|source| *source != node_index);
        if !participants.targets.contains(&node_index) {
            participants.targets.push(node_index);
        }
    }
    Ok(owner)
}

/// Completes or rolls back the migration.
fn resolve_migration(
    manager: &mut Manager,
    cluster: &mut Cluster,
    slot: u16,
    owner: NodeIndex,
    participants: &Participants,
) -> Result<(), CliError> {
    match (participants.sources.as_slice(), participants.targets.as_slice()) {
        ([source], [target]) => {
            let (from, to) = (&cluster[*source], &cluster[*target]);
            let message = format!(">>> Case 1: Moving slot {slot} from {from} to {to}");
            manager.log(LogLevel::Step, message)?;
            slot_move::slot_verbose(manager, cluster, *source, *target, slot)
        }
        ([], targets) if !targets.is_empty() => gather(manager, cluster, slot, owner, targets),
        ([source], targets) if !targets.is_empty() => {
            finish(manager, cluster, slot, *source, targets)
        }
        ([source], _) if *source == owner || count_keys(manager, cluster, *source, slot)? == 0 => {
            let message = format!(">>> Case 4: Closing slot {slot} on {}", cluster[*source]);
            manager.log(LogLevel::Step, message)?;
            slot_move::set_slot(manager, cluster, *source, slot, Step::Stable)
        }
        // No node has the slot open any more.
        ([], _) => Ok(()),
        (sources, targets) => {
            let sources = names(cluster, sources);
            let targets = names(cluster, targets);
            Err(manager.fail(format!(
                "[ERR] This slot cannot be fixed: it is migrating in {sources}, importing in {targets}, and its owner \
                 is {}",
                cluster[owner]
            )))
        }
    }
}

/// Handles a slot that is importing but not migrating: moves its keys to the owner.
fn gather(
    manager: &mut Manager,
    cluster: &mut Cluster,
    slot: u16,
    owner: NodeIndex,
    targets: &[NodeIndex],
) -> Result<(), CliError> {
    let message =
        format!(">>> Case 2: Moving all the {slot} slot keys to its owner {}", cluster[owner]);
    manager.log(LogLevel::Step, message)?;
    for &node_index in targets.iter().filter(|node_index| **node_index != owner) {
        slot_move::keys_verbose(manager, cluster, node_index, owner, slot)?;
        let message = format!(">>> Setting {slot} as STABLE in {}", cluster[node_index]);
        manager.log(LogLevel::Step, message)?;
        slot_move::set_slot(manager, cluster, node_index, slot, Step::Stable)?;
    }
    if targets.contains(&owner) {
        slot_move::set_slot(manager, cluster, owner, slot, Step::Stable)?;
    }
    slot_move::announce(manager, cluster, slot, owner)
}

/// Handles a slot with one source and several targets. If no target has keys yet, moves it to the target that the
/// source specifies.
fn finish(
    manager: &mut Manager,
    cluster: &mut Cluster,
    slot: u16,
    source: NodeIndex,
    targets: &[NodeIndex],
) -> Result<(), CliError> {
    for &node_index in targets {
        if count_keys(manager, cluster, node_index, slot)? > 0 {
            let names = names(cluster, targets);
            return Err(manager.fail(format!(
                "[ERR] This slot cannot be fixed: {} is migrating it, and it already has keys in at least \
                 one of {names}",
                cluster[source]
            )));
        }
    }
    let intended = cluster[source].member.migrating.iter().find(|(open, _)| *open == slot);
    let intended = intended.and_then(|(_, id)| cluster.index_of(id));
    if let Some(target) = intended.filter(|node_index| targets.contains(node_index)) {
        let (from, to) = (&cluster[source], &cluster[target]);
        let message = format!(
            ">>> Case 3: Moving slot {slot} from {from} to {to} and closing it on all the other importing nodes."
        );
        manager.log(LogLevel::Step, message)?;
        slot_move::slot_verbose(manager, cluster, source, target, slot)?;
    } else {
        let message =
            format!(">>> Case 3: Closing slot {slot} on both migrating and importing nodes.");
        manager.log(LogLevel::Step, message)?;
        slot_move::set_slot(manager, cluster, source, slot, Step::Stable)?;
    }
    for &node_index in targets.iter().filter(|node_index| Some(**node_index) != intended) {
        slot_move::set_slot(manager, cluster, node_index, slot, Step::Stable)?;
    }
    Ok(())
}

fn names(cluster: &Cluster, indexes: &[NodeIndex]) -> String {
    indexes.iter().map(|node_index| cluster[*node_index].to_string()).collect::<Vec<_>>().join(",")
}
