//! The TOPK.* commands.

use super::value::{Shape, TopK};
use crate::arguments::{arity_error, double, integer, positive};
use crate::filter::peek;
use crate::row::{self, KEY, KEY_INCREMENTS, KEY_ITEMS, READ_FAST, WRITE_FAST, command};
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, ReplyShape};
use std::cmp::Reverse;

/// The highest increment. Each unit can cost one random number per row.
const INCREMENT_MAX: u32 = 100_000;

const READ: CommandSpec = row::reader("topk", "2.0.0");
const WRITE: CommandSpec = row::writer("topk", "2.0.0");
const PER_ITEM: &str = "O(K + D) per item, where D is the depth.";
const EXPELLED: &[ReplyShape] =
    &[ReplyShape::Array("For each item, the item that it expelled from the list, or null.")];

pub(crate) const COMMANDS: &[Command] = &[
    command(
        reserve,
        CommandSpec {
            name: "topk.reserve",
            summary: "Creates an empty Top-K sketch.",
            complexity: "O(K + N), where N is the number of buckets.",
            flags: WRITE_FAST,
            args: &[
                KEY,
                Arg::integer("topk"),
                Arg::block(
                    "params",
                    &[Arg::integer("width"), Arg::integer("depth"), Arg::double("decay")],
                )
                .optional(),
            ],
            ..WRITE
        },
    ),
    command(
        add,
        CommandSpec {
            name: "topk.add",
            summary: "Counts one occurrence of each item in a Top-K sketch.",
            complexity: PER_ITEM,
            args: KEY_ITEMS,
            reply: EXPELLED,
            ..WRITE
        },
    ),
    command(
        increment,
        CommandSpec {
            name: "topk.incrby",
            summary: "Increases the counts of items in a Top-K sketch.",
            complexity: "O(K + D * I) per item, where D is the depth and I is the increment.",
            args: KEY_INCREMENTS,
            reply: EXPELLED,
            ..WRITE
        },
    ),
    command(
        query,
        CommandSpec {
            name: "topk.query",
            summary: "Tests whether items are among the most frequent ones of a Top-K sketch.",
            complexity: "O(K) per item.",
            args: KEY_ITEMS,
            reply: &[ReplyShape::Array("For each item, whether it is in the list.")],
            ..READ
        },
    ),
    command(
        count,
        CommandSpec {
            name: "topk.count",
            summary: "Estimates the counts of items in a Top-K sketch.",
            complexity: PER_ITEM,
            args: KEY_ITEMS,
            reply: &[ReplyShape::Array("For each item, its estimated count.")],
            ..READ
        },
    ),
    command(
        list,
        CommandSpec {
            name: "topk.list",
            summary: "Returns the most frequent items of a Top-K sketch.",
            complexity: "O(K log K)",
            args: &[KEY, Arg::word("withcount", "WITHCOUNT").optional()],
            reply: &[ReplyShape::Array(
                "The items by descending count, each followed by its count with WITHCOUNT.",
            )],
            ..READ
        },
    ),
    command(
        info,
        CommandSpec {
            name: "topk.info",
            summary: "Returns the parameters of a Top-K sketch.",
            flags: READ_FAST,
            reply: &[ReplyShape::Map("Names and values.")],
            ..READ
        },
    ),
];

#[derive(Clone, Copy, Debug, thiserror::Error)]
enum TopKError {
    #[error("TopK: key does not exist")]
    NotFound,
    #[error("TopK: key already exists")]
    Exists,
    #[error("TopK: invalid {0}")]
    Invalid(&'static str),
    #[error("TopK: invalid decay value. must be '<= 1' & '> 0'")]
    Decay,
    #[error("ERR Insufficient memory to create topk data structure")]
    Memory,
    // The message of Redis contains this run of spaces.
    #[error(
        "TopK: increment must be an integer greater or equal to 0{:28}and smaller or equal to 100,000",
        ""
    )]
    Increment,
    #[error("WITHCOUNT keyword expected")]
    ListOption,
}

impl From<TopKError> for CommandError {
    fn from(error: TopKError) -> CommandError {
        CommandError::text(error.to_string())
    }
}

fn reserve(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    if !matches!(args.left(), 1 | 4) {
        return Err(arity_error(args));
    } else if cx.keys.peek(key).is_some() {
        return Err(TopKError::Exists.into());
    }
    let k = positive(args).ok_or(TopKError::Invalid("k"))?;
    let mut shape = Shape { k, width: 8, depth: 7, decay: 0.9 };
    if args.left() > 0 {
        shape.width = positive(args).ok_or(TopKError::Invalid("width"))?;
        shape.depth = positive(args).ok_or(TopKError::Invalid("depth"))?;
        shape.decay =
            double(args).filter(|&decay| Shape::is_decay(decay)).ok_or(TopKError::Decay)?;
    }
    let sketch = TopK::new(shape, cx.budget).ok_or(TopKError::Memory)?;
    cx.keys.put_extension(key, sketch);
    row::reply_changed(cx)
}

fn add(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    add_items(cx, key, &args.arguments().map(|item| (item, 1)).collect::<Vec<_>>())
}

fn increment(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    if args.left() % 2 == 1 {
        return Err(arity_error(args));
    }
    let len = args.left() / 2;
    let mut increments = Vec::new();
    while let (Some(item), Some(increment)) = (args.next(), integer(args))
        && let Ok(increment @ 0..=INCREMENT_MAX) = u32::try_from(increment)
    {
        increments.push((item, increment));
    }
    // A Redis primary applies the items before an invalid increment, and replicates the command.
    if increments.len() == len || cx.session.is_replaying {
        return add_items(cx, key, &increments);
    }
    peek::<TopK>(cx, key)?.ok_or(TopKError::NotFound)?;
    // Clients expect this error inside the array.
    cx.reply.array(len);
    for _ in 0..len {
        cx.reply.error(TopKError::Increment.to_string());
    }
    Ok(())
}

fn add_items(cx: &mut Context<'_>, key: &[u8], increments: &[(&[u8], u32)]) -> CommandResult {
    let result =
        cx.keys.edit_extension(key, |sketch: &mut TopK| sketch.add_all(increments, cx.budget))?;
    let expelled = result.ok_or(TopKError::NotFound)??;
    cx.effects.changed_silently();
    cx.reply.array(expelled.len());
    for item in expelled {
        match item {
            Some(item) => cx.reply.bulk(item),
            None => cx.reply.null(),
        }
    }
    Ok(())
}

fn query(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let sketch: &TopK = cx.keys.read_extension(args.key()?)?.ok_or(TopKError::NotFound)?;
    sketch.spend_on_items(cx.budget, args.arguments())?;
    cx.reply.array(args.left());
    for item in args.arguments() {
        cx.reply.boolean(sketch.contains(item));
    }
    Ok(())
}

fn count(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let sketch: &TopK = cx.keys.read_extension(args.key()?)?.ok_or(TopKError::NotFound)?;
    sketch.spend_on_items(cx.budget, args.arguments())?;
    cx.reply.array(args.left());
    for item in args.arguments() {
        cx.reply.integer(sketch.count(item).into());
    }
    Ok(())
}

fn list(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let option = args.next();
    // Redis accepts any prefix of the option.
    let is_valid = |text: &[u8]| b"WITHCOUNT".starts_with(&text.to_ascii_uppercase());
    if args.left() > 0 {
        return Err(arity_error(args));
    } else if !option.is_none_or(is_valid) {
        return Err(TopKError::ListOption.into());
    }
    let sketch: &TopK = cx.keys.read_extension(key)?.ok_or(TopKError::NotFound)?;
    let mut entries: Vec<_> =
        sketch.heap.entries().iter().filter(|entry| entry.count > 0).collect();
    entries.sort_by_key(|entry| Reverse(entry.count));
    cx.reply.array(entries.len() * if option.is_some() { 2 } else { 1 });
    for entry in entries {
        cx.reply.bulk(entry.item.as_deref().unwrap_or_default());
        if option.is_some() {
            cx.reply.integer(entry.count.into());
        }
    }
    Ok(())
}

fn info(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let sketch: &TopK = cx.keys.read_extension(args.key()?)?.ok_or(TopKError::NotFound)?;
    let Shape { k, width, depth, decay } = sketch.shape;
    row::reply_fields(cx, &[("k", k.into()), ("width", width.into()), ("depth", depth.into())], 1);
    cx.reply.simple("decay");
    cx.reply.double(decay);
    Ok(())
}
