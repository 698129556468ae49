//! Posting lists: the documents that contain a term.
//!
//! ```text
//! posting   distance from the previous document, size of the payload, payload
//! payload   of a word: frequency, field mask, distances between positions; of a tag: nothing
//! ```
//!
//! All numbers are LEB128.

use crate::schema::field::FieldMask;
use smallvec::SmallVec;

/// Most terms and lists are short enough to be stored inline.
type Compact = SmallVec<[u8; 16]>;

pub(super) fn push_number(out: &mut impl Extend<u8>, mut number: u128) {
    while number >= 0x80 {
        out.extend([number as u8 | 0x80]);
        number >>= 7;
    }
    out.extend([number as u8]);
}

#[inline]
pub(super) fn take_number(bytes: &mut &[u8]) -> Option<u128> {
    let first = *bytes.split_off_first()?;
    if first < 0x80 {
        Some(first.into())
    } else {
        Some(u128::from(first & 0x7f) | take_rest(bytes)? << 7)
    }
}

#[cold]
fn take_rest(bytes: &mut &[u8]) -> Option<u128> {
    take_number(bytes)
}

/// The occurrences of a word in one document.
pub(crate) struct Occurrences<'a> {
    pub(crate) frequency: u32,
    pub(crate) mask: FieldMask,
    positions: &'a [u8],
}

impl<'a> Occurrences<'a> {
    #[inline]
    pub(crate) fn of(mut payload: &'a [u8]) -> Occurrences<'a> {
        let frequency = take_number(&mut payload).unwrap_or(1) as u32;
        Occurrences {
            frequency,
            mask: take_number(&mut payload).unwrap_or(FieldMask::MAX),
            positions: payload,
        }
    }

    pub(crate) fn positions(&self) -> impl Iterator<Item = u32> + use<'a> {
        let (mut rest, mut position) = (self.positions, 0);
        std::iter::from_fn(move || {
            position += take_number(&mut rest)? as u32;
            Some(position)
        })
    }
}

/// A term and the documents that contain it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Postings<'a> {
    pub(crate) term: &'a [u8],
    /// The number of documents, including deleted ones.
    pub(crate) len: usize,
    pub(super) bytes: &'a [u8],
}

impl<'a> Postings<'a> {
    /// Iterates over the documents and their payloads.
    #[inline]
    pub(crate) fn iter(self) -> impl Iterator<Item = (u32, &'a [u8])> {
        let (mut rest, mut document) = (self.bytes, 0);
        std::iter::from_fn(move || {
            document += take_number(&mut rest)? as u32;
            let len = take_number(&mut rest)? as usize;
            Some((document, rest.split_off(..len)?))
        })
    }
}

/// A posting list that can grow.
#[derive(Debug, Default)]
pub(super) struct Builder {
    term: Compact,
    bytes: Compact,
    last: u32,
    len: u32,
}

impl Builder {
    pub(super) fn new(term: &[u8]) -> Builder {
        Builder { term: Compact::from_slice(term), ..Builder::default() }
    }

    pub(super) fn postings(&self) -> Postings<'_> {
        Postings { term: &self.term, len: self.len as usize, bytes: &self.bytes }
    }

    /// Appends a document, unless it is already the last one.
    pub(super) fn push(&mut self, document: u32, payload: &[u8]) {
        if self.len == 0 || document > self.last {
            push_number(&mut self.bytes, (document - self.last).into());
            push_number(&mut self.bytes, payload.len() as u128);
            self.bytes.extend_from_slice(payload);
            (self.last, self.len) = (document, self.len + 1);
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        [&self.term, &self.bytes].iter().filter(|one| one.spilled()).map(|one| one.capacity()).sum()
    }
}
