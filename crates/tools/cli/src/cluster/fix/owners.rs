//! Repairs slots that have several owners, or keys on nodes that do not own them.

use super::super::manager::{LogLevel, Manager};
use super::super::nodes::{Cluster, NodeIndex};
use super::{assign_slots, move_to_owner, release, with_most_keys};
use crate::session::CliError;

/// Assigns `slot` to the owner with the most keys, and moves the keys of the other nodes there.
pub(in super::super) fn choose(
    manager: &mut Manager,
    cluster: &mut Cluster,
    slot: u16,
    owners: &[NodeIndex],
) -> Result<(), CliError> {
    manager.log(LogLevel::Step, format!(">>> Fixing multiple owners for slot {slot}..."))?;
    let Some(owner) = with_most_keys(manager, cluster, owners, slot)? else { return Ok(()) };
    let message = format!(">>> Setting slot {slot} owner: {}", cluster[owner]);
    manager.log(LogLevel::Step, message)?;
    let others = cluster.primaries().into_iter().filter(|node_index| *node_index != owner);
    let others: Vec<NodeIndex> = others.collect();
    for node_index in &others {
        release(cluster, *node_index, slot);
    }
    assign_slots(manager, cluster, owner, &[slot])?;
    others
        .into_iter()
        .try_for_each(|node_index| move_to_owner(manager, cluster, node_index, owner, slot))
}
