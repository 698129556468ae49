//! The record of a large collection or string. Its fragments arrive one by one, from the scan thread and from writers
//! that are about to modify them. Early fragments are buffered, and count toward the same limits as other pending
//! records.
//!
//! Members can be in any order, but the chunks of a string cannot. The scan thread delivers chunks in order, and a
//! chunk that a writer delivers early is buffered until its predecessors have arrived.

use super::records::Records;
use base::lock::{Mutex, Rank};
use keyspace::{DbId, Entry, Record};
use rdb::{Draft, Encoder, LongText};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::{fmt, io, mem};
use values::Kind;
use values::fragment::{CollectionHeader, FRAGMENTED_TEXT_BYTES_MIN, Fragment};

/// A record that is assembled from fragments.
pub(super) struct FragmentedRecord {
    records: Arc<Records>,
    db: DbId,
    outline: CollectionHeader,
    parts: Mutex<Parts>,
    /// The compression state of a string. Only the scan thread locks it.
    text: Mutex<LongText>,
}

#[derive(Default)]
struct Parts {
    /// The encoder for members, which runs under a shard lock.
    draft_encoder: Encoder,
    /// The record header, which precedes the members or the string.
    head: Draft,
    /// The members or string bytes that are ready to be written.
    body: Draft,
    /// The expiry times of set or sorted set members, which follow the last member.
    expiries: Draft,
    /// The number of members or string bytes received.
    len: usize,
    /// The index of the chunk that follows `body`.
    next: usize,
    /// Later chunks that arrived early.
    early: BTreeMap<usize, Vec<u8>>,
}

impl Parts {
    /// Adds a fragment and returns the number of bytes added.
    fn push(&mut self, fragment: Fragment<'_>, outline: CollectionHeader) -> usize {
        let Fragment::Chunk(at, chunk) = fragment else {
            let before = self.body.len() + self.expiries.len();
            self.body.add(&mut self.draft_encoder, |encoder, out| {
                encoder.push_fragment(out, fragment, outline);
            });
            if let Fragment::Member(member, Some(at)) | Fragment::Scored(member, _, Some(at)) =
                fragment
            {
                self.expiries.add(&mut self.draft_encoder, |encoder, out| {
                    encoder.encode_member_expiry(out, member, at);
                });
            }
            self.len += 1;
            return self.body.len() + self.expiries.len() - before;
        };
        self.len += chunk.len();
        if at != self.next {
            self.early.insert(at, chunk.to_vec());
            return chunk.len();
        }
        self.body.bytes.extend_from_slice(chunk);
        self.next += 1;
        while let Some(chunk) = self.early.remove(&self.next) {
            self.body.bytes.extend_from_slice(&chunk);
            self.next += 1;
        }
        chunk.len()
    }

    fn waiting_bytes(&self) -> usize {
        let drafts = [&self.head, &self.body, &self.expiries].map(Draft::len);
        drafts.into_iter().chain(self.early.values().map(Vec::len)).sum()
    }
}

impl fmt::Debug for FragmentedRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Collected").field("outline", &self.outline).finish_non_exhaustive()
    }
}

impl FragmentedRecord {
    /// Starts the record of `entry` and encodes its header.
    pub(super) fn new(
        records: Arc<Records>,
        db: DbId,
        entry: &Entry,
        outline: CollectionHeader,
    ) -> FragmentedRecord {
        let attributes = records.attributes(entry);
        let draft_encoder = records.form.draft_encoder();
        let mut parts = Parts { draft_encoder, ..Parts::default() };
        parts.head.add(&mut parts.draft_encoder, |encoder, out| {
            encoder.begin_fragments(out, entry.key(), outline, &attributes);
        });
        records.spool.hold(parts.head.len());
        let text = LongText::new(outline.len, records.form.compression);
        let parts = Mutex::new(Rank::SnapshotScan, parts);
        let text = Mutex::new(Rank::SnapshotScan, text);
        FragmentedRecord { records, db, outline, parts, text }
    }

    /// Adds the next `bytes` of a string, and passes any finished output to `write`.
    fn write_text(
        &self,
        bytes: &[u8],
        write: &mut dyn FnMut(&[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut out = Vec::new();
        for piece in bytes.chunks(FRAGMENTED_TEXT_BYTES_MIN) {
            let mut text = self.text.lock();
            let before = text.held();
            text.push(piece, &mut out);
            let held = text.held();
            drop(text);
            self.records.spool.keep(held.saturating_sub(before));
            self.records.spool.release_retained(before.saturating_sub(held));
            write(&out)?;
            out.clear();
        }
        Ok(())
    }
}

impl Record for FragmentedRecord {
    fn push(&self, fragment: Fragment<'_>) {
        let mut parts = self.parts.lock();
        // After an overflow the snapshot fails, so further fragments would only use memory.
        if !self.records.spool.has_overflowed() {
            self.records.spool.hold(parts.push(fragment, self.outline));
        }
    }

    fn retain(&self, bytes: usize) {
        self.records.spool.keep(bytes);
    }

    fn release(&self, bytes: usize) {
        self.records.spool.release_retained(bytes);
    }

    fn drain(&self, write: &mut dyn FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
        let mut parts = self.parts.lock();
        let head = mem::take(&mut parts.head);
        let body = mem::take(&mut parts.body);
        let is_whole = parts.len == self.outline.len;
        let expiries = if is_whole { mem::take(&mut parts.expiries) } else { Draft::default() };
        drop(parts);
        // `write` can block, so the compressor is not used under its lock.
        let mut compressor = mem::take(&mut *self.records.compressor.lock());
        let mut write_all = || {
            head.write(&mut compressor, write)?;
            if self.outline.kind == Kind::String {
                self.write_text(&body.bytes, write)?;
            } else {
                body.write(&mut compressor, write)?;
            }
            expiries.write(&mut compressor, write)
        };
        let written = write_all();
        *self.records.compressor.lock() = compressor;
        let bytes = head.len() + body.len() + expiries.len();
        // The buffers are freed before their size is subtracted, or they would count as used memory.
        drop((head, body, expiries));
        self.records.spool.release(bytes);
        written
    }

    fn db(&self) -> DbId {
        self.db
    }

    fn is_complete(&self) -> bool {
        let parts = self.parts.lock();
        parts.len == self.outline.len && parts.early.is_empty()
    }
}

impl Drop for FragmentedRecord {
    fn drop(&mut self) {
        self.records.spool.release(self.parts.get_mut().waiting_bytes());
        self.records.spool.release_retained(self.text.get_mut().held());
    }
}
