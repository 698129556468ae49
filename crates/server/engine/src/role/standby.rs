//! The state of a node in active-passive replication between regions. `passive` changes it.

use base::lock::{Mutex, MutexGuard, Rank};
use base::{Millis, RunId};
use standby::{ActivePassiveState, Claims, Progress};
use std::sync::atomic::{AtomicBool, Ordering};

/// The state that the mutex protects.
#[derive(Debug, Default)]
pub struct Status {
    /// The durable state.
    pub state: ActivePassiveState,
    /// The region is fenced, but that could not be saved.
    pub(super) is_unsaved: bool,
    /// The only replication history that a full sync from the source may install.
    pub approved: Option<RunId>,
    /// The samples of the source's offset.
    pub progress: Progress,
    /// The slots to claim.
    pub claims: Claims,
    /// At the last query, the source was passive, and this node had its last write and its slots.
    pub is_drained: bool,
    /// The reason why there is no source.
    pub error: Option<String>,
    /// The time since which the stream waits for another shard to claim slots. Clearing it ends the wait.
    pub held_since: Option<Millis>,
}

/// The node's state in active-passive replication.
#[derive(Debug)]
pub struct Standby {
    status: Mutex<Status>,
    is_regional: AtomicBool,
}

impl Default for Standby {
    fn default() -> Standby {
        Standby {
            status: Mutex::new(Rank::Leaf, Status::default()),
            is_regional: AtomicBool::new(false),
        }
    }
}

impl Standby {
    /// Locks and returns the status.
    pub fn status(&self) -> MutexGuard<'_, Status> {
        self.status.lock()
    }

    /// Returns a copy of the region state.
    pub fn state(&self) -> ActivePassiveState {
        self.status().state.clone()
    }

    /// Returns whether the node takes part in replication between regions.
    pub fn is_regional(&self) -> bool {
        self.is_regional.load(Ordering::Acquire)
    }

    pub(super) fn set(&self, state: ActivePassiveState) {
        let mut status = self.status();
        self.is_regional.store(state.is_regional(), Ordering::Release);
        if status.state.is_passive != state.is_passive {
            *status = Status::default();
        }
        status.state = state;
    }
}
