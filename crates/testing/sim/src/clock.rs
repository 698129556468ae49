//! Simulated host clocks. Each state machine uses its host's clock, which can drift and can jump forward, as after a VM
//! migration. It never goes backwards, because Redoubt uses monotonic clocks.

use base::Millis;

/// The rate of an accurate clock.
pub(crate) const NOMINAL_RATE: u64 = 1_000;

/// A clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    /// The clock's reading at the simulation time `since`.
    shown: Millis,
    since: Millis,
    /// The milliseconds by which the clock advances per second of simulation time.
    rate: u64,
}

impl Clock {
    /// Creates a clock that is accurate at `now`.
    pub(crate) fn new(now: Millis, rate: u64) -> Clock {
        Clock { shown: now, since: now, rate }
    }

    /// Returns the clock's reading at the simulation time `now`.
    pub(crate) fn at(&self, now: Millis) -> Millis {
        self.shown + Millis(now.since(self.since).0.saturating_mul(self.rate) / NOMINAL_RATE)
    }

    /// Returns the simulation time at which the clock reads `time`.
    pub(crate) fn reaches(&self, time: Millis) -> Millis {
        let span = time.since(self.shown).0.saturating_mul(NOMINAL_RATE);
        self.since + Millis(span.div_ceil(self.rate))
    }

    /// Advances the clock by `span` instantly.
    pub(crate) fn jump(&mut self, now: Millis, span: u64) {
        *self = Clock { shown: self.at(now) + Millis(span), since: now, rate: self.rate };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_shown_when_it_is_reached_and_not_before() {
        for rate in [950, 999, NOMINAL_RATE, 1_037] {
            let mut clock = Clock::new(Millis(10_000), rate);
            clock.jump(Millis(12_345), 500);
            for time in [13_000, 13_001, 77_777] {
                let reached = clock.reaches(Millis(time));
                assert!(clock.at(reached) >= Millis(time), "{rate} {time}");
                assert!(clock.at(Millis(reached.0 - 1)) < Millis(time), "{rate} {time}");
            }
        }
    }
}
