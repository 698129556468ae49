//! Journals, with which the changes of a large value are rolled back at a cost proportional to the changes.
//!
//! A script runs speculatively, and copying every value that it edits would be too slow. While a journal is recording,
//! each operation on the value first records what it overwrites: a field, a member, a list node, a stream block or a
//! range of bytes. A rollback restores the records in reverse order.
//!
//! Invariants:
//!
//! 1. Every operation that modifies a [`Journaled`] value records its inverse.
//! 2. A value does not change its encoding while it is recording, and callers do not replace it through `&mut`.
//! 3. A rollback restores the contents, the expiries and the encoding. The order in which a table is iterated, and
//!    spare capacity, may differ.

/// The size up to which copying a value is considered cheap, in bytes.
pub const COPIED_BYTES_MAX: usize = 16 << 10;

/// A value whose changes can be rolled back without a copy of the value.
pub trait Journaled {
    /// Returns whether changes are being recorded.
    fn is_recording(&self) -> bool;
    /// Starts recording changes, unless they are already being recorded.
    fn start_journal(&mut self);
    /// Stops recording and retains the changes. Has no effect if the value is not recording.
    fn commit(&mut self);
    /// Stops recording and undoes the changes. Has no effect if the value is not recording.
    fn roll_back(&mut self);
}

/// The records of a value, or a null pointer while it is not recording. A journal is not part of the value: clones have
/// none, and comparisons ignore it.
#[derive(Debug)]
pub(crate) struct Journal<T>(Option<Box<T>>);

impl<T> Journal<T> {
    #[inline]
    pub(crate) fn is_recording(&self) -> bool {
        self.0.is_some()
    }

    /// Starts recording with the records that `initial` returns, unless the journal is already recording.
    pub(crate) fn start(&mut self, initial: impl FnOnce() -> T) {
        self.0.get_or_insert_with(|| Box::new(initial()));
    }

    /// Returns the records while the journal is recording.
    #[inline]
    pub(crate) fn records(&mut self) -> Option<&mut T> {
        self.0.as_deref_mut()
    }

    /// Stops recording and returns the records.
    pub(crate) fn finish(&mut self) -> Option<T> {
        self.0.take().map(|records| *records)
    }
}

impl<R> Journal<Vec<R>> {
    /// Appends the record that `record` returns, if the journal is recording.
    #[inline]
    pub(crate) fn record(&mut self, record: impl FnOnce() -> R) {
        if let Some(records) = self.records() {
            records.push(record());
        }
    }

    /// Stops recording and returns the records, newest first.
    pub(crate) fn unwind(&mut self) -> impl Iterator<Item = R> + use<R> {
        self.finish().into_iter().flatten().rev()
    }
}

impl<T> Default for Journal<T> {
    fn default() -> Journal<T> {
        Journal(None)
    }
}

impl<T> Clone for Journal<T> {
    fn clone(&self) -> Journal<T> {
        Journal(None)
    }
}

impl<T> PartialEq for Journal<T> {
    fn eq(&self, _: &Journal<T>) -> bool {
        true
    }
}

impl<T> Eq for Journal<T> {}
