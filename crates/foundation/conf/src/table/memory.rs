//! Settings for the memory limit, eviction, expiry, lazy freeing and defragmentation.

macro_rules! memory_settings {
    ($then:ident! { $($before:tt)* }) => { $then! { $($before)* "Memory" {
        /// Memory limit for the dataset, in bytes. 0 means no limit.
        maxmemory: Number = Row::bytes("maxmemory", 0, 0, LONG).acts(&[Gates]);
        /// Memory limit for the whole process, in bytes. Requests, replies, buffers and fragmentation must fit within it, next to
        /// the data. With 0, it is the limit of the container (cgroup) or the memory of the host.
        maxmemory_process: Number = Row::bytes("maxmemory-process", 0, 0, LONG)
            .translated(parse::process_limit).hidden().acts(&[Gates]);
        /// Selects the keys to evict when `maxmemory` is reached. `noeviction` rejects commands that need more memory
        /// instead.
        maxmemory_policy: Choice<MaxmemoryPolicy> = Row::choice(
            "maxmemory-policy", MaxmemoryPolicy::KEYWORDS, MaxmemoryPolicy::Noeviction.at(),
        );
        /// Number of keys sampled for each eviction.
        maxmemory_samples: Number = Row::number("maxmemory-samples", 5, 1, INT);
        /// How long eviction may run before a write proceeds. Each step up to 10 allows 50 microseconds, each further
        /// step adds 15%, and 100 means no limit.
        maxmemory_eviction_tenacity: Number =
            Row::number("maxmemory-eviction-tenacity", 10, 0, 100);
        /// Accepted for compatibility; has no effect. A replica always leaves eviction to its primary.
        replica_ignore_maxmemory: Flag =
            Row::flag("replica-ignore-maxmemory", true).aliases(&["slave-ignore-maxmemory"]);
        /// Logarithmic factor of the LFU counter. With a higher value, more accesses are needed to increment a key's
        /// counter.
        lfu_log_factor: Number = Row::number("lfu-log-factor", 10, 0, INT);
        /// Minutes after which the LFU counter of an idle key is decremented by 1. 0 disables decay.
        lfu_decay_time: Number = Row::number("lfu-decay-time", 1, 0, INT).unit(Unit::Minutes);
        /// Accepted for compatibility; has no effect. Active expiry scans only buckets in which a key may be due,
        /// within a fixed time budget.
        active_expire_effort: Number = Row::number("active-expire-effort", 1, 1, 10);
        /// Frees evicted values in the background.
        lazyfree_lazy_eviction: Flag = Row::flag("lazyfree-lazy-eviction", true);
        /// Frees expired values in the background.
        lazyfree_lazy_expire: Flag = Row::flag("lazyfree-lazy-expire", true);
        /// Frees values in the background when a command replaces or implicitly deletes them.
        lazyfree_lazy_server_del: Flag = Row::flag("lazyfree-lazy-server-del", true);
        /// Makes DEL free values in the background, like UNLINK.
        lazyfree_lazy_user_del: Flag = Row::flag("lazyfree-lazy-user-del", true);
        /// Makes FLUSHALL and FLUSHDB free values in the background unless SYNC is given.
        lazyfree_lazy_user_flush: Flag = Row::flag("lazyfree-lazy-user-flush", true);
        /// Enables active defragmentation, which relocates values to release fragmented memory.
        activedefrag: Flag = Row::flag("activedefrag", false).acts(&[Defragmentation]);
        /// Minimum fragmented memory, in bytes, at which defragmentation starts.
        active_defrag_ignore_bytes: Number =
            Row::bytes("active-defrag-ignore-bytes", 100 * MB, 1, LONG);
        /// Minimum fragmentation, in percent, at which defragmentation starts.
        active_defrag_threshold_lower: Number =
            Row::number("active-defrag-threshold-lower", 10, 0, 1000)
            .unit(Unit::Percent);
        /// Fragmentation, in percent, at which defragmentation uses its maximum CPU time.
        active_defrag_threshold_upper: Number =
            Row::number("active-defrag-threshold-upper", 100, 0, 1000)
            .unit(Unit::Percent);
        /// Percentage of CPU time used for defragmentation at the lower threshold.
        active_defrag_cycle_min: Number = Row::number("active-defrag-cycle-min", 1, 1, 99)
            .unit(Unit::Percent);
        /// Percentage of CPU time used for defragmentation at the upper threshold.
        active_defrag_cycle_max: Number = Row::number("active-defrag-cycle-max", 25, 1, 99)
            .unit(Unit::Percent);
        /// Number of elements above which a collection is defragmented incrementally.
        active_defrag_max_scan_fields: Number =
            Row::number("active-defrag-max-scan-fields", 1000, 1, LONG);
        /// Lets jemalloc purge unused memory in a background thread.
        jemalloc_bg_thread: Flag = Row::flag("jemalloc-bg-thread", true).acts(&[Program(Purging)]);
    } } };
}
