//! Enters and leaves the failed state, which [`super::failure`] describes.

use crate::args::Request;
use crate::node::Node;
use crate::telemetry::access_flags;
use keyspace::Exclusive;
use std::sync::atomic::Ordering;

impl Node {
    /// Marks the node as failed: its dataset may be inconsistent or differ from its replication history. May be called
    /// with shards locked.
    pub fn fail(&self, reason: &str) {
        let mut known = self.data().failure.reason.lock();
        let is_first = known.is_none();
        known.get_or_insert_with(|| reason.to_owned());
        drop(known);
        let is_replica = self.role().replication.is_replica();
        if is_first && !is_replica {
            // Pause writes until it is clear whether a replica can take over.
            self.role().pause.begin_failover();
        }
        self.data().failure.has_failed.store(true, Ordering::Release);
        self.refresh();
        self.role().replication.wake();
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

    /// Clears the failure because the dataset has been replaced.
    pub fn end_failure(&self, exclusive: &Exclusive<'_>) {
        *self.data().failure.reason.lock() = None;
        self.data().failure.has_failed.store(false, Ordering::Release);
        self.data().failure.has_tried.store(false, Ordering::Release);
        end_write_pause(self, exclusive);
    }

    /// Makes the next write that names `key` panic after its change, before the change is logged.
    pub fn panic_on_change(&self, key: &[u8]) {
        *self.data().failure.panics_on.lock() = Some(key.to_owned());
        self.telemetry().access_flags.set(access_flags::PANICS, true);
    }

    #[cold]
    pub(crate) fn panic_if_requested(&self, request: Request<'_>) {
        let is_named = |key: &mut Vec<u8>| request.arguments().contains(&key.as_slice());
        if self.data().failure.panics_on.lock().take_if(is_named).is_some() {
            self.telemetry().access_flags.set(access_flags::PANICS, false);
            panic!("DEBUG PANIC-ON-CHANGE");
        }
    }
}

/// Ends the write pause that a failure starts, unless a switchover needs it. Writes are then accepted or rejected.
pub(crate) fn end_write_pause(node: &Node, _exclusive: &Exclusive<'_>) {
    if !node.role().replication.state().failover.is_under_way() {
        node.role().pause.end_failover();
    }
    node.refresh();
    node.wake_loops();
}
