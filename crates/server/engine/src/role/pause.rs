//! Pauses, which delay either all commands or only writes.
//!
//! There are three independent pauses: `CLIENT PAUSE`, which lasts until its timeout or `CLIENT UNPAUSE`; the shutdown
//! pause; and the `FAILOVER` pause, which only the switchover can end. While any of them is in effect,
//! [`gates::PAUSED`] or [`gates::PAUSED_WRITES`] is active. An affected session is parked with its request unconsumed,
//! and resumes in order afterwards.
//!
//! After `FAILOVER`, clients may not have discovered the new primary yet. Until the sentinels have, writes are
//! forwarded instead of being rejected as on any other replica ([`Pause::is_forwarding`], `forward`).
//!
//! A command that was admitted before a pause started may still be running. To stop the log from growing, start the
//! pause under the exclusive keyspace lock, or acquire that lock briefly afterwards.
//!
//! [`gates::PAUSED`]: crate::gates::PAUSED
//! [`gates::PAUSED_WRITES`]: crate::gates::PAUSED_WRITES

use base::Millis;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The commands that a pause delays.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Extent {
    /// Write commands.
    Writes,
    /// Every command.
    All,
}

/// The pauses in effect.
///
/// A pause delays commands through an admission check. The function that starts it stores it before calling
/// `Node::derive_gates`, so a thread that finds the check active also finds the pause.
#[derive(Debug, Default)]
pub struct Pause {
    /// The client pause, packed by [`ClientPause`] into one word so that concurrent updates are not lost.
    clients: AtomicU64,
    /// The shutdown pause, which affects only writes.
    stop: AtomicBool,
    /// The monotonic time at which a shutdown stops waiting for replicas, or 0 if none is waiting.
    stop_deadline: AtomicU64,
    /// The `FAILOVER` pause, which affects only writes.
    failover: AtomicBool,
    /// The end of write forwarding after a switchover, in monotonic milliseconds.
    forwards_until: AtomicU64,
    /// The monotonic time until which clients may have connected to this node as the primary, before its last switchover.
    advertised_until: AtomicU64,
}

impl Pause {
    /// Starts or extends the client pause until the monotonic time `until`. An existing pause is never shortened, or
    /// reduced from all commands to writes.
    pub(super) fn begin(&self, until: Millis, extent: Extent) {
        let now = base::clock::monotonic();
        let joined = |word| {
            let begun = ClientPause { until, extent };
            let running = Some(ClientPause::unpack(word)).filter(|running| running.until > now);
            Some(running.map_or(begun, |running| running.joined(begun)).pack())
        };
        // The closure always returns `Some`, so this cannot fail.
        let _ = self.clients.fetch_update(Ordering::AcqRel, Ordering::Acquire, joined);
    }

    /// Ends the client pause.
    pub(super) fn end(&self) {
        self.clients.store(0, Ordering::Release);
    }

    pub(super) fn set_stopping(&self, is_paused: bool) {
        self.stop.store(is_paused, Ordering::Release);
    }

    /// Returns whether the shutdown pause is in effect.
    pub fn is_stopping(&self) -> bool {
        self.stop.load(Ordering::Acquire)
    }

    /// Sets the monotonic time until which a shutdown waits for replicas; `None` ends the wait.
    pub fn set_stop_deadline(&self, deadline: Option<Millis>) {
        self.stop_deadline.store(deadline.map_or(0, |deadline| deadline.0), Ordering::Release);
    }

    /// Returns the monotonic time until which a shutdown waits for replicas, if one is waiting.
    pub fn stop_deadline(&self) -> Option<Millis> {
        Some(Millis(self.stop_deadline.load(Ordering::Acquire))).filter(|deadline| deadline.0 > 0)
    }

    pub(super) fn set_failing_over(&self, is_paused: bool) {
        self.failover.store(is_paused, Ordering::Release);
    }

    /// Returns whether the `FAILOVER` pause is in effect.
    pub fn is_failing_over(&self) -> bool {
        self.failover.load(Ordering::Acquire)
    }

    /// Forwards writes until the monotonic time `until`, by which clients can discover the new primary.
    pub(super) fn forward_writes_until(&self, until: Millis) {
        self.forwards_until.store(until.0, Ordering::Release);
    }

    /// Returns whether writes are forwarded at `now` because of a recent switchover.
    pub fn is_forwarding(&self, now: Millis) -> bool {
        now.0 < self.forwards_until.load(Ordering::Acquire)
    }

    /// Records that the clients that connect until `until` take this demoted node for the primary.
    pub(super) fn set_advertised_until(&self, until: Millis) {
        // The stored time is exclusive, so that the initial 0 matches no client.
        self.advertised_until.store(until.0 + 1, Ordering::Release);
    }

    /// Returns whether a client that connected at `created` could not have discovered the last switchover.
    pub(crate) fn predates_switchover(&self, created: Millis) -> bool {
        created.0 < self.advertised_until.load(Ordering::Acquire)
    }

    /// Returns the commands that are paused at `now`, if any.
    pub fn current(&self, now: Millis) -> Option<Extent> {
        let by_clients = self.of_clients(now).map(|(extent, _)| extent);
        let by_node = (self.is_stopping() || self.is_failing_over()).then_some(Extent::Writes);
        by_clients.max(by_node)
    }

    /// Returns the commands that the client pause delays at `now`, and for how much longer.
    pub fn of_clients(&self, now: Millis) -> Option<(Extent, Millis)> {
        let pause = ClientPause::unpack(self.clients.load(Ordering::Acquire));
        (pause.until > now).then(|| (pause.extent, pause.until.since(now)))
    }

    /// Returns whether a pause or post-switchover forwarding is in effect at `now`.
    pub fn is_running(&self, now: Millis) -> bool {
        self.current(now).is_some() || self.is_forwarding(now)
    }
}

/// The client pause, which packs into one word: the lowest bit is set if all commands are paused, and the other bits
/// hold the end time. 0 means no pause.
#[derive(Clone, Copy, Debug)]
struct ClientPause {
    until: Millis,
    extent: Extent,
}

impl ClientPause {
    /// The latest representable end time, 292 million years away.
    const UNTIL_MAX: u64 = u64::MAX >> 1;

    fn pack(self) -> u64 {
        self.until.0.min(ClientPause::UNTIL_MAX) << 1 | u64::from(self.extent == Extent::All)
    }

    fn unpack(word: u64) -> ClientPause {
        let extent = if word & 1 == 1 { Extent::All } else { Extent::Writes };
        ClientPause { until: Millis(word >> 1), extent }
    }

    fn joined(self, other: ClientPause) -> ClientPause {
        ClientPause { until: self.until.max(other.until), extent: self.extent.max(other.extent) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::thread;

    const LATE: Millis = Millis(u64::MAX);

    /// Returns the commands that are paused now.
    fn current(pause: &Pause) -> Option<Extent> {
        pause.current(base::clock::monotonic())
    }

    #[test]
    fn pause_is_never_weakened_or_shortened() {
        let pause = Pause::default();
        let soon = base::clock::monotonic() + Millis(100_000);
        pause.begin(soon, Extent::Writes);
        assert_eq!(current(&pause), Some(Extent::Writes));
        pause.begin(LATE, Extent::All);
        pause.begin(soon, Extent::Writes);
        assert_eq!(pause.current(soon), Some(Extent::All));
        pause.end();
        assert_eq!(current(&pause), None);
        // An expired pause has no effect.
        pause.begin(base::clock::monotonic(), Extent::All);
        pause.begin(soon, Extent::Writes);
        assert_eq!(current(&pause), Some(Extent::Writes));
        assert_eq!(pause.current(soon), None);
    }

    #[test]
    fn shutdown_failover_and_client_pauses_are_independent() {
        let pause = Pause::default();
        pause.set_failing_over(true);
        pause.set_stopping(true);
        pause.set_stopping(false);
        assert_eq!(current(&pause), Some(Extent::Writes));
        pause.set_failing_over(false);
        assert_eq!(current(&pause), None);
        pause.set_stopping(true);
        pause.begin(LATE, Extent::All);
        assert_eq!(current(&pause), Some(Extent::All));
        pause.end();
        assert_eq!(current(&pause), Some(Extent::Writes));
        pause.begin(LATE, Extent::All);
        pause.set_stopping(false);
        assert_eq!(current(&pause), Some(Extent::All));
        pause.end();
        assert!(!pause.is_running(base::clock::monotonic()));
    }

    #[test]
    fn concurrent_pauses_are_merged() {
        for _ in 0..2_000 {
            let pause = Pause::default();
            thread::scope(|scope| {
                scope.spawn(|| pause.begin(LATE, Extent::All));
                pause.begin(LATE, Extent::Writes);
            });
            assert_eq!(current(&pause), Some(Extent::All));
        }
    }
}
