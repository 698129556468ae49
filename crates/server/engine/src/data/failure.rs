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
//! - [`crate::Node::fail`] and [`crate::Node::begin_reload`] enter the state. It ends when the dataset is replaced (`Node::end_failure`) or
//!   accepted ([`crate::data::recovery::accept`]).
//! - A failed primary starts no writes, neither for clients nor on its own (key expiration).
//! - Its dataset is not part of the replication history. It creates no snapshots for replicas or the append-only file,
//!   and a saved snapshot has no replication ID. A node that loads it, or replicates from this node, needs a full sync.

use crate::telemetry::counter::Counter;
use base::lock::{Mutex, Rank};
use std::sync::atomic::{AtomicBool, Ordering};

/// The failure state of a node.
#[derive(Debug)]
pub struct Failure {
    /// The first reason for the failure.
    reason: Mutex<Option<String>>,
    /// The node has failed.
    ///
    /// The first failure stores this with `Release` after the reason and the write pause, so that a thread whose
    /// `Acquire` load reads that store sees both.
    has_failed: AtomicBool,
    /// A switchover to a replica has been attempted.
    has_tried: AtomicBool,
    /// Panics caught in commands, including read-only commands.
    pub panics: Counter,
}

impl Failure {
    pub(crate) fn none() -> Failure {
        Failure {
            reason: Mutex::new(Rank::Leaf, None),
            has_failed: AtomicBool::new(false),
            has_tried: AtomicBool::new(false),
            panics: Counter::default(),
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

    /// Records that a switchover has started.
    pub(super) fn resign(&self) {
        self.has_tried.store(true, Ordering::Release);
    }

    /// Enters the failed state, and returns whether this is the first failure. In that case, `prepare` runs before this
    /// thread publishes the state.
    pub(super) fn enter(&self, reason: &str, prepare: impl FnOnce()) -> bool {
        let mut known = self.reason.lock();
        let is_first = known.is_none();
        known.get_or_insert_with(|| reason.to_owned());
        drop(known);
        if is_first {
            prepare();
        }
        self.has_failed.store(true, Ordering::Release);
        is_first
    }

    /// Leaves the failed state.
    pub(super) fn clear(&self) {
        *self.reason.lock() = None;
        self.has_failed.store(false, Ordering::Release);
        self.has_tried.store(false, Ordering::Release);
    }
}
