//! The state of the incremental removal of expired elements from a table.
//!
//! `soonest` is a lower bound on the next expiry. Every complete pass makes it exact, which avoids unnecessary sweeps.

use base::Millis;

/// The bound when no element expires.
const NEVER: Millis = Millis(u64::MAX);

/// A cursor-based pass over a table, a few buckets at a time.
pub(crate) struct Sweep {
    /// No element expires before this time.
    soonest: Millis,
    cursor: u64,
    /// The earliest expiry that the current pass has seen or that was set during it.
    pass_min: Millis,
}

impl Default for Sweep {
    fn default() -> Sweep {
        Sweep { soonest: NEVER, cursor: 0, pass_min: NEVER }
    }
}

impl Sweep {
    /// Returns a lower bound on the next expiry.
    #[inline]
    pub(crate) fn soonest(&self) -> Millis {
        self.soonest
    }

    /// Records the expiry of an element. `is_first` indicates that no other element has an expiry, which resets the
    /// sweep.
    pub(crate) fn note(&mut self, at: Option<Millis>, is_first: bool) {
        if let Some(at) = at {
            if is_first {
                *self = Sweep::default();
            }
            self.soonest = self.soonest.min(at);
            self.pass_min = self.pass_min.min(at);
        }
    }

    /// Visits at most `buckets` buckets, resuming where the last call stopped. `drain` receives the cursor and a
    /// tracker for checking expiries, and returns the next cursor. Returns true if the pass is complete, in which case
    /// `soonest` is exact.
    pub(crate) fn run(
        &mut self,
        buckets: usize,
        mut drain: impl FnMut(u64, &mut ExpiryTracker<'_>) -> u64,
    ) -> bool {
        for _ in 0..buckets {
            if self.cursor == 0 {
                self.pass_min = NEVER;
            }
            self.cursor = drain(self.cursor, &mut ExpiryTracker(&mut self.pass_min));
            if self.cursor == 0 {
                self.soonest = self.pass_min;
                return true;
            }
        }
        false
    }
}

/// Tracks the earliest remaining expiry that a pass has seen.
pub(crate) struct ExpiryTracker<'a>(&'a mut Millis);

impl ExpiryTracker<'_> {
    /// Returns whether an element with expiry `at` has expired by `now`. If not, includes `at` in the bound.
    pub(crate) fn has_expired(&mut self, at: Option<Millis>, now: Millis) -> bool {
        let at = at.unwrap_or(NEVER);
        let expired = at <= now;
        if !expired {
            *self.0 = at.min(*self.0);
        }
        expired
    }
}
