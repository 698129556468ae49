//! The form of a value in a tier record, and which values are offloaded.
//!
//! ```text
//!  0        1           2
//!  | layout | entry tag | bytes |
//! ```
//!
//! A value that is already a byte string in memory is copied as it is. Any other is a `DUMP` payload. A loaded value has
//! the encoding that it had before, whatever the size limits are by then.

use super::Tier;
use crate::data::image::{self, Limits};
use crate::keys::{has_type, kind_of};
use crate::node::Node;
use conf::Settings;
use keyspace::{Entry, StoredEntry, Stub};
use rdb::format::value_type::STREAM_3;
use rdb::{DataTypes, Dialect, Encoder, SavedValue, payload};
use std::hash::{BuildHasher, RandomState};
use structures::{NewValue, ValueMut, ValueRef};
use values::chunks::Chunked;
use values::expiry_index::next_field_expiry;
use values::{
    Boxed, Collection, Hash, HashLimits, Kind, List, Object, Set, SetLimits, SortedSet,
    SortedSetLimits,
};

/// The bytes are the value of the entry.
const INLINE: u8 = 0;
/// The bytes are a little-endian integer.
const INTEGER: u8 = 1;
/// The bytes are a boxed string or a boxed packed collection.
const BOXED: u8 = 2;
/// The bytes are a `DUMP` payload.
const PAYLOAD: u8 = 3;

/// The number of nodes or blocks from which a list or stream moves in chunks, even if it is small enough to move as a whole. Its
/// two ends then remain in memory.
const CHUNKS_MIN: usize = 32;
/// The memory from which a hash, set or sorted set moves in parts, and the same for a string.
const PARTS_BYTES_MIN: usize = 256 << 10;
const TEXT_PARTS_BYTES_MIN: usize = 1 << 20;
/// A collection moves only if it fits into `maxmemory` this often, so that there can be room to load it again.
const MEMORY_DIVISOR: u64 = 2;
/// The same for a string, which the loader of a snapshot allocates before it can offload other values.
const TEXT_MEMORY_DIVISOR: u64 = 8;
/// The same for the capacity of the disk. A full cache leaves only that much free.
const DISK_DIVISOR: u64 = 6;
/// The memory below which offloading a packed value would free next to nothing, because its stub takes 16 bytes.
const PACKED_BYTES_MIN: usize = 24;
/// The default of `tier-max-size`, which does not apply to values that move in parts.
const DEFAULT_BYTES_MAX: usize = 8 << 20;

/// Limits under which no collection is packed.
pub(super) const UNPACKED_SET: SetLimits =
    SetLimits { intset_entries: 0, listpack_entries: 0, listpack_value: 0 };
pub(super) const UNPACKED_HASH: HashLimits = HashLimits { entries: 0, value: 0 };
pub(super) const UNPACKED_SORTED_SET: SortedSetLimits = SortedSetLimits { entries: 0, value: 0 };

/// The conditions under which a value is offloaded.
#[derive(Clone, Copy, Debug)]
pub(super) struct Eligibility {
    bytes_min: usize,
    /// The largest value that moves as a whole, and the largest collection and string that move in parts.
    bytes_max: usize,
    collection_bytes_max: usize,
    text_bytes_max: usize,
    /// The most that may be encoded at once. It exists several times on its way to the disk.
    pub(super) buffer_bytes_max: usize,
    chunks_min: usize,
    pub(super) types: DataTypes,
}

impl Eligibility {
    /// Returns the conditions for the current memory and disk of `node`.
    pub(super) fn current(tier: &Tier, node: &Node) -> Eligibility {
        let size = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
        let configured = Eligibility::of(node.settings(), node.data_types());
        let buffer_bytes_max = size(node.levels().unit());
        let bytes_max = configured.bytes_max.min(buffer_bytes_max);
        let parts_bytes_max = |divisor: u64| {
            let of_memory = node.memory().process().maxmemory_bytes() / divisor;
            let bytes = size(of_memory.min(tier.store.capacity_bytes() / DISK_DIVISOR));
            bytes.max(bytes_max).min(configured.collection_bytes_max)
        };
        Eligibility {
            bytes_max,
            collection_bytes_max: parts_bytes_max(MEMORY_DIVISOR),
            text_bytes_max: parts_bytes_max(TEXT_MEMORY_DIVISOR),
            buffer_bytes_max,
            ..configured
        }
    }

    fn of(settings: &Settings, types: DataTypes) -> Eligibility {
        let (bytes_min, chunks_min) = if settings.tier_offload_all.get() {
            (0, 3)
        } else {
            (settings.tier_min_size.size(), CHUNKS_MIN)
        };
        let bytes_max = settings.tier_max_size.size();
        let parts_bytes_max = if bytes_max == DEFAULT_BYTES_MAX { usize::MAX } else { bytes_max };
        Eligibility {
            bytes_min,
            bytes_max,
            collection_bytes_max: parts_bytes_max,
            text_bytes_max: parts_bytes_max,
            buffer_bytes_max: bytes_max,
            chunks_min,
            types,
        }
    }

    /// Returns the memory that offloading the value of `entry` frees, as a whole, in chunks or in parts. O(1).
    pub(super) fn bytes(self, entry: StoredEntry<'_>) -> Option<usize> {
        match self.chunks(entry) {
            Some(chunks) => Some(chunks.movable_bytes()).filter(|&bytes| bytes > self.bytes_min),
            None => self.whole_bytes(entry).or_else(|| Some(self.parts(entry)?.heap_bytes())),
        }
    }

    /// Returns whether `entry` has so many movable chunks that they move before any other value.
    pub(super) fn is_growing(self, entry: StoredEntry<'_>) -> bool {
        self.chunks(entry).is_some_and(|chunks| chunks.movable_bytes() > self.bytes_max)
    }

    /// Returns the value of `entry` if it moves in parts.
    pub(super) fn parts(self, entry: StoredEntry<'_>) -> Option<&Object> {
        let ValueRef::Boxed(object) = entry.resident()?.value() else { return None };
        let sizes = match object {
            Object::Text(text) if text.len() >= TEXT_PARTS_BYTES_MIN => {
                self.bytes_min..=self.text_bytes_max
            }
            Object::Hash(_) | Object::Set(_) | Object::SortedSet(_) => {
                self.bytes_min.max(PARTS_BYTES_MIN)..=self.collection_bytes_max
            }
            _ => return None,
        };
        let is_eligible = sizes.contains(&object.heap_bytes())
            && object.fragmented().is_some()
            && is_movable(object)
            && entry.key().len() <= self.bytes_max;
        is_eligible.then_some(object)
    }

    /// Returns the value of `entry` if it moves in chunks.
    pub(super) fn chunks(self, entry: StoredEntry<'_>) -> Option<&dyn Chunked> {
        let ValueRef::Boxed(object) = entry.resident()?.value() else { return None };
        object.chunked().filter(|chunks| {
            chunks.cold_bytes() > 0
                || chunks.chunk_count() >= self.chunks_min
                || object.heap_bytes() > self.bytes_max
        })
    }

    /// Returns the memory that the value of `entry` uses, if it moves as one record. O(1).
    pub(super) fn whole_bytes(self, entry: StoredEntry<'_>) -> Option<usize> {
        let entry = entry
            .resident()
            .filter(|_| self.chunks(entry).is_none() && self.parts(entry).is_none())?;
        let bytes = match entry.value() {
            _ if kind_of(entry) == Kind::Module && type_index(entry, self.types).is_none() => {
                return None;
            }
            ValueRef::Int(_) => size_of::<i64>(),
            ValueRef::Bytes(bytes) => bytes.len(),
            ValueRef::Boxed(object) => is_movable(object).then(|| object.heap_bytes())?,
        };
        // The minimum refers to what a client has stored. Packed, the same data can be several times smaller.
        let is_large_enough = bytes >= self.bytes_min
            || bytes >= PACKED_BYTES_MIN
                && image::expanded_bytes(entry, self.types) >= self.bytes_min;
        let is_eligible =
            is_large_enough && bytes <= self.bytes_max && entry.key().len() <= self.bytes_max;
        is_eligible.then_some(bytes)
    }
}

/// Returns whether `object` can be encoded completely, and no snapshot scan needs it. The payloads and parts of sets and sorted sets
/// lack the expiries of their members.
fn is_movable(object: &Object) -> bool {
    (object.soonest().is_none() || object.kind() == Kind::Hash)
        && object.fragmented().is_none_or(|collection| collection.sinks().is_empty())
}

/// Returns the memory that `entry` would use after offloading, or `None` if its value would stay in memory.
pub fn stub_bytes(settings: &Settings, types: DataTypes, entry: &Entry) -> Option<usize> {
    let eligibility = Eligibility::of(settings, types);
    let stored = StoredEntry::new(entry);
    let bytes = eligibility.bytes(stored)?;
    if let (Some(_), ValueRef::Boxed(object)) = (eligibility.chunks(stored), entry.value()) {
        return Some(entry.allocated_bytes() + object.memory_bytes() - bytes);
    }
    let address = tier::Address { file: 0, offset: 0, len: 0 };
    Some(stub(entry, address, types).entry(entry.key()).allocated_bytes())
}

/// Returns the index of the type of `entry` among the offloadable types of extensions.
fn type_index(entry: &Entry, types: DataTypes) -> Option<u8> {
    u8::try_from(types.offloadable().position(|one| has_type(entry, one))?).ok()
}

/// Replaces the contents of `out` with the record form of the value of `entry`.
pub(super) fn encode(entry: &Entry, types: DataTypes, out: &mut Vec<u8>) {
    out.clear();
    let mut push = |layout: u8, tag: u8, bytes: &[u8]| {
        out.extend_from_slice(&[layout, tag]);
        out.extend_from_slice(bytes);
    };
    let object = match entry.value() {
        ValueRef::Int(number) => return push(INTEGER, entry.tag(), &number.to_le_bytes()),
        ValueRef::Bytes(bytes) => return push(INLINE, entry.tag(), bytes),
        ValueRef::Boxed(object) => object,
    };
    let packed = match object {
        Object::Text(text) => Some((0, &text[..])),
        Object::List(list) => list.packed(),
        Object::Set(set) => set.packed(),
        Object::Hash(hash) => hash.packed(),
        Object::SortedSet(set) => set.packed(),
        _ => None,
    };
    match packed {
        Some((form, bytes)) => push(BOXED, kind_of(entry).tag(form), bytes),
        None => push(PAYLOAD, entry.tag(), &dump(entry, types)),
    }
}

fn dump(entry: &Entry, types: DataTypes) -> Vec<u8> {
    let value = image::saved(entry, types);
    // The oldest stream type that Redis reads lacks the active times of consumers. Valkey's has them.
    let is_old_stream =
        matches!(&value, SavedValue::Stream(stream) if stream.kind(Dialect::Redis) < STREAM_3);
    let dialect = if is_old_stream { Dialect::Valkey } else { Dialect::Redis };
    payload::dump(&mut Encoder::new(false).with_dialect(dialect), value)
}

/// Returns a keyed hash of the output of [`encode`], which shows whether a value has changed.
pub(super) fn fingerprint(key: &RandomState, encoded: &[u8]) -> u64 {
    key.hash_one(encoded)
}

/// Returns the stub for `entry`, whose value is stored at `address`.
pub(super) fn stub(entry: &Entry, address: tier::Address, types: DataTypes) -> Stub {
    let bits = image::length(entry).and_then(usize::checked_ilog2).map_or(0, |power| power + 1);
    Stub {
        address,
        kind: kind_of(entry),
        type_index: type_index(entry, types).unwrap_or(0),
        size_class: u8::try_from(bits).unwrap_or(u8::MAX),
        field_expiry: next_field_expiry(entry),
    }
}

/// Builds an entry from the output of [`encode`], whose checksum has been verified.
pub(super) fn decode(node: &Node, key: &[u8], encoded: &[u8]) -> Option<Entry> {
    let (&[layout, tag], bytes) = encoded.split_first_chunk()?;
    let (kind, form) = Kind::of_tag(tag);
    let (value, tag) = match layout {
        INLINE => (NewValue::Bytes(bytes), tag),
        INTEGER => (NewValue::Int(i64::from_le_bytes(bytes.try_into().ok()?)), tag),
        BOXED => (NewValue::Boxed(unpack(kind, form, bytes)?), kind.tag(0)),
        _ => return restore(node, key, kind, bytes),
    };
    let mut entry = Entry::new(key, value, None);
    entry.set_tag(tag);
    Some(entry)
}

fn unpack(kind: Kind, form: u8, bytes: &[u8]) -> Option<Object> {
    Some(match kind {
        Kind::String => Object::Text(bytes.to_vec().into()),
        Kind::List => List::unpack(form, bytes).into_object(),
        Kind::Set => Set::unpack(form, bytes).into_object(),
        Kind::Hash => Hash::unpack(form, bytes).into_object(),
        Kind::SortedSet => SortedSet::unpack(form, bytes).into_object(),
        Kind::Stream | Kind::Array | Kind::Module => return None,
    })
}

/// Builds a value that was not packed, without packing it.
fn restore(node: &Node, key: &[u8], kind: Kind, bytes: &[u8]) -> Option<Entry> {
    let limits = Limits {
        set: UNPACKED_SET,
        hash: UNPACKED_HASH,
        sorted_set: UNPACKED_SORTED_SET,
        ..Limits::with_types(node.settings(), node.data_types())
    };
    let value = payload::restore(bytes, false, node.module_policy()).ok()?;
    let mut entry = image::entry(key, value, None, &limits).ok()?.entry;
    if kind == Kind::List {
        if let ValueRef::Bytes(packed) = entry.value() {
            entry.set_value(NewValue::Boxed(List::unpack(0, packed).into_object()));
        }
        if let ValueMut::Boxed(Object::List(list)) = entry.value_mut() {
            list.grow(usize::MAX, u32::MAX as usize, limits.list);
        }
    }
    Some(entry)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::new_entry;

    #[test]
    fn the_minimum_size_includes_shared_names() {
        let hash_of = |fields: usize| {
            let mut hash = Hash::default();
            for number in 0..fields {
                hash.set(
                    format!("a-long-name-{number}").as_bytes(),
                    b"value",
                    None,
                    HashLimits::default(),
                );
            }
            new_entry(b"key", hash, None)
        };
        let is_eligible =
            |entry: &Entry| stub_bytes(&Settings::new(), DataTypes::default(), entry).is_some();
        // A listpack has 7 bytes, and 22 for each of these fields.
        let hashes: Vec<_> = (0..100).map(|_| hash_of(6)).collect();
        assert!(hashes[99].allocated_bytes() < 128);
        assert!(hashes.iter().all(is_eligible));
        assert!(!is_eligible(&hash_of(5)));
    }
}
