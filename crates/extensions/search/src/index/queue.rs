//! The changes that an index has yet to apply. Changes are numbered in the order of their arrival.

use super::Backfill;
use super::documents::Key;
use super::images::Readers;
use super::record::Record;
use crate::schema::definition::Definition;
use base::Millis;
use fixedbitset::FixedBitSet;
use keyspace::{ColdValue, Keyspace, ObserverLoad, SHARD_COUNT, StoredEntry};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

/// What a change does to the document of its key.
pub(super) enum Update {
    Record(Record),
    /// A record from the scan of the existing keys.
    Scanned(Record),
    Deletion,
    /// Only the expiry of the key changes.
    Expiry(Option<Millis>),
}

impl Update {
    /// Returns whether the update supersedes all earlier ones of its key.
    pub(super) fn is_complete(&self) -> bool {
        !matches!(self, Update::Expiry(_))
    }
}

/// The new state of a key.
pub(super) struct Change {
    pub(super) key: Key,
    pub(super) update: Update,
    /// The memory that a deletion will free.
    pub(super) reclaimable_bytes: usize,
}

impl Change {
    fn bytes(&self) -> usize {
        let heap_bytes = match &self.update {
            Update::Record(record) | Update::Scanned(record) => record.heap_bytes(),
            Update::Deletion | Update::Expiry(_) => 0,
        };
        size_of::<Change>() + self.key.len() + heap_bytes
    }
}

/// The progress of a scan of the existing keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Scan {
    pub(super) shard: u16,
    pub(super) cursor: u64,
}

pub(super) struct Queue {
    pub(super) definition: Arc<Definition>,
    /// The number of times that the database has been replaced. Each time, the index is rebuilt.
    pub(super) epoch: u64,
    /// The number of the next change.
    pub(super) end: u64,
    /// The latest cut.
    pub(super) cut: u64,
    /// The shards of the changes after the cut, except those whose commands are known to have finished.
    pub(super) touched: FixedBitSet,
    pub(super) scan: Option<Scan>,
    /// The reason for the last scan.
    pub(super) backfill: Backfill,
    /// The number of scans that have started.
    pub(super) scans: u64,
    /// If the last scan is only for new fields, the number of the others.
    pub(super) complete_fields: Option<usize>,
    /// The number of changes after which the index has all existing keys, once the scan has ended.
    pub(super) complete_at: u64,
    /// The index is empty and its scan has not begun, so the scan will find the result of every change.
    pub(super) awaits_scan: bool,
    /// The keys that are missing from the index because their values cannot be read from tiered storage.
    pub(super) unreadable: BTreeSet<Vec<u8>>,
    changes: VecDeque<Change>,
    bytes: usize,
    /// The memory that the deletions among the changes will free, and the estimate for one deletion.
    reclaimable_bytes: usize,
    pub(super) document_bytes: usize,
    /// The part of the vectors' backlog that makes writers wait.
    linking_bytes: usize,
    pub(super) readers: Readers,
    load: Arc<ObserverLoad>,
    /// Called once, when the index next has work for the indexer thread.
    pub(super) waker: Option<Box<dyn FnOnce() + Send>>,
}

impl Queue {
    pub(super) fn new(definition: Arc<Definition>, load: Arc<ObserverLoad>) -> Queue {
        Queue {
            definition,
            epoch: 0,
            end: 0,
            cut: 0,
            touched: FixedBitSet::with_capacity(SHARD_COUNT.into()),
            scan: None,
            backfill: Backfill::Skipped,
            scans: 0,
            complete_fields: None,
            complete_at: 0,
            awaits_scan: false,
            unreadable: BTreeSet::new(),
            changes: VecDeque::new(),
            bytes: 0,
            reclaimable_bytes: 0,
            document_bytes: 0,
            linking_bytes: 0,
            readers: Readers::default(),
            load,
            waker: None,
        }
    }

    pub(super) fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker();
        }
    }

    /// Returns the size of the changes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    fn set_bytes(&mut self, bytes: usize) {
        self.load.change_backlog(std::mem::replace(&mut self.bytes, bytes), bytes);
    }

    pub(super) fn set_linking_bytes(&mut self, bytes: usize) {
        self.load.change_backlog(std::mem::replace(&mut self.linking_bytes, bytes), bytes);
    }

    /// Withdraws the estimates of changes whose effect is now known.
    pub(super) fn release(&mut self, reclaimable_bytes: usize) {
        self.set_reclaimable(self.reclaimable_bytes.saturating_sub(reclaimable_bytes));
    }

    fn set_reclaimable(&mut self, bytes: usize) {
        self.load.change_reclaimable(std::mem::replace(&mut self.reclaimable_bytes, bytes), bytes);
    }

    /// Appends a change. The caller holds the lock of the key's shard.
    pub(super) fn push(&mut self, key: &[u8], update: Update) {
        if update.is_complete() {
            self.unreadable.remove(key);
        }
        if self.awaits_scan {
            return;
        }
        // A modification is a removal and an insertion under one lock, so no cut can separate them.
        let may_merge = self.end > self.cut && update.is_complete();
        let mut bytes = self.bytes;
        let key = if let Some(removal) = self.changes.pop_back_if(|last| {
            may_merge && matches!(last.update, Update::Deletion) && *last.key == *key
        }) {
            bytes -= removal.bytes();
            self.release(removal.reclaimable_bytes);
            removal.key
        } else {
            self.end += 1;
            self.touched.insert(Keyspace::shard_of(key).into());
            key.into()
        };
        let reclaimable_bytes = if matches!(update, Update::Deletion) {
            self.document_bytes + size_of::<Change>() + key.len()
        } else {
            0
        };
        self.set_reclaimable(self.reclaimable_bytes + reclaimable_bytes);
        let change = Change { key, update, reclaimable_bytes };
        self.set_bytes(bytes + change.bytes());
        self.changes.push_back(change);
        self.wake();
    }

    /// Removes the changes before number `end`.
    pub(super) fn take(&mut self, end: u64) -> Vec<Change> {
        let count = self.changes.len().saturating_sub((self.end - end) as usize);
        let taken: Vec<Change> = self.changes.drain(..count).collect();
        self.changes.shrink_to(64);
        self.set_bytes(self.bytes - taken.iter().map(Change::bytes).sum::<usize>());
        taken
    }

    /// Declares that no command is halfway through its changes.
    pub(super) fn cut_here(&mut self) -> u64 {
        self.touched.clear();
        self.cut = self.end;
        self.cut
    }

    pub(super) fn start_scan(&mut self) {
        (self.scan, self.complete_at) = (Some(Scan::default()), u64::MAX);
        self.scans += 1;
        self.wake();
    }

    pub(super) fn advance_scan(&mut self, position: Scan) {
        self.scan = Some(position).filter(|position| position.shard < SHARD_COUNT);
        if self.scan.is_none() {
            self.complete_at = self.end;
        }
    }

    /// Returns whether a scan is running, and has yet to index the first `fields` fields of some keys.
    pub(super) fn is_scanning(&self, fields: usize) -> bool {
        self.scan.is_some() && self.complete_fields.is_none_or(|complete| complete < fields)
    }

    /// Discards everything, so that the index is built anew.
    pub(super) fn rebuild(&mut self) {
        self.changes.clear();
        self.unreadable.clear();
        self.set_bytes(0);
        self.set_reclaimable(0);
        self.start_scan();
        self.backfill = Backfill::Required;
        self.complete_fields = None;
        (self.epoch, self.end, self.awaits_scan) = (self.epoch + 1, self.end + 1, true);
    }

    /// Retains the value of `entry` for running queries, before the change that is pushed next. `cold` refers to the
    /// value if it is on disk.
    pub(super) fn preserve(&mut self, entry: StoredEntry<'_>, cold: Option<ColdValue>) {
        self.readers.preserve(entry, cold, self.end, self.cut);
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        self.set_bytes(0);
        self.set_linking_bytes(0);
        self.set_reclaimable(0);
    }
}
