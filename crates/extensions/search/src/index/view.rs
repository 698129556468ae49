//! Brings an index up to date for a query, and reads it and its documents at one point in time.

use super::contents::{Contents, Position};
use super::images::Preserved;
use super::memory::Reclaimable;
use super::queue::{Change, Update};
use super::scan::scan;
use super::{Applied, Index};
use crate::arguments::Bytes;
use crate::clock::{Clock, Thread};
use crate::error::{Error, Result};
use crate::schema::locator::Document;
use ahash::AHashMap;
use base::Millis;
use base::clock::monotonic_us;
use engine::{CommandError, Node};
use keyspace::{Keyspace, Residence};
use std::sync::{Arc, Weak};

/// The work of applying one byte of the queue, for a [`Clock`].
const WORK_PER_BYTE: usize = 2;
/// The size of the changes that a scan queues before they are applied. A query may have to wait for that.
pub(crate) const SCAN_BATCH_BYTES: usize = 64 << 10;

/// What a query needs from an index.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Needs<'a> {
    /// The time against which keys and fields expire.
    pub(crate) now: Millis,
    /// The keys that the query names.
    pub(crate) keys: &'a [&'a Bytes],
    /// The number of leading fields that must have all existing keys.
    pub(crate) fields: usize,
    /// How long the query helps a scan for those fields.
    pub(crate) scan_timeout_ms: u64,
}

/// A snapshot of an index at a cut. It holds no lock.
#[derive(Debug)]
pub(crate) struct View {
    contents: Arc<Contents>,
    /// The expired documents, each with the expired field or `None` for the key, in ascending order.
    pub(crate) expired: Vec<(Position, Option<u16>)>,
    /// The positions of those of [`Needs::keys`] that are documents.
    pub(crate) named: AHashMap<Bytes, Position>,
    /// A scan has yet to index some of the existing keys for the needed fields.
    pub(crate) is_partial: bool,
    /// While a scan for new fields is running, the number of the others.
    pub(crate) complete_fields: Option<usize>,
    /// The size of the table of keys and expiries.
    pub(crate) table_bytes: usize,
}

impl std::ops::Deref for View {
    type Target = Contents;

    fn deref(&self) -> &Contents {
        &self.contents
    }
}

impl View {
    /// Releases what only the planning of a query needs, so that later writes do not copy it.
    pub(crate) fn release_vectors(&mut self) {
        self.contents = Arc::new(self.contents.segments_only());
    }
}

/// Reads documents as they were at the cut of a [`View`].
#[derive(Debug)]
pub(crate) struct Loader {
    index: Weak<Index>,
    id: u64,
    epoch: u64,
    images: Arc<Reclaimable>,
}

impl Loader {
    /// Returns the size of the documents that are retained because they have changed since the cut.
    pub(crate) fn retained_bytes(&self) -> usize {
        self.images.bytes()
    }

    /// Passes the document of `key` to `read`. A document on disk is read without loading it into the keyspace.
    pub(crate) fn with<T>(
        &self,
        index: &Index,
        keyspace: &Keyspace,
        key: &[u8],
        clock: &Clock<'_>,
        read: impl FnOnce(Document<'_>) -> Result<T>,
    ) -> Result<T> {
        let number = Keyspace::shard_of(key);
        let shard = match clock.thread {
            Thread::EventLoop => keyspace.try_lock(number).ok_or(Error::Busy)?,
            _ => keyspace.lock(number),
        };
        let queue = index.queue.lock();
        let image = queue.readers.image(self.id, key);
        let is_current = queue.epoch == self.epoch;
        drop(queue);
        if !is_current {
            return Err(Error::Restart);
        }
        let current;
        let cold = match image.as_deref() {
            Some(Preserved::Resident(entry)) => {
                return read(Document::of(entry).ok_or(Error::Restart)?);
            }
            Some(Preserved::Cold(cold)) => cold,
            None => {
                let entry = shard.find(index.db, Keyspace::hash(key), key).ok_or(Error::Restart)?;
                current = match entry.residence() {
                    Residence::Resident(entry) => {
                        return read(Document::of(entry).ok_or(Error::Restart)?);
                    }
                    Residence::Cold(cold) => cold.detach(),
                };
                &current
            }
        };
        drop(shard);
        if clock.thread == Thread::EventLoop {
            return Err(Error::Busy);
        }
        let entry = cold.read().map_err(|error| CommandError::unreadable(&error))?;
        read(Document::of(&entry).ok_or(Error::Restart)?)
    }
}

impl Drop for Loader {
    fn drop(&mut self) {
        let _reader = self.index.upgrade().map(|index| index.queue.lock().readers.remove(self.id));
    }
}

/// A panic loses the changes that were taken from the queue, so the index must not be reported as complete afterwards.
struct RebuildOnPanic<'a>(&'a Index);

impl Drop for RebuildOnPanic<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.queue.lock().rebuild();
        }
    }
}

impl Index {
    /// Returns a view with all acknowledged writes.
    pub(crate) fn view(
        self: &Arc<Index>,
        node: &Node,
        clock: &Clock<'_>,
        needs: Needs<'_>,
    ) -> Result<(View, Loader)> {
        self.help_scan(node, clock, needs)?;
        let mut queue = self.queue.lock();
        if !queue.unreadable.is_empty() {
            let text =
                "IOERR The index is incomplete, because a value cannot be read from tiered storage";
            return Err(CommandError::text(text).into());
        }
        let (id, images) = queue.readers.add(&self.load);
        drop(queue);
        let mut loader = Loader { index: Arc::downgrade(self), id, epoch: 0, images };
        loop {
            let cut = self.await_cut(node, clock.thread)?;
            for is_applied in [false, true] {
                let applied = match clock.thread {
                    Thread::EventLoop => self.applied.try_read().ok_or(Error::Busy)?,
                    _ => self.applied.read(),
                };
                if applied.end >= cut
                    && (!applied.is_provisional || clock.thread == Thread::Transaction)
                {
                    if clock.thread != Thread::EventLoop {
                        clock.restart();
                    }
                    loader.epoch = applied.epoch;
                    return Ok((self.snapshot(&applied, id, needs, clock)?, loader));
                }
                drop(applied);
                if !is_applied {
                    self.apply(node, cut, clock)?;
                }
            }
        }
    }

    fn help_scan(
        self: &Arc<Index>,
        node: &Node,
        clock: &Clock<'_>,
        needs: Needs<'_>,
    ) -> Result<()> {
        let is_needed = || self.queue.lock().is_scanning(needs.fields);
        if needs.scan_timeout_ms == 0 || !is_needed() {
            return Ok(());
        }
        clock.expect(usize::MAX)?;
        let deadline_us = monotonic_us().saturating_add(needs.scan_timeout_ms.saturating_mul(1000));
        let is_over = || monotonic_us() > deadline_us;
        while is_needed() && !self.is_scan_paused(node) && !is_over() {
            scan(node.data().keyspace(), [self], SCAN_BATCH_BYTES, is_over);
            self.apply(node, self.await_cut(node, clock.thread)?, clock)?;
        }
        Ok(())
    }

    /// Returns the view of the reader `id`. The expiries and the keys are not part of the contents, so it copies those
    /// that matter.
    fn snapshot(
        &self,
        applied: &Applied,
        id: u64,
        needs: Needs<'_>,
        clock: &Clock<'_>,
    ) -> Result<View> {
        let mut queue = self.queue.lock();
        queue.readers.set_cut(id, applied.end);
        let is_complete = applied.end >= queue.complete_at;
        let complete_fields = queue.complete_fields;
        drop(queue);
        let writer = &applied.writer;
        let contents = Arc::clone(&applied.writer.contents);
        let locate = |(slot, field)| clock.spend(8).map(|()| (contents.position_of(slot), field));
        let mut expired =
            writer.documents.expired(needs.now).map(locate).collect::<Result<Vec<_>>>()?;
        expired.sort_unstable();
        clock.spend(8 * needs.keys.len())?;
        Ok(View {
            contents,
            expired,
            table_bytes: writer.documents.heap_bytes(),
            named: needs
                .keys
                .iter()
                .filter_map(|&key| Some((key.clone(), writer.find(key)?)))
                .collect(),
            is_partial: !is_complete && complete_fields.is_none_or(|fields| fields < needs.fields),
            complete_fields: complete_fields.filter(|_| !is_complete),
        })
    }

    /// Applies the changes before `cut`.
    pub(super) fn apply(&self, node: &Node, cut: u64, clock: &Clock<'_>) -> Result<()> {
        let mut applied = match clock.thread {
            Thread::EventLoop => self.applied.try_write().ok_or(Error::Busy)?,
            _ => self.applied.write(),
        };
        if cut < applied.end {
            return Ok(());
        }
        let was_full = self.load.is_full();
        let mut queue = self.queue.lock();
        let is_rebuilt = queue.epoch != applied.epoch;
        clock.expect(if is_rebuilt { usize::MAX } else { queue.bytes() * WORK_PER_BYTE })?;
        let changes = queue.take(cut);
        (applied.epoch, applied.end, applied.is_provisional) = (queue.epoch, cut, cut > queue.cut);
        drop(queue);
        let _guard = RebuildOnPanic(self);
        let replaced = is_rebuilt.then(|| std::mem::take(&mut applied.writer));
        replaced
            .iter()
            .flat_map(|writer| &writer.contents.parts)
            .for_each(|part| part.segment.retire(&self.load));
        applied.writer.analyzer.configure(node.settings());
        applied.writer.merge_bytes_max = node.background_bytes_max();
        applied.apply(&changes);
        if !changes.is_empty() {
            self.touch();
        }
        self.publish(node, &applied);
        drop(applied);
        if was_full && !self.load.is_full() {
            node.connections().loops().wake();
        }
        self.queue.lock().release(changes.iter().map(|change| change.reclaimable_bytes).sum());
        Ok(())
    }
}

impl Applied {
    fn apply(&mut self, changes: &[Change]) {
        let complete = changes.iter().enumerate().filter(|(_, change)| change.update.is_complete());
        let last: AHashMap<&[u8], usize> =
            complete.map(|(at, change)| (&*change.key, at)).collect();
        for (at, Change { key, update, .. }) in changes.iter().enumerate() {
            match update {
                _ if last.get(&**key).is_some_and(|&last| at < last) => {}
                Update::Record(record) => {
                    let before = self.unlinked_vectors();
                    self.writer.set(key, record);
                    self.written_vectors += self.unlinked_vectors().saturating_sub(before);
                }
                Update::Scanned(record) => self.writer.set(key, record),
                Update::Deletion => self.writer.delete(key),
                Update::Expiry(time) => self.writer.set_expiry(key, *time),
            }
        }
        self.written_vectors = self.written_vectors.min(self.unlinked_vectors());
    }
}
