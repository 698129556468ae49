//! Settings of `KeyDB` and Dragonfly, so that their configuration files and command lines load.
//!
//! A name that is equivalent to a Redoubt setting is listed as a `foreign` name of that setting instead.

macro_rules! foreign_settings {
    ($then:ident! { $($before:tt)* }) => { $then! { $($before)* "KeyDB" {
        /// S3 object in which snapshots are stored.
        db_s3_object: Text =
            Row::text("db-s3-object", "").hidden().not_built(Part::ObjectSnapshots);
        /// Pins each thread to a CPU.
        server_thread_affinity: Flag =
            Row::flag("server-thread-affinity", false).hidden().not_built(Part::CpuAffinity);
        /// Number of clients per thread at which another thread is used.
        min_clients_per_thread: Number =
            Row::number("min-clients-per-thread", 20, 1, 400).hidden().not_built(Part::Threads);
        /// Accepted for compatibility; has no effect. Redoubt saves snapshots without forking.
        use_fork: Flag = Row::flag("use-fork", true).hidden();
    } "Dragonfly" {
        /// Schedule for saving snapshots, as a 5-field cron expression in UTC. Applies in addition to `save`. An empty
        /// value disables the schedule.
        snapshot_cron: Text =
            Row::text("snapshot_cron", "").canon(parse::schedule).hidden();
        /// Accepted for compatibility; has no effect. Snapshots are always RDB files, so only `false` is allowed.
        df_snapshot_format: Text =
            Row::text("df_snapshot_format", "").canon(parse::dragonfly_format).hidden();
        /// Evicts keys when memory usage approaches the limit.
        cache_mode: Text = Row::text("cache_mode", "").hidden().not_built(Part::Eviction);
        /// Emulates a cluster on a single node.
        cluster_mode: Text = Row::text("cluster_mode", "").hidden().not_built(Part::Cluster);
        /// Additional port for administration.
        admin_port: Text = Row::text("admin_port", "").hidden().not_built(Part::Http);
        /// Address to listen on for `admin_port`.
        admin_bind: Text = Row::text("admin_bind", "").hidden().not_built(Part::Http);
        /// Serves HTTP on the main port.
        primary_port_http_enabled: Text =
            Row::text("primary_port_http_enabled", "").hidden().not_built(Part::Http);
        /// Enables tiered storage in the directory of this path prefix, like `storage-provider flash`.
        tiered_prefix: Text = Row::text("tiered_prefix", "").immutable().hidden();
        /// Number of threads that only handle connections.
        conn_io_threads: Text =
            Row::text("conn_io_threads", "").hidden().not_built(Part::Threads);
        /// Default flags for scripts.
        default_lua_flags: Text =
            Row::text("default_lua_flags", "").hidden().not_built(Part::Scripting);
    } } };
}
