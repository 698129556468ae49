//! The replication log of a node: the effects of all writes, in execution order.
//!
//! Its bytes are exactly the PSYNC stream, and its positions are replication offsets. A replica link, the backlog, the
//! AOF and an archive are therefore all a cursor ([`Reader`]) at some [`base::Offset`]. Writers build a [`Batch`] and
//! pass it to [`Log::append`] while they hold their shard locks, so the log order is a serial order of the keyspace.
//!
//! Invariants (`README.md` gives the reasons):
//! - the offset advances by exactly the length of the stream, even if there are no readers;
//! - a batch is contiguous, and is preceded by a SELECT if the stream's current database differs;
//! - a reader sees every byte from its start to its position exactly once and in order, or gets an error;
//! - two logs return the same checksum exactly if they contain the same stream;
//! - all bytes before a published end offset are already in their segments.

mod atomic {
    pub(crate) use std::sync::atomic::{AtomicBool, AtomicU64, Ordering, fence};
}

mod batch;
mod checksums;
mod log;
mod overrides;
mod published_end;
mod reader;
mod segments;

pub use batch::{Batch, Framing, Mark, encode_select, encoded_bytes};
pub use log::{BacklogRange, Log, Mode, PINNED_BYTES_MAX, READER_LAG_BYTES_MAX, Waker};
pub use overrides::AofOverrides;
pub use reader::{OutOfBacklog, ReadError, Reader, TAIL_COPY_BYTES_MAX};
pub use segments::SEGMENT_BYTES;
