//! The state of the budget of the process, which [`super::pressure`] maintains.

use crate::telemetry::counter::Counter;
use conf::Settings;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};

/// The number of event loops whose unmeasured memory fits between the levels.
pub(super) const MARGIN_LOOPS: u64 = 8;

/// Returns the limit of the process for decisions that precede the node, which reads it again while it runs.
pub fn startup_limit_bytes(settings: &Settings) -> u64 {
    match settings.maxmemory_process.count() {
        0 => base::host::memory_limit_bytes().unwrap_or(u64::MAX),
        bytes => bytes,
    }
}

/// The limit of the process, from which all levels derive.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Levels(pub(crate) u64);

impl Levels {
    /// Returns the distance between two levels.
    pub(crate) fn unit(self) -> u64 {
        self.0 / 32
    }

    pub(super) fn high(self) -> u64 {
        self.0 - 4 * self.unit()
    }

    /// Returns what a request may allocate without a reservation, which takes about 50 µs.
    pub(crate) fn unreserved(self) -> usize {
        usize::try_from(self.unit() / 8).unwrap_or(usize::MAX).min(8 << 20)
    }

    /// Returns the most that defragmentation, the freeing of a database or a purge is likely to release.
    pub(super) fn recoverable(self) -> u64 {
        self.0 / 2
    }

    pub(crate) fn reclaim(self) -> u64 {
        self.0 - 3 * self.unit()
    }

    pub(crate) fn critical(self) -> u64 {
        self.0 - 2 * self.unit()
    }

    /// Returns the level up to which requests get memory.
    pub(crate) fn grantable(self) -> u64 {
        self.ceiling() - self.unit() / 4
    }

    /// Returns the level up to which work may continue that has already changed data, or that frees memory.
    pub(crate) fn last_resort(self) -> u64 {
        self.ceiling() + self.unit() / 4
    }

    /// Returns the level above which no memory is spent to avoid an error or a disconnection.
    pub(crate) fn emergency(self) -> u64 {
        self.ceiling() + self.unit() / 2
    }

    pub(crate) fn ceiling(self) -> u64 {
        self.0 - self.unit()
    }
}

/// Whether the process has room for more data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Room {
    Enough,
    /// Defragmentation or the draining of buffers will free memory.
    Soon,
    /// Buffers hold the memory and do not drain.
    Occupied,
    /// The data and its fragmentation exceed the ceiling by this many bytes.
    Short(u64),
}

/// The latest measurement, and what the budget has cost clients.
///
/// The fields are estimates that publish no other data, so all accesses are `Relaxed`. A reader may combine the values
/// of two measurements, which the next measurement corrects.
#[derive(Debug, Default)]
pub struct ProcessMemory {
    /// `maxmemory`, or less if the process cannot hold that much.
    pub(super) maxmemory_bytes: AtomicU64,
    /// Like `maxmemory_bytes`, without the memory that is lent to requests.
    pub(super) data_limit_bytes: AtomicU64,
    /// The last time at which a request waited for memory.
    pub(super) demanded_us: AtomicU64,
    /// The time before which no memory is lent, because no key could be evicted.
    pub(super) unlendable_until_us: AtomicU64,
    /// What the kernel charges to the container in total and for sockets, and when that is read again.
    pub(super) kernel_bytes: AtomicU64,
    pub(super) socket_bytes: AtomicU64,
    pub(super) kernel_expiry_us: AtomicU64,
    pub(super) resident_bytes: AtomicU64,
    /// The resident memory that no allocation accounts for.
    pub(super) overhead_bytes: AtomicU64,
    /// The memory that requests have reserved and may not have allocated yet.
    pub(super) reserved_bytes: Arc<AtomicUsize>,
    /// Whether the last measurement was above the lowest level.
    pub(super) is_tight: AtomicBool,
    /// Whether the last measurement has left no room for writers.
    pub(super) is_full: AtomicBool,
    /// Whether a thread has evicted keys because of the last measurement.
    pub(super) is_claimed: AtomicBool,
    pub(super) full_since_us: AtomicU64,
    /// The last time at which buffers held much of a full process.
    pub(super) occupied_us: AtomicU64,
    pub(super) measured_us: AtomicU64,
    pub(super) inspected_us: AtomicU64,
    /// The time until which the [thread caches](super::thread_caches) are disabled.
    pub(super) uncached_until_us: AtomicU64,
    /// The latest time at which an event loop is due to poll its demands.
    pub(super) last_poll_us: AtomicU64,
    /// The requests and scripts that the process had no memory for.
    pub refused_requests: Counter,
    /// How often writers had to wait.
    pub write_pauses: Counter,
    /// How often a client had to wait until it read its replies.
    pub client_pauses: Counter,
}

impl ProcessMemory {
    /// Returns `maxmemory`, or less if the process cannot hold that much. 0 means no limit.
    pub fn maxmemory_bytes(&self) -> u64 {
        self.maxmemory_bytes.load(Relaxed)
    }

    /// Like [`ProcessMemory::maxmemory_bytes`], but lower while memory is [lent to requests](super::demand).
    #[inline]
    pub fn data_limit_bytes(&self) -> u64 {
        self.data_limit_bytes.load(Relaxed)
    }

    /// Returns the resident memory, without the pages of files and with the charges of the kernel, at the last measurement.
    pub fn resident_bytes(&self) -> u64 {
        self.resident_bytes.load(Relaxed)
    }

    /// Returns the memory of the kernel that counts toward the limit of the process.
    pub fn kernel_bytes(&self) -> u64 {
        self.kernel_bytes.load(Relaxed)
    }

    /// Returns whether the process is near its limit.
    #[inline]
    pub fn is_tight(&self) -> bool {
        self.is_tight.load(Relaxed)
    }

    /// Ends the loan to requests. Returns whether there was one.
    pub(super) fn end_loan(&self) -> bool {
        let bytes = self.maxmemory_bytes();
        // The load avoids a write to a cache line that every command reads.
        self.data_limit_bytes() != bytes && self.data_limit_bytes.swap(bytes, Relaxed) != bytes
    }

    /// Returns whether writers must wait or are refused.
    #[inline]
    pub fn is_full(&self) -> bool {
        self.is_full.load(Relaxed)
    }

    /// Returns true for only one caller after each measurement.
    pub(super) fn claim_shortage(&self) -> bool {
        !self.is_claimed.swap(true, Relaxed)
    }

    /// Resets the counters for `CONFIG RESETSTAT`.
    pub fn reset(&self) {
        for counter in [&self.refused_requests, &self.write_pauses, &self.client_pauses] {
            counter.reset();
        }
    }
}
