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
/// How many bytes of data a full sync is taken to copy in a second: few, as over a network that the stream fills too.
const COPIED_BYTES_PER_S: u64 = 50 << 20;
/// What a backlog on disk should hold in any case.
const DISK_BYTES_MIN: u64 = 1 << 30;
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
        evidence.extend(being_synced(primary));
        let what = "keep more of the stream";
        findings.push(Finding {
            name: "full-resyncs",
            cause: format!("replicas of {} get all data anew after each short cut", primary.at()),
            evidence,
            mend: set(what, group(seen, primary), "repl-backlog-size", &wanted.to_string()),
        });
    }
}

/// Replicas are dropped before their full sync is over, since more is written meanwhile than memory may hold for them. Only
/// Redoubt can leave that to a disk.
pub(super) fn endless(seen: &Seen, findings: &mut Vec<Finding>) {
    let could_use_a_disk = |server: &&Server| {
        !server.text("redoubt_version").is_empty()
            && server.text("repl_backlog_disk_size").is_empty()
    };
    for primary in seen.servers.iter().filter(could_use_a_disk) {
        let dropped = primary.number("client_output_buffer_limit_disconnections");
        let full = primary.number("sync_full");
        // Subscribers are dropped for their limit too, but leave no full sync behind.
        let repeated = full.saturating_sub(primary.replicas().len() as u64);
        let Some(waiting) = being_synced(primary).filter(|_| dropped.min(repeated) >= FAILED_MIN)
        else {
            continue;
        };
        let (data, rate) = (primary.number("used_memory"), primary.write_rate);
        // Twice the copy, since the replica has what was written to apply afterwards.
        let held_s = (2 * data / COPIED_BYTES_PER_S).max(HELD_S);
        let wanted = (rate * held_s).max(DISK_BYTES_MIN).next_power_of_two();
        let what = format!("keep up to {} of the stream in files in its `dir`", bytes(wanted));
        findings.push(Finding {
            name: "endless-full-sync",
            cause: format!("replicas of {} are dropped before they have all data", primary.at()),
            evidence: vec![
                format!(
                    "there were {full} full syncs; {dropped} connections passed their output limit"
                ),
                format!("it holds {}, and {} a second are written now", bytes(data), bytes(rate)),
                waiting,
            ],
            mend: set(&what, [primary], "repl-backlog-disk-size", &wanted.to_string()),
        });
    }
}

/// Tells whose full sync is under way, if there is one.
fn being_synced(primary: &Server) -> Option<String> {
    let waiting = primary.replicas().into_iter().filter(|replica| replica.state != "online");
    let waiting: Vec<String> = waiting.map(|replica| replica.at.to_string()).collect();
    (!waiting.is_empty()).then(|| format!("being synced now: {}", waiting.join(", ")))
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
    fn a_full_sync_that_begins_again_and_again_gets_a_backlog_on_disk() {
        let looping = "redoubt_version:1\r\nsync_full:3\r\nclient_output_buffer_limit_disconnections:2\r\n\
                       slave0:ip=10.0.0.1,port=2,state=wait_bgsave,offset=0,lag=0\r\nused_memory:1000";
        for (change, rate, expected) in [
            (("", ""), 0, Some(1_u64 << 30)),
            // Two minutes of 10 MB; twice the 400 s of a copy.
            (("", ""), 10 << 20, Some(2 << 30)),
            (("memory:1000", "memory:20971520000"), 10 << 20, Some(8 << 30)),
            (("wait_bgsave", "online"), 0, None),
            (("sync_full:3", "sync_full:2"), 0, None),
            (("disconnections:2", "disconnections:1"), 0, None),
            (("redoubt_version", "redis_version"), 0, None),
            (("used_memory", "repl_backlog_disk_size"), 0, None),
            // What it spills by itself is not enough, then.
            (("used_memory", "repl_backlog_disk_bytes"), 0, Some(1 << 30)),
        ] {
            let mut server = primary(1, &looping.replacen(change.0, change.1, 1), &[]);
            server.write_rate = rate;
            let seen = Seen { servers: vec![server], ..Seen::default() };
            let words: Vec<String> = found(endless, &seen).iter().flat_map(words).collect();
            let expected =
                expected.map(|size| format!("1: CONFIG SET repl-backlog-disk-size {size}"));
            assert_eq!(words, Vec::from_iter(expected), "{change:?} {rate}");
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
