//! VCARD, VDIM and VINFO: the properties of a vector set.

use super::{KEY, READ, quantization_name};
use crate::set::VectorSet;
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{CommandSpec, Flag, ReplyShape};

pub(super) const VCARD: Command = Command {
    spec: CommandSpec {
        name: "vcard",
        summary: "Counts the elements of a vector set.",
        complexity: "O(1)",
        flags: &[Flag::ReadOnly, Flag::Fast],
        args: &[KEY],
        reply: &[ReplyShape::Integer("The number of elements.")],
        ..READ
    },
    run: vcard,
    subcommands: &[],
};

pub(super) const VDIM: Command = Command {
    spec: CommandSpec {
        name: "vdim",
        summary: "Returns the number of dimensions of the vectors in a vector set.",
        complexity: "O(1)",
        flags: &[Flag::ReadOnly, Flag::Fast],
        args: &[KEY],
        reply: &[ReplyShape::Integer("The number of dimensions after any projection.")],
        ..READ
    },
    run: vdim,
    subcommands: &[],
};

pub(super) const VINFO: Command = Command {
    spec: CommandSpec {
        name: "vinfo",
        summary: "Returns information about a vector set.",
        complexity: "O(1)",
        flags: &[Flag::ReadOnly, Flag::Fast],
        args: &[KEY],
        reply: &[
            ReplyShape::Map("The properties of the set."),
            ReplyShape::Null("The key does not exist."),
        ],
        ..READ
    },
    run: vinfo,
    subcommands: &[],
};

fn integer(number: impl TryInto<i64>) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}

fn vcard(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let set = cx.keys.read_extension::<VectorSet>(args.key()?)?;
    cx.reply.integer(set.map_or(0, |set| set.graph.len().into()));
    Ok(())
}

fn vdim(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let set = cx.keys.read_extension::<VectorSet>(args.key()?)?;
    let set = set.ok_or_else(|| CommandError::text("ERR key does not exist"))?;
    cx.reply.integer(integer(set.space.dimensions));
    Ok(())
}

fn vinfo(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let Some(set) = cx.keys.read_extension::<VectorSet>(args.key()?)? else {
        cx.reply.null_array();
        return Ok(());
    };
    let input_dimensions = set.projection.as_ref().map_or(0, |matrix| matrix.input_dimensions);
    let numbers = [
        ("hnsw-m", integer(set.graph.m())),
        ("vector-dim", integer(set.space.dimensions)),
        ("projection-input-dim", integer(input_dimensions)),
        ("size", integer(set.graph.len())),
        ("max-level", integer(set.graph.top_level())),
        ("attributes-count", integer(set.names.with_attributes())),
        ("vset-uid", integer(set.uid)),
        ("hnsw-max-node-uid", integer(set.node_uid_max)),
    ];
    cx.reply.map(1 + numbers.len());
    cx.reply.simple("quant-type");
    cx.reply.simple(quantization_name(set.space.quantization));
    for (name, number) in numbers {
        cx.reply.simple(name);
        cx.reply.integer(number);
    }
    Ok(())
}
