//! Replication rules: repeated full syncs and broken links.

use super::{Finding, Step, group, set};
use crate::doctor::topology::{Server, Topology};
use client::bytes;
use client::replication::ReplicaRow;

/// The number of failed syncs that indicates a persistent problem.
const FAILED_MIN: u64 = 2;
/// The period that a backlog should cover. A failover, restart or network outage can take a minute.
const HELD_S: u64 = 120;
/// The minimum recommended backlog size.
const BACKLOG_BYTES_MIN: u64 = 64 << 20;
/// The assumed throughput of a full sync. It is low because the replication stream shares the network.
const COPIED_BYTES_PER_S: u64 = 50 << 20;
/// The minimum recommended size of a disk backlog.
const DISK_BYTES_MIN: u64 = 1 << 30;

/// Reports primaries whose backlog is too small for partial resyncs.
pub(super) fn repeated_resyncs(topology: &Topology, findings: &mut Vec<Finding>) {
    // Each replica needs one full sync. A Redis replica that used to be a primary even tries a partial resync first.
    let has_repeated = |server: &&Server| {
        // The first sync between regions also replaces the data of the passive region's replicas.
        let per_replica = if server.text("standby_mode").is_empty() { 1 } else { 2 };
        let expected = per_replica * server.replicas().len() as u64;
        server.number("sync_full") > expected + server.number("connected_standbys")
    };
    for primary in topology.servers.iter().filter(has_repeated) {
        let failed = primary.number("sync_partial_err");
        let backlog = primary.number("repl_backlog_size");
        let recommended = (primary.write_rate * HELD_S).max(BACKLOG_BYTES_MIN).next_power_of_two();
        // An earlier recommendation remains valid after a small change in the write rate.
        if failed < FAILED_MIN || backlog >= recommended / 2 {
            continue;
        }
        let full = primary.number("sync_full");
        let mut evidence = vec![
            format!("{failed} partial resyncs failed; there were {full} full syncs"),
            format!(
                "repl-backlog-size is {}, and the write rate is {} per second",
                bytes(backlog),
                bytes(primary.write_rate)
            ),
        ];
        evidence.extend(being_synced(primary));
        let description = "enlarge the backlog";
        findings.push(Finding {
            name: "full-resyncs",
            cause: format!(
                "replicas of {} need a full sync after each short disconnect",
                primary.at()
            ),
            evidence,
            fix: set(
                description,
                group(topology, primary),
                "repl-backlog-size",
                &recommended.to_string(),
            ),
        });
    }
}

/// Reports primaries that disconnect replicas during a full sync because the buffered writes exceed the output limit.
/// Only Redoubt can buffer them on disk.
pub(super) fn endless(topology: &Topology, findings: &mut Vec<Finding>) {
    let could_use_a_disk = |server: &&Server| {
        !server.text("redoubt_version").is_empty()
            && server.text("repl_backlog_disk_size").is_empty()
    };
    for primary in topology.servers.iter().filter(could_use_a_disk) {
        let dropped = primary.number("client_output_buffer_limit_disconnections");
        let full = primary.number("sync_full");
        // Subscribers are also disconnected at their limit, but cause no full sync.
        let repeated = full.saturating_sub(primary.replicas().len() as u64);
        let Some(waiting) = being_synced(primary).filter(|_| dropped.min(repeated) >= FAILED_MIN)
        else {
            continue;
        };
        let data = primary.number("used_memory");
        let rate = primary.write_rate;
        // Allow twice the transfer time, because the replica must then apply the buffered writes.
        let held_s = (2 * data / COPIED_BYTES_PER_S).max(HELD_S);
        let recommended = (rate * held_s).max(DISK_BYTES_MIN).next_power_of_two();
        let description = format!(
            "buffer up to {} of the replication stream on disk in its `dir`",
            bytes(recommended)
        );
        findings.push(Finding {
            name: "endless-full-sync",
            cause: format!("replicas of {} are disconnected before their full sync completes", primary.at()),
            evidence: vec![
                format!(
                    "there were {full} full syncs; {dropped} connections exceeded their output buffer limit"
                ),
                format!("it uses {}, and the write rate is {} per second", bytes(data), bytes(rate)),
                waiting,
            ],
            fix: set(&description, [primary], "repl-backlog-disk-size", &recommended.to_string()),
        });
    }
}

/// Describes the replicas that are in a full sync, if there are any.
fn being_synced(primary: &Server) -> Option<String> {
    let waiting = primary.replicas().into_iter().filter(|replica| !replica.is_online());
    let waiting: Vec<String> = waiting.map(|replica| replica.address.to_string()).collect();
    (!waiting.is_empty()).then(|| format!("full sync in progress: {}", waiting.join(", ")))
}

/// Reports replicas whose link is down although their primary is reachable.
pub(super) fn broken_link(topology: &Topology, findings: &mut Vec<Finding>) {
    for server in topology.servers.iter().filter(|it| it.text("master_link_status") == "down") {
        let Some(primary) = server.primary().and_then(|at| topology.server(&at)) else { continue };
        let is_voter = server.lossless().is_some_and(|status| status.is_voter());
        let needs_password = primary.is_primary()
            && !primary.setting("requirepass").is_empty()
            && !server.settings.is_empty()
            && server.setting("masterauth").is_empty();
        // These cases have their own findings.
        if is_voter || needs_password || topology.replicates_from_cycle(server) {
            continue;
        }
        let mut evidence = vec![match server.link_down_s() {
            Some(down) => format!("the link has been down for {down} s, and both are reachable"),
            None => "the link has never been up, and both are reachable".to_owned(),
        }];
        let error = server.text("master_link_last_error");
        evidence.extend((!error.is_empty()).then(|| format!("the last error: {error}")));
        let is_waiting =
            |it: &ReplicaRow| server.addresses.contains(&it.address) && !it.is_online();
        let at = server.at();
        let of = primary.at();
        if server.number("master_sync_in_progress") == 1
            || primary.replicas().iter().any(is_waiting)
        {
            findings.push(Finding {
                name: "replica-syncing",
                cause: format!("{at} has not completed its full sync from {of}"),
                evidence,
                fix: vec![Step::run("wait until master_link_status is up", at, "INFO replication")],
            });
            continue;
        }
        let mut fix =
            vec![Step::manual("check its log for the cause: the network, TLS or masterauth")];
        if !server.is_cluster_node() {
            fix.push(Step::run("retry the connection", at, format!("REPLICAOF {}", of.words())));
        }
        let cause = format!("{at} is disconnected from its primary {of}");
        findings.push(Finding { name: "replica-cut-off", cause, evidence, fix });
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{found, names, words};
    use super::*;
    use crate::doctor::topology::tests::{primary, replica};

    #[test]
    fn small_backlog_is_reported_after_failed_partial_resyncs() {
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
            let topology =
                Topology { servers: vec![server, replica(2, "", 1)], ..Topology::default() };
            let words: Vec<String> =
                found(repeated_resyncs, &topology).iter().flat_map(words).collect();
            let expected: Vec<String> = expected.map_or(vec![], |size: u64| {
                [1, 2].map(|port| format!("{port}: CONFIG SET repl-backlog-size {size}")).into()
            });
            assert_eq!(words, expected, "{fields} {rate}");
        }
    }

    #[test]
    fn first_full_sync_of_each_replica_is_not_reported() {
        for (full, expected) in [(2, &[][..]), (3, &["full-resyncs"])] {
            let fields =
                format!("sync_full:{full}\r\nsync_partial_err:2\r\nrepl_backlog_size:1024");
            let servers = vec![primary(1, &fields, &[2, 3]), replica(2, "", 1), replica(3, "", 1)];
            assert_eq!(
                names(repeated_resyncs, &Topology { servers, ..Topology::default() }),
                expected,
                "{full}"
            );
        }
    }

    #[test]
    fn disk_backlog_is_proposed_for_a_full_sync_loop() {
        let looping = "redoubt_version:1\r\nsync_full:3\r\nclient_output_buffer_limit_disconnections:2\r\n\
                       slave0:ip=10.0.0.1,port=2,state=wait_bgsave,offset=0,lag=0\r\nused_memory:1000";
        for (change, rate, expected) in [
            (("", ""), 0, Some(1_u64 << 30)),
            // 120 s at 10 MB/s; then twice the 400 s of a transfer.
            (("", ""), 10 << 20, Some(2 << 30)),
            (("memory:1000", "memory:20971520000"), 10 << 20, Some(8 << 30)),
            (("wait_bgsave", "online"), 0, None),
            (("sync_full:3", "sync_full:2"), 0, None),
            (("disconnections:2", "disconnections:1"), 0, None),
            (("redoubt_version", "redis_version"), 0, None),
            (("used_memory", "repl_backlog_disk_size"), 0, None),
            // Automatic spilling to disk was not enough in this case.
            (("used_memory", "repl_backlog_disk_bytes"), 0, Some(1 << 30)),
        ] {
            let mut server = primary(1, &looping.replacen(change.0, change.1, 1), &[]);
            server.write_rate = rate;
            let topology = Topology { servers: vec![server], ..Topology::default() };
            let words: Vec<String> = found(endless, &topology).iter().flat_map(words).collect();
            let expected =
                expected.map(|size| format!("1: CONFIG SET repl-backlog-disk-size {size}"));
            assert_eq!(words, Vec::from_iter(expected), "{change:?} {rate}");
        }
    }

    #[test]
    fn link_that_is_down_is_reported() {
        for (status, since, expected) in [
            ("up", 0, &[][..]),
            ("down", -1, &["replica-cut-off"]),
            ("down\r\nmaster_sync_in_progress:1", -1, &["replica-syncing"]),
            ("down", 60, &["replica-cut-off"]),
        ] {
            let fields =
                format!("master_link_status:{status}\r\nmaster_link_down_since_seconds:{since}");
            let servers = vec![primary(1, "", &[]), replica(2, &fields, 1)];
            assert_eq!(names(broken_link, &Topology { servers, ..Topology::default() }), expected);
        }
    }
}
