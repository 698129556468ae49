//! Counts of the keys with opaque values, by type, so that INFO does not have to scan the keyspace.
//! Arrays are counted too, because a full sync must be refused if a Valkey replica could not load them.
//!
//! Invariant: the counts of a database match its table. No command changes an opaque value in place,
//! so the counts change only when an entry is inserted or removed.

use crate::Entry;
use std::collections::BTreeMap;
use structures::ValueRef;
use values::{Object, OpaqueType};

/// The number of keys of each opaque type. Types without keys are absent.
#[derive(Debug, Default)]
pub(crate) struct OpaqueCounts {
    by_type: BTreeMap<OpaqueType, u64>,
    /// The number of keys that hold arrays.
    pub(crate) arrays: u64,
}

impl OpaqueCounts {
    /// Counts the value of an inserted entry, if it is opaque.
    #[inline]
    pub(crate) fn add(&mut self, object: &Object) {
        if let Object::Module(value) = object {
            self.increment(value.value_type());
        } else if let Object::Array(_) = object {
            self.arrays += 1;
        }
    }

    /// Stops counting an entry that was removed or overwritten. Two comparisons if nothing is counted.
    #[inline]
    pub(crate) fn remove(&mut self, entry: Option<&Entry>) {
        if !self.is_empty() {
            self.decrement(entry);
        }
    }

    /// Returns whether nothing is counted.
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.by_type.is_empty() && self.arrays == 0
    }

    /// Adds the counts to `totals`.
    pub(crate) fn add_to(&self, totals: &mut BTreeMap<OpaqueType, u64>) {
        for (value_type, count) in &self.by_type {
            *totals.entry(*value_type).or_default() += count;
        }
    }

    #[cold]
    fn increment(&mut self, value_type: OpaqueType) {
        *self.by_type.entry(value_type).or_default() += 1;
    }

    #[cold]
    fn decrement(&mut self, entry: Option<&Entry>) {
        if let Some(ValueRef::Boxed(Object::Array(_))) = entry.map(Entry::value) {
            self.arrays -= 1;
        } else if let Some(ValueRef::Boxed(Object::Module(value))) = entry.map(Entry::value)
            && let Some(count) = self.by_type.get_mut(&value.value_type())
        {
            *count -= 1;
            if *count == 0 {
                self.by_type.remove(&value.value_type());
            }
        }
    }
}
