//! The commands.

use crate::LABEL_BYTES_MAX;
use crate::index::{Definition, State};
use crate::label::Label;
use conf::Plain;
use engine::effects::Event;
use engine::{Args, Command, CommandError, CommandResult, Context};
use resp::{Value, Writer};
use spec::{Arg, CommandSpec, Flag, Group, KeyFlag, KeySpec};

/// All commands of the extension.
pub(crate) const ALL: &[&Command] = &[&APPEND, &GET, &CREATE, &POSTINGS, &KEYS];

const ROW: CommandSpec =
    CommandSpec { since: "1.0.0", group: Group::Extension("toy"), ..CommandSpec::EMPTY };

const APPEND: Command = Command {
    spec: CommandSpec {
        name: "toy.append",
        summary: "Adds text to a label; creates the key if it is absent.",
        flags: &[Flag::Write, Flag::DenyOom],
        keys: &[KeySpec::one(1, &[KeyFlag::ReadWrite, KeyFlag::Insert])],
        args: &[Arg::key("key"), Arg::bytes("text")],
        ..ROW
    },
    run: append,
    subcommands: &[],
};

const GET: Command = Command {
    spec: CommandSpec {
        name: "toy.get",
        summary: "Returns a label.",
        flags: &[Flag::ReadOnly],
        keys: &[KeySpec::one(1, &[KeyFlag::ReadOnly, KeyFlag::Access])],
        args: &[Arg::key("key")],
        ..ROW
    },
    run: get,
    subcommands: &[],
};

const CREATE: Command = Command {
    spec: CommandSpec {
        name: "toy.create",
        summary: "Replaces the index with one of the keys that have a prefix.",
        flags: &[Flag::Write, Flag::WholeKeyspace],
        args: &[Arg::bytes("prefix")],
        ..ROW
    },
    run: create,
    subcommands: &[],
};

const POSTINGS: Command = Command {
    spec: CommandSpec {
        name: "toy.postings",
        summary: "Returns the database, key, label and count of each entry of the index.",
        flags: &[Flag::ReadOnly, Flag::WholeKeyspace],
        ..ROW
    },
    run: postings,
    subcommands: &[],
};

const KEYS: Command = Command {
    spec: CommandSpec {
        name: "toy.keys",
        summary: "Returns the indexed keys of the whole cluster.",
        flags: &[Flag::ReadOnly],
        ..ROW
    },
    run: keys,
    subcommands: &[],
};

fn append(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let text = args.bytes()?;
    let len = cx.keys.read_extension::<Label>(key)?.map_or(0, |label| label.0.len()) + text.len();
    let len = i64::try_from(len).unwrap_or(i64::MAX);
    // A replica must apply what its primary accepted, whatever its own limit is.
    if let Some(Plain::Number(len_max)) = cx.node.settings().extension_value(LABEL_BYTES_MAX)
        && len > len_max
        && !cx.session.is_replaying
    {
        return Err(CommandError::text("ERR label exceeds toy-max-label-size"));
    }
    if cx.keys.edit_extension(key, |label: &mut Label| label.0.extend(text))?.is_none() {
        cx.keys.put_extension(key, Label(text.to_vec()));
    }
    cx.effects.changed(cx.keys.db, key, Event::Extension(&"toy.append"));
    cx.reply.integer(len);
    Ok(())
}

fn get(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    match cx.keys.read_extension::<Label>(args.key()?)? {
        Some(label) => cx.reply.bulk(&label.0),
        None => cx.reply.null(),
    }
    Ok(())
}

fn create(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let definition = Definition { prefix: args.bytes()?.to_vec() };
    let state = cx.node.data().extensions().state::<State>().ok_or(CommandError::Internal)?;
    cx.keys.release();
    state.define(cx.node.data().keyspace(), Some(definition));
    cx.effects.changed_database(1);
    cx.reply.ok();
    Ok(())
}

fn postings(cx: &mut Context<'_>, _: &mut Args<'_>) -> CommandResult {
    let postings = cx.node.data().extensions().state().and_then(State::postings);
    let postings = postings.ok_or_else(|| CommandError::text("ERR no index"))?;
    cx.reply.array(postings.len());
    for ((db, label, key), count) in postings {
        cx.reply.bulk(format!("{db} {} {} {count}", key.escape_ascii(), label.escape_ascii()));
    }
    Ok(())
}

fn keys(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let request = args.request();
    cx.fan_out(
        request,
        |parts, _, _, reply| merge_keys(parts, reply),
        |cx, coverage| {
            let acl_request = cx.command.acl_request(request, cx.node, cx.session.db);
            if !cx.session.info.login.may_read_all_keys(acl_request) {
                return Err(CommandError::text("ERR toy.keys requires access to all keys"));
            }
            let postings = cx.node.data().extensions().state().and_then(State::postings);
            let keys = postings.into_iter().flatten().map(|((_, _, key), _)| key);
            let keys = keys.filter(|key| coverage.contains(key)).map(Value::Bulk);
            merge_keys(vec![Value::Array(keys.collect())], &mut cx.reply)
        },
    )
}

fn merge_keys(partials: Vec<Value>, reply: &mut Writer<'_>) -> CommandResult {
    let mut keys = Vec::new();
    for partial in partials {
        let Value::Array(own) = partial else { return Err(CommandError::Internal) };
        keys.extend(own);
    }
    keys.sort_by(|one, other| one.as_bytes().cmp(&other.as_bytes()));
    reply.value(&Value::Array(keys));
    Ok(())
}
