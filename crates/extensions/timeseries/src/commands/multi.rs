//! TS.QUERYINDEX, TS.QUERYLABELS, TS.MGET, TS.MRANGE and TS.MREVRANGE: read all series whose labels match a filter.
//!
//! A command takes references to its series at one point in time, and then reads them without locks.

use super::multi_reply::write;
use super::partial::{self, Match};
use super::read::latest;
use super::rows::{AGGREGATION, BY_TIMESTAMP, BY_VALUE, COUNT, FROM, LATEST, ROW, TO, command};
use super::selection::{self, LabelChoice, Projection, Selection};
use crate::buckets::Rows;
use crate::error::Error;
use crate::index::{self, Key};
use crate::labels::Labels;
use crate::links::Shared;
use crate::sample::Sample;
use engine::connections::fan_out::{Coverage, Merge};
use engine::{Args, Command, CommandError, CommandResult, Context, Request};
use resp::Value;
use resp::reply::Writer;
use spec::{Arg, CommandSpec, Flag, ReplyShape};
use std::collections::BTreeSet;

type Parser = for<'a> fn(&Args<'a>) -> Result<Selection<'a>, Error>;

const FLAGS: &[Flag] = &[Flag::ReadOnly, Flag::EntersShards];
const FILTER: Arg = Arg::bytes("filterExpr").multiple();
const LABEL_CHOICE: Arg = Arg::one_of(
    "labels",
    &[
        Arg::word("withlabels", "WITHLABELS"),
        Arg::bytes("label").token("SELECTED_LABELS").multiple(),
    ],
)
.optional();
const GROUPBY: Arg = Arg::block(
    "groupby",
    &[Arg::bytes("label").token("GROUPBY"), Arg::bytes("reducer").token("REDUCE")],
)
.optional();

/// Builds the handler of a query from its [`Parser`]. A [`Merge`] cannot capture the parser, so each query needs its own.
macro_rules! handler {
    ($parse:path) => {
        |cx, args| {
            run(cx, args, $parse, |parts, request, _, out| merge($parse, &parts, request, out))
        }
    };
}

pub(super) const QUERYINDEX: Command = command(
    CommandSpec {
        name: "ts.queryindex",
        summary: "Returns the keys of the time series whose labels match a filter.",
        complexity: "O(N) in the number of series that satisfy the most selective matcher.",
        flags: FLAGS,
        args: &[FILTER],
        reply: &[ReplyShape::Array("The keys.")],
        ..ROW
    },
    handler!(selection::keys),
);

pub(super) const QUERYLABELS: Command = command(
    CommandSpec {
        name: "ts.querylabels",
        since: "8.10.0",
        summary: "Returns the label names, or the values of one label, of the time series that match a filter.",
        complexity: "That of TS.QUERYINDEX. Without a filter, O(N) in the number of labels of all series.",
        args: &[
            Arg::one_of(
                "subtype",
                &[Arg::word("labels", "LABELS"), Arg::bytes("label").token("VALUES")],
            ),
            FILTER.token("FILTER").optional(),
        ],
        reply: &[ReplyShape::Array("The distinct names or values.")],
        ..QUERYINDEX.spec
    },
    handler!(selection::labels),
);

pub(super) const MGET: Command = command(
    CommandSpec {
        name: "ts.mget",
        summary: "Returns the last sample of each time series whose labels match a filter.",
        args: &[LATEST, LABEL_CHOICE, FILTER.token("FILTER")],
        reply: &[
            ReplyShape::Array("In RESP2, for each series: its key, labels and last sample."),
            ReplyShape::Map("In RESP3, the labels and the last sample by key."),
        ],
        ..QUERYINDEX.spec
    },
    handler!(selection::last),
);

pub(super) const MRANGE: Command = command(
    CommandSpec {
        name: "ts.mrange",
        summary: "Returns or aggregates the samples between two timestamps of each time series that matches a filter.",
        complexity: "That of TS.QUERYINDEX, plus that of TS.RANGE for each series.",
        flags: FLAGS,
        args: &[
            FROM,
            TO,
            LATEST,
            BY_TIMESTAMP,
            BY_VALUE,
            LABEL_CHOICE,
            COUNT,
            AGGREGATION,
            FILTER.token("FILTER"),
            GROUPBY,
            Arg::word("excludeempty", "EXCLUDEEMPTY").optional(),
        ],
        reply: &[
            ReplyShape::Array("In RESP2, for each series or group: its name, labels and samples."),
            ReplyShape::Map("In RESP3, the labels, metadata and samples by series or group."),
        ],
        ..ROW
    },
    handler!(selection::forward),
);

pub(super) const MREVRANGE: Command = command(
    CommandSpec {
        name: "ts.mrevrange",
        since: "1.4.0",
        summary: "Like TS.MRANGE, with the latest samples first.",
        ..MRANGE.spec
    },
    handler!(selection::reverse),
);

/// A series at the time of a query.
struct Snapshot {
    key: Key,
    series: Shared,
    /// The open bucket of the rule that writes to the series, if LATEST applies.
    latest: Option<Sample>,
}

fn run(cx: &mut Context<'_>, args: &Args<'_>, parse: Parser, merge: Merge) -> CommandResult {
    let selection = parse(args)?;
    cx.fan_out(args.request(), merge, |cx, coverage| {
        let Some(snapshots) = snapshots(cx, &selection, coverage)? else { return Ok(()) };
        let matches = project(cx, args.request(), &selection, snapshots)?;
        if coverage.is_partial() {
            partial::encode(&mut cx.reply, &matches);
        } else {
            write(&mut cx.reply, &selection, &matches);
        }
        Ok(())
    })
}

/// Writes the reply from the partial results of all shards of a cluster.
fn merge(
    parse: Parser,
    parts: &[Value],
    request: Request<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let matches = partial::decode(parts).ok_or(CommandError::Internal)?;
    write(out, &parse(&Args::new(request, 1))?, &matches);
    Ok(())
}

/// Returns the local series that match, in the order of their keys, or `None` if the request is parked.
fn snapshots(
    cx: &mut Context<'_>,
    Selection { filter, projection, .. }: &Selection<'_>,
    coverage: &Coverage,
) -> Result<Option<Vec<Snapshot>>, CommandError> {
    // The source of a compaction can be in any shard.
    let includes_latest = projection.includes_latest();
    let Some(keys) = index::lock_candidates(cx, filter, includes_latest)? else { return Ok(None) };
    let reads_samples = !matches!(projection, Projection::Key | Projection::Labels(_));
    let take = |key: Key| {
        let series =
            Shared::of(cx.keys.peek(&key)?).filter(|series| filter.matches(&series.labels))?;
        if reads_samples {
            // This counts a hit and updates the access clock.
            cx.keys.find(&key);
        }
        Some(Snapshot { latest: latest(&mut cx.keys, &key, &series, includes_latest), key, series })
    };
    let snapshots =
        keys.into_iter().filter(|key| coverage.contains(key)).filter_map(take).collect();
    cx.unlock_shards();
    Ok(Some(snapshots))
}

/// Returns the result for each series that the reply includes.
fn project(
    cx: &Context<'_>,
    request: Request<'_>,
    selection: &Selection<'_>,
    mut snapshots: Vec<Snapshot>,
) -> Result<Vec<Match>, Error> {
    let is_readable = |one: &Snapshot| cx.may_read(request, &one.key);
    match selection.projection {
        // Like KEYS, TS.QUERYINDEX returns names regardless of key permissions.
        Projection::Key => {}
        Projection::Labels(label) => {
            snapshots.retain(is_readable);
            return Ok(distinct(&snapshots, label));
        }
        _ if snapshots.iter().all(is_readable) => {}
        _ => return Err(Error::Permission),
    }
    let needs_labels = selection.grouping.is_some()
        || !matches!(&selection.labels, LabelChoice::Selected(names) if names.is_empty());
    let mut matches = Vec::new();
    for Snapshot { key, series, latest } in snapshots {
        let rows = match &selection.projection {
            Projection::Key | Projection::Labels(_) => Rows::default(),
            Projection::Last { .. } => latest.or(series.samples.last()).into_iter().collect(),
            Projection::Range { query, excludes_empty } => {
                let rows = query.run(&series, latest, cx.budget)?;
                if *excludes_empty && rows.timestamps.is_empty() {
                    continue;
                }
                rows
            }
        };
        let labels = if needs_labels { series.labels.clone() } else { Labels::default() };
        matches.push(Match { key: (*key).into(), labels, rows });
    }
    Ok(matches)
}

/// Returns the distinct values of `label`, or else the distinct names of all labels, as the keys of matches.
fn distinct(snapshots: &[Snapshot], label: Option<&[u8]>) -> Vec<Match> {
    let pairs = snapshots.iter().flat_map(|one| one.series.labels.iter());
    let texts = pairs.filter_map(|(name, value)| match label {
        Some(label) => (name == label).then_some(value),
        None => Some(name),
    });
    let named =
        |text: &[u8]| Match { key: text.into(), labels: Labels::default(), rows: Rows::default() };
    texts.collect::<BTreeSet<_>>().into_iter().map(named).collect()
}
