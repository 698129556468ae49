//! TS.INFO: describes a series.

use super::reply;
use super::rows::{KEY, READS, ROW, command};
use crate::chunk::Chunk;
use crate::error::Error;
use crate::links;
use crate::number::integer;
use crate::sample::Direction;
use crate::series::Series;
use engine::{Args, Command, CommandResult, Context};
use resp::reply::Writer;
use spec::{Arg, Category, CommandSpec, Flag, ReplyShape};
use values::ExtensionValue;

pub(super) const INFO: Command = command(
    CommandSpec {
        name: "ts.info",
        summary: "Returns the parameters, labels, rules and statistics of a time series.",
        flags: &[Flag::ReadOnly, Flag::FollowsLinks],
        categories: &[Category::Fast],
        keys: READS,
        args: &[KEY, Arg::word("debug", "DEBUG").optional()],
        reply: &[ReplyShape::Map("The properties of the series and, with DEBUG, of its chunks.")],
        ..ROW
    },
    info,
);

fn info(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    if args.left() > 1 {
        return Err(Error::Arity(INFO.spec.name).into());
    }
    let series = links::read(&mut cx.keys, key)?;
    let is_debug = args.take_token("DEBUG");
    let has_source = links::incoming(&mut cx.keys, key, &series).is_some();
    let rules: Vec<_> =
        series.rules.iter().filter(|rule| links::is_valid(&mut cx.keys, key, rule)).collect();
    let out = &mut cx.reply;
    out.map(if is_debug { 16 } else { 14 });
    statistics(out, &series);
    out.simple("chunkType");
    out.simple(series.samples.encoding().name());
    out.simple("duplicatePolicy");
    match series.parameters.duplicate_policy {
        Some(policy) => out.simple(policy.name()),
        None => out.null(),
    }
    out.simple("labels");
    reply::labels(out, series.labels.iter().map(|(name, value)| (name, Some(value))));
    out.simple("sourceKey");
    match series.source.as_ref().filter(|_| has_source) {
        Some(source) => out.bulk(source),
        None => out.null(),
    }
    out.simple("rules");
    reply::items(out, rules.len());
    for rule in rules {
        reply::item(out, &rule.destination, 3);
        out.integer(rule.grid.duration);
        out.simple(rule.aggregator.name().to_uppercase());
        out.integer(rule.grid.alignment);
    }
    integers(out, &[("ignoreMaxTimeDiff", series.parameters.ignore.time)]);
    out.simple("ignoreMaxValDiff");
    out.double(series.parameters.ignore.value);
    if is_debug {
        out.simple("keySelfName");
        out.bulk(key);
        out.simple("Chunks");
        out.array(series.samples.chunk_count());
        series.samples.chunks().for_each(|one| chunk(out, one));
    }
    Ok(())
}

fn integers(out: &mut Writer<'_>, fields: &[(&str, i64)]) {
    for (name, value) in fields {
        out.simple(name);
        out.integer(*value);
    }
}

fn statistics(out: &mut Writer<'_>, series: &Series) {
    let hidden = series.samples.range(0..=series.retained_from() - 1, Direction::Forward).count();
    let first = series.range(0..=i64::MAX, Direction::Forward).next().unwrap_or_default();
    let fields = [
        ("totalSamples", integer(series.samples.len() - hidden)),
        ("memoryUsage", integer(size_of::<Series>() + series.heap_bytes())),
        ("firstTimestamp", first.at),
        ("lastTimestamp", series.last_or_zero().at),
        ("retentionTime", series.parameters.retention),
        ("chunkCount", integer(series.samples.chunk_count())),
        ("chunkSize", integer(series.parameters.chunk_size)),
    ];
    integers(out, &fields);
}

#[allow(clippy::cast_precision_loss, reason = "Redis reports the ratio in single precision")]
fn chunk(out: &mut Writer<'_>, chunk: &Chunk) {
    let (start, end, ratio) = match chunk.len {
        0 => (-1, -1, 0.0),
        len => (chunk.first.at, chunk.last().at, chunk.size as f32 / len as f32),
    };
    out.map(5);
    integers(out, &[("startTimestamp", start), ("endTimestamp", end)]);
    integers(out, &[("samples", integer(chunk.len)), ("size", integer(chunk.size))]);
    out.simple("bytesPerSample");
    out.double(ratio.into());
}
