//! HIMPORT: creates hashes from values alone, with field names that the connection has defined before.
//!
//! Fieldsets are connection state, so HIMPORT SET is replicated as DEL and HSET.
//!
//! Source: Redis 8.10 documentation.

use super::limits;
use crate::count::count;
use engine::effects::Event;
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, EndpointRoute, Flag, Group, KeyFlag, KeySpec, ReplyShape};
use std::collections::HashSet;
use values::Hash;

/// The most fieldsets per connection.
const FIELDSETS_MAX: usize = 1024;
/// The most memory that the fieldsets of a connection may use.
const FIELDSETS_BYTES_MAX: usize = 1 << 20;

/// HIMPORT.
pub const HIMPORT: Command = Command {
    spec: CommandSpec {
        name: "himport",
        since: "8.10.0",
        group: Group::Hash,
        summary: "Groups the subcommands that create hashes with predefined field names.",
        complexity: "Depends on subcommand.",
        reply: &[],
        ..CommandSpec::EMPTY
    },
    run: |_, _| Err(CommandError::Syntax),
    subcommands: &[&DISCARD, &DISCARDALL, &HELP, &PREPARE, &SET],
};

const DISCARDALL: Command = Command {
    spec: CommandSpec {
        name: "discardall",
        since: "8.10.0",
        group: Group::Hash,
        summary: "Removes all fieldsets of the connection.",
        complexity: "O(N) in the fieldsets.",
        tips: &["request_policy:all_shards"],
        reply: &[ReplyShape::Integer("The number of fieldsets removed.")],
        endpoint: EndpointRoute::Refused,
        ..CommandSpec::EMPTY
    },
    run: |cx, _| {
        cx.reply.integer(count(std::mem::take(&mut cx.session.fieldsets).len()));
        Ok(())
    },
    subcommands: &[],
};

const DISCARD: Command = Command {
    spec: CommandSpec {
        name: "discard",
        summary: "Removes a fieldset of the connection.",
        complexity: "O(log N) in the fieldsets.",
        args: &[Arg::bytes("fieldset-name")],
        ..DISCARDALL.spec
    },
    run: |cx, args| {
        cx.reply.integer(i64::from(cx.session.fieldsets.remove(args.bytes()?).is_some()));
        Ok(())
    },
    subcommands: &[],
};

const PREPARE: Command = Command {
    spec: CommandSpec {
        name: "prepare",
        summary: "Defines a fieldset, a named list of field names, for this connection.",
        complexity: "O(N) in the fields of all fieldsets.",
        flags: &[Flag::DenyOom],
        args: &[Arg::bytes("fieldset-name"), Arg::bytes("field").multiple()],
        reply: &[ReplyShape::Status("OK")],
        ..DISCARDALL.spec
    },
    run: prepare,
    subcommands: &[],
};

const SET: Command = Command {
    spec: CommandSpec {
        name: "set",
        summary: "Creates or replaces a hash with the fields of a fieldset and the given values.",
        complexity: "O(N) in the fields.",
        flags: &[Flag::Write, Flag::DenyOom],
        keys: &[KeySpec::one(2, &[KeyFlag::Overwrite, KeyFlag::Update])],
        args: &[Arg::key("key"), Arg::bytes("fieldset-name"), Arg::bytes("value").multiple()],
        tips: &[],
        ..PREPARE.spec
    },
    run: set,
    subcommands: &[],
};

const HELP: Command = Command {
    spec: CommandSpec {
        name: "help",
        since: "8.10.0",
        group: Group::Hash,
        summary: "Describes the subcommands.",
        flags: &[Flag::Loading, Flag::Stale],
        reply: &[ReplyShape::Array("Lines of text.")],
        ..CommandSpec::EMPTY
    },
    run: help,
    subcommands: &[],
};

const HELP_LINES: &[&str] = &[
    "HIMPORT <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "PREPARE <fieldset-name> <field> [<field> ...]",
    "    Define a list of field names for this connection.",
    "SET <key> <fieldset-name> <value> [<value> ...]",
    "    Replace <key> with a hash that has one value for each field of the fieldset.",
    "DISCARD <fieldset-name>",
    "    Remove a fieldset.",
    "DISCARDALL",
    "    Remove all fieldsets of this connection.",
    "HELP",
    "    Print this help.",
];

fn help(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    cx.reply.array(HELP_LINES.len());
    for line in HELP_LINES {
        cx.reply.simple(line);
    }
    Ok(())
}

fn prepare(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let name = args.bytes()?;
    let others = cx.session.fieldsets.iter().filter(|(other, _)| ***other != *name);
    let stored = others.clone().flat_map(|(name, fields)| fields.iter().chain([name]));
    let names = stored.map(|name| &**name).chain(args.arguments()).chain([name]);
    let bytes: usize = names.map(|name| name.len() + size_of::<Box<[u8]>>()).sum();
    if others.count() >= FIELDSETS_MAX || bytes > FIELDSETS_BYTES_MAX {
        return Err(CommandError::Text(format!(
            "ERR a connection can have at most {FIELDSETS_MAX} fieldsets of {FIELDSETS_BYTES_MAX} bytes in total"
        )));
    }
    let mut seen = HashSet::new();
    if !args.arguments().all(|field| seen.insert(field)) {
        return Err(CommandError::text("ERR duplicate field name in fieldset"));
    }
    cx.session.fieldsets.insert(name.into(), args.arguments().map(Box::from).collect());
    cx.reply.ok();
    Ok(())
}

fn set(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let name = args.bytes()?;
    let limits = limits(cx);
    // The lookup removes an expired key first.
    let exists = cx.keys.peek_at::<Hash>(key)?.is_some();
    let fields =
        cx.session.fieldsets.get(name).ok_or_else(|| CommandError::text("ERR no such fieldset"))?;
    if fields.len() != args.left() {
        return Err(CommandError::text("ERR value count does not match fieldset field count"));
    }
    let db = cx.keys.db;
    let mut hash = Hash::default();
    let mut words = vec![&b"HSET"[..], key];
    for (field, value) in fields.iter().zip(args.arguments()) {
        hash.set(field, value, None, limits);
        words.extend([&**field, value]);
    }
    if exists {
        cx.effects.log_instead(db, &[b"DEL", key]);
    }
    cx.keys.put_collection(key, hash, None);
    cx.effects.changed(db, key, Event::HashSet);
    cx.effects.log_instead(db, &words);
    cx.reply.ok();
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;

    #[test]
    fn hashes_are_created_from_fieldsets() {
        let mut server = Server::new();
        server.table(&[
            ("himport prepare u name age", "OK"),
            ("himport prepare u a a", "-ERR duplicate field name in fieldset"),
            ("set text a", "OK"),
            (
                "himport set text u alice 30",
                "-WRONGTYPE Operation against a key holding the wrong kind of value",
            ),
            ("hset k old 1", "1"),
            ("expire k 100", "1"),
            ("himport set k u alice", "-ERR value count does not match fieldset field count"),
            ("himport set k u alice 30", "OK"),
            ("hmget k age name old", r#"["30", "alice", nil]"#),
            ("ttl k", "-1"),
            ("himport prepare o id", "OK"),
            ("himport discard u", "1"),
            ("himport set k u bob 25", "-ERR no such fieldset"),
            ("himport discardall", "1"),
            ("himport prepare o id", "OK"),
            ("reset", "RESET"),
            ("himport discard o", "0"),
        ]);
        server.check_replica();
    }
}
