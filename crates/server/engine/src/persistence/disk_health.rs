//! The health of the node's disk, in every mode.
//!
//! The AOF writer records its operations, and `disk_status.rs` classifies them. The replicas thread compares that with
//! the reports of the replicas (`psync::disk`), and records the outcome. No function here accesses the disk.

use base::lock::{Mutex, Rank};
use base::{HostPort, Millis, clock};
pub use psync::disk::DiskStatus;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};

/// The duration from which an operation of a fast disk is stalled.
pub const STALL: Millis = Millis(2_000);
/// The duration of a stall after which a replica is not promoted, even with the newest data. Its promotion would hang.
const PROMOTABLE_STALL_MAX: Millis = Millis(30_000);
/// The idle time after which earlier syncs no longer describe the disk.
const SAMPLE_AGE_MAX: Millis = Millis(2_000);
/// How long a disk that was too slow for a primary is not trusted. The load of that role may have been the cause.
const DISTRUST: Millis = Millis(3_600_000);
/// The start time of an operation that is not running.
const IDLE: u64 = u64::MAX;

/// The measurements of the disk, and their consequences. Times are monotonic.
#[derive(Debug)]
pub struct DiskHealth {
    /// The start of the writer's current step. A sync can run concurrently.
    step_began: AtomicU64,
    sync_began: AtomicU64,
    /// A successor was found for a stalled or failing disk, which has not recovered since.
    is_abandoned: AtomicBool,
    state: Mutex<State>,
}

/// The replica that should replace this primary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Successor {
    /// The address that the replica announces.
    pub address: HostPort,
    /// The time for which its disk has been better.
    pub better_for: Millis,
}

#[derive(Debug, Default)]
struct State {
    /// The durations of the last two syncs.
    syncs: [Millis; 2],
    synced_at: Option<Millis>,
    successor: Option<Successor>,
    distrusted_until: Millis,
}

impl Default for DiskHealth {
    fn default() -> DiskHealth {
        DiskHealth {
            step_began: AtomicU64::new(IDLE),
            sync_began: AtomicU64::new(IDLE),
            is_abandoned: AtomicBool::new(false),
            state: Mutex::new(Rank::Leaf, State::default()),
        }
    }
}

impl DiskHealth {
    /// Records that the AOF writer has made progress, and starts a step that may block.
    pub fn begin_step(&self, now: Millis) {
        self.step_began.store(now.0, SeqCst);
    }

    /// Records that the AOF writer has completed its steps.
    pub fn end_steps(&self) {
        self.step_began.store(IDLE, SeqCst);
    }

    /// Records the start of a sync.
    pub fn begin_sync(&self, now: Millis) {
        self.sync_began.store(now.0, SeqCst);
    }

    /// Records the end of that sync, and returns its duration.
    pub fn end_sync(&self, now: Millis) -> Millis {
        let mut state = self.state.lock();
        let duration = now.since(Millis(self.sync_began.swap(IDLE, SeqCst)));
        state.syncs = [state.syncs[1], duration];
        state.synced_at = Some(now);
        duration
    }

    /// Returns the age of the oldest operation in progress, or 0. Takes no lock.
    pub fn busy_for(&self, now: Millis) -> Millis {
        now.since(Millis(self.step_began.load(SeqCst).min(self.sync_began.load(SeqCst))))
    }

    /// Returns the time that an operation currently takes at least.
    pub fn latency(&self, now: Millis) -> Millis {
        self.busy_for(now).max(self.sync_latency(now).unwrap_or_default())
    }

    /// Returns whether [`DiskHealth::latency`] predicts the latency that this node would have as the primary.
    pub fn is_measured(&self, now: Millis) -> bool {
        self.sync_latency(now).is_some() && self.state.lock().distrusted_until <= now
    }

    /// Records that this node has given up the primary role because its disk was slow.
    pub fn distrust(&self, now: Millis) {
        self.state.lock().distrusted_until = now + DISTRUST;
    }

    /// Returns whether the disk has been stalled for so long that the node must not be promoted.
    pub fn prevents_promotion(&self, now: Millis) -> bool {
        self.busy_for(now) > PROMOTABLE_STALL_MAX
    }

    /// Records the outcome of a comparison with the replicas.
    pub fn set_successor(&self, status: DiskStatus, successor: Option<Successor>) {
        let cannot_save = matches!(status, DiskStatus::Stalled | DiskStatus::Failing);
        // The successor disappears once it has taken over, but the disk stays abandoned until it recovers.
        let is_abandoned = cannot_save && (successor.is_some() || self.is_abandoned());
        self.is_abandoned.store(is_abandoned, SeqCst);
        self.state.lock().successor = successor;
    }

    /// Returns the replica that should replace this primary.
    pub fn successor(&self) -> Option<Successor> {
        self.state.lock().successor.clone()
    }

    /// Returns whether the node gives up or has given up the primary role for a disk that still cannot save.
    pub fn is_abandoned(&self) -> bool {
        self.is_abandoned.load(SeqCst)
    }

    /// Returns whether an abandoned disk is stalled. Threads that the switchover needs must then not access it.
    pub fn is_hung(&self) -> bool {
        self.is_abandoned() && self.is_stalled(clock::monotonic())
    }

    /// Returns the duration of recent syncs. A single outlier does not raise it.
    fn sync_latency(&self, now: Millis) -> Option<Millis> {
        let state = self.state.lock();
        // The operation in progress does not count as idle time, or a stall would discard the samples that it is
        // compared with.
        let idle_for = now.since(state.synced_at?).since(self.busy_for(now));
        (idle_for <= SAMPLE_AGE_MAX).then(|| state.syncs[0].min(state.syncs[1]))
    }

    /// Returns whether an operation takes much longer than the previous ones. A slow disk is thus not stalled in every sync.
    pub(super) fn is_stalled(&self, now: Millis) -> bool {
        self.busy_for(now) > STALL + self.sync_latency(now).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_does_not_hide_a_stalled_sync() {
        let health = DiskHealth::default();
        health.begin_sync(Millis(1_000));
        health.begin_step(Millis(1_100));
        health.end_steps();
        assert!(health.is_stalled(Millis(3_001)));
    }

    #[test]
    fn only_repeated_and_recent_syncs_count() {
        let health = DiskHealth::default();
        for (began, latency) in [(0, 0), (3_000, 3_000)] {
            health.begin_sync(Millis(began));
            health.end_sync(Millis(began + 3_000));
            assert_eq!(health.latency(Millis(began + 3_000)), Millis(latency));
        }
        assert_eq!(health.latency(Millis(9_000)), Millis(0));
        health.begin_sync(Millis(6_000));
        assert!(!health.is_stalled(Millis(9_000)) && health.is_stalled(Millis(12_000)));
    }
}
