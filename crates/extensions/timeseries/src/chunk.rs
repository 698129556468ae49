//! A chunk: consecutive samples in ascending order, compressed or not.
//!
//! A chunk has the nominal size that it would have in Redis, which determines when it is full and how it is saved. Its
//! allocation grows with its contents, so that a short series is small.

use crate::gorilla::{BitReader, Code, Cursor, copy_bits, write_bits};
use crate::sample::{Sample, Timestamp};
use std::ops::Range;

/// The size of an uncompressed sample.
pub(crate) const SAMPLE_BYTES: usize = 16;
/// The amount by which a compressed chunk grows if an insertion does not fit.
const GROWTH_BYTES: usize = 32;

/// How samples are stored. The discriminants are the codes in RDB data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Encoding {
    Uncompressed = 1,
    Compressed,
}

impl Encoding {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Encoding::Uncompressed => "uncompressed",
            Encoding::Compressed => "compressed",
        }
    }
}

/// Samples in ascending order.
#[derive(Clone, Debug)]
pub(crate) struct Chunk {
    pub(crate) encoding: Encoding,
    /// The nominal size in bytes.
    pub(crate) size: usize,
    pub(crate) len: usize,
    /// The number of bits in use.
    pub(crate) bits: usize,
    pub(crate) words: Vec<u64>,
    pub(crate) first: Sample,
    pub(crate) cursor: Cursor,
}

/// A point between two samples of a chunk, from which decoding or encoding can resume.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Position {
    /// The number of samples before the position.
    len: usize,
    bits: usize,
    cursor: Cursor,
}

impl Chunk {
    pub(crate) fn new(encoding: Encoding, size: usize) -> Chunk {
        let first = Sample::default();
        let cursor = Cursor::at_first(first);
        Chunk { encoding, size, len: 0, bits: 0, words: Vec::new(), first, cursor }
    }

    /// Creates a chunk of `samples`, which is larger than `size` if they need that.
    pub(crate) fn of(
        encoding: Encoding,
        size: usize,
        samples: impl IntoIterator<Item = Sample>,
    ) -> Chunk {
        let mut chunk = Chunk::new(encoding, size);
        for sample in samples {
            chunk.push_growing(sample);
        }
        chunk.words.shrink_to_fit();
        chunk
    }

    /// Creates a chunk of `samples` without room for more than a few further ones.
    pub(crate) fn fitted(encoding: Encoding, samples: &[Sample]) -> Chunk {
        let mut chunk = Chunk::of(encoding, 0, samples.iter().copied());
        if encoding == Encoding::Compressed {
            chunk.size = (chunk.bits.div_ceil(8) + 1) / 8 * 8 + 8;
        }
        chunk
    }

    pub(crate) fn last(&self) -> Sample {
        self.cursor.last
    }

    /// Appends a sample that is later than all others. Returns false if the chunk is full.
    pub(crate) fn push(&mut self, mut sample: Sample) -> bool {
        if sample.value.is_nan() {
            // The sign and payload of a computed NaN depend on the CPU.
            sample.value = f64::from_bits(0x7ff8 << 48);
        }
        let mut cursor = if self.len == 0 { Cursor::at_first(sample) } else { self.cursor };
        let code: Code = match self.encoding {
            Encoding::Uncompressed => {
                cursor.last = sample;
                [(sample.at.cast_unsigned(), 64), (sample.value.to_bits(), 64), (0, 0), (0, 0)]
            }
            Encoding::Compressed if self.len == 0 => Code::default(),
            Encoding::Compressed => cursor.encode(sample),
        };
        let end = self.bits + code.iter().map(|(_, width)| *width as usize).sum::<usize>();
        if end > self.size * 8 {
            return false;
        }
        if end > self.words.capacity() * 64 {
            let wanted = (2 * end.div_ceil(64)).min(self.size.div_ceil(8));
            self.words.reserve_exact(wanted - self.words.len());
        }
        for (field, width) in code {
            write_bits(&mut self.words, self.bits, field, width);
            self.bits += width as usize;
        }
        if self.len == 0 {
            self.first = sample;
        }
        (self.cursor, self.len) = (cursor, self.len + 1);
        true
    }

    /// Iterates over the samples. It yields fewer than `len` if the words are invalid.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Sample> + '_ {
        let mut position = self.start();
        std::iter::from_fn(move || self.read(&mut position))
    }

    /// Returns the position before the first sample at or after `at`, and that sample. Decoding starts at `hint`, a
    /// current position in any chunk of the series, if that is on the way.
    pub(crate) fn seek(
        &self,
        at: Timestamp,
        hint: Option<&Position>,
    ) -> (Position, Option<Sample>) {
        let is_useful =
            |hint: &&Position| hint.len > 0 && (self.first.at..at).contains(&hint.cursor.last.at);
        let mut position = hint.filter(is_useful).copied().unwrap_or_else(|| self.start());
        loop {
            let before = position;
            match self.read(&mut position) {
                Some(sample) if sample.at < at => {}
                found => return (before, found),
            }
        }
    }

    /// Returns a copy in which `sample` is inserted or overwritten at `position`, the result of [`Chunk::seek`].
    ///
    /// The copy equals [`Chunk::of`] its samples. Samples are encoded only until the encoder is back in the state that
    /// it had in this chunk, usually after 2 or 3. The bits before and after those are copied.
    pub(crate) fn with(&self, sample: Sample, mut position: Position) -> Chunk {
        let Position { len, bits, cursor } = position;
        let words = Vec::with_capacity(self.words.len() + GROWTH_BYTES / 8);
        let mut copy = Chunk { words, len, bits: 0, cursor, ..*self };
        copy.append_bits(&self.words, 0..bits);
        copy.push_growing(sample);
        while let Some(next) = self.read(&mut position) {
            if next.at != sample.at {
                copy.push_growing(next);
            }
            if copy.cursor.is_same(&position.cursor) {
                copy.append_bits(&self.words, position.bits..self.bits);
                (copy.len, copy.cursor) = (copy.len + self.len - position.len, self.cursor);
                break;
            }
        }
        copy.words.shrink_to_fit();
        copy
    }

    fn start(&self) -> Position {
        Position { len: 0, bits: 0, cursor: Cursor::at_first(self.first) }
    }

    /// Decodes the sample at `position` and advances past it.
    #[allow(clippy::inline_always, reason = "the decoder's state then stays in registers")]
    #[inline(always)]
    fn read(&self, position: &mut Position) -> Option<Sample> {
        if position.len == self.len {
            return None;
        }
        let mut bits = BitReader::new(&self.words, position.bits);
        position.cursor.last = match self.encoding {
            Encoding::Uncompressed => {
                Sample { at: bits.read(64)?.cast_signed(), value: f64::from_bits(bits.read(64)?) }
            }
            Encoding::Compressed if position.len == 0 => self.first,
            Encoding::Compressed => position.cursor.decode(&mut bits)?,
        };
        (position.len, position.bits) = (position.len + 1, bits.position);
        Some(position.cursor.last)
    }

    /// Like [`Chunk::push`], but enlarges a full chunk.
    fn push_growing(&mut self, sample: Sample) {
        while !self.push(sample) {
            self.grow();
        }
    }

    /// Appends a range of the bits in `words`, and enlarges the chunk as needed.
    fn append_bits(&mut self, words: &[u64], range: Range<usize>) {
        copy_bits(&mut self.words, self.bits, words, range.clone());
        self.bits += range.len();
        while self.bits > self.size * 8 {
            self.grow();
        }
    }

    fn grow(&mut self) {
        self.size +=
            if self.encoding == Encoding::Compressed { GROWTH_BYTES } else { SAMPLE_BYTES };
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.words.capacity() * size_of::<u64>()
    }
}
