//! Entries: the units of the backlog and of frames.
//!
//! The header has a fixed size, so that a sender can select entries without decoding them.
//!
//! ```text
//! entry = body length (4) | kind << 1, continues (1) | slot (2) | time (8) | writer (4) | body        little-endian
//! ```

#![deny(clippy::indexing_slicing)]

use crate::slot_map::SLOT_COUNT;
use crate::stamp::Stamp;

const HEADER_BYTES: usize = 19;
const FLAGS_AT: usize = 4;

/// What an entry contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryKind {
    /// An [`Operation`](crate::operation::Operation).
    Operation,
    /// A message, which changes no data. It is delivered at most once, and only over a link that is up.
    Message,
    /// In a full sync, the names of the keys of a partition.
    Listing,
    /// In a full sync, the state of a key.
    State,
    /// The end of a full sync, with the version vectors of all its slots.
    End,
}

/// The header of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// What the entry contains.
    pub kind: EntryKind,
    /// The entry belongs to the same transaction as the previous one.
    pub continues: bool,
    /// The slot of the key, or the partition of a listing.
    pub slot: u16,
    /// The timestamp of an operation.
    pub stamp: Stamp,
}

impl Header {
    /// Returns the header of an entry that is not an operation.
    pub fn of(kind: EntryKind, slot: u16) -> Header {
        Header { kind, continues: false, slot, stamp: Stamp::default() }
    }

    /// Appends an entry whose body `put_body` writes.
    pub fn put(self, out: &mut Vec<u8>, put_body: impl FnOnce(&mut Vec<u8>)) {
        let start = out.len();
        out.extend_from_slice(&[0, 0, 0, 0, (self.kind as u8) << 1 | u8::from(self.continues)]);
        out.extend_from_slice(&self.slot.to_le_bytes());
        out.extend_from_slice(&self.stamp.time.to_le_bytes());
        out.extend_from_slice(&self.stamp.writer.to_le_bytes());
        put_body(out);
        // No link carries an entry whose length does not fit; see `backlog::CHUNK_BYTES_MAX`.
        let len = u32::try_from(out.len() - start - HEADER_BYTES).unwrap_or(u32::MAX);
        if let Some(field) = out.get_mut(start..start + FLAGS_AT) {
            field.copy_from_slice(&len.to_le_bytes());
        }
    }
}

/// An entry in a buffer.
#[derive(Clone, Copy, Debug)]
pub struct Entry<'a> {
    /// The header.
    pub header: Header,
    /// The body.
    pub body: &'a [u8],
    /// The header and the body.
    pub bytes: &'a [u8],
}

impl<'a> Entry<'a> {
    /// Returns the first entry of `input`, or `None` if it is truncated or invalid.
    #[inline]
    pub fn first(input: &'a [u8]) -> Option<Entry<'a>> {
        use EntryKind::{End, Listing, Message, Operation, State};
        let (len, rest) = input.split_first_chunk()?;
        let (flags, rest) = rest.split_first()?;
        let (slot, rest) = rest.split_first_chunk()?;
        let (time, rest) = rest.split_first_chunk()?;
        let (writer, rest) = rest.split_first_chunk()?;
        let body = rest.get(..usize::try_from(u32::from_le_bytes(*len)).ok()?)?;
        let header = Header {
            kind: *[Operation, Message, Listing, State, End].get(usize::from(flags >> 1))?,
            continues: flags & 1 == 1,
            slot: Some(u16::from_le_bytes(*slot)).filter(|slot| *slot < SLOT_COUNT)?,
            stamp: Stamp { time: u64::from_le_bytes(*time), writer: u32::from_le_bytes(*writer) },
        };
        Some(Entry { header, body, bytes: input.get(..HEADER_BYTES + body.len())? })
    }
}

/// Iterates over the entries of `input`, up to the first invalid one.
pub fn entries(mut input: &[u8]) -> impl Iterator<Item = Entry<'_>> {
    std::iter::from_fn(move || {
        let entry = Entry::first(input)?;
        input = input.get(entry.bytes.len()..)?;
        Some(entry)
    })
}

/// Returns the entries of the first transaction of `input`. It is empty if the first entry is invalid.
pub fn first_transaction(input: &[u8]) -> &[u8] {
    let own =
        entries(input).enumerate().take_while(|(at, entry)| *at == 0 || entry.header.continues);
    input.get(..own.map(|(_, entry)| entry.bytes.len()).sum()).unwrap_or_default()
}

/// Appends the entries of `input` that `is_selected` accepts to `out`. What remains of a transaction is a transaction.
pub fn select(input: &[u8], out: &mut Vec<u8>, mut is_selected: impl FnMut(&Entry<'_>) -> bool) {
    let mut has_started = false;
    for entry in entries(input) {
        has_started &= entry.header.continues;
        if is_selected(&entry) {
            let flags_at = out.len() + FLAGS_AT;
            out.extend_from_slice(entry.bytes);
            if let Some(flags) = out.get_mut(flags_at) {
                *flags = *flags & !1 | u8::from(has_started);
            }
            has_started = true;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_selection_does_not_join_transactions() {
        let mut all = Vec::new();
        let mut selected = Vec::new();
        for (slot, continues) in [(0, false), (1, false), (2, true), (3, true), (4, false)] {
            Header { continues, ..Header::of(EntryKind::Operation, slot) }
                .put(&mut all, |out| out.push(7));
        }
        select(&all, &mut selected, |entry| entry.header.slot != 1);
        let slots = |bytes| entries(bytes).map(|entry| entry.header.slot).collect::<Vec<_>>();
        let first = first_transaction(&selected);
        assert_eq!(slots(first), [0]);
        assert_eq!(slots(first_transaction(selected.split_at(first.len()).1)), [2, 3]);
        assert_eq!(slots(all.split_last().unwrap().1), [0, 1, 2, 3]);
    }
}
