//! Converts values to and from their external forms: snapshots, `DUMP` payloads and digests.
//!
//! Each collection type has a submodule that implements [`Image`]; strings are handled in this file. Input is untrusted
//! and is validated before a value is built. An inconsistency with an unambiguous fix is repaired and reported.

mod array;
mod hash;
mod list;
mod parts;
mod set;
mod sorted_set;
mod stream;

pub use parts::PartialValue;
pub use stream::rest as stream_rest;

use crate::keys::{INLINE_BYTES_MAX, Text, edit, module_entry, new_entry, new_text, view};
use base::Millis;
use conf::Settings;
use keyspace::{Change, Entry};
use rdb::{DataTypes, Encoder, LoadedValue, SavedValue, StringRef, payload};
use std::sync::Arc;
use structures::pack::Pack;
use structures::{NewValue, ValueRef};
use values::digest::ValueDigest;
use values::string::encoding_name;
use values::{
    Array, ArrayLimits, Boxed, Hash, HashLimits, Kind, List, ListLimits, Object, Set, SetLimits,
    SortedSet, SortedSetLimits, Stream,
};

/// The reason why a loaded value is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadValue {
    /// A collection without elements, which no key can hold.
    #[error("an empty collection")]
    Empty,
    /// The value is corrupt, for the given reason.
    #[error("{0}")]
    Damaged(&'static str),
}

/// An inconsistency that was repaired in a loaded value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Repair {
    /// A member or field appeared twice. The first one is used, as on the server that wrote it.
    #[error("duplicate elements")]
    Duplicates,
    /// A stream's length did not match its entries.
    #[error("an incorrect length")]
    Length,
    /// A stream's IDs were not ascending, or exceeded its last ID.
    #[error("IDs out of order")]
    Order,
    /// A group had two consumers with the same name, which were merged.
    #[error("a duplicate consumer")]
    Consumers,
    /// The pending entries of a group and those of its consumers did not match.
    #[error("inconsistent pending entries")]
    Pending,
    /// The deduplication window of a stream was out of range.
    #[error("an invalid deduplication window")]
    Producers,
}

/// An entry built from a loaded value.
#[derive(Debug)]
pub struct LoadedEntry {
    /// The entry.
    pub entry: Entry,
    /// The repair applied to the value, if any.
    pub repaired: Option<Repair>,
}

/// Formats a key name for a log line, or a placeholder if `is_hidden` (`hide-user-data-from-log`).
pub fn logged_key(key: &[u8], is_hidden: bool) -> std::slice::EscapeAscii<'_> {
    if is_hidden { b"*redacted*".escape_ascii() } else { key.escape_ascii() }
}

/// A value and the repair applied to it, if any.
type WithRepair<T> = (T, Option<Repair>);

/// The configured size limits of compact encodings.
#[derive(Clone, Copy, Debug, Default)]
pub struct Limits {
    /// Limits for lists and their nodes.
    pub list: ListLimits,
    /// Limits for sets.
    pub set: SetLimits,
    /// Limits for hashes.
    pub hash: HashLimits,
    /// Limits for sorted sets.
    pub sorted_set: SortedSetLimits,
    /// Limits for the slices of arrays.
    pub array: ArrayLimits,
    /// The types whose inline form is used. Values of other extension types are boxed.
    pub types: DataTypes,
}

impl Limits {
    /// Returns the currently configured limits.
    pub fn of(settings: &Settings) -> Limits {
        Limits {
            list: list::limits(settings),
            set: set::limits(settings),
            hash: hash::limits(settings),
            sorted_set: sorted_set::limits(settings),
            array: array::limits(settings),
            types: DataTypes::default(),
        }
    }

    /// Returns the currently configured limits, for values that can have one of `types`.
    pub fn with_types(settings: &Settings, types: DataTypes) -> Limits {
        Limits { types, ..Limits::of(settings) }
    }
}

/// The external representations of a collection.
trait Image: Boxed {
    /// Returns the form to save, borrowed where possible.
    fn saved<'a>(value: Self::Ref<'a>) -> SavedValue<'a>
    where
        Self: 'a;
    /// Returns the name that `OBJECT ENCODING` reports.
    fn encoding(value: Self::Ref<'_>) -> &'static str;
    /// Adds the elements to a digest, as Redis does.
    fn digest(value: Self::Ref<'_>, begun: ValueDigest) -> ValueDigest;
}

/// Returns the type of a value that is in memory. A stub here is a bug, and panics instead of yielding a wrong value.
fn resident_kind(entry: &Entry) -> Kind {
    Kind::of_tag(entry.tag()).0
}

/// Returns the length of a string in bytes, or the number of elements of a list, set, sorted set or hash. O(1).
pub fn length(entry: &Entry) -> Option<usize> {
    match resident_kind(entry) {
        Kind::String => Text::of(entry).ok().map(|text| text.len()),
        Kind::List => view::<List>(entry).ok().map(values::ListRef::len),
        Kind::Set => view::<Set>(entry).ok().map(values::SetRef::len),
        Kind::SortedSet => view::<SortedSet>(entry).ok().map(values::SortedSetRef::len),
        Kind::Hash => view::<Hash>(entry).ok().map(values::HashRef::len),
        Kind::Stream | Kind::Array | Kind::Module => None,
    }
}

/// Returns the size of the value of `entry` if it is boxed, including the parts on disk, and otherwise 0.
#[inline]
pub fn boxed_bytes(entry: &Entry) -> usize {
    match entry.value() {
        ValueRef::Boxed(object) => object.heap_bytes() + object.cold_bytes(),
        _ => 0,
    }
}

/// Returns the size that the inline value of `entry` would have as a listpack, or with its own copy of each name. A hash with
/// field expiries counts as a table. O(bytes) at most.
pub fn expanded_bytes(entry: &Entry, types: DataTypes) -> usize {
    /// The size of a table without its fields.
    const TABLE_BYTES: usize = 256;
    let ValueRef::Bytes(bytes) = entry.value() else { return boxed_bytes(entry) };
    match Kind::of_tag(entry.tag()) {
        (Kind::List | Kind::Set | Kind::Hash, 0) => Pack::of(bytes).listpack_len(),
        (Kind::Hash, _) => Pack::of(bytes).listpack_len() + TABLE_BYTES,
        (Kind::SortedSet, _) => values::sorted_set::listpack_len_max(Pack::of(bytes)),
        (Kind::Module, _) => types.inline_form().map_or(0, |form| (form.expanded_bytes)(bytes)),
        _ => bytes.len(),
    }
}

/// Returns the approximate memory that serializing the value of `entry` takes: the payload, its last reallocation, and the
/// listpacks of the blocks of a stream or the nodes of a list.
pub fn payload_memory_bytes(entry: &Entry) -> usize {
    /// The typical number of elements of a stream's entry.
    const ENTRY_ELEMENTS: u64 = 8;
    // An element takes about 1 byte more in a listpack than in memory.
    let elements = match resident_kind(entry) {
        Kind::List => length(entry).unwrap_or(0),
        Kind::Stream => {
            let elements = view::<Stream>(entry).map_or(0, |stream| stream.len() * ENTRY_ELEMENTS);
            usize::try_from(elements).unwrap_or(0)
        }
        Kind::Module => 0,
        _ => return 2 * boxed_bytes(entry),
    };
    3 * (boxed_bytes(entry) + elements)
}

/// Returns the `DUMP` payload of `entry`.
pub fn dump(encoder: &mut Encoder, entry: &Entry, types: DataTypes) -> Vec<u8> {
    payload::dump_with_member_expiry(encoder, saved(entry, types), expiring_members(entry))
}

/// Returns the value of `entry` in the form to save, which lacks its [`expiring_members`].
pub fn saved(entry: &Entry, types: DataTypes) -> SavedValue<'_> {
    match resident_kind(entry) {
        Kind::List => saved_as::<List>(entry),
        Kind::Set => saved_as::<Set>(entry),
        Kind::Hash => saved_as::<Hash>(entry),
        Kind::SortedSet => saved_as::<SortedSet>(entry),
        Kind::Stream => saved_as::<Stream>(entry),
        Kind::Array => saved_as::<Array>(entry),
        Kind::Module => match entry.value() {
            ValueRef::Boxed(Object::Module(value)) => {
                SavedValue::Opaque(value.kind(), value.bytes())
            }
            ValueRef::Boxed(Object::Extension(value)) => SavedValue::Extension(value),
            _ => match crate::keys::boxed_form(entry, types) {
                Some(value) => SavedValue::OwnedExtension(value),
                None => SavedValue::String(StringRef::Bytes(b"")),
            },
        },
        Kind::String => saved_text(entry),
    }
}

fn saved_as<C: Image>(entry: &Entry) -> SavedValue<'_> {
    view::<C>(entry).map_or(SavedValue::String(StringRef::Bytes(b"")), C::saved)
}

fn saved_text(entry: &Entry) -> SavedValue<'_> {
    SavedValue::String(match Text::of(entry) {
        Ok(Text::Int(number)) => StringRef::Int(number),
        Ok(Text::Bytes(bytes)) => StringRef::Bytes(bytes),
        Err(_) => StringRef::Bytes(b""),
    })
}

/// Returns the name that `OBJECT ENCODING` reports for `entry`. O(1).
pub fn encoding(entry: &Entry) -> &'static str {
    match resident_kind(entry) {
        Kind::List => encoding_as::<List>(entry),
        Kind::Set => encoding_as::<Set>(entry),
        Kind::Hash => encoding_as::<Hash>(entry),
        Kind::SortedSet => encoding_as::<SortedSet>(entry),
        Kind::Stream => encoding_as::<Stream>(entry),
        Kind::Array => encoding_as::<Array>(entry),
        Kind::Module => "raw",
        Kind::String => match Text::of(entry) {
            Ok(Text::Int(_)) => encoding_name(true, 0, false),
            Ok(Text::Bytes(bytes)) => {
                // A boxed string was modified in place or is too long to be stored with its key.
                let grown = matches!(entry.value(), ValueRef::Boxed(_));
                encoding_name(false, bytes.len(), grown || bytes.len() > INLINE_BYTES_MAX)
            }
            Err(_) => "raw",
        },
    }
}

fn encoding_as<C: Image>(entry: &Entry) -> &'static str {
    view::<C>(entry).map_or("raw", C::encoding)
}

/// Returns the expiring members of a set or sorted set, which its snapshot form omits. O(members) if there are any.
pub fn expiring_members(entry: &Entry) -> impl Iterator<Item = (&[u8], Millis)> {
    let object = match entry.value() {
        ValueRef::Boxed(object) => Some(object),
        _ => None,
    };
    object.into_iter().flat_map(|object| object.expiring_members())
}

/// Sets the expiration of a set member, sorted set member or hash field. Does nothing for other types.
pub fn expire_member(change: Change<'_>, member: &[u8], at: Millis) {
    match resident_kind(change.entry()) {
        Kind::Set => edit(change, |set: &mut Set| set.set_expire_at(member, Some(at))),
        Kind::SortedSet => {
            edit(change, |set: &mut SortedSet| set.set_expire_at(member, Some(at)));
        }
        Kind::Hash => edit(change, |hash: &mut Hash| hash.set_expire_at(member, Some(at))),
        _ => {}
    }
}

/// Adds the value of `entry` to a digest that was initialized with its type. O(elements).
pub fn digest(begun: ValueDigest, entry: &Entry, types: DataTypes) -> ValueDigest {
    match resident_kind(entry) {
        Kind::List => digest_as::<List>(begun, entry),
        Kind::Set => digest_as::<Set>(begun, entry),
        Kind::Hash => digest_as::<Hash>(begun, entry),
        Kind::SortedSet => digest_as::<SortedSet>(begun, entry),
        Kind::Stream => digest_as::<Stream>(begun, entry),
        Kind::Array => digest_as::<Array>(begun, entry),
        Kind::Module => match entry.value() {
            ValueRef::Boxed(Object::Module(value)) => begun.part(value.bytes()),
            ValueRef::Boxed(Object::Extension(value)) => digest_fields(begun, value),
            _ => match crate::keys::boxed_form(entry, types) {
                Some(value) => digest_fields(begun, &value),
                None => begun,
            },
        },
        Kind::String => Text::of(entry).map_or(begun, |text| begun.part(&text.to_vec())),
    }
}

fn digest_fields(mut digest: ValueDigest, value: &values::ExtensionRef) -> ValueDigest {
    value.each_field_bytes(|bytes| digest = digest.part(bytes));
    digest
}

fn digest_as<C: Image>(begun: ValueDigest, entry: &Entry) -> ValueDigest {
    view::<C>(entry).map_or(begun, |value| C::digest(value, begun))
}

/// Builds an entry for `key` from an untrusted value, encoded according to `limits`. O(elements).
///
/// # Errors
/// Returns [`BadValue`] if the value is empty or corrupt.
pub fn entry(
    key: &[u8],
    value: LoadedValue,
    expire_at: Option<Millis>,
    limits: &Limits,
) -> Result<LoadedEntry, BadValue> {
    let text = |value| Ok(LoadedEntry { entry: Entry::new(key, value, expire_at), repaired: None });
    let module = |value| {
        Ok(LoadedEntry { entry: module_entry(key, value, expire_at, limits.types), repaired: None })
    };
    match value {
        LoadedValue::Int(number) => text(NewValue::Int(number)),
        LoadedValue::String(bytes) if bytes.len() <= INLINE_BYTES_MAX => text(new_text(&bytes)),
        LoadedValue::String(bytes) => text(NewValue::Boxed(Object::Text(bytes.into()))),
        LoadedValue::List(nodes) => {
            collection(key, list::build(nodes, limits.list).map(|list| (list, None)), expire_at)
        }
        LoadedValue::Set(members) => collection(key, set::build(members, limits.set), expire_at),
        LoadedValue::ExpiringSet(members) => {
            collection(key, set::build_expiring(members, limits.set), expire_at)
        }
        LoadedValue::SetPack(bytes) => {
            collection(key, set::build_packed(&bytes, limits.set), expire_at)
        }
        LoadedValue::Intset(bytes) => {
            collection(key, set::build_intset(&bytes, limits.set), expire_at)
        }
        LoadedValue::Hash(fields) => collection(key, hash::build(fields, limits.hash), expire_at),
        LoadedValue::HashPack(bytes) => {
            collection(key, hash::build_packed(&bytes, limits.hash), expire_at)
        }
        LoadedValue::SortedSet(members) => {
            collection(key, sorted_set::build(&members, limits.sorted_set), expire_at)
        }
        LoadedValue::ExpiringSortedSet { members, expiries } => {
            let set = sorted_set::build_expiring(&members, &expiries, limits.sorted_set);
            collection(key, set, expire_at)
        }
        LoadedValue::SortedSetPack(bytes) => {
            collection(key, sorted_set::build_packed(&bytes, limits.sorted_set), expire_at)
        }
        LoadedValue::Stream(image) => {
            collection(key, stream::build(stream::Blocks::default(), *image), expire_at)
        }
        LoadedValue::Array { elements, cursor } => {
            collection(key, array::build(elements, cursor, limits.array), expire_at)
        }
        LoadedValue::Opaque(value) => module(Object::Module(Arc::new(value))),
        LoadedValue::Extension(value) => module(Object::Extension(value)),
        LoadedValue::Unreadable(what) => Err(BadValue::Damaged(what)),
    }
}

fn collection<C: Boxed>(
    key: &[u8],
    value: Result<WithRepair<C>, BadValue>,
    expire_at: Option<Millis>,
) -> Result<LoadedEntry, BadValue> {
    value.map(|(value, repaired)| LoadedEntry { entry: new_entry(key, value, expire_at), repaired })
}

#[cfg(test)]
mod tests;
