//! Encodes values of every type in the oldest encoding that Redis 7.0 loads. Hashes with field expiry use the encoding
//! of Redis 7.4 or Valkey 9, and arrays that of Redis 8.8.

use super::{Encoder, StringRef, push_length};
use crate::format::{
    Attributes, Dialect, MEMBER_EXPIRY_KEY, MEMBER_EXPIRY_WHEN, opcode, value_type,
};
use crate::stream::StreamImage;
use base::Millis;
use std::borrow::Cow;
use std::fmt;
use structures::Item;
use structures::listpack::ListpackBuf;
use values::{Array, ExtensionRef};

/// An iterator over elements.
type Elements<'a, T> = Box<dyn Iterator<Item = T> + 'a>;

/// A value to be saved.
pub enum SavedValue<'a> {
    /// A string.
    String(StringRef<'a>),
    /// A list.
    List(Vec<ListNode<'a>>),
    /// A set as an intset.
    Intset(&'a [u8]),
    /// A set: the number of members, and the members.
    Set(usize, Elements<'a, Item<'a>>),
    /// A sorted set as a listpack of members and scores.
    SortedSetPack(Cow<'a, [u8]>),
    /// A sorted set: the number of members, and the members with their scores. Redis loads them fastest in descending
    /// order.
    SortedSet(usize, Elements<'a, (Item<'a>, f64)>),
    /// A hash as a listpack of fields and values.
    HashPack(Cow<'a, [u8]>),
    /// A hash: the number of fields, and the fields with their values.
    Hash(usize, Elements<'a, (Item<'a>, Item<'a>)>),
    /// A hash with field expiry, saved as a listpack.
    ExpiringPack(Vec<SavedField<'a>>),
    /// A hash with field expiry.
    ExpiringHash(Vec<SavedField<'a>>),
    /// A stream.
    Stream(Cow<'a, StreamImage>),
    /// A sparse array.
    Array(&'a Array),
    /// A value of an unsupported type: its type number and its raw bytes.
    Opaque(u8, &'a [u8]),
    /// A value of an extension.
    Extension(&'a ExtensionRef),
    /// A value of an extension that was built from its inline form.
    OwnedExtension(ExtensionRef),
}

/// A node of a list.
#[derive(Clone, Debug)]
pub enum ListNode<'a> {
    /// Elements in a listpack.
    Packed(Cow<'a, [u8]>),
    /// One long element.
    Plain(Cow<'a, [u8]>),
}

/// A field of a hash.
#[derive(Clone, Copy, Debug)]
pub struct SavedField<'a> {
    /// The field name.
    pub field: Item<'a>,
    /// The field value.
    pub value: Item<'a>,
    /// The expiry time, in Unix milliseconds.
    pub expire_at: Option<Millis>,
}

impl fmt::Debug for SavedValue<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SavedValue({})", self.kind(Dialect::default()))
    }
}

impl SavedValue<'_> {
    /// Returns the RDB type number of the value.
    pub fn kind(&self, dialect: Dialect) -> u8 {
        match self {
            SavedValue::ExpiringPack(_) | SavedValue::ExpiringHash(_)
                if dialect == Dialect::Valkey =>
            {
                value_type::VALKEY_HASH
            }
            SavedValue::String(_) => value_type::STRING,
            SavedValue::List(_) => value_type::LIST_QUICKLIST_2,
            SavedValue::Intset(_) => value_type::SET_INTSET,
            SavedValue::Set(..) => value_type::SET,
            SavedValue::SortedSetPack(_) => value_type::ZSET_LISTPACK,
            SavedValue::SortedSet(..) => value_type::ZSET_2,
            SavedValue::HashPack(_) => value_type::HASH_LISTPACK,
            SavedValue::Hash(..) => value_type::HASH,
            SavedValue::ExpiringPack(_) => value_type::HASH_LISTPACK_EX,
            SavedValue::ExpiringHash(_) => value_type::HASH_METADATA,
            SavedValue::Stream(stream) => stream.kind(dialect),
            SavedValue::Array(_) => value_type::ARRAY,
            SavedValue::Opaque(kind, _) => *kind,
            SavedValue::Extension(_) | SavedValue::OwnedExtension(_) => value_type::MODULE,
        }
    }
}

impl Encoder {
    /// Appends the two auxiliary fields that `KeyDB` writes after a key for each expiring member. Other servers ignore
    /// them.
    pub fn encode_member_expiry(&mut self, out: &mut Vec<u8>, member: &[u8], at: Millis) {
        let mut digits = itoa::Buffer::new();
        for (name, value) in
            [(MEMBER_EXPIRY_KEY, member), (MEMBER_EXPIRY_WHEN, digits.format(at.0).as_bytes())]
        {
            out.push(opcode::AUX);
            self.push_bytes(out, name);
            self.push_bytes(out, value);
        }
    }

    /// Appends one complete record: attributes, type, key and value.
    pub fn encode_key(
        &mut self,
        out: &mut Vec<u8>,
        key: &[u8],
        value: SavedValue<'_>,
        attributes: &Attributes,
    ) {
        self.begin_key(out, value.kind(self.dialect), key, attributes);
        self.push_value(out, value);
    }

    /// Appends the value, which follows the key.
    pub(crate) fn push_value(&mut self, out: &mut Vec<u8>, value: SavedValue<'_>) {
        match value {
            SavedValue::String(string) => self.push_string(out, string),
            SavedValue::List(nodes) => {
                push_count(out, nodes.len());
                for node in &nodes {
                    self.push_node(out, node);
                }
            }
            SavedValue::Intset(bytes) => self.push_bytes(out, bytes),
            SavedValue::SortedSetPack(bytes) | SavedValue::HashPack(bytes) => {
                self.push_bytes(out, &bytes);
            }
            SavedValue::Set(count, members) => {
                push_count(out, count);
                members.for_each(|member| self.push_item(out, member));
            }
            SavedValue::SortedSet(count, members) => {
                push_count(out, count);
                for (member, score) in members {
                    self.push_item(out, member);
                    out.extend_from_slice(&score.to_le_bytes());
                }
            }
            SavedValue::Hash(count, fields) => {
                push_count(out, count);
                for (field, value) in fields {
                    self.push_item(out, field);
                    self.push_item(out, value);
                }
            }
            SavedValue::ExpiringPack(fields) | SavedValue::ExpiringHash(fields)
                if self.dialect == Dialect::Valkey =>
            {
                push_count(out, fields.len());
                for SavedField { field, value, expire_at } in fields {
                    self.push_item(out, field);
                    self.push_item(out, value);
                    push_time_if_any(out, expire_at);
                }
            }
            SavedValue::ExpiringPack(fields) => self.push_expiring_pack(out, fields),
            SavedValue::ExpiringHash(fields) => self.push_expiring_hash(out, &fields),
            SavedValue::Stream(stream) => self.push_stream(out, &stream),
            SavedValue::Array(array) => self.push_array(out, array, &mut |_| {}),
            SavedValue::Opaque(_, bytes) => out.extend_from_slice(bytes),
            SavedValue::Extension(value) => self.push_extension(out, value, &mut |_| {}),
            SavedValue::OwnedExtension(value) => self.push_extension(out, &value, &mut |_| {}),
        }
    }

    /// Appends a listpack of triples in order of expiry, with non-expiring fields last.
    fn push_expiring_pack(&mut self, out: &mut Vec<u8>, mut fields: Vec<SavedField<'_>>) {
        out.extend_from_slice(&earliest(&fields).to_le_bytes());
        fields.sort_by_key(|field| field.expire_at.unwrap_or(Millis(u64::MAX)));
        let mut pack = ListpackBuf::new();
        let mut digits = itoa::Buffer::new();
        for SavedField { field, value, expire_at } in fields {
            pack.push_back(field.bytes(&mut digits));
            pack.push_back(value.bytes(&mut digits));
            pack.push_back_int(expire_at.map_or(0, |Millis(at)| at.try_into().unwrap_or(i64::MAX)));
        }
        self.push_bytes(out, pack.as_bytes());
    }

    fn push_expiring_hash(&mut self, out: &mut Vec<u8>, fields: &[SavedField<'_>]) {
        let earliest = earliest(fields);
        out.extend_from_slice(&earliest.to_le_bytes());
        push_count(out, fields.len());
        for SavedField { field, value, expire_at } in fields {
            push_length(out, expire_at.map_or(0, |Millis(at)| at.saturating_sub(earliest) + 1));
            self.push_item(out, *field);
            self.push_item(out, *value);
        }
    }

    pub(super) fn push_item(&mut self, out: &mut Vec<u8>, item: Item<'_>) {
        match item {
            Item::Int(value) => self.push_string(out, StringRef::Int(value)),
            Item::Bytes(bytes) => self.push_bytes(out, bytes),
        }
    }
}

/// Appends a time as a signed integer, or -1 if there is none.
pub(super) fn push_time_if_any(out: &mut Vec<u8>, at: Option<Millis>) {
    let at = at.map_or(-1, |Millis(at)| i64::try_from(at).unwrap_or(i64::MAX));
    out.extend_from_slice(&at.to_le_bytes());
}

/// Returns the earliest expiry time in `fields`.
fn earliest(fields: &[SavedField<'_>]) -> u64 {
    fields.iter().filter_map(|field| field.expire_at).min().map_or(0, |Millis(at)| at)
}

pub(super) fn push_count(out: &mut Vec<u8>, count: usize) {
    push_length(out, count as u64);
}
