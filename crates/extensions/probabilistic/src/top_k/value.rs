//! A Top-K sketch: `depth` rows of `width` buckets, and a heap of the most frequent items.
//!
//! A bucket holds a fingerprint and a count. Another item that maps to it decrements the count with the probability
//! `decay ^ count`, and takes over the bucket at 0. The random numbers come from a generator whose state is part of the
//! value, and the probability needs only multiplications, so all nodes that apply the same commands stay equal.
//!
//! Source: Gong and others, "`HeavyKeeper`: an accurate algorithm for finding top-k elephant flows".

use super::heap::{Entry, Heap};
use crate::chunks::Chunks;
use crate::murmur::{murmur32, row_cells};
use engine::budget::{Budget, Exceeded};
use std::sync::Arc;

const FINGERPRINT_SEED: u32 = 1919;

/// The work of one attempt to decay a count, which computes a power if it succeeds.
const STEPS_PER_DRAW: usize = 6;

/// The number of different random numbers.
const DRAW_RANGE: f64 = 4_294_967_296.0;

#[derive(Clone, Copy, Debug)]
pub(super) struct Shape {
    pub(super) k: u32,
    pub(super) width: u32,
    pub(super) depth: u32,
    pub(super) decay: f64,
}

#[derive(Clone, Debug)]
pub(super) struct TopK {
    pub(super) shape: Shape,
    /// Two 32-bit words per bucket: the fingerprint and the count.
    pub(super) buckets: Chunks,
    pub(super) heap: Heap,
    /// The number of random numbers generated so far, which is the state of the generator.
    pub(super) draws: u32,
}

impl Shape {
    pub(super) fn is_decay(decay: f64) -> bool {
        decay > 0.0 && decay <= 1.0
    }

    /// Returns the bytes of all buckets.
    pub(super) fn table_len(self) -> u64 {
        (u64::from(self.width) * u64::from(self.depth)).saturating_mul(8)
    }

    /// Iterates over the index of the first word of each bucket of `item`.
    fn buckets_of(self, item: &[u8]) -> impl Iterator<Item = usize> {
        row_cells(item, self.width as usize, self.depth as usize).map(|cell| 2 * cell)
    }
}

impl TopK {
    /// Creates an empty sketch. Returns `None` if there is not enough memory.
    pub(super) fn new(shape: Shape, budget: &Budget<'_>) -> Option<TopK> {
        let heap_bytes = u64::from(shape.k) * size_of::<Entry>() as u64;
        budget.approve_value(shape.table_len().checked_add(heap_bytes)?)?;
        let buckets = Chunks::zeroed(shape.table_len().try_into().ok()?);
        Some(TopK {
            shape,
            buckets,
            heap: Heap::new(vec![Entry::default(); shape.k as usize]),
            draws: 0,
        })
    }

    /// Accounts for looking up `items` in the buckets and in the heap.
    pub(super) fn spend_on_items<'a>(
        &self,
        budget: &Budget<'_>,
        items: impl Iterator<Item = &'a [u8]>,
    ) -> Result<(), Exceeded> {
        crate::row::spend_on_items(
            budget,
            items,
            self.shape.depth as usize,
            self.shape.k as usize / 8,
        )
    }

    /// Increases the counts of items, and returns the item that each expels from the heap. An error changes nothing.
    pub(super) fn add_all(
        &mut self,
        increments: &[(&[u8], u32)],
        budget: &Budget<'_>,
    ) -> Result<Vec<Option<Arc<[u8]>>>, Exceeded> {
        self.spend_on_items(budget, increments.iter().map(|(item, _)| *item))?;
        let total: usize = increments.iter().map(|(_, increment)| *increment as usize).sum();
        // The worst case is rare, so a request that might exceed the budget is tried on a copy.
        let mut copy = (!budget
            .can_spend(total.saturating_mul(STEPS_PER_DRAW * self.shape.depth as usize)))
        .then(|| self.clone());
        let budget = copy.is_some().then_some(budget);
        let sketch = copy.as_mut().unwrap_or(self);
        let expelled = increments
            .iter()
            .map(|&(item, increment)| sketch.add(item, increment, budget))
            .collect::<Result<_, _>>()?;
        if let Some(copy) = copy {
            *self = copy;
        }
        Ok(expelled)
    }

    fn add(
        &mut self,
        item: &[u8],
        increment: u32,
        budget: Option<&Budget<'_>>,
    ) -> Result<Option<Arc<[u8]>>, Exceeded> {
        let fingerprint = murmur32(item, FINGERPRINT_SEED);
        let mut count = 0;
        for at in self.shape.buckets_of(item) {
            let draws = self.draws;
            count = count.max(self.add_to_bucket(at, fingerprint, increment));
            if let Some(budget) = budget {
                budget.spend(STEPS_PER_DRAW * self.draws.wrapping_sub(draws) as usize)?;
            }
        }
        Ok(self.heap.offer(item, fingerprint, count))
    }

    pub(super) fn contains(&self, item: &[u8]) -> bool {
        self.heap.find(item, murmur32(item, FINGERPRINT_SEED)).is_some()
    }

    /// Estimates the count of `item` from its buckets.
    pub(super) fn count(&self, item: &[u8]) -> u32 {
        let fingerprint = murmur32(item, FINGERPRINT_SEED);
        let floor = if self.contains(item) { self.heap.lowest_count() } else { 0 };
        let owned = self.shape.buckets_of(item).filter(|&at| self.buckets.word(at) == fingerprint);
        owned.map(|at| self.buckets.word(at + 1)).filter(|&count| count >= floor).fold(0, u32::max)
    }

    /// Returns the count that the bucket then holds for `fingerprint`.
    fn add_to_bucket(&mut self, at: usize, fingerprint: u32, mut increment: u32) -> u32 {
        let mut count = self.buckets.word(at + 1);
        if count > 0 && self.buckets.word(at) != fingerprint {
            (count, increment) = self.decay(count, increment);
            if count > 0 {
                self.buckets.set_word(at + 1, count);
                return 0;
            }
        }
        count = count.saturating_add(increment);
        self.buckets.set_word(at, fingerprint);
        self.buckets.set_word(at + 1, count);
        count
    }

    /// Tries to decrement `count` once per attempt. Returns the new count and, if that is 0, the remaining attempts
    /// including the last successful one.
    fn decay(&mut self, mut count: u32, attempts: u32) -> (u32, u32) {
        let mut threshold = power(self.shape.decay, count) * DRAW_RANGE;
        // No random number is below such a threshold.
        if threshold < 0.5 {
            return (count, 0);
        }
        for remaining in (1..=attempts).rev() {
            if f64::from(self.draw()) + 0.5 < threshold {
                count -= 1;
                if count == 0 {
                    return (0, remaining);
                }
                threshold = power(self.shape.decay, count) * DRAW_RANGE;
            }
        }
        (count, 0)
    }

    /// Returns the next random number: a Weyl sequence, mixed by the finalizer of `MurmurHash3`.
    fn draw(&mut self) -> u32 {
        self.draws = self.draws.wrapping_add(1);
        let mut bits = self.draws.wrapping_mul(0x9e37_79b9);
        bits = (bits ^ bits >> 16).wrapping_mul(0x85eb_ca6b);
        bits = (bits ^ bits >> 13).wrapping_mul(0xc2b2_ae35);
        bits ^ bits >> 16
    }
}

/// Raises `base` to a power. Unlike `powi`, it has the same result on every platform.
fn power(mut base: f64, mut exponent: u32) -> f64 {
    let mut result = 1.0;
    while exponent > 0 {
        if exponent % 2 == 1 {
            result *= base;
        }
        (base, exponent) = (base * base, exponent / 2);
    }
    result
}
