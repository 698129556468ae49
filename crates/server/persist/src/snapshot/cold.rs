//! Values that are on disk. The scan takes a reference to each under the shard lock, and the scan thread reads them in
//! batches, without the lock and without loading them into the keyspace. A large value is converted part by part.

use super::records::Encoding;
use engine::data::image;
use engine::tiering::decode_part;
use keyspace::{ColdValue, DbId, ReadError};
use rdb::{Attributes, DataTypes, Encoder, LongText};
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use values::fragment::Fragment;
use values::parts::Parts;

/// The number of values that are read together. Values of nearby keys are often adjacent on disk.
const BATCH_VALUES: usize = 2048;
/// The size of the values that are read together.
const BATCH_BYTES: u64 = 2 << 20;
/// The memory of a queued value, apart from its key.
const QUEUED_BYTES: usize = size_of::<(DbId, Attributes, ColdValue)>() + 48;

/// The values that have yet to be read.
#[derive(Debug, Default)]
pub(super) struct ColdQueue {
    values: VecDeque<(DbId, Attributes, ColdValue)>,
    /// The size of the values on disk.
    disk_bytes: u64,
}

/// Values that are read together.
#[derive(Debug, Default)]
pub(super) struct ColdBatch {
    places: Vec<(DbId, Attributes)>,
    values: Vec<ColdValue>,
    /// The values that [`ColdBatch::encode`] leaves out.
    pub(super) large: Vec<LargeValue>,
    /// The memory that the values used in the queue.
    pub(super) queued_bytes: usize,
}

/// A key whose value is in parts.
#[derive(Debug)]
pub(super) struct LargeValue {
    pub(super) db: DbId,
    key: Box<[u8]>,
    attributes: Attributes,
    parts: Arc<Parts>,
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
        self.disk_bytes += value.entry().disk_bytes();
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
        let mut batch = ColdBatch::default();
        let before = self.disk_bytes;
        while batch.values.len() < BATCH_VALUES
            && before - self.disk_bytes < BATCH_BYTES
            && let Some((db, attributes, value)) = self.values.pop_front()
        {
            self.disk_bytes -= value.entry().disk_bytes();
            batch.queued_bytes += queued_bytes(&value);
            if let Some(parts) = value.entry().parts().cloned() {
                batch.large.push(LargeValue { db, key: value.key().into(), attributes, parts });
            } else {
                batch.places.push((db, attributes));
                batch.values.push(value);
            }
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
            let (db, attributes) = &self.places[at];
            let mut encoder = encoder();
            let mut bytes = Vec::new();
            encoder.encode_key(&mut bytes, entry.key(), image::saved(&entry, types), attributes);
            EncodedKey { db: *db, bytes, reduced_streams: encoder.reduced_streams() }
        });
        encoded.map_err(|error| unreadable(&error))
    }
}

impl LargeValue {
    /// Reads the value, and passes its record to `write` in pieces.
    pub(super) fn write(
        &self,
        form: Encoding,
        mut write: impl FnMut(&[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        let header = self.parts.header;
        let mut encoder = form.compressor();
        let mut text = LongText::new(header.len, form.compression);
        let mut out = Vec::new();
        encoder.begin_fragments(&mut out, &self.key, header, &self.attributes);
        for part in &self.parts.list {
            let push = |fragment: Fragment<'_>| match fragment {
                Fragment::Chunk(_, bytes) => text.push(bytes, &mut out),
                member => encoder.push_fragment(&mut out, member, header),
            };
            let decoded =
                part.segment.read().and_then(|bytes| decode_part(header.kind, &bytes, push));
            decoded.map_err(|error| unreadable(&error))?;
            write(&out)?;
            out.clear();
        }
        Ok(())
    }
}

/// Returns the error of a snapshot that lacks a value.
pub(super) fn unreadable(error: &ReadError) -> io::Error {
    io::Error::other(format!("cannot read a value from tiered storage: {error}"))
}
