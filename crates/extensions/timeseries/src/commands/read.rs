//! TS.GET, TS.RANGE and TS.REVRANGE: read the samples of one series.

use super::reply;
use super::rows::{
    AGGREGATION, BY_TIMESTAMP, BY_VALUE, COUNT, FROM, KEY, LATEST, READS, ROW, TO, command,
};
use crate::error::Error;
use crate::keywords::Keywords;
use crate::links;
use crate::range::Query;
use crate::sample::{Direction, Sample};
use crate::series::Series;
use engine::{Args, Command, CommandResult, Context, Keys};
use spec::{Category, CommandSpec, Flag, ReplyShape};

/// The length above which a series is read without the lock of its shard. A concurrent write then copies one chunk.
const LOCKED_SAMPLES_MAX: usize = 50_000;

pub(super) const GET: Command = command(
    CommandSpec {
        name: "ts.get",
        summary: "Returns the last sample of a time series.",
        flags: &[Flag::ReadOnly, Flag::FollowsLinks],
        categories: &[Category::Fast],
        keys: READS,
        args: &[KEY, LATEST],
        reply: &[ReplyShape::Array(
            "The timestamp and the value, or nothing if the series is empty.",
        )],
        ..ROW
    },
    get,
);

pub(super) const RANGE: Command = command(
    CommandSpec {
        name: "ts.range",
        summary: "Returns or aggregates the samples of a time series between two timestamps.",
        complexity: "O(N) in the number of samples in the chunks that the range covers.",
        flags: &[Flag::ReadOnly, Flag::FollowsLinks],
        keys: READS,
        args: &[KEY, FROM, TO, LATEST, BY_TIMESTAMP, BY_VALUE, COUNT, AGGREGATION],
        reply: &[ReplyShape::Array("For each sample or bucket, the timestamp and the values.")],
        ..ROW
    },
    |cx, args| range(cx, args, Direction::Forward),
);

pub(super) const REVRANGE: Command = command(
    CommandSpec {
        name: "ts.revrange",
        since: "1.4.0",
        summary: "Returns or aggregates the samples of a time series between two timestamps, latest first.",
        ..RANGE.spec
    },
    |cx, args| range(cx, args, Direction::Reverse),
);

/// Returns the open bucket of the rule that writes to `series`, if `is_requested` with LATEST.
pub(super) fn latest(
    keys: &mut Keys<'_>,
    key: &[u8],
    series: &Series,
    is_requested: bool,
) -> Option<Sample> {
    is_requested.then(|| links::incoming(keys, key, series)?.latest()).flatten()
}

fn get(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    if args.left() > 1 {
        return Err(Error::Arity(GET.spec.name).into());
    }
    let series = links::read(&mut cx.keys, key)?;
    let includes_latest = args.take_token("LATEST");
    args.end().map_err(|_| Error::Wrong("3rd argument"))?;
    let sample = latest(&mut cx.keys, key, &series, includes_latest).or(series.samples.last());
    reply::row(
        &mut cx.reply,
        sample.as_ref().map(|sample| (sample.at, std::slice::from_ref(&sample.value))),
    );
    Ok(())
}

fn range(cx: &mut Context<'_>, args: &mut Args<'_>, direction: Direction) -> CommandResult {
    let key = args.key()?;
    let series = links::read(&mut cx.keys, key)?;
    let query = Query::parse(&Keywords::new(cx, args), direction)?;
    let latest = latest(&mut cx.keys, key, &series, query.includes_latest);
    // The lookup of the source can delete an expired key, which has to be logged under the lock.
    if !query.includes_latest && series.samples.len() > LOCKED_SAMPLES_MAX {
        cx.unlock_key();
    }
    reply::rows(&mut cx.reply, &query.run(&series, latest, cx.budget)?);
    Ok(())
}
