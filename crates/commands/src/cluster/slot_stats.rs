//! CLUSTER SLOT-STATS: how many keys the slots have that this node or its primary owns, and with
//! `cluster-slot-stats-enabled` what their commands have taken; by slot, or by one of these figures.
//!
//! Source: Valkey 8 and its documentation.

use super::{VARIES, refused_outside, row};
use crate::help;
use engine::{Args, Command, CommandError, CommandResult, Context};
use keyspace::{SLOT_COUNT, Slot};
use spec::{Arg, CommandSpec, Flag, ReplyShape};
use std::cmp::Reverse;

/// CLUSTER SLOT-STATS.
pub(super) const SLOT_STATS: Command = Command {
    spec: CommandSpec {
        since: "8.0.0",
        complexity: "O(N) in the slots that are asked about, O(N*log(N)) with ORDERBY.",
        reply: &[ReplyShape::Array(
            "For each slot its number, and a map: `key-count`; with `cluster-slot-stats-enabled` \
             also `cpu-usec`, `network-bytes-in` and `network-bytes-out`.",
        )],
        tips: &[VARIES[0], "request_policy:all_shards"],
        ..row(
            "slot-stats",
            "Answers how much the node's slots hold and are used.",
            &[Flag::Stale, Flag::Loading, Flag::EntersShards],
            &[Arg::one_of("filter", FILTERS)],
        )
    },
    run: slot_stats,
    subcommands: &[],
};

const FILTERS: &[Arg] = &[
    Arg::block("slotsrange", &[Arg::integer("start-slot"), Arg::integer("end-slot")])
        .token("SLOTSRANGE"),
    Arg::block(
        "orderby",
        &[
            Arg::bytes("metric"),
            Arg::integer("limit").token("LIMIT").optional(),
            Arg::one_of("order", &[Arg::word("asc", "ASC"), Arg::word("desc", "DESC")]).optional(),
        ],
    )
    .token("ORDERBY"),
];

/// What is told of a slot. Only the first is known without `cluster-slot-stats-enabled`.
const METRICS: [&str; 4] = ["key-count", "cpu-usec", "network-bytes-in", "network-bytes-out"];

/// A slot and its figures, in the order of [`METRICS`].
type Stat = (u16, [u64; METRICS.len()]);

fn slot_stats(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    refused_outside(cx)?;
    cx.keys.release();
    let counts_usage = cx.node.settings.cluster_slot_stats_enabled.get();
    let metrics = &METRICS[..if counts_usage { METRICS.len() } else { 1 }];
    let stats = if args.left() == 3 && args.take_token("SLOTSRANGE") {
        let (start, end) = (slot(args)?, slot(args)?);
        if start > end {
            return Err(CommandError::Text(format!(
                "ERR Start slot number {start} is greater than end slot number {end}"
            )));
        }
        counted(cx, start..=end)
    } else if args.left() > 1 && args.take_token("ORDERBY") {
        let Some(by) = metrics.iter().position(|metric| args.take_token(metric)) else {
            return Err(CommandError::text("ERR Unrecognized sort metric for ORDERBY."));
        };
        let (limit, descends) = order(args)?;
        let mut stats = counted(cx, 0..SLOT_COUNT);
        if descends {
            stats.sort_by_key(|(_, figures)| Reverse(figures[by]));
        } else {
            stats.sort_by_key(|(_, figures)| figures[by]);
        }
        stats.truncate(limit);
        stats
    } else {
        return Err(help::wrong_words(args));
    };
    cx.reply.array(stats.len());
    for (slot, figures) in stats {
        cx.reply.array(2);
        cx.reply.integer(i64::from(slot));
        cx.reply.map(metrics.len());
        for (metric, figure) in metrics.iter().zip(figures) {
            cx.reply.bulk(metric);
            cx.reply.integer(i64::try_from(figure).unwrap_or(i64::MAX));
        }
    }
    Ok(())
}

/// Those of `slots` that this node or its primary owns.
fn counted(cx: &Context<'_>, slots: impl Iterator<Item = u16>) -> Vec<Stat> {
    let routes = cx.node.slots.routes();
    let stat = |slot: u16| {
        let (keys, usage) = (Slot(slot), cx.node.slots.usages.of(slot));
        let keys = cx.node.keys_of_slot(keys).found as u64;
        (slot, [keys, usage.micros, usage.bytes_in, usage.bytes_out])
    };
    slots.filter(|&slot| routes.is_ours(slot)).map(stat).collect()
}

fn slot(args: &mut Args<'_>) -> Result<u16, CommandError> {
    let slot = args.integer().ok().and_then(|slot| u16::try_from(slot).ok());
    slot.filter(|&slot| slot < SLOT_COUNT)
        .ok_or_else(|| CommandError::text("ERR Invalid or out of range slot"))
}

/// How many slots are to be answered, and whether those with most come first.
fn order(args: &mut Args<'_>) -> Result<(usize, bool), CommandError> {
    let (mut limit, mut descends) = (None, None);
    while args.left() > 0 {
        let is_repeated = if args.left() > 1 && args.take_token("LIMIT") {
            let wanted = usize::try_from(args.integer()?).unwrap_or(0);
            if !(1..=usize::from(SLOT_COUNT)).contains(&wanted) {
                let text = "ERR Limit has to lie in between 1 and 16384 (maximum number of slots).";
                return Err(CommandError::text(text));
            }
            limit.replace(wanted).is_some()
        } else if args.take_token("ASC") {
            descends.replace(false).is_some()
        } else if args.take_token("DESC") {
            descends.replace(true).is_some()
        } else {
            return Err(CommandError::Syntax);
        };
        if is_repeated {
            let text = "ERR Multiple filters of the same type are disallowed.";
            return Err(CommandError::text(text));
        }
    }
    Ok((limit.unwrap_or(usize::from(SLOT_COUNT)), descends.unwrap_or(true)))
}
