//! Counts of the keys with opaque values, by type, so that INFO does not have to scan the keyspace.
//!
//! Invariant: the counts of a database match its table. No command changes an opaque value in place,
//! so the counts change only when an entry is inserted or removed.

use crate::Entry;
use std::collections::BTreeMap;
use structures::ValueRef;
use values::{Object, OpaqueType};

/// The number of keys of each opaque type. Types without keys are absent.
#[derive(Debug, Default)]
pub(crate) struct OpaqueCounts(BTreeMap<OpaqueType, u64>);

impl OpaqueCounts {
    /// Counts the value of an inserted entry, if it is opaque.
    #[inline]
    pub(crate) fn add(&mut self, object: &Object) {
        if let Object::Module(value) = object {
            self.increment(value.value_type());
        }
    }

    /// Stops counting an entry that was removed or overwritten. One comparison if there are no opaque values.
    #[inline]
    pub(crate) fn remove(&mut self, entry: Option<&Entry>) {
        if !self.0.is_empty() {
            self.decrement(entry);
        }
    }

    /// Adds the counts to `totals`.
    pub(crate) fn add_to(&self, totals: &mut BTreeMap<OpaqueType, u64>) {
        for (value_type, count) in &self.0 {
            *totals.entry(*value_type).or_default() += count;
        }
    }

    #[cold]
    fn increment(&mut self, value_type: OpaqueType) {
        *self.0.entry(value_type).or_default() += 1;
    }

    #[cold]
    fn decrement(&mut self, entry: Option<&Entry>) {
        if let Some(ValueRef::Boxed(Object::Module(value))) = entry.map(Entry::value)
            && let Some(count) = self.0.get_mut(&value.value_type())
        {
            *count -= 1;
            if *count == 0 {
                self.0.remove(&value.value_type());
            }
        }
    }
}
