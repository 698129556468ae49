//! Compares the keys of a shard with their copies while they change.
//!
//! The destination is read when it has exactly the changes that the records of the origin are known to contain. A key that
//! differs is reported unless the feed then shows a change. In that case it is copied and compared with the same record, so
//! that no key escapes the comparison, however often it changes.

use super::Worker;
use crate::error::Result;
use crate::event::Event;
use crate::record::{self, Difference, Key};
use base::clock;

/// The maximum number of keys that a report names, of each kind.
const NAMED_KEYS_MAX: usize = 1_000;

/// The result of an order.
#[derive(Default)]
pub(crate) struct Report {
    pub(crate) differing: Keys,
    pub(crate) rejected: Keys,
    /// The number of keys that are missing from a destination that may evict them.
    pub(crate) evicted: u64,
}

/// A number of keys, and the first of them with a reason.
#[derive(Default)]
pub(crate) struct Keys {
    pub(crate) count: u64,
    pub(crate) named: Vec<Event>,
}

impl Keys {
    fn add(&mut self, key: &Key, reason: String) {
        self.count += 1;
        if self.named.len() < NAMED_KEYS_MAX {
            let db = key.db;
            let key = key.name.escape_ascii().to_string();
            self.named.push(Event::Difference { db, key, reason });
        }
    }

    fn merge(&mut self, other: Keys) {
        self.count += other.count;
        self.named.extend(other.named);
        self.named.truncate(NAMED_KEYS_MAX);
    }
}

impl Report {
    pub(crate) fn merge(&mut self, other: Report) {
        self.differing.merge(other.differing);
        self.rejected.merge(other.rejected);
        self.evicted += other.evicted;
    }
}

impl Worker {
    /// Compares all keys, and copies those that differ again.
    pub(super) fn verify(&mut self) -> Result<Report> {
        let mut report = Report::default();
        let visit = &mut |worker: &mut Worker, keys: &[Key]| {
            let changed = worker.compare(keys, &mut report)?;
            if !changed.is_empty() {
                worker.compare(&changed, &mut report)?;
            }
            Ok(())
        };
        self.scan_origin(visit)?;
        // With separate shards, such a key may be one whose deletion another worker has yet to copy.
        if self.other_shards.is_empty() {
            self.scan_extra(visit)?;
        }
        self.copy_stale()?;
        Ok(self.with_rejected(report))
    }

    /// Compares `keys`, after copying those that are stale. Returns the keys that must be compared again, which are stale.
    fn compare(&mut self, keys: &[Key], report: &mut Report) -> Result<Vec<Key>> {
        let batch = self.read(keys)?;
        let holders = self.find_elsewhere(keys)?;
        let is_copied: Vec<bool> = keys.iter().map(|key| !self.is_current(key)).collect();
        for (index, key) in keys.iter().enumerate() {
            let record = batch.records[index].as_ref();
            match holders[index] {
                Some(holder) => self.note_shared(key, record.is_some(), holder),
                None if is_copied[index] => self.store(key, record)?,
                None => {}
            }
        }
        self.settle()?;
        let copies = self.destination.read(keys)?;
        let now = clock::unix();
        self.advance(batch.after, keys)?;
        let known_differences = report.differing.count;
        let mut changed = Vec::new();
        for (index, key) in keys.iter().enumerate() {
            let difference =
                record::compare(batch.records[index].as_ref(), copies[index].as_ref(), now);
            let is_compared = holders[index].is_none() && !self.rejected.contains_key(key);
            let Some(difference) = difference.filter(|_| is_compared) else { continue };
            // Redis does the same to a document that a client writes, so another copy cannot be closer.
            if difference == Difference::FloatFormat && !self.destination.is_redoubt(key) {
                continue;
            }
            let has_changed = !self.is_current(key);
            if difference == Difference::Missing && self.options.allow_eviction && !has_changed {
                report.evicted += 1;
                continue;
            }
            self.stale.insert(key.clone());
            if !is_copied[index] && (has_changed || difference.is_expected(self.method())) {
                changed.push(key.clone());
            } else {
                report.differing.add(key, difference.to_string());
            }
        }
        // The differing keys are stale now, and will be overwritten.
        if report.differing.count > known_differences {
            self.destination.require_no_other_writer()?;
        }
        Ok(changed)
    }

    pub(super) fn with_rejected(&self, mut report: Report) -> Report {
        for (key, reason) in &self.rejected {
            report.rejected.add(key, format!("cannot be copied: {reason}"));
        }
        report
    }
}
