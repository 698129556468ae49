//! Values that are on disk. The scan takes a reference to each under the shard lock, and the scan thread reads them in
//! batches, without the lock and without loading them into the keyspace.

use engine::data::image;
use keyspace::{ColdValue, DbId, ReadError};
use rdb::{Attributes, DataTypes, Encoder};
use std::collections::VecDeque;
use std::io;

/// The number of values that are read together. Values of nearby keys are often adjacent on disk.
const BATCH_VALUES: usize = 2048;
/// The size of the values that are read together.
const BATCH_BYTES: usize = 2 << 20;
/// The memory of a queued value, apart from its key.
const QUEUED_BYTES: usize = size_of::<(DbId, Attributes, ColdValue)>() + 48;

/// The values that have yet to be read.
#[derive(Debug, Default)]
pub(super) struct ColdQueue {
    values: VecDeque<(DbId, Attributes, ColdValue)>,
    /// The size of the values on disk.
    disk_bytes: usize,
}

/// Values that are read together.
#[derive(Debug, Default)]
pub(super) struct ColdBatch {
    places: Vec<(DbId, Attributes)>,
    values: Vec<ColdValue>,
    /// The memory that the values used in the queue.
    pub(super) queued_bytes: usize,
}

/// The snapshot record of a key.
#[derive(Debug)]
pub(super) struct EncodedKey {
    pub(super) db: DbId,
    pub(super) bytes: Vec<u8>,
    /// See [`Encoder::reduced_streams`].
    pub(super) reduced_streams: u64,
}

/// Returns the memory that `value` uses in the queue.
pub(super) fn queued_bytes(value: &ColdValue) -> usize {
    QUEUED_BYTES + value.key().len()
}

impl ColdQueue {
    pub(super) fn push(&mut self, db: DbId, attributes: Attributes, value: ColdValue) {
        self.disk_bytes += value.stub().address.len as usize;
        self.values.push_back((db, attributes, value));
    }

    pub(super) fn has_full_batch(&self) -> bool {
        self.values.len() >= BATCH_VALUES || self.disk_bytes >= BATCH_BYTES
    }

    /// Removes the next batch. It may be a partial one only if the scan `has_ended`.
    pub(super) fn next_batch(&mut self, has_ended: bool) -> Option<ColdBatch> {
        if self.values.is_empty() || !has_ended && !self.has_full_batch() {
            return None;
        }
        let (mut batch, before) = (ColdBatch::default(), self.disk_bytes);
        while batch.values.len() < BATCH_VALUES
            && before - self.disk_bytes < BATCH_BYTES
            && let Some((db, attributes, value)) = self.values.pop_front()
        {
            self.disk_bytes -= value.stub().address.len as usize;
            batch.queued_bytes += queued_bytes(&value);
            batch.places.push((db, attributes));
            batch.values.push(value);
        }
        Some(batch)
    }
}

impl ColdBatch {
    /// Reads the values and encodes their records.
    pub(super) fn encode(
        self,
        types: DataTypes,
        encoder: impl Fn() -> Encoder + Sync,
    ) -> io::Result<Vec<EncodedKey>> {
        let encoded = ColdValue::read_all(&self.values, |at, entry| {
            let ((db, attributes), mut encoder, mut bytes) =
                (&self.places[at], encoder(), Vec::new());
            encoder.encode_key(&mut bytes, entry.key(), image::saved(&entry, types), attributes);
            EncodedKey { db: *db, bytes, reduced_streams: encoder.reduced_streams() }
        });
        encoded.map_err(|error| unreadable(&error))
    }
}

/// Returns the error of a snapshot that lacks a value.
pub(super) fn unreadable(error: &ReadError) -> io::Error {
    io::Error::other(format!("cannot read a value from tiered storage: {error}"))
}
