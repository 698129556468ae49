//! The data that INFO fields are computed from. It is read at most once per INFO, and only if a section needs it.

use super::cpu::Times;
use super::process::ProcessMemory;
use base::{Millis, RunId};
use engine::Node;
use engine::connections::client::registry::Clients;
use engine::data::survey::Summary;
use engine::role::replication::{Link, ReplicaRow};
use engine::services::ClusterService;
use engine::telemetry::counter::Counter;
use keyspace::{DbId, KeyCounts};
use psync::history::History;
use std::cell::OnceCell;
use std::sync::Arc;

/// A lazily collected view of the node's state for one INFO reply.
pub(in crate::server) struct InfoContext<'a> {
    pub(in crate::server) node: &'a Node,
    /// The current monotonic time.
    pub(in crate::server) now: Millis,
    /// The client is one of the endpoint, to which the deployment appears as a single primary.
    pub(in crate::server) is_endpoint: bool,
    /// The reply is merged with those of the other shards.
    pub(in crate::server) is_part: bool,
    /// The client has requested `keysizes` by name, which justifies a scan of all keys.
    pub(super) scans_keys: bool,
    key_counts: OnceCell<Vec<(DbId, KeyCounts)>>,
    summary: OnceCell<Arc<Summary>>,
    memory: OnceCell<Memory>,
    replication: OnceCell<ReplicationFacts>,
    times: OnceCell<Times>,
}

/// The memory of the process, in bytes.
pub(in crate::server) struct Memory {
    pub(in crate::server) used: u64,
    /// The part of `used` that does not count toward eviction.
    pub(in crate::server) not_counted: u64,
    pub(in crate::server) peak: u64,
    pub(in crate::server) rss: u64,
    /// The part of `rss` that is not the pages of files.
    pub(in crate::server) anonymous: u64,
    pub(in crate::server) active: u64,
    pub(in crate::server) resident: u64,
    pub(in crate::server) total_system: u64,
    /// The memory of connections, excluding replicas, which read from the replication log.
    pub(in crate::server) clients: u64,
    /// The replication log and the output buffers of replicas.
    pub(in crate::server) log: u64,
    /// The part of `log` beyond the backlog, which is retained for slow replicas.
    pub(in crate::server) replicas: u64,
}

/// The node's replication state.
pub(in crate::server) struct ReplicationFacts {
    pub(in crate::server) primary: Option<(String, u16)>,
    pub(in crate::server) history: History,
    pub(in crate::server) link: Link,
    pub(in crate::server) replicas: Vec<ReplicaRow>,
    pub(in crate::server) good_replicas: usize,
    pub(in crate::server) snapshots: usize,
    pub(in crate::server) awaited_replicas: usize,
    pub(in crate::server) failover: &'static str,
    pub(in crate::server) epoch: u64,
    pub(in crate::server) group: RunId,
}

impl<'a> InfoContext<'a> {
    pub(in crate::server) fn new(node: &'a Node) -> InfoContext<'a> {
        InfoContext {
            node,
            now: base::clock::monotonic(),
            is_endpoint: false,
            is_part: false,
            scans_keys: false,
            key_counts: OnceCell::new(),
            summary: OnceCell::new(),
            memory: OnceCell::new(),
            replication: OnceCell::new(),
            times: OnceCell::new(),
        }
    }

    /// Returns the number of cluster bus connections and their memory usage in bytes.
    pub(in crate::server) fn cluster_links(&self) -> (usize, usize) {
        self.node.services().cluster().map_or((0, 0), ClusterService::links)
    }

    pub(super) fn key_counts(&self) -> &[(DbId, KeyCounts)] {
        let keyspace = self.node.data().keyspace();
        self.key_counts
            .get_or_init(|| keyspace.census_unless(|| self.node.has_slow_command()).dbs().collect())
    }

    pub(super) fn summary(&self) -> &Summary {
        self.summary.get_or_init(|| {
            if self.scans_keys {
                return self.node.data().current_summary();
            }
            self.node.data().summary(self.key_counts().iter().map(|(_, counts)| counts.keys).sum())
        })
    }

    pub(super) fn times(&self) -> &Times {
        self.times.get_or_init(Times::read)
    }

    pub(in crate::server) fn memory(&self) -> &Memory {
        self.memory.get_or_init(|| {
            let clients = self.clients().memory() as u64;
            let ProcessMemory { used, not_counted, rss, anonymous, active, resident, total_system } =
                ProcessMemory::current(self.node, clients);
            let peak = self.node.telemetry().stats().record_memory(used);
            let log = self.node.role().log().memory() as u64;
            let backlog = self.node.role().log().backlog().map_or(0, |window| window.capacity);
            let replicas = self.node.role().log().lag_bytes().saturating_sub(backlog).min(log);
            let buffers = self.node.role().replication().output_buffer_bytes() as u64;
            Memory {
                used,
                not_counted,
                peak,
                rss,
                anonymous,
                active,
                resident,
                total_system,
                clients,
                log: log + buffers,
                replicas: replicas + buffers,
            }
        })
    }

    pub(in crate::server) fn replication(&self) -> &ReplicationFacts {
        self.replication.get_or_init(|| {
            let state = self.node.role().replication().state();
            ReplicationFacts {
                primary: self.node.role().local().reported_primary(),
                history: state.history(),
                link: state.link.clone(),
                replicas: state.replicas.clone(),
                good_replicas: self.node.role().replication().good_replicas(),
                snapshots: state.snapshots,
                awaited_replicas: state.awaited_replicas,
                failover: state.failover.name(),
                epoch: state.epoch(),
                group: state.group(),
            }
        })
    }

    pub(in crate::server) fn clients(&self) -> &Clients {
        self.node.connections().clients()
    }

    /// Returns the uptime in seconds.
    pub(in crate::server) fn uptime_s(&self) -> u64 {
        self.now.since(self.node.process().started()).0 / 1000
    }
}

/// Formats a counter's value.
pub(in crate::server) fn count(counter: &Counter) -> String {
    counter.get().to_string()
}

/// Formats a human-readable size as Redis does: two decimals and a unit suffix.
pub(in crate::server) fn human(bytes: u64) -> String {
    const UNITS: [(u64, char); 4] =
        [(1 << 40, 'T'), (1 << 30, 'G'), (1 << 20, 'M'), (1 << 10, 'K')];
    match UNITS.iter().find(|(size, _)| bytes >= *size) {
        Some(&(size, letter)) => format!("{:.2}{letter}", ratio(bytes, size)),
        None => format!("{bytes}B"),
    }
}

/// Returns `part / whole`, or 0 if `whole` is 0.
#[allow(clippy::cast_precision_loss, reason = "shown with two decimals")]
pub(in crate::server) fn ratio(part: u64, whole: u64) -> f64 {
    if whole == 0 { 0.0 } else { part as f64 / whole as f64 }
}

/// Formats a boolean as 1 or 0.
pub(in crate::server) fn flag(holds: bool) -> String {
    u8::from(holds).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn human_readable_sizes() {
        let rows = [
            (0, "0B"),
            (1023, "1023B"),
            (1024, "1.00K"),
            (916_376, "894.90K"),
            (6_815_744, "6.50M"),
            (25_276_514_304, "23.54G"),
            (1 << 40, "1.00T"),
        ];
        for (bytes, expected) in rows {
            assert_eq!(human(bytes), expected);
        }
    }
}
