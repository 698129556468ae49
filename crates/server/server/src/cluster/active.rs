//! The cluster driver's part in active-active replication, with which keys cannot migrate one by one.

use engine::Node;
use engine::changes::Operation;
use keyspace::{SLOT_COUNT, Slot};

/// Returns the error for a `SETSLOT ... MIGRATING` that could never be completed. New keys of the slot would go to the
/// target, while the existing ones cannot follow.
pub(super) fn refusal(node: &Node, arguments: &[&[u8]]) -> Option<String> {
    let [subcommand, slot, state, ..] = arguments else { return None };
    if !subcommand.eq_ignore_ascii_case(b"setslot") || !state.eq_ignore_ascii_case(b"migrating") {
        return None;
    }
    let reason = node.services().change_listener()?.refusal(Operation::MigrateKeys)?;
    let slot = str::from_utf8(slot).ok()?.parse().ok().filter(|slot| *slot < SLOT_COUNT)?;
    (node.keys_of_slot(Slot(slot)).found > 0).then(|| {
        format!("ERR Cannot migrate the keys of slot {slot}: {reason}. Use CLUSTER MIGRATESLOTS")
    })
}
