//! The commands that read, change or remove one existing element.

use super::{ELEMENT, KEY, READ, WRITE, invalid, quantization_name, score};
use crate::set::VectorSet;
use engine::changes::Change;
use engine::{Args, Command, CommandError, CommandResult, Context, Keys};
use hnsw::{NodeId, Quantization};
use spec::{Arg, CommandSpec, Flag, ReplyShape};

pub(super) const VEMB: Command = Command {
    spec: CommandSpec {
        name: "vemb",
        summary: "Returns the vector of an element.",
        complexity: "O(log N), where N is the number of elements.",
        flags: &[Flag::ReadOnly, Flag::Fast],
        args: &[KEY, ELEMENT, Arg::word("raw", "RAW").optional()],
        reply: &[
            ReplyShape::Array("The components, or the stored form with RAW."),
            ReplyShape::Null("The key or the element does not exist."),
        ],
        ..READ
    },
    run: vemb,
    subcommands: &[],
};

pub(super) const VGETATTR: Command = Command {
    spec: CommandSpec {
        name: "vgetattr",
        summary: "Returns the attributes of an element.",
        complexity: "O(log N), where N is the number of elements.",
        flags: &[Flag::ReadOnly, Flag::Fast],
        args: &[KEY, ELEMENT],
        reply: &[
            ReplyShape::Bulk("The attributes."),
            ReplyShape::Null("The element does not exist or has no attributes."),
        ],
        ..READ
    },
    run: vgetattr,
    subcommands: &[],
};

pub(super) const VISMEMBER: Command = Command {
    spec: CommandSpec {
        name: "vismember",
        summary: "Returns whether an element is in a vector set.",
        complexity: "O(log N), where N is the number of elements.",

        args: &[KEY, ELEMENT],
        reply: &[ReplyShape::Any("Whether the element exists.")],
        ..READ
    },
    run: vismember,
    subcommands: &[],
};

pub(super) const VLINKS: Command = Command {
    spec: CommandSpec {
        name: "vlinks",
        summary: "Returns the neighbors of an element in each layer of the graph.",
        complexity: "O(log N), where N is the number of elements.",
        flags: &[Flag::ReadOnly, Flag::Fast],
        args: &[KEY, ELEMENT, Arg::word("withscores", "WITHSCORES").optional()],
        reply: &[
            ReplyShape::Array("The neighbors in each layer, from the highest."),
            ReplyShape::Null("The key or the element does not exist."),
        ],
        ..READ
    },
    run: vlinks,
    subcommands: &[],
};

pub(super) const VREM: Command = Command {
    spec: CommandSpec {
        name: "vrem",
        summary: "Removes an element from a vector set. Deletes the key if the set becomes empty.",
        complexity: "O(log N), where N is the number of elements.",

        args: &[KEY, ELEMENT],
        reply: &[ReplyShape::Any("Whether the element was removed.")],
        flags: &[Flag::Write, Flag::FreesMemory],
        ..WRITE
    },
    run: vrem,
    subcommands: &[],
};

pub(super) const VSETATTR: Command = Command {
    spec: CommandSpec {
        name: "vsetattr",
        summary: "Sets or removes the attributes of an element.",
        complexity: "O(log N), where N is the number of elements.",
        flags: &[Flag::Write, Flag::Fast],
        args: &[KEY, ELEMENT, Arg::bytes("json")],
        reply: &[ReplyShape::Any("Whether the element exists.")],
        ..WRITE
    },
    run: vsetattr,
    subcommands: &[],
};

fn find<'a>(
    keys: &'a mut Keys<'_>,
    key: &[u8],
    name: &[u8],
) -> Result<Option<(&'a VectorSet, NodeId)>, CommandError> {
    Ok(keys.read_extension::<VectorSet>(key)?.and_then(|set| Some((set, set.names.find(name)?))))
}

fn vemb(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let name = args.bytes()?;
    let is_raw = args.left() > 0;
    while args.take_token("RAW") {}
    args.end().map_err(|_| invalid("option"))?;
    let Some((set, node)) = find(&mut cx.keys, key, name)? else {
        cx.reply.null();
        return Ok(());
    };
    let space = set.space;
    let vector = set.graph.vector(node);
    if is_raw {
        let has_range = space.quantization == Quantization::Q8;
        cx.reply.array(3 + usize::from(has_range));
        cx.reply.simple(quantization_name(space.quantization));
        cx.reply.bulk(vector.components());
        cx.reply.double(vector.norm().into());
        if has_range {
            cx.reply.double(vector.range().into());
        }
    } else {
        cx.reply.array(space.dimensions);
        for value in space.decode(vector) {
            cx.reply.double(value.into());
        }
    }
    Ok(())
}

fn vgetattr(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let element = find(&mut cx.keys, args.key()?, args.bytes()?)?;
    match element.and_then(|(set, node)| set.names.get(node).attributes.as_ref()) {
        Some(attributes) => cx.reply.bulk(attributes),
        None => cx.reply.null(),
    }
    Ok(())
}

fn vismember(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    cx.reply.boolean(find(&mut cx.keys, args.key()?, args.bytes()?)?.is_some());
    Ok(())
}

fn vlinks(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let name = args.bytes()?;
    let with_scores = args.take_token("WITHSCORES");
    args.end().map_err(|_| CommandError::Arity("VLINKS".into()))?;
    let Some((set, node)) = find(&mut cx.keys, key, name)? else {
        cx.reply.null();
        return Ok(());
    };
    let level = set.graph.level(node);
    cx.reply.array(level + 1);
    for layer in (0..=level).rev() {
        let links = set.graph.links(node, layer);
        if with_scores {
            cx.reply.map(links.len());
        } else {
            cx.reply.array(links.len());
        }
        for &link in links {
            cx.reply.bulk(&set.names.get(link).name);
            if with_scores {
                cx.reply.double(score(set.graph.distance(node, link)));
            }
        }
    }
    Ok(())
}

fn vrem(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let name = args.bytes()?;
    let element = find(&mut cx.keys, key, name)?.map(|(set, node)| (set.graph.len(), node));
    if let Some((len, node)) = element {
        if len == 1 {
            cx.keys.declare(key, || [Change::Edit]);
            cx.keys.remove(key);
        } else {
            cx.keys.edit_extension(key, |set: &mut VectorSet| set.remove(node))?;
        }
        cx.effects.changed_silently();
    }
    cx.reply.boolean(element.is_some());
    Ok(())
}

fn vsetattr(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let name = args.bytes()?;
    let json = args.bytes()?;
    let node = find(&mut cx.keys, key, name)?.map(|(_, node)| node);
    if let Some(node) = node {
        cx.keys.edit_extension(key, |set: &mut VectorSet| set.names.set_attributes(node, json))?;
        cx.effects.changed_silently();
    }
    cx.reply.boolean(node.is_some());
    Ok(())
}
