//! Settings that Valkey has had since 8.1 and that stand nowhere else, so that its files load.

macro_rules! valkey_settings {
    ($then:ident! { $($before:tt)* }) => { $then! { $($before)* "Valkey" {
        /// Whether snapshots of unknown versions are tried. What can be read is loaded, whatever version it
        /// names, so that this changes nothing.
        rdb_version_check: Choice<RdbVersionCheck> = Row::choice(
            "rdb-version-check", RdbVersionCheck::WORDS, RdbVersionCheck::Strict.at(),
        ).hidden();
        /// Expires and evicts nothing while another program writes data that it imports.
        import_mode: Flag = Row::flag("import-mode", false).hidden().refused(Part::ImportMode);
        /// From what the hash of keys is drawn, so that servers with one seed scan in one order.
        hash_seed: Text =
            Row::text("hash-seed", "").immutable().hidden().not_built(Part::ScanOrder);
        /// How long one step of moving may take. Nobody waits for a step, so that this changes nothing.
        active_defrag_cycle_us: Number =
            Row::number("active-defrag-cycle-us", 500, 0, 100_000).unit(Unit::Micros).hidden();
        /// Prevents idle I/O threads from sleeping. Event loops always wait for their sockets, so this changes nothing.
        io_threads_always_active: Flag = Row::flag("io-threads-always-active", false).hidden();
        /// Loops above which large replies are not copied.
        min_io_threads_avoid_copy_reply: Number =
            Row::number("min-io-threads-avoid-copy-reply", 7, 0, INT)
            .hidden().not_built(Part::Threads);
        /// Size above which a string is not copied into its reply.
        min_string_size_avoid_copy_reply: Number =
            Row::number("min-string-size-avoid-copy-reply", 16384, 0, INT)
            .hidden().not_built(Part::Threads);
        /// The same with several loops.
        min_string_size_avoid_copy_reply_threaded: Number =
            Row::number("min-string-size-avoid-copy-reply-threaded", 65536, 0, INT)
            .hidden().not_built(Part::Threads);
        /// Takes connections over several paths at once (MPTCP).
        mptcp: Flag = Row::flag("mptcp", false).immutable().hidden().not_built(Part::Sockets);
        /// Follows the primary over several paths at once.
        repl_mptcp: Flag =
            Row::flag("repl-mptcp", false).immutable().hidden().not_built(Part::Sockets);
        /// Addresses to listen on for RDMA.
        rdma_bind: List =
            Row::list("rdma-bind", &[], parse::bind_addresses).hidden().not_built(Part::Rdma);
        /// The port for RDMA; 0 closes it.
        rdma_port: Number =
            Row::number("rdma-port", 0, 0, 65535).hidden().not_built(Part::Rdma);
        /// The buffer that each RDMA connection receives into.
        rdma_rx_size: Number = Row::bytes("rdma-rx-size", MB, 64 * KB, 16 * MB)
            .immutable().hidden().not_built(Part::Rdma);
        /// The interrupt that RDMA completions raise; -1 is any.
        rdma_completion_vector: Number = Row::number("rdma-completion-vector", -1, -1, 1024)
            .foreign(&["rdma-comp-vector"]).immutable().hidden().not_built(Part::Rdma);
        /// How many databases a node of a cluster has. Either all nodes have one, or all have more.
        cluster_databases: Number =
            Row::number("cluster-databases", 1, 1, 1 << 30).immutable().hidden();
        /// How long a failover by hand may take.
        cluster_manual_failover_timeout: Number =
            Row::number("cluster-manual-failover-timeout", 5000, 1, INT)
            .unit(Unit::Millis).hidden();
        /// What a node does that cannot save what it knows of the cluster. Ours serves on and promises nothing, so that this changes nothing.
        cluster_config_save_behavior: Choice<ConfigSaveBehavior> = Row::choice(
            "cluster-config-save-behavior", ConfigSaveBehavior::WORDS, ConfigSaveBehavior::Sync.at(),
        ).hidden();
        /// The port that clients are told; 0 is the port in use.
        cluster_announce_client_port: Number =
            Row::number("cluster-announce-client-port", 0, 0, 65535).hidden();
        /// The TLS port that clients are told; 0 is the port in use.
        cluster_announce_client_tls_port: Number =
            Row::number("cluster-announce-client-tls-port", 0, 0, 65535).hidden();
        /// How many other nodes a message tells of, in percent.
        cluster_message_gossip_perc: Number =
            Row::number("cluster-message-gossip-perc", 10, 1, 100)
            .unit(Unit::Percent).hidden();
        /// How many moves of slots are remembered.
        cluster_slot_migration_log_max_len: Number =
            Row::number("cluster-slot-migration-log-max-len", 1000, 0, LONG).hidden();
        /// What may be left to be sent when a moving slot changes hands. Ours adapts that by itself, so that this changes nothing.
        slot_migration_max_failover_repl_bytes: Number =
            Row::bytes("slot-migration-max-failover-repl-bytes", 0, -1, LONG).hidden();
        /// The field of a client's certificate that names its user.
        tls_auth_clients_user: Choice<TlsClientUser> = Row::choice(
            "tls-auth-clients-user", TlsClientUser::WORDS, TlsClientUser::Off.at(),
        ).hidden();
        /// How often it is looked whether certificates and keys have changed; 0 never.
        tls_auto_reload_interval: Number = Row::number("tls-auto-reload-interval", 2, 0, INT)
            .unit(Unit::Seconds).hidden();
        /// A second certificate, of another kind of key.
        tls_alt_cert_file: Text =
            Row::text("tls-alt-cert-file", "").hidden().not_built(Part::SecondCertificate);
        /// The key of that certificate.
        tls_alt_key_file: Text =
            Row::text("tls-alt-key-file", "").hidden().not_built(Part::SecondCertificate);
        /// The password of that key.
        tls_alt_key_file_pass: Text =
            Row::text("tls-alt-key-file-pass", "").sensitive().hidden()
            .not_built(Part::SecondCertificate);
    } } };
}
