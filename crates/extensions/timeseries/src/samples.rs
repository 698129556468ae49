//! The samples of a series, as a sequence of chunks.
//!
//! Invariants: timestamps ascend across all chunks, and a chunk is empty only if it is the only one. All chunks but the
//! last are reference-counted and immutable, so a clone copies the data of one chunk.

use crate::chunk::{Chunk, Encoding, Position};
use crate::sample::{Direction, Sample, Timestamp};
use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::sync::Arc;
use values::RelocationStep;

/// The allocation of a shared chunk, without its words.
const SHARED_CHUNK_BYTES: usize = size_of::<Chunk>() + 2 * size_of::<usize>();

/// Samples in ascending order.
#[derive(Clone, Debug)]
pub(crate) struct Samples {
    closed: VecDeque<Arc<Chunk>>,
    open: Chunk,
    closed_len: usize,
    closed_bytes: usize,
    /// The position of the last `set`, until a chunk is rewritten. Late samples usually arrive in ascending order.
    hint: Option<Box<Position>>,
}

impl Samples {
    pub(crate) fn new(encoding: Encoding, chunk_size: usize) -> Samples {
        let open = Chunk::new(encoding, chunk_size);
        Samples { closed: VecDeque::new(), open, closed_len: 0, closed_bytes: 0, hint: None }
    }

    pub(crate) fn encoding(&self) -> Encoding {
        self.open.encoding
    }

    pub(crate) fn len(&self) -> usize {
        self.closed_len + self.open.len
    }

    pub(crate) fn last(&self) -> Option<Sample> {
        (self.open.len > 0).then(|| self.open.last())
    }

    pub(crate) fn chunk_count(&self) -> usize {
        self.closed.len() + 1
    }

    pub(crate) fn chunks(&self) -> impl DoubleEndedIterator<Item = &Chunk> {
        (0..self.chunk_count()).map(|index| self.chunk(index))
    }

    fn chunk(&self, index: usize) -> &Chunk {
        self.closed.get(index).map_or(&self.open, |chunk| chunk)
    }

    /// Returns the index of the last chunk that starts at or before `at`, or else 0.
    fn locate(&self, at: Timestamp) -> usize {
        if self.open.first.at <= at {
            return self.closed.len();
        }
        self.closed.partition_point(|chunk| chunk.first.at <= at).saturating_sub(1)
    }

    /// Returns the last chunk that starts before `at`.
    pub(crate) fn chunk_before(&self, at: Timestamp) -> Option<&Chunk> {
        Some(self.chunk(self.locate(at - 1))).filter(|chunk| chunk.len > 0 && chunk.first.at < at)
    }

    /// Iterates over the samples in `range`, decoding one chunk at a time.
    pub(crate) fn range(
        &self,
        range: RangeInclusive<Timestamp>,
        direction: Direction,
    ) -> impl Iterator<Item = Sample> + '_ {
        let (from, to) = range.into_inner();
        let (low, high) = (self.locate(from), self.locate(to));
        (low..=high).flat_map(move |index| {
            let is_reverse = direction == Direction::Reverse;
            let chunk = self.chunk(if is_reverse { high - (index - low) } else { index });
            let inside = chunk.iter().skip_while(|sample| sample.at < from);
            let mut samples: Vec<_> = inside.take_while(|sample| sample.at <= to).collect();
            if is_reverse {
                samples.reverse();
            }
            samples
        })
    }

    /// Returns the steps that storing a sample at `at` counts toward the work limit. Rewriting a chunk of the default size is
    /// free, so that a batch of late samples can have any length.
    pub(crate) fn rewrite_steps(&self, at: Timestamp) -> usize {
        const FREE_SAMPLES: usize = 20_000;
        const STEPS_PER_SAMPLE: usize = 6;
        if self.last().is_none_or(|last| last.at < at) {
            return 0;
        }
        STEPS_PER_SAMPLE * self.chunk(self.locate(at)).len.saturating_sub(FREE_SAMPLES)
    }

    /// Returns the value at `at`.
    pub(crate) fn get(&self, at: Timestamp) -> Option<f64> {
        let last = self.last().filter(|last| at <= last.at)?;
        if at == last.at {
            return Some(last.value);
        }
        let (_, found) = self.chunk(self.locate(at)).seek(at, self.hint.as_deref());
        found.filter(|found| found.at == at).map(|found| found.value)
    }

    /// Appends a sample that is later than all others. Returns whether it started a chunk, which has `chunk_size`.
    pub(crate) fn push(&mut self, sample: Sample, chunk_size: usize) -> bool {
        let is_full = !self.open.push(sample);
        if is_full {
            self.push_chunk(Chunk::of(self.encoding(), chunk_size, [sample]));
        }
        is_full
    }

    /// Appends a chunk whose samples are later than all others.
    pub(crate) fn push_chunk(&mut self, chunk: Chunk) {
        let previous = std::mem::replace(&mut self.open, chunk);
        if previous.len > 0 {
            self.insert_closed(self.closed.len(), previous);
        }
    }

    /// Inserts or overwrites a sample by rewriting its chunk. A chunk that has outgrown `chunk_size` by 20% is split.
    pub(crate) fn set(&mut self, sample: Sample, chunk_size: usize) {
        let mut index = self.locate(sample.at);
        let encoding = self.encoding();
        let chunk = self.chunk(index);
        if chunk.size * 5 > chunk_size * 6 && chunk.len > 1 {
            let all: Vec<_> = chunk.iter().collect();
            let (early, late) = all.split_at(all.len().div_ceil(2));
            self.replace(index, Chunk::fitted(encoding, late));
            self.insert_closed(index, Chunk::fitted(encoding, early));
            index = self.locate(sample.at);
        }
        let chunk = self.chunk(index);
        let (position, _) = chunk.seek(sample.at, self.hint.as_deref());
        self.replace(index, chunk.with(sample, position));
        self.hint = Some(Box::new(position));
    }

    /// Deletes the samples in `range` and returns their number.
    pub(crate) fn delete(&mut self, range: &RangeInclusive<Timestamp>) -> usize {
        self.hint = None;
        let before = self.len();
        let (low, high) = (self.locate(*range.start()), self.locate(*range.end()));
        if low < high {
            for chunk in self.closed.drain(low + 1..high) {
                self.closed_len -= chunk.len;
                self.closed_bytes -= chunk.heap_bytes();
            }
        }
        // Only the chunks at the ends of the range are left.
        for index in (low..=high.min(low + 1)).rev() {
            let chunk = self.chunk(index);
            let is_covered = range.contains(&chunk.first.at) && range.contains(&chunk.last().at);
            if is_covered && !self.closed.is_empty() {
                self.remove(index);
            } else {
                let rest = chunk.iter().filter(|sample| !range.contains(&sample.at));
                self.replace(index, Chunk::of(chunk.encoding, chunk.size, rest));
            }
        }
        before - self.len()
    }

    /// Frees the closed chunks that end before `at`.
    pub(crate) fn trim(&mut self, at: Timestamp) {
        while self.closed.front().is_some_and(|chunk| chunk.last().at < at) {
            self.remove(0);
        }
    }

    fn replace(&mut self, index: usize, chunk: Chunk) {
        self.hint = None;
        let Some(slot) = self.closed.get_mut(index) else {
            self.open = chunk;
            return;
        };
        self.closed_len = self.closed_len - slot.len + chunk.len;
        self.closed_bytes = self.closed_bytes - slot.heap_bytes() + chunk.heap_bytes();
        *slot = Arc::new(chunk);
    }

    fn insert_closed(&mut self, index: usize, chunk: Chunk) {
        self.closed_len += chunk.len;
        self.closed_bytes += chunk.heap_bytes();
        self.closed.insert(index, Arc::new(chunk));
    }

    /// Removes a chunk, unless it is the only one.
    fn remove(&mut self, index: usize) {
        let is_open = index == self.closed.len();
        let taken = if is_open { self.closed.pop_back() } else { self.closed.remove(index) };
        let Some(chunk) = taken else { return };
        self.closed_len -= chunk.len;
        self.closed_bytes -= chunk.heap_bytes();
        if is_open {
            self.open = Arc::unwrap_or_clone(chunk);
        }
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.closed.capacity() * size_of::<Arc<Chunk>>()
            + self.closed.len() * SHARED_CHUNK_BYTES
            + self.closed_bytes
            + self.open.heap_bytes()
            + self.hint.as_deref().map_or(0, size_of_val)
    }

    /// Relocates the chunks of `step`.
    pub(crate) fn relocate(&mut self, step: &mut RelocationStep<'_>) {
        step.mover.vec(&mut self.open.words);
        for chunk in self.closed.range_mut(step.take(self.closed.len())) {
            if step.mover.selects(chunk) {
                *chunk = Arc::new(Chunk::clone(chunk));
            } else if let Some(chunk) = Arc::get_mut(chunk) {
                step.mover.vec(&mut chunk.words);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::random::Random;
    use std::collections::BTreeMap;

    #[test]
    fn a_spliced_chunk_equals_one_encoded_from_scratch() {
        for seed in 0..12 {
            let mut random = Random::from_seed(seed);
            let encoding = if seed < 2 { Encoding::Uncompressed } else { Encoding::Compressed };
            let mut samples = Samples::new(encoding, 48);
            let mut model = BTreeMap::new();
            let mut at = 0;
            for _ in 0..300 {
                at = if random.one_in(5) { random.below(400) } else { at + random.below(4) };
                let value = f64::from_bits(random.below(1 << seed) << 48);
                let sample = Sample { at: at.cast_signed(), value };
                let size = samples.open.size;
                assert_eq!(samples.get(sample.at), model.insert(at, sample).map(|old| old.value));
                samples.set(sample, 1 << 20);
                let expected = Chunk::of(encoding, size, model.values().copied());
                assert_eq!(format!("{:?}", samples.open), format!("{expected:?}"), "seed {seed}");
            }
        }
    }

    #[test]
    fn samples_match_a_sorted_map() {
        for seed in 0..40 {
            let mut random = Random::from_seed(seed);
            let encoding =
                [Encoding::Compressed, Encoding::Uncompressed][usize::from(seed % 4 == 0)];
            let mut samples = Samples::new(encoding, 48);
            let mut model = BTreeMap::new();
            // Each seed uses another width of intervals.
            let scale = 1 << (seed * 53 / 39);
            for step in 0..300 {
                let at = (random.below(step + 5) * scale + random.below(scale)).cast_signed();
                let bits = (random.next_u64() >> 2 >> random.below(62)) << random.below(2);
                let sample = Sample { at, value: f64::from_bits(bits & !(1 << 62)) };
                let range = at..=at + (random.below(20) * scale).cast_signed();
                if random.one_in(15) {
                    let before = model.len();
                    model.retain(|at, _| !range.contains(at));
                    assert_eq!(samples.delete(&range), before - model.len());
                } else {
                    assert_eq!(samples.get(at), model.insert(at, sample).map(|old| old.value));
                    if samples.last().is_none_or(|last| last.at < at) {
                        samples.push(sample, 48);
                    } else {
                        samples.set(sample, 48);
                    }
                }
                let expected = model.range(range.clone()).map(|(_, sample)| *sample);
                assert!(samples.range(range, Direction::Reverse).eq(expected.rev()), "seed {seed}");
                assert_eq!(
                    (samples.len(), samples.last()),
                    (model.len(), model.values().last().copied())
                );
            }
            assert!(samples.range(0..=i64::MAX, Direction::Forward).eq(model.into_values()));
        }
    }
}
