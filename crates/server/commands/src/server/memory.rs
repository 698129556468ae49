//! MEMORY: memory usage of keys, and allocator statistics and control.

mod doctor;
mod stats;

use super::info::context::InfoContext;
use crate::help;
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, Group, KeyFlag, KeySpec, ReplyShape};

/// The size of a hash table slot, which is a key's share of its bucket.
const SLOT_BYTES: usize = size_of::<usize>();

/// MEMORY.
pub const MEMORY: Command = Command {
    spec: CommandSpec {
        name: "memory",
        since: "4.0.0",
        group: Group::Server,
        summary: "Groups the memory diagnostics subcommands.",
        complexity: "Depends on the subcommand.",
        ..CommandSpec::EMPTY
    },
    run: help::no_subcommand,
    subcommands: &[&DOCTOR, &HELP, &MALLOC_STATS, &PURGE, &STATS, &USAGE],
};

const TIPS: &[&str] =
    &["nondeterministic_output", "request_policy:all_shards", "response_policy:special"];

const DOCTOR: Command = Command {
    spec: CommandSpec {
        name: "doctor",
        since: "4.0.0",
        group: Group::Server,
        summary: "Analyzes memory usage and suggests remedies.",
        reply: &[ReplyShape::Bulk("The report.")],
        tips: TIPS,
        ..CommandSpec::EMPTY
    },
    run: doctor,
    subcommands: &[],
};

const MALLOC_STATS: Command = Command {
    spec: CommandSpec {
        name: "malloc-stats",
        since: "4.0.0",
        group: Group::Server,
        summary: "Returns the allocator's statistics as human-readable text.",
        reply: &[ReplyShape::Bulk("The statistics.")],
        tips: TIPS,
        ..CommandSpec::EMPTY
    },
    run: malloc_stats,
    subcommands: &[],
};

const PURGE: Command = Command {
    spec: CommandSpec {
        name: "purge",
        since: "4.0.0",
        group: Group::Server,
        summary: "Makes the allocator return unused pages to the system.",
        reply: &[ReplyShape::Status("OK")],
        tips: &["request_policy:all_shards", "response_policy:all_succeeded"],
        ..CommandSpec::EMPTY
    },
    run: purge,
    subcommands: &[],
};

const STATS: Command = Command {
    spec: CommandSpec {
        name: "stats",
        since: "4.0.0",
        group: Group::Server,
        summary: "Returns a breakdown of memory usage.",
        flags: &[Flag::EntersShards],
        reply: &[ReplyShape::Map("Bytes, counts and ratios by name.")],
        tips: TIPS,
        ..CommandSpec::EMPTY
    },
    run: stats,
    subcommands: &[],
};

const HELP: Command = help::help(CommandSpec { since: "4.0.0", group: Group::Server, ..help::ROW });

const USAGE: Command = Command {
    spec: CommandSpec {
        name: "usage",
        since: "4.0.0",
        group: Group::Server,
        summary: "Returns the number of bytes that a key and its value use.",
        complexity: "O(1).",
        flags: &[Flag::ReadOnly],
        keys: &[KeySpec::one(2, &[KeyFlag::ReadOnly])],
        args: &[Arg::key("key"), Arg::integer("count").token("SAMPLES").optional()],
        reply: &[
            ReplyShape::Integer("The size in bytes."),
            ReplyShape::Null("The key does not exist."),
        ],
        ..CommandSpec::EMPTY
    },
    run: usage,
    subcommands: &[],
};

fn doctor(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    let report = doctor::report(&InfoContext::new(cx.node));
    cx.reply.verbatim(*b"txt", report);
    Ok(())
}

fn stats(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    cx.keys.release();
    stats::write(&InfoContext::new(cx.node), &mut cx.reply);
    Ok(())
}

fn purge(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    if !engine::memory::usage::purge() {
        return Err(CommandError::text("ERR Error purging dirty pages"));
    }
    cx.reply.ok();
    Ok(())
}

fn malloc_stats(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    let mut text = Vec::new();
    // Writing to memory cannot fail.
    let _ = tikv_jemalloc_ctl::stats_print::stats_print(
        &mut text,
        tikv_jemalloc_ctl::stats_print::Options::default(),
    );
    cx.reply.verbatim(*b"txt", text);
    Ok(())
}

fn usage(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    while args.left() > 0 {
        // Sizes are known without sampling, so the count is only validated.
        if !args.take_token("SAMPLES") || args.left() == 0 || args.integer()? < 0 {
            return Err(CommandError::Syntax);
        }
    }
    let bytes =
        cx.keys.find_untouched(key).map(|entry| SLOT_BYTES + engine::keys::memory_bytes(entry));
    match bytes {
        Some(bytes) => cx.reply.integer(i64::try_from(bytes).unwrap_or(i64::MAX)),
        None => cx.reply.null(),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;

    #[test]
    fn memory_stats_and_reports() {
        let mut server = Server::new();
        let names = |reply: &str| {
            let all = ["peak.allocated", "overhead.db.hashtable.lut", "dataset.percentage", "db.0"];
            all.iter().filter(|name| reply.contains(**name)).count()
        };
        assert_eq!(names(&server.line("memory stats")), 3);
        server.line("set k v");
        let reply = server.line("memory stats");
        assert_eq!(names(&reply), 4);
        assert!(reply.contains("$10\r\nkeys.count\r\n:1\r\n"), "{reply}");
        assert!(server.line("memory doctor").len() > 20);
        assert!(server.line("memory malloc-stats").contains("jemalloc"));
        server.check("memory purge", "+OK\r\n");
    }

    #[test]
    fn usage_counts_key_and_value() {
        let mut server = Server::new();
        server.check("set k v", "+OK\r\n");
        // The smallest size class, and a slot.
        server.check("memory usage k", ":24\r\n");
        server.check("memory usage k samples 0", ":24\r\n");
        server.check("memory usage k samples", "-ERR syntax error\r\n");
        server.check("memory usage k samples -1", "-ERR syntax error\r\n");
        server.check("memory usage k foo", "-ERR syntax error\r\n");
        server.check("memory usage nope", "$-1\r\n");
        server.line(&format!("set k {}", "x".repeat(100_000)));
        let reply = server.line("memory usage k");
        let bytes: usize = reply.trim_matches([':', '\r', '\n']).parse().unwrap();
        assert!((100_000..130_000).contains(&bytes), "{reply}");
    }
}
