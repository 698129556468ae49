//! Pauses: clients wait for a while, all of them or those that write.
//!
//! There are three, which know nothing of each other: that of clients (CLIENT PAUSE, which lasts for a
//! time or until CLIENT UNPAUSE), that of a stop, and that of FAILOVER, which nobody else ends. What
//! one of them holds back is held back: the gates [`gates::PAUSED`] and [`gates::PAUSED_WRITES`] are shut while one lasts;
//! a session that meets one is parked, its request stays unread, and it goes on in order afterwards.
//!
//! Behind FAILOVER, clients may not know the new primary yet. Until their sentinels do, what writes is sent on instead
//! of being refused as by any replica ([`Pause::is_settling`], `forward`).
//!
//! A command that has passed the gates before a pause began may still run when it has: whoever wants the
//! log to stand still begins it with the whole keyspace alone, or has that for an instant afterwards.
//!
//! [`gates::PAUSED`]: crate::gates::PAUSED
//! [`gates::PAUSED_WRITES`]: crate::gates::PAUSED_WRITES

use base::Millis;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// What a pause holds back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Extent {
    /// What writes.
    Writes,
    /// Every command.
    All,
}

/// The pauses under way, if any.
#[derive(Debug, Default)]
pub struct Pause {
    /// That of clients, as [`ByClients`] packs it: one word, so that two that begin at once lose nothing.
    clients: AtomicU64,
    /// That of a stop, of writes only.
    stop: AtomicBool,
    /// That of FAILOVER, of writes only.
    failover: AtomicBool,
    /// Until when writes are sent on behind it, in monotonic milliseconds.
    settles_until: AtomicU64,
}

impl Pause {
    /// Begins or prolongs the clients' pause until `until` (monotonic). One of everything is not
    /// softened by one of writes only, nor is one shortened.
    pub fn begin(&self, until: Millis, extent: Extent) {
        let now = base::clock::monotonic();
        let joined = |word| {
            let begun = ByClients { until, extent };
            let running = Some(ByClients::unpack(word)).filter(|running| running.until > now);
            Some(running.map_or(begun, |running| running.joined(begun)).pack())
        };
        // It always gives a new word, so there is no failure.
        let _ = self.clients.fetch_update(Ordering::AcqRel, Ordering::Acquire, joined);
    }

    /// Ends the clients' pause.
    pub fn end(&self) {
        self.clients.store(0, Ordering::Release);
    }

    /// Begins the pause of a stop: nothing is written until it comes to nothing.
    pub fn begin_stop(&self) {
        self.stop.store(true, Ordering::Release);
    }

    /// Ends the pause of a stop, if it has begun.
    pub fn end_stop(&self) {
        self.stop.store(false, Ordering::Release);
    }

    /// Whether there is the pause of a stop.
    pub fn is_stopping(&self) -> bool {
        self.stop.load(Ordering::Acquire)
    }

    /// Begins the pause of FAILOVER: nothing is written until the role has changed, or stays.
    pub fn begin_failover(&self) {
        self.failover.store(true, Ordering::Release);
    }

    /// Ends the pause of FAILOVER.
    pub fn end_failover(&self) {
        self.failover.store(false, Ordering::Release);
    }

    /// Whether there is the pause of FAILOVER.
    pub fn is_failing_over(&self) -> bool {
        self.failover.load(Ordering::Acquire)
    }

    /// Has writes sent on until `until` (monotonic): by then their clients find the new primary.
    pub fn settle_until(&self, until: Millis) {
        self.settles_until.store(until.0, Ordering::Release);
    }

    /// Whether writes are sent on at `now`, the role having moved.
    pub fn is_settling(&self, now: Millis) -> bool {
        now.0 < self.settles_until.load(Ordering::Acquire)
    }

    /// What is held back at `now`; `None` if nothing is.
    pub fn current(&self, now: Millis) -> Option<Extent> {
        let by_clients = ByClients::unpack(self.clients.load(Ordering::Acquire));
        let by_clients = (by_clients.until > now).then_some(by_clients.extent);
        let by_node = (self.is_stopping() || self.is_failing_over()).then_some(Extent::Writes);
        by_clients.max(by_node)
    }

    /// Whether anything waits at `now`.
    pub fn is_running(&self, now: Millis) -> bool {
        self.current(now).is_some() || self.is_settling(now)
    }
}

/// The clients' pause, as it stands in one word: its end above the lowest bit, which says that
/// everything is held back. 0 is a pause that has ended.
#[derive(Clone, Copy, Debug)]
struct ByClients {
    until: Millis,
    extent: Extent,
}

impl ByClients {
    /// The latest end that fits, in 292 million years.
    const UNTIL_MAX: u64 = u64::MAX >> 1;

    fn pack(self) -> u64 {
        self.until.0.min(ByClients::UNTIL_MAX) << 1 | u64::from(self.extent == Extent::All)
    }

    fn unpack(word: u64) -> ByClients {
        let extent = if word & 1 == 1 { Extent::All } else { Extent::Writes };
        ByClients { until: Millis(word >> 1), extent }
    }

    fn joined(self, other: ByClients) -> ByClients {
        ByClients { until: self.until.max(other.until), extent: self.extent.max(other.extent) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::thread;

    const LATE: Millis = Millis(u64::MAX);

    /// What is held back now.
    fn current(pause: &Pause) -> Option<Extent> {
        pause.current(base::clock::monotonic())
    }

    #[test]
    fn a_pause_is_not_softened_nor_shortened() {
        let pause = Pause::default();
        let soon = base::clock::monotonic() + Millis(100_000);
        pause.begin(soon, Extent::Writes);
        assert_eq!(current(&pause), Some(Extent::Writes));
        pause.begin(LATE, Extent::All);
        pause.begin(soon, Extent::Writes);
        assert_eq!(pause.current(soon), Some(Extent::All));
        pause.end();
        assert_eq!(current(&pause), None);
        // What has ended counts no more.
        pause.begin(base::clock::monotonic(), Extent::All);
        pause.begin(soon, Extent::Writes);
        assert_eq!(current(&pause), Some(Extent::Writes));
        assert_eq!(pause.current(soon), None);
    }

    #[test]
    fn the_pauses_of_a_stop_of_failover_and_of_clients_end_apart() {
        let pause = Pause::default();
        pause.begin_failover();
        pause.begin_stop();
        pause.end_stop();
        assert_eq!(current(&pause), Some(Extent::Writes));
        pause.end_failover();
        assert_eq!(current(&pause), None);
        pause.begin_stop();
        pause.begin(LATE, Extent::All);
        assert_eq!(current(&pause), Some(Extent::All));
        pause.end();
        assert_eq!(current(&pause), Some(Extent::Writes));
        pause.begin(LATE, Extent::All);
        pause.end_stop();
        assert_eq!(current(&pause), Some(Extent::All));
        pause.end();
        assert!(!pause.is_running(base::clock::monotonic()));
    }

    #[test]
    fn of_two_that_begin_at_once_none_is_lost() {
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
