//! Settings added in Valkey 8.1 or later that belong to no other section, so that Valkey configuration files load.

macro_rules! valkey_settings {
    ($then:ident! { $($before:tt)* }) => { $then! { $($before)* "Valkey" {
        /// Accepted for compatibility; has no effect. Any snapshot whose contents are readable is loaded, regardless of
        /// its RDB version.
        rdb_version_check: Choice<RdbVersionCheck> = Row::choice(
            "rdb-version-check", RdbVersionCheck::KEYWORDS, RdbVersionCheck::Strict.at(),
        ).hidden();
        /// Suspends expiry and eviction on a primary while an external tool imports data. See `CLIENT IMPORT-SOURCE`.
        import_mode: Flag = Row::flag("import-mode", false);
        /// Seed for hashing keys, so that servers with the same seed return keys in the same SCAN order.
        hash_seed: Text =
            Row::text("hash-seed", "").immutable().hidden().not_built(Part::ScanOrder);
        /// Accepted for compatibility; has no effect. Clients do not wait for a defragmentation cycle.
        active_defrag_cycle_us: Number =
            Row::number("active-defrag-cycle-us", 500, 0, 100_000).unit(Unit::Micros).hidden();
        /// Distributes new connections over all event loops, instead of using only as many as the load needs.
        io_threads_always_active: Flag = Row::flag("io-threads-always-active", false).hidden();
        /// Minimum number of I/O threads at which replies are sent without copying.
        min_io_threads_avoid_copy_reply: Number =
            Row::number("min-io-threads-avoid-copy-reply", 7, 0, INT)
            .hidden().not_built(Part::Threads);
        /// Minimum size, in bytes, of a string that is sent without being copied into the reply.
        min_string_size_avoid_copy_reply: Number =
            Row::number("min-string-size-avoid-copy-reply", 16384, 0, INT)
            .hidden().not_built(Part::Threads);
        /// Minimum size, in bytes, of a string that is sent without being copied when there are several I/O threads.
        min_string_size_avoid_copy_reply_threaded: Number =
            Row::number("min-string-size-avoid-copy-reply-threaded", 65536, 0, INT)
            .hidden().not_built(Part::Threads);
        /// Accepts Multipath TCP (MPTCP) connections.
        mptcp: Flag = Row::flag("mptcp", false).immutable().hidden().not_built(Part::Sockets);
        /// Uses Multipath TCP (MPTCP) for the connection to the primary.
        repl_mptcp: Flag =
            Row::flag("repl-mptcp", false).immutable().hidden().not_built(Part::Sockets);
        /// Addresses to listen on for RDMA connections.
        rdma_bind: List =
            Row::list("rdma-bind", &[], parse::bind_addresses).hidden().not_built(Part::Rdma);
        /// Port for RDMA connections. 0 disables the port.
        rdma_port: Number =
            Row::number("rdma-port", 0, 0, 65535).hidden().not_built(Part::Rdma);
        /// Size of the receive buffer of each RDMA connection, in bytes.
        rdma_rx_size: Number = Row::bytes("rdma-rx-size", MB, 64 * KB, 16 * MB)
            .immutable().hidden().not_built(Part::Rdma);
        /// Completion vector (interrupt) for RDMA connections. -1 means any vector.
        rdma_completion_vector: Number = Row::number("rdma-completion-vector", -1, -1, 1024)
            .foreign(&["rdma-comp-vector"]).immutable().hidden().not_built(Part::Rdma);
        /// Number of databases in cluster mode. Either all nodes must use 1, or all nodes must use more than 1. A
        /// member cannot switch between the two, but an empty node with 1 gets `databases` when it joins a cluster with several.
        cluster_databases: Number =
            Row::number("cluster-databases", 1, 1, 1 << 30).immutable().hidden();
        /// Maximum duration of a manual failover, in milliseconds.
        cluster_manual_failover_timeout: Number =
            Row::number("cluster-manual-failover-timeout", 5000, 1, INT)
            .unit(Unit::Millis).hidden();
        /// Accepted for compatibility; has no effect. A node that cannot save its cluster state continues to serve
        /// clients, but makes no commitments to other nodes.
        cluster_config_save_behavior: Choice<ConfigSaveBehavior> = Row::choice(
            "cluster-config-save-behavior", ConfigSaveBehavior::KEYWORDS, ConfigSaveBehavior::Sync.at(),
        ).hidden();
        /// Port announced to clients only. 0 means the port announced to other nodes.
        cluster_announce_client_port: Number =
            Row::number("cluster-announce-client-port", 0, 0, 65535).hidden();
        /// TLS port announced to clients only. 0 means the TLS port announced to other nodes.
        cluster_announce_client_tls_port: Number =
            Row::number("cluster-announce-client-tls-port", 0, 0, 65535).hidden();
        /// Percentage of the known nodes that each gossip message describes.
        cluster_message_gossip_perc: Number =
            Row::number("cluster-message-gossip-perc", 10, 1, 100)
            .unit(Unit::Percent).hidden();
        /// Maximum number of finished slot migrations retained in the migration log.
        cluster_slot_migration_log_max_len: Number =
            Row::number("cluster-slot-migration-log-max-len", 1000, 0, LONG).hidden();
        /// Accepted for compatibility; has no effect. The lag at which ownership of a migrating slot is transferred is
        /// chosen automatically.
        slot_migration_max_failover_repl_bytes: Number =
            Row::bytes("slot-migration-max-failover-repl-bytes", 0, -1, LONG).hidden();
        /// Field of a client certificate that names the ACL user to authenticate as. `off` disables authentication by
        /// certificate.
        tls_auth_clients_user: Choice<TlsClientUser> = Row::choice(
            "tls-auth-clients-user", TlsClientUser::KEYWORDS, TlsClientUser::Off.at(),
        );
        /// Seconds between checks for changed certificate and key files. 0 disables automatic reloading.
        tls_auto_reload_interval: Number = Row::number("tls-auto-reload-interval", 2, 0, INT)
            .unit(Unit::Seconds).hidden();
        /// Path to a second server certificate with a different key type.
        tls_alt_cert_file: Text =
            Row::text("tls-alt-cert-file", "").hidden().not_built(Part::SecondCertificate);
        /// Path to the private key for `tls-alt-cert-file`.
        tls_alt_key_file: Text =
            Row::text("tls-alt-key-file", "").hidden().not_built(Part::SecondCertificate);
        /// Passphrase of `tls-alt-key-file`, if the key is encrypted.
        tls_alt_key_file_pass: Text =
            Row::text("tls-alt-key-file-pass", "").sensitive().hidden()
            .not_built(Part::SecondCertificate);
        /// Accepted for compatibility; has no effect. Redoubt saves snapshots without forking.
        forkless_infrastructure_enabled: Flag =
            Row::flag("forkless-infrastructure-enabled", false).immutable().hidden();
        /// Accepted for compatibility; has no effect. Redoubt saves snapshots without forking.
        forkless_policy: Choice<ForklessPolicy> = Row::choice(
            "forkless-policy", ForklessPolicy::KEYWORDS, ForklessPolicy::RequireFork.at(),
        ).hidden();
        /// Compression that a replica requests when it next connects: `no`; `lz4`, `yes` or `zstd`, which all request LZ4 from
        /// Valkey 9.2; or the zstd level, 1 to 22, of a Redis 8.10 primary. A Redoubt primary does not compress.
        repl_compression: Text =
            Row::text("repl-compression", "no").canon(newer::repl_compression).hidden();
        /// Networks whose clients may use the connections that `maxclients-reserved` reserves.
        priority_subnets: List =
            Row::list("priority-subnets", &[], newer::names).hidden().not_built(Part::Priority);
        /// Number of the `maxclients` connections that are reserved for `priority-subnets`.
        maxclients_reserved: Number =
            Row::number("maxclients-reserved", 0, 0, UINT).hidden().not_built(Part::Priority);
        /// Accepted for compatibility; has no effect. Replication and the cluster bus have their own threads.
        priority_preemptive_poll_interval_us: Number =
            Row::number("priority-preemptive-poll-interval-us", 2000, 0, INT)
            .unit(Unit::Micros).hidden();
        /// Maximum memory of the scripts that EVAL has cached, in bytes or as a percentage of `maxmemory`.
        maxmemory_scripts: Number = Row::bytes("maxmemory-scripts", 0, -100, LONG)
            .unit(Unit::BytesOrPercent).hidden().not_built(Part::Scripting);
        /// Rank of this replica in an automatic failover, among those with the same replication offset.
        cluster_replica_priority: Number =
            Row::number("cluster-replica-priority", 0, 0, UINT).hidden().not_built(Part::Cluster);
        /// Number of hot keys that are tracked continuously. 0 disables the tracking.
        hotkeys_top_k: Number =
            Row::number("hotkeys-top-k", 0, 0, 1000).hidden().not_built(Part::HotKeys);
        /// Accepted for compatibility; has no effect. Use the `SAMPLE` option of `HOTKEYS START`.
        hotkeys_sampling_percentage: Number =
            Row::number("hotkeys-sampling-percentage", 1, 1, 100).unit(Unit::Percent).hidden();
        /// Accepted for compatibility; has no effect. Use the `DURATION` option of `HOTKEYS START`.
        hotkeys_window_seconds: Number =
            Row::number("hotkeys-window-seconds", 1, 1, 300).unit(Unit::Seconds).hidden();
    } } };
}
