//! The files of tiered storage: unnamed, append-only files of checksummed records.
//!
//! See `README.md` for the lifetime of a file.

mod compaction;
mod file;
mod record;
mod segment;
mod stats;
mod store;
mod writer;

pub use compaction::{Compaction, RecordBatch};
pub use file::{Address, Blocks, ReadError, TierFile};
pub use record::Record;
pub use segment::{Segment, SegmentKind, SegmentObserver};
pub use stats::Stats;
pub use store::{FILES_MAX, Store, Urgency};
pub use writer::{Full, Purpose, Writer};
