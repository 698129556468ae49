//! Settings added in Redis 8.0 or later that belong to no other section, so that Redis configuration files load.

macro_rules! redis8_settings {
    ($then:ident! { $($before:tt)* }) => { $then! { $($before)* "Redis 8" {
        /// Accepted for compatibility; has no effect. For a full sync over two connections, Redoubt uses Valkey's
        /// protocol, which `dual-channel-replication-enabled` enables.
        repl_rdb_channel: Flag = Row::flag("repl-rdb-channel", false).hidden();
        /// Maximum bytes of the replication stream that a replica buffers during a dual-channel full sync. 0 means the
        /// hard limit of `client-output-buffer-limit replica`.
        replica_full_sync_buffer_limit: Number =
            Row::bytes("replica-full-sync-buffer-limit", 0, 0, LONG);
        /// Accepted for compatibility; has no effect. The number of requests parsed ahead of execution is chosen
        /// automatically.
        lookahead: Number = Row::number("lookahead", 16, 1, INT);
        /// Maximum bytes of corrupt data at the end of an append-only file that are truncated on load.
        aof_load_corrupt_tail_max_size: Number =
            Row::bytes("aof-load-corrupt-tail-max-size", 0, 0, LONG).not_built(Part::Repair);
        /// Seconds for which a stream retains the idempotency IDs of its producers.
        stream_idmp_duration: Number = Row::number("stream-idmp-duration", 100, 1, 86400)
            .unit(Unit::Seconds);
        /// Maximum number of idempotency IDs that a stream retains per producer.
        stream_idmp_maxsize: Number = Row::number("stream-idmp-maxsize", 100, 1, 10_000);
        /// Percentage of commands that a server outside of cluster mode checks for cluster compatibility. INFO counts
        /// the incompatible ones in `cluster_incompatible_ops`. 0 disables the check.
        cluster_compatibility_sample_ratio: Number =
            Row::number("cluster-compatibility-sample-ratio", 0, 0, 100)
            .unit(Unit::Percent);
        /// Accepted for compatibility; has no effect. The lag at which writes to a migrating slot are paused is chosen
        /// automatically.
        cluster_slot_migration_handoff_max_lag_bytes: Number =
            Row::bytes("cluster-slot-migration-handoff-max-lag-bytes", MB, 0, LONG);
        /// Maximum milliseconds for which clients of migrating slots may be paused before the migration is aborted.
        cluster_slot_migration_write_pause_timeout: Number =
            Row::number("cluster-slot-migration-write-pause-timeout", 10_000, 0, LONG)
            .unit(Unit::Millis);
        /// Accepted for compatibility; has no effect. Writes made during a slot migration are applied as they arrive,
        /// so there is no buffer to drain.
        cluster_slot_migration_sync_buffer_drain_timeout: Number =
            Row::number("cluster-slot-migration-sync-buffer-drain-timeout", 60_000, 0, LONG)
            .unit(Unit::Millis).hidden();
        /// Accepted for compatibility; has no effect. Use `cluster-slot-migration-log-max-len` to limit the number of
        /// finished slot migrations that are listed.
        cluster_slot_migration_max_archived_tasks: Number =
            Row::number("cluster-slot-migration-max-archived-tasks", 32, 1, INT).hidden();
        /// Accepted for compatibility; has no effect. Redoubt reports no memory histograms by key type.
        key_memory_histograms: Flag = Row::flag("key-memory-histograms", false);
        /// Accepted for compatibility; has no effect. SCAN and RANDOMKEY never return expired keys, even in a
        /// transaction or script.
        lazyexpire_nested_arbitrary_keys: Flag =
            Row::flag("lazyexpire-nested-arbitrary-keys", true).hidden();
        /// Number of consecutive indexes per slice of a new array. Must be a power of two.
        array_slice_size: Number = Row::number("array-slice-size", 4096, 256, 65536)
            .translated(crate::plain::newer::array_slice_size);
        /// A dense array slice becomes sparse when it shrinks to this many elements, and to fewer than
        /// `array-sparse-kmax`.
        array_sparse_kmin: Number = Row::number("array-sparse-kmin", 5, 0, 256);
        /// A sparse array slice becomes dense when it exceeds this many elements. 0 makes all slices dense.
        array_sparse_kmax: Number = Row::number("array-sparse-kmax", 10, 0, 256);
        /// Accepted for compatibility; has no effect. Each hash stores its own field names.
        hash_min_template_entries: Number =
            Row::number("hash-min-template-entries", 0, 0, LONG).hidden();
        /// Accepted for compatibility; has no effect. Each hash stores its own field names.
        hash_max_template_entries: Number =
            Row::number("hash-max-template-entries", 0, 0, LONG).hidden();
        /// Accepted for compatibility; has no effect. Each hash stores its own field names.
        hash_rdb_load_min_template_entries: Number =
            Row::number("hash-rdb-load-min-template-entries", 0, 0, LONG).hidden();
        /// Accepted for compatibility; has no effect. Each hash stores its own field names.
        hash_rdb_load_max_template_entries: Number =
            Row::number("hash-rdb-load-max-template-entries", 0, 0, LONG).hidden();
        /// Accepted for compatibility; has no effect. Each hash stores its own field names.
        hash_rdb_load_template_disassembly_threshold: Number =
            Row::number("hash-rdb-load-template-disassembly-threshold", 0, 0, LONG).hidden();
        /// Accepted for compatibility; has no effect. Use `redoubt backup` instead of the BACKUP command.
        backupdirname: Text = Row::text("backupdirname", "backupdir").immutable().hidden();
        /// Accepted for compatibility; has no effect. Use `redoubt backup` instead of the BACKUP command.
        backup_sealed_ttl: Number =
            Row::number("backup-sealed-ttl", 0, 0, LONG).unit(Unit::Seconds).hidden();
        /// RDB file or AOF to load at startup instead of the files in `dir`.
        preload_file: Text =
            Row::text("preload-file", "").immutable().hidden().refused(Part::Preload);
        /// Accepted for compatibility; has no effect. Only the links between regions are compressed.
        repl_compression_max_latency: Number =
            Row::number("repl-compression-max-latency", 100, 0, INT).unit(Unit::Millis).hidden();
        /// Names of which the certificate of another server must contain one.
        tls_expected_peer_name: List = Row::list("tls-expected-peer-name", &[], newer::names)
            .hidden().refused(Part::PeerName);
        /// Refuses to run a cluster node without `tls-cluster`, which authenticates the cluster bus.
        cluster_bus_port_protected_mode: Flag =
            Row::flag("cluster-bus-port-protected-mode", false).hidden().acts(&[ClusterBus]);
    } } };
}
