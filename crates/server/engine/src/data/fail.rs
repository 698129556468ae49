//! Enters and leaves the failed state, which [`super::failure`] describes.

use crate::args::Request;
use crate::node::Node;
use crate::telemetry::access_flags;
use keyspace::Exclusive;

impl Node {
    /// Marks the node as failed: its dataset may be inconsistent or differ from its replication history. May be called
    /// with shards locked.
    pub fn fail(&self, reason: &str) {
        let is_replica = self.role().is_replica();
        let is_first = self.data().failure().enter(reason, || {
            // Writes are paused before the failure is visible, so that they wait for a switchover instead of failing.
            if !is_replica {
                self.pause_for_failure();
            }
        });
        self.derive_gates();
        self.role().replication().wake();
        if !is_first {
            return;
        }
        let consequence = if is_replica {
            "a full sync will replace it"
        } else {
            "writes are disabled until a replica has taken over. If there is no replica, restart to reload from disk, or send REPLICAOF \
             NO ONE to continue with the current dataset"
        };
        tracing::error!("{reason}: the dataset may be inconsistent; {consequence}");
    }

    /// Starts a time in which a replica has no keys, because it loads a dataset that needs their memory. It counts as loading and as failed.
    pub fn begin_reload(&self, _exclusive: &Exclusive<'_>) {
        self.data().failure().enter("The dataset is being replaced", || {});
        self.set_loading(true);
    }

    /// Clears the failure because the dataset has been replaced.
    pub fn end_failure(&self, exclusive: &Exclusive<'_>) {
        self.data().failure().clear();
        end_write_pause(self, exclusive);
    }

    /// Makes the next write that names `key` panic after its change, before the change is logged.
    pub fn panic_on_change(&self, key: &[u8]) {
        self.debug().set_panic_key(key);
        self.telemetry().access_flags().set(access_flags::PANICS, true);
    }

    #[cold]
    pub(crate) fn panic_if_requested(&self, request: Request<'_>) {
        if self.debug().take_panic_key(&request.arguments()) {
            self.telemetry().access_flags().set(access_flags::PANICS, false);
            panic!("DEBUG PANIC-ON-CHANGE");
        }
    }
}

/// Ends the write pause that a failure starts, unless a switchover needs it. Writes are then accepted or rejected.
pub(crate) fn end_write_pause(node: &Node, exclusive: &Exclusive<'_>) {
    let is_under_way = node.role().replication().state().failover.is_under_way();
    node.pause_for_failover(exclusive, is_under_way);
    node.connections().loops().wake();
}
