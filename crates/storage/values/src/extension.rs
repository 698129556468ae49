//! Values whose types are defined by extensions.
//!
//! A value is stored behind an [`ExtensionRef`] and is copied on write, so a snapshot scan or COPY takes a reference
//! instead of serializing it under the shard lock. Its external form is a sequence of [`Field`]s, as for a Redis module.

use crate::fragment::FRAGMENTED_BYTES_MIN;
use crate::relocate::NODE_ELEMENTS;
use crate::{Kind, Value};
use std::any::Any;
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;
use structures::{Mover, RelocationStep};

/// The alphabet of module type names.
const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/// The length of a module type name.
const NAME_LEN: usize = 9;

/// The number of bits of each character of a name.
const LETTER_BITS: usize = 6;

/// The number of bits of the encoding version.
const VERSION_BITS: usize = 10;

/// Identifies a module type in RDB data: a name of 9 characters in the upper 54 bits, and an encoding version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ModuleTypeId(pub u64);

impl ModuleTypeId {
    /// Encodes a name and a version. Use this in a constant, so that an invalid ID fails the build.
    ///
    /// # Panics
    /// Panics if `name` is not 9 letters, digits, `-` or `_`, or if `version` exceeds 1023.
    pub const fn new(name: &str, version: u16) -> ModuleTypeId {
        assert!(name.len() == NAME_LEN, "a module type name has 9 characters");
        assert!(version < 1 << VERSION_BITS, "an encoding version is at most 1023");
        let mut id = 0;
        let mut at = 0;
        while at < NAME_LEN {
            let mut letter = 0;
            while ALPHABET[letter] != name.as_bytes()[at] {
                letter += 1;
            }
            id = id << LETTER_BITS | letter as u64;
            at += 1;
        }
        ModuleTypeId(id << VERSION_BITS | version as u64)
    }

    /// Returns the name, which TYPE reports.
    pub fn name(self) -> String {
        let letter = |at: usize| {
            let number = (self.0 >> (VERSION_BITS + LETTER_BITS * (NAME_LEN - 1 - at))) & 0x3f;
            let letter = usize::try_from(number).ok().and_then(|number| ALPHABET.get(number));
            char::from(letter.copied().unwrap_or(b'?'))
        };
        (0..NAME_LEN).map(letter).collect()
    }

    /// Returns the encoding version.
    pub fn version(self) -> u16 {
        u16::try_from(self.0 % (1 << VERSION_BITS)).unwrap_or(u16::MAX)
    }

    /// Returns whether this type reads data with the ID `stored`: the same name, and the same or an older version.
    pub fn reads(self, stored: ModuleTypeId) -> bool {
        self.has_name_of(stored) && stored.version() <= self.version()
    }

    /// Returns whether `other` is a version of the same type.
    pub fn has_name_of(self, other: ModuleTypeId) -> bool {
        self.0 >> VERSION_BITS == other.0 >> VERSION_BITS
    }

    /// Returns whether a module type can have this name.
    pub fn is_name(name: &[u8]) -> bool {
        name.len() == NAME_LEN && name.iter().all(|byte| ALPHABET.contains(byte))
    }
}

/// One field of the external form of a value.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Field<'a> {
    /// A signed integer.
    Signed(i64),
    /// An unsigned integer.
    Unsigned(u64),
    /// A 32-bit floating-point number.
    Float(f32),
    /// A 64-bit floating-point number.
    Double(f64),
    /// A byte string.
    Bytes(&'a [u8]),
    /// One large byte string, in parts. It is saved without compression or a contiguous copy.
    Chunks(&'a [Arc<[u8]>]),
    /// Like `Chunks`, for a string that is not stored.
    Generated(Generator<'a>),
}

/// Produces a byte string in parts, the same each time.
#[derive(Clone, Copy)]
pub struct Generator<'a>(pub &'a dyn Fn(PartSink<'_>));

/// Receives the parts of a byte string.
pub type PartSink<'a> = &'a mut dyn FnMut(&[u8]);

impl Generator<'_> {
    /// Returns the whole string.
    pub fn collect(self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.0(&mut |part| bytes.extend_from_slice(part));
        bytes
    }
}

impl fmt::Debug for Generator<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Generator")
    }
}

impl PartialEq for Generator<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.collect() == other.collect()
    }
}

/// An event that affects the key names that a value stores: its own, and those of its linked keys.
#[derive(Clone, Copy, Debug)]
pub enum Relink<'a> {
    /// The value has moved to this key, and retains its links.
    Renamed(&'a [u8]),
    /// The value is restored at this key. Its links are valid only if it was saved from the same key.
    Restored(&'a [u8]),
    /// The value is a copy, which has no links.
    Detached,
    /// A linked key was renamed.
    PeerRenamed {
        /// The old name.
        from: &'a [u8],
        /// The new name.
        to: &'a [u8],
    },
}

/// A value of a type that an extension defines.
///
/// A type that commands modify in place also implements `Clone`. A value is cloned under its shard lock when it is
/// modified while shared, so a large value should keep its parts in reference-counted chunks.
pub trait ExtensionValue: Any + fmt::Debug + Send + Sync {
    /// Returns the name of the type, and the version of the encoding that [`ExtensionValue::save`] writes.
    fn module_type(&self) -> ModuleTypeId;

    /// Passes the fields of the value to `write`. Equal values must produce equal fields, which digests rely on.
    fn save(&self, write: &mut dyn FnMut(Field<'_>));

    /// Passes the parts of each element to `visit`, in any order, if equal values can be saved differently. Returns false for
    /// a type that is compared by its saved fields.
    fn each_element(&self, _visit: &mut dyn FnMut(&[&[u8]])) -> bool {
        false
    }

    /// Returns the heap usage in bytes, without the size of the value itself. Must be O(1).
    fn heap_bytes(&self) -> usize;

    /// Passes the allocations of the value to the mover of `step`, for defragmentation.
    fn relocate(&mut self, _step: &mut RelocationStep<'_>) {}

    /// Returns a clone, with which defragmentation moves the value itself.
    fn copied(&self) -> Option<ExtensionRef> {
        None
    }

    /// Returns whether a snapshot stores this auxiliary data after the keys instead of before them.
    fn follows_keys(&self) -> bool {
        false
    }

    /// Returns the other keys that commands access together with this value.
    fn linked_keys(&self) -> Vec<&[u8]> {
        Vec::new()
    }

    /// Returns the value after `change`, or `None` if that leaves it the same. Only a value that stores key names
    /// implements this.
    fn relinked(&self, _change: Relink<'_>) -> Option<ExtensionRef> {
        None
    }
}

/// A shared, copy-on-write reference to an [`ExtensionValue`].
#[derive(Clone, Debug)]
pub struct ExtensionRef(Arc<dyn ExtensionValue>);

impl ExtensionRef {
    /// Wraps `value`.
    pub fn new(value: impl ExtensionValue) -> ExtensionRef {
        ExtensionRef(Arc::new(value))
    }

    /// Returns the value if it has the type `T`.
    pub fn get<T: ExtensionValue>(&self) -> Option<&T> {
        (&*self.0 as &dyn Any).downcast_ref()
    }

    /// Returns the value for modification if it has the type `T`. A shared value is cloned first.
    pub fn make_mut<T: ExtensionValue + Clone>(&mut self) -> Option<&mut T> {
        if Arc::get_mut(&mut self.0).is_none() {
            *self = ExtensionRef::new(self.get::<T>()?.clone());
        }
        (Arc::get_mut(&mut self.0)? as &mut dyn Any).downcast_mut()
    }

    /// Passes the bytes of each field to `visit`. Numbers are little-endian.
    pub fn each_field_bytes(&self, mut visit: impl FnMut(&[u8])) {
        self.save(&mut |field| match field {
            Field::Signed(number) => visit(&number.to_le_bytes()),
            Field::Unsigned(number) => visit(&number.to_le_bytes()),
            Field::Float(number) => visit(&number.to_le_bytes()),
            Field::Double(number) => visit(&number.to_le_bytes()),
            Field::Bytes(bytes) => visit(bytes),
            Field::Chunks(chunks) => chunks.iter().for_each(|chunk| visit(chunk)),
            Field::Generated(generator) => visit(&generator.collect()),
        });
    }
}

impl Deref for ExtensionRef {
    type Target = dyn ExtensionValue;

    fn deref(&self) -> &Self::Target {
        &*self.0
    }
}

/// Compares the external forms. O(size).
impl PartialEq for ExtensionRef {
    fn eq(&self, other: &ExtensionRef) -> bool {
        let fields = |value: &ExtensionRef| {
            let mut fields = Vec::new();
            value.each_field_bytes(|bytes| fields.push(bytes.to_vec()));
            fields
        };
        self.module_type() == other.module_type() && fields(self) == fields(other)
    }
}

impl Eq for ExtensionRef {}

impl Value for ExtensionRef {
    fn kind(&self) -> Kind {
        Kind::Module
    }

    /// Returns false: the commands of an extension delete their own empty values.
    fn is_empty(&self) -> bool {
        false
    }

    fn heap_bytes(&self) -> usize {
        size_of_val(&*self.0) + self.0.heap_bytes()
    }

    /// Skips a value that a snapshot scan or a query references.
    fn relocate(&mut self, reached: u128, elements: usize, mover: &mut Mover) -> u128 {
        if self.0.heap_bytes() < FRAGMENTED_BYTES_MIN
            && mover.selects(&mut self.0)
            && let Some(copy) = self.0.copied()
        {
            *self = copy;
        }
        let (Some(value), Ok(start)) = (Arc::get_mut(&mut self.0), usize::try_from(reached)) else {
            return 0;
        };
        let mut step = RelocationStep::new(mover, start, elements.div_ceil(NODE_ELEMENTS));
        value.relocate(&mut step);
        step.finish() as u128
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Clone, Debug)]
    struct Counter<const VERSION: u16>(u64);

    impl<const VERSION: u16> ExtensionValue for Counter<VERSION> {
        fn module_type(&self) -> ModuleTypeId {
            ModuleTypeId::new("counter__", VERSION)
        }

        fn save(&self, write: &mut dyn FnMut(Field<'_>)) {
            write(Field::Unsigned(self.0));
        }

        fn heap_bytes(&self) -> usize {
            0
        }
    }

    #[test]
    fn ids_match_those_of_redis() {
        // The ID that RedisJSON 2 writes.
        let json = ModuleTypeId(0x45e2_5238_df91_2c03);
        assert_eq!(ModuleTypeId::new("ReJSON-RL", 3), json);
        assert_eq!((json.name().as_str(), json.version()), ("ReJSON-RL", 3));
    }

    #[test]
    fn a_type_reads_only_its_own_and_older_versions() {
        let own = ModuleTypeId::new("ReJSON-RL", 3);
        let stored = [("ReJSON-RL", 0), ("ReJSON-RL", 3), ("ReJSON-RL", 4), ("ReJSON-RM", 3)];
        let reads = stored.map(|(name, version)| own.reads(ModuleTypeId::new(name, version)));
        assert_eq!(reads, [true, true, false, false]);
    }

    #[test]
    fn a_write_leaves_other_references_unchanged() {
        let mut value = ExtensionRef::new(Counter::<0>(1));
        let snapshot = value.clone();
        assert!(value.make_mut::<Counter<1>>().is_none());
        value.make_mut::<Counter<0>>().unwrap().0 = 2;
        assert_eq!([&snapshot, &value].map(|one| one.get::<Counter<0>>().unwrap().0), [1, 2]);
        assert_ne!(snapshot, value);
    }
}
