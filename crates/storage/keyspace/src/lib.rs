//! The shared keyspace: slots, shards, lock sets, expiry, watched keys and snapshot scans.
//!
//! Every key is stored in shard `slot mod 1024` (CRC16 with hash tags, in every mode). A shard protects its part of all
//! databases with one short-lived lock. A command either locks the shards of its keys in ascending order ([`LockSet`])
//! or briefly takes exclusive access to the entire keyspace ([`GlobalLock`]). This crate is independent of commands, clients
//! and the replication log.

mod census;
mod cold;
mod db;
mod db_id;
mod expiry;
mod flushed;
mod fragments;
pub mod ghosts;
mod global_lock;
mod keyspace;
mod lockset;
mod observer;
mod observer_load;
mod offload;
mod opaque;
mod relocate;
mod shard;
mod shard_slots;
mod slot;
mod slot_keys;
mod snapshot_scan;
mod stored;
mod stub;
mod sync;
mod undo_log;
mod watch;

pub use census::{Census, CensusVersion, KeyCounts};
pub use cold::{ColdValue, ValueDecoder};
pub use db::Db;
pub use db_id::{DbId, DbKind, DbLayout, DbOwner, first_stage};
pub use expiry::ExpiredItem;
pub use global_lock::{Exclusive, GlobalLock, ReaderSlot, Readers, Reservation};
pub use keyspace::Keyspace;
pub use lockset::LockSet;
pub use observer::KeyObserver;
pub use observer_load::ObserverLoad;
pub use relocate::PendingRelocation;
pub use shard::{Change, Shard};
pub use slot::{SHARD_COUNT, SLOT_COUNT, Slot};
pub use snapshot_scan::{Record, Recorder, SCANS_MAX, SnapshotScan, Step, Visitor};
pub use stored::{ColdEntry, Residence, StoredEntry};
pub use stub::Stub;
pub use tier::ReadError;
pub use watch::WatchFlag;

/// An entry of the keyspace: a key with its value, in one allocation.
pub type Entry = structures::Entry<values::Object>;
