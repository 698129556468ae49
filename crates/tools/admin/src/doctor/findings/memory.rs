//! Memory rules: `maxmemory` reached, no limit or too high a limit configured, and fragmentation.

use super::{Finding, Step, group, set};
use crate::doctor::topology::{Server, Topology};
use client::bytes;

/// The maximum share of a host's memory that a server should use.
const SHARE_PERCENT: u64 = 75;
/// The share of its memory limit that a Redoubt process can fill with data.
const BUDGET_PERCENT: u64 = 85;
/// The share of `maxmemory` above which a server counts as full.
const FULL_PERCENT: u64 = 90;
/// After OOM errors, a `volatile-*` policy counts as working only if more than this share of the keys can be evicted.
const EVICTABLE_PERCENT: u64 = 1;
/// The minimum amount of fragmented memory that is reported.
const WASTE_BYTES_MIN: u64 = 100 << 20;
/// The minimum `mem_fragmentation_ratio` that is reported, times 100.
const WASTE_RATIO_PERCENT: u64 = 150;

fn is_above(part: u64, total: u64, percent: u64) -> bool {
    u128::from(part) * 100 > u128::from(total) * u128::from(percent)
}

/// Reports primaries that reject writes for lack of memory, or soon will.
pub(super) fn full(topology: &Topology, findings: &mut Vec<Finding>) {
    for server in topology.primaries().filter(|server| is_full(server)) {
        let used = server.counted_memory();
        let limit = data_limit(server);
        let policy = server.text("maxmemory_policy");
        let refused = refused(server);
        let mut evidence =
            vec![format!("{} of {} used, with policy {policy}", bytes(used), bytes(limit))];
        if refused > 0 {
            evidence.push(format!("{refused} writes were rejected with OOM"));
        }
        let raised = raised_limit(server);
        let mut fix = Vec::new();
        if let Some(raised) = raised {
            // A replica that has a higher limit, or none, is left unchanged.
            let is_lower = |node: &&Server| (1..raised).contains(&node.number("maxmemory"));
            let nodes = group(topology, server).into_iter().filter(is_lower);
            fix.extend(set("raise the memory limit", nodes, "maxmemory", &raised.to_string()));
        }
        fix.push(Step::run("find the largest keys", server.at(), "--memkeys"));
        if raised.is_none() {
            let description = "add shards, or, if it is a cache, enable eviction: CONFIG SET maxmemory-policy allkeys-lru";
            fix.push(Step::manual(description));
        }
        let cause = format!("{} has no memory left for writes", server.at());
        findings.push(Finding { name: "memory-full", cause, evidence, fix });
    }
}

/// Returns whether the server is close to `maxmemory` and can neither evict nor offload. A full cache that can evict is healthy.
fn is_full(server: &Server) -> bool {
    let used = server.counted_memory();
    let limit = data_limit(server);
    let keys = server.keyspace("keys");
    let expiring = server.keyspace("expires");
    // The OOM counter alone proves nothing: it may date from an earlier policy or limit.
    let can_evict = match server.text("maxmemory_policy").split('-').next() {
        Some("allkeys") => keys > 0 || used <= limit,
        Some("volatile") if refused(server) > 0 => is_above(expiring, keys, EVICTABLE_PERCENT),
        Some("volatile") => expiring > 0,
        _ => false,
    };
    let can_offload = server.text("tier_status") == "ok";
    limit > 0 && !can_evict && !can_offload && is_above(used, limit, FULL_PERCENT)
}

/// Returns whether the data exceeds its limit.
pub(super) fn is_over_limit(server: &Server) -> bool {
    server.counted_memory() > data_limit(server)
}

/// Returns a higher `maxmemory` for a full server, if its host has enough memory.
fn raised_limit(server: &Server) -> Option<u64> {
    let raised = (server.counted_memory() * 2).next_multiple_of(1 << 20);
    (!is_above(raised, available(server), SHARE_PERCENT)).then_some(raised)
}

/// Returns the limit of the process or, for another server than Redoubt, the memory of its host.
fn available(server: &Server) -> u64 {
    match server.number("maxmemory_process") {
        0 => server.number("total_system_memory"),
        bytes => bytes,
    }
}

/// Returns the `maxmemory` that applies.
fn data_limit(server: &Server) -> u64 {
    match server.number("maxmemory_effective") {
        0 => server.number("maxmemory"),
        bytes => bytes,
    }
}

/// Reports servers whose `maxmemory` leaves too little of the process's limit for everything else.
pub(super) fn over_budget(topology: &Topology, findings: &mut Vec<Finding>) {
    for server in
        topology.servers.iter().filter(|server| data_limit(server) < server.number("maxmemory"))
    {
        let lowered = (available(server) / 100 * BUDGET_PERCENT) & !((1 << 20) - 1);
        let mut evidence = vec![format!(
            "maxmemory is {}, but the process may use {}, so {} apply",
            bytes(server.number("maxmemory")),
            bytes(available(server)),
            bytes(data_limit(server))
        )];
        let refused = server.number("memory_refused_requests");
        evidence.extend(
            (refused > 0).then(|| format!("{refused} requests were refused for lack of memory")),
        );
        let fix = if server.counted_memory() <= lowered {
            set("lower maxmemory", [server], "maxmemory", &lowered.to_string())
        } else {
            vec![Step::manual("raise the memory limit of the container, or maxmemory-process")]
        };
        let cause = format!("the maxmemory of {} exceeds the budget of its process", server.at());
        findings.push(Finding { name: "memory-over-budget", cause, evidence, fix });
    }
}

/// Returns a `maxmemory` for a server that has none and is about to exhaust the memory of its host.
fn missing_limit(server: &Server) -> Option<u64> {
    let rss = server.number("used_memory_rss");
    let total = available(server);
    let is_needed =
        server.number("maxmemory") == 0 && total > 0 && is_above(rss, total, SHARE_PERCENT);
    is_needed.then_some((total * SHARE_PERCENT / 100) & !((1 << 20) - 1))
}

/// Returns the `maxmemory` of a primary after the fixes of this module. Other rules use it so that their fixes agree.
pub(super) fn proposed_limit(primary: &Server) -> u64 {
    let proposed = if is_full(primary) { raised_limit(primary) } else { missing_limit(primary) };
    proposed.unwrap_or_else(|| primary.number("maxmemory"))
}

/// Returns the number of commands rejected with an OOM error.
fn refused(server: &Server) -> u64 {
    let count = server.text("errorstat_OOM").strip_prefix("count=");
    count.and_then(|count| count.parse().ok()).unwrap_or(0)
}

/// Reports servers without `maxmemory` that are at risk from the OOM killer.
pub(super) fn no_limit(topology: &Topology, findings: &mut Vec<Finding>) {
    for server in &topology.servers {
        let rss = server.number("used_memory_rss");
        let host_memory = available(server);
        let Some(limit) = missing_limit(server) else { continue };
        let mut fix = set("set a memory limit", [server], "maxmemory", &limit.to_string());
        fix.push(Step::run("find the largest keys", server.at(), "--memkeys"));
        findings.push(Finding {
            name: "no-memory-limit",
            cause: format!("{} has no memory limit and risks an OOM kill", server.at()),
            evidence: vec![
                format!("it uses {} of the available {}", bytes(rss), bytes(host_memory)),
                "maxmemory is 0".to_owned(),
            ],
            fix,
        });
    }
}

/// Reports servers with high memory fragmentation.
pub(super) fn fragmented(topology: &Topology, findings: &mut Vec<Finding>) {
    for server in &topology.servers {
        let used = server.number("used_memory");
        let rss = server.number("used_memory_rss");
        // The fixes release only pages that the allocator holds, and not the untouched rest of a huge page.
        let held = match server.number("allocator_resident") {
            0 => rss,
            resident => resident.min(rss),
        };
        let waste = held.saturating_sub(used);
        if waste < WASTE_BYTES_MIN || !is_above(held, used, WASTE_RATIO_PERCENT) {
            continue;
        }
        findings.push(Finding {
            name: "memory-fragmented",
            cause: format!("{} of the memory of {} is fragmented", bytes(waste), server.at()),
            evidence: vec![format!("RSS is {} for {} of used memory", bytes(rss), bytes(used))],
            fix: vec![
                Step::run("release free memory", server.at(), "MEMORY PURGE"),
                Step::run("enable defragmentation", server.at(), "CONFIG SET activedefrag yes"),
            ],
        });
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{found, names, words};
    use super::*;
    use crate::doctor::topology::tests::{primary, replica};

    fn topology(fields: &str) -> Topology {
        Topology {
            servers: vec![primary(1, fields, &[2]), replica(2, "maxmemory:100", 1)],
            ..Topology::default()
        }
    }

    #[test]
    fn a_maxmemory_beyond_the_process_limit_is_reported() {
        let fields = |effective: u64| {
            format!(
                "maxmemory:1000000000\r\nmaxmemory_effective:{effective}\r\nmaxmemory_process:1073741824"
            )
        };
        let mut findings = Vec::new();
        over_budget(&topology(&fields(1_000_000_000)), &mut findings);
        assert!(findings.is_empty());
        over_budget(&topology(&fields(973_078_528)), &mut findings);
        // 85% of 1024 MB is 870 MB.
        assert!(format!("{:?}", findings[0].fix).contains(&(870 << 20).to_string()));
    }

    #[test]
    fn full_memory_is_reported_unless_eviction_works() {
        for (fields, expected) in [
            ("used_memory:95\r\nmaxmemory:100\r\nmaxmemory_policy:noeviction", true),
            ("used_memory:80\r\nmaxmemory:100\r\nmaxmemory_policy:noeviction", false),
            ("used_memory:95\r\nmaxmemory:100\r\nmaxmemory_policy:allkeys-lru", false),
            (
                "used_memory:95\r\nmaxmemory:100\r\nmaxmemory_policy:volatile-lru\r\nerrorstat_OOM:count=3",
                true,
            ),
            ("used_memory:95\r\nmaxmemory:0\r\nmaxmemory_policy:noeviction", false),
        ] {
            let fields = format!("{fields}\r\ntotal_system_memory:{}", 1u64 << 40);
            let findings = found(full, &topology(&fields));
            assert_eq!(findings.len(), usize::from(expected), "{fields}");
            if expected {
                let more = [1, 2].map(|port| format!("{port}: CONFIG SET maxmemory 1048576"));
                assert_eq!(words(&findings[0])[..2], more);
            }
        }
    }

    #[test]
    fn a_full_cache_is_healthy() {
        for fields in [
            "used_memory:104\r\nmaxmemory_policy:allkeys-lru\r\ndb0:keys=9,expires=0,avg_ttl=0",
            "used_memory:100\r\nmaxmemory_policy:allkeys-lfu\r\ndb0:keys=9,expires=0\r\nerrorstat_OOM:count=3",
            "used_memory:101\r\nmaxmemory_policy:volatile-ttl\r\ndb3:keys=9,expires=5\r\nerrorstat_OOM:count=3",
            "used_memory:150\r\nmem_not_counted_for_evict:90\r\nmaxmemory_policy:noeviction",
        ] {
            let topology = topology(&format!("maxmemory:100\r\n{fields}"));
            assert_eq!(super::super::all(&topology), [], "{fields}");
        }
    }

    #[test]
    fn all_fixes_agree_on_the_limit_of_a_replica() {
        const MB: u64 = 1 << 20;
        // The primary's limit, the memory of its host, the replica's limit, and the proposed limits of the replica.
        for (limit, host, replica_limit, expected) in [
            (20, 1000, 20, &[40][..]),
            (20, 1000, 10, &[40, 40]),
            (20, 1000, 64, &[]),
            (20, 1000, 0, &[]),
            (20, 40, 10, &[20]),
            (0, 24, 10, &[18]),
        ] {
            let fields = format!(
                "used_memory:{0}\r\nused_memory_rss:{0}\r\nmaxmemory:{1}\r\ntotal_system_memory:{2}\r\n\
                 maxmemory_policy:noeviction",
                20 * MB,
                limit * MB,
                host * MB
            );
            let mut topology = topology(&fields);
            topology.servers[1] = replica(2, &format!("maxmemory:{}", replica_limit * MB), 1);
            let commands: Vec<_> = super::super::all(&topology).iter().flat_map(words).collect();
            let limits =
                commands.iter().filter_map(|line| line.strip_prefix("2: CONFIG SET maxmemory "));
            let limits: Vec<_> = limits.map(|limit| limit.parse::<u64>().unwrap() / MB).collect();
            assert_eq!(limits, expected, "{commands:?}");
        }
    }

    #[test]
    fn missing_limit_is_reported_before_oom_kill() {
        let fields = |rss, limit| {
            let rss = rss * (1u64 << 30);
            let host_memory = 32u64 << 30;
            format!(
                "used_memory_rss:{rss}\r\nmaxmemory:{limit}\r\ntotal_system_memory:{host_memory}"
            )
        };
        assert_eq!(names(no_limit, &topology(&fields(20, 0))), [""; 0]);
        assert_eq!(names(no_limit, &topology(&fields(25, 1))), [""; 0]);
        let findings = found(no_limit, &topology(&fields(25, 0)));
        assert_eq!(words(&findings[0])[0], format!("1: CONFIG SET maxmemory {}", 24u64 << 30));
    }

    #[test]
    fn memory_that_the_allocator_does_not_hold_is_no_fragmentation() {
        for (resident, expected) in [(30, 0), (2_900, 1)] {
            let [used, rss, resident] = [6_u64 << 20, 3_000 << 20, resident << 20];
            let fields = format!(
                "used_memory:{used}\r\nused_memory_rss:{rss}\r\nallocator_resident:{resident}"
            );
            assert_eq!(names(fragmented, &topology(&fields)).len(), expected, "{fields}");
        }
    }

    #[test]
    fn only_high_fragmentation_is_reported() {
        for (used, rss, expected) in
            [(1u64, 90u64, &[][..]), (300, 400, &[]), (200, 400, &["memory-fragmented"])]
        {
            let fields = format!("used_memory:{}\r\nused_memory_rss:{}", used << 20, rss << 20);
            assert_eq!(names(fragmented, &topology(&fields)), expected, "{fields}");
        }
    }
}
