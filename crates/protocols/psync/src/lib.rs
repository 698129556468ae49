//! Both ends of PSYNC, the replication protocol, as state machines that perform no I/O.
//!
//! [`replica::Replica`] replicates from a primary, and [`primary::Primary`] serves replicas. A replica that has
//! replicas of its own runs both. A driver performs the actions returned by
//! [`poll_action`](replica::Replica::poll_action) and reports the results. The state machines do not read a clock or
//! generate random numbers: `now` and new IDs are passed as arguments.
//!
//! `README.md` describes the protocol, the states and the invariants. Untrusted input never causes a panic, and every
//! line, queue and number that it controls has a limit.
//!
//! Source: Redis documentation, "Replication" and "Redis replication internals"; transcripts of a Redis 7.0.15 primary
//! and replica (`tests/transcripts.rs`).

#![cfg_attr(not(test), warn(clippy::indexing_slicing))]

mod ancestors;
mod compression;
pub mod disk;
mod encode;
pub mod failover;
mod frames;
pub mod history;
pub mod identity;
mod line;
pub mod primary;
pub mod replica;
mod snapshot;
mod stream_checksum;

pub use ancestors::Ancestors;
pub use compression::{Compression, StreamDecoder};
pub use failover::Failover;
pub use frames::FrameEncoder;
pub use history::{Decision, FullReason, History, Request, Window};
pub use identity::{Identity, PeerIdentity};
pub use line::LINE_BYTES_MAX;
pub use primary::Primary;
pub use replica::Replica;
pub use stream_checksum::StreamChecksum;

use base::Offset;

/// The maximum offset that Redis supports. Its offsets are signed 64-bit integers.
pub const OFFSET_MAX: Offset = Offset(i64::MAX as u64);

/// The severity of a log line, matching the Redis log levels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// `*` in the Redis log: a normal but significant event.
    Notice,
    /// `#` in the Redis log: a problem.
    Warning,
}
