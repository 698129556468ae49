//! The names of a key's elements: a tag byte, followed by the field, member, position or ID.
//!
//! Names are stored in files and sent to other regions, so the numbers of the tags must not change.

use crate::codec::{Codec, Malformed, put_bytes, take_bytes};
use smallvec::SmallVec;

/// The length up to which a name needs no allocation. It includes the IDs of stream entries.
const INLINE_BYTES: usize = 24;

/// The type of a key. If two regions concurrently create a key with different types, the greater type wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// A string, bitmap, counter or `HyperLogLog`.
    String,
    /// A type that is not divided into elements.
    Whole,
    /// A hash.
    Hash,
    /// A set.
    Set,
    /// A sorted set.
    SortedSet,
    /// A list.
    List,
    /// A stream.
    Stream,
}

/// The tags of the elements that can have a [`Tag::MemberExpiry`].
pub const MEMBER_TAGS: [Tag; 3] = [Tag::Field, Tag::Member, Tag::Score];

/// The kind of an element. Merges write elements in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Tag {
    /// The deletion of all elements. Only format version 3 has a record with this tag.
    Deletions = 0,
    /// The value of a string.
    String = 1,
    /// The `DUMP` payload of a type that is not divided into elements.
    Whole = 2,
    /// A hash field and its value.
    Field = 3,
    /// A set member. Its value is empty.
    Member = 4,
    /// A sorted set member and its score, as text.
    Score = 5,
    /// The [position](crate::position) of a list element, and the element.
    Item = 6,
    /// The big-endian ID of a stream entry, and its fields.
    Entry = 7,
    /// The existence of a stream, and its last ID.
    LastId = 8,
    /// The existence of a JSON object whose members are elements, in format version 3.
    JsonRoot = 9,
    /// A top-level member of a JSON object. Its record lists the edits that have changed it. Only in format version 3
    /// it has a value: its position and text.
    JsonMember = 10,
    /// A field or member, and its big-endian expiry time.
    MemberExpiry = 11,
    /// A consumer group, and the ID up to which it has acknowledged all entries.
    Group = 12,
    /// The big-endian expiry time of the key.
    Expiry = 13,
}

const TAGS: [Tag; 14] = [
    Tag::Deletions,
    Tag::String,
    Tag::Whole,
    Tag::Field,
    Tag::Member,
    Tag::Score,
    Tag::Item,
    Tag::Entry,
    Tag::LastId,
    Tag::JsonRoot,
    Tag::JsonMember,
    Tag::MemberExpiry,
    Tag::Group,
    Tag::Expiry,
];

impl Tag {
    /// Returns the type of key that the element creates, or `None` if the element only exists as part of another.
    pub fn kind(self) -> Option<Kind> {
        Some(match self {
            Tag::String => Kind::String,
            Tag::Whole => Kind::Whole,
            Tag::Field => Kind::Hash,
            Tag::Member => Kind::Set,
            Tag::Score => Kind::SortedSet,
            Tag::Item => Kind::List,
            Tag::Entry | Tag::LastId => Kind::Stream,
            _ => return None,
        })
    }

    /// Returns whether the tag names only a record, and no value.
    pub fn is_marker(self) -> bool {
        matches!(self, Tag::Deletions | Tag::JsonRoot | Tag::JsonMember)
    }

    /// Returns whether commands can [edit](crate::Edit) the value in place.
    pub fn is_editable(self) -> bool {
        matches!(self, Tag::String | Tag::Whole)
    }

    /// Returns whether the element is a field or member, which can have its own expiry.
    pub fn is_member(self) -> bool {
        matches!(self, Tag::Field | Tag::Member | Tag::Score)
    }

    /// Returns whether the element is the expiry of a key or of a member.
    pub fn is_expiry(self) -> bool {
        matches!(self, Tag::Expiry | Tag::MemberExpiry)
    }

    /// Returns the name with this tag and `suffix`.
    #[inline]
    pub fn with(self, suffix: &[u8]) -> Name {
        let mut inline = [self as u8; INLINE_BYTES];
        let Some(rest) = inline.get_mut(1..=suffix.len()) else {
            return Name(SmallVec::from_vec([&[self as u8], suffix].concat()));
        };
        rest.copy_from_slice(suffix);
        Name(SmallVec::from_buf_and_len(inline, 1 + suffix.len()))
    }

    /// Returns the name of the only element with this tag.
    #[inline]
    pub fn name(self) -> Name {
        Name(SmallVec::from_buf_and_len([self as u8; INLINE_BYTES], 1))
    }
}

/// The name of an element.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name(SmallVec<[u8; INLINE_BYTES]>);

/// The derived implementation copies byte by byte.
impl Clone for Name {
    #[inline]
    fn clone(&self) -> Name {
        Name(SmallVec::from_slice(&self.0))
    }
}

impl Name {
    /// Parses the result of [`Name::as_bytes`].
    #[inline]
    pub fn parse(bytes: &[u8]) -> Option<Name> {
        let (tag, suffix) = Name::split(bytes)?;
        Some(if suffix.is_empty() { tag.name() } else { tag.with(suffix) })
    }

    /// Returns the tag and the suffix of an encoded name, if it is valid.
    #[inline]
    pub fn split(bytes: &[u8]) -> Option<(Tag, &[u8])> {
        let (tag, suffix) = bytes.split_first()?;
        let tag = *TAGS.get(usize::from(*tag))?;
        let is_valid = match tag {
            Tag::Deletions
            | Tag::String
            | Tag::Whole
            | Tag::LastId
            | Tag::JsonRoot
            | Tag::Expiry => suffix.is_empty(),
            Tag::Entry => suffix.len() == 16,
            _ => true,
        };
        is_valid.then_some((tag, suffix))
    }

    /// Returns the tag.
    #[inline]
    pub fn tag(&self) -> Tag {
        TAGS[usize::from(self.0[0])]
    }

    /// Returns the field, member, position or ID.
    #[inline]
    pub fn suffix(&self) -> &[u8] {
        &self.0[1..]
    }

    /// Returns the tag and the suffix.
    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl Codec for Name {
    #[inline]
    fn put(&self, out: &mut Vec<u8>) {
        put_bytes(out, &self.0);
    }

    #[inline]
    fn take(input: &mut &[u8]) -> Result<Name, Malformed> {
        Name::parse(take_bytes(input)?).ok_or(Malformed)
    }
}
