//! The rule for slow commands, which delay clients, replicas and sentinels while they run.
//!
//! The slow log retains an entry indefinitely, so the rule reports only a command that was slow just now, or is slow
//! repeatedly. Ages are measured by the clock of the server.

use super::{Finding, Step};
use crate::doctor::topology::{Server, SlowLogEntry, Topology};
use std::collections::BTreeMap;

/// The reporting threshold for commands in `UNBOUNDED`.
const SLOW_US: u64 = 10_000;
/// The reporting threshold for other commands, which can be slow merely because the host is busy.
const VERY_SLOW_US: u64 = 100_000;
/// The time for which one slow call is reported.
const SINGLE_AGE_S_MAX: u64 = 60;
/// The time for which a slow call counts as a repetition.
const REPEATED_AGE_S_MAX: u64 = 15 * 60;
/// The number of slow calls from which a command is slow repeatedly.
const REPEATED_CALLS_MIN: usize = 3;
/// Commands whose cost grows with the keyspace or with the size of a value.
const UNBOUNDED: &[&str] = &[
    "keys",
    "flushall",
    "flushdb",
    "del",
    "sort",
    "sort_ro",
    "smembers",
    "sunion",
    "sinter",
    "sdiff",
    "sunionstore",
    "sinterstore",
    "sdiffstore",
    "hgetall",
    "hkeys",
    "hvals",
    "lrange",
    "lrem",
    "zrange",
    "zrangebyscore",
    "zrevrange",
    "zunion",
    "zinter",
    "zunionstore",
    "zinterstore",
    "xrange",
    "eval",
    "evalsha",
    "fcall",
    "save",
    "debug",
];
/// Commands that change the topology. They wait for the disk, and no application can avoid them.
const TOPOLOGY: &[&str] = &["cluster", "lossless", "replicaof", "slaveof", "standby"];
/// Recommended alternatives to slow commands.
const INSTEAD: &[(&str, &str)] = &[
    ("keys", "use SCAN instead"),
    ("smembers", "use SSCAN instead"),
    ("hgetall", "use HSCAN instead"),
    ("del", "use UNLINK instead"),
    ("flushall", "use FLUSHALL ASYNC instead"),
    ("flushdb", "use FLUSHDB ASYNC instead"),
    ("save", "use BGSAVE instead"),
];

/// Reports one finding for each command with recent entries in a server's slow log.
pub(super) fn commands(topology: &Topology, findings: &mut Vec<Finding>) {
    for server in &topology.servers {
        let mut commands: BTreeMap<&str, Vec<&SlowLogEntry>> = BTreeMap::new();
        // Redis before 6.2 does not report its time, so all of its entries count as new.
        let now_s = server.number("server_time_usec") / 1_000_000;
        let age_s = |entry: &SlowLogEntry| now_s.saturating_sub(entry.time_s);
        let is_slow = |entry: &&SlowLogEntry| {
            let is_unbounded = UNBOUNDED.contains(&entry.command.as_str());
            let threshold_us = if is_unbounded { SLOW_US } else { VERY_SLOW_US };
            entry.micros >= threshold_us && !TOPOLOGY.contains(&entry.command.as_str())
        };
        for entry in
            server.slow.iter().filter(is_slow).filter(|entry| age_s(entry) <= REPEATED_AGE_S_MAX)
        {
            commands.entry(&entry.command).or_default().push(entry);
        }
        for (command, entries) in commands {
            let longest = entries.iter().max_by_key(|entry| entry.micros).copied();
            let Some(longest) = longest else { continue };
            let is_repeated = entries.len() >= REPEATED_CALLS_MIN;
            if !is_repeated && entries.iter().all(|entry| age_s(entry) > SINGLE_AGE_S_MAX) {
                continue;
            }
            let frequency = if is_repeated { "repeatedly" } else { "recently" };
            let name = command.to_uppercase();
            let instead = INSTEAD.iter().find(|(known, _)| *known == command);
            let description =
                instead.map_or("process less data per call", |(_, description)| description);
            let mut fix = vec![Step::manual(description)];
            if command == "keys" {
                fix.extend(disable_keys(topology, server));
            }
            fix.push(Step::run("then reset the slow log", server.at(), "SLOWLOG RESET"));
            findings.push(Finding {
                name: "slow-commands",
                cause: format!("{name} has {frequency} blocked {}", server.at()),
                evidence: vec![format!(
                    "it took up to {} ms (slow calls: {}); the slowest call came from {}",
                    longest.micros / 1000,
                    entries.len(),
                    longest.client
                )],
                fix,
            });
        }
    }
}

/// Returns the steps that disable KEYS in the group of `server`, whose users must remain equal.
fn disable_keys(topology: &Topology, server: &Server) -> Vec<Step> {
    let primary = topology.upstream(server).pop().unwrap_or(server);
    let is_replicated = primary.setting("acl-replication") == "yes";
    let servers = if is_replicated { vec![primary] } else { super::group(topology, primary) };
    let disable = |server: &Server| {
        Step::run("or disable the command", server.at(), "ACL SETUSER default -keys")
    };
    servers.into_iter().map(disable).collect()
}

#[cfg(test)]
mod tests {
    use super::super::tests::{found, words};
    use super::*;
    use crate::doctor::topology::tests::group;

    #[track_caller]
    fn check(ages_s: &[u64], expected: &[&str]) {
        const NOW_S: u64 = 1_700_000_000;
        let mut topology = group();
        let entry = |age_s: &u64| SlowLogEntry {
            command: "json.set".to_owned(),
            micros: 200_000,
            time_s: NOW_S - age_s,
            client: String::new(),
        };
        topology.servers[0].info.push_str(&format!("server_time_usec:{NOW_S}000000\r\n"));
        topology.servers[0].slow = ages_s.iter().map(entry).collect();
        let findings = found(commands, &topology);
        let causes: Vec<_> = findings.iter().map(|finding| finding.cause.as_str()).collect();
        assert_eq!(causes, expected);
    }

    #[test]
    fn an_old_slow_call_is_reported_only_if_it_is_one_of_several() {
        check(&[60], &["JSON.SET has recently blocked 10.0.0.1:1"]);
        check(&[61], &[]);
        check(&[120, 300], &[]);
        check(&[120, 300, 900], &["JSON.SET has repeatedly blocked 10.0.0.1:1"]);
        check(&[120, 300, 901], &[]);
    }

    #[test]
    fn each_slow_command_is_reported_once() {
        let mut topology = group();
        let entry = |command: &str, ms: u64| SlowLogEntry {
            command: command.to_owned(),
            micros: ms * 1000,
            time_s: 0,
            client: "10.0.0.9:4000".to_owned(),
        };
        let entries = [
            ("keys", 20),
            ("keys", 300),
            ("ping", 50),
            ("get", 120),
            ("smembers", 9),
            ("cluster", 400),
        ];
        topology.servers[0].slow = entries.map(|(command, ms)| entry(command, ms)).into();
        let findings = found(commands, &topology);
        let causes: Vec<_> = findings.iter().map(|finding| finding.cause.as_str()).collect();
        assert_eq!(
            causes,
            ["GET has recently blocked 10.0.0.1:1", "KEYS has recently blocked 10.0.0.1:1"]
        );
        let evidence =
            "it took up to 300 ms (slow calls: 2); the slowest call came from 10.0.0.9:4000";
        assert_eq!(findings[1].evidence, [evidence]);
        assert_eq!(
            words(&findings[1]),
            [
                "1: ACL SETUSER default -keys",
                "2: ACL SETUSER default -keys",
                "3: ACL SETUSER default -keys",
                "1: SLOWLOG RESET"
            ]
        );
    }
}
