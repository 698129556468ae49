//! Rules for servers that work now, but would not in their roles after a failover.

use super::{Finding, Step, memory, set};
use crate::doctor::topology::{Server, Topology};
use client::bytes;
use std::collections::BTreeMap;

/// A replica with less than this share of its primary's `maxmemory` is too small, even if the data still fits.
const MAXMEMORY_PERCENT_MIN: u64 = 90;

/// Reports servers whose `masterauth` or `masteruser` another server of their group rejects.
pub(super) fn rejected_login(topology: &Topology, findings: &mut Vec<Finding>) {
    let mut by_replica: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for server in &topology.servers {
        for (replica, cause) in &server.rejected_logins.replicas {
            let evidence = format!("{} rejects its login: {cause}", server.at());
            by_replica.entry(replica).or_default().push(evidence);
        }
    }
    for (replica, evidence) in by_replica {
        let mut fix = vec![Step::manual("check masteruser, and its permissions on every server")];
        fix.extend(set(
            "set the password",
            topology.server(replica),
            "masterauth",
            "\"$REDISCLI_AUTH\"",
        ));
        findings.push(Finding {
            name: "masterauth-rejected",
            cause: format!("{replica} cannot replicate from a new primary after a failover"),
            evidence,
            fix,
        });
    }
}

/// Reports replicas whose `maxmemory` is too low to hold the data after a promotion, now or once the primary is full.
pub(super) fn smaller_replica(topology: &Topology, findings: &mut Vec<Finding>) {
    for primary in topology.primaries() {
        let used = primary.counted_memory();
        let primary_limit = primary.number("maxmemory");
        for replica in topology.replicas_of(primary) {
            let limit = replica.number("maxmemory");
            // A full primary is briefly above its own limit, so usage alone does not make a replica smaller.
            if limit == 0 || (1..=limit).contains(&primary_limit) {
                continue;
            }
            let has_less_room = limit < primary_limit / 100 * MAXMEMORY_PERCENT_MIN
                && replica.is_promotable()
                && replica.number("tier_enabled") == 0;
            let comparison = match () {
                () if limit < used => format!("uses {}", bytes(used)),
                () if has_less_room => format!("has {}", bytes(primary_limit)),
                () => continue,
            };
            let required = memory::proposed_limit(primary).to_string();
            findings.push(Finding {
                name: "smaller-replica",
                cause: format!(
                    "{} has too little memory to replace {}",
                    replica.at(),
                    primary.at()
                ),
                evidence: vec![format!(
                    "its maxmemory is {}, and the primary {comparison}",
                    bytes(limit)
                )],
                fix: set("match the primary's limit", [replica], "maxmemory", &required),
            });
        }
    }
}

/// Reports promotable replicas without the AOF that their primary has.
pub(super) fn replica_without_aof(topology: &Topology, findings: &mut Vec<Finding>) {
    // The setting of a replica is on while a full sync suspends its AOF.
    let lacks_aof =
        |replica: &&Server| replica.setting("appendonly") == "no" && replica.is_promotable();
    for primary in topology.primaries().filter(|primary| primary.number("aof_enabled") == 1) {
        for replica in topology.replicas_of(primary).into_iter().filter(lacks_aof) {
            let mut fix = set("turn it on", [replica], "appendonly", "yes");
            fix.push(Step::manual("or prevent its promotion with replica-priority 0"));
            findings.push(Finding {
                name: "replica-without-aof",
                cause: format!("{} would replace {} without an AOF", replica.at(), primary.at()),
                evidence: vec![
                    "appendonly is yes on the primary, and no on the replica".to_owned(),
                ],
                fix,
            });
        }
    }
}

/// Reports servers that cannot save, although no save has failed yet.
pub(super) fn unusable_disk(topology: &Topology, findings: &mut Vec<Finding>) {
    for server in &topology.servers {
        // Redis reports its working directory, which has no path once it is deleted.
        let is_deleted = server.number("dir_deleted") == 1
            || server.settings.get("dir").is_some_and(String::is_empty);
        if is_deleted {
            findings.push(Finding {
                name: "directory-deleted",
                cause: format!("{} has no data directory, and cannot save", server.at()),
                evidence: vec!["the directory was deleted while the server was running".to_owned()],
                fix: vec![Step::manual(
                    "make sure that another server has the data and is the primary; then create the directory, and \
                     restart this server",
                )],
            });
        }
        if server.text("disk_status") == "stalled" {
            findings.push(Finding {
                name: "disk-stalled",
                cause: format!("{} has a disk that does not respond", server.at()),
                evidence: vec!["disk_status is stalled".to_owned()],
                fix: vec![Step::manual("check its volume and the kernel log of its host")],
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{found, words};
    use super::*;
    use crate::doctor::topology::tests::{primary, replica};

    #[test]
    fn a_replica_is_too_small_for_the_data_or_for_a_full_primary() {
        for (on_primary, on_replica, is_reported) in [
            ("maxmemory:1000\r\nused_memory:600", "maxmemory:500\r\nslave_priority:0", true),
            ("maxmemory:1000\r\nused_memory:10", "maxmemory:100", true),
            ("maxmemory:1000\r\nused_memory:10", "maxmemory:100\r\nslave_priority:0", false),
            ("maxmemory:1000\r\nused_memory:10", "maxmemory:950", false),
            ("maxmemory:1000\r\nused_memory:1010", "maxmemory:1000", false),
            ("maxmemory:0\r\nused_memory:10", "maxmemory:100", false),
        ] {
            let servers = vec![primary(1, on_primary, &[2]), replica(2, on_replica, 1)];
            let findings = found(smaller_replica, &Topology { servers, ..Topology::default() });
            let fixes: Vec<_> = findings.iter().flat_map(words).collect();
            let expected = is_reported.then_some("2: CONFIG SET maxmemory 1000");
            assert_eq!(fixes, Vec::from_iter(expected), "{on_primary}, {on_replica}");
        }
    }
}
