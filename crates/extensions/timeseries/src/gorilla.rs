//! The compressed encoding of a sample, relative to its predecessor.
//!
//! Bits fill 64-bit words from the least significant bit. A sample is a timestamp followed by a value:
//!
//! ```text
//! timestamp: the change of the interval        value: the XOR with the previous value
//!   0                 no change                  0                       the same value
//!   10     +  5 bits  two's complement           10 + bits               within the previous window
//!   110    +  8 bits                             11 + 5 bits + 6 bits    a new window: leading zeros,
//!   1110   + 11 bits                                + bits               and its width minus 1
//!   11110  + 15 bits
//!   111110 + 32 bits
//!   111111 + 64 bits
//! ```
//!
//! Source: Pelkonen et al., "Gorilla: A Fast, Scalable, In-Memory Time Series Database", with the widths of Redis.

use crate::sample::Sample;
use std::ops::Range;

/// The width of the change of the interval, by the number of ones in its prefix.
const CHANGE_BITS: [u32; 7] = [0, 5, 8, 11, 15, 32, 64];
/// The number of ones in the longest prefix, which has no terminating zero.
const ONES_MAX: u32 = 6;
const LEADING_BITS: u32 = 5;
const WIDTH_BITS: u32 = 6;

/// The state after a sample, from which the next one is encoded or decoded.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cursor {
    pub(crate) last: Sample,
    /// The time between the last two samples.
    pub(crate) interval: i64,
    /// The number of bits above the window.
    pub(crate) leading: u32,
    /// The number of bits below the window.
    pub(crate) trailing: u32,
}

/// The encoding of one sample, as bit fields with their widths.
pub(crate) type Code = [(u64, u32); 4];

impl Cursor {
    /// Returns the state after the first sample of a chunk, which is not encoded. The window is empty.
    pub(crate) fn at_first(first: Sample) -> Cursor {
        Cursor { last: first, interval: 0, leading: 32, trailing: 32 }
    }

    /// Returns whether both states encode all following samples identically.
    pub(crate) fn is_same(&self, other: &Cursor) -> bool {
        let state = |one: &Cursor| {
            (one.last.at, one.last.value.to_bits(), one.interval, one.leading, one.trailing)
        };
        state(self) == state(other)
    }

    fn width(&self) -> u32 {
        u64::BITS - self.leading - self.trailing
    }

    /// Encodes `sample` and advances past it.
    pub(crate) fn encode(&mut self, sample: Sample) -> Code {
        let interval = sample.at.wrapping_sub(self.last.at);
        let change = interval.wrapping_sub(self.interval);
        let fits =
            |ones: &u32| sign_extend(change.cast_unsigned(), CHANGE_BITS[*ones as usize]) == change;
        let ones = (0..ONES_MAX).find(fits).unwrap_or(ONES_MAX);
        let prefix = ((1 << ones) - 1, ONES_MAX.min(ones + 1));
        let [header, bits] = self.encode_value(sample.value.to_bits() ^ self.last.value.to_bits());
        (self.last, self.interval) = (sample, interval);
        [prefix, (change.cast_unsigned(), CHANGE_BITS[ones as usize]), header, bits]
    }

    fn encode_value(&mut self, xor: u64) -> [(u64, u32); 2] {
        if xor == 0 {
            return [(0, 1), (0, 0)];
        }
        let leading = xor.leading_zeros().min((1 << LEADING_BITS) - 1);
        let trailing = xor.trailing_zeros();
        let width = u64::BITS - leading - trailing;
        let is_inside = leading >= self.leading && trailing >= self.trailing;
        if is_inside && self.width() < LEADING_BITS + WIDTH_BITS + width {
            return [(0b01, 2), (xor >> self.trailing, self.width())];
        }
        (self.leading, self.trailing) = (leading, trailing);
        let header = 0b11 | leading << 2 | (width - 1) << (2 + LEADING_BITS);
        [(header.into(), 2 + LEADING_BITS + WIDTH_BITS), (xor >> trailing, width)]
    }

    /// Decodes the next sample. Returns `None` if the bits are truncated or invalid.
    #[inline]
    pub(crate) fn decode(&mut self, bits: &mut BitReader<'_>) -> Option<Sample> {
        let ones = bits.peek().trailing_ones().min(ONES_MAX);
        bits.read(ONES_MAX.min(ones + 1))?;
        let width = CHANGE_BITS[ones as usize];
        self.interval = self.interval.wrapping_add(sign_extend(bits.read(width)?, width));
        self.last.at = self.last.at.wrapping_add(self.interval);
        if bits.read(1)? == 1 {
            if bits.read(1)? == 1 {
                self.leading = u32::try_from(bits.read(LEADING_BITS)?).ok()?;
                let width = u32::try_from(bits.read(WIDTH_BITS)?).ok()? + 1;
                self.trailing = u64::BITS.checked_sub(self.leading + width)?;
            }
            let xor = bits.read(self.width())? << self.trailing;
            self.last.value = f64::from_bits(self.last.value.to_bits() ^ xor);
        }
        Some(self.last)
    }
}

/// Reads bit fields from words.
pub(crate) struct BitReader<'a> {
    words: &'a [u64],
    pub(crate) position: usize,
}

impl<'a> BitReader<'a> {
    pub(crate) fn new(words: &'a [u64], position: usize) -> BitReader<'a> {
        BitReader { words, position }
    }

    /// Returns the next 64 bits, padded with zeros.
    fn peek(&self) -> u64 {
        let word = |at: usize| self.words.get(at).copied().unwrap_or(0);
        let at = self.position / 64;
        let shift = self.position % 64;
        word(at) >> shift | word(at + 1) << 1 << (63 - shift)
    }

    /// Reads up to 64 bits.
    pub(crate) fn read(&mut self, width: u32) -> Option<u64> {
        let field = low_bits(self.peek(), width);
        self.position += width as usize;
        (self.position <= self.words.len() * 64).then_some(field)
    }
}

/// Writes a field at bit `position`, which is the end of the data in `words`.
pub(crate) fn write_bits(words: &mut Vec<u64>, position: usize, field: u64, width: u32) {
    let field = low_bits(field, width);
    let shift = position % 64;
    if let Some(word) = words.last_mut().filter(|_| shift > 0) {
        *word |= field << shift;
        if shift + width as usize > 64 {
            words.push(field >> (64 - shift));
        }
    } else if width > 0 {
        words.push(field);
    }
}

/// Writes a range of the bits in `source` at bit `position`, which is the end of the data in `words`.
pub(crate) fn copy_bits(
    words: &mut Vec<u64>,
    position: usize,
    source: &[u64],
    range: Range<usize>,
) {
    let peek = |at| BitReader::new(source, at).peek();
    let width = |bits: usize| u32::try_from(bits).unwrap_or(u64::BITS);
    // The head fills the last word, so that the rest is written in entire words.
    let head = (position.next_multiple_of(64) - position).min(range.len());
    let body = (range.len() - head) / 64;
    let tail = (range.len() - head) % 64;
    write_bits(words, position, peek(range.start), width(head));
    words.extend((0..body).map(|word| peek(range.start + head + word * 64)));
    write_bits(words, position + range.len() - tail, peek(range.end - tail), width(tail));
}

fn low_bits(field: u64, width: u32) -> u64 {
    field & !u64::MAX.unbounded_shl(width)
}

fn sign_extend(field: u64, width: u32) -> i64 {
    field.unbounded_shl(u64::BITS - width).cast_signed().unbounded_shr(u64::BITS - width)
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::random::Random;

    #[test]
    fn a_change_of_the_interval_takes_the_shortest_code() {
        let cases = [
            (0, 1),
            (15, 7),
            (-16, 7),
            (16, 11),
            (127, 11),
            (128, 15),
            (1024, 20),
            (1 << 14, 38),
            (1 << 31, 70),
        ];
        for (change, bits) in cases {
            let code =
                Cursor::at_first(Sample::default()).encode(Sample { at: change, value: 0.0 });
            assert_eq!(code[0].1 + code[1].1, bits, "{change}");
        }
    }

    #[test]
    fn all_bit_patterns_survive_a_round_trip() {
        let mut random = Random::from_seed(1);
        let mut bits = || random.next_u64() >> random.below(64) << random.below(64);
        let samples: Vec<_> = (0..5000)
            .map(|_| Sample { at: bits().cast_signed(), value: f64::from_bits(bits()) })
            .collect();
        let mut words = Vec::new();
        let mut position = 0;
        let [mut encoder, mut decoder] = [Cursor::at_first(Sample::default()); 2];
        for (field, width) in samples.iter().flat_map(|sample| encoder.encode(*sample)) {
            write_bits(&mut words, position, field, width);
            position += width as usize;
        }
        let mut reader = BitReader::new(&words, 0);
        for sample in samples {
            let found = decoder.decode(&mut reader).unwrap();
            assert_eq!((found.at, found.value.to_bits()), (sample.at, sample.value.to_bits()));
        }
    }
}
