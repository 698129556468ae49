//! The node's role in its group: what it is, its replication log, and the mechanisms that hold back writes and replies.
//!
//! `state` defines the role, and `transition` changes it. `admission` derives the admission checks from it, and `policy`
//! everything else that other modules need. `ancestry` owns the history, the epoch and the group.

mod admission;
mod ancestry;
pub mod barrier;
pub mod failover;
pub mod fence;
pub(crate) mod last_writes;
pub mod lossless;
pub mod passive;
pub mod pause;
mod policy;
mod properties;
pub mod replication;
mod replies;
pub mod standby;
mod state;
mod transition;
mod voter;

pub use state::{Actor, LocalRole, RoleError};

use self::standby::Standby;
use barrier::Barrier;
use base::lock::{Mutex, Rank};
use base::{Offset, RunId};
use fence::Fence;
use lossless::Lossless;
use oplog::Log;
use pause::Pause;
use replication::Replication;
use state::{Control, Duty, State};
use std::sync::Arc;
use std::sync::atomic::{self, AtomicU8, AtomicU64, Ordering};

// The bits of the summary.
const REPLICA: u8 = 1;
const STANDBY: u8 = 1 << 1;
const PASSIVE: u8 = 1 << 2;
const CONVERTING: u8 = 1 << 3;
const UNGROUPED: u8 = 1 << 4;
const VOTER: u8 = 1 << 5;
const SWITCHING: u8 = 1 << 6;
const ELECTING: u8 = 1 << 7;

/// The role.
#[derive(Debug)]
pub struct Role {
    state: Mutex<State>,
    /// The state without its addresses, so that a query needs no lock and never sees half a transition.
    ///
    /// The `Release` store in `update` pairs with the `Acquire` load of each query. A thread that sees a new duty
    /// therefore also sees the log mode, the ceiling and the history that `leave_duty` has set for it.
    summary: AtomicU8,
    /// The monotonic time, in milliseconds, at which the last election started.
    election_since: AtomicU64,
    node_id: RunId,
    log: Arc<Log>,
    replication: Replication,
    fence: Arc<Fence>,
    barrier: Barrier,
    pause: Pause,
    standby: Standby,
    lossless: Lossless,
}

impl Role {
    /// Creates the role of a primary whose replication history starts with `replid`.
    pub(crate) fn new(node_id: RunId, replid: RunId, fence: Arc<Fence>) -> Role {
        Role {
            state: Mutex::new(Rank::Leaf, State::default()),
            summary: AtomicU8::new(0),
            election_since: AtomicU64::new(0),
            node_id,
            log: Log::new(Offset(0)),
            replication: Replication::new(replid),
            fence,
            barrier: Barrier::default(),
            pause: Pause::default(),
            standby: Standby::default(),
            lossless: Lossless::default(),
        }
    }

    /// Returns the permanent ID of the node.
    pub fn node_id(&self) -> RunId {
        self.node_id
    }

    /// Returns the identity that this node presents to other Redoubt nodes.
    pub fn identity(&self) -> psync::Identity {
        let state = self.replication.state();
        psync::Identity { group: state.group(), node: self.node_id, epoch: state.epoch() }
    }

    /// Returns the replication log.
    #[inline]
    pub fn log(&self) -> &Arc<Log> {
        &self.log
    }

    /// Returns the link, the replicas and the replication history.
    #[inline]
    pub fn replication(&self) -> &Replication {
        &self.replication
    }

    /// Returns the fence, which stops a primary that may have been replaced.
    #[inline]
    pub fn fence(&self) -> &Arc<Fence> {
        &self.fence
    }

    /// Returns the reply barrier.
    #[inline]
    pub fn barrier(&self) -> &Barrier {
        &self.barrier
    }

    /// Returns the pauses for `CLIENT PAUSE`, shutdown and switchover.
    #[inline]
    pub fn pause(&self) -> &Pause {
        &self.pause
    }

    /// Returns the state of active-passive replication between regions.
    pub fn standby(&self) -> &Standby {
        &self.standby
    }

    /// Returns the state of lossless mode.
    pub fn lossless(&self) -> &Lossless {
        &self.lossless
    }

    fn state(&self) -> State {
        self.state.lock().clone()
    }

    #[inline]
    fn summary(&self) -> u8 {
        self.summary.load(Ordering::Acquire)
    }

    #[inline]
    fn is_any(&self, bits: u8) -> bool {
        self.summary() & bits != 0
    }

    /// Replaces the state. Only `transition` calls this.
    fn update(
        &self,
        next: impl FnOnce(&State) -> Result<State, RoleError>,
    ) -> Result<(), RoleError> {
        let mut state = self.state.lock();
        *state = next(&state)?;
        let duty = match state.duty {
            Duty::Primary => 0,
            Duty::Replica(_) | Duty::Detached => REPLICA,
            Duty::Standby(_) => REPLICA | STANDBY,
        };
        let control = match state.control {
            Control::Asynchronous => 0,
            Control::Converting => CONVERTING,
            Control::Ungrouped => UNGROUPED,
            Control::Voters { is_switching: false, .. } => VOTER,
            Control::Voters { is_switching: true, .. } => VOTER | SWITCHING,
        };
        let region = if state.is_passive { PASSIVE } else { 0 };
        let election = if state.is_electing() { ELECTING } else { 0 };
        // Only the start of an election sets the time. It precedes the summary, because `awaits_election` would
        // otherwise combine the new election with the start of the previous one, and not wait.
        if election & !self.summary() != 0 {
            self.election_since.store(base::clock::monotonic().0, Ordering::Release);
        }
        // The state is still locked, so concurrent transitions publish their summaries in the order of their states.
        self.summary.store(duty | control | region | election, Ordering::Release);
        Ok(())
    }
}
