//! The stale-primary guard: after a process pause, a primary blocks its clients until its role is confirmed.
//!
//! A process can be paused for seconds by a signal, a suspended host or paging. Meanwhile, Sentinel may promote another
//! server. When the process resumes, its sockets are full of requests; writes would be lost and reads would be stale.
//! An event loop that has not iterated for [`PAUSE_MIN`] therefore checks when the embedded sentinel last confirmed
//! the primary. If the sentinel was paused too, commands that access keys wait for a new confirmation, for at most
//! [`HELD_MAX`].
//!
//! In cluster mode, the cluster bus thread takes the sentinel's place. It confirms the role while a majority of
//! primaries respond.
//!
//! After a switchover, the old primary also reports its successor to the embedded sentinel through this guard.

use crate::waker::Waker;
use base::lock::{Mutex, Rank};
use base::{HostPort, Millis, RunId};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The gap between event loop iterations that indicates a process pause or a slow command.
pub const PAUSE_MIN: Millis = Millis(500);
/// The maximum time that clients are blocked, since disk I/O may stall the sentinel.
const HELD_MAX: Millis = Millis(5_000);
/// The maximum time that clients are blocked if another primary was elected and only its address is unknown.
const SUPERSEDED_HELD_MAX: Millis = Millis(60_000);

/// The state shared with the embedded sentinel. Times are monotonic milliseconds.
#[derive(Debug)]
pub struct Fence {
    /// When the sentinel last confirmed the primary, or 0 if there is no sentinel.
    confirmed_at: AtomicU64,
    /// The time until which clients are blocked, or 0.
    held_until: AtomicU64,
    /// The sentinel must query the other sentinels again.
    needs_recheck: AtomicBool,
    /// The old primary and its successor after a switchover, until the sentinel takes them.
    switchover: Mutex<Option<(RunId, HostPort)>>,
    waker: Waker,
    sentinel_waker: Waker,
}

impl Default for Fence {
    fn default() -> Fence {
        Fence {
            confirmed_at: AtomicU64::new(0),
            held_until: AtomicU64::new(0),
            needs_recheck: AtomicBool::new(false),
            switchover: Mutex::new(Rank::Leaf, None),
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

    /// Records that the sentinel confirmed the primary at `now`.
    pub fn confirm(&self, now: Millis) {
        if self.needs_recheck.load(Ordering::Acquire) {
            return;
        }
        self.confirmed_at.store(now.0, Ordering::Release);
        if self.held_until.load(Ordering::Acquire) != 0 {
            self.held_until.store(0, Ordering::Release);
            self.waker.wake();
        }
    }

    /// Blocks clients from `now` until the embedded sentinel, if any, has queried the others again. A restarted primary
    /// may be about to be replaced.
    pub fn request_recheck(&self, now: Millis) {
        if self.confirmed_at.load(Ordering::Acquire) != 0 {
            self.held_until.store((now + HELD_MAX).0, Ordering::Release);
            self.needs_recheck.store(true, Ordering::Release);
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
        was_paused && self.held_until.swap((now + HELD_MAX).0, Ordering::AcqRel) <= now.0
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

    /// Returns whether clients are blocked at `now`.
    pub fn holds(&self, now: Millis) -> bool {
        now.0 < self.held_until.load(Ordering::Acquire)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_are_blocked_if_the_sentinel_was_paused_too() {
        let (fence, at) = (Fence::default(), |ms: u64| Millis(1_000_000 + ms));
        assert!(!fence.begin(at(0)), "there is no sentinel");
        fence.confirm(at(0));
        assert!(!fence.begin(at(500)), "one command took long");
        assert!(!fence.holds(at(500)));
        assert!(fence.begin(at(501)));
        assert!(!fence.begin(at(502)), "another event loop has already blocked clients");
        assert!(fence.holds(at(5_500)) && !fence.holds(at(5_502)));
        assert!(fence.begin(at(6_000)), "paused again, and the role is still unconfirmed");
        fence.extend_block(at(6_005));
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
