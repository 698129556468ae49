//! CLUSTER SLOT-STATS: key counts of the slots owned by this node or its primary and, with
//! `cluster-slot-stats-enabled`, their CPU and network usage. Results are ordered by slot or by one of the metrics.
//!
//! Source: Valkey 8 and its documentation.

use super::slot;
use super::{VARIES, require_cluster_mode, row};
use crate::help;
use engine::{Args, Command, CommandError, CommandResult, Context};
use keyspace::{SLOT_COUNT, Slot};
use spec::{Arg, CommandSpec, Flag, ReplyShape};
use std::cmp::Reverse;

/// CLUSTER SLOT-STATS.
pub(super) const SLOT_STATS: Command = Command {
    spec: CommandSpec {
        since: "8.0.0",
        complexity: "O(N) in the slots requested, O(N*log(N)) with ORDERBY.",
        reply: &[ReplyShape::Array(
            "For each slot, its number and a map with `key-count` and, with `cluster-slot-stats-enabled`, \
             `cpu-usec`, `network-bytes-in` and `network-bytes-out`.",
        )],
        tips: &[VARIES[0], "request_policy:all_shards"],
        ..row(
            "slot-stats",
            "Returns key counts and usage statistics for this node's slots.",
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

/// The metrics reported per slot. Only the first is available without `cluster-slot-stats-enabled`.
const METRICS: [&str; 4] = ["key-count", "cpu-usec", "network-bytes-in", "network-bytes-out"];

/// A slot and its values, in the order of [`METRICS`].
type Stat = (u16, [u64; METRICS.len()]);

fn slot_stats(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    require_cluster_mode(cx)?;
    cx.keys.release();
    let counts_usage = cx.node.settings().cluster_slot_stats_enabled.get();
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
            stats.sort_by_key(|(_, measurements)| Reverse(measurements[by]));
        } else {
            stats.sort_by_key(|(_, measurements)| measurements[by]);
        }
        stats.truncate(limit);
        stats
    } else {
        return Err(help::subcommand_arity_error(args));
    };
    cx.reply.array(stats.len());
    for (slot, measurements) in stats {
        cx.reply.array(2);
        cx.reply.integer(i64::from(slot));
        cx.reply.map(metrics.len());
        for (metric, measurement) in metrics.iter().zip(measurements) {
            cx.reply.bulk(metric);
            cx.reply.integer(i64::try_from(measurement).unwrap_or(i64::MAX));
        }
    }
    Ok(())
}

/// Returns the statistics of the given slots that this node or its primary owns.
fn counted(cx: &Context<'_>, slots: impl Iterator<Item = u16>) -> Vec<Stat> {
    let routes = cx.node.data().slots().routes();
    let stat = |slot: u16| {
        let keys = Slot(slot);
        let usage = cx.node.data().slots().usages.of(slot);
        let keys = cx.node.keys_of_slot(keys).found as u64;
        (slot, [keys, usage.micros, usage.bytes_in, usage.bytes_out])
    };
    slots.filter(|&slot| routes.is_in_own_shard(slot)).map(stat).collect()
}

/// Parses the maximum number of slots to return and whether the order is descending.
fn order(args: &mut Args<'_>) -> Result<(usize, bool), CommandError> {
    let mut limit = None;
    let mut descends = None;
    while args.left() > 0 {
        let is_repeated = if args.left() > 1 && args.take_token("LIMIT") {
            let requested = usize::try_from(args.integer()?).unwrap_or(0);
            if !(1..=usize::from(SLOT_COUNT)).contains(&requested) {
                let text = "ERR Limit has to lie in between 1 and 16384 (maximum number of slots).";
                return Err(CommandError::text(text));
            }
            limit.replace(requested).is_some()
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
