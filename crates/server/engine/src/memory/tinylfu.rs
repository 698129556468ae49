//! The state of the `tinylfu` eviction policies, which resist scans and follow a changing working set.
//!
//! As in W-TinyLFU, a key competes by how often it was used, that count survives its eviction (`keyspace/src/ghosts.rs`), and
//! counts are halved as they age. There are no queues: a sampled key scores `age / uses^weight`. With a weight of 0 that is LRU,
//! and with the highest weight, keys that were used once leave first.
//!
//! The weight adapts by comparison with LRU. An access is a *gain* if LRU would have evicted the key, and a *loss* if only
//! LRU would still hold it. Accesses record that in the key (`data::access`), and eviction counts it in its samples, so that
//! reads update no shared counter.
//!
//! Time is measured in *ticks*, which advance with the turnover of the cache instead of the clock.
//!
//! Source: Einziger, Friedman and Manes, "`TinyLFU`: A Highly Efficient Cache Admission Policy" (2017); Einziger and others,
//! "Adaptive Software Cache Management" (2018).

use crate::data::access::{Ticks, USES_MAX, Usage};
use base::lock::{Mutex, Rank};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU16, AtomicU32};

/// The number of ticks in which as many keys leave as the cache holds.
const TICKS_PER_TURNOVER: usize = 32;
/// The bounds and the steps of the weight. It falls faster than it rises, because a stale cache costs more than a scan.
const WEIGHT_MAX: f64 = 5.0;
const WEIGHT_UP: f64 = 0.25;
const WEIGHT_DOWN: f64 = 1.0;
/// The share of the gains and losses that remains after a tick.
const RETAINED_SHARE: f64 = 0.9;
/// The number of removals that a thread counts before it reports them, at most.
const REPORTED_REMOVALS: usize = 64;

/// The clock and the weight, which all threads share.
#[derive(Debug)]
pub(crate) struct TinyLfu {
    ticks: AtomicU16,
    /// For each number of uses, the score of one tick of age.
    factors: [AtomicU32; USES_MAX as usize + 1],
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    weight: f64,
    gains: f64,
    losses: f64,
    /// The removals of the current tick.
    removals: usize,
}

/// What one thread has seen since its last report.
#[derive(Debug, Default)]
pub(crate) struct Observations {
    gains: u32,
    losses: u32,
    removals: usize,
}

impl Observations {
    /// Counts a random key.
    pub(crate) fn sampled(&mut self, usage: Usage) {
        self.gains += u32::from(usage.is_gain && usage.age == 0);
        self.losses += u32::from(usage.is_loss && usage.age == 0);
    }

    /// Counts a key that has left memory, out of about `keys`.
    pub(crate) fn removed(&mut self, policy: &TinyLfu, keys: usize) {
        self.removals += 1;
        let per_tick = (keys / TICKS_PER_TURNOVER).max(1);
        if self.removals >= (per_tick / 8).min(REPORTED_REMOVALS) {
            policy.report(&std::mem::take(self), per_tick);
        }
    }
}

impl Default for TinyLfu {
    fn default() -> TinyLfu {
        let policy = TinyLfu {
            ticks: AtomicU16::new(0),
            factors: Default::default(),
            state: Mutex::new(Rank::Leaf, State { weight: WEIGHT_MAX, ..State::default() }),
        };
        policy.set_weight(WEIGHT_MAX);
        policy
    }
}

impl TinyLfu {
    /// Returns the clock.
    #[inline]
    pub(crate) fn ticks(&self) -> Ticks {
        Ticks(self.ticks.load(Relaxed))
    }

    /// Returns the score of a key. Higher scores leave first.
    pub(crate) fn score(&self, usage: Usage) -> u64 {
        (u64::from(usage.age) + 1) * u64::from(self.factors[usize::from(usage.uses)].load(Relaxed))
    }

    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "from 1 to 2^24")]
    fn set_weight(&self, weight: f64) {
        for uses in 1..=USES_MAX {
            let factor = f64::from(1 << 24) / f64::from(uses).powf(weight);
            self.factors[usize::from(uses)].store(factor as u32, Relaxed);
        }
    }

    fn report(&self, seen: &Observations, removals_per_tick: usize) {
        let mut state = self.state.lock();
        state.gains += f64::from(seen.gains);
        state.losses += f64::from(seen.losses);
        state.removals += seen.removals;
        if state.removals < removals_per_tick {
            return;
        }
        let step = if state.losses > state.gains { -WEIGHT_DOWN } else { WEIGHT_UP };
        *state = State {
            weight: (state.weight + step).clamp(0.0, WEIGHT_MAX),
            gains: (state.gains * RETAINED_SHARE).floor(),
            losses: (state.losses * RETAINED_SHARE).floor(),
            removals: 0,
        };
        self.set_weight(state.weight);
        self.ticks.fetch_add(1, Relaxed);
    }
}
