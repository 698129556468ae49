//! A chunk: consecutive samples in ascending order, compressed or not.
//!
//! A chunk has the nominal size that it would have in Redis, which determines when it is full and how it is saved. Its
//! allocation grows with its contents, so that a short series is small.

use crate::gorilla::{BitReader, Code, Cursor, write_bits};
use crate::sample::Sample;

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
            while !chunk.push(sample) {
                chunk.size +=
                    if encoding == Encoding::Compressed { GROWTH_BYTES } else { SAMPLE_BYTES };
            }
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
        for field in code {
            write_bits(&mut self.words, self.bits, field);
            self.bits += field.1 as usize;
        }
        if self.len == 0 {
            self.first = sample;
        }
        (self.cursor, self.len) = (cursor, self.len + 1);
        true
    }

    /// Iterates over the samples. It yields fewer than `len` if the words are invalid.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Sample> + '_ {
        let (mut bits, mut cursor) = (BitReader::new(&self.words), Cursor::at_first(self.first));
        (0..self.len).map_while(move |index| match self.encoding {
            Encoding::Uncompressed => Some(Sample {
                at: bits.read(64)?.cast_signed(),
                value: f64::from_bits(bits.read(64)?),
            }),
            Encoding::Compressed if index == 0 => Some(self.first),
            Encoding::Compressed => cursor.decode(&mut bits),
        })
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.words.capacity() * size_of::<u64>()
    }
}
