//! Large strings, hashes, sets and sorted sets that are on disk.
//!
//! Such a value is written and read in *parts*, so that it is never in memory twice. Its stub is boxed and owns the parts, so they
//! stay on disk as long as the key, an undo log or a snapshot refers to them.

use crate::fragment::CollectionHeader;
use crate::{Kind, Value};
use base::Millis;
use std::sync::Arc;
use structures::Mover;
use tier::Segment;

/// Some members of a collection, or a range of a string.
#[derive(Clone, Debug)]
pub struct Part {
    /// The encoded contents.
    pub segment: Arc<Segment>,
    /// A keyed hash of the contents, which does not depend on the order of the members.
    pub fingerprint: u64,
}

/// A value on disk.
#[derive(Debug)]
pub struct Parts {
    /// The type and the length of the value.
    pub header: CollectionHeader,
    /// The memory that the value has used.
    pub memory_bytes: u64,
    /// The total size of the parts.
    pub disk_bytes: u64,
    /// The parts, in order.
    pub list: Vec<Part>,
}

/// The stub of a value in parts.
#[derive(Clone, Debug)]
pub struct BoxedStub {
    /// What the stub of a whole value has inline. It includes an address that is unique to these parts.
    pub encoded: Box<[u8]>,
    /// The value.
    pub parts: Arc<Parts>,
    /// For a hash with expiring fields, the time at which it must be loaded to remove some.
    pub field_expiry: Option<Millis>,
}

impl PartialEq for BoxedStub {
    fn eq(&self, other: &BoxedStub) -> bool {
        self.encoded == other.encoded
    }
}

impl Eq for BoxedStub {}

impl Value for Box<BoxedStub> {
    fn kind(&self) -> Kind {
        self.parts.header.kind
    }

    /// Omits the list of parts, which copies share.
    fn heap_bytes(&self) -> usize {
        size_of::<BoxedStub>() + self.encoded.len()
    }

    fn is_empty(&self) -> bool {
        false
    }

    fn soonest(&self) -> Option<Millis> {
        self.field_expiry
    }

    fn relocate(&mut self, _reached: u128, _elements: usize, _mover: &mut Mover) -> u128 {
        0
    }
}
