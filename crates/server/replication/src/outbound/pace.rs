//! Tracks the replicas' read progress, and whether writes are throttled.

use base::{Millis, Offset};

/// Writes do not wait for a replica that has read nothing for this long.
const STALL_MAX: Millis = Millis(1000);

/// Minimum interval between log lines about throttling.
pub(super) const LOG_INTERVAL: Millis = Millis(60_000);

/// Whether writes are throttled, and when that was last logged.
#[derive(Default)]
pub(super) struct Throttle {
    pub(super) holds: bool,
    pub(super) logged_at: Option<Millis>,
}

/// A replica's stream offset, and when it last advanced.
#[derive(Default)]
pub(super) struct Pace {
    at: Offset,
    since: Millis,
}

impl Pace {
    /// Returns whether a replica that has reached `at` is still making progress.
    pub(super) fn is_progressing(&mut self, now: Millis, at: Offset) -> bool {
        if at != self.at {
            *self = Pace { at, since: now };
        }
        now.since(self.since) < STALL_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_stalled_for_a_second_is_not_waited_for() {
        let mut pace = Pace::default();
        for (now, at, is_progressing) in [
            (5000, 10, true),
            (5999, 10, true),
            (6000, 10, false),
            (9000, 11, true),
            (10_000, 11, false),
        ] {
            assert_eq!(pace.is_progressing(Millis(now), Offset(at)), is_progressing, "{now}");
        }
    }
}
