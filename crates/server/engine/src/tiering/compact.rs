//! Reclaims disk space: copies the live records of a sparse file, and removes files that are empty.

use super::Tier;
use crate::data::key_location::KeyLocation;
use crate::node::Node;
use keyspace::Stub;
use std::sync::atomic::Ordering::SeqCst;
use tier::{Compaction, Purpose, RecordBatch, Urgency};

/// Compacts the files for the dataset of one node.
#[derive(Debug)]
pub(super) struct Compactor<'a> {
    tier: &'a Tier,
    node: &'a Node,
    running: Option<Compaction>,
}

impl<'a> Compactor<'a> {
    pub(super) fn new(tier: &'a Tier, node: &'a Node) -> Compactor<'a> {
        Compactor { tier, node, running: None }
    }

    /// Copies some records. Returns whether it has made progress.
    pub(super) fn step(&mut self, urgency: Urgency) -> bool {
        if self.is_suspended() {
            self.running = None;
            return false;
        }
        if self.running.is_none() {
            self.running = self.tier.store.start_compaction(urgency);
        }
        let Some(compaction) = &mut self.running else {
            return urgency != Urgency::Low && self.remove_empty_files();
        };
        let batch = compaction.next_batch().unwrap_or_else(|error| {
            // Only the read of a live record shows whether a value has been lost.
            let directory = self.tier.store.directory().display();
            tracing::warn!("Cannot compact a tier file in {directory}: {error}. Check the disk");
            None
        });
        let is_complete = batch.is_none();
        if batch.and_then(|batch| self.copy(&batch)).is_some() {
            return true;
        }
        self.running = None;
        self.remove_empty_files() || is_complete
    }

    /// Copies the records that a stub points to, and the live segments. Returns `None` if they cannot be written.
    fn copy(&self, batch: &RecordBatch) -> Option<()> {
        let mut writer = self.tier.store.writer();
        for (address, record) in batch.records() {
            writer.prepare().ok()?;
            if writer.move_segment(address, record).ok()? {
                continue;
            }
            let location = KeyLocation::of(record.key);
            let mut shard = self.node.data().keyspace().lock(location.shard());
            let stub_in = |db| {
                let cold = shard.find(db, location.hash, record.key)?.cold()?;
                (cold.stub().address == address).then_some((db, cold))
            };
            // Without a stub that points to it, the record is dead: its value has been loaded, replaced or deleted.
            let Some((db, cold)) = shard.all_dbs().find_map(|(db, _)| stub_in(db)) else {
                continue;
            };
            let address = writer.append(record, Purpose::Compaction).ok()?;
            let moved =
                Stub { address, ..cold.stub() }.entry_with(record.key, cold.parts().cloned());
            shard.exchange(db, location.hash, moved);
        }
        Some(())
    }

    /// Removes the files without live records. Returns whether there were any.
    pub(super) fn remove_empty_files(&self) -> bool {
        let barrier = || {
            // The undo log of a long script may hold stubs.
            let mut has_undo_log = false;
            self.node.data().keyspace().each_shard(|_, shard| has_undo_log |= shard.has_undo_log());
            !has_undo_log
        };
        !self.is_suspended() && self.tier.store.remove_empty_files(barrier)
    }

    /// Returns whether another node holds stubs, which this node's barrier would miss.
    fn is_suspended(&self) -> bool {
        !self.node.is_staging() && self.tier.staging_nodes.load(SeqCst) > 0
    }
}
