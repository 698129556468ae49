//! ARLEN, ARCOUNT and ARINFO: the size and layout of an array.

use super::{READ, write_index};
use crate::count::count;
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, ReplyShape};
use values::Array;
use values::array::INDEX_MAX;

/// ARLEN.
pub const ARLEN: Command = Command {
    spec: CommandSpec {
        name: "arlen",
        summary: "Returns the length of an array: its highest index in use, plus one.",
        flags: &[Flag::ReadOnly, Flag::Fast],
        reply: &[
            ReplyShape::Integer("The length, or 0 if the key does not exist."),
            ReplyShape::Bulk("The same number, if it is 2^63 or higher."),
        ],
        ..READ
    },
    run: arlen,
    subcommands: &[],
};

/// ARCOUNT.
pub const ARCOUNT: Command = Command {
    spec: CommandSpec {
        name: "arcount",
        summary: "Returns the number of elements in an array.",
        reply: &[ReplyShape::Integer("The number of elements, or 0 if the key does not exist.")],
        ..ARLEN.spec
    },
    run: arcount,
    subcommands: &[],
};

/// ARINFO.
pub const ARINFO: Command = Command {
    spec: CommandSpec {
        name: "arinfo",
        summary: "Describes the size and layout of an array.",
        complexity: "O(1), or O(N) in the slices with FULL.",
        args: &[Arg::key("key"), Arg::word("full", "FULL").optional()],
        reply: &[ReplyShape::Map("The properties of the array.")],
        ..READ
    },
    run: arinfo,
    subcommands: &[],
};

fn arlen(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let len = cx.keys.read::<Array>(args.key()?)?.map_or(0, Array::span);
    write_index(&mut cx.reply, len);
    Ok(())
}

fn arcount(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let elements = cx.keys.read::<Array>(args.key()?)?.map_or(0, Array::count);
    cx.reply.integer(count(elements));
    Ok(())
}

fn arinfo(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let is_full = args.take_token("FULL");
    args.end()?;
    let array = cx.keys.read::<Array>(key)?.ok_or(CommandError::NoSuchKey)?;
    let mut counts = vec![
        ("count", array.count() as u64),
        ("len", array.span()),
        ("next-insert-index", if array.cursor > INDEX_MAX { 0 } else { array.cursor }),
        ("slices", array.slice_count() as u64),
        // The directory is a single tree with one entry per slice.
        ("directory-size", array.slice_count() as u64),
        ("super-dir-entries", 0),
        ("slice-size", array.slice_size() as u64),
    ];
    let mut averages = Vec::new();
    if is_full {
        let (dense, sparse) = array.slice_stats();
        counts.extend([
            ("dense-slices", dense.slices as u64),
            ("sparse-slices", sparse.slices as u64),
        ]);
        averages.extend([
            ("avg-dense-size", ratio(dense.slots, dense.slices)),
            ("avg-dense-fill", ratio(dense.elements, dense.slots)),
            ("avg-sparse-size", ratio(sparse.slots, sparse.slices)),
        ]);
    }
    cx.reply.map(counts.len() + averages.len());
    for (name, value) in counts {
        cx.reply.bulk(name);
        write_index(&mut cx.reply, value);
    }
    for (name, value) in averages {
        cx.reply.bulk(name);
        cx.reply.double(value);
    }
    Ok(())
}

#[allow(clippy::cast_precision_loss, reason = "the counts are far below 2^53")]
fn ratio(total: usize, parts: usize) -> f64 {
    total as f64 / parts.max(1) as f64
}
