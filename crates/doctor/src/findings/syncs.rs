//! Replicas that get everything anew, again and again, and replicas that get nothing.

use super::{Finding, Step, group, set};
use crate::seen::{Seen, Server};
use wireclient::bytes;

/// So many replicas that could not continue are no accident.
const FAILED_MIN: u64 = 2;
/// For how long a backlog should hold the stream: a failover, a restart or a lost network may take a minute.
const HELD_S: u64 = 120;
/// What it should hold in any case.
const BACKLOG_BYTES_MIN: u64 = 64 << 20;
/// How long a replica may be without its primary.
const LINK_DOWN_MAX_S: u64 = 10;

/// Replicas wanted to continue, and the backlog no longer had what they lacked.
pub(super) fn storm(seen: &Seen, findings: &mut Vec<Finding>) {
    // Each replica has a first full sync; one of stock that was a primary before even asks to continue then.
    let has_repeated =
        |server: &&Server| server.number("sync_full") > server.replicas().len() as u64;
    for primary in seen.servers.iter().filter(has_repeated) {
        let (failed, backlog) =
            (primary.number("sync_partial_err"), primary.number("repl_backlog_size"));
        let wanted = (primary.write_rate * HELD_S).max(BACKLOG_BYTES_MIN).next_power_of_two();
        // What was asked for before a small change of the rate is still enough.
        if failed < FAILED_MIN || backlog >= wanted / 2 {
            continue;
        }
        let waiting = primary.replicas().into_iter().filter(|replica| replica.state != "online");
        let waiting: Vec<String> = waiting.map(|replica| replica.at.to_string()).collect();
        let full = primary.number("sync_full");
        let mut evidence = vec![
            format!(
                "replicas wanted to continue {failed} times and could not; there were {full} full syncs"
            ),
            format!(
                "repl-backlog-size is {}, and {} a second are written now",
                bytes(backlog),
                bytes(primary.write_rate)
            ),
        ];
        if !waiting.is_empty() {
            evidence.push(format!("being synced now: {}", waiting.join(", ")));
        }
        let what = "keep more of the stream";
        findings.push(Finding {
            name: "full-resyncs",
            cause: format!("replicas of {} get all data anew after each short cut", primary.at()),
            evidence,
            mend: set(what, group(seen, primary), "repl-backlog-size", &wanted.to_string()),
        });
    }
}

/// A replica whose primary answers us, but not it.
pub(super) fn broken_link(seen: &Seen, findings: &mut Vec<Finding>) {
    for server in &seen.servers {
        let Some(primary) = server.primary().and_then(|at| seen.server(&at)) else { continue };
        let is_down = server.text("master_link_status") == "down"
            && server.text("master_sync_in_progress") != "1"
            && server.number("master_link_down_since_seconds") > LINK_DOWN_MAX_S;
        let lacks_password =
            !primary.setting("requirepass").is_empty() && server.setting("masterauth").is_empty();
        if !is_down || lacks_password {
            continue;
        }
        let down = server.number("master_link_down_since_seconds");
        let words = format!("REPLICAOF {}", primary.at().words());
        findings.push(Finding {
            name: "replica-cut-off",
            cause: format!("{} gets nothing from its primary {}", server.at(), primary.at()),
            evidence: vec![format!("their link is down for {down} s, and both answer us")],
            mend: vec![
                Step::by_hand("see in its log why: the network between them, TLS, or masterauth"),
                Step::ask("have it try anew", server.at(), words),
            ],
        });
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{found, names, words};
    use super::*;
    use crate::seen::tests::{primary, replica};

    #[test]
    fn a_small_backlog_is_told_once_replicas_could_not_continue() {
        for (failed, backlog, rate, expected) in [
            (2, 1 << 20, 0, Some(64 << 20)),
            (2, 64 << 20, 10 << 20, Some(2048 << 20)),
            (1, 1 << 20, 0, None),
            (9, 64 << 20, 0, None),
            (9, 2048_u64 << 20, 12 << 20, None),
        ] {
            let fields =
                format!("sync_full:3\r\nsync_partial_err:{failed}\r\nrepl_backlog_size:{backlog}");
            let mut server = primary(1, &fields, &[2]);
            server.write_rate = rate;
            let seen = Seen { servers: vec![server, replica(2, "", 1)], ..Seen::default() };
            let words: Vec<String> = found(storm, &seen).iter().flat_map(words).collect();
            let expected: Vec<String> = expected.map_or(vec![], |size: u64| {
                [1, 2].map(|port| format!("{port}: CONFIG SET repl-backlog-size {size}")).into()
            });
            assert_eq!(words, expected, "{fields} {rate}");
        }
    }

    #[test]
    fn the_first_full_sync_of_each_replica_is_no_storm() {
        for (full, expected) in [(2, &[][..]), (3, &["full-resyncs"])] {
            let fields =
                format!("sync_full:{full}\r\nsync_partial_err:2\r\nrepl_backlog_size:1024");
            let servers = vec![primary(1, &fields, &[2, 3]), replica(2, "", 1), replica(3, "", 1)];
            assert_eq!(names(storm, &Seen { servers, ..Seen::default() }), expected, "{full}");
        }
    }

    #[test]
    fn a_link_that_stays_down_is_told() {
        for (status, since, expected) in
            [("up", 0, &[][..]), ("down", 5, &[]), ("down", 60, &["replica-cut-off"])]
        {
            let fields =
                format!("master_link_status:{status}\r\nmaster_link_down_since_seconds:{since}");
            let servers = vec![primary(1, "", &[]), replica(2, &fields, 1)];
            assert_eq!(names(broken_link, &Seen { servers, ..Seen::default() }), expected);
        }
    }
}
