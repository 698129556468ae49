//! DEBUG: subcommands for testing servers and clients. All other commands wait while one runs.
//!
//! As in Redis, DEBUG is disabled unless `enable-debug-command` allows it.

mod data;
mod protocol;

use super::config::caller;
use crate::{cluster, help};
use conf::{Caller, ProtectedAction};
use engine::debug_switches::DebugSwitch;
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, Group, ReplyShape};
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The longest DEBUG SLEEP, in seconds.
const SLEEP_S_MAX: f64 = 86_400.0;

/// The highest DEBUG QUICKLIST-PACKED-THRESHOLD.
const PACKED_THRESHOLD_MAX: i64 = 4 << 30;

/// DEBUG.
pub const DEBUG: Command = Command {
    spec: CommandSpec {
        name: "debug",
        since: "1.0.0",
        group: Group::Server,
        summary: "Runs subcommands intended for testing and debugging.",
        complexity: "Depends on the subcommand.",
        flags: &[Flag::Admin, Flag::NoScript, Flag::Loading, Flag::Stale, Flag::WholeKeyspace],
        args: &[Arg::bytes("subcommand"), Arg::bytes("arg").optional().multiple()],
        reply: &[ReplyShape::Any("Depends on the subcommand.")],
        ..CommandSpec::EMPTY
    },
    run: debug,
    subcommands: &[],
};

/// A subcommand: its name, argument syntax, description and handler.
struct Subcommand {
    name: &'static str,
    syntax: &'static str,
    args_min: usize,
    args_max: usize,
    summary: &'static str,
    run: fn(&mut Context<'_>, &mut Args<'_>) -> CommandResult,
}

const SUBCOMMANDS: &[Subcommand] = &[
    Subcommand {
        name: "aof-flush-sleep",
        syntax: "<microseconds>",
        args_min: 1,
        args_max: 1,
        summary: "Adds this delay to each sync of the append-only file.",
        run: flush_sleep,
    },
    Subcommand {
        name: "aof-stall",
        syntax: "<0|1>",
        args_min: 1,
        args_max: 1,
        summary: "Blocks or resumes writes to the append-only file.",
        run: stall_aof,
    },
    Subcommand {
        name: "close-cluster-link-on-packet-drop",
        syntax: "<0|1>",
        args_min: 1,
        args_max: 1,
        summary: "Sets whether dropping a cluster bus message also closes its connection.",
        run: cluster::delegate,
    },
    Subcommand {
        name: "clusterlink",
        syntax: "kill <to|from|all> <node-id>",
        args_min: 3,
        args_max: 3,
        summary: "Closes the cluster bus connections to or from a node.",
        run: cluster::delegate,
    },
    Subcommand {
        name: "config-rewrite-force-all",
        syntax: "",
        args_min: 0,
        args_max: 0,
        summary: "Writes every setting into the configuration file.",
        run: |cx, _| super::config::rewrite::write(cx, true),
    },
    Subcommand {
        name: "delay-rdb-client-free-seconds",
        syntax: "<seconds>",
        args_min: 1,
        args_max: 1,
        summary: "Sets how long a replica may take to request the stream after its snapshot. 0 restores the default.",
        run: main_wait,
    },
    Subcommand {
        name: "dict-resizing",
        syntax: "<0|1>",
        args_min: 1,
        args_max: 1,
        summary: "Accepted for compatibility; has no effect. Hash tables are always resized incrementally.",
        run: dict_resizing,
    },
    Subcommand {
        name: "digest",
        syntax: "",
        args_min: 0,
        args_max: 0,
        summary: "Returns a digest of all keys, which is equal on servers with the same data.",
        run: data::digest,
    },
    Subcommand {
        name: "digest-value",
        syntax: "<key> [<key> ...]",
        args_min: 0,
        args_max: usize::MAX,
        summary: "Returns a digest of the value of each key.",
        run: data::digest_value,
    },
    Subcommand {
        name: "drop-cluster-packet-filter",
        syntax: "<type>",
        args_min: 1,
        args_max: 1,
        summary: "Drops incoming cluster bus messages of this type. -1 disables the filter.",
        run: cluster::delegate,
    },
    Subcommand {
        name: "error",
        syntax: "<text>",
        args_min: 1,
        args_max: 1,
        summary: "Returns the given text as an error reply.",
        run: error,
    },
    Subcommand {
        name: "log",
        syntax: "<message>",
        args_min: 1,
        args_max: 1,
        summary: "Writes a message to the server log.",
        run: log,
    },
    Subcommand {
        name: "mallctl",
        syntax: "<name> [<value>]",
        args_min: 1,
        args_max: 2,
        summary: "Reads an integer control of the allocator and optionally sets it.",
        run: mallctl,
    },
    Subcommand {
        name: "loadaof",
        syntax: "",
        args_min: 0,
        args_max: 0,
        summary: "Makes the append-only file durable and loads it again.",
        run: data::load_append_only,
    },
    Subcommand {
        name: "object",
        syntax: "<key>",
        args_min: 1,
        args_max: 1,
        summary: "Returns low-level details of how a value is stored.",
        run: data::object,
    },
    Subcommand {
        name: "panic-on-change",
        syntax: "<key>",
        args_min: 1,
        args_max: 1,
        summary: "Makes the next command that changes this key panic before the change is logged.",
        run: panic_on_change,
    },
    Subcommand {
        name: "panic-thread",
        syntax: "<name>",
        args_min: 1,
        args_max: 1,
        summary: "Makes the protocol thread with this name panic when it next runs. The server then exits.",
        run: panic_thread,
    },
    Subcommand {
        name: "pause-after-fork",
        syntax: "<0|1>",
        args_min: 1,
        args_max: 1,
        summary: "Sets whether the process stops, until SIGCONT, after it has sent a snapshot or before it receives \
            one.",
        run: stop_at_syncs,
    },
    Subcommand {
        name: "pause-cron",
        syntax: "<0|1>",
        args_min: 1,
        args_max: 1,
        summary: "Pauses or resumes the node's periodic housekeeping.",
        run: pause_cron,
    },
    Subcommand {
        name: "populate",
        syntax: "<count> [<prefix>] [<size>]",
        args_min: 1,
        args_max: 3,
        summary: "Creates many string keys without replicating them.",
        run: data::populate,
    },
    Subcommand {
        name: "protocol",
        syntax: "<type>",
        args_min: 1,
        args_max: 1,
        summary: "Returns a sample value of the given protocol type.",
        run: protocol::protocol,
    },
    Subcommand {
        name: "quicklist-packed-threshold",
        syntax: "<size>",
        args_min: 1,
        args_max: 1,
        summary: "Sets the size in bytes from which a list element gets its own node. 0 restores the default.",
        run: packed_threshold,
    },
    Subcommand {
        name: "reload",
        syntax: "[NOSAVE] [NOFLUSH] [MERGE]",
        args_min: 0,
        args_max: 3,
        summary: "Saves the dataset and reloads it. NOSAVE loads the existing snapshot, NOFLUSH keeps the current \
            keys, and MERGE lets loaded keys replace them.",
        run: data::reload,
    },
    Subcommand {
        name: "replybuffer",
        syntax: "<peak-reset-time|resizing> <value>",
        args_min: 2,
        args_max: 2,
        summary: "Accepted for compatibility; has no effect. Output buffers are released as soon as they are empty.",
        run: reply_buffer,
    },
    Subcommand {
        name: "set-active-expire",
        syntax: "<0|1>",
        args_min: 1,
        args_max: 1,
        summary: "Enables or disables active expiry. Expired keys are never returned in either case.",
        run: set_active_expire,
    },
    Subcommand {
        name: "set-skip-checksum-validation",
        syntax: "<0|1>",
        args_min: 1,
        args_max: 1,
        summary: "Sets whether checksum validation is skipped for snapshots and RESTORE payloads.",
        run: skip_checksums,
    },
    Subcommand {
        name: "set-disable-deny-scripts",
        syntax: "<0|1>",
        args_min: 1,
        args_max: 1,
        summary: "Sets whether scripts may call commands that are normally forbidden in scripts.",
        run: allow_all_in_scripts,
    },
    Subcommand {
        name: "set-dump-links",
        syntax: "<0|1>",
        args_min: 1,
        args_max: 1,
        summary: "Sets whether DUMP includes the links to other keys, such as compaction rules.",
        run: dump_links,
    },
    Subcommand {
        name: "sleep",
        syntax: "<seconds>",
        args_min: 1,
        args_max: 1,
        summary: "Blocks the entire server for the given time.",
        run: sleep,
    },
    Subcommand {
        name: "turn-cpu",
        syntax: "<0|1>",
        args_min: 1,
        args_max: 1,
        summary: "Sets whether event loops measure their CPU time per iteration (INFO debug: eventloop_cpu_max, and \
            eventloop_cpu_long for iterations above 2 ms).",
        run: turn_cpu,
    },
];

fn debug(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let allowed = match cx.node.settings().enable_debug_command.get() {
        ProtectedAction::Yes => true,
        ProtectedAction::Local => caller(cx) == Caller::Local,
        ProtectedAction::No => false,
    };
    if !allowed {
        return Err(CommandError::text(
            "ERR DEBUG command not allowed. If the enable-debug-command option is set to \"local\", \
             you can run it from a local connection, otherwise you need to set this option in the \
             configuration file, and then restart the server.",
        ));
    }
    let name = args.bytes()?.to_ascii_lowercase();
    if name == b"help" {
        let lines = SUBCOMMANDS.iter().flat_map(|subcommand| {
            let head = format!("{} {}", subcommand.name.to_ascii_uppercase(), subcommand.syntax);
            [head.trim_end().to_owned(), format!("    {}", subcommand.summary)]
        });
        help::write(&mut cx.reply, "debug", &lines.collect::<Vec<_>>());
        return Ok(());
    }
    let found = SUBCOMMANDS.iter().find(|subcommand| {
        subcommand.name.as_bytes() == name
            && (subcommand.args_min..=subcommand.args_max).contains(&args.left())
    });
    let subcommand = found.ok_or_else(|| help::subcommand_arity_error(args))?;
    cx.keys.release();
    (subcommand.run)(cx, args)
}

fn mallctl(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let name = args.bytes()?;
    let value = if args.left() > 0 { Some(args.integer()?) } else { None };
    let number = engine::memory::usage::number(name, value)
        .ok_or_else(|| CommandError::text("ERR The allocator has no number of that name"))?;
    cx.reply.integer(number);
    Ok(())
}

fn error(_cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    Err(CommandError::Text(String::from_utf8_lossy(args.bytes()?).into_owned()))
}

fn log(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let message = String::from_utf8_lossy(args.bytes()?).into_owned();
    tracing::warn!("DEBUG LOG: {message}");
    cx.reply.ok();
    Ok(())
}

fn flush_sleep(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let micros = values::string::parse_i64(args.bytes()?).unwrap_or(0);
    cx.node.debug().set_fsync_delay_us(micros.unsigned_abs());
    cx.reply.ok();
    Ok(())
}

fn stall_aof(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    cx.node.debug().set(DebugSwitch::StallAof, args.integer()? != 0);
    cx.reply.ok();
    Ok(())
}

fn set_active_expire(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let on = values::string::parse_i64(args.bytes()?).unwrap_or(0) != 0;
    cx.node.debug().set(DebugSwitch::PauseExpiry, !on);
    cx.reply.ok();
    Ok(())
}

fn panic_on_change(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    cx.node.panic_on_change(args.bytes()?);
    cx.reply.ok();
    Ok(())
}

fn panic_thread(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    if !base::thread::request_panic(&String::from_utf8_lossy(args.bytes()?)) {
        return Err(CommandError::text("ERR A thread panic has already been requested"));
    }
    cx.reply.ok();
    Ok(())
}

fn stop_at_syncs(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let stops = values::string::parse_i64(args.bytes()?).unwrap_or(0) != 0;
    cx.node.role().replication().stops_at_syncs.store(stops, Ordering::Relaxed);
    cx.reply.ok();
    Ok(())
}

fn main_wait(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let seconds = values::string::parse_i64(args.bytes()?).unwrap_or(0);
    cx.node.role().replication().main_wait_s.store(seconds.unsigned_abs(), Ordering::Relaxed);
    cx.node.services().settings_changed(cx.exclusive);
    cx.reply.ok();
    Ok(())
}

fn pause_cron(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let paused = values::string::parse_i64(args.bytes()?).unwrap_or(0) != 0;
    cx.node.debug().set(DebugSwitch::PauseCron, paused);
    cx.reply.ok();
    Ok(())
}

fn turn_cpu(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let on = values::string::parse_i64(args.bytes()?).unwrap_or(0) != 0;
    cx.node.debug().set(DebugSwitch::MeasureCpu, on);
    cx.reply.ok();
    Ok(())
}

fn skip_checksums(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let skips = values::string::parse_i64(args.bytes()?).unwrap_or(0) != 0;
    cx.node.debug().set(DebugSwitch::SkipChecksums, skips);
    cx.reply.ok();
    Ok(())
}

fn allow_all_in_scripts(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let allows = values::string::parse_i64(args.bytes()?).unwrap_or(0) != 0;
    cx.node.debug().set(DebugSwitch::AllowAllInScripts, allows);
    cx.reply.ok();
    Ok(())
}

fn dump_links(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    cx.node.debug().set(DebugSwitch::DumpLinks, args.integer()? != 0);
    cx.reply.ok();
    Ok(())
}

fn dict_resizing(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    args.bytes()?;
    cx.reply.ok();
    Ok(())
}

fn packed_threshold(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let size = conf::parse_bytes(args.bytes()?).filter(|&size| size <= PACKED_THRESHOLD_MAX);
    let size = size.and_then(|size| usize::try_from(size).ok()).ok_or_else(|| {
        CommandError::text("ERR argument must be a memory value bigger than 1 and smaller than 4gb")
    })?;
    cx.node.debug().set_list_long_bytes_min(size);
    cx.reply.ok();
    Ok(())
}

fn reply_buffer(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    if !args.take_token("peak-reset-time") && !args.take_token("resizing") {
        return Err(CommandError::Syntax);
    }
    cx.reply.ok();
    Ok(())
}

fn sleep(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let seconds = std::str::from_utf8(args.bytes()?).ok().and_then(|text| text.parse::<f64>().ok());
    let seconds = seconds.filter(|seconds| *seconds > 0.0).unwrap_or(0.0).min(SLEEP_S_MAX);
    let how_long = Duration::try_from_secs_f64(seconds).unwrap_or_default();
    if let Some(replication) = cx.node.services().replication() {
        replication.pause(how_long);
    }
    match cx.node.services().cluster() {
        Some(cluster) => cluster.sleep(how_long),
        None => std::thread::sleep(how_long),
    }
    cx.reply.ok();
    Ok(())
}

#[cfg(test)]
mod tests;
