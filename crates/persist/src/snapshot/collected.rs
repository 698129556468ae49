//! The record of a large collection or string, whose fragments come one by one from the walk's thread and
//! from those who change them. What comes before its turn waits here, and counts as records that wait do.
//!
//! Members may stand in any order. Chunks of a string stand in theirs: the walk's thread brings them in
//! order, and what a writer brings early is kept aside until those before it are there.

use super::records::Records;
use base::lock::{Mutex, Rank};
use keyspace::{Entry, Record};
use rdb::{Draft, Encoder, LongText};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::{fmt, mem};
use values::Kind;
use values::fragment::{Fragment, Outline};

/// A record that is put together.
pub(super) struct Collected {
    records: Arc<Records>,
    db: u32,
    outline: Outline,
    parts: Mutex<Parts>,
    /// Of a string, what has become of its chunks. Only the walk's thread takes it.
    text: Mutex<LongText>,
}

#[derive(Default)]
struct Parts {
    /// Members are encoded under a shard's lock.
    drafting: Encoder,
    /// What comes in front of the members, or of the string.
    head: Draft,
    /// What may be written: members, or the string.
    body: Draft,
    /// When members of a set or sorted set end, which is said behind the last member.
    ends: Draft,
    /// Members, or bytes of chunks, that came.
    len: usize,
    /// The chunk that comes behind `body`.
    next: usize,
    /// Chunks behind that.
    early: BTreeMap<usize, Vec<u8>>,
}

impl Parts {
    /// Takes a fragment; gives the bytes that this adds.
    fn push(&mut self, fragment: Fragment<'_>, outline: Outline) -> usize {
        let Fragment::Chunk(at, chunk) = fragment else {
            let before = self.body.len() + self.ends.len();
            self.body.add(&mut self.drafting, |encoder, out| {
                encoder.push_fragment(out, fragment, outline);
            });
            if let Fragment::Member(member, Some(at)) | Fragment::Scored(member, _, Some(at)) =
                fragment
            {
                self.ends.add(&mut self.drafting, |encoder, out| {
                    encoder.encode_member_expiry(out, member, at);
                });
            }
            self.len += 1;
            return self.body.len() + self.ends.len() - before;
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
        let drafts = [&self.head, &self.body, &self.ends].map(Draft::len);
        drafts.into_iter().chain(self.early.values().map(Vec::len)).sum()
    }
}

impl fmt::Debug for Collected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Collected").field("outline", &self.outline).finish_non_exhaustive()
    }
}

impl Collected {
    /// The record of `entry`, with its head.
    pub(super) fn new(
        records: Arc<Records>,
        db: u32,
        entry: &Entry,
        outline: Outline,
    ) -> Collected {
        let attributes = records.attributes(entry);
        let drafting = records.form.drafting();
        let mut parts = Parts { drafting, ..Parts::default() };
        parts.head.add(&mut parts.drafting, |encoder, out| {
            encoder.begin_fragments(out, entry.key(), outline, &attributes);
        });
        records.spool.hold(parts.head.len());
        let text = LongText::new(outline.len, records.form.compression);
        let (parts, text) = (Mutex::new(Rank::Walk, parts), Mutex::new(Rank::Walk, text));
        Collected { records, db, outline, parts, text }
    }

    /// Appends `draft` to `out`, packed.
    fn pack(&self, draft: &Draft, out: &mut Vec<u8>) {
        let mut packing = self.records.packing.lock();
        let written = draft.write(&mut packing, &mut |bytes| {
            out.extend_from_slice(bytes);
            Ok(())
        });
        debug_assert!(written.is_ok(), "memory takes everything");
    }

    /// Appends what can be written of a string to `out`, once the next bytes of it have come.
    fn pack_text(&self, bytes: &[u8], out: &mut Vec<u8>) {
        let mut text = self.text.lock();
        let before = text.held();
        text.push(bytes, out);
        let (spool, held) = (&self.records.spool, text.held());
        spool.keep(held.saturating_sub(before));
        spool.let_go(before.saturating_sub(held));
    }
}

impl Record for Collected {
    fn push(&self, fragment: Fragment<'_>) {
        let mut parts = self.parts.lock();
        if !self.records.spool.is_over() {
            self.records.spool.hold(parts.push(fragment, self.outline));
        }
    }

    fn keep(&self, bytes: usize) {
        self.records.spool.keep(bytes);
    }

    fn let_go(&self, bytes: usize) {
        self.records.spool.let_go(bytes);
    }

    fn take(&self) -> Vec<u8> {
        let mut parts = self.parts.lock();
        let (head, body) = (mem::take(&mut parts.head), mem::take(&mut parts.body));
        let is_whole = parts.len == self.outline.len;
        let ends = if is_whole { mem::take(&mut parts.ends) } else { Draft::default() };
        drop(parts);
        let mut out = Vec::new();
        self.pack(&head, &mut out);
        if self.outline.kind == Kind::String {
            self.pack_text(&body.bytes, &mut out);
        } else {
            self.pack(&body, &mut out);
        }
        self.pack(&ends, &mut out);
        self.records.spool.release(head.len() + body.len() + ends.len());
        out
    }

    fn db(&self) -> u32 {
        self.db
    }

    fn is_whole(&self) -> bool {
        let parts = self.parts.lock();
        parts.len == self.outline.len && parts.early.is_empty()
    }
}

impl Drop for Collected {
    fn drop(&mut self) {
        self.records.spool.release(self.parts.get_mut().waiting_bytes());
        self.records.spool.let_go(self.text.get_mut().held());
    }
}
