//! The lag of a standby primary, from samples of its source's offset. It needs no synchronized clocks.

use base::{Millis, Offset};
use std::collections::VecDeque;

/// The maximum number of samples that have not been reached yet.
const SAMPLES_MAX: usize = 1024;

/// Samples of the source's offset, oldest first, each with the time at which it was requested.
#[derive(Debug, Default)]
pub struct Progress {
    samples: VecDeque<(Millis, Offset)>,
}

impl Progress {
    /// Records that the source's stream had reached at most `offset` at the time `at`. The local one ends at `applied`.
    pub fn add(&mut self, at: Millis, offset: Offset, applied: Offset) {
        // A failover of the source can lower the offset.
        self.samples.retain(|&(_, earlier)| earlier <= offset.max(applied));
        // The newest sample is replaced, because the oldest ones are reached next and bound the lag.
        if self.samples.len() == SAMPLES_MAX {
            self.samples.pop_back();
        }
        self.samples.push_back((at, offset));
        // The last sample that has been reached remains, because `lag` measures from it.
        while self.samples.get(1).is_some_and(|&(_, next)| next <= applied) {
            self.samples.pop_front();
        }
    }

    /// Returns an upper bound on the age of the oldest missing write, or `None` if no sample has been reached.
    pub fn lag(&self, now: Millis, applied: Offset) -> Option<Millis> {
        let reached = self.samples.iter().take_while(|&&(_, offset)| offset <= applied).last();
        reached.map(|&(at, _)| now.since(at))
    }

    /// Returns the number of bytes up to the newest sample.
    pub fn lag_bytes(&self, applied: Offset) -> u64 {
        self.samples.back().map_or(0, |&(_, offset)| offset.0.saturating_sub(applied.0))
    }
}
