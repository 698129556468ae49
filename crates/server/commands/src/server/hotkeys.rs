//! HOTKEYS: finds the keys that use the most CPU time and network bandwidth.
//!
//! Source: Redis documentation, "HOTKEYS START", "HOTKEYS GET"; for error messages and the structure of the reply, the
//! Redis tests (`tests/unit/hotkeys.tcl`).

use crate::{cluster, help};
use base::Millis;
use engine::telemetry::hotkeys::{Options, Totals};
use engine::{Args, Command, CommandError, CommandResult, Context};
use keyspace::SLOT_COUNT;
use spec::{Arg, CommandSpec, Flag, Group, ReplyShape};
use std::collections::BTreeSet;

/// The default number of keys to report.
const COUNT_DEFAULT: usize = 10;
/// The maximum number of keys to report.
const COUNT_MAX: i64 = 64;

/// The base row of the subcommands.
const ROW: CommandSpec = CommandSpec {
    since: "8.6.0",
    group: Group::Server,
    flags: &[Flag::Admin, Flag::NoScript],
    tips: &["request_policy:special"],
    ..CommandSpec::EMPTY
};

/// HOTKEYS.
pub const HOTKEYS: Command = Command {
    spec: CommandSpec {
        name: "hotkeys",
        since: "8.6.0",
        group: Group::Server,
        summary: "Groups the subcommands that track heavily used keys.",
        complexity: "Depends on the subcommand.",
        ..CommandSpec::EMPTY
    },
    run: help::no_subcommand,
    subcommands: &[&GET, &HELP, &RESET, &START, &STOP],
};

const GET: Command = Command {
    spec: CommandSpec {
        name: "get",
        summary: "Returns the keys that used the most resources during tracking.",
        complexity: "O(K) in the keys shown.",
        tips: &["nondeterministic_output", "request_policy:special", "response_policy:special"],
        reply: &[
            ReplyShape::Array("One map with the statistics of the tracking period and the keys."),
            ReplyShape::Null("Nothing was tracked."),
        ],
        ..ROW
    },
    run: get,
    subcommands: &[],
};

const HELP: Command = help::help(CommandSpec { since: "8.6.0", group: Group::Server, ..help::ROW });

const RESET: Command = Command {
    spec: CommandSpec {
        name: "reset",
        summary: "Discards the tracking results.",
        reply: &[ReplyShape::Status("OK")],
        ..ROW
    },
    run: reset,
    subcommands: &[],
};

const START: Command = Command {
    spec: CommandSpec {
        name: "start",
        summary: "Starts tracking keys by CPU time, network bytes or both.",
        args: &[
            Arg::block(
                "metrics",
                &[
                    Arg::integer("count"),
                    Arg::word("cpu", "CPU").optional(),
                    Arg::word("net", "NET").optional(),
                ],
            )
            .token("METRICS")
            .optional(),
            Arg::integer("k").token("COUNT").optional(),
            Arg::integer("seconds").token("DURATION").optional(),
            Arg::integer("ratio").token("SAMPLE").optional(),
            Arg::block("slots", &[Arg::integer("count"), Arg::integer("slot").multiple()])
                .token("SLOTS")
                .optional(),
        ],
        reply: &[ReplyShape::Status("OK")],
        ..ROW
    },
    run: start,
    subcommands: &[],
};

const STOP: Command = Command {
    spec: CommandSpec {
        name: "stop",
        summary: "Stops tracking and retains the results.",
        reply: &[ReplyShape::Status("OK"), ReplyShape::Null("Tracking is not active.")],
        ..ROW
    },
    run: stop,
    subcommands: &[],
};

fn bounded(args: &mut Args<'_>, name: &str, least: i64, most: i64) -> Result<u64, CommandError> {
    let number = args.integer()?;
    if (least..=most).contains(&number) {
        Ok(number.unsigned_abs())
    } else {
        Err(CommandError::Text(format!("ERR {name} must be between {least} and {most}")))
    }
}

/// Parses the arguments of METRICS. Unknown metrics are ignored if at least one is known.
fn metrics(args: &mut Args<'_>) -> Result<Options, CommandError> {
    let mut options = Options {
        cpu: false,
        net: false,
        count: COUNT_DEFAULT,
        duration: None,
        sample_ratio: 1,
        slots: None,
    };
    for _ in 0..bounded(args, "METRICS count", 1, 2)? {
        let (name, enabled) = match args.next() {
            Some(word) if word.eq_ignore_ascii_case(b"CPU") => ("CPU", &mut options.cpu),
            Some(word) if word.eq_ignore_ascii_case(b"NET") => ("NET", &mut options.net),
            Some(_) => continue,
            None => {
                return Err(CommandError::text(
                    "ERR METRICS count does not match number of metric types provided",
                ));
            }
        };
        if *enabled {
            return Err(CommandError::Text(format!("ERR METRICS {name} defined more than once!")));
        }
        *enabled = true;
    }
    if options.cpu || options.net {
        return Ok(options);
    }
    Err(CommandError::text("ERR METRICS no valid metrics passed. Supported: CPU|NET"))
}

/// Parses the arguments of SLOTS.
fn slots(cx: &Context<'_>, args: &mut Args<'_>) -> Result<BTreeSet<u16>, CommandError> {
    if !cx.node.data().slots().is_on() {
        return Err(CommandError::text("ERR SLOTS parameter cannot be used in non-cluster mode"));
    }
    let count = bounded(args, "SLOTS count", 1, SLOT_COUNT.into())?;
    if count > args.left() as u64 {
        return Err(CommandError::text("ERR not enough slot numbers provided"));
    }
    let routes = cx.node.data().slots().routes();
    let mut slots = BTreeSet::new();
    for _ in 0..count {
        let slot = cluster::slot(args)?;
        if !routes.is_in_own_shard(slot) {
            return Err(CommandError::Text(format!("ERR slot {slot} not handled by this node")));
        }
        if !slots.insert(slot) {
            return Err(CommandError::text("ERR duplicate slot number"));
        }
    }
    Ok(slots)
}

/// Writes the tracked slots as ranges. By default, they are all that the node serves.
fn write_slots(cx: &mut Context<'_>, selected: Option<&BTreeSet<u16>>) {
    let routes = cx.node.data().slots().is_on().then(|| cx.node.data().slots().routes());
    let is_tracked = |slot: &u16| match selected {
        Some(slots) => slots.contains(slot),
        None => routes.as_ref().is_none_or(|routes| routes.is_in_own_shard(*slot)),
    };
    let slots: Vec<u16> = (0..SLOT_COUNT).filter(is_tracked).collect();
    let ranges = || slots.chunk_by(|slot, next| slot + 1 == *next);
    cx.reply.array(ranges().count());
    for range in ranges() {
        let ends = range.first().into_iter().chain(range.get(1..).and_then(<[u16]>::last));
        cx.reply.array(range.len().min(2));
        ends.for_each(|&slot| cx.reply.integer(slot.into()));
    }
}

fn start(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    if !args.take_token("METRICS") {
        return Err(CommandError::text("ERR METRICS parameter is required"));
    }
    let mut options = metrics(args)?;
    while args.left() > 0 {
        if args.take_token("COUNT") {
            let count = bounded(args, "COUNT", 1, COUNT_MAX)?;
            options.count = usize::try_from(count).unwrap_or(COUNT_DEFAULT);
        } else if args.take_token("DURATION") {
            let seconds = bounded(args, "DURATION", 0, 1_000_000)?;
            options.duration = (seconds > 0).then(|| Millis(seconds * 1000));
        } else if args.take_token("SAMPLE") {
            let ratio = u64::try_from(args.integer()?).ok().filter(|&ratio| ratio > 0);
            let positive = || CommandError::text("ERR SAMPLE ratio must be positive");
            options.sample_ratio = ratio.ok_or_else(positive)?;
        } else if args.take_token("SLOTS") {
            if options.slots.replace(slots(cx, args)?).is_some() {
                return Err(CommandError::text("ERR SLOTS parameter already specified"));
            }
        } else {
            return Err(CommandError::Syntax);
        }
    }
    if !cx.node.telemetry().start_hotkeys(options) {
        return Err(CommandError::text("ERR hotkey tracking session already in progress"));
    }
    cx.reply.ok();
    Ok(())
}

fn stop(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    if cx.node.telemetry().stop_hotkeys() {
        cx.reply.ok();
    } else {
        cx.reply.null();
    }
    Ok(())
}

fn reset(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    if !cx.node.telemetry().hotkeys().reset() {
        return Err(CommandError::text(
            "ERR hotkey tracking session in progress, stop tracking first",
        ));
    }
    cx.reply.ok();
    Ok(())
}

fn get(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    let Some(report) = cx.node.telemetry().hotkeys().report() else {
        cx.reply.null();
        return Ok(());
    };
    let options = report.options;
    let Totals { all, selected, sampled } = report.totals;
    let has_slots = options.slots.is_some();
    let has_samples = has_slots && options.sample_ratio > 1;
    let fields = [
        has_samples.then_some(("sampled-commands-selected-slots-us", sampled.micros)),
        has_slots.then_some(("all-commands-selected-slots-us", selected.micros)),
        Some(("all-commands-all-slots-us", all.micros)),
        has_samples.then_some(("net-bytes-sampled-commands-selected-slots", sampled.bytes)),
        has_slots.then_some(("net-bytes-all-commands-selected-slots", selected.bytes)),
        Some(("net-bytes-all-commands-all-slots", all.bytes)),
        Some(("collection-start-time-unix-ms", report.began.0)),
        Some(("collection-duration-ms", report.lasted.0)),
    ];
    let mut fields: Vec<_> = fields.into_iter().flatten().collect();
    if options.cpu {
        let [user, system] = report.process_ms;
        fields.push(("total-cpu-time-user-ms", user));
        fields.push(("total-cpu-time-sys-ms", system));
    }
    if options.net {
        fields.push(("total-net-bytes", all.bytes));
    }
    let mut lists = Vec::new();
    if options.cpu {
        lists.push(("by-cpu-time-us", report.by_cpu));
    }
    if options.net {
        lists.push(("by-net-bytes", report.by_net));
    }
    let number = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
    cx.reply.array(1);
    cx.reply.map(3 + fields.len() + lists.len());
    cx.reply.bulk("tracking-active");
    cx.reply.integer(i64::from(report.active));
    cx.reply.bulk("sample-ratio");
    cx.reply.integer(number(options.sample_ratio));
    cx.reply.bulk("selected-slots");
    write_slots(cx, options.slots.as_ref());
    for (name, value) in fields {
        cx.reply.bulk(name);
        cx.reply.integer(number(value));
    }
    for (name, keys) in lists {
        cx.reply.bulk(name);
        cx.reply.array(2 * keys.len());
        for (key, usage) in keys {
            cx.reply.bulk(key);
            cx.reply.integer(number(usage));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;

    #[test]
    fn keys_are_ranked_by_bytes() {
        let mut server = Server::new();
        server.check("hotkeys get", "$-1\r\n");
        server.check("hotkeys start METRICS 2 CPU NET COUNT 2", "+OK\r\n");
        let again = "-ERR hotkey tracking session already in progress\r\n";
        server.check("hotkeys start METRICS 1 NET", again);
        server.line(&format!("set big {}", "x".repeat(500)));
        server.line("set small x");
        server.line("get big");
        server.line("mget middle small");
        let stop = "-ERR hotkey tracking session in progress, stop tracking first\r\n";
        server.check("hotkeys reset", stop);
        server.check("hotkeys stop", "+OK\r\n");
        server.line("set late xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx");
        let reply = server.line("hotkeys get");
        assert!(reply.starts_with("*1\r\n*24\r\n$15\r\ntracking-active\r\n:0\r\n"), "{reply}");
        let slots = "selected-slots\r\n*1\r\n*2\r\n:0\r\n:16383\r\n";
        assert!(reply.contains(slots), "{reply}");
        let ranked = reply.split("by-net-bytes\r\n").nth(1).expect("the list");
        assert!(ranked.starts_with("*4\r\n$3\r\nbig\r\n:"), "{reply}");
        assert!(ranked.contains("\r\n$5\r\nsmall\r\n:"), "{reply}");
        server.line("hello 3");
        let reply = server.line("hotkeys get");
        assert!(reply.starts_with("*1\r\n%12\r\n$15\r\ntracking-active\r\n:0\r\n"), "{reply}");
        assert!(reply.contains(slots), "{reply}");
        server.line("hello 2");
        server.check("hotkeys stop", "$-1\r\n");
        server.check("hotkeys reset", "+OK\r\n");
        server.check("hotkeys get", "$-1\r\n");
    }

    /// The request has 21 bytes and the reply 7, as Redis 8.8 reports.
    #[test]
    fn a_key_is_charged_the_bytes_of_the_request_and_the_reply() {
        let mut server = Server::new();
        server.line("set hk 1");
        server.check("hotkeys start METRICS 1 NET", "+OK\r\n");
        server.line("get hk");
        let reply = server.line("hotkeys get");
        assert!(reply.contains("total-net-bytes\r\n:28\r\n"), "{reply}");
        assert!(reply.ends_with("hk\r\n:28\r\n"), "{reply}");
    }

    #[test]
    fn refuses_what_is_not_documented() {
        let mut server = Server::new();
        let unmatched = "-ERR METRICS count does not match number of metric types provided\r\n";
        let unknown = "-ERR METRICS no valid metrics passed. Supported: CPU|NET\r\n";
        let rows = [
            ("hotkeys start", "-ERR METRICS parameter is required\r\n"),
            ("hotkeys start COUNT 5", "-ERR METRICS parameter is required\r\n"),
            ("hotkeys start METRICS 3 CPU", "-ERR METRICS count must be between 1 and 2\r\n"),
            ("hotkeys start METRICS 2 CPU", unmatched),
            ("hotkeys start METRICS 1", unmatched),
            ("hotkeys start METRICS 1 CPU NET", "-ERR syntax error\r\n"),
            ("hotkeys start METRICS 1 GPU", unknown),
            ("hotkeys start METRICS 2 GPU NYET", unknown),
            ("hotkeys start METRICS 2 CPU CPU", "-ERR METRICS CPU defined more than once!\r\n"),
            ("hotkeys start METRICS 2 NET NET", "-ERR METRICS NET defined more than once!\r\n"),
            ("hotkeys start METRICS 1 CPU SAMPLE 0", "-ERR SAMPLE ratio must be positive\r\n"),
            ("hotkeys start METRICS 1 CPU SAMPLE -1", "-ERR SAMPLE ratio must be positive\r\n"),
            ("hotkeys start METRICS 1 CPU COUNT 0", "-ERR COUNT must be between 1 and 64\r\n"),
            (
                "hotkeys start METRICS 1 CPU SLOTS 1 0",
                "-ERR SLOTS parameter cannot be used in non-cluster mode\r\n",
            ),
            ("hotkeys start METRICS 1 CPU FOO", "-ERR syntax error\r\n"),
        ];
        for (line, expected) in rows {
            server.check(line, expected);
        }
    }

    /// A client may request metrics that only later versions support.
    #[test]
    fn unknown_metrics_are_allowed_alongside_known_ones() {
        let mut server = Server::new();
        server.check("hotkeys start METRICS 2 GPU cpu COUNT 3", "+OK\r\n");
        let reply = server.line("hotkeys get");
        assert!(reply.contains("by-cpu-time-us\r\n") && !reply.contains("by-net"), "{reply}");
    }
}
