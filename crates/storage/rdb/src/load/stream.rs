//! Loads streams: blocks of entries, counters, consumer groups with their pending entries, and consumers.
//!
//! ```text
//! blocks   (id as 16 bytes big-endian in a string, listpack)*
//! len  last_ms last_seq
//! from type 19 on   first_ms first_seq  deleted_ms deleted_seq  entries_added
//! groups   (name  last_ms last_seq  [from type 19 on: entries_read]
//!           pending    (id: 16 bytes  delivered: i64  deliveries)*
//!           consumers  (name  seen: i64  [from type 21 on: active: i64]  pending (id: 16 bytes)*)*
//!           from type 27 on   released (id: 16 bytes)*)*
//! from type 26 on   duration_s  messages_max  producers (name  messages (name ms seq)*)*  added  duplicates
//! ```
//!
//! Numbers without a type use the length encoding. Each list starts with its count.

use super::{LoadError, LoadedValue, Loader};
use crate::format::value_type;
use crate::stream::{
    StreamConsumer, StreamGroup, StreamId, StreamImage, StreamPending, StreamProducer,
    StreamProducers,
};
use base::Millis;

/// The value of `entries_read` that means unknown.
const ENTRIES_READ_UNKNOWN: u64 = u64::MAX;

impl Loader<'_> {
    pub(super) fn stream(&mut self, kind: u8) -> Result<LoadedValue, LoadError> {
        let (count, mut blocks) = self.count()?;
        for _ in 0..count {
            let block = self.block()?;
            self.push_element(&mut blocks, block, |blocks| {
                LoadedValue::Stream(Box::new(StreamImage { blocks, ..StreamImage::default() }))
            });
        }
        let len = self.source.length()?;
        let mut stream = StreamImage {
            blocks,
            len,
            last_id: self.id_lengths()?,
            entries_added: len,
            is_counted: kind >= value_type::STREAM_2,
            ..StreamImage::default()
        };
        if stream.is_counted {
            stream.first_id = self.id_lengths()?;
            stream.max_deleted_id = self.id_lengths()?;
            stream.entries_added = self.source.length()?;
        }
        let (count, mut groups) = self.count()?;
        for _ in 0..count {
            groups.push(self.group(kind)?);
        }
        stream.groups = groups;
        if kind >= value_type::STREAM_4 {
            stream.producers =
                Some(self.producers()?).filter(|state| *state != StreamProducers::default());
        }
        Ok(LoadedValue::Stream(Box::new(stream)))
    }

    fn block(&mut self) -> Result<(StreamId, Vec<u8>), LoadError> {
        let id = self.bytes()?;
        let pack = self.pack()?;
        let id = id.first_chunk().filter(|_| id.len() == 16).copied().map(id_of);
        if id.is_none() {
            self.unreadable("a stream block without an id");
        }
        Ok((id.unwrap_or_default(), pack))
    }

    fn group(&mut self, kind: u8) -> Result<StreamGroup, LoadError> {
        let name = self.bytes()?;
        let last_id = self.id_lengths()?;
        let entries_read = match kind {
            value_type::STREAM => None,
            _ => Some(self.source.length()?).filter(|&read| read != ENTRIES_READ_UNKNOWN),
        };
        let (count, mut pending) = self.count()?;
        for _ in 0..count {
            pending.push(StreamPending {
                id: id_of(self.source.array()?),
                delivered_at: self.time()?,
                deliveries: self.source.length()?,
            });
        }
        let (count, mut consumers) = self.count()?;
        for _ in 0..count {
            consumers.push(self.consumer(kind)?);
        }
        let mut released = Vec::new();
        if kind >= value_type::STREAM_5 {
            for _ in 0..self.source.length()? {
                released.push(id_of(self.source.array()?));
            }
        }
        Ok(StreamGroup { name, last_id, entries_read, pending, consumers, released })
    }

    fn producers(&mut self) -> Result<StreamProducers, LoadError> {
        let duration_s = self.source.length()?;
        let messages_max = self.source.length()?;
        let (count, mut producers) = self.count()?;
        for _ in 0..count {
            let name = self.bytes()?;
            let (count, mut messages) = self.count()?;
            for _ in 0..count {
                messages.push((self.bytes()?, self.id_lengths()?));
            }
            producers.push(StreamProducer { name, messages });
        }
        let added = self.source.length()?;
        let duplicates = self.source.length()?;
        Ok(StreamProducers { duration_s, messages_max, producers, added, duplicates })
    }

    fn consumer(&mut self, kind: u8) -> Result<StreamConsumer, LoadError> {
        let name = self.bytes()?;
        let seen_at = self.time()?;
        let active_at = match kind {
            // Older versions store one time for both.
            value_type::STREAM | value_type::STREAM_2 => Some(seen_at),
            _ => super::unix_millis(i64::from_le_bytes(self.source.array()?)),
        };
        let (count, mut pending) = self.count()?;
        for _ in 0..count {
            pending.push(id_of(self.source.array()?));
        }
        Ok(StreamConsumer { name, seen_at, active_at, pending })
    }

    fn id_lengths(&mut self) -> Result<StreamId, LoadError> {
        Ok(StreamId { ms: self.source.length()?, seq: self.source.length()? })
    }

    fn time(&mut self) -> Result<Millis, LoadError> {
        let time = i64::from_le_bytes(self.source.array()?);
        Ok(Millis(u64::try_from(time).unwrap_or(0)))
    }
}

/// Decodes a 16-byte stream ID.
fn id_of(bytes: [u8; 16]) -> StreamId {
    let both = u128::from_be_bytes(bytes);
    StreamId {
        ms: u64::try_from(both >> 64).unwrap_or(0),
        seq: u64::try_from(both & u128::from(u64::MAX)).unwrap_or(0),
    }
}
