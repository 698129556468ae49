//! Computes the memory, CPUs, network bandwidth and hosts that a load requires.
//!
//! The common rule of thumb adds a fixed share of the data size. This module instead adds up the client buffers and the
//! replication buffers. The latter must cover both the longest replica outage and the duration of a full sync, or the
//! replica resyncs forever.
//!
//! Invariants: an unknown write rate is not treated as zero, and no recommended buffer is smaller than its default.

/// The memory reserved for the operating system.
const SYSTEM_BYTES: u64 = 2 << 30;
/// The memory that a snapshot uses to buffer keys that are being modified.
const SNAPSHOT_BYTES: u64 = 64 << 20;
/// The memory used by a busy connection.
const CLIENT_BYTES: u64 = 40 << 10;
/// The expected fragmentation, as a percentage of the data size.
const FRAGMENTATION_PERCENT: u64 = 10;
/// The share of the process's memory up to which the server guarantees `maxmemory`.
const BUDGET_PERCENT: u64 = 85;
/// A node is large enough if the data uses at most this share of its `maxmemory`.
const FILLED_PERCENT: u64 = 95;
/// The CPU time of one request without pipelining.
const REQUEST_US: u64 = 5;
/// The maximum number of shards in a plan.
const SHARDS_MAX: u64 = 1000;
/// The memory of the smallest host.
const NODE_BYTES_MIN: u64 = 1 << 30;
/// The smallest recommended `maxmemory`. It is rounded to megabytes, and 0 would mean no limit.
const MAXMEMORY_BYTES_MIN: u64 = 1 << 20;
/// The smallest recommended `repl-backlog-size`, which is also the smallest that `doctor` recommends.
const BACKLOG_BYTES_MIN: u64 = 64 << 20;
/// The default hard limit of `client-output-buffer-limit replica`.
const OUTPUT_LIMIT_BYTES_MIN: u64 = 256 << 20;
/// A cluster with fewer primaries has no majority after it loses one, so it cannot fail over.
pub(crate) const CLUSTER_SHARDS_MIN: u64 = 3;
/// The share of the offloadable values that a plan with tiered storage leaves in memory.
pub(crate) const HOT_PERCENT: u64 = 10;

/// The dataset and traffic to plan for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Load {
    /// The memory usage of the data, in bytes.
    pub(crate) data: u64,
    /// The number of keys, or 0 if it is unknown.
    pub(crate) keys: u64,
    /// The part of `data` that tiered storage can move to disk, or `None` if that is unknown.
    pub(crate) offloadable: Option<u64>,
    /// Requests per second.
    pub(crate) ops: u64,
    /// Bytes per second to and from clients.
    pub(crate) client_rate: u64,
    /// Bytes of changes per second, or `None` if that is unknown.
    pub(crate) write_rate: Option<u64>,
    /// A lower bound for the backlog: its current size on a live server, or the space for the largest write.
    pub(crate) backlog_min: u64,
    /// The number of shards of the measured cluster; 0 if the source is not a cluster.
    pub(crate) shards: u64,
    /// By how much the largest shard exceeds the average shard, in percent.
    pub(crate) data_skew_percent: u64,
    /// By how much the busiest shard exceeds the average shard, in percent.
    pub(crate) traffic_skew_percent: u64,
    pub(crate) clients: u64,
    /// The number of replicas per primary.
    pub(crate) replicas: u64,
    /// The memory of the largest available host.
    pub(crate) node_max: u64,
    /// The longest replica outage that must not require a full sync, in seconds.
    pub(crate) outage_s: u64,
    /// The throughput of a full sync, in bytes per second.
    pub(crate) sync_rate: u64,
}

/// The resources of one node, and the number of shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Sizing {
    /// The number of primaries.
    pub(crate) shards: u64,
    pub(crate) is_cluster: bool,
    /// The data size per node, in bytes.
    pub(crate) data: u64,
    pub(crate) fragmentation: u64,
    /// The memory for the replication stream, and the output buffer limit of replicas. It includes the backlog.
    pub(crate) stream: u64,
    pub(crate) backlog: u64,
    pub(crate) others: u64,
    pub(crate) system: u64,
    pub(crate) node: u64,
    pub(crate) maxmemory: u64,
    /// The number of CPU cores needed for the requests.
    pub(crate) cores: u64,
    /// The network traffic of a primary, in bytes per second.
    pub(crate) network: u64,
    /// Bytes of changes per second on a primary, or `None` if that is unknown.
    pub(crate) write_rate: Option<u64>,
    /// The duration of a full sync, in seconds.
    pub(crate) sync_s: u64,
}

impl Sizing {
    /// Returns the sizing with the fewest shards that fit the largest host, but no fewer than a measured cluster has.
    ///
    /// # Errors
    /// Returns a one-line message if `SHARDS_MAX` shards are not enough.
    pub(crate) fn of(load: &Load) -> Result<Sizing, String> {
        let current = load.shards.max(1);
        let counts =
            [current].into_iter().chain((current + 1).max(CLUSTER_SHARDS_MIN)..=SHARDS_MAX);
        let mut sizings = counts.map(|shards| Sizing::with(load, shards));
        let fits = |sizing: &Sizing| sizing.node <= load.node_max;
        sizings.find(fits).ok_or_else(|| {
            format!("{SHARDS_MAX} shards are not enough: specify larger hosts with --node")
        })
    }

    fn with(load: &Load, shards: u64) -> Sizing {
        let share = |total: u64, skew_percent: u64| {
            let average = total.div_ceil(shards);
            average.saturating_add(average.saturating_mul(skew_percent) / 100)
        };
        let traffic = |total: u64| share(total, load.traffic_skew_percent);
        let data = share(load.data, load.data_skew_percent);
        let write_rate = load.write_rate.map(traffic);
        let sync_s = data.div_ceil(load.sync_rate.max(1));
        // Without a write rate, the rule of thumb is the best estimate.
        let written = write_rate.map_or(data / 5, |rate| rate * load.outage_s.max(sync_s));
        let backlog = written.max(load.backlog_min).max(BACKLOG_BYTES_MIN);
        let (backlog, stream) = match load.replicas {
            0 => (0, 0),
            _ => (backlog, backlog.max(OUTPUT_LIMIT_BYTES_MIN)),
        };
        let others = load.clients.div_ceil(shards) * CLIENT_BYTES + SNAPSHOT_BYTES;
        let overhead = stream + others + SYSTEM_BYTES;
        let limit = |node: u64| {
            let budget = node.saturating_sub(SYSTEM_BYTES) / 100 * BUDGET_PERCENT;
            budget.min(node.saturating_sub(overhead) / (100 + FRAGMENTATION_PERCENT) * 100)
        };
        let needed = (data / FILLED_PERCENT * 100).max(MAXMEMORY_BYTES_MIN);
        let mut sizes = std::iter::successors(Some(NODE_BYTES_MIN), |size| size.checked_mul(2));
        let node = sizes.find(|size| limit(*size) >= needed).unwrap_or(u64::MAX);
        Sizing {
            shards,
            is_cluster: load.shards > 0 || shards > 1,
            data,
            fragmentation: data / 100 * FRAGMENTATION_PERCENT,
            stream,
            backlog,
            others,
            system: SYSTEM_BYTES,
            node,
            maxmemory: limit(node) >> 20 << 20,
            cores: (traffic(load.ops) * REQUEST_US).div_ceil(1_000_000).max(1),
            network: traffic(load.client_rate) + write_rate.unwrap_or(0) * load.replicas,
            write_rate,
            sync_s,
        }
    }
}

/// The memory and disk space that a node needs with tiered storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tiering {
    /// The memory that can move to disk, on all primaries together.
    pub(crate) offloadable: u64,
    /// The number of primaries.
    pub(crate) shards: u64,
    /// The `maxmemory` at which [`HOT_PERCENT`] of the offloadable values are in memory.
    pub(crate) maxmemory: u64,
    /// The size for `storage-provider`. It holds two copies during a full sync, and dead records.
    pub(crate) disk: u64,
}

impl Tiering {
    pub(crate) fn of(load: &Load) -> Option<Tiering> {
        let offloadable = load.offloadable?.min(load.data);
        let resident = load.data - offloadable + offloadable / 100 * HOT_PERCENT;
        // Offloading starts at 90% of `maxmemory`.
        let memory = resident / 9 * 10;
        // The process needs 1.25 times `maxmemory`.
        let needed = memory.div_ceil((load.node_max.saturating_sub(SYSTEM_BYTES) / 5 * 4).max(1));
        let current = load.shards.max(1);
        let shards = if needed > current { needed.max(CLUSTER_SHARDS_MIN) } else { current };
        Some(Tiering {
            offloadable,
            shards,
            maxmemory: (memory / shards).max(MAXMEMORY_BYTES_MIN).next_multiple_of(1 << 20),
            disk: (offloadable / shards / 2 * 5).next_multiple_of(1 << 30),
        })
    }
}

/// The rule-of-thumb sizing for a single node that holds all data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RuleOfThumb {
    /// 20% of the data size.
    pub(crate) buffers: u64,
    pub(crate) system: u64,
    /// The total memory, rounded up to a power of two.
    pub(crate) node: u64,
    /// 75% of the node's memory.
    pub(crate) maxmemory: u64,
    /// One core per 100,000 requests per second.
    pub(crate) cores: u64,
    pub(crate) network: u64,
}

impl RuleOfThumb {
    pub(crate) fn of(load: &Load) -> RuleOfThumb {
        let buffers = load.data / 5;
        let node = (load.data + buffers + SYSTEM_BYTES).next_power_of_two();
        RuleOfThumb {
            buffers,
            system: SYSTEM_BYTES,
            node,
            maxmemory: node / 4 * 3,
            cores: load.ops.div_ceil(100_000).max(1),
            network: load.client_rate + load.write_rate.unwrap_or(0) * load.replicas,
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    const GB: u64 = 1 << 30;

    /// Returns a load of 20 GB and 100,000 requests per second of 1000 bytes each, half of them writes.
    pub(crate) fn example() -> Load {
        Load {
            data: 20 * GB,
            keys: 0,
            ops: 100_000,
            client_rate: 100_000_000,
            write_rate: Some(50_000_000),
            backlog_min: 2000,
            clients: 1000,
            replicas: 1,
            node_max: 128 * GB,
            outage_s: 60,
            sync_rate: 200_000_000,
            ..Load::default()
        }
    }

    #[test]
    fn standard_example_matches_the_rule_of_thumb() {
        let rule = RuleOfThumb::of(&example());
        let expected = RuleOfThumb {
            buffers: 4 * GB,
            system: 2 * GB,
            node: 32 * GB,
            maxmemory: 24 * GB,
            cores: 1,
            network: 150_000_000,
        };
        assert_eq!(rule, expected);
        let sizing = Sizing::of(&example()).unwrap();
        assert_eq!((sizing.shards, sizing.node, sizing.cores), (1, 32 * GB, 1));
        assert_eq!(sizing.network, rule.network);
        // Transferring 20 GB at 200 MB/s takes 108 s, during which 5 GB are written.
        assert_eq!((sizing.sync_s, sizing.stream), (108, 5_400_000_000));
        assert!((21 * GB..23 * GB).contains(&sizing.maxmemory), "{sizing:?}");
    }

    #[test]
    fn data_larger_than_a_host_is_sharded() {
        let load = Load { data: 500 * GB, ..example() };
        let sizing = Sizing::of(&load).unwrap();
        assert!(sizing.shards > 4 && sizing.node <= load.node_max, "{sizing:?}");
        let fewer = Sizing::with(&load, sizing.shards - 1);
        assert!(fewer.node > load.node_max, "{fewer:?}");
        assert!(Sizing::of(&Load { node_max: GB, ..load }).is_err());
    }

    #[test]
    fn replication_buffers_are_never_below_the_defaults() {
        const MB: u64 = 1 << 20;
        for (data, write_rate, backlog_min, expected) in [
            (20 * GB, None, 0, (4 * GB, 4 * GB)),
            (10 * MB, None, 0, (64 * MB, 256 * MB)),
            (20 * GB, Some(0), 0, (64 * MB, 256 * MB)),
            (GB, Some(5_000), 0, (64 * MB, 256 * MB)),
            (GB, Some(2 * MB), 0, (120 * MB, 256 * MB)),
            (GB, Some(5_000), 600 * MB, (600 * MB, 600 * MB)),
        ] {
            let load = Load { data, write_rate, backlog_min, ..example() };
            let sizing = Sizing::of(&load).unwrap();
            assert_eq!((sizing.backlog, sizing.stream), expected, "{load:?}");
        }
    }

    #[test]
    fn a_cluster_is_sized_for_its_largest_shard() {
        let sizing = Sizing::of(&Load { shards: 4, data_skew_percent: 100, ..example() }).unwrap();
        assert_eq!((sizing.shards, sizing.data), (4, 10 * GB));
        // Two shards would hold the data but could not fail over.
        assert_eq!(Sizing::of(&Load { data: 120 * GB, ..example() }).unwrap().shards, 3);
    }

    #[test]
    fn standalone_server_needs_no_replication_buffers() {
        let sizing = Sizing::of(&Load { replicas: 0, ..example() }).unwrap();
        assert_eq!((sizing.stream, sizing.network), (0, 100_000_000));
    }
}
