//! The node's interface to the reply barrier, for event loops and for threads that reply themselves.

use super::barrier::{Hold, Release, TenureId};
use super::last_writes::Written;
use crate::connections::client::ClientInfo;
use crate::gates;
use crate::node::Node;
use base::{Millis, Offset, clock};
use keyspace::LockSet;
use std::time::Duration;

/// The interval at which a thread that waits for the barrier checks it.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// How long a snapshot waits for the commit of its point. The commit may depend on a voter that needs this scan or the next.
const SNAPSHOT_WAIT_MAX: Millis = Millis(3_000);

impl Node {
    /// Returns whether the propagation limits hold a reply for `offset` at the monotonic time `now`.
    #[inline]
    pub fn must_hold(&self, offset: Offset, now: Millis) -> bool {
        self.role().barrier.must_hold(offset, now)
    }

    /// Returns whether replies with data wait for a commit. Costs one load.
    #[inline]
    pub fn commits_replies(&self) -> bool {
        self.active_gates() & gates::COMMIT != 0
    }

    /// Makes the pending replies of `client` wait for a commit, if this node needs one.
    #[inline]
    pub fn hold_replies(&self, client: &ClientInfo) {
        if self.commits_replies() {
            client.hold_replies(self.role().barrier.tenure());
        }
    }

    /// Makes the reply to a command that has read only the shards in `locks` wait for no other writes than theirs.
    #[inline(never)]
    pub(crate) fn narrow_hold(&self, client: &ClientInfo, locks: &LockSet<'_>) {
        // Without a list of shards, the command may have read any, and the reply still waits for the end of the log.
        if let Some(shards) = locks.indexes() {
            client.narrow_hold(self.role().lossless.last_writes.end(shards));
        }
    }

    /// Returns whether this is a lossless primary that has committed all writes to `shards`.
    pub(crate) fn has_committed(&self, shards: impl Iterator<Item = u16>) -> bool {
        // The offset is 0 until the tenure has committed its first marker. Until then, no earlier write is safe either.
        self.commit_offset() >= self.role().lossless.last_writes.end(shards).max(Offset(1))
    }

    /// Records a write that ends at `end`.
    #[inline(never)]
    pub(crate) fn record_write(&self, end: Offset, written: Written<'_, '_>) {
        self.role().lossless.last_writes.record(end, written);
    }

    /// Returns the hold that covers everything that commands have read so far, or `None` if no read has to wait.
    #[inline]
    pub fn hold_for_reads(&self) -> Option<Hold> {
        let barrier = &self.role().barrier;
        let tenure = self.role().barrier.tenure();
        (tenure.is_some() || barrier.orders_reads()).then(|| self.hold_at_end(tenure))
    }

    fn hold_at_end(&self, tenure: Option<TenureId>) -> Hold {
        Hold { tenure, at: clock::monotonic(), ..self.role().barrier.hold(self.role().log.end()) }
    }

    /// Decides about a reply. After [`Release::Wait`], the event loops are woken when that may have changed.
    pub fn check_hold(&self, hold: Hold, now: Millis) -> Release {
        let release = self.role().barrier.check(hold, now);
        if release == Release::Wait && hold.tenure.is_some() {
            self.request_confirmation(hold.at);
        }
        if release == Release::Wait
            && self.role().is_replica()
            && self.persistence().disk_health().is_abandoned()
        {
            // The disk may never store the write, and the client must move to the new primary.
            return Release::Drop;
        }
        release
    }

    /// Returns whether Pub/Sub messages and notifications wait for a commit. They must then follow their command's log entry.
    #[inline]
    pub(crate) fn holds_messages(&self) -> bool {
        self.role().is_voter()
    }

    /// Returns the hold of a message that may announce a write, or `None` if it need not wait.
    #[inline]
    pub fn hold_for_message(&self) -> Option<Hold> {
        self.holds_messages().then(|| self.role().barrier.hold(self.role().log.end()))
    }

    /// Like [`Node::check_hold`], for a message.
    pub fn check_message(&self, hold: Hold) -> Release {
        if self.holds_messages() {
            self.role().barrier.check_message(hold)
        } else if self.role().needs_durable_log() {
            // The node has been removed from its group, and receives no more commit offsets.
            Release::Drop
        } else {
            Release::Send
        }
    }

    /// Blocks until the group has committed the point of a snapshot, which [`Node::hold_for_message`] has returned. Returns false
    /// if that takes too long, or once `is_needed` returns false.
    pub fn await_snapshot_commit(&self, hold: Hold, is_needed: impl Fn() -> bool) -> bool {
        // The commit needs the AOF writer and the replicas, which may not have been passed the end of the log yet.
        self.flush_log();
        let deadline = clock::monotonic() + SNAPSHOT_WAIT_MAX;
        loop {
            match self.check_message(hold) {
                Release::Send => return true,
                Release::Wait if is_needed() && clock::monotonic() < deadline => {
                    std::thread::sleep(POLL_INTERVAL);
                }
                Release::Wait | Release::Drop => return false,
            }
        }
    }

    /// Blocks until `hold` is released. Returns false if it never will be. Not for event loops.
    pub(crate) fn await_release(&self, hold: Hold) -> bool {
        // The hold may wait for writes of this thread, which no event loop has flushed.
        self.flush_log();
        loop {
            match self.check_hold(hold, clock::monotonic()) {
                Release::Send => return true,
                Release::Drop => return false,
                Release::Wait => std::thread::sleep(POLL_INTERVAL),
            }
        }
    }

    /// Blocks until the current end of the log is committed in `tenure`, if there is one. Returns false if that will not
    /// happen. Not for event loops.
    pub fn await_commit(&self, tenure: Option<TenureId>) -> bool {
        tenure.is_none() || self.await_release(self.hold_at_end(tenure))
    }
}
