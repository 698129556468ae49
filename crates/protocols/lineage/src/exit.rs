//! The evidence on which fast failover acts without waiting for a timeout.
//!
//! A process has exited if its host has closed a connection in an orderly way, and its port has then refused two
//! connections some time apart. An unreachable host refuses nothing, and a server that drops its clients, or has too many,
//! still listens. A firewall refuses connections too, but it resets the open ones.
//!
//! A supervisor may restart a primary with all of its writes before the timeout. A replica therefore replaces it early only
//! if a recent report of the primary's offset shows that the replica was keeping up.

use base::{Millis, Offset};

/// The minimum interval between the two refused connections.
pub const REFUSAL_INTERVAL: Millis = Millis(50);
/// The interval at which the primary's offset is requested.
pub const REPORT_INTERVAL: Millis = Millis(400);
/// The maximum age of a report or a closed connection at the time of the first refusal.
const AGE_MAX: Millis = Millis(1_400);
/// The replication lag that does not delay a fast failover. Even a healthy replica can miss the last writes of its primary,
/// whose replies were still waiting for it.
const LAG_MAX: Millis = Millis(250);
/// The same limit in bytes. Replies do not wait for a replica that is further behind.
const LAG_BYTES_MAX: u64 = 1 << 20;

/// An offset that the process has reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Report {
    /// When the request was sent. The time of the reply would be wrong if the observer was paused.
    requested_at: Millis,
    offset: Offset,
}

/// What one observer has recorded about one process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Evidence {
    /// The times of the first and the last refused connection since the process was last in contact.
    refusals: Option<(Millis, Millis)>,
    /// When its host last closed a connection in an orderly way.
    closed_at: Option<Millis>,
    latest: Option<Report>,
    previous: Option<Report>,
}

impl Evidence {
    /// Records a refused connection.
    pub fn record_refusal(&mut self, now: Millis) {
        self.refusals = Some((self.refusals.map_or(now, |(first, _)| first), now));
    }

    /// Records the end of the stream on an open connection. A reset or a timeout must not be recorded.
    pub fn record_close(&mut self, now: Millis) {
        self.closed_at = Some(now);
    }

    /// Records that the process has accepted a connection or sent a message. A recorded close remains valid, because an
    /// exiting process closes its sockets one by one.
    pub fn record_contact(&mut self) {
        self.refusals = None;
    }

    /// Records the offset in the reply to a request that was sent at `requested_at`.
    pub fn record_offset(&mut self, requested_at: Millis, offset: Offset) {
        self.previous = self.latest.replace(Report { requested_at, offset });
    }

    /// Returns whether a connection has been refused.
    pub fn has_refusal(&self) -> bool {
        self.refusals.is_some()
    }

    /// Returns whether enough connections have been refused, so that further attempts add no evidence.
    pub fn is_port_closed(&self) -> bool {
        self.refusals.is_some_and(|(first, last)| last.since(first) >= REFUSAL_INTERVAL)
    }

    /// Returns whether the process has exited, provided that all connections with it are closed.
    pub fn shows_exit(&self) -> bool {
        self.is_port_closed() && self.closed_at.is_some_and(|at| self.is_within(at, AGE_MAX))
    }

    /// Returns whether a replica whose final offset is `offset` was keeping up with the process when that exited.
    pub fn was_keeping_up(&self, offset: Offset) -> bool {
        let is_recent = |report: &Report| self.is_within(report.requested_at, AGE_MAX);
        let Some(latest) = self.latest.filter(is_recent) else { return false };
        let lag_bytes = latest.offset.0.saturating_sub(offset.0);
        // A replica that is behind the latest report still counts if the lag is small, that report was requested just
        // before the exit, and the replica had reached the report before it. The last condition excludes a stalled
        // replica.
        let is_ordinary_lag = lag_bytes <= LAG_BYTES_MAX
            && self.is_within(latest.requested_at, LAG_MAX)
            && self.previous.filter(is_recent).is_some_and(|previous| offset >= previous.offset);
        lag_bytes == 0 || is_ordinary_lag
    }

    /// Returns whether `at` is at most `span` before the first refusal.
    fn is_within(&self, at: Millis, span: Millis) -> bool {
        self.refusals.is_some_and(|(first, _)| first.since(at) <= span)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the evidence about a process whose port is closed from 10,000 ms on.
    fn refused() -> Evidence {
        let mut evidence = Evidence::default();
        evidence.record_refusal(Millis(10_000));
        evidence.record_refusal(Millis(10_050));
        evidence
    }

    #[test]
    fn refusals_show_an_exit_only_with_a_recent_orderly_close() {
        let mut evidence = refused();
        assert!(!evidence.shows_exit());
        evidence.record_close(Millis(5_000));
        assert!(!evidence.shows_exit());
        evidence.record_close(Millis(9_999));
        assert!(evidence.shows_exit());
        evidence.record_contact();
        assert!(!evidence.shows_exit());
    }

    #[test]
    fn a_replica_may_lack_only_the_last_writes() {
        // Each report has a time and an offset. The replica is at offset 100.
        for (reports, expected) in [
            (&[][..], false),
            (&[(9_000, 100)], true),
            (&[(8_000, 100)], false),
            (&[(9_200, 100), (9_600, 101)], false),
            (&[(9_500, 100), (9_900, 101)], true),
            (&[(9_500, 101), (9_900, 101)], false),
            (&[(8_000, 100), (9_900, 101)], false),
            (&[(9_500, 100), (9_900, 2_000_000)], false),
        ] {
            let mut evidence = refused();
            for &(at, offset) in reports {
                evidence.record_offset(Millis(at), Offset(offset));
            }
            assert_eq!(evidence.was_keeping_up(Offset(100)), expected, "{reports:?}");
        }
    }
}
