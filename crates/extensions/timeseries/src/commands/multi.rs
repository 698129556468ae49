//! TS.QUERYINDEX, TS.MGET, TS.MRANGE and TS.MREVRANGE: read all series whose labels match a filter.
//!
//! The commands run with exclusive access, so they see the result of a write either completely or not at all.

use super::partial::{self, Match};
use super::read::latest;
use super::reply;
use super::rows::{AGGREGATION, BY_TIMESTAMP, BY_VALUE, COUNT, FROM, LATEST, ROW, TO, command};
use super::selection::{self, Grouping, LabelChoice, Projection, Selection};
use crate::accumulator::Accumulator;
use crate::buckets::{EmptyBudget, Rows};
use crate::error::Error;
use crate::index::State;
use crate::labels::Labels;
use crate::links::Shared;
use crate::range::Query;
use crate::sample::{Direction, Sample};
use engine::connections::fan_out::Merge;
use engine::{Args, Command, CommandError, CommandResult, Context, Request};
use resp::Value;
use resp::reply::Writer;
use spec::{Arg, CommandSpec, Flag, ReplyShape};
use std::collections::BTreeMap;

type Parser = for<'a> fn(&Args<'a>) -> Result<Selection<'a>, Error>;

const FLAGS: &[Flag] = &[Flag::ReadOnly, Flag::WholeKeyspace];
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
    |cx, args| {
        run(cx, args, selection::keys, |parts, request, out| {
            merge(selection::keys, &parts, request, out)
        })
    },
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
    |cx, args| {
        run(cx, args, selection::last, |parts, request, out| {
            merge(selection::last, &parts, request, out)
        })
    },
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
        ],
        reply: &[
            ReplyShape::Array("In RESP2, for each series or group: its name, labels and samples."),
            ReplyShape::Map("In RESP3, the labels, metadata and samples by series or group."),
        ],
        ..ROW
    },
    |cx, args| {
        run(cx, args, selection::forward, |parts, request, out| {
            merge(selection::forward, &parts, request, out)
        })
    },
);

pub(super) const MREVRANGE: Command = command(
    CommandSpec {
        name: "ts.mrevrange",
        since: "1.4.0",
        summary: "Like TS.MRANGE, with the latest samples first.",
        ..MRANGE.spec
    },
    |cx, args| {
        run(cx, args, selection::reverse, |parts, request, out| {
            merge(selection::reverse, &parts, request, out)
        })
    },
);

fn run(cx: &mut Context<'_>, args: &Args<'_>, parse: Parser, merge: Merge) -> CommandResult {
    let selection = parse(args)?;
    cx.fan_out(args.request(), merge, |cx, coverage| {
        let matches = collect(cx, args, &selection, |key| coverage.contains(key))?;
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

/// Returns the results of the local series whose keys `is_included` accepts, in the order of their keys.
fn collect(
    cx: &mut Context<'_>,
    args: &Args<'_>,
    selection: &Selection<'_>,
    is_included: impl Fn(&[u8]) -> bool,
) -> Result<Vec<Match>, CommandError> {
    let data = cx.node.data();
    let state = data.extensions.state::<State>().ok_or(CommandError::Internal)?;
    cx.keys.release();
    let needs_labels = selection.grouping.is_some()
        || !matches!(&selection.labels, LabelChoice::Selected(names) if names.is_empty());
    let (mut matches, mut budget) = (Vec::new(), EmptyBudget::default());
    for key in state.candidates(&data.keyspace, cx.keys.db, &selection.filter) {
        cx.keys.release();
        let is_read = !matches!(selection.projection, Projection::Key);
        let entry = if is_read { cx.keys.find(&key) } else { cx.keys.peek(&key) };
        let series =
            entry.and_then(Shared::of).filter(|series| selection.filter.matches(&series.labels));
        let Some(series) = series.filter(|_| is_included(&key)) else { continue };
        // Like KEYS, TS.QUERYINDEX returns names regardless of key permissions.
        if is_read && !cx.may_read(args.request(), &key) {
            return Err(Error::Permission.into());
        }
        let rows = match &selection.projection {
            Projection::Key => Rows::default(),
            Projection::Last { includes_latest } => {
                latest(&mut cx.keys, &key, &series, *includes_latest)
                    .or(series.samples.last())
                    .into_iter()
                    .collect()
            }
            Projection::Range(query) => query.run(
                &series,
                latest(&mut cx.keys, &key, &series, query.includes_latest),
                &mut budget,
            )?,
        };
        let labels = if needs_labels { series.labels.clone() } else { Labels::default() };
        matches.push(Match { key: (*key).into(), labels, rows });
    }
    Ok(matches)
}

/// Writes the reply from the results of all series, which are in the order of their keys.
fn write(out: &mut Writer<'_>, selection: &Selection<'_>, matches: &[Match]) {
    match (&selection.projection, selection.grouping) {
        (Projection::Key, _) => {
            out.set(matches.len());
            matches.iter().for_each(|one| out.bulk(&one.key));
        }
        (Projection::Last { .. }, _) => {
            reply::items(out, matches.len());
            for one in matches {
                reply::item(out, &one.key, 2);
                write_labels(out, &selection.labels, &one.labels);
                reply::row(out, one.rows.iter().next());
            }
        }
        (Projection::Range(query), None) => {
            reply::items(out, matches.len());
            for one in matches {
                reply::item(out, &one.key, 2 + usize::from(out.is_resp3()));
                write_labels(out, &selection.labels, &one.labels);
                write_metadata(
                    out,
                    "aggregators",
                    query.aggregators().iter().map(|one| one.name().as_bytes()),
                );
                reply::rows(out, &one.rows);
            }
        }
        (Projection::Range(query), Some(grouping)) => {
            write_groups(out, &selection.labels, query, grouping, matches)
        }
    }
}

fn write_groups(
    out: &mut Writer<'_>,
    choice: &LabelChoice<'_>,
    query: &Query,
    grouping: Grouping<'_>,
    matches: &[Match],
) {
    let mut groups = BTreeMap::<&[u8], Vec<&Match>>::new();
    for one in matches {
        if let Some(value) = one.labels.get(grouping.label) {
            groups.entry(value).or_default().push(one);
        }
    }
    reply::items(out, groups.len());
    for (value, members) in groups {
        let keys: Vec<&[u8]> = members.iter().map(|one| &*one.key).collect();
        let (reducer, sources) = (grouping.reducer.name().as_bytes(), keys.join(&b','));
        let labels =
            [(grouping.label, value), (b"__reducer__", reducer), (b"__source__", &sources)];
        // In RESP3, the metadata replaces the last two labels.
        let count =
            if out.is_resp3() && matches!(choice, LabelChoice::All) { 1 } else { labels.len() };
        reply::item(
            out,
            &[grouping.label, b"=", value].concat(),
            if out.is_resp3() { 4 } else { 2 },
        );
        write_labels(out, choice, &labels.into_iter().take(count).collect());
        write_metadata(out, "reducers", [reducer].into_iter());
        write_metadata(out, "sources", keys.into_iter());
        reply::rows(out, &reduce(&members, grouping, query));
    }
}

/// Combines the values that have the same timestamp.
fn reduce(members: &[&Match], Grouping { reducer, .. }: Grouping<'_>, query: &Query) -> Rows {
    let rows = members.iter().flat_map(|one| one.rows.timestamps.iter().zip(&one.rows.values));
    let mut samples: Vec<_> = rows.map(|(&at, &value)| Sample { at, value }).collect();
    samples.sort_by_key(
        |sample| if query.direction == Direction::Forward { sample.at } else { !sample.at },
    );
    let combine = |same: &[Sample]| {
        let (mut accumulator, mut has_result) = (Accumulator::new(reducer), reducer.is_count());
        for sample in same.iter().filter(|sample| reducer.accepts(sample.value)) {
            accumulator.add(reducer, *sample);
            has_result = true;
        }
        Sample {
            at: same[0].at,
            value: if has_result { accumulator.result(reducer) } else { f64::NAN },
        }
    };
    samples.chunk_by(|one, other| one.at == other.at).take(query.count).map(combine).collect()
}

fn write_labels(out: &mut Writer<'_>, choice: &LabelChoice<'_>, labels: &Labels) {
    let all = || labels.iter().map(|(name, value)| (name, Some(value)));
    match choice {
        LabelChoice::All => reply::labels(out, all()),
        LabelChoice::Selected(names) => {
            let find = |name| {
                all().find(|(other, _)| other.eq_ignore_ascii_case(name)).unwrap_or((name, None))
            };
            reply::labels(out, names.iter().copied().map(find));
        }
    }
}

/// Writes a named list, which only RESP3 replies have.
fn write_metadata<'a>(
    out: &mut Writer<'_>,
    name: &str,
    list: impl ExactSizeIterator<Item = &'a [u8]>,
) {
    if out.is_resp3() {
        out.map(1);
        out.bulk(name);
        out.array(list.len());
        list.for_each(|item| out.bulk(item));
    }
}
