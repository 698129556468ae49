//! The access clock: 24 bits in every entry that record when, or how often, the entry was accessed.
//!
//! Under an LRU or LRM policy, or without a policy, the bits hold seconds. Under an LFU policy, the upper 16 bits hold the
//! last update time in minutes and the lower 8 bits hold a counter. The counter grows logarithmically with accesses and
//! decays by 1 every `lfu-decay-time` minutes.
//!
//! Under a `tinylfu` policy, the upper 16 bits hold the tick of the last access (see `memory::tinylfu`). The lower 8 bits hold an
//! exact count of up to 7 uses, which starts at the same value as the LFU counter, and two flags.
//!
//! A snapshot stores the idle time or the counter, so only the elapsed fraction of a minute or decay period is lost.
//! Seconds wrap after 194 days; longer idle times are saved and loaded as 194 days.
//!
//! Source: Redis documentation, "Key eviction"; behavior observed with Redis 7.0.

use base::Millis;
use base::random::Random;
use rdb::Attributes;
use std::cell::RefCell;

/// Bits of an entry's access word.
pub const ACCESS_MASK: u32 = 0x00ff_ffff;
/// The LFU counter of a new entry, as in Redis.
const LFU_START: u32 = 5;
/// The highest LFU counter.
const LFU_MAX: u32 = 255;
/// Mask of the minutes in an access word.
const MINUTES_MASK: u32 = 0xffff;

/// The highest count of uses under a `tinylfu` policy.
pub(crate) const USES_MAX: u8 = 7;
/// The number of ticks after which that count is halved: 20 turnovers of the cache.
const HALF_LIFE_TICKS: u16 = 640;
/// The age at which LRU is assumed to evict a key. It is 3/4 of a turnover, because hits also age the other keys.
const HORIZON_TICKS: u16 = 24;
/// In the current tick, an access has found a key that LRU would have evicted, or has missed one that LRU would have held.
const GAIN: u32 = 1 << 7;
const LOSS: u32 = 1 << 6;

thread_local! {
    static RANDOM: RefCell<Random> = RefCell::new(Random::from_system());
}

/// Growth and decay parameters of the LFU counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lfu {
    /// `lfu-log-factor`.
    pub log_factor: u32,
    /// `lfu-decay-time`; 0 disables decay.
    pub decay_minutes: u32,
}

/// The current tick of the `tinylfu` policies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ticks(pub u16);

/// How accesses are counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Counting {
    /// As in Redis.
    Lfu(Lfu),
    /// For the `tinylfu` policies.
    Tiny(Ticks),
}

/// The contents of an access word under a `tinylfu` policy.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    /// The ticks since the last access.
    pub(crate) age: u16,
    /// The number of uses after aging, from 1 to [`USES_MAX`].
    pub(crate) uses: u8,
    pub(crate) is_gain: bool,
    pub(crate) is_loss: bool,
}

impl Ticks {
    /// Decodes an access word, which another policy may have written.
    pub(crate) fn usage(self, access: u32) -> Usage {
        let [counter, low, high, _] = access.to_le_bytes();
        let at = u16::from_le_bytes([low, high]);
        let age = self.0.wrapping_sub(at);
        let halvings =
            (u32::from(at % HALF_LIFE_TICKS) + u32::from(age)) / u32::from(HALF_LIFE_TICKS);
        let uses = (counter & 0x3f).saturating_sub(4).min(USES_MAX).unbounded_shr(halvings).max(1);
        Usage { age, uses, is_gain: access & GAIN != 0, is_loss: access & LOSS != 0 }
    }

    /// Returns the access word of a key that is used now, after `earlier_uses`.
    fn word(self, earlier_uses: u8) -> u32 {
        u32::from(self.0) << 8 | (LFU_START + u32::from(earlier_uses.min(USES_MAX - 1)))
    }

    #[inline(never)]
    fn touched(self, before: u32) -> u32 {
        let Usage { age, uses, .. } = self.usage(before);
        let flags = match age {
            0 => before & (GAIN | LOSS),
            _ if age > HORIZON_TICKS => GAIN,
            _ => 0,
        };
        self.word(uses) | flags
    }

    /// Returns the 19 bits that are remembered of an evicted key: its uses and the tick of its last access.
    pub(crate) fn ghost(self, access: u32) -> u32 {
        u32::from(self.usage(access).uses) << 16 | access >> 8
    }

    /// Returns the access word of a key that returns after its eviction.
    pub(crate) fn revived(self, ghost: u32) -> u32 {
        let Usage { age, uses, .. } =
            self.usage((ghost & 0xffff) << 8 | (LFU_START - 1 + (ghost >> 16)));
        self.word(uses) | if age <= HORIZON_TICKS { LOSS } else { 0 }
    }
}

/// The access clock at a point in time.
#[derive(Clone, Copy, Debug)]
pub struct AccessClock {
    now_s: u32,
    counting: Option<Counting>,
}

impl AccessClock {
    /// Creates a clock at Unix time `now_s`. It counts accesses if `counting` is set, and seconds otherwise.
    #[inline]
    pub fn new(now_s: u32, counting: Option<Counting>) -> AccessClock {
        AccessClock { now_s, counting }
    }

    /// Returns a clock with the same mode at Unix time `now`, truncated to 31 bits of seconds.
    #[inline]
    pub fn at(self, now: Millis) -> AccessClock {
        AccessClock { now_s: seconds(now), ..self }
    }

    /// Returns the clock for an access at the earlier Unix time `at`. A count of accesses cannot be backdated.
    pub(crate) fn backdated(self, at: Millis) -> AccessClock {
        if self.is_lfu() {
            self
        } else {
            AccessClock { now_s: self.now_s.min(seconds(at)), ..self }
        }
    }

    /// Returns whether the clock counts accesses.
    #[inline]
    pub fn is_lfu(self) -> bool {
        self.counting.is_some()
    }

    /// Returns the clock of the `tinylfu` policies, if one of them is selected.
    #[inline]
    pub(crate) fn ticks(self) -> Option<Ticks> {
        if let Some(Counting::Tiny(ticks)) = self.counting { Some(ticks) } else { None }
    }

    /// Returns the access word of a new entry.
    #[inline]
    pub fn fresh(self) -> u32 {
        if self.is_lfu() { self.word(LFU_START) } else { self.now_s & ACCESS_MASK }
    }

    /// Returns the access word that replaces `before` when the entry is accessed now.
    #[inline]
    pub fn touched(self, before: u32) -> u32 {
        match self.counting {
            None => self.now_s & ACCESS_MASK,
            Some(Counting::Lfu(lfu)) => self.word(bumped(self.frequency(before), lfu.log_factor)),
            Some(Counting::Tiny(ticks)) => ticks.touched(before),
        }
    }

    /// Like [`AccessClock::touched`], for an access on another primary, where the LFU counter has reached `frequency`.
    /// Only a sample of those accesses arrives, so the higher counter applies.
    pub(crate) fn touched_elsewhere(self, before: u32, frequency: u8) -> u32 {
        let touched = self.touched(before);
        let frequency = u32::from(frequency);
        if self.is_lfu() && self.frequency(touched) < frequency {
            self.word(frequency)
        } else {
            touched
        }
    }

    /// Returns the access word for the idle time or frequency in `saved`, or `None` if the attribute that the current
    /// policy needs is missing.
    pub fn restored(self, saved: &Attributes) -> Option<u32> {
        if self.is_lfu() {
            return saved.lfu_frequency.map(|counter| self.word(counter.into()));
        }
        let idle_s = u32::try_from(saved.lru_idle_s?).unwrap_or(u32::MAX).min(ACCESS_MASK);
        Some(self.now_s.wrapping_sub(idle_s) & ACCESS_MASK)
    }

    /// Converts an access word to the idle time or frequency that a snapshot stores.
    pub fn attributes(self, access: u32) -> Attributes {
        let counter = || u8::try_from(self.frequency(access)).unwrap_or(u8::MAX);
        Attributes {
            lru_idle_s: (!self.is_lfu()).then(|| self.idle_s(access)),
            lfu_frequency: self.is_lfu().then(counter),
            ..Attributes::default()
        }
    }

    /// Returns the idle time, in seconds, of an entry with this access word.
    pub fn idle_s(self, access: u32) -> u64 {
        u64::from(self.now_s.wrapping_sub(access) & ACCESS_MASK)
    }

    /// Returns the LFU counter of an access word, after decay.
    pub fn frequency(self, access: u32) -> u32 {
        let decay = match self.counting {
            Some(Counting::Tiny(ticks)) => {
                return LFU_START - 1 + u32::from(ticks.usage(access).uses);
            }
            Some(Counting::Lfu(lfu)) => lfu.decay_minutes,
            None => 0,
        };
        let counter = access & LFU_MAX;
        let elapsed = self.minutes().wrapping_sub(access >> 8) & MINUTES_MASK;
        counter.saturating_sub(elapsed.checked_div(decay).unwrap_or(0))
    }

    /// Returns the access word for a counter that is updated now.
    fn word(self, counter: u32) -> u32 {
        match self.ticks() {
            Some(ticks) => {
                ticks.word(u8::try_from(counter.saturating_sub(LFU_START)).unwrap_or(USES_MAX))
            }
            None => (self.minutes() << 8) | counter,
        }
    }

    fn minutes(self) -> u32 {
        (self.now_s / 60) & MINUTES_MASK
    }
}

/// Truncates the Unix time `now` to 31 bits of seconds.
pub(crate) fn seconds(now: Millis) -> u32 {
    u32::try_from((now.0 / 1000) & 0x7fff_ffff).unwrap_or(0)
}

/// Returns the counter after one more access: it grows with probability 1 in `(counter - 5) * factor + 1`.
fn bumped(counter: u32, log_factor: u32) -> u32 {
    if counter >= LFU_MAX {
        return LFU_MAX;
    }
    let above = u64::from(counter.saturating_sub(LFU_START));
    let grows = RANDOM.with_borrow_mut(|random| random.one_in(above * u64::from(log_factor) + 1));
    counter + u32::from(grows)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lfu_at(now_s: u32, log_factor: u32, decay_minutes: u32) -> AccessClock {
        AccessClock::new(now_s, Some(Counting::Lfu(Lfu { log_factor, decay_minutes })))
    }

    #[test]
    fn seconds_wrap_at_24_bits() {
        let clock = AccessClock::new(0x0100_0005, None);
        assert_eq!(clock.fresh(), 5);
        assert_eq!(clock.idle_s(3), 2);
        assert_eq!(clock.idle_s(0x00ff_ffff), 6);
    }

    fn idle(seconds: u64) -> Attributes {
        Attributes { lru_idle_s: Some(seconds), ..Attributes::default() }
    }

    fn often(counter: u8) -> Attributes {
        Attributes { lfu_frequency: Some(counter), ..Attributes::default() }
    }

    #[test]
    fn snapshot_attributes_round_trip() {
        let clock = AccessClock::new(0x0100_0005, None);
        for (saved, restored) in
            [(0, 0), (5, 5), (6, 6), (0x00ff_ffff, 0x00ff_ffff), (u64::MAX, 0x00ff_ffff)]
        {
            let access = clock.restored(&idle(saved)).unwrap();
            assert_eq!(clock.attributes(access), idle(restored));
        }
        assert_eq!(clock.restored(&often(7)), None);
        assert_eq!(clock.restored(&Attributes::default()), None);
        let clock = lfu_at(6_000, 10, 1);
        for counter in [0, 5, 255] {
            let access = clock.restored(&often(counter)).unwrap();
            assert_eq!(clock.attributes(access), often(counter));
            let later = clock.at(Millis(6_119_000)).attributes(access);
            assert_eq!(later, often(counter.saturating_sub(1)));
        }
        assert_eq!(clock.restored(&idle(7)), None);
    }

    /// The comments in Redis's `redis.conf` give 10, 142 and 11 for the last three cases.
    #[test]
    fn counters_grow_logarithmically() {
        const TIMES: u32 = 20;
        RANDOM.set(Random::from_seed(1));
        for (factor, uses, least, most) in
            [(0, 100, 105, 105), (10, 100, 8, 11), (10, 100_000, 130, 155), (100, 1_000, 9, 12)]
        {
            let clock = lfu_at(600, factor, 1);
            let used = || (0..uses).fold(clock.fresh(), |access, _| clock.touched(access));
            let sum: u32 = (0..TIMES).map(|_| clock.frequency(used())).sum();
            let mean = sum / TIMES;
            assert!((least..=most).contains(&mean), "{factor} {uses}: {mean}");
        }
    }

    #[test]
    fn uses_survive_an_eviction_and_are_halved_with_age() {
        let at = Ticks;
        let access = (0..20).fold(at(65_530).word(0), |access, _| at(65_530).touched(access));
        let uses = |now, access| at(now).usage(access).uses;
        assert_eq!([uses(3, access), uses(640, access), uses(30_000, access)], [7, 3, 1]);
        let ghost = at(5).ghost(at(2).touched(at(1).word(0)));
        let [soon, late] = [26, 27].map(|now| at(now).usage(at(now).revived(ghost)));
        assert_eq!((soon.uses, soon.is_loss, late.uses, late.is_loss), (3, true, 3, false));
    }

    #[test]
    fn counters_decay_with_time() {
        let access = lfu_at(600, 10, 1).fresh();
        for (now_s, decay, expected) in
            [(600, 1, 5), (659, 1, 5), (660, 1, 4), (660, 2, 5), (6_000, 1, 0), (6_000, 0, 5)]
        {
            assert_eq!(lfu_at(now_s, 10, decay).frequency(access), expected, "{now_s} {decay}");
        }
    }
}
