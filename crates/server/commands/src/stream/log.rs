//! Replication of changes to consumer groups.

use engine::effects::Effects;
use keyspace::DbId;
use values::stream::{Group, Pending, StreamId};

/// The consumer group whose changes are replicated.
#[derive(Clone, Copy, Debug)]
pub(super) struct GroupLog<'a> {
    pub db: DbId,
    pub key: &'a [u8],
    pub group: &'a [u8],
}

impl GroupLog<'_> {
    /// Replicates an XCLAIM that gives the entries the state in `pending`, or releases them if they have been deleted.
    pub(super) fn claim(
        &self,
        effects: &mut Effects,
        ids: &[StreamId],
        pending: &Pending,
        last_id: StreamId,
    ) {
        let mut at = itoa::Buffer::new();
        let mut count = itoa::Buffer::new();
        let ids: Vec<Vec<u8>> = ids.iter().map(|id| id.to_bytes()).collect();
        let mut words: Vec<&[u8]> = vec![b"XCLAIM", self.key, self.group, &pending.consumer, b"0"];
        words.extend(ids.iter().map(Vec::as_slice));
        let last_id = last_id.to_bytes();
        words.extend([
            &b"TIME"[..],
            at.format(pending.delivered_at_ms).as_bytes(),
            b"RETRYCOUNT",
            count.format(pending.deliveries).as_bytes(),
            b"FORCE",
            b"JUSTID",
            b"LASTID",
            &last_id,
        ]);
        effects.log_instead(self.db, &words);
    }

    /// Replicates the group's read position.
    pub(super) fn position(&self, effects: &mut Effects, group: &Group) {
        let mut digits = itoa::Buffer::new();
        let read = match group.entries_read {
            Some(read) => digits.format(read),
            None => "-1",
        };
        let id = group.last_id.to_bytes();
        let words: [&[u8]; 7] =
            [b"XGROUP", b"SETID", self.key, self.group, &id, b"ENTRIESREAD", read.as_bytes()];
        effects.log_instead(self.db, &words);
    }

    /// Replicates the acknowledgment of entries.
    pub(super) fn acknowledge(&self, effects: &mut Effects, ids: &[StreamId]) {
        let ids: Vec<Vec<u8>> = ids.iter().map(|id| id.to_bytes()).collect();
        let mut words: Vec<&[u8]> = vec![b"XACK", self.key, self.group];
        words.extend(ids.iter().map(Vec::as_slice));
        effects.log_instead(self.db, &words);
    }

    /// Replicates the creation of a consumer.
    pub(super) fn consumer(&self, effects: &mut Effects, name: &[u8]) {
        effects.log_instead(self.db, &[b"XGROUP", b"CREATECONSUMER", self.key, self.group, name]);
    }
}
