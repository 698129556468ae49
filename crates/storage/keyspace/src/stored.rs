//! Entries as a shard returns them: the metadata is always in memory, but the value may be on disk.
//!
//! A [`StoredEntry`] has no accessor for its value, so code that needs the value has to handle both cases of
//! [`Residence`].

use crate::Entry;
use crate::cold::ColdValue;
use crate::stub::Stub;
use base::Millis;
use std::sync::Arc;
use structures::ValueRef;
use tier::ReadError;
use values::parts::Parts;
use values::{Kind, Object};

/// The approximate memory that a member of a collection needs in addition to its bytes.
const MEMBER_BYTES: u64 = 32;
/// The approximate size of an array or a JSON document in memory, relative to its record.
const TREE_BYTES_PER_BYTE: u64 = 4;

/// An entry of a locked shard, whose value is either resident or cold.
#[derive(Clone, Copy, Debug)]
pub struct StoredEntry<'a>(&'a Entry);

/// The location of a value.
#[derive(Clone, Copy, Debug)]
pub enum Residence<'a> {
    /// The value is in memory.
    Resident(&'a Entry),
    /// The value is on disk.
    Cold(ColdEntry<'a>),
}

/// An entry of a locked shard whose value is on disk.
#[derive(Clone, Copy, Debug)]
pub struct ColdEntry<'a> {
    pub(crate) entry: &'a Entry,
    pub(crate) stub: Stub,
}

impl<'a> StoredEntry<'a> {
    /// Wraps an entry that may be a stub.
    #[inline]
    pub fn new(entry: &'a Entry) -> StoredEntry<'a> {
        StoredEntry(entry)
    }

    /// Returns the location of the value.
    #[inline]
    pub fn residence(self) -> Residence<'a> {
        self.cold().map_or(Residence::Resident(self.0), Residence::Cold)
    }

    /// Returns the entry with its value, unless that is on disk.
    #[inline]
    pub fn resident(self) -> Option<&'a Entry> {
        (!Stub::is(self.0)).then_some(self.0)
    }

    /// Returns the entry if its value is on disk.
    #[inline]
    pub fn cold(self) -> Option<ColdEntry<'a>> {
        Stub::of(self.0).map(|stub| ColdEntry { entry: self.0, stub })
    }

    /// Returns the key.
    #[inline]
    pub fn key(self) -> &'a [u8] {
        self.0.key()
    }

    /// Returns the type of the value.
    #[inline]
    pub fn kind(self) -> Kind {
        self.cold().map_or_else(|| Kind::of_tag(self.0.tag()).0, |cold| cold.stub.kind)
    }

    /// Returns the Unix time at which the key expires.
    #[inline]
    pub fn expire_at(self) -> Option<Millis> {
        self.0.expire_at()
    }

    /// Returns whether the key has not expired by `now`.
    #[inline]
    pub fn is_live(self, now: Millis) -> bool {
        self.expire_at().is_none_or(|at| at > now)
    }

    /// Returns the access clock.
    #[inline]
    pub fn access(self) -> u32 {
        self.0.access()
    }

    /// Sets the access clock.
    #[inline]
    pub fn set_access(self, access: u32) {
        self.0.set_access(access);
    }

    /// Starts to fetch the entry into the CPU cache.
    #[inline]
    pub fn prefetch(self) {
        self.0.prefetch();
    }

    /// Returns whether both refer to the same entry, without accessing it.
    #[inline]
    pub fn is_same(self, other: StoredEntry<'_>) -> bool {
        std::ptr::eq(self.0, other.0)
    }
}

impl<'a> ColdEntry<'a> {
    /// Returns the parts of the value, unless it is one record.
    pub fn parts(self) -> Option<&'a Arc<Parts>> {
        match self.entry.value() {
            ValueRef::Boxed(Object::Stub(stub)) => Some(&stub.parts),
            _ => None,
        }
    }

    /// Returns the size of the value on disk.
    pub fn disk_bytes(self) -> u64 {
        self.parts().map_or(self.stub.address.len.into(), |parts| parts.disk_bytes)
    }

    /// Estimates the memory that the value needs when it is loaded.
    pub fn memory_bytes(self) -> u64 {
        if let Some(parts) = self.parts() {
            return parts.memory_bytes;
        }
        let bytes = self.disk_bytes();
        match self.stub.kind {
            Kind::String | Kind::List | Kind::Stream => bytes,
            Kind::Hash | Kind::Set | Kind::SortedSet => {
                bytes + (MEMBER_BYTES << self.stub.size_class)
            }
            Kind::Array | Kind::Module => bytes * TREE_BYTES_PER_BYTE,
        }
    }

    /// Returns the description of the value.
    pub fn stub(self) -> Stub {
        self.stub
    }

    /// Returns a reference through which the value can be read after the shard is unlocked.
    pub fn detach(self) -> ColdValue {
        ColdValue::new(self.entry, self.stub)
    }

    /// Returns a copy of the entry with its value. The shard stays locked, so this counts as a blocking read.
    ///
    /// # Errors
    /// Same as [`ColdValue::read`].
    pub fn read_blocking(self) -> Result<Entry, ReadError> {
        self.detach().read_counted(true)
    }
}
