//! CLUSTER KEYSLOT, COUNTKEYSINSLOT and GETKEYSINSLOT: the keys on this node and their slots.

use super::{require_cluster_mode, row};
use engine::{Args, Command, CommandError, CommandResult, Context};
use keyspace::{SLOT_COUNT, Slot};
use spec::{Arg, CommandSpec, Flag, ReplyShape};

const SLOT: Arg = Arg::integer("slot");

/// CLUSTER KEYSLOT.
pub(super) const KEYSLOT: Command = Command {
    spec: CommandSpec {
        complexity: "O(N) in the length of the key.",
        reply: &[ReplyShape::Integer("The slot.")],
        ..row("keyslot", "Computes the slot of a key.", &[Flag::Stale], &[Arg::bytes("key")])
    },
    run: keyslot,
    subcommands: &[],
};

/// CLUSTER COUNTKEYSINSLOT.
pub(super) const COUNTKEYSINSLOT: Command = Command {
    spec: CommandSpec {
        reply: &[ReplyShape::Integer("The number of keys.")],
        ..row(
            "countkeysinslot",
            "Counts the keys that this node stores in a slot.",
            ENTERS,
            &[SLOT],
        )
    },
    run: count_keys_in_slot,
    subcommands: &[],
};

/// CLUSTER GETKEYSINSLOT.
pub(super) const GETKEYSINSLOT: Command = Command {
    spec: CommandSpec {
        complexity: "O(N) in the keys returned.",
        reply: &[ReplyShape::Array("The keys.")],
        tips: super::VARIES,
        ..row(
            "getkeysinslot",
            "Lists keys that this node stores in a slot.",
            ENTERS,
            SLOT_AND_COUNT,
        )
    },
    run: get_keys_in_slot,
    subcommands: &[],
};

const ENTERS: &[Flag] = &[Flag::Stale, Flag::EntersShards];
const SLOT_AND_COUNT: &[Arg] = &[SLOT, Arg::integer("count")];

/// Converts a number to a slot, if it is in range.
fn slot(number: i64) -> Option<Slot> {
    u16::try_from(number).ok().filter(|&slot| slot < SLOT_COUNT).map(Slot)
}

fn keyslot(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    require_cluster_mode(cx)?;
    let Slot(slot) = Slot::of(args.bytes()?);
    cx.reply.integer(i64::from(slot));
    Ok(())
}

fn count_keys_in_slot(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    require_cluster_mode(cx)?;
    let slot = slot(args.integer()?).ok_or_else(|| CommandError::text("ERR Invalid slot"))?;
    cx.keys.release();
    let count = cx.node.data().keyspace().lock(slot.shard()).count_in_slot(cx.keys.db, slot);
    cx.reply.integer(crate::count::count(count));
    Ok(())
}

fn get_keys_in_slot(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    require_cluster_mode(cx)?;
    let slot = slot(args.integer()?);
    let most = usize::try_from(args.integer()?);
    let (Some(slot), Ok(most)) = (slot, most) else {
        return Err(CommandError::text("ERR Invalid slot or number of keys"));
    };
    cx.keys.release();
    let keys = cx.node.data().keyspace().lock(slot.shard()).keys_in_slot(cx.keys.db, slot, most);
    cx.reply.array(keys.len());
    for key in &keys {
        cx.reply.bulk(key);
    }
    Ok(())
}
