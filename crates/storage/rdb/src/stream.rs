//! A stream as stored in a snapshot: listpack blocks of entries, counters and consumer groups.
//!
//! This crate treats each block as a listpack; `values` interprets its contents.

use base::Millis;

/// The id of an entry: milliseconds and sequence number.
pub type StreamId = (u64, u64);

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
    /// The number of idempotent producers in the file. Their deduplication state is skipped.
    pub producers: u64,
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
