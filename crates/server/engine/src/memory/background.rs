//! Admits background work that adds data. No client command precedes it, so nothing else checks `maxmemory` for it.

use super::demand::{Demand, Supply};
use super::evict;
use crate::budget::Uncounted;
use crate::node::Node;
use conf::MaxmemoryPolicy;

/// The fraction of `maxmemory` by which background work may exceed it.
const EXCESS_DIVISOR: u64 = 16;
/// An upper estimate of the memory that indexing takes for each byte of queued changes. It includes the previous
/// batch, which has left the queue and may still be in progress.
const INDEX_BYTES_PER_BYTE: u64 = 64;

/// The memory that is left for background work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackgroundRoom {
    /// Any work may allocate.
    Ample,
    /// The data exceeds `maxmemory`, but the process has room for work that restores what existed before.
    AboveMaxmemory,
    /// The process is near its limit.
    Exhausted,
}

impl Node {
    /// Returns the memory that one step of background work can expect, even when the data has reached its limit.
    pub fn background_bytes_max(&self) -> usize {
        let process = self.memory().process();
        let levels = self.levels();
        let data_bytes = match process.maxmemory_bytes() {
            0 => process.resident_bytes(),
            bytes => bytes,
        };
        let bytes = (levels.critical().saturating_sub(data_bytes) / 2).max(levels.unit());
        usize::try_from(bytes).unwrap_or(usize::MAX)
    }

    /// Reserves `bytes` for a step of background work. If that fails, starts to make room for a later attempt.
    pub fn reserve_for_background(&self, bytes: usize) -> Option<Uncounted> {
        if bytes <= self.levels().unreserved() {
            return Some(Uncounted::new(self, 0));
        }
        match Demand::new(bytes).poll(self, 0) {
            Supply::Ready(reservation) => Some(reservation),
            // The work may be what frees the memory.
            Supply::Pending | Supply::Refused => {
                self.reserve_below(self.levels().emergency(), bytes)
            }
        }
    }

    /// Returns whether writers must wait until indexes have applied the queued changes, which cannot be refused later.
    #[inline]
    pub(crate) fn has_index_backlog(&self) -> bool {
        const UNCHECKED_BYTES_MAX: usize = 64 << 10;
        let load = &self.data().keyspace().observer_load;
        load.backlog_bytes() > UNCHECKED_BYTES_MAX
            && (load.is_full() || !self.can_index(load.backlog_bytes()))
    }

    #[cold]
    fn can_index(&self, bytes: usize) -> bool {
        self.process_bytes() + INDEX_BYTES_PER_BYTE * bytes as u64 <= self.levels().ceiling()
    }

    /// Returns the room for background work, such as building an index. Starts the evictions that it needs.
    pub fn background_room(&self) -> BackgroundRoom {
        let usage = self.memory().usage();
        let maxmemory = self.memory().process().data_limit_bytes();
        usage.confirm();
        self.measure_memory();
        // A replica or a loading server must be able to rebuild whatever a primary holds.
        let is_limited = maxmemory > 0 && self.removes_keys() && !self.data().is_loading();
        let excess_bytes =
            if is_limited { evict::excess(self, maxmemory.cast_signed()) } else { 0 };
        if excess_bytes > 0 && self.settings().maxmemory_policy.get() != MaxmemoryPolicy::Noeviction
        {
            usage.set_evicting(true);
            self.connections().loops().wake();
        }
        if self.process_bytes() > self.levels().critical() {
            BackgroundRoom::Exhausted
        } else if excess_bytes > maxmemory / EXCESS_DIVISOR {
            BackgroundRoom::AboveMaxmemory
        } else {
            BackgroundRoom::Ample
        }
    }
}
