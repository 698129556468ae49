//! The form of the [parts](values::parts) of a large value.
//!
//! A part of a string is a range of its bytes. A part of a collection is a sequence of members:
//!
//! ```text
//!  set         | text: member |
//!  hash        | text: field  | text: value | text: expiry, 0 or 8 bytes |
//!  sorted set  | text: member | text: score, 8 bytes |
//!
//!  text        | len: u8 below 255 | bytes |   or   | 255 | len: u32 | bytes |
//! ```
//!
//! Numbers are little-endian. The hashes of the members determine where a part ends, so a change usually alters one part and does not
//! shift the others.

use super::codec::{UNPACKED_HASH, UNPACKED_SET, UNPACKED_SORTED_SET};
use crate::keys::new_entry;
use base::Millis;
use keyspace::{Entry, ReadError};
use std::hash::{BuildHasher, RandomState};
use structures::Item;
use structures::{KeyHash, NewValue, SortedBuilder};
use values::fragment::{CollectionHeader, Fragment};
use values::parts::Parts;
use values::{Collection, Hash, HashRef, Kind, Object, Set, SortedSet};

/// The size below which a part of a collection does not end.
const BYTES_MIN: usize = 16 << 10;
/// The average number of further bytes.
const EXTRA_BYTES: u64 = 32 << 10;
/// The size at which any part ends.
const BYTES_MAX: usize = 256 << 10;
/// The first byte of a text whose length has 4 bytes.
const LONG: u8 = u8::MAX;

/// Encodes the parts of one value.
pub(super) struct PartEncoder<'a> {
    key: &'a RandomState,
    /// The size beyond which members are left out. A part cannot end within a bucket of a table.
    capacity_bytes: usize,
    /// The next bucket, rank or byte, or `None` after the last part.
    cursor: Option<u64>,
    /// The size of the part before the current bucket. The order within a bucket must not affect the boundaries.
    earlier_bytes: usize,
    is_at_boundary: bool,
    is_truncated: bool,
    /// The current part.
    pub(super) bytes: Vec<u8>,
    pub(super) fingerprint: u64,
    /// The number of members, or the bytes of a string, in all parts so far.
    pub(super) len: usize,
}

impl<'a> PartEncoder<'a> {
    /// Creates an encoder whose fingerprints depend on `key`, and whose parts exceed their usual size by at most `excess_bytes`.
    pub(super) fn new(key: &'a RandomState, excess_bytes: usize) -> PartEncoder<'a> {
        PartEncoder {
            key,
            capacity_bytes: BYTES_MAX + excess_bytes,
            cursor: Some(0),
            earlier_bytes: 0,
            is_at_boundary: false,
            is_truncated: false,
            bytes: Vec::new(),
            fingerprint: 0,
            len: 0,
        }
    }

    pub(super) fn is_finished(&self) -> bool {
        self.cursor.is_none()
    }

    /// Encodes the next part of `object`, which must not change between calls. Returns `None` if its members are too large.
    pub(super) fn advance(&mut self, object: &Object) -> Option<()> {
        self.bytes.clear();
        self.fingerprint = 0;
        self.is_at_boundary = false;
        while let Some(cursor) = self.cursor.filter(|_| !self.is_at_boundary) {
            self.earlier_bytes = self.bytes.len();
            let next = match object {
                Object::Hash(hash) => self.push_fields(hash.as_ref(), cursor),
                Object::Set(set) => set.as_ref().scan(cursor, |member| self.push(&[member])),
                Object::SortedSet(set) => self.push_ranks(set),
                Object::Text(text) => self.push_range(text.get(self.len..)?),
                _ => return None,
            };
            self.cursor = (next != 0).then_some(next);
        }
        (!self.is_truncated).then_some(())
    }

    fn push_fields(&mut self, hash: HashRef<'_>, cursor: u64) -> u64 {
        let mut digits = itoa::Buffer::new();
        // At time zero, no field has expired.
        hash.scan(cursor, Millis(0), |field, value| {
            let expiry =
                hash.soonest().and_then(|_| hash.expire_at(field.bytes(&mut digits), Millis(0))?);
            let expiry = expiry.map(|at| at.0.to_le_bytes());
            self.push(&[field, value, Item::Bytes(expiry.as_slice().as_flattened())]);
        })
    }

    fn push_ranks(&mut self, set: &SortedSet) -> u64 {
        let len = set.as_ref().len();
        for (member, score) in set.as_ref().iter(self.len..len) {
            if self.is_at_boundary {
                return self.len as u64;
            }
            self.earlier_bytes = self.bytes.len();
            self.push(&[member, Item::Bytes(&score.to_le_bytes())]);
        }
        0
    }

    fn push_range(&mut self, rest: &[u8]) -> u64 {
        let (range, rest) = rest.split_at(rest.len().min(BYTES_MAX));
        self.bytes.extend_from_slice(range);
        self.fingerprint = self.key.hash_one(range);
        self.len += range.len();
        self.is_at_boundary = true;
        if rest.is_empty() { 0 } else { self.len as u64 }
    }

    fn push(&mut self, texts: &[Item<'_>]) {
        let start = self.bytes.len();
        let mut digits = itoa::Buffer::new();
        for text in texts {
            let text = text.bytes(&mut digits);
            let fits = self.bytes.len() + text.len() <= self.capacity_bytes;
            match u32::try_from(text.len()).ok().filter(|_| fits).map(u32::to_le_bytes) {
                Some([len, 0, 0, 0]) if len < LONG => self.bytes.push(len),
                Some(len) => {
                    self.bytes.push(LONG);
                    self.bytes.extend_from_slice(&len);
                }
                None => {
                    self.is_truncated = true;
                    self.is_at_boundary = true;
                    return;
                }
            }
            self.bytes.extend_from_slice(text);
        }
        let member = &self.bytes[start..];
        let hash = self.key.hash_one(member);
        self.fingerprint = self.fingerprint.wrapping_add(hash);
        self.len += 1;
        let may_end = self.earlier_bytes >= BYTES_MIN && hash % EXTRA_BYTES < member.len() as u64;
        self.is_at_boundary |= may_end || self.bytes.len() >= BYTES_MAX;
    }
}

/// Passes the contents of a part of a value of type `kind` to `visit`. A part of a string is one chunk, without a meaningful index.
///
/// # Errors
/// Returns `Corrupt` if the part is malformed.
pub fn decode_part(
    kind: Kind,
    mut part: &[u8],
    mut visit: impl FnMut(Fragment<'_>),
) -> Result<(), ReadError> {
    while !part.is_empty() {
        visit(take_fragment(kind, &mut part).ok_or(ReadError::Corrupt)?);
    }
    Ok(())
}

/// Reads the hash in `parts` without the fields that the caller does not need, so a hash of any size takes little memory. The
/// entry has no expiry.
///
/// # Errors
/// Returns the error of a read, which has failed the node.
pub fn read_fields(
    key: &[u8],
    parts: &Parts,
    is_needed: impl Fn(&[u8]) -> bool,
) -> Result<Entry, ReadError> {
    let mut builder = ValueBuilder::new(parts.header);
    // No stored hash is empty.
    let mut is_first = true;
    for part in &parts.list {
        decode_part(Kind::Hash, &part.segment.read()?, |fragment| {
            let is_selected = matches!(fragment, Fragment::Field(field, ..) if is_needed(field));
            if std::mem::take(&mut is_first) || is_selected {
                builder.add(fragment);
            }
        })?;
    }
    Ok(builder.finish(key))
}

fn take_fragment<'a>(kind: Kind, part: &mut &'a [u8]) -> Option<Fragment<'a>> {
    Some(match kind {
        Kind::Hash => {
            let field = take_text(part)?;
            let value = take_text(part)?;
            let expiry = match take_text(part)? {
                [] => None,
                bytes => Some(Millis(u64::from_le_bytes(bytes.try_into().ok()?))),
            };
            Fragment::Field(field, value, expiry)
        }
        Kind::Set => Fragment::Member(take_text(part)?, None),
        Kind::SortedSet => {
            let member = take_text(part)?;
            Fragment::Scored(member, f64::from_le_bytes(take_text(part)?.try_into().ok()?), None)
        }
        _ => Fragment::Chunk(0, std::mem::take(part)),
    })
}

fn take_text<'a>(part: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = match *part.split_off_first()? {
        LONG => u32::from_le_bytes(part.split_off(..4)?.try_into().ok()?) as usize,
        len => len.into(),
    };
    part.split_off(..len)
}

/// Builds a value from its parts.
pub(super) enum ValueBuilder {
    Text(Vec<u8>),
    Hash(Hash),
    Set(Set),
    SortedSet(SortedBuilder),
}

impl ValueBuilder {
    pub(super) fn new(header: CollectionHeader) -> ValueBuilder {
        match header.kind {
            Kind::Hash => ValueBuilder::Hash(Hash::default()),
            Kind::Set => ValueBuilder::Set(Set::default()),
            Kind::SortedSet => ValueBuilder::SortedSet(SortedBuilder::new(KeyHash::of, 0)),
            _ => ValueBuilder::Text(Vec::with_capacity(header.len)),
        }
    }

    pub(super) fn add(&mut self, fragment: Fragment<'_>) {
        match (self, fragment) {
            (ValueBuilder::Text(text), Fragment::Chunk(_, bytes)) => text.extend_from_slice(bytes),
            (ValueBuilder::Hash(hash), Fragment::Field(field, value, expiry)) => {
                hash.set(field, value, expiry, UNPACKED_HASH);
            }
            (ValueBuilder::Set(set), Fragment::Member(member, _)) => {
                set.add(member, UNPACKED_SET);
            }
            (ValueBuilder::SortedSet(set), Fragment::Scored(member, score, _)) => {
                set.add(member, score, |first, _| first);
            }
            // The same header has determined both types.
            _ => {}
        }
    }

    pub(super) fn finish(self, key: &[u8]) -> Entry {
        match self {
            ValueBuilder::Text(text) => {
                Entry::new(key, NewValue::Boxed(Object::Text(text.into())), None)
            }
            ValueBuilder::Hash(hash) => new_entry(key, hash, None),
            ValueBuilder::Set(set) => new_entry(key, set, None),
            ValueBuilder::SortedSet(set) => {
                new_entry(key, SortedSet::of_index(set.finish(), UNPACKED_SORTED_SET), None)
            }
        }
    }
}
