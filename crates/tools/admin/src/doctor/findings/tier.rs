//! Rules for tiered storage.

use super::{Finding, Step};
use crate::doctor::topology::{Server, Topology};
use client::bytes;

/// The share of the disk space above which live values leave too little for compaction.
const FULL_PERCENT: u64 = 75;

/// Reports servers that cannot read or offload values, or whose disk is nearly full.
pub(super) fn blocked(topology: &Topology, findings: &mut Vec<Finding>) {
    for server in topology.servers.iter().filter(|server| server.number("tier_enabled") == 1) {
        let at = server.at();
        let status = server.text("tier_status");
        let live = server.number("tier_live_bytes");
        let capacity = server.number("tier_max_bytes");
        let (name, cause, evidence, fix) = if server.number("tier_read_errors") > 0 {
            let has_failed = !server.text("redoubt_failure").is_empty();
            let effect = if has_failed { ", and the server accepts no writes" } else { "" };
            (
                "tier-read-errors",
                format!("{at} has lost values in its tiered storage"),
                format!("{} reads have failed{effect}", server.number("tier_read_errors")),
                "repair or replace the disk, and restart the server to reload the data from a replica or from its files",
            )
        } else if status == "write_error" {
            (
                "tier-write-errors",
                format!("{at} cannot write to its tiered storage"),
                format!("{} writes have failed", server.number("tier_write_errors")),
                "find the error in the server's log, and repair or replace the disk",
            )
        } else if status == "disk_full" || live > capacity / 100 * FULL_PERCENT {
            (
                "tier-disk-full",
                format!("the tiered storage of {at} is full or nearly full"),
                format!(
                    "values use {} of {}, and tier_status is {status}",
                    bytes(live),
                    bytes(capacity)
                ),
                "delete keys, add shards, or restart the server with a larger disk and a larger size in storage-provider",
            )
        } else if server.number("maxmemory") == 0 {
            (
                "tier-without-maxmemory",
                format!("{at} has tiered storage but does not use it"),
                "maxmemory is 0".to_owned(),
                "set maxmemory to the memory that the server may use",
            )
        } else {
            continue;
        };
        findings.push(Finding {
            name,
            cause,
            evidence: vec![evidence],
            fix: vec![Step::manual(fix)],
        });
    }
}

/// Reports replicas without tiered storage whose primary has values on disk.
pub(super) fn untiered_replica(topology: &Topology, findings: &mut Vec<Finding>) {
    for primary in topology.primaries().filter(|server| server.number("tier_keys") > 0) {
        let lacks_tier = |replica: &&Server| replica.number("tier_enabled") == 0;
        for replica in topology.replicas_of(primary).into_iter().filter(lacks_tier) {
            let on_disk = bytes(primary.number("tier_live_bytes"));
            findings.push(Finding {
                name: "tier-missing-on-replica",
                cause: format!("{} holds in memory what its primary has on disk", replica.at()),
                evidence: vec![format!("{} has {on_disk} in tiered storage", primary.at())],
                fix: vec![Step::manual(
                    "restart the replica with the primary's storage-provider and maxmemory",
                )],
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::all;
    use crate::doctor::topology::Topology;
    use crate::doctor::topology::tests::{primary, replica};

    #[test]
    fn tier_problems_are_reported_and_full_memory_is_normal() {
        for (fields, of_replica, expected) in [
            ("tier_status:ok\r\ntier_live_bytes:500", "tier_enabled:1", &[][..]),
            ("tier_status:ok\r\ntier_live_bytes:800", "tier_enabled:1", &["tier-disk-full"]),
            ("tier_status:disk_full", "tier_enabled:1", &["tier-disk-full", "memory-full"]),
            ("tier_status:write_error", "tier_enabled:1", &["tier-write-errors", "memory-full"]),
            ("tier_status:ok\r\ntier_read_errors:1", "tier_enabled:1", &["tier-read-errors"]),
            ("tier_status:no_candidates", "tier_enabled:1", &["memory-full"]),
            ("tier_status:ok", "tier_enabled:0", &["tier-missing-on-replica"]),
        ] {
            let fields = format!(
                "tier_enabled:1\r\ntier_keys:5\r\ntier_max_bytes:1000\r\nused_memory:95\r\nmaxmemory:100\r\n\
                 maxmemory_policy:noeviction\r\n{fields}"
            );
            let of_replica = format!("maxmemory:100\r\n{of_replica}");
            let servers = vec![primary(1, &fields, &[2]), replica(2, &of_replica, 1)];
            let findings = all(&Topology { servers, ..Topology::default() });
            let names: Vec<_> = findings.iter().map(|one| one.name).collect();
            assert_eq!(names, expected, "{fields}");
        }
    }
}
