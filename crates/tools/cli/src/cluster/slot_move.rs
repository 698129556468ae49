//! Migrates slots while clients continue to run: atomically if both nodes support it ([`atomic`]), otherwise key by key.
//! In the latter case the target is set to importing and the source to migrating, the keys are moved in batches, and
//! finally the new owner is set on every primary.
//!
//! The new owner is updated first. It propagates the change by gossip, so the slot has an owner even if a later step
//! fails.

use super::manager::Manager;
use super::nodes::{Cluster, NodeIndex};
use super::progress::Progress;
use super::{atomic, migrate};
use crate::session::CliError;

/// A subcommand of CLUSTER SETSLOT.
#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    /// The slot is imported from this node.
    Importing(NodeIndex),
    /// The slot is migrated to this node.
    Migrating(NodeIndex),
    /// The slot is owned by this node.
    Node(NodeIndex),
    /// The slot is neither importing nor migrating.
    Stable,
}

/// The migration of one slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Move {
    pub(super) slot: u16,
    pub(super) from: NodeIndex,
    pub(super) to: NodeIndex,
}

/// The error returned by a node that lost its last slot and became a replica of the new owner.
const BECAME_REPLICA: &str = "Please use SETSLOT only with masters";

/// Sends CLUSTER SETSLOT to a node.
pub(super) fn set_slot(
    manager: &mut Manager,
    cluster: &mut Cluster,
    node_index: NodeIndex,
    slot: u16,
    step: Step,
) -> Result<(), CliError> {
    set_slot_at(manager, cluster, &[node_index], slot, step)
}

/// Sends CLUSTER SETSLOT to several nodes concurrently, because each one saves its configuration before it replies.
fn set_slot_at(
    manager: &mut Manager,
    cluster: &mut Cluster,
    indexes: &[NodeIndex],
    slot: u16,
    step: Step,
) -> Result<(), CliError> {
    let (state, other) = match step {
        Step::Importing(other) => ("IMPORTING", Some(other)),
        Step::Migrating(other) => ("MIGRATING", Some(other)),
        Step::Node(other) => ("NODE", Some(other)),
        Step::Stable => ("STABLE", None),
    };
    let slot = slot.to_string();
    let mut request = vec!["CLUSTER", "SETSLOT", &slot, state];
    let id = other.map(|other| cluster[other].member.id.clone());
    request.extend(id.as_deref());
    let mut result = Ok(());
    let replies = cluster.each(indexes.iter().copied(), |_, node| node.query(&request));
    for (node_index, reply) in replies {
        let Err(node_error) = reply else { continue };
        let node = &cluster[node_index];
        let became_replica = matches!(step, Step::Node(owner) if owner != node_index)
            && node_error.to_string().contains(BECAME_REPLICA);
        if !became_replica {
            result = Err(manager.node_failed(node, &node_error));
        }
    }
    result
}

/// Sets the owner of `slot` on all other primaries.
pub(super) fn announce(
    manager: &mut Manager,
    cluster: &mut Cluster,
    slot: u16,
    owner: NodeIndex,
) -> Result<(), CliError> {
    let mut others = cluster.primaries();
    others.retain(|node_index| *node_index != owner);
    set_slot_at(manager, cluster, &others, slot, Step::Node(owner))
}

/// Moves one slot with its keys.
pub(super) fn slot(
    manager: &mut Manager,
    cluster: &mut Cluster,
    one: Move,
    progress: &mut Progress,
) -> Result<(), CliError> {
    let Move { slot, from, to } = one;
    cluster.converge();
    progress.begin(manager, &describe(cluster, one))?;
    set_slot(manager, cluster, to, slot, Step::Importing(from))?;
    set_slot(manager, cluster, from, slot, Step::Migrating(to))?;
    migrate::keys(manager, cluster, one, progress)?;
    set_slot(manager, cluster, to, slot, Step::Node(to))?;
    announce(manager, cluster, slot, to)?;
    cluster[from].member.slots.remove(slot);
    cluster[to].member.slots.insert(slot);
    Ok(progress.end_slot(manager)?)
}

/// Moves slots, atomically where possible. [`Cluster::converge`] must follow the last call.
pub(super) fn slots(
    manager: &mut Manager,
    cluster: &mut Cluster,
    moves: &[Move],
    mut progress: Progress,
) -> Result<(), CliError> {
    let moved = atomic::slots(manager, cluster, moves, &mut progress).and_then(|rest| {
        rest.iter().try_for_each(|one| slot(manager, cluster, *one, &mut progress))
    });
    progress.end(manager)?;
    moved
}

/// Moves one slot and prints a line for it.
pub(super) fn slot_verbose(
    manager: &mut Manager,
    cluster: &mut Cluster,
    from: NodeIndex,
    to: NodeIndex,
    slot: u16,
) -> Result<(), CliError> {
    self::slot(manager, cluster, Move { slot, from, to }, &mut Progress::Lines)
}

/// Moves only the keys of a slot that the target owns or is about to own.
pub(super) fn keys_verbose(
    manager: &mut Manager,
    cluster: &mut Cluster,
    from: NodeIndex,
    to: NodeIndex,
    slot: u16,
) -> Result<(), CliError> {
    let one = Move { slot, from, to };
    let mut progress = Progress::Lines;
    progress.begin(manager, &describe(cluster, one))?;
    migrate::keys(manager, cluster, one, &mut progress)?;
    Ok(progress.end_slot(manager)?)
}

fn describe(cluster: &Cluster, Move { slot, from, to }: Move) -> String {
    format!("slot {slot} from {} to {}", cluster[from], cluster[to])
}
