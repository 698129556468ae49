//! The recent rate of a counter, which `INFO` reports as `instantaneous_*`.

use base::Millis;

/// The number of samples that are averaged.
const SAMPLES: usize = 16;

/// The rate of one counter.
#[derive(Clone, Copy, Debug, Default)]
pub struct Rate {
    /// The time and counter value of the last sample.
    last: Option<(Millis, u64)>,
    per_second: [u64; SAMPLES],
    next: usize,
}

impl Rate {
    /// Takes a sample. Called 10 times per second.
    pub fn sample(&mut self, now: Millis, total: u64) {
        if let Some((then, before)) = self.last {
            let grown = total.saturating_sub(before);
            self.per_second[self.next] = grown.saturating_mul(1000) / now.since(then).0.max(1);
            self.next = (self.next + 1) % SAMPLES;
        }
        self.last = Some((now, total));
    }

    /// Returns the average increase per second.
    pub fn per_second(&self) -> u64 {
        self.per_second.iter().sum::<u64>() / SAMPLES as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mean_of_the_last_samples() {
        let mut rate = Rate::default();
        for (tick, total) in (0..=16).map(|tick| (tick, tick * 5)) {
            rate.sample(Millis(tick * 100), total);
        }
        assert_eq!(rate.per_second(), 50);
        // The counter stops, and a reset does not count as an increase.
        for tick in 17..25 {
            rate.sample(Millis(tick * 100), 0);
        }
        assert_eq!(rate.per_second(), 25);
    }
}
