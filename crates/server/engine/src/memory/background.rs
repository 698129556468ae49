//! Admits background work that adds data. No client command precedes it, so nothing else checks `maxmemory` for it.

use super::evict;
use crate::node::Node;
use conf::MaxmemoryPolicy;

/// The fraction of `maxmemory` by which background work may exceed it.
const EXCESS_DIVISOR: u64 = 16;

impl Node {
    /// Returns whether background work, such as building an index, may allocate more. Starts the evictions that it needs.
    pub fn has_memory_for_background(&self) -> bool {
        let (usage, maxmemory) =
            (self.memory().usage(), self.memory().process().data_limit_bytes());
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
        excess_bytes <= maxmemory / EXCESS_DIVISOR
            && self.process_bytes() <= self.levels().critical()
    }
}
