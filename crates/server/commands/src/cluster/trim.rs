//! TRIMSLOTS and CLUSTER FLUSHSLOT, which delete the keys of slots.
//!
//! A Redis primary replicates TRIMSLOTS after it has migrated slots. Replicas and restores apply it outside cluster mode
//! too, so the keys are found without the slot index. Deletions are replicated key by key, for older replicas.
//!
//! Source: behavior observed with Redis 8.8 and Valkey 9.1.

use super::slot;
use super::{RANGES, require_cluster_mode, row};
use cluster::Owner;
use engine::{Args, Command, CommandError, CommandResult, Context};
use keyspace::{DbId, Slot};
use spec::{Arg, Category, CommandSpec, EndpointRoute, Flag, Group};
use std::collections::BTreeSet;

/// TRIMSLOTS.
pub(super) const TRIMSLOTS: Command = Command {
    spec: CommandSpec {
        since: "8.4.0",
        group: Group::Server,
        complexity: "O(N) in the keys of the shards that contain the slots.",
        categories: &[Category::Keyspace, Category::Dangerous],
        endpoint: EndpointRoute::Refused,
        ..row(
            "trimslots",
            "Deletes the keys of slots that this node does not serve.",
            &[Flag::Write, Flag::WholeKeyspace],
            TRIMSLOTS_ARGS,
        )
    },
    run: trim_slots,
    subcommands: &[],
};

const TRIMSLOTS_ARGS: &[Arg] = &[Arg::integer("numranges").token("RANGES"), RANGES[0]];

/// CLUSTER FLUSHSLOT.
pub(super) const FLUSHSLOT: Command = Command {
    spec: CommandSpec {
        since: "9.0.0",
        complexity: "O(N) in the keys of the shard that contains the slot.",
        categories: &[Category::Keyspace],
        ..row(
            "flushslot",
            "Deletes the keys of a slot in all databases.",
            &[Flag::Write, Flag::Admin, Flag::NoAsyncLoading, Flag::WholeKeyspace],
            FLUSHSLOT_ARGS,
        )
    },
    run: flush_slot,
    subcommands: &[],
};

const FLUSHSLOT_ARGS: &[Arg] = &[
    Arg::integer("slot"),
    Arg::one_of("flush-type", &[Arg::word("async", "ASYNC"), Arg::word("sync", "SYNC")]).optional(),
];

fn trim_slots(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    if !cx.session.is_replaying {
        require_cluster_mode(cx)?;
    }
    if !args.take_token("RANGES") {
        return Err(CommandError::text("ERR missing ranges argument"));
    }
    let count = usize::try_from(args.integer()?).ok();
    if count.and_then(|count| count.checked_mul(2)) != Some(args.left()) {
        return Err(CommandError::text("ERR invalid number of ranges"));
    }
    let mut slots = BTreeSet::new();
    while args.left() > 0 {
        let (first, last) = (slot(args)?, slot(args)?);
        if first > last {
            return Err(CommandError::Text(format!(
                "ERR start slot number {first} is greater than end slot number {last}"
            )));
        }
        if let Some(slot) = (first..=last).find(|&slot| !slots.insert(slot)) {
            return Err(CommandError::Text(format!("ERR Slot {slot} specified multiple times")));
        }
    }
    let routes = cx.node.data().slots().routes();
    let served = slots.iter().find(|&&slot| routes.owner(slot) == Owner::Me);
    if let Some(slot) = served.filter(|_| !cx.session.is_replaying) {
        return Err(CommandError::Text(format!("ERR the slot {slot} is served by this node")));
    }
    cx.keys.declare_local();
    delete_keys(cx, &slots);
    cx.reply.ok();
    Ok(())
}

fn flush_slot(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    if !cx.session.is_replaying {
        require_cluster_mode(cx)?;
    }
    let slot = slot(args)?;
    // `lazyfree-lazy-server-del` decides how the memory is freed.
    if !args.take_token("ASYNC") {
        args.take_token("SYNC");
    }
    args.end()?;
    delete_keys(cx, &BTreeSet::from([slot]));
    cx.reply.ok();
    Ok(())
}

/// Deletes the keys of `slots` in all databases, except the staged keys of an import.
fn delete_keys(cx: &mut Context<'_>, slots: &BTreeSet<u16>) {
    let selected = cx.keys.db;
    let shards: BTreeSet<u16> = slots.iter().map(|&slot| Slot(slot).shard()).collect();
    cx.effects.log_nothing();
    for index in shards {
        let mut keys: Vec<(DbId, Box<[u8]>)> = Vec::new();
        let Some(shard) = cx.keys.shard_at(index) else { continue };
        for (db, entries) in shard.dbs() {
            let found = entries.iter().filter(|entry| slots.contains(&Slot::of(entry.key()).0));
            keys.extend(found.map(|entry| (db, entry.key().into())));
        }
        for (db, key) in keys {
            cx.keys.db = db;
            if cx.delete(&key) {
                cx.effects.log_instead(db, &[b"UNLINK", &key]);
            }
        }
    }
    cx.keys.db = selected;
}
