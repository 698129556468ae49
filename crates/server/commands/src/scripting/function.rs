//! FUNCTION: manages the libraries whose functions FCALL runs. Libraries are part of the dataset, so changes are
//! replicated and persisted.

use crate::help;
use base::glob;
use engine::scripts::functions::Policy;
use engine::scripts::shared_libraries::{SOURCE, definition_name};
use engine::{Args, Command, CommandError, CommandResult, Context};
use rdb::payload;
use spec::{Arg, CommandSpec, EndpointRoute, Flag, Group, ReplyJoin, ReplyShape};

/// FUNCTION.
pub const FUNCTION: Command = Command {
    spec: CommandSpec {
        name: "function",
        since: "7.0.0",
        group: Group::Scripting,
        summary: "Groups the subcommands that manage function libraries.",
        complexity: "Depends on the subcommand.",
        ungrouped: true,
        ..CommandSpec::EMPTY
    },
    run: help::no_subcommand,
    subcommands: &[&DELETE, &DUMP, &FLUSH, &HELP, &KILL, &LIST, &LOAD, &RESTORE, &STATS],
};

const ROW: CommandSpec =
    CommandSpec { since: "7.0.0", group: Group::Scripting, ..CommandSpec::EMPTY };
/// Changes are exclusive, so they are applied in the order of the replication log.
const CHANGES: &[Flag] = &[Flag::Write, Flag::NoScript, Flag::WholeKeyspace];
const ADDS: &[Flag] = &[Flag::Write, Flag::DenyOom, Flag::NoScript, Flag::WholeKeyspace];
const CHANGE_TIPS: &[&str] = &["request_policy:all_shards", "response_policy:all_succeeded"];

const fn command(spec: CommandSpec, run: engine::command::Handler) -> Command {
    Command { spec, run, subcommands: &[] }
}

const DELETE: Command = command(
    CommandSpec {
        name: "delete",
        summary: "Deletes a library with its functions.",
        flags: CHANGES,
        args: &[Arg::bytes("library-name")],
        reply: &[ReplyShape::Status("OK")],
        tips: CHANGE_TIPS,
        endpoint: EndpointRoute::AllPrimaries(ReplyJoin::Same),
        ..ROW
    },
    delete,
);

const DUMP: Command = command(
    CommandSpec {
        name: "dump",
        summary: "Serializes all libraries in the format that FUNCTION RESTORE accepts.",
        complexity: "O(N) in the length of the libraries.",
        flags: &[Flag::NoScript],
        reply: &[ReplyShape::Bulk("The libraries.")],
        endpoint: EndpointRoute::AnyPrimary,
        ..ROW
    },
    dump,
);

const FLUSH: Command = command(
    CommandSpec {
        name: "flush",
        summary: "Deletes all libraries.",
        complexity: "O(N) in the libraries.",
        flags: CHANGES,
        args: &[Arg::one_of("async", &[Arg::word("async", "ASYNC"), Arg::word("sync", "SYNC")])
            .optional()],
        reply: &[ReplyShape::Status("OK")],
        tips: CHANGE_TIPS,
        endpoint: EndpointRoute::AllPrimaries(ReplyJoin::Same),
        ..ROW
    },
    flush,
);

const HELP: Command = help::help(CommandSpec {
    since: "7.0.0",
    group: Group::Scripting,
    ungrouped: false,
    ..help::ROW
});

const KILL: Command = command(
    CommandSpec {
        name: "kill",
        summary: "Stops the running function, unless it has already written data.",
        flags: &[Flag::NoScript, Flag::AllowBusy],
        reply: &[ReplyShape::Status("OK")],
        tips: &["request_policy:all_shards", "response_policy:one_succeeded"],
        endpoint: EndpointRoute::RunningNodes(ReplyJoin::AnySuccess),
        ..ROW
    },
    kill,
);

const LIST: Command = command(
    CommandSpec {
        name: "list",
        summary: "Describes the libraries whose names match a pattern, or all.",
        complexity: "O(N) in the length of the libraries.",
        flags: &[Flag::NoScript],
        args: &[
            Arg::bytes("library-name-pattern").token("LIBRARYNAME").optional(),
            Arg::word("withcode", "WITHCODE").optional(),
        ],
        reply: &[ReplyShape::Array(
            "For each library: its name, engine, functions and, if requested, code.",
        )],
        tips: &["nondeterministic_output_order"],
        endpoint: EndpointRoute::AnyPrimary,
        ..ROW
    },
    list,
);

const LOAD: Command = command(
    CommandSpec {
        name: "load",
        summary: "Adds a library, or replaces it.",
        complexity: "O(N) in the length of the library.",
        flags: ADDS,
        args: &[Arg::word("replace", "REPLACE").optional(), Arg::bytes("function-code")],
        reply: &[ReplyShape::Bulk("The library's name.")],
        tips: CHANGE_TIPS,
        endpoint: EndpointRoute::AllPrimaries(ReplyJoin::Same),
        ..ROW
    },
    load,
);

const RESTORE: Command = command(
    CommandSpec {
        name: "restore",
        summary: "Loads libraries from a payload produced by FUNCTION DUMP.",
        complexity: "O(N) in the length of the payload.",
        flags: ADDS,
        args: &[
            Arg::bytes("serialized-value"),
            Arg::one_of(
                "policy",
                &[
                    Arg::word("flush", "FLUSH"),
                    Arg::word("append", "APPEND"),
                    Arg::word("replace", "REPLACE"),
                ],
            )
            .optional(),
        ],
        reply: &[ReplyShape::Status("OK")],
        tips: CHANGE_TIPS,
        endpoint: EndpointRoute::AllPrimaries(ReplyJoin::Same),
        ..ROW
    },
    restore,
);

const STATS: Command = command(
    CommandSpec {
        name: "stats",
        summary: "Reports the running function and the number of libraries and functions.",
        flags: &[Flag::NoScript, Flag::AllowBusy],
        reply: &[ReplyShape::Map(
            "The running function, if it has been running for some time, and the engines.",
        )],
        tips: &["nondeterministic_output", "request_policy:all_shards", "response_policy:special"],
        endpoint: EndpointRoute::AllPrimaries(ReplyJoin::Longest),
        ..ROW
    },
    stats,
);

/// Returns whether a change can arrive from another shard before the client, which sends it to all shards, reaches this one.
/// Repeating it is then no error.
fn is_shared_by_shards(cx: &Context<'_>) -> bool {
    let settings = cx.node.settings();
    settings.region_definitions.get() && settings.cluster_enabled.get() && cx.node.records_changes()
}

fn delete(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let name = args.bytes()?;
    if is_shared_by_shards(cx)
        && !cx.node.scripts().functions().libraries().contains(name)
        && cx.node.definitions().records().is_deleted(SOURCE, &definition_name(name))
    {
        cx.reply.ok();
        return Ok(());
    }
    change(cx, args)
}

fn change(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    cx.node.scripts().functions().apply(args.request())?;
    cx.effects.changed_silently();
    cx.reply.ok();
    Ok(())
}

fn dump(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    cx.node.hold_replies(&cx.session.info);
    cx.reply.bulk(payload::dump_libraries(cx.node.scripts().functions().libraries().codes()));
    Ok(())
}

fn flush(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    if args.left() > 1 {
        return Err(help::subcommand_arity_error(args));
    }
    let _either = args.take_token("ASYNC") || args.take_token("SYNC");
    args.end()
        .map_err(|_| CommandError::text("ERR FUNCTION FLUSH only supports SYNC|ASYNC option"))?;
    change(cx, args)
}

fn list(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    cx.node.hold_replies(&cx.session.info);
    let mut pattern = None;
    let mut with_code = false;
    while args.left() > 0 {
        if !with_code && args.take_token("WITHCODE") {
            with_code = true;
        } else if pattern.is_none() && args.take_token("LIBRARYNAME") {
            let missing = || CommandError::text("ERR library name argument was not given");
            pattern = Some(args.next().ok_or_else(missing)?);
        } else {
            let word = String::from_utf8_lossy(args.bytes()?);
            return Err(CommandError::Text(format!("ERR Unknown argument {word}")));
        }
    }
    let mut selected = cx.node.scripts().functions().descriptions();
    selected.retain(|one| pattern.is_none_or(|pattern| glob::matches(pattern, &one.name, true)));
    let reply = &mut cx.reply;
    reply.array(selected.len());
    for library in selected {
        reply.map(3 + usize::from(with_code));
        reply.bulk("library_name");
        reply.bulk(&library.name);
        reply.bulk("engine");
        reply.bulk("LUA");
        reply.bulk("functions");
        reply.array(library.functions.len());
        for function in &library.functions {
            reply.map(3);
            reply.bulk("name");
            reply.bulk(&function.name);
            reply.bulk("description");
            match &function.description {
                Some(description) => reply.bulk(description),
                None => reply.null(),
            }
            reply.bulk("flags");
            reply.set(function.flags.names().count());
            function.flags.names().for_each(|flag| reply.simple(flag));
        }
        if with_code {
            reply.bulk("library_code");
            reply.bulk(&library.code);
        }
    }
    Ok(())
}

fn load(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let replace = args.left() > 1 && args.take_token("REPLACE");
    if args.left() > 1 {
        let word = String::from_utf8_lossy(args.bytes()?);
        return Err(CommandError::Text(format!("ERR Unknown option given: {word}")));
    }
    let functions = cx.node.scripts().functions();
    let code = args.bytes()?;
    let is_repeated = is_shared_by_shards(cx) && functions.libraries().contains_code(code);
    let name = functions.load(code, replace || is_repeated)?;
    if is_repeated {
        cx.effects.log_instead(cx.keys.db, &[b"FUNCTION", b"LOAD", b"REPLACE", code]);
    }
    cx.effects.changed_silently();
    cx.reply.bulk(name);
    Ok(())
}

fn restore(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    if args.left() > 2 {
        return Err(help::subcommand_arity_error(args));
    }
    let payload = args.bytes()?;
    let policy = args.next().map(<[u8]>::to_ascii_lowercase);
    let policy = match policy.as_deref() {
        None | Some(b"append") => Policy::Append,
        Some(b"flush") => Policy::Flush,
        Some(b"replace") => Policy::Replace,
        Some(_) => {
            return Err(CommandError::text(
                "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.",
            ));
        }
    };
    let codes =
        payload::libraries(payload).map_err(|error| CommandError::Text(format!("ERR {error}")))?;
    let functions = cx.node.scripts().functions();
    let is_repeated = policy == Policy::Append
        && is_shared_by_shards(cx)
        && codes.iter().all(|code| functions.libraries().contains_code(code));
    if !is_repeated {
        functions.restore(&codes, policy)?;
        cx.effects.changed_silently();
    }
    cx.reply.ok();
    Ok(())
}

fn kill(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    cx.node.scripts().long_scripts().kill(true)?;
    cx.reply.ok();
    Ok(())
}

fn stats(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    let running = cx.node.scripts().long_scripts().running();
    let is_script = running.as_ref().is_some_and(|running| !running.is_function);
    if let Some(busy) = cx.node.scripts().long_scripts().refusal().filter(|_| is_script) {
        return Err(busy);
    }
    let functions = cx.node.scripts().functions();
    let number = |count| i64::try_from(count).unwrap_or(i64::MAX);
    let libraries = number(functions.libraries().len());
    let functions = number(functions.count());
    let reply = &mut cx.reply;
    reply.map(2);
    reply.bulk("running_script");
    match running.filter(|_| !is_script) {
        None => reply.null(),
        Some(running) => {
            reply.map(3);
            reply.bulk("name");
            reply.bulk(&running.name);
            reply.bulk("command");
            reply.array(running.words.len());
            running.words.iter().for_each(|word| reply.bulk(word));
            reply.bulk("duration_ms");
            let spent_us = base::clock::monotonic_us().saturating_sub(running.began_us);
            reply.integer(number(usize::try_from(spent_us / 1000).unwrap_or(usize::MAX)));
        }
    }
    reply.bulk("engines");
    reply.map(1);
    reply.bulk("LUA");
    reply.map(2);
    reply.bulk("libraries_count");
    reply.integer(libraries);
    reply.bulk("functions_count");
    reply.integer(functions);
    Ok(())
}
