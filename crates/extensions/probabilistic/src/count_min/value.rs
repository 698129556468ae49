//! A count-min sketch: `depth` rows of `width` saturating 32-bit counters.
//!
//! An item has one counter in each row, and its count is estimated as the lowest of them.
//!
//! ```text
//! RDB  width, depth, total, counters (u32, little-endian, row by row)
//! ```
//!
//! Source: Cormode and Muthukrishnan, "An improved data stream summary: the count-min sketch and its applications".

use crate::chunks::Chunks;
use crate::filter::narrow;
use crate::murmur::row_cells;
use engine::budget::Budget;
use rdb::{DataType, DecodeError, FieldReader};
use values::{ExtensionRef, ExtensionValue, Field, ModuleTypeId, RelocationStep};

pub(crate) const TYPE: DataType = DataType::new(ModuleTypeId::new("CMSk-TYPE", 0), load);

#[derive(Clone, Debug)]
pub(super) struct CountMin {
    pub(super) width: usize,
    pub(super) depth: usize,
    /// The sum of all increments.
    pub(super) total: u64,
    counters: Chunks,
}

impl CountMin {
    /// Creates an empty sketch. Returns `None` if there is not enough memory.
    pub(super) fn new(width: usize, depth: usize, budget: &Budget<'_>) -> Option<CountMin> {
        let len = budget.approve_value(table_len(width, depth)? as u64)?;
        Some(CountMin { width, depth, total: 0, counters: Chunks::zeroed(len) })
    }

    /// Returns an upper bound of the count of `item`.
    pub(super) fn count(&self, item: &[u8]) -> u32 {
        let counts = row_cells(item, self.width, self.depth).map(|cell| self.counters.word(cell));
        counts.fold(u32::MAX, u32::min)
    }

    /// Increases the count of `item`, and returns the new estimate.
    pub(super) fn add(&mut self, item: &[u8], increment: u64) -> u32 {
        self.total = self.total.wrapping_add(increment);
        let increment = u32::try_from(increment).unwrap_or(u32::MAX);
        row_cells(item, self.width, self.depth).fold(u32::MAX, |lowest, cell| {
            let count = self.counters.word(cell).saturating_add(increment);
            self.counters.set_word(cell, count);
            lowest.min(count)
        })
    }

    /// Sets the counters to the weighted sums of those of `sources`, which have the same dimensions. Returns `None`,
    /// with the counters partly changed, if a sum is out of range.
    pub(super) fn set_to_sum(&mut self, sources: &[(CountMin, i64)]) -> Option<()> {
        self.total = weighted_sum(sources, |source| source.total)?;
        for cell in 0..self.width * self.depth {
            let sum = weighted_sum(sources, |source| source.counters.word(cell).into())?;
            if sum != u64::from(self.counters.word(cell)) {
                self.counters.set_word(cell, sum.try_into().ok()?);
            }
        }
        Some(())
    }
}

impl ExtensionValue for CountMin {
    fn relocate(&mut self, step: &mut RelocationStep<'_>) {
        self.counters.relocate(step);
    }

    fn copied(&self) -> Option<ExtensionRef> {
        Some(ExtensionRef::new(self.clone()))
    }

    fn module_type(&self) -> ModuleTypeId {
        TYPE.id
    }

    fn save(&self, write: &mut dyn FnMut(Field<'_>)) {
        for number in [self.width as u64, self.depth as u64, self.total] {
            write(Field::Unsigned(number));
        }
        self.counters.save(write);
    }

    fn heap_bytes(&self) -> usize {
        self.counters.heap_bytes()
    }
}

fn weighted_sum(sources: &[(CountMin, i64)], term: impl Fn(&CountMin) -> u64) -> Option<u64> {
    let sum = sources.iter().try_fold(0_i64, |sum, (source, weight)| {
        sum.checked_add((i128::from(term(source)) * i128::from(*weight)).try_into().ok()?)
    });
    sum?.try_into().ok()
}

fn table_len(width: usize, depth: usize) -> Option<usize> {
    width.checked_mul(depth)?.checked_mul(size_of::<u32>()).filter(|&len| len > 0)
}

fn load(fields: &mut FieldReader<'_>, _: u16) -> Result<ExtensionRef, DecodeError> {
    let width = narrow(fields.unsigned())?;
    let depth = narrow(fields.unsigned())?;
    let total = fields.unsigned()?;
    let counters = fields.bytes()?;
    if table_len(width, depth) != Some(counters.len()) {
        return Err(DecodeError("count-min sketch whose counters do not match its dimensions"));
    }
    Ok(ExtensionRef::new(CountMin { width, depth, total, counters: Chunks::copy_of(&counters) }))
}
