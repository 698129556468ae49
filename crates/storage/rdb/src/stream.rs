//! A stream as stored in a snapshot: listpack blocks of entries, counters and consumer groups.
//!
//! This crate treats each block as a listpack; `values` interprets its contents.

use crate::format::{Dialect, value_type};
use base::Millis;
use values::stream::Window;

/// The id of an entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId {
    /// The Unix time in milliseconds.
    pub ms: u64,
    /// The sequence number.
    pub seq: u64,
}

/// A stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamImage {
    /// Master ids and listpacks, ascending.
    pub blocks: Vec<(StreamId, Vec<u8>)>,
    /// The number of entries that are not deleted.
    pub len: u64,
    /// The highest ID ever assigned.
    pub last_id: StreamId,
    /// The ID of the first entry, or zero in files from before Redis 7.0, which do not record it.
    pub first_id: StreamId,
    /// The greatest id that was deleted.
    pub max_deleted_id: StreamId,
    /// The number of entries ever added, or `len` in files from before Redis 7.0.
    pub entries_added: u64,
    /// Whether the file records `first_id`, `max_deleted_id` and `entries_added`.
    pub is_counted: bool,
    /// The groups.
    pub groups: Vec<StreamGroup>,
    /// The deduplication state, unless it is the default.
    pub producers: Option<StreamProducers>,
}

impl StreamImage {
    /// Returns the oldest value type that can hold the stream. Valkey has none for producers or released entries.
    pub fn kind(&self, dialect: Dialect) -> u8 {
        match dialect {
            Dialect::Redis if self.groups.iter().any(|group| !group.released.is_empty()) => {
                value_type::STREAM_5
            }
            Dialect::Redis if self.producers.is_some() => value_type::STREAM_4,
            _ => dialect.stream(),
        }
    }
}

/// The deduplication state of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamProducers {
    /// The seconds for which messages are remembered.
    pub duration_s: u64,
    /// The maximum number of messages per producer.
    pub messages_max: u64,
    /// The producers.
    pub producers: Vec<StreamProducer>,
    /// The number of messages ever recorded.
    pub added: u64,
    /// The number of duplicates ever rejected.
    pub duplicates: u64,
}

impl Default for StreamProducers {
    fn default() -> StreamProducers {
        let Window { duration_s, messages_max } = Window::DEFAULT;
        StreamProducers { duration_s, messages_max, producers: Vec::new(), added: 0, duplicates: 0 }
    }
}

/// An idempotent producer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamProducer {
    /// The producer ID.
    pub name: Vec<u8>,
    /// The names of its recent messages and their entries, oldest first.
    pub messages: Vec<(Vec<u8>, StreamId)>,
}

/// A consumer group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamGroup {
    /// The group name.
    pub name: Vec<u8>,
    /// The last id delivered.
    pub last_id: StreamId,
    /// Entries read, if known.
    pub entries_read: Option<u64>,
    /// Entries delivered but not acknowledged, ascending.
    pub pending: Vec<StreamPending>,
    /// The consumers.
    pub consumers: Vec<StreamConsumer>,
    /// The pending entries without a consumer, in the order of their release.
    pub released: Vec<StreamId>,
}

/// An entry delivered but not acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StreamPending {
    /// The entry ID.
    pub id: StreamId,
    /// The time of the last delivery.
    pub delivered_at: Millis,
    /// The number of deliveries.
    pub deliveries: u64,
}

/// A consumer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamConsumer {
    /// The consumer name.
    pub name: Vec<u8>,
    /// The time of the last attempted interaction.
    pub seen_at: Millis,
    /// The time of the last successful interaction, or `None` if there was none or the file does not record it.
    pub active_at: Option<Millis>,
    /// The IDs delivered to this consumer, ascending. In a valid stream, all are in the group's `pending`.
    pub pending: Vec<StreamId>,
}
