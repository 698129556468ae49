//! The fence, which stops a primary that may have been replaced. The thread of the embedded sentinel or of the cluster
//! bus supplies the evidence, and the fence blocks clients in two cases.
//!
//! *The lease has ended* (`lineage::lease`), so a successor can be elected. Writes wait until the lease is renewed or
//! the node becomes a replica. An external arbiter that every successor must consult can extend the lease.
//!
//! *The process was paused* by a signal, a suspended host or paging. When it resumes, its sockets are full of requests;
//! writes would be lost and reads would be stale. An event loop that has not iterated for [`PAUSE_MIN`] therefore checks
//! when the role was last confirmed. If the confirming thread was paused too, commands that access keys wait for a new
//! confirmation, for at most [`HELD_MAX`].
//!
//! In both cases, `WAIT` counts no replica ([`Role::may_be_replaced`]).
//!
//! After a switchover, the old primary also reports its successor to the embedded sentinel through the fence. A
//! lossless server reports the elected primary, and a replica the one that it has synced with. The sentinel reports to a
//! replica whether it suspects its primary.

use crate::role::Role;
use crate::role::pause::Extent;
use crate::waker::Waker;
use base::lock::{Mutex, Rank};
use base::{HostPort, Millis, RunId};
use sentinel::Election;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The gap between event loop iterations that indicates a process pause or a slow command.
pub const PAUSE_MIN: Millis = Millis(500);
/// The maximum time that clients are blocked, since disk I/O may stall the sentinel.
const HELD_MAX: Millis = Millis(5_000);
/// The maximum time that clients are blocked if another primary was elected and only its address is unknown.
const SUPERSEDED_HELD_MAX: Millis = Millis(60_000);

/// The end of a lease that is not required.
const UNLIMITED: u64 = u64::MAX;

/// The state shared with the embedded sentinel or the cluster bus. Times are monotonic milliseconds.
///
/// Each atomic is meaningful on its own. A change that blocks or unblocks clients takes effect through
/// `Node::derive_gates`, which the waker or the thread that notices the change calls after the store.
#[derive(Debug)]
pub struct Fence {
    /// The end of the lease from the voters, or [`UNLIMITED`].
    lease_end: AtomicU64,
    /// The end of the lease from an external arbiter, or 0.
    extension_end: AtomicU64,
    /// The log says that the lease has ended.
    is_reported: AtomicBool,
    /// When the sentinel last confirmed the primary, or 0 if there is no sentinel.
    confirmed_at: AtomicU64,
    /// The time until which clients are blocked, or 0.
    held_until: AtomicU64,
    /// The sentinel must query the other sentinels again.
    needs_recheck: AtomicBool,
    /// The old primary and its successor after a switchover, until the sentinel takes them.
    switchover: Mutex<Option<(RunId, HostPort)>>,
    /// The state of the election, in lossless mode.
    election: Mutex<Option<Election>>,
    /// The last primary to which this server's link has been up.
    synced_with: Mutex<Option<HostPort>>,
    /// The sentinel has marked this server's primary as down, or cannot check it.
    is_primary_suspected: AtomicBool,
    /// The highest epoch that the sentinel has seen.
    sentinel_epoch: AtomicU64,
    waker: Waker,
    sentinel_waker: Waker,
}

impl Default for Fence {
    fn default() -> Fence {
        Fence {
            lease_end: AtomicU64::new(UNLIMITED),
            extension_end: AtomicU64::new(0),
            is_reported: AtomicBool::new(false),
            confirmed_at: AtomicU64::new(0),
            held_until: AtomicU64::new(0),
            needs_recheck: AtomicBool::new(false),
            switchover: Mutex::new(Rank::Leaf, None),
            election: Mutex::new(Rank::Leaf, None),
            synced_with: Mutex::new(Rank::Leaf, None),
            is_primary_suspected: AtomicBool::new(false),
            sentinel_epoch: AtomicU64::new(0),
            waker: Waker::default(),
            sentinel_waker: Waker::default(),
        }
    }
}

impl Fence {
    /// Sets the callback that runs when clients are unblocked. Called once, at startup.
    pub(crate) fn set_waker(&self, waker: Box<dyn Fn() + Send + Sync>) {
        self.waker.set(waker);
    }

    /// Sets the callback that wakes the sentinel, for example after a switchover. Called once, at startup.
    pub fn set_sentinel_waker(&self, waker: Box<dyn Fn() + Send + Sync>) {
        self.sentinel_waker.set(waker);
    }

    /// Sets the end of the lease from the voters; `None` if no lease is required.
    pub fn set_lease(&self, now: Millis, end: Option<Millis>) {
        self.change_lease(now, || {
            self.lease_end.store(end.map_or(UNLIMITED, |end| end.0), Ordering::Release);
        });
    }

    /// Allows writes until `end`, regardless of the voters.
    pub fn extend_lease(&self, now: Millis, end: Millis) {
        self.change_lease(now, || self.extension_end.store(end.0, Ordering::Release));
    }

    fn change_lease(&self, now: Millis, change: impl FnOnce()) {
        let had_ended = self.has_lease_ended(now);
        change();
        if self.has_lease_ended(now) != had_ended {
            self.waker.wake();
        }
    }

    /// Returns the end of the lease from the voters, if one is required.
    pub fn lease_end(&self) -> Option<Millis> {
        Some(Millis(self.lease_end.load(Ordering::Acquire))).filter(|end| end.0 != UNLIMITED)
    }

    #[inline]
    pub(crate) fn has_lease_ended(&self, now: Millis) -> bool {
        let ends = [&self.lease_end, &self.extension_end];
        ends.iter().all(|end| end.load(Ordering::Acquire) <= now.0)
    }

    /// Returns the commands that a primary blocks at `now`.
    pub fn extent(&self, now: Millis) -> Option<Extent> {
        if self.holds(now) {
            return Some(Extent::All);
        }
        self.has_lease_ended(now).then_some(Extent::Writes)
    }

    /// Logs the start and the end of the time in which a primary has no lease.
    pub(crate) fn report(&self, now: Millis, is_primary: bool) {
        let is_fenced = is_primary && self.has_lease_ended(now);
        match (self.is_reported.swap(is_fenced, Ordering::Relaxed), is_fenced) {
            (false, true) => tracing::warn!(
                "This primary cannot reach enough sentinels or cluster nodes to rule out a failover; pausing writes"
            ),
            // An isolated cluster primary drops its lease and returns CLUSTERDOWN instead.
            (true, false) if is_primary && self.lease_end().is_some() => {
                tracing::info!("This primary is no longer isolated; resuming writes");
            }
            _ => {}
        }
    }

    /// Records that the sentinel confirmed the primary at `now`.
    pub fn confirm(&self, now: Millis) {
        // This confirmation rests on replies from before a pending request, so it must not lift that block. A request is
        // stored before its block, so either this load misses the block, or the next one sees the request.
        let held_until = self.held_until.load(Ordering::Acquire);
        if self.needs_recheck.load(Ordering::Acquire) {
            return;
        }
        self.confirmed_at.store(now.0, Ordering::Release);
        // The exchange fails if a newer block has started, which a later confirmation lifts.
        let lift =
            || self.held_until.compare_exchange(held_until, 0, Ordering::AcqRel, Ordering::Acquire);
        if held_until != 0 && lift().is_ok() {
            self.waker.wake();
        }
    }

    /// Blocks clients from `now` until the embedded sentinel, if any, has queried the others again. A restarted primary
    /// may be about to be replaced.
    pub fn request_recheck(&self, now: Millis) {
        // Without a sentinel, nothing would lift the block.
        if self.confirmed_at.load(Ordering::Acquire) != 0 {
            self.needs_recheck.store(true, Ordering::Release);
            self.held_until.fetch_max((now + HELD_MAX).0, Ordering::AcqRel);
            self.sentinel_waker.wake();
        }
    }

    /// Returns and clears the request to query the other sentinels again.
    pub fn take_recheck_request(&self) -> bool {
        self.needs_recheck.swap(false, Ordering::AcqRel)
    }

    /// Extends the block, if there is one, because at `now` the sentinel has detected another primary.
    pub fn extend_block(&self, now: Millis) {
        if self.holds(now) {
            self.held_until.store((now + SUPERSEDED_HELD_MAX).0, Ordering::Release);
        }
    }

    /// Starts blocking clients at `now` if the sentinel was paused. Returns false if it was not, or if clients are
    /// already blocked.
    pub(crate) fn begin(&self, now: Millis) -> bool {
        let confirmed_at = Millis(self.confirmed_at.load(Ordering::Acquire));
        let was_paused = confirmed_at.0 != 0 && now.since(confirmed_at) > PAUSE_MIN;
        // Every event loop notices the pause, but only the first finds an expired time, and logs it. A longer block from
        // `extend_block` must remain.
        was_paused && self.held_until.fetch_max((now + HELD_MAX).0, Ordering::AcqRel) <= now.0
    }

    /// Notifies the embedded sentinel, if any, that `server` has switched over to `successor`.
    pub(crate) fn report_successor(&self, server: RunId, successor: &HostPort) {
        if self.confirmed_at.load(Ordering::Acquire) != 0 {
            *self.switchover.lock() = Some((server, successor.clone()));
            self.sentinel_waker.wake();
        }
    }

    /// Takes the pending switchover notification.
    pub fn take_successor(&self) -> Option<(RunId, HostPort)> {
        self.switchover.lock().take()
    }

    /// Records that this server has completed a sync with `primary`.
    pub(crate) fn report_sync(&self, primary: &HostPort) {
        *self.synced_with.lock() = Some(primary.clone());
    }

    /// Returns whether the last sync of this server was with `primary`.
    pub fn has_synced_with(&self, primary: &HostPort) -> bool {
        self.synced_with.lock().as_ref() == Some(primary)
    }

    /// Records whether the embedded sentinel suspects the primary of this server.
    pub fn set_primary_suspected(&self, is_suspected: bool) {
        self.is_primary_suspected.store(is_suspected, Ordering::Relaxed);
    }

    /// Returns whether an embedded sentinel suspects the primary of this server.
    pub fn is_primary_suspected(&self) -> bool {
        self.is_primary_suspected.load(Ordering::Relaxed)
    }

    /// Passes the state of a lossless server to its embedded sentinel, if any; `None` in asynchronous mode.
    pub fn report_election(&self, election: Option<Election>) {
        let mut known = self.election.lock();
        if *known != election {
            *known = election;
            drop(known);
            self.sentinel_waker.wake();
        }
    }

    /// Returns the state of a lossless server to its sentinel, whose highest epoch is `epoch`.
    pub fn exchange_election(&self, epoch: u64) -> Option<Election> {
        self.sentinel_epoch.store(epoch, Ordering::Release);
        self.election.lock().clone()
    }

    /// Returns the highest epoch that the embedded sentinel has seen, or 0.
    pub fn sentinel_epoch(&self) -> u64 {
        self.sentinel_epoch.load(Ordering::Acquire)
    }

    /// Returns whether clients are blocked at `now` because of a process pause.
    pub fn holds(&self, now: Millis) -> bool {
        now.0 < self.held_until.load(Ordering::Acquire)
    }
}

impl Role {
    /// Returns whether a successor of this primary may have been selected. The other replicas still acknowledge writes
    /// then, and discard them when they are reconfigured. If this returns false, any later selection sees the offsets
    /// that were acknowledged before the call.
    pub(crate) fn may_be_replaced(&self) -> bool {
        self.needs_fence() && self.fence.extent(base::clock::monotonic()).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_are_blocked_while_neither_lease_is_valid() {
        let fence = Fence::default();
        assert_eq!(fence.extent(Millis(1_000)), None, "no lease is required");
        fence.set_lease(Millis(1_000), Some(Millis(1_500)));
        assert_eq!(fence.extent(Millis(1_499)), None);
        assert_eq!(fence.extent(Millis(1_500)), Some(Extent::Writes));
        fence.extend_lease(Millis(1_600), Millis(2_000));
        fence.confirm(Millis(1_700));
        assert_eq!(fence.extent(Millis(1_999)), None);
        assert_eq!(fence.extent(Millis(2_000)), Some(Extent::Writes));
        fence.set_lease(Millis(2_100), None);
        assert_eq!(fence.extent(Millis(2_100)), None);
    }

    #[test]
    fn clients_are_blocked_if_the_sentinel_was_paused_too() {
        let fence = Fence::default();
        let at = |ms: u64| Millis(1_000_000 + ms);
        assert!(!fence.begin(at(0)), "there is no sentinel");
        fence.confirm(at(0));
        assert!(!fence.begin(at(500)), "one command took long");
        assert!(!fence.holds(at(500)));
        assert!(fence.begin(at(501)));
        assert!(!fence.begin(at(502)), "another event loop has already blocked clients");
        assert!(fence.holds(at(5_500)) && !fence.holds(at(5_502)));
        assert!(fence.begin(at(6_000)), "paused again, and the role is still unconfirmed");
        fence.extend_block(at(6_005));
        assert!(!fence.begin(at(7_000)), "a further pause");
        assert!(fence.holds(at(60_000)), "another was elected");
        fence.confirm(at(60_010));
        assert!(!fence.holds(at(60_011)));
        fence.request_recheck(at(60_011));
        fence.confirm(at(60_011));
        assert!(
            fence.holds(at(60_012))
                && fence.take_recheck_request()
                && !fence.take_recheck_request()
        );
        fence.confirm(at(60_012));
        fence.extend_block(at(60_012));
        assert!(!fence.holds(at(60_013)), "no client was blocked");
    }
}
