//! Value types and their operations, independent of keys, clients and the protocol.
//!
//! [`string`] contains the pure string operations, with the limits and rounding of Redis 7.0. A [`Collection`] is a
//! value with elements. [`Object`] is the boxed form of a value that is too large to be stored inline with its key.
//! [`digest`] compares entire datasets. No operation allocates more than its result needs or panics on its input bytes.

pub mod array;
pub mod bitmap;
pub mod chunks;
pub mod collection;
pub mod digest;
pub mod expiry_index;
mod extension;
pub mod fields;
pub mod fragment;
pub mod geo;
pub mod hash;
pub mod hyperloglog;
pub mod import;
pub mod journal;
mod kind;
pub mod list;
mod murmur;
pub mod object;
pub mod opaque;
pub mod parts;
mod relocate;
pub mod set;
mod shared;
mod simd;
pub mod sorted_set;
pub mod stream;
pub mod string;
mod value;

pub use array::{Array, ArrayLimits};
pub use collection::Collection;
pub use digest::{DatasetDigest, Digest, KeysDigest, ValueDigest};
pub use extension::{
    ExtensionRef, ExtensionValue, Field, Generator, ModuleTypeId, PartSink, Relink,
};
pub use hash::{Hash, HashLimits, HashRef};
pub use kind::Kind;
pub use list::{List, ListLimits, ListRef};
pub use murmur::murmur64;
pub use object::{Boxed, Object};
pub use opaque::{Opaque, OpaqueType};
pub use set::{Set, SetLimits, SetRef};
pub use shared::Shared;
pub use sorted_set::{SortedSet, SortedSetLimits, SortedSetRef};
pub use stream::Stream;
pub use string::{StringError, StringForm, encode};
pub use structures::{Mover, RelocationStep};
pub use value::Value;
