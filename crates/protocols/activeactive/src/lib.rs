//! Active-active replication between regions: the merge rules and the protocol, without I/O.
//!
//! A key is a set of [named elements](name). A write leaves a [record](element) next to the element until every region
//! has the write, and an [operation] in the [journal]. A [`Site`] sends the operations to the other regions in their
//! order, and [applies](key) theirs. `README.md` explains why the regions converge.

mod assignment;
pub mod backlog;
pub mod catch_up;
pub mod codec;
pub mod counter;
pub mod element;
pub mod entry;
pub mod history;
pub mod journal;
pub mod key;
pub mod marks;
pub mod message;
pub mod name;
pub mod operation;
pub mod patch;
pub mod position;
mod resolve;
pub mod site;
pub mod slot_map;
pub mod stamp;
pub mod store;
pub mod upgrade;
mod write;

pub use assignment::Assignment;
pub use journal::Journal;
pub use marks::Marks;
pub use name::{Kind, Name, Tag};
pub use operation::{KeyId, OwnedKeyId};
pub use resolve::parse_float;
pub use site::Site;
pub use slot_map::SlotMap;
pub use stamp::Stamp;
pub use store::{Key, RecordForm, Store, Unavailable};
pub use write::Write;

/// The maximum number of regions.
pub const REGIONS_MAX: usize = 5;
/// The maximum number of other regions.
pub const PEERS_MAX: usize = REGIONS_MAX - 1;
