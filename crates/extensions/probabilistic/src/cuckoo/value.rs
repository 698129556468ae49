//! A cuckoo filter: a list of tables, each `expansion` times as large as the one before.
//!
//! A table is added when an item fits nowhere. After enough deletions, fingerprints move to older tables, and empty
//! tables at the end are freed.

use super::table::{FREE, Probe, Table};
use crate::chunks::Chunks;
use engine::budget::Budget;

/// The most tables that the format can describe.
pub(super) const TABLES_MAX: usize = u16::MAX as usize;

/// A compaction starts when the deletions exceed the items divided by this number.
const COMPACTION_DIVISOR: u64 = 10;

/// The slots that one step of the work limit visits.
const SLOTS_PER_STEP: usize = 4;

/// The parameters of a filter.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shape {
    /// The buckets of the first table.
    pub(super) buckets: u64,
    pub(super) bucket_size: u8,
    pub(super) moves_max: u16,
    /// The growth factor, or 0 if the filter does not grow.
    pub(super) expansion: u16,
}

#[derive(Clone, Debug)]
pub(super) struct Cuckoo {
    pub(super) shape: Shape,
    pub(super) items: u64,
    /// The deletions since the last compaction.
    pub(super) deletions: u64,
    /// The tables, oldest first. There is at least one.
    pub(super) tables: Vec<Table>,
    /// The sum of the heap usage of the tables.
    pub(super) table_bytes: usize,
}

/// The result of an insertion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Insertion {
    Added,
    Exists,
    Full,
    OutOfMemory,
    /// The earlier items of the command have used up its work limit.
    OverBudget,
}

impl Shape {
    pub(super) fn is_valid(self) -> bool {
        self.buckets.is_power_of_two()
            && self.bucket_size > 0
            && self.moves_max > 0
            && (self.expansion == 0 || self.expansion.is_power_of_two())
    }

    /// Returns the number of slots of the table with the given index, if such a table can exist.
    pub(super) fn table_len(self, index: usize) -> Option<u64> {
        let growth = u64::from(self.expansion).checked_pow(index.try_into().ok()?)?;
        let len = self.buckets.checked_mul(growth)?.checked_mul(self.bucket_size.into())?;
        (len > 0 && index < TABLES_MAX).then_some(len)
    }
}

impl Cuckoo {
    /// Creates an empty filter. Returns `None` if there is not enough memory.
    pub(super) fn new(shape: Shape, budget: &Budget<'_>) -> Option<Cuckoo> {
        let mut cuckoo = Cuckoo::without_tables(shape, 0, 0);
        cuckoo.grow(budget)?;
        Some(cuckoo)
    }

    /// Starts a filter. The caller adds at least one table.
    pub(super) fn without_tables(shape: Shape, items: u64, deletions: u64) -> Cuckoo {
        Cuckoo { shape, items, deletions, tables: Vec::with_capacity(1), table_bytes: 0 }
    }

    /// Appends a table, whose length must be that of [`Shape::table_len`].
    pub(super) fn push(&mut self, slots: Chunks) {
        let bucket_size = self.shape.bucket_size;
        let buckets = slots.len() as u64 / u64::from(bucket_size);
        self.table_bytes += slots.heap_bytes();
        self.tables.push(Table { buckets, bucket_size, slots });
    }

    pub(super) fn contains(&self, item: &[u8]) -> bool {
        self.matches(Probe::of(item)).next().is_some()
    }

    /// Returns an upper bound of the number of copies of `item`.
    pub(super) fn count(&self, item: &[u8]) -> usize {
        self.matches(Probe::of(item)).count()
    }

    /// Adds a copy of `item`, unless `is_unique` is set and the filter may contain it. A failure changes nothing. `slots`
    /// counts the slots that the command has visited.
    pub(super) fn insert(
        &mut self,
        item: &[u8],
        is_unique: bool,
        budget: &Budget<'_>,
        slots: &mut usize,
    ) -> Insertion {
        budget.allow_input(item.len());
        if !budget.can_spend(*slots / SLOTS_PER_STEP) {
            return Insertion::OverBudget;
        }
        *slots += 2 * self.tables.len() * usize::from(self.shape.bucket_size).max(SLOTS_PER_STEP);
        let probe = Probe::of(item);
        let moves_max = self.shape.moves_max;
        if is_unique && self.matches(probe).next().is_some() {
            return Insertion::Exists;
        }
        while !self.tables.iter_mut().rev().any(|table| table.store(probe))
            && !self
                .tables
                .last_mut()
                .is_some_and(|last| last.store_by_eviction(probe, moves_max, slots))
        {
            if self.shape.expansion == 0 {
                return Insertion::Full;
            } else if self.grow(budget).is_none() {
                return Insertion::OutOfMemory;
            }
        }
        self.items = self.items.saturating_add(1);
        Insertion::Added
    }

    /// Deletes one copy of `item`, and returns whether there was one.
    pub(super) fn delete(&mut self, item: &[u8]) -> bool {
        let probe = Probe::of(item);
        if !self.tables.iter_mut().rev().any(|table| table.replace(probe, probe.fingerprint, FREE))
        {
            return false;
        }
        self.items = self.items.saturating_sub(1);
        self.deletions = self.deletions.saturating_add(1);
        if self.tables.len() > 1 && self.deletions > self.items / COMPACTION_DIVISOR {
            self.compact(false);
        }
        true
    }

    /// Moves fingerprints to older tables, starting with the newest. Unless `is_complete` is set, it stops after the
    /// first table that it cannot free. O(size).
    pub(super) fn compact(&mut self, is_complete: bool) {
        for index in (1..self.tables.len()).rev() {
            let is_empty = self.drain(index);
            if is_empty && index + 1 == self.tables.len() {
                self.table_bytes -= self.tables.pop().map_or(0, |table| table.slots.heap_bytes());
            } else if !is_complete {
                break;
            }
        }
        self.deletions = 0;
    }

    /// Moves what it can from a table to older ones, and returns whether the table is now empty. An older table has no
    /// more buckets, so the index of a bucket has enough bits of the hash.
    fn drain(&mut self, index: usize) -> bool {
        let (older, rest) = self.tables.split_at_mut(index);
        let Table { bucket_size, slots, .. } = &mut rest[0];
        let mut is_empty = true;
        for at in 0..slots.len() {
            let fingerprint = slots.byte(at);
            if fingerprint != FREE {
                let probe = Probe { fingerprint, hash: at as u64 / u64::from(*bucket_size) };
                if older.iter_mut().any(|table| table.store(probe)) {
                    *slots.byte_mut(at) = FREE;
                } else {
                    is_empty = false;
                }
            }
        }
        is_empty
    }

    fn matches(&self, probe: Probe) -> impl Iterator<Item = usize> {
        self.tables.iter().flat_map(move |table| table.slots_with(probe, probe.fingerprint))
    }

    fn grow(&mut self, budget: &Budget<'_>) -> Option<()> {
        let len = budget.approve_value(self.shape.table_len(self.tables.len())?)?;
        self.push(Chunks::zeroed(len));
        Some(())
    }
}
