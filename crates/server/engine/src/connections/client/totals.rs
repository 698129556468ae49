//! Totals over all connections, which are updated as connections change so that INFO does not have to visit them.

use crate::telemetry::counter::Counter;
use base::Millis;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// The length of each of the two periods that a recent peak covers, in milliseconds.
const PEAK_PERIOD_MS: u64 = 4_000;
/// The resolution of the time of a connection's last activity, in milliseconds.
const ACTIVITY_PERIOD_MS: u64 = 128;
/// The number of those periods for which a connection counts as active, as in Redis.
const ACTIVITY_PERIODS: usize = 4;
/// The bits of a count of connections. The other bits of a word hold the periods of 2,000 years.
const COUNT_BITS: u32 = 25;

/// The state of one connection that the totals include.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Contribution {
    pub(super) is_replica: bool,
    pub(super) is_blocked: bool,
    pub(super) is_subscriber: bool,
    pub(super) watched_keys: u32,
    /// The [`activity_period`] of the last input.
    pub(super) active_in: Option<u64>,
}

/// The numbers of registered connections in each state.
#[derive(Debug, Default)]
pub struct ClientTotals {
    /// The connections of replicas.
    pub replicas: Counter,
    /// The connections that are blocked or postponed.
    pub blocked: Counter,
    /// The connections that have subscriptions.
    pub subscribers: Counter,
    /// The connections that watch keys.
    pub watchers: Counter,
    /// The sum of the keys that each connection watches.
    pub watched_keys: Counter,
    /// The connections that have recently sent a request.
    pub active: RecentActivity,
    /// The largest recent query buffer.
    pub input_peak: RecentPeak,
    /// The largest recent output buffer.
    pub output_peak: RecentPeak,
}

impl ClientTotals {
    /// Replaces the contribution of a connection.
    pub(super) fn replace(&self, old: Contribution, new: Contribution) {
        let adjust = |total: &Counter, part: fn(Contribution) -> u64| {
            total.replace_share(part(old), part(new));
        };
        adjust(&self.replicas, |one| one.is_replica.into());
        adjust(&self.blocked, |one| one.is_blocked.into());
        adjust(&self.subscribers, |one| one.is_subscriber.into());
        adjust(&self.watchers, |one| (one.watched_keys > 0).into());
        adjust(&self.watched_keys, |one| one.watched_keys.into());
        if old.active_in != new.active_in {
            old.active_in.into_iter().for_each(|period| self.active.leave(period));
            new.active_in.into_iter().for_each(|period| self.active.enter(period));
        }
    }

    /// Forgets old peaks. `now` is the monotonic time.
    pub(crate) fn tick(&self, now: Millis) {
        self.input_peak.tick(now);
        self.output_peak.tick(now);
    }
}

/// Returns the number of the period that contains the monotonic time `time`.
#[inline]
pub(super) fn activity_period(time: Millis) -> u64 {
    time.0 / ACTIVITY_PERIOD_MS
}

/// The number of connections whose last activity was in each of the latest periods.
///
/// A bucket has the number of its period above the [`COUNT_BITS`] of the count. A later period thus replaces
/// both at once, and a connection that becomes idle needs no update.
#[derive(Debug, Default)]
pub struct RecentActivity([AtomicU64; ACTIVITY_PERIODS]);

impl RecentActivity {
    /// Returns the number of connections that are active at the monotonic time `now`.
    pub fn count(&self, now: Millis) -> u64 {
        let oldest = activity_period(now).saturating_sub(ACTIVITY_PERIODS as u64 - 1);
        let buckets = self.0.iter().map(|bucket| bucket.load(Ordering::Relaxed));
        buckets
            .filter(|bucket| bucket >> COUNT_BITS >= oldest)
            .map(|bucket| bucket % (1 << COUNT_BITS))
            .sum()
    }

    fn enter(&self, period: u64) {
        let empty = period << COUNT_BITS;
        // A thread with an outdated time must not count in a later period.
        self.update(period, |bucket| {
            (bucket >> COUNT_BITS <= period).then(|| bucket.max(empty) + 1)
        });
    }

    fn leave(&self, period: u64) {
        self.update(period, |bucket| (bucket >> COUNT_BITS == period).then(|| bucket - 1));
    }

    fn update(&self, period: u64, change: impl FnMut(u64) -> Option<u64>) {
        let bucket = &self.0[usize::try_from(period % ACTIVITY_PERIODS as u64).unwrap_or_default()];
        let _is_outdated = bucket.fetch_update(Ordering::Relaxed, Ordering::Relaxed, change);
    }
}

/// The largest size of the last 4 to 8 s, in bytes. Event loops report idle connections more often than that.
#[derive(Debug, Default)]
pub struct RecentPeak {
    period: AtomicU64,
    current: AtomicUsize,
    previous: AtomicUsize,
}

impl RecentPeak {
    /// Records a size. Costs one load unless it is a new peak.
    #[inline]
    pub(super) fn record(&self, bytes: usize) {
        if bytes > self.current.load(Ordering::Relaxed) {
            self.current.fetch_max(bytes, Ordering::Relaxed);
        }
    }

    /// Returns the peak.
    pub fn get(&self) -> usize {
        self.current.load(Ordering::Relaxed).max(self.previous.load(Ordering::Relaxed))
    }

    fn tick(&self, now: Millis) {
        let period = now.0 / PEAK_PERIOD_MS;
        if self.period.swap(period, Ordering::Relaxed) != period {
            self.previous.store(self.current.swap(0, Ordering::Relaxed), Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connections::client::Origin;
    use crate::connections::client::registry::Clients;

    #[test]
    fn a_peak_lasts_for_two_periods() {
        let peak = RecentPeak::default();
        peak.record(9);
        peak.tick(Millis(PEAK_PERIOD_MS));
        peak.record(2);
        peak.tick(Millis(PEAK_PERIOD_MS + 100));
        assert_eq!(peak.get(), 9);
        peak.tick(Millis(2 * PEAK_PERIOD_MS));
        assert_eq!(peak.get(), 2);
    }

    #[test]
    fn a_connection_is_active_for_four_periods_after_its_last_request() {
        let clients = Clients::default();
        let [one, other] = [(); 2].map(|()| clients.add(Origin::default()));
        let start = other.created.0.next_multiple_of(ACTIVITY_PERIOD_MS);
        let at = |periods: u64| Millis(start + periods * ACTIVITY_PERIOD_MS);
        let count = |now: Millis| clients.totals().active.count(now);
        assert_eq!([count(one.created), count(at(4))], [2, 0]);
        one.record_received(1, at(10));
        one.record_received(1, at(11));
        other.record_received(1, at(10));
        // Output, such as a message for a subscriber, does not count.
        other.touch(at(11));
        assert_eq!([11, 13, 14, 15].map(at).map(count), [2, 2, 1, 0]);
        // This period replaces the one in which `other` was counted.
        one.record_received(1, at(14));
        clients.remove(other.id);
        assert_eq!(count(at(14)), 1);
        clients.remove(one.id);
        one.record_received(1, at(15));
        assert_eq!(count(at(15)), 0);
    }

    #[test]
    fn only_registered_connections_are_counted() {
        let clients = Clients::default();
        let counts = || {
            let ClientTotals { replicas, blocked, watchers, watched_keys, .. } = clients.totals();
            [replicas, blocked, watchers, watched_keys].map(Counter::get)
        };
        let [one, other] = [(); 2].map(|()| clients.add(Origin::default()));
        one.set_blocked(true);
        one.set_blocked(true);
        one.set_watching(3);
        other.set_watching(2);
        other.mark_replica();
        assert_eq!(counts(), [1, 1, 2, 5]);
        clients.set_memory(&one, 100);
        assert_eq!(clients.evict(0, 0).len(), 1);
        assert_eq!(counts(), [1, 0, 1, 2]);
        one.set_watching(7);
        clients.remove(one.id);
        assert_eq!(counts(), [1, 0, 1, 2]);
        clients.remove(other.id);
        assert_eq!(counts(), [0; 4]);
    }
}
