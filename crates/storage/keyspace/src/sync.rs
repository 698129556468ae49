//! The synchronization primitives of the global keyspace lock and of lock sets. `tests/model.rs` compiles both again
//! with loom's primitives instead.

pub(crate) use base::lock::{Mutex, MutexGuard, Rank};
pub(crate) use std::hint::spin_loop;
pub(crate) use std::sync::atomic::{AtomicBool, Ordering, fence};
pub(crate) use std::thread::yield_now;

/// The number of spins before a thread that waits on the global keyspace lock yields the CPU.
pub(crate) const SPINS_MAX: u32 = 200;

/// The number of attempts to lock a shard before the command is parked.
pub(crate) const TRIES_MAX: u32 = 100;
