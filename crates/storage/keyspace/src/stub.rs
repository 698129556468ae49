//! Stubs: entries whose value is on disk.
//!
//! A stub is an ordinary entry with the tag [`Kind::TIERED_TAG`] and 16 or 24 bytes in place of its value:
//!
//! ```text
//!  0           14         15           16             24
//!  | address   | type tag | size class | field expiry |
//! ```
//!
//! The upper 4 bits of the type tag identify the type of an extension. Only a hash with expiring fields has the last part,
//! which [`next_field_expiry`] reads. The stub of a value in [parts](values::parts) is boxed, and its record has only the key.
//!
//! Invariant: a database retains the address of each of its stubs, which keeps the file open. A stub outside a database
//! is valid only while its shard stays locked, or as a [`crate::ColdValue`].

use crate::Entry;
use base::Millis;
use smallvec::SmallVec;
use std::sync::Arc;
use structures::{NewValue, ValueRef};
use tier::Address;
use values::expiry_index::next_field_expiry;
use values::parts::{BoxedStub, Parts};
use values::{Kind, Object};

/// The description of a value that is on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stub {
    /// The location of the value.
    pub address: Address,
    /// The type of the value.
    pub kind: Kind,
    /// For the value of an extension, the index of its type among the server's offloadable types.
    pub type_index: u8,
    /// The number of bits in the length of a string, or in the number of elements of a collection.
    pub size_class: u8,
    /// A lower bound on the next expiry of a field.
    pub field_expiry: Option<Millis>,
}

impl Stub {
    /// The number of values that `type_index` can have.
    pub const EXTENSION_TYPES_MAX: usize = 16;

    /// Returns whether `entry` is a stub.
    #[inline]
    pub(crate) fn is(entry: &Entry) -> bool {
        entry.tag() == Kind::TIERED_TAG
    }

    /// Returns the contents of `entry` if it is a stub.
    #[inline]
    pub(crate) fn of(entry: &Entry) -> Option<Stub> {
        if Stub::is(entry) { Stub::parse(entry) } else { None }
    }

    #[cold]
    fn parse(entry: &Entry) -> Option<Stub> {
        let bytes = match entry.value() {
            ValueRef::Bytes(bytes) => bytes,
            ValueRef::Boxed(Object::Stub(stub)) => &stub.encoded,
            _ => return None,
        };
        let (address, &[tag, size_class, ..]) = bytes.split_first_chunk()? else { return None };
        Some(Stub {
            address: Address::from_bytes(*address),
            kind: Kind::of_tag(tag & 0xf).0,
            type_index: tag >> 4,
            size_class,
            field_expiry: next_field_expiry(entry),
        })
    }

    /// Returns an entry that holds the stub.
    pub fn entry(self, key: &[u8]) -> Entry {
        self.entry_with(key, None)
    }

    /// Like [`Stub::entry`], for a value that may be in `parts`.
    pub fn entry_with(self, key: &[u8], parts: Option<Arc<Parts>>) -> Entry {
        let mut bytes = SmallVec::<[u8; 24]>::from_slice(&self.address.to_bytes());
        bytes.extend([(self.type_index << 4) | self.kind.tag(0), self.size_class]);
        bytes.extend(self.field_expiry.into_iter().flat_map(|at| at.0.to_le_bytes()));
        let value = parts.map_or(NewValue::Bytes(&bytes), |parts| {
            let field_expiry = self.field_expiry;
            let stub = BoxedStub { encoded: bytes[..].into(), parts, field_expiry };
            NewValue::Boxed(Object::Stub(Box::new(stub)))
        });
        let mut entry = Entry::new(key, value, None);
        entry.set_tag(Kind::TIERED_TAG);
        entry
    }
}

/// The numbers of stubs in a database.
#[derive(Debug, Default)]
pub(crate) struct StubCounts {
    pub(crate) all: usize,
    pub(crate) arrays: u64,
}

impl StubCounts {
    /// Counts `entry`, which enters the database, if it is a stub.
    #[inline]
    pub(crate) fn add(&mut self, entry: &Entry) {
        if Stub::is(entry) {
            self.increment(entry);
        }
    }

    /// Stops counting `entry`, which has left the database. One comparison if there are no stubs.
    #[inline]
    pub(crate) fn remove(&mut self, entry: Option<&Entry>) {
        if self.all > 0 {
            self.decrement(entry);
        }
    }

    #[cold]
    fn increment(&mut self, entry: &Entry) {
        if let Some(stub) = Stub::of(entry) {
            stub.address.retain();
            self.all += 1;
            self.arrays += u64::from(stub.kind == Kind::Array);
        }
    }

    #[cold]
    fn decrement(&mut self, entry: Option<&Entry>) {
        if let Some(stub) = entry.and_then(Stub::of) {
            stub.address.release();
            self.all -= 1;
            self.arrays -= u64::from(stub.kind == Kind::Array);
        }
    }
}
