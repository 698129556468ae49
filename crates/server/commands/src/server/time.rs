//! TIME: the server's clock.
//!
//! In a script, TIME returns the script's start time until `busy-reply-threshold` has passed, and the current time after
//! that, so that a script that polls the clock finishes. Source: behavior observed with Redis 8.8 and Valkey 9.1.

use engine::{Args, Command, CommandResult, Context};
use spec::{CommandSpec, Flag, Group, ReplyShape};

/// The longest time for which TIME is constant in a script, even if `busy-reply-threshold` is higher or disabled.
const FROZEN_MS_MAX: u64 = 5_000;

/// TIME.
pub const TIME: Command = Command {
    spec: CommandSpec {
        name: "time",
        since: "2.6.0",
        group: Group::Server,
        summary: "Returns the current time of the server's clock.",
        flags: &[Flag::Loading, Flag::Stale, Flag::Fast],
        reply: &[ReplyShape::Array("Seconds since 1970, and microseconds within the second.")],
        tips: &["nondeterministic_output"],
        ..CommandSpec::EMPTY
    },
    run: time,
    subcommands: &[],
};

fn time(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    let now_us = base::clock::unix_us();
    let frozen_us = match cx.node.settings().busy_reply_threshold.get().unsigned_abs() {
        0 => FROZEN_MS_MAX,
        threshold_ms => threshold_ms.min(FROZEN_MS_MAX),
    } * 1000;
    let began_us = cx.session.script_us.filter(|&began_us| now_us.abs_diff(began_us) < frozen_us);
    let now_us = began_us.unwrap_or(now_us);
    cx.reply.array(2);
    cx.reply.bulk((now_us / 1_000_000).to_string());
    cx.reply.bulk((now_us % 1_000_000).to_string());
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;

    #[test]
    fn seconds_and_microseconds() {
        let before = base::clock::unix_us();
        let reply = Server::new().line("time");
        let parts: Vec<&str> = reply.split("\r\n").collect();
        assert_eq!((parts[0], parts[1]), ("*2", "$10"));
        let reported =
            parts[2].parse::<u64>().unwrap() * 1_000_000 + parts[4].parse::<u64>().unwrap();
        assert!((before..=base::clock::unix_us()).contains(&reported), "{reply:?}");
    }

    #[test]
    fn the_clock_of_a_script_advances_after_the_threshold_or_5_seconds() {
        for (threshold_ms, elapsed_ms, advances) in [
            (5_000, 10, false),
            (5_000, 5_001, true),
            (50, 51, true),
            (0, 10, false),
            (0, 5_001, true),
            (3_600_000, 5_001, true),
        ] {
            let mut server = Server::new();
            server.node().settings().busy_reply_threshold.set(threshold_ms);
            let began_us = base::clock::unix_us() - elapsed_ms * 1000;
            server.session.script_us = Some(began_us);
            let reply = server.line("time");
            let parts: Vec<u64> =
                reply.split("\r\n").filter_map(|part| part.parse().ok()).collect();
            assert_eq!(parts[0] * 1_000_000 + parts[1] > began_us, advances, "{threshold_ms}");
        }
    }
}
