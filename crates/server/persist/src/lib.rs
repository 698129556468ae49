//! Persistence: saves a node's data as snapshots and append-only files, and loads it again.
//!
//! Both start from a [snapshot point](snapshot::SnapshotPoint), which is taken with exclusive access to the keyspace. The
//! AOF continues from there with the replication log. The node reads the state that it needs for admission checks and
//! INFO from plain values that this crate sets: [`engine::persistence::saves`], [`engine::persistence::append_only`] and [`engine::persistence::snapshot_queues`].

pub mod append_only;
pub mod check;
pub mod file_locks;
pub mod inventory;
pub mod kept;
pub mod sector;
pub mod snapshot;
mod tick;
mod volume;

pub use tick::{is_snapshot_due, tick};
