//! One bit array of a Bloom filter, which has a fixed capacity and error rate.
//!
//! An item sets the bits `(first + i * step) mod bits`, where bit 0 is the lowest bit of the first byte.
//!
//! Source: Kirsch and Mitzenmacher, "Less hashing, same performance".

use crate::chunks::Chunks;
use crate::settings::is_probability;

/// The number of hashes at the lowest error rate that a double can represent.
const HASHES_MAX: u32 = 1075;

/// The natural logarithm of 2 and its square, with the digits that Redis uses. More digits would change some sizes.
#[allow(clippy::approx_constant, reason = "part of the format")]
const LN_2: f64 = 0.693_147_180_559_945;
const LN_2_SQUARED: f64 = 0.480_453_013_918_201;

/// The two hashes from which the bits of an item derive.
#[derive(Clone, Copy)]
pub(super) struct Probe {
    pub(super) first: u64,
    pub(super) step: u64,
}

/// The parameters of a layer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shape {
    pub(super) capacity: u64,
    pub(super) error_rate: f64,
    pub(super) hashes: u32,
    pub(super) bits_per_item: f64,
    pub(super) bits: u64,
    /// The base 2 logarithm of the bits in use, in filters of old versions that rounded them. Otherwise 0.
    pub(super) bits_log2: u8,
}

#[derive(Clone, Debug)]
pub(super) struct Layer {
    pub(super) shape: Shape,
    pub(super) items: u64,
    pub(super) table: Chunks,
}

#[allow(
    clippy::cast_possible_truncation,
    clippy::cast_precision_loss,
    clippy::cast_sign_loss,
    reason = "sizes are estimates, the conversions saturate, and the results are validated"
)]
impl Shape {
    /// Computes the parameters for a capacity and an error rate. Returns `None` if they cannot be represented.
    pub(super) fn new(mut capacity: u64, error_rate: f64, is_rounded: bool) -> Option<Shape> {
        let bits_per_item = -error_rate.ln() / LN_2_SQUARED;
        let needed = capacity as f64 * bits_per_item;
        let mut bits = (needed as u64).max(1);
        let mut bits_log2 = 0;
        if is_rounded {
            bits_log2 = bits.ilog2() as u8 + 1;
            bits = 1_u64.checked_shl(bits_log2.into())?;
            let spare_items = (bits as f64 - needed).floor() / bits_per_item;
            capacity = capacity.checked_add(spare_items as u64)?;
        }
        let bits = bits.checked_next_multiple_of(64)?;
        let hashes = Shape::hashes_for(bits_per_item);
        let shape = Shape { capacity, error_rate, hashes, bits_per_item, bits, bits_log2 };
        (capacity > 0 && shape.is_valid(bits / 8)).then_some(shape)
    }

    /// Returns whether the parameters are consistent with each other and with a table of `bytes`.
    pub(super) fn is_valid(&self, bytes: u64) -> bool {
        is_probability(self.error_rate)
            && bytes.checked_mul(8) == Some(self.bits)
            && self.bits.checked_ilog2().is_some_and(|log2| log2 >= self.bits_log2.into())
            && (1..=HASHES_MAX).contains(&self.hashes)
            && self.hashes == Shape::hashes_for(self.bits_per_item)
    }

    /// Returns the bits of a layer in encoding version 0, which did not store them.
    pub(super) fn implied_bits(capacity: u64, bits_per_item: f64) -> u64 {
        (capacity as f64 * bits_per_item) as u64
    }

    fn hashes_for(bits_per_item: f64) -> u32 {
        (LN_2 * bits_per_item).ceil() as u32
    }

    /// Iterates over the byte offsets and bit masks of an item.
    #[inline]
    fn positions(&self, probe: Probe) -> impl Iterator<Item = (usize, u8)> + use<> {
        let bits = if self.bits_log2 == 0 { self.bits } else { 1 << self.bits_log2 };
        (0..u64::from(self.hashes)).map(move |round| {
            let bit = probe.first.wrapping_add(round.wrapping_mul(probe.step)) % bits;
            ((bit / 8) as usize, 1 << (bit % 8))
        })
    }
}

impl Layer {
    #[inline]
    pub(super) fn contains(&self, probe: Probe) -> bool {
        self.shape.positions(probe).all(|(at, mask)| self.table.byte(at) & mask != 0)
    }

    /// Adds an item that the layer does not contain.
    #[inline]
    pub(super) fn insert(&mut self, probe: Probe) {
        // All bytes are read before the first write. The reference count check of a write is an atomic operation, which
        // would make the CPU wait for the cache misses one at a time.
        let bytes = self.shape.positions(probe).map(|(at, _)| self.table.byte(at));
        std::hint::black_box(bytes.fold(0, |all, byte| all | byte));
        for (at, mask) in self.shape.positions(probe) {
            if self.table.byte(at) & mask == 0 {
                *self.table.byte_mut(at) |= mask;
            }
        }
        self.items += 1;
    }
}
