//! TS.NRANGE and TS.NREVRANGE: run one range query on several named series, and join the results by timestamp.

use super::read::latest;
use super::rows::{BY_TIMESTAMP, BY_VALUE, COUNT, FROM, KEY, LATEST, ROW, TO, command};
use crate::aggregator::Aggregator;
use crate::buckets::Rows;
use crate::error::Error;
use crate::keywords::Keywords;
use crate::links;
use crate::number::write_value;
use crate::range::Query;
use crate::sample::Direction;
use engine::budget::Budget;
use engine::{Args, Command, CommandResult, Context};
use resp::reply::Writer;
use spec::{Arg, CommandSpec, Flag, KeyFlag, KeySpec, ReplyShape};
use values::string::parse_i64;

/// The size of the shortest value in a reply.
const VALUE_BYTES_MIN: usize = 4;

const AGGREGATION: Arg = Arg::block(
    "aggregation",
    &[
        Arg::bytes("align").token("ALIGN").optional(),
        Arg::bytes("aggregators").token("AGGREGATION").multiple(),
        Arg::integer("bucketDuration"),
        Arg::bytes("bt").token("BUCKETTIMESTAMP").optional(),
        Arg::word("empty", "EMPTY").optional(),
    ],
)
.optional();

pub(super) const NRANGE: Command = command(
    CommandSpec {
        name: "ts.nrange",
        since: "8.10.0",
        summary: "Returns or aggregates the samples of several time series, joined by timestamp.",
        complexity: "That of TS.RANGE for each key, plus the number of keys for each returned timestamp.",
        flags: &[Flag::ReadOnly, Flag::FollowsLinks],
        keys: &[KeySpec::counted(1, &[KeyFlag::ReadOnly, KeyFlag::Access])],
        args: &[
            Arg::integer("numkeys"),
            KEY.multiple(),
            FROM,
            TO,
            LATEST,
            BY_TIMESTAMP,
            BY_VALUE,
            COUNT,
            AGGREGATION,
        ],
        reply: &[ReplyShape::Array(
            "For each timestamp, the values of all keys and aggregators. A missing value is NaN.",
        )],
        ..ROW
    },
    |cx, args| join(cx, args, Direction::Forward),
);

pub(super) const NREVRANGE: Command = command(
    CommandSpec {
        name: "ts.nrevrange",
        summary: "Like TS.NRANGE, with the latest timestamps first.",
        ..NRANGE.spec
    },
    |cx, args| join(cx, args, Direction::Reverse),
);

/// The result for one key.
struct Column {
    /// The number of values in a row.
    width: usize,
    rows: Rows,
}

fn join(cx: &mut Context<'_>, args: &mut Args<'_>, direction: Direction) -> CommandResult {
    let key_count = parse_i64(args.bytes()?).and_then(|count| usize::try_from(count).ok());
    let key_count = key_count.filter(|count| *count > 0).ok_or(Error::KeyCount)?;
    let mut keywords = Keywords::new(cx, args);
    if key_count.saturating_add(2) > keywords.words.len() {
        return Err(keywords.arity().into());
    }
    let keys: Vec<_> = keywords.words.drain(..key_count).collect();
    let mut lists = take_aggregators(&mut keywords, key_count)?.into_iter();
    let mut query = Query::parse(&keywords, direction)?;
    let mut columns = Vec::new();
    let mut samples = 0;
    for key in keys {
        if let Some((aggregation, list)) = query.aggregation.as_mut().zip(lists.next()) {
            aggregation.aggregators = list;
        }
        let series = links::read(&mut cx.keys, key)?;
        let latest = latest(&mut cx.keys, key, &series, query.includes_latest);
        let rows = query.run(&series, latest, cx.budget)?;
        samples += rows.timestamps.len();
        cx.budget.check_reply(samples * VALUE_BYTES_MIN)?;
        columns.push(Column { width: query.aggregators().len().max(1), rows });
    }
    Ok(write(&mut cx.reply, &columns, &query, cx.budget)?)
}

/// Returns the aggregators of each key if there are several keys, and leaves the arguments of TS.RANGE in `keywords`.
fn take_aggregators(
    keywords: &mut Keywords<'_>,
    key_count: usize,
) -> Result<Vec<Vec<Aggregator>>, Error> {
    let Some(at) = keywords.find("AGGREGATION").filter(|_| key_count > 1) else {
        return Ok(Vec::new());
    };
    let mut words = keywords.words[at + 1..].iter();
    let list = |_| {
        let text = words.next().filter(|text| parse_i64(text).is_none());
        Aggregator::parse_list(text.ok_or(Error::AggregatorCount)?)
    };
    let lists = (0..key_count).map(list).collect::<Result<_, _>>()?;
    if words.next().is_some_and(|text| Aggregator::parse(text).is_some()) {
        return Err(Error::AggregatorCount);
    }
    keywords.words.drain(at + 2..=at + key_count);
    Ok(lists)
}

/// Writes the outer join of `columns`.
fn write(
    out: &mut Writer<'_>,
    columns: &[Column],
    query: &Query,
    budget: &Budget<'_>,
) -> Result<(), Error> {
    // The timestamps are copied, and sorting takes a buffer of the same size.
    budget.reserve(columns.iter().map(|column| 2 * size_of_val(&*column.rows.timestamps)).sum())?;
    let mut timestamps: Vec<_> =
        columns.iter().flat_map(|column| &column.rows.timestamps).copied().collect();
    timestamps.sort_by_key(|&at| query.direction.sort_key(at));
    timestamps.dedup();
    timestamps.truncate(query.count);
    let width = columns.iter().map(|column| column.width).sum();
    let mut cursors: Vec<_> = columns.iter().map(|column| column.rows.iter().peekable()).collect();
    out.array(timestamps.len());
    for at in timestamps {
        budget.status()?;
        out.array(2);
        out.integer(at);
        out.array(width);
        for (column, cursor) in columns.iter().zip(&mut cursors) {
            match cursor.next_if(|(other, _)| *other == at) {
                Some((_, values)) => values.iter().for_each(|value| write_value(out, *value)),
                None => (0..column.width).for_each(|_| write_value(out, f64::NAN)),
            }
        }
    }
    Ok(())
}
