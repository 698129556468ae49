//! Settings that Redis has had since 8.0 and that stand nowhere else, so that its files load.

macro_rules! redis8_settings {
    ($then:ident! { $($before:tt)* }) => { $then! { $($before)* "Redis 8" {
        /// Redis's own way of a full synchronization over two connections. Ours is Valkey's, which
        /// `dual-channel-replication-enabled` turns on, so that this changes nothing.
        repl_rdb_channel: Flag = Row::flag("repl-rdb-channel", false).hidden();
        /// How much of the stream a replica keeps while it copies over two connections; 0 is the hard limit of
        /// `client-output-buffer-limit replica`.
        replica_full_sync_buffer_limit: Number =
            Row::bytes("replica-full-sync-buffer-limit", 0, 0, LONG).hidden();
        /// Requests of a connection that are looked at before they run. Ours adapts that by itself, so that this changes nothing.
        lookahead: Number = Row::number("lookahead", 16, 1, INT).hidden();
        /// Bytes at the end of an append-only file that may be damaged and are cut off.
        aof_load_corrupt_tail_max_size: Number =
            Row::bytes("aof-load-corrupt-tail-max-size", 0, 0, LONG).hidden().not_built(Part::Repair);
        /// How long a stream remembers what its producers have sent.
        stream_idmp_duration: Number = Row::number("stream-idmp-duration", 100, 1, 86400)
            .unit(Unit::Seconds).hidden().not_built(Part::Idempotence);
        /// How much of it a stream remembers for each producer.
        stream_idmp_maxsize: Number = Row::number("stream-idmp-maxsize", 100, 1, 10_000)
            .hidden().not_built(Part::Idempotence);
        /// The share of the operations that a cluster would refuse which `cluster_incompatible_ops` in INFO counts, on a server that is in none.
        cluster_compatibility_sample_ratio: Number =
            Row::number("cluster-compatibility-sample-ratio", 0, 0, 100)
            .unit(Unit::Percent).hidden();
        /// How far behind a moving slot may be when writes to it are paused. Ours adapts that by itself, so that this changes nothing.
        cluster_slot_migration_handoff_max_lag_bytes: Number =
            Row::bytes("cluster-slot-migration-handoff-max-lag-bytes", MB, 0, LONG).hidden();
        /// How long clients of moving slots may have to wait before the move is given up.
        cluster_slot_migration_write_pause_timeout: Number =
            Row::number("cluster-slot-migration-write-pause-timeout", 10_000, 0, LONG)
            .unit(Unit::Millis).hidden();
        /// How long what came meanwhile may take to be applied. Ours is applied as it comes, so that this changes nothing.
        cluster_slot_migration_sync_buffer_drain_timeout: Number =
            Row::number("cluster-slot-migration-sync-buffer-drain-timeout", 60_000, 0, LONG)
            .unit(Unit::Millis).hidden();
        /// Number of finished slot migrations that Redis lists. Redoubt uses `cluster-slot-migration-log-max-len`, so this changes nothing.
        cluster_slot_migration_max_archived_tasks: Number =
            Row::number("cluster-slot-migration-max-archived-tasks", 32, 1, INT).hidden();
        /// Tracks memory histograms by key type. Redoubt reports none, so this changes nothing.
        key_memory_histograms: Flag = Row::flag("key-memory-histograms", false).hidden();
        /// Lets SCAN and RANDOMKEY in a transaction or script delete expired keys. Expired keys are never returned, so this changes nothing.
        lazyexpire_nested_arbitrary_keys: Flag =
            Row::flag("lazyexpire-nested-arbitrary-keys", true).hidden();
        /// Number of elements in a slice of an array. Arrays are opaque values, so this changes nothing.
        array_slice_size: Number = Row::number("array-slice-size", 4096, 256, 65536).hidden();
        /// Element count at which a dense array slice becomes sparse. Arrays are opaque values, so this changes nothing.
        array_sparse_kmin: Number = Row::number("array-sparse-kmin", 5, 0, 256).hidden();
        /// Element count at which a sparse array slice becomes dense. Arrays are opaque values, so this changes nothing.
        array_sparse_kmax: Number = Row::number("array-sparse-kmax", 10, 0, 256).hidden();
        /// Runs vector set commands on the main thread. Vector sets are opaque values, so this changes nothing.
        vset_force_single_threaded_execution: Flag =
            Row::flag("vset-force-single-threaded-execution", false).hidden();
    } } };
}
