//! A Bloom filter: a list of layers, of which only the last receives items.
//!
//! Each layer has half the error rate of the one before, so the total stays below the requested rate.
//!
//! Source: Almeida and others, "Scalable Bloom filters".

use super::layer::{Layer, Probe, Shape};
use crate::chunks::Chunks;
use crate::murmur::murmur32;
use engine::budget::Budget;
use values::murmur64;

/// Option: the bits of a layer are not rounded up to a power of 2. Only old versions of Redis omit it.
const EXACT_SIZE: u32 = 1;
/// Option: items are hashed to 64 bits. Only old versions of Redis omit it.
const WIDE_HASH: u32 = 4;
/// Option: a full filter rejects items.
const NO_SCALING: u32 = 8;
pub(super) const ALL_OPTIONS: u32 = EXACT_SIZE | WIDE_HASH | NO_SCALING;

const WIDE_SEED: u64 = 0xc6a4_a793_5bd1_e995;
const NARROW_SEED: u32 = 0x9747_b28c;

#[derive(Clone, Debug)]
pub(super) struct Bloom {
    pub(super) options: u32,
    pub(super) expansion: u32,
    /// The layers, oldest first. There is at least one.
    pub(super) layers: Vec<Layer>,
    /// The sum of the heap usage of the tables.
    pub(super) table_bytes: usize,
}

/// The parameters of a new filter.
#[derive(Clone, Copy)]
pub(super) struct Parameters {
    pub(super) capacity: u64,
    pub(super) error_rate: f64,
    pub(super) expansion: u32,
    pub(super) is_scaling: bool,
}

/// The reason why a layer was not added.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GrowthError {
    NoScaling,
    /// The capacity or error rate cannot be represented.
    Shape,
    Memory,
}

impl Bloom {
    pub(super) fn new(parameters: Parameters, budget: &Budget<'_>) -> Result<Bloom, GrowthError> {
        let Parameters { capacity, error_rate, expansion, is_scaling } = parameters;
        let options = EXACT_SIZE | WIDE_HASH | if is_scaling { 0 } else { NO_SCALING };
        let mut bloom = Bloom::without_layers(options, expansion);
        bloom.grow(capacity, if is_scaling { error_rate / 2.0 } else { error_rate }, budget)?;
        Ok(bloom)
    }

    /// Starts a filter. The caller adds at least one layer.
    pub(super) fn without_layers(options: u32, expansion: u32) -> Bloom {
        Bloom { options, expansion, layers: Vec::with_capacity(1), table_bytes: 0 }
    }

    pub(super) fn push(&mut self, layer: Layer) {
        self.table_bytes += layer.table.heap_bytes();
        self.layers.push(layer);
    }

    pub(super) fn is_scaling(&self) -> bool {
        self.options & NO_SCALING == 0
    }

    pub(super) fn hash_bits(&self) -> u32 {
        if self.options & WIDE_HASH == 0 { 32 } else { 64 }
    }

    /// Returns the number of items that were added.
    pub(super) fn items(&self) -> u64 {
        self.layers.iter().map(|layer| layer.items).fold(0, u64::saturating_add)
    }

    pub(super) fn capacity(&self) -> u64 {
        self.layers.iter().map(|layer| layer.shape.capacity).fold(0, u64::saturating_add)
    }

    /// Returns whether `item` may have been added.
    pub(super) fn contains(&self, item: &[u8]) -> bool {
        self.matches(self.probe(item))
    }

    /// Adds `item`, and returns whether it was new.
    #[inline]
    pub(super) fn add(&mut self, item: &[u8], budget: &Budget<'_>) -> Result<bool, GrowthError> {
        let probe = self.probe(item);
        if self.matches(probe) {
            return Ok(false);
        }
        if let Some(Layer { shape, items, .. }) = self.layers.last()
            && *items >= shape.capacity
        {
            if !self.is_scaling() {
                return Err(GrowthError::NoScaling);
            }
            let capacity = shape.capacity.saturating_mul(self.expansion.into());
            self.grow(capacity, shape.error_rate / 2.0, budget)?;
        }
        if let Some(last) = self.layers.last_mut() {
            last.insert(probe);
        }
        Ok(true)
    }

    #[inline]
    fn matches(&self, probe: Probe) -> bool {
        self.layers.iter().rev().any(|layer| layer.contains(probe))
    }

    #[inline]
    fn probe(&self, item: &[u8]) -> Probe {
        if self.options & WIDE_HASH == 0 {
            let first = murmur32(item, NARROW_SEED);
            return Probe { first: first.into(), step: murmur32(item, first).into() };
        }
        let first = murmur64(item, WIDE_SEED);
        Probe { first, step: murmur64(item, first) }
    }

    #[cold]
    fn grow(
        &mut self,
        capacity: u64,
        error_rate: f64,
        budget: &Budget<'_>,
    ) -> Result<(), GrowthError> {
        let is_rounded = self.options & EXACT_SIZE == 0;
        let shape = Shape::new(capacity, error_rate, is_rounded).ok_or(GrowthError::Shape)?;
        let len = budget.approve_value(shape.bits / 8).ok_or(GrowthError::Memory)?;
        self.push(Layer { shape, items: 0, table: Chunks::zeroed(len) });
        Ok(())
    }
}
