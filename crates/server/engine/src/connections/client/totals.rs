//! Totals over all connections, which are updated as connections change so that INFO does not have to visit them.

use crate::telemetry::counter::Counter;
use base::Millis;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// The length of each of the two periods that a recent peak covers, in milliseconds.
const PEAK_PERIOD_MS: u64 = 4_000;

/// The state of one connection that the totals include.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Contribution {
    pub(super) is_replica: bool,
    pub(super) is_blocked: bool,
    pub(super) is_subscriber: bool,
    pub(super) watched_keys: u32,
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
    }

    /// Forgets old peaks. `now` is the monotonic time.
    pub(crate) fn tick(&self, now: Millis) {
        self.input_peak.tick(now);
        self.output_peak.tick(now);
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
