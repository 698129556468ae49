//! Active-active replication between regions: the merge rules and the protocol, without I/O.
//!
//! A key is a set of [named elements](name). A write leaves a [record](element) next to the element until every region
//! has the write. A [`Site`] sends changed elements to the other regions, [merges](key) theirs, and deletes the records
//! that are no longer needed. `README.md` explains why the regions converge.

pub mod catch_up;
pub mod codec;
pub mod element;
pub mod journal;
pub mod key;
pub mod marks;
mod merge;
pub mod message;
pub mod name;
pub mod position;
mod resolve;
pub mod site;
pub mod slot_map;
pub mod stamp;

pub use journal::{Journal, KeyId};
pub use key::{Key, Write};
pub use marks::Marks;
pub use name::{Kind, Name, Tag};
pub use site::{Site, Store, Unavailable};
pub use slot_map::SlotMap;
pub use stamp::Stamp;

/// The maximum number of regions.
pub const REGIONS_MAX: usize = 5;
/// The maximum number of other regions.
pub const PEERS_MAX: usize = REGIONS_MAX - 1;
