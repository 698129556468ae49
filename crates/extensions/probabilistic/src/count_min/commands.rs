//! The CMS.* commands.

use super::value::CountMin;
use crate::arguments::{after, arity_error, double, integer, positive};
use crate::filter::peek;
use crate::row::{self, KEY, KEY_INCREMENTS, KEY_ITEMS, READ_FAST, WRITE_FAST, command};
use crate::settings::is_probability;
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, ReplyShape};

const READ: CommandSpec = row::reader("cms", "2.0.0");
const WRITE: CommandSpec = row::writer("cms", "2.0.0");
const CREATE: CommandSpec = CommandSpec {
    complexity: "O(N), where N is the number of counters.",
    flags: WRITE_FAST,
    ..WRITE
};
const PER_ITEM: &str = "O(D) per item, where D is the depth.";

pub(crate) const COMMANDS: &[Command] = &[
    command(
        create_by_dimensions,
        CommandSpec {
            name: "cms.initbydim",
            summary: "Creates a count-min sketch with the given dimensions.",
            args: &[KEY, Arg::integer("width"), Arg::integer("depth")],
            ..CREATE
        },
    ),
    command(
        create_by_probability,
        CommandSpec {
            name: "cms.initbyprob",
            summary: "Creates a count-min sketch that exceeds an error only with the given probability.",
            args: &[KEY, Arg::double("error"), Arg::double("probability")],
            ..CREATE
        },
    ),
    command(
        increment,
        CommandSpec {
            name: "cms.incrby",
            summary: "Increases the counts of items in a count-min sketch.",
            complexity: PER_ITEM,
            args: KEY_INCREMENTS,
            reply: &[ReplyShape::Array(
                "For each item, its estimated count, or an error after an overflow.",
            )],
            ..WRITE
        },
    ),
    command(
        query,
        CommandSpec {
            name: "cms.query",
            summary: "Estimates the counts of items in a count-min sketch.",
            complexity: PER_ITEM,
            args: KEY_ITEMS,
            reply: &[ReplyShape::Array("For each item, its estimated count.")],
            ..READ
        },
    ),
    command(
        merge,
        CommandSpec {
            name: "cms.merge",
            summary: "Replaces the counters of a count-min sketch with the weighted sums of those of others.",
            complexity: "O(N * K), where N is the number of counters and K is the number of sources.",
            args: &[
                Arg::key("destination"),
                Arg::integer("numkeys"),
                Arg::key("source").multiple(),
                Arg::integer("weight").token("WEIGHTS").multiple().optional(),
            ],
            ..row::merger("cms", "2.0.0")
        },
    ),
    command(
        info,
        CommandSpec {
            name: "cms.info",
            summary: "Returns the dimensions and the total count of a count-min sketch.",
            flags: READ_FAST,
            reply: &[ReplyShape::Map("Names and values.")],
            ..READ
        },
    ),
];

#[derive(Clone, Copy, Debug, thiserror::Error)]
enum SketchError {
    #[error("CMS: key does not exist")]
    NotFound,
    #[error("CMS: key already exists")]
    Exists,
    #[error("CMS: invalid {0}")]
    Invalid(&'static str),
    #[error("CMS: Insufficient memory to create the key")]
    Memory,
    #[error("CMS: Cannot parse number")]
    Increment,
    #[error("CMS: Number cannot be negative")]
    NegativeIncrement,
    #[error("CMS: INCRBY overflow")]
    IncrementOverflow,
    #[error("CMS: Number of keys must be positive")]
    NoSources,
    #[error("CMS: wrong number of keys")]
    SourceCount,
    #[error("CMS: wrong number of keys/weights")]
    WeightCount,
    #[error("CMS: width/depth is not equal")]
    Dimensions,
    #[error("CMS: MERGE overflow")]
    MergeOverflow,
}

impl From<SketchError> for CommandError {
    fn from(error: SketchError) -> CommandError {
        CommandError::text(error.to_string())
    }
}

fn create_by_dimensions(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = unused_key(cx, args)?;
    let width = positive(args).ok_or(SketchError::Invalid("width"))?;
    let depth = positive(args).ok_or(SketchError::Invalid("depth"))?;
    create(cx, key, width, depth)
}

#[allow(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "Redis computes the depth in single precision, and `create` validates the results"
)]
fn create_by_probability(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = unused_key(cx, args)?;
    let mut fraction = |name| {
        double(args).filter(|&number| is_probability(number)).ok_or(SketchError::Invalid(name))
    };
    let error = fraction("overestimation value")?;
    let probability = fraction("prob value")?;
    let width = (2.0 / error).ceil() as usize;
    let depth = ((probability as f32).log10() / 0.5_f32.log10()).ceil() as usize;
    create(cx, key, width, depth)?;
    // Logarithms can differ between platforms.
    let [width, depth] = [width, depth].map(|number| number.to_string());
    cx.effects
        .log_instead(cx.keys.db, &[b"CMS.INITBYDIM", key, width.as_bytes(), depth.as_bytes()]);
    Ok(())
}

fn unused_key<'a>(cx: &mut Context<'_>, args: &mut Args<'a>) -> Result<&'a [u8], CommandError> {
    let key = args.key()?;
    cx.keys.peek(key).map_or(Ok(key), |_| Err(SketchError::Exists.into()))
}

fn create(cx: &mut Context<'_>, key: &[u8], width: usize, depth: usize) -> CommandResult {
    if !width.checked_mul(depth).is_some_and(|cells| cells > 0 && i64::try_from(cells).is_ok()) {
        return Err(SketchError::Invalid("init arguments").into());
    }
    let sketch = CountMin::new(width, depth, cx.budget).ok_or(SketchError::Memory)?;
    cx.keys.put_extension(key, sketch);
    row::reply_changed(cx)
}

fn increment(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    if args.left() % 2 == 1 {
        return Err(arity_error(args));
    }
    let depth = peek::<CountMin>(cx, key)?.ok_or(SketchError::NotFound)?.depth;
    row::spend_on_items(cx.budget, args.arguments().step_by(2), depth, 0)?;
    let mut increments = Vec::with_capacity(args.left() / 2);
    while let Some(item) = args.next() {
        let increment = integer(args).ok_or(SketchError::Increment)?;
        increments.push((item, increment.try_into().map_err(|_| SketchError::NegativeIncrement)?));
    }
    cx.reply.array(increments.len());
    cx.keys.edit_extension(key, |sketch: &mut CountMin| {
        for (item, increment) in increments {
            match sketch.add(item, increment) {
                u32::MAX => cx.reply.error(SketchError::IncrementOverflow.to_string()),
                count => cx.reply.integer(count.into()),
            }
        }
    })?;
    cx.effects.changed_silently();
    Ok(())
}

fn query(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let sketch: &CountMin = cx.keys.read_extension(args.key()?)?.ok_or(SketchError::NotFound)?;
    row::spend_on_items(cx.budget, args.arguments(), sketch.depth, 0)?;
    cx.reply.array(args.left());
    for item in args.arguments() {
        cx.reply.integer(sketch.count(item).into());
    }
    Ok(())
}

fn merge(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    // The clone shares its chunks with the destination, which stays unchanged if the command fails.
    let mut sum = peek::<CountMin>(cx, key)?.ok_or(SketchError::NotFound)?.clone();
    let count = integer(args).ok_or(SketchError::Invalid("numkeys"))?;
    let count =
        usize::try_from(count).ok().filter(|&count| count > 0).ok_or(SketchError::NoSources)?;
    let mut weights = after(args, "WEIGHTS");
    match weights {
        None if args.left() != count => return Err(SketchError::SourceCount.into()),
        Some(weights) if weights.left() != count || args.left() != 2 * count + 1 => {
            return Err(SketchError::WeightCount.into());
        }
        _ => {}
    }
    let mut sources = Vec::with_capacity(count);
    for source in args.arguments().take(count) {
        let weight = weights
            .as_mut()
            .map_or(Some(1), integer)
            .ok_or(SketchError::Invalid("weight value"))?;
        let source: &CountMin = cx.keys.read_extension(source)?.ok_or(SketchError::NotFound)?;
        if (source.width, source.depth) != (sum.width, sum.depth) {
            return Err(SketchError::Dimensions.into());
        }
        // A key can be named any number of times.
        let counters = source.width * source.depth;
        cx.budget.allow_input(counters * size_of::<u32>());
        cx.budget.spend(counters / 4)?;
        sources.push((source.clone(), weight));
    }
    sum.set_to_sum(&sources).ok_or(SketchError::MergeOverflow)?;
    cx.keys.edit_extension(key, |sketch: &mut CountMin| *sketch = sum)?;
    row::reply_changed(cx)
}

fn info(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let sketch: &CountMin = cx.keys.read_extension(args.key()?)?.ok_or(SketchError::NotFound)?;
    let fields =
        [("width", sketch.width as u64), ("depth", sketch.depth as u64), ("count", sketch.total)];
    row::reply_fields(cx, &fields, 0);
    Ok(())
}
