//! Makes a primary give up its role when a replica has a far better disk (`psync::disk`). Each mode uses its ordinary
//! switchover, so no acknowledged write is lost.
//!
//! | Mode | Slow disk | Stalled or failing disk |
//! |---|---|---|
//! | Sentinel | INFO names the successor, and a sentinel sends FAILOVER | PING fails, and the elected sentinel sends FAILOVER |
//! | Cluster | Manual failover | Manual failover, without this node's vote |
//! | Lossless | Switchover | A switchover could not commit, so `quorum` steps down |

use base::{HostPort, Millis, Offset};
use engine::Node;
use engine::persistence::disk_health::Successor;
use engine::services::LosslessRequest;
use psync::Primary;
use psync::disk::{DiskComparison, DiskStatus};
use psync::primary::{ReplicaRow, ReplicaState};

/// The interval between comparisons.
const PERIOD: Millis = Millis(250);
/// The time within which a successor must acknowledge a write.
const LAG_MAX: Millis = Millis(2_000);
/// The delay after a switchover attempt because of a slow disk. Each attempt pauses writes.
const RETRY: Millis = Millis(60_000);
/// The minimum duration of a slow disk in lossless mode, in election timeouts.
const ELECTION_TIMEOUTS_MIN: u64 = 5;

/// The state of the comparison between this node's disk and those of its replicas.
#[derive(Default)]
pub(super) struct DiskFailover {
    comparison: DiskComparison,
    status: DiskStatus,
    checked_at: Millis,
    /// The end of the log at `marked_at`.
    mark: Offset,
    marked_at: Millis,
    /// The previous mark, which a successor must have acknowledged.
    required: Offset,
    /// The last time at which a slow disk had a successor.
    yielded_at: Option<Millis>,
    retry_at: Millis,
}

impl DiskFailover {
    /// Returns the time of the next comparison, unless the disk is healthy.
    pub(super) fn poll_timeout(&self) -> Option<Millis> {
        (self.status != DiskStatus::Healthy).then(|| self.checked_at + PERIOD)
    }

    /// Compares the disks if that is due, and acts on the result.
    pub(super) fn poll(&mut self, node: &Node, machine: &mut Primary, now: Millis) {
        if now < self.checked_at + PERIOD {
            return;
        }
        self.checked_at = now;
        self.status = node.disk_status(now);
        if now.since(self.marked_at) >= LAG_MAX {
            self.required = std::mem::replace(&mut self.mark, node.role().log().end());
            self.marked_at = now;
        }
        let health = node.persistence().disk_health();
        let had_successor = health.successor().is_some();
        if node.role().is_replica() {
            // The node was demoted soon after its slow disk had a successor, so the disk was probably the cause.
            if self.yielded_at.take().is_some_and(|at| now.since(at) < RETRY) {
                health.distrust(now);
            }
        } else if had_successor && node.role().pause().is_failing_over() {
            // A sentinel has started the switchover.
            self.retry_at = now + RETRY;
        }
        let target = self.find_target(node, machine, now);
        let successor = target.as_ref().map(|row| Successor {
            address: HostPort::new(row.ip.clone(), row.port),
            better_for: self.comparison.credit(row.id),
        });
        health.set_successor(self.status, successor);
        let Some(target) = target else { return };
        self.yielded_at = (self.status == DiskStatus::Slow).then_some(now);
        if start_switchover(node, machine, &target) {
            self.comparison = DiskComparison::default();
            self.retry_at = now + RETRY;
        }
        if !had_successor {
            tracing::warn!(
                "The disk of this primary is {}; replica {}:{} has a better disk and should take over \
                 (disk-failover-timeout)",
                self.status.as_str(),
                target.ip,
                target.port
            );
        }
    }

    /// Returns whether the state of the disk is a reason to look for a successor.
    fn is_impaired(&self, node: &Node, now: Millis) -> bool {
        match self.status {
            DiskStatus::Healthy => false,
            // A snapshot would slow down the disk of any primary.
            DiskStatus::Slow => {
                now >= self.retry_at
                    && !node.persistence().saves().is_running()
                    && !node.persistence().append_only().status().is_rewriting()
            }
            // In lossless mode, a switchover could not commit on such a disk, and the primary steps down instead.
            DiskStatus::Stalled | DiskStatus::Failing => !node.role().is_lossless(),
        }
    }

    fn find_target(
        &mut self,
        node: &Node,
        machine: &mut Primary,
        now: Millis,
    ) -> Option<ReplicaRow> {
        let is_enabled = node.settings().disk_failover_timeout.get() > 0;
        if !is_enabled || node.role().is_replica() || !self.is_impaired(node, now) {
            self.comparison = DiskComparison::default();
            return None;
        }
        let latency = node.persistence().disk_health().latency(now);
        let mut rows = machine.rows(now);
        rows.retain(|row| {
            row.state == ReplicaState::Online
                && row.lag <= LAG_MAX
                && row.offset >= self.required
                && machine
                    .disk_of(row.id)
                    .is_some_and(|disk| disk.is_better_than(self.status, latency))
        });
        if self.status == DiskStatus::Stalled && !rows.is_empty() {
            // All writers may be waiting. The request enters the AOF of the replicas, which shows if their disks stall too.
            machine.request_acks();
        }
        self.comparison.update(now, &rows.iter().map(|row| row.id).collect::<Vec<_>>());
        rows.retain(|row| self.comparison.credit(row.id) >= timeout(node));
        if node.role().is_lossless() {
            let marker = node.role().lossless().records().marker?;
            rows.retain(|row| row.peer.voter.is_some_and(|id| marker.voter(id).is_some()));
            // Commits become faster only with a majority of fast disks.
            if rows.len() <= marker.voters.len() / 2 {
                return None;
            }
        } else if let Some(cluster) = node.services().cluster()
            && !cluster.is_replaceable(self.status == DiskStatus::Slow)
        {
            return None;
        }
        rows.into_iter().max_by_key(|row| self.comparison.credit(row.id))
    }
}

/// Returns how long a replica's disk must be better. A bad disk is tolerated for at least as long as an unresponsive
/// primary; sentinels apply their own timeout.
fn timeout(node: &Node) -> Millis {
    let settings = node.settings();
    let of_mode = if node.role().is_lossless() {
        settings.lossless_election_timeout.count().saturating_mul(ELECTION_TIMEOUTS_MIN)
    } else if node.services().cluster().is_some() {
        settings.cluster_node_timeout.count()
    } else {
        0
    };
    Millis(settings.disk_failover_timeout.count().max(of_mode))
}

/// Starts a switchover to `target`. Returns false if that is left to the sentinels.
fn start_switchover(node: &Node, machine: &Primary, target: &ReplicaRow) -> bool {
    if let Some(lossless) = node.services().lossless().filter(|_| node.role().is_lossless()) {
        let marker = node.role().lossless().records().marker;
        let target =
            marker.and_then(|marker| Some(marker.voter(target.peer.voter?)?.address.clone()));
        lossless.submit(LosslessRequest::Switchover { target, timeout: None }, None);
        true
    } else if let Some(cluster) = node.services().cluster()
        && let Some(id) = machine.disk_of(target.id).and_then(|disk| disk.cluster_node)
    {
        cluster.switch_over_to(id);
        true
    } else {
        false
    }
}
