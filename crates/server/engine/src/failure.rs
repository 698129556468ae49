//! The failed state, which a node enters when a panic may have left the dataset inconsistent.
//!
//! ```text
//!                  replica --------------------------------------+
//!                /                                               v
//!     healthy --> failed                                        requests a full sync --> healthy
//!                \                                               ^
//!                  primary --> switches over to a replica -------+
//!                     |                                          |
//!                     +--> resigns: no replica could take over --+ Sentinel promotes another node
//!                     |
//!                     +--> no other copy exists, or a user accepts this one: new history --> healthy
//! ```
//!
//! A failed node continues to serve reads. Invariants:
//! - [`Node::fail`] is the only way to enter the state. It ends when the dataset is replaced ([`Node::end_failure`]) or
//!   accepted ([`crate::recovery::accept`]).
//! - A failed primary starts no writes, neither for clients nor on its own (key expiration).
//! - Its dataset is not part of the replication history. It creates no snapshots for replicas or the append-only file,
//!   and a saved snapshot has no replication ID. A node that loads it, or replicates from this node, needs a full sync.

use crate::args::Request;
use crate::node::Node;
use crate::observer_flags;
use base::lock::{Mutex, Rank};
use keyspace::Exclusive;
use std::cell::Cell;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The failure state of a node.
#[derive(Debug)]
pub struct Failure {
    /// The first reason for the failure.
    reason: Mutex<Option<String>>,
    /// The node has failed.
    has_failed: AtomicBool,
    /// A switchover to a replica has been attempted.
    pub(crate) has_tried: AtomicBool,
    /// Panics caught in commands, including read-only commands.
    pub panics: AtomicU64,
    /// The key set by `DEBUG PANIC-ON-CHANGE`.
    panics_on: Mutex<Option<Vec<u8>>>,
}

impl Failure {
    pub(crate) fn none() -> Failure {
        Failure {
            reason: Mutex::new(Rank::Leaf, None),
            has_failed: AtomicBool::new(false),
            has_tried: AtomicBool::new(false),
            panics: AtomicU64::new(0),
            panics_on: Mutex::new(Rank::Leaf, None),
        }
    }

    /// Returns whether the node has failed. Costs one load.
    pub fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::Acquire)
    }

    /// Returns the one-line reason for the failure.
    pub fn reason(&self) -> Option<String> {
        self.reason.lock().clone()
    }

    /// Returns whether a switchover was attempted. If the node is still the primary, no replica could take over.
    pub(crate) fn has_resigned(&self) -> bool {
        self.has_tried.load(Ordering::Acquire)
    }
}

impl Node {
    /// Marks the node as failed: its dataset may be inconsistent or differ from its replication history. May be called
    /// with shards locked.
    pub fn fail(&self, reason: &str) {
        let mut known = self.failure.reason.lock();
        let is_first = known.is_none();
        known.get_or_insert_with(|| reason.to_owned());
        drop(known);
        let is_replica = self.replication.is_replica();
        if is_first && !is_replica {
            // Pause writes until it is clear whether a replica can take over.
            self.pause.begin_failover();
        }
        self.failure.has_failed.store(true, Ordering::Release);
        self.refresh();
        self.replication.wake();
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
        *self.failure.reason.lock() = None;
        self.failure.has_failed.store(false, Ordering::Release);
        self.failure.has_tried.store(false, Ordering::Release);
        end_write_pause(self, exclusive);
    }

    /// Makes the next write that names `key` panic after its change, before the change is logged.
    pub fn panic_on_change(&self, key: &[u8]) {
        *self.failure.panics_on.lock() = Some(key.to_owned());
        self.observers.set(observer_flags::PANICS, true);
    }

    #[cold]
    pub(crate) fn panic_if_requested(&self, request: Request<'_>) {
        let is_named = |key: &mut Vec<u8>| request.words().contains(&key.as_slice());
        if self.failure.panics_on.lock().take_if(is_named).is_some() {
            self.observers.set(observer_flags::PANICS, false);
            panic!("DEBUG PANIC-ON-CHANGE");
        }
    }
}

/// Ends the write pause that a failure starts, unless a switchover needs it. Writes are then accepted or rejected.
pub(crate) fn end_write_pause(node: &Node, _exclusive: &Exclusive<'_>) {
    if !node.replication.state().failover.is_under_way() {
        node.pause.end_failover();
    }
    node.refresh();
    node.wake_loops();
}

/// A guard for an operation that must not be interrupted. On a panic, it marks the node as failed before the shards are
/// unlocked, so that no write builds on a partial change.
pub(crate) struct PanicGuard<'a> {
    node: &'a Node,
    /// The name of the operation.
    name: &'a str,
    /// The operation may have started to change data.
    pub(crate) changes: Cell<bool>,
}

impl<'a> PanicGuard<'a> {
    #[inline]
    pub(crate) fn new(node: &'a Node, name: &'a str, changes: bool) -> PanicGuard<'a> {
        PanicGuard { node, name, changes: Cell::new(changes) }
    }
}

impl Drop for PanicGuard<'_> {
    #[inline]
    fn drop(&mut self) {
        if std::thread::panicking() && self.changes.get() {
            self.node.fail(&format!("{} panicked", self.name));
        }
    }
}
