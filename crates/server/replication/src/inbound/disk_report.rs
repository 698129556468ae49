//! Reports the health of this replica's disk to its primary (`psync::disk`).

use base::Millis;
use conf::NoFailover;
use engine::Node;
use engine::services::ClusterService;
use psync::Replica;
use psync::disk::{DiskReport, DiskStatus};

/// The minimum interval between reports. An idle link sends one with each periodic acknowledgment.
const PERIOD: Millis = Millis(200);

/// The schedule of the reports.
#[derive(Default)]
pub(super) struct DiskReporter {
    due_at: Millis,
}

impl DiskReporter {
    /// Sends a report if one is due.
    pub(super) fn poll(&mut self, node: &Node, machine: &mut Replica, now: Millis) {
        if now < self.due_at || !machine.is_link_up() {
            return;
        }
        self.due_at = now + PERIOD;
        let health = node.persistence().disk_health();
        machine.report_disk(can_take_over(node, now).then(|| DiskReport {
            latency: health.latency(now),
            is_measured: health.is_measured(now),
            cluster_node: node.services().cluster().map(ClusterService::node_id),
        }));
    }
}

fn can_take_over(node: &Node, now: Millis) -> bool {
    let settings = node.settings();
    let is_permitted = if node.role().is_lossless() {
        node.role().is_voter()
    } else if node.services().cluster().is_some() {
        settings.cluster_replica_no_failover.get() != NoFailover::Yes
    } else {
        settings.replica_priority.get() != 0
    };
    // After a full sync, the disk has yet to show that it has space for the data.
    let awaits_aof =
        settings.appendonly.get() && node.persistence().append_only().durable().is_none();
    is_permitted
        && !awaits_aof
        && !node.data().failure().has_failed()
        && node.disk_status(now) != DiskStatus::Failing
}
