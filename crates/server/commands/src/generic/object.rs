//! OBJECT ENCODING, FREQ, IDLETIME and REFCOUNT: how a value is stored and when it was accessed.

use engine::data::image;
use engine::{Args, Command, CommandError, CommandResult, Context};
use keyspace::StoredEntry;
use spec::{Arg, CommandSpec, Flag, Group, KeyFlag, KeySpec, ReplyShape, ValueUse};

/// OBJECT.
pub const OBJECT: Command = Command {
    spec: CommandSpec {
        name: "object",
        since: "2.2.3",
        group: Group::Generic,
        summary: "Groups the subcommands that inspect values.",
        complexity: "Depends on subcommand.",
        reply: &[],
        ..CommandSpec::EMPTY
    },
    run: |_, _| Err(CommandError::Syntax),
    subcommands: &[&ENCODING, &FREQ, &HELP, &IDLETIME, &REFCOUNT],
};

/// OBJECT ENCODING.
const ENCODING: Command = Command {
    spec: CommandSpec {
        name: "encoding",
        since: "2.2.3",
        group: Group::Generic,
        summary: "Returns the storage encoding of the value at a key.",
        flags: &[Flag::ReadOnly],
        keys: &[KeySpec::one(2, &[KeyFlag::ReadOnly])],
        args: &[Arg::key("key")],
        reply: &[ReplyShape::Bulk("The encoding."), ReplyShape::Null("The key does not exist.")],
        tips: &["nondeterministic_output"],
        ..CommandSpec::EMPTY
    },
    run: encoding,
    subcommands: &[],
};

/// OBJECT FREQ.
const FREQ: Command = Command {
    spec: CommandSpec {
        name: "freq",
        since: "4.0.0",
        summary: "Returns a key's access frequency on a logarithmic scale.",
        reply: &[ReplyShape::Integer("The counter."), ReplyShape::Null("The key does not exist.")],
        values: ValueUse::Never,
        ..ENCODING.spec
    },
    run: freq,
    subcommands: &[],
};

/// OBJECT IDLETIME.
const IDLETIME: Command = Command {
    spec: CommandSpec {
        name: "idletime",
        summary: "Returns the number of seconds since a key was last accessed.",
        reply: &[
            ReplyShape::Integer("The idle time in seconds."),
            ReplyShape::Null("The key does not exist."),
        ],
        values: ValueUse::Never,
        ..ENCODING.spec
    },
    run: idletime,
    subcommands: &[],
};

/// OBJECT REFCOUNT.
const REFCOUNT: Command = Command {
    spec: CommandSpec {
        name: "refcount",
        summary: "Returns the number of references to the value at a key.",
        reply: &[
            ReplyShape::Integer("The reference count."),
            ReplyShape::Null("The key does not exist."),
        ],
        ..ENCODING.spec
    },
    run: refcount,
    subcommands: &[],
};

/// OBJECT HELP.
const HELP: Command = Command {
    spec: CommandSpec {
        name: "help",
        since: "6.2.0",
        group: Group::Generic,
        summary: "Describes the subcommands.",
        flags: &[Flag::Loading, Flag::Stale],
        reply: &[ReplyShape::Array("Lines of text.")],
        ..CommandSpec::EMPTY
    },
    run: help,
    subcommands: &[],
};

const HELP_LINES: &[&str] = &[
    "OBJECT <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "ENCODING <key>",
    "    Returns the name of the encoding in which the value of <key> is stored,",
    "    such as listpack or hashtable.",
    "FREQ <key>",
    "    Returns the LFU counter of <key>, which grows logarithmically with its",
    "    access rate. Requires an LFU maxmemory-policy.",
    "IDLETIME <key>",
    "    Returns approximately how many seconds ago <key> was last read or",
    "    written. Not available with an LFU maxmemory-policy.",
    "REFCOUNT <key>",
    "    Returns the number of references to the value of <key>, which is always",
    "    1.",
    "HELP",
    "    Prints this help.",
];

fn encoding(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    cx.keys.without_miss_events();
    let name = cx.keys.find_untouched(args.key()?).map(|entry| image::encoding(entry));
    match name {
        Some(name) => cx.reply.bulk(name),
        None => cx.reply.null(),
    }
    Ok(())
}

fn is_lfu(cx: &Context<'_>) -> bool {
    cx.node.settings().maxmemory_policy.get().as_str().ends_with("lfu")
}

/// Replies with a number computed from the key's access clock, or null if the key does not exist.
fn write_reply(
    cx: &mut Context<'_>,
    args: &mut Args<'_>,
    number: impl Fn(&Context<'_>, u32) -> Result<i64, CommandError>,
) -> CommandResult {
    cx.keys.without_miss_events();
    let Some(access) = cx.keys.find_metadata(args.key()?, false).map(StoredEntry::access) else {
        cx.reply.null();
        return Ok(());
    };
    let number = number(cx, access)?;
    cx.reply.integer(number);
    Ok(())
}

fn freq(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    write_reply(cx, args, |cx, access| {
        if is_lfu(cx) {
            return Ok(i64::from(cx.node.access_clock().frequency(access)));
        }
        Err(CommandError::text(
            "ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please \
             note that when switching between policies at runtime LRU and LFU data will take some \
             time to adjust.",
        ))
    })
}

fn idletime(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    write_reply(cx, args, |cx, access| {
        if is_lfu(cx) {
            return Err(CommandError::text(
                "ERR An LFU maxmemory policy is selected, idle time not tracked. Please note that \
                 when switching between policies at runtime LRU and LFU data will take some time \
                 to adjust.",
            ));
        }
        Ok(i64::try_from(cx.node.access_clock().idle_s(access)).unwrap_or(i64::MAX))
    })
}

/// No value is shared between keys.
fn refcount(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    write_reply(cx, args, |_, _| Ok(1))
}

fn help(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    cx.reply.array(HELP_LINES.len());
    for line in HELP_LINES {
        cx.reply.simple(line);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;

    #[test]
    fn encodings() {
        let mut server = Server::new();
        let short = "x".repeat(44);
        let long = "x".repeat(45);
        for (line, name) in [
            ("set k 12", "int"),
            ("set k abc", "embstr"),
            (&format!("set k {short}"), "embstr"),
            (&format!("set k {long}"), "raw"),
            ("set k 012", "embstr"),
            ("set k abc", "embstr"),
            ("append k d", "raw"),
            ("set k 12", "int"),
            ("incr k", "int"),
            ("append k 3", "raw"),
            ("setrange k 0 x", "raw"),
        ] {
            server.line(line);
            server.check("object encoding k", &format!("${}\r\n{name}\r\n", name.len()));
        }
        server.check("object encoding nope", "$-1\r\n");
    }

    #[test]
    fn the_others() {
        let mut server = Server::new();
        let arity = |name: &str| format!("-ERR wrong number of arguments for '{name}' command\r\n");
        let no_lfu = "-ERR An LFU maxmemory policy is not selected, access frequency not tracked. \
                      Please note that when switching between policies at runtime LRU and LFU data \
                      will take some time to adjust.\r\n";
        for (line, expected) in [
            ("set k v", "+OK\r\n"),
            ("object refcount k", ":1\r\n"),
            ("object freq k", no_lfu),
            ("object idletime k", ":0\r\n"),
            ("object idletime nope", "$-1\r\n"),
            ("object freq nope", "$-1\r\n"),
            ("object refcount nope", "$-1\r\n"),
            ("object foo k", "-ERR unknown subcommand 'foo'. Try OBJECT HELP.\r\n"),
            ("object encoding", &arity("object|encoding")),
            ("object help a", &arity("object|help")),
            ("object", &arity("object")),
            ("set i 9999", "+OK\r\n"),
            ("object refcount i", ":1\r\n"),
        ] {
            server.check(line, expected);
        }
        let help = server.line("object help");
        assert!(help.starts_with("*15\r\n+OBJECT <subcommand> "), "{help}");
    }

    #[test]
    fn under_lfu() {
        let mut server = Server::new();
        let settings = server.node().settings();
        settings.maxmemory_policy.set(conf::MaxmemoryPolicy::AllkeysLfu);
        server.node().apply_settings();
        server.check("set k v", "+OK\r\n");
        server.check("object freq k", ":5\r\n");
        server.check(
            "object idletime k",
            "-ERR An LFU maxmemory policy is selected, idle time not tracked. Please note that \
             when switching between policies at runtime LRU and LFU data will take some time to \
             adjust.\r\n",
        );
    }
}
