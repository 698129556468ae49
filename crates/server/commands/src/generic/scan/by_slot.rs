//! The part of an endpoint client's SCAN that the owner of the cursor's slot runs.
//!
//! It continues through the following slots while it owns them. A key never changes its slot, and a slot is read on one node
//! that has all of its keys, so the guarantee of SCAN holds through a failover and a slot migration.

use super::Options;
use cluster::{ClientFlags, CommandAccess, Kind, Redirect, Route, Routes};
use engine::forwarding::scan::{FINGERPRINT_BITS, POSITION_BITS, SlotCursor};
use engine::{CommandError, CommandResult, Context};
use keyspace::{SLOT_COUNT, Slot};
use resp::Value;

/// The maximum number of keys examined before the shard lock is released.
const KEYS_PER_LOCK: u64 = 256;
/// The bits of a hash that a cursor does not store.
const DROPPED_BITS: u32 = u64::BITS - POSITION_BITS;

/// Checks that this node has every key of `slot`.
fn check_slot(cx: &Context<'_>, routes: &Routes, slot: u16) -> CommandResult {
    let runs_when_down = cx.node.settings().cluster_allow_reads_when_down.get();
    let client =
        ClientFlags { is_encrypted: cx.session.info.is_encrypted, ..ClientFlags::default() };
    match routes.route([slot], CommandAccess { kind: Kind::Read, runs_when_down }, client) {
        Ok(Route::Here) if !routes.held.contains(slot) => Ok(()),
        Ok(_) => Err(CommandError::Redirect(Redirect::TryAgain)),
        Err(redirect) => Err(CommandError::Redirect(redirect)),
    }
}

pub(super) fn scan(cx: &mut Context<'_>, cursor: u64, options: &Options<'_>) -> CommandResult {
    let slots = cx.node.data().slots();
    let run_id = cx.node.process().run_id();
    let fingerprint =
        values::murmur64(run_id.as_str().as_bytes(), 0) >> (u64::BITS - FINGERPRINT_BITS);
    let mut cursor = SlotCursor::of(cursor);
    if cursor.fingerprint != fingerprint {
        cursor = SlotCursor { slot: cursor.slot, position: 0, fingerprint };
    }
    let first = cursor.slot;
    let version = slots.version();
    let routes = slots.routes();
    check_slot(cx, &routes, first)?;
    let mut left = options.scan.count;
    let mut keys = Vec::new();
    cx.keys.release();
    while left > 0
        && cursor.slot < SLOT_COUNT
        && (cursor.slot == first || check_slot(cx, &routes, cursor.slot).is_ok())
    {
        left = left.saturating_sub(read_page(
            cx,
            options,
            &mut cursor,
            left.min(KEYS_PER_LOCK),
            &mut keys,
        ));
    }
    if slots.version() != version {
        // The keys of a lost slot may have been deleted meanwhile.
        return Err(CommandError::Redirect(Redirect::TryAgain));
    }
    cx.reply.array(2);
    cx.reply.bulk(itoa::Buffer::new().format(cursor.number()));
    cx.reply.value(&Value::Array(keys));
    Ok(())
}

/// Examines at least `count` keys of the cursor's slot, if there are as many, and returns their number. A page ends between
/// two positions.
fn read_page(
    cx: &Context<'_>,
    options: &Options<'_>,
    cursor: &mut SlotCursor,
    count: u64,
    keys: &mut Vec<Value>,
) -> u64 {
    let db = cx.keys.db;
    let slot = Slot(cursor.slot);
    let shard = cx.node.data().keyspace().lock(slot.shard());
    let mut after = (cursor.position << DROPPED_BITS).checked_sub(1);
    let mut examined = 0;
    loop {
        let found = shard.next_in_slot(db, slot, after, usize::try_from(count).unwrap_or(1) + 1);
        if found.is_empty() {
            *cursor = SlotCursor { slot: cursor.slot + 1, position: 0, ..*cursor };
            return examined;
        }
        for (hash, key) in found {
            if examined >= count
                && Some(hash >> DROPPED_BITS) != after.map(|last| last >> DROPPED_BITS)
            {
                cursor.position = hash >> DROPPED_BITS;
                return examined;
            }
            (after, examined) = (Some(hash), examined + 1);
            if shard
                .find(db, hash, &key)
                .is_some_and(|entry| options.wants(cx.node, entry) && entry.is_live(cx.now))
            {
                keys.push(Value::Bulk(key.into()));
            }
        }
    }
}
