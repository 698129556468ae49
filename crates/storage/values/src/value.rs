//! The operations common to all boxed values. Each type implements the trait in its own directory, so code that holds
//! an [`Object`](crate::Object) does not need to match on the type.

use crate::Kind;
use crate::chunks::Chunked;
use crate::fragment::Fragmented;
use crate::journal::Journaled;
use base::Millis;
use structures::Mover;

/// A value that is not stored inline with its key.
pub trait Value {
    /// Returns the type of the value.
    fn kind(&self) -> Kind;

    /// Returns the heap usage in bytes, including spare capacity but not the size of the value itself. O(1).
    fn heap_bytes(&self) -> usize;

    /// Returns whether the value has no elements left, so that its key must be deleted.
    fn is_empty(&self) -> bool;

    /// Returns the value as a [`Fragmented`] if its encoding can be saved fragment by fragment.
    fn fragmented(&self) -> Option<&dyn Fragmented> {
        None
    }

    /// Like [`Value::fragmented`], but returns a mutable reference.
    fn fragmented_mut(&mut self) -> Option<&mut dyn Fragmented> {
        None
    }

    /// Returns the value as a [`Chunked`] if parts of it can move to disk.
    fn chunked(&self) -> Option<&dyn Chunked> {
        None
    }

    /// Like [`Value::chunked`], but returns a mutable reference.
    fn chunked_mut(&mut self) -> Option<&mut dyn Chunked> {
        None
    }

    /// Returns the size of the parts that are on disk. O(1).
    fn cold_bytes(&self) -> usize {
        self.chunked().map_or(0, Chunked::cold_bytes)
    }

    /// Returns the value as a [`Journaled`] if its changes are rolled back with a journal instead of a copy.
    fn journaled(&self) -> Option<&dyn Journaled> {
        None
    }

    /// Like [`Value::journaled`], but returns a mutable reference.
    fn journaled_mut(&mut self) -> Option<&mut dyn Journaled> {
        None
    }

    /// Returns a lower bound on the next expiry of an element, or `None` if no element expires. O(1), except for a packed hash
    /// with expiries.
    fn soonest(&self) -> Option<Millis> {
        None
    }

    /// Iterates over the members that have an expiry, with their expiries. Empty for types whose snapshot encoding
    /// already includes expiries, such as hashes. O(elements) if there are any.
    fn expiring_members(&self) -> Box<dyn Iterator<Item = (&[u8], Millis)> + '_> {
        Box::new(std::iter::empty())
    }

    /// Removes the elements that have expired by `now` from at most `buckets` buckets. Returns true if no expired
    /// element is left.
    fn sweep(&mut self, _now: Millis, _buckets: usize, _removed: &mut dyn FnMut(&[u8])) -> bool {
        true
    }

    /// Relocates the allocations that `mover` selects, for about `elements` elements starting at the cursor `reached`,
    /// which is initially zero. Returns the next cursor, or zero at the end. If the value changes between calls, some
    /// of its allocations may be skipped.
    fn relocate(&mut self, reached: u128, elements: usize, mover: &mut Mover) -> u128;
}
