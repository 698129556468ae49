//! Saves large collections and strings fragment by fragment while they are being modified.
//!
//! A snapshot scan cannot encode millions of members, or copy 512 MB, under one lock. Instead, it attaches a sink
//! ([`FragmentSink`]) to the collection and visits a few fragments at a time ([`Fragmented::save_some`]). A writer that is
//! about to modify or remove an unsaved fragment first passes it to the sink. Like the entry of a key, a fragment has
//! an epoch. The fragment is unsaved if its epoch is below the sink's, and saving it raises the epoch, so it is saved
//! exactly once. New fragments get the epoch of the newest sink. A fragment is the unit that has one epoch: a member, a
//! page of members, or a chunk of a string.
//!
//! Requirements for implementations of [`Fragmented`]:
//!
//! 1. The collection holds [`FragmentSinks`], which are not cloned with it. Without sinks, a change costs one branch.
//! 2. Before a fragment is modified, moved among other fragments or removed, its members are passed through
//!    [`FragmentSinks::raise`], and it gets the returned epoch. A new fragment gets [`FragmentSinks::epoch`]. Before a split or merge,
//!    all fragments involved must have been raised.
//! 3. `save_some` visits every fragment that exists from the first call to the last at least once, regardless of
//!    changes in between, and saves it with [`FragmentSinks::raise_to`].
//! 4. `Drop` calls [`FragmentSinks::transfer`], so that an overwritten, expired or flushed collection is transferred to the
//!    scan, which saves the remainder. A collection that changes its encoding drops the old representation with all
//!    unsaved fragments still in it.
//!
//! Invariant for multiple sinks: an epoch is raised from `v` to `e` only after every sink with `v < scan_epoch <= e` has
//! received the fragment. Sinks are attached in epoch order, because the key's entry maintains the same invariant. No
//! fragment therefore has an epoch at or above that of a newly attached sink.

use crate::Kind;
use base::Millis;
use base::lock::{Mutex, Rank};
use std::fmt;
use std::sync::Arc;

/// The heap size, in bytes, at which a value is saved in fragments.
pub const FRAGMENTED_BYTES_MIN: usize = 64 << 10;

/// The threshold for strings. It is higher because strings are only copied, and a complete queued record can be spooled
/// to disk.
pub const FRAGMENTED_TEXT_BYTES_MIN: usize = 256 << 10;

/// The size of a string chunk, in bytes.
pub const CHUNK_BYTES: usize = 4 << 10;

/// The approximate number of members saved per step.
pub const STEP_MEMBERS: usize = 256;

/// The number of member bytes after which a step stops early.
pub const STEP_BYTES: usize = 64 << 10;

/// The contents of a fragment.
#[derive(Clone, Copy, Debug)]
pub enum Fragment<'a> {
    /// A chunk of a string and its zero-based index.
    Chunk(usize, &'a [u8]),
    /// A member of a set and its expiry.
    Member(&'a [u8], Option<Millis>),
    /// A member of a sorted set, its score and its expiry.
    Scored(&'a [u8], f64, Option<Millis>),
    /// A field of a hash, its value and its expiry.
    Field(&'a [u8], &'a [u8], Option<Millis>),
}

/// A collection whose key was removed while sinks still need some of its fragments.
pub type Detached = Mutex<Box<dyn Fragmented>>;

/// Receives the fragments of one collection for one snapshot scan. Methods are called under a shard lock and must not
/// block.
pub trait FragmentSink: fmt::Debug + Send + Sync {
    /// Saves a member as it was at the snapshot point.
    fn save(&self, fragment: Fragment<'_>);
    /// Notifies the sink that the collection is now stored at `key`.
    fn moved(&self, key: &[u8]);
    /// Notifies the sink that the collection's key was removed. The sink retains the collection until it is saved, and
    /// accounts for `bytes` of its memory. Returns false if the sink no longer needs the collection.
    fn adopt(&self, detached: &Arc<Detached>, bytes: usize) -> bool;
    /// Returns whether the sink has finished or was aborted.
    fn is_over(&self) -> bool;
}

/// The progress of a scan within a collection.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Position {
    /// Nothing has been visited yet.
    #[default]
    Start,
    /// A table has been visited up to this cursor.
    Cursor(u64),
    /// All members from this score and member upwards have been visited.
    Above(f64, Box<[u8]>),
}

/// The amount of data visited in one step.
#[derive(Debug, Default)]
pub(crate) struct Step {
    members: usize,
    bytes: usize,
}

impl Step {
    /// Counts a member of `bytes` bytes.
    pub(crate) fn count(&mut self, bytes: usize) {
        self.members += 1;
        self.bytes += bytes;
    }

    fn is_full(&self) -> bool {
        self.members >= STEP_MEMBERS || self.bytes >= STEP_BYTES
    }
}

impl Position {
    /// Continues to scan a table until the step is full. `scan` visits the members at a cursor and returns the next
    /// cursor, or zero at the end. Returns false when the table is finished.
    pub(crate) fn advance(&mut self, mut scan: impl FnMut(u64, &mut Step) -> u64) -> bool {
        let mut cursor = if let Position::Cursor(cursor) = self { *cursor } else { 0 };
        let mut step = Step::default();
        while !step.is_full() {
            cursor = scan(cursor, &mut step);
            if cursor == 0 {
                return false;
            }
        }
        *self = Position::Cursor(cursor);
        true
    }
}

/// A collection or string that is saved fragment by fragment. See the module documentation for the requirements.
pub trait Fragmented: Send {
    /// Returns the attached sinks.
    fn sinks(&self) -> &FragmentSinks;
    /// Returns the sinks, to attach or detach one.
    fn sinks_mut(&mut self) -> &mut FragmentSinks;
    /// Returns the metadata for the header of the collection's record.
    fn outline(&self) -> CollectionHeader;
    /// Returns the heap usage in bytes. O(1).
    fn heap_bytes(&self) -> usize;
    /// Visits about [`STEP_MEMBERS`] members starting at `position`, and saves those that the sink with epoch `scan_epoch`
    /// still needs. Returns false when no members remain.
    fn save_some(&mut self, scan_epoch: u32, position: &mut Position) -> bool;
}

/// The metadata in the header of a collection's record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CollectionHeader {
    /// The type.
    pub kind: Kind,
    /// The number of members, or the number of bytes for a string.
    pub len: usize,
    /// A lower bound on the next expiry of a member, or `None` if no member expires.
    pub soonest: Option<Millis>,
}

/// The sinks attached to a collection. A null pointer if there are none.
#[derive(Debug, Default)]
pub struct FragmentSinks(Option<Box<List>>);

#[derive(Debug, Default)]
struct List {
    /// The sinks in ascending order of epoch. Never empty.
    joined: Vec<(u32, Arc<dyn FragmentSink>)>,
}

impl FragmentSinks {
    /// Returns an empty set of sinks.
    pub const fn none() -> FragmentSinks {
        FragmentSinks(None)
    }

    /// Returns whether no scan is saving the collection.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    fn joined(&self) -> &[(u32, Arc<dyn FragmentSink>)] {
        self.0.as_ref().map_or(&[], |list| &list.joined)
    }

    /// Returns the epoch for newly created fragments.
    pub fn epoch(&self) -> u32 {
        self.joined().last().map_or(0, |(scan_epoch, _)| *scan_epoch)
    }

    /// Calls `save` for every sink that still needs a fragment with epoch `from`, which is about to change. Returns the
    /// fragment's new epoch.
    #[must_use = "this is the new epoch of the fragment"]
    pub fn raise(&self, from: u32, save: impl FnMut(&dyn FragmentSink)) -> u32 {
        self.raise_to(from, self.epoch(), save)
    }

    /// Like [`FragmentSinks::raise`], but only for sinks with epochs up to `scan_epoch`.
    #[must_use = "this is the new epoch of the fragment"]
    pub fn raise_to(
        &self,
        from: u32,
        scan_epoch: u32,
        mut save: impl FnMut(&dyn FragmentSink),
    ) -> u32 {
        for (own, sink) in self.joined() {
            if from < *own && *own <= scan_epoch {
                save(&**sink);
            }
        }
        from.max(scan_epoch)
    }

    /// Attaches a sink, whose epoch must be higher than that of all attached sinks.
    pub fn join(&mut self, scan_epoch: u32, sink: Arc<dyn FragmentSink>) {
        let list = self.0.get_or_insert_default();
        list.joined.retain(|(_, sink)| !sink.is_over());
        debug_assert!(
            list.joined.iter().all(|(other, _)| *other < scan_epoch),
            "epochs must increase"
        );
        list.joined.push((scan_epoch, sink));
    }

    /// Returns whether `sink` is attached.
    pub fn has(&self, sink: &Arc<dyn FragmentSink>) -> bool {
        self.joined().iter().any(|(_, other)| Arc::ptr_eq(other, sink))
    }

    /// Detaches a sink that has finished.
    pub fn leave(&mut self, sink: &Arc<dyn FragmentSink>) {
        if let Some(list) = &mut self.0 {
            list.joined.retain(|(_, other)| !Arc::ptr_eq(other, sink));
            if list.joined.is_empty() {
                self.0 = None;
            }
        }
    }

    /// Notifies the sinks that the collection is now stored at `key`.
    pub fn moved(&self, key: &[u8]) {
        self.joined().iter().for_each(|(_, sink)| sink.moved(key));
    }

    /// Transfers a collection that is being dropped to the sinks that still need it. `rest` builds the detached
    /// collection from the old contents and the sinks. O(1).
    #[cold]
    pub fn transfer(&mut self, rest: impl FnOnce(FragmentSinks) -> Box<dyn Fragmented>) {
        let Some(mut list) = self.0.take() else { return };
        list.joined.retain(|(_, sink)| !sink.is_over());
        if list.joined.is_empty() {
            return;
        }
        let sinks: Vec<_> = list.joined.iter().map(|(_, sink)| Arc::clone(sink)).collect();
        let rest = rest(FragmentSinks(Some(list)));
        // The sinks share the collection, so each accounts for an equal part.
        let share = rest.heap_bytes() / sinks.len();
        let detached = Arc::new(Mutex::new(Rank::Detached, rest));
        for sink in sinks {
            if !sink.adopt(&detached, share) {
                detached.lock().sinks_mut().leave(&sink);
            }
        }
    }
}
