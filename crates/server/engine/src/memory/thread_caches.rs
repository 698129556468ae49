//! Disables the allocator's thread caches while they take memory that the process needs.
//!
//! Each thread retains up to a few megabytes of the allocations that it has freed, such as evicted values. No purge releases
//! them, and no other thread can reuse them, so with many event loops they fill the margin above `maxmemory`. Only a thread
//! itself can empty its cache, which it does when it measures the memory, and an idle event loop in its periodic task.

use super::process::Levels;
use super::usage;
use crate::node::Node;
use std::cell::Cell;
use std::sync::atomic::Ordering::Relaxed;

/// How long the caches stay disabled after the process was last near its limit.
const DISABLED_US: u64 = 2_000_000;

thread_local! {
    /// Whether this module has disabled the cache of this thread. The defragmentation thread disables its own for good.
    static IS_DISABLED: Cell<bool> = const { Cell::new(false) };
}

impl Node {
    /// Decides whether a process that is near its limit can afford the caches. The allocator's statistics must be recent.
    pub(super) fn limit_thread_caches(&self, levels: Levels, now_us: u64) {
        let until_us = &self.memory().process().uncached_until_us;
        // Disabled caches are empty, which does not show that they would fit now.
        if now_us < until_us.load(Relaxed) || usage::cached_bytes() > levels.unit() / 2 {
            until_us.store(now_us + DISABLED_US, Relaxed);
        }
    }

    /// Empties and disables the cache of the calling thread, or enables it again, as the process requires at `now_us`.
    pub fn update_thread_cache(&self, now_us: u64) {
        let must_disable = now_us < self.memory().process().uncached_until_us.load(Relaxed);
        if must_disable != IS_DISABLED.get() {
            let was_enabled = usage::enable_thread_cache(!must_disable);
            IS_DISABLED.set(must_disable && was_enabled);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    fn is_enabled() -> bool {
        let was_enabled = usage::enable_thread_cache(true);
        usage::enable_thread_cache(was_enabled);
        was_enabled
    }

    #[test]
    fn caches_are_disabled_until_the_process_has_left_its_limit() {
        let node = Node::new(Arc::default(), &[], 1);
        let large = Levels(1 << 40);
        drop(std::hint::black_box(vec![0_u8; 1000]));
        usage::used_memory();
        for (levels, checked_us, now_us, expected) in [
            (large, 1, 1, true),
            (Levels(64), 2, 2, false),
            (large, DISABLED_US, DISABLED_US + 3, false),
            (large, 2 * DISABLED_US, 2 * DISABLED_US, true),
        ] {
            node.limit_thread_caches(levels, checked_us);
            node.update_thread_cache(now_us);
            assert_eq!(is_enabled(), expected, "{now_us}");
        }
    }
}
