//! Settings for replication.

macro_rules! replication_settings {
    ($then:ident! { $($before:tt)* }) => { $then! { $($before)* "Replication" {
        /// Host and port of the primary to replicate from. Use the REPLICAOF command to change it at run time.
        replicaof: Address =
            Row::new("replicaof", Kind::Address).aliases(&["slaveof"]).immutable();
        /// Password for authenticating with the primary.
        masterauth: Text = Row::text("masterauth", "").foreign(&["primaryauth"]).sensitive();
        /// ACL username for authenticating with the primary. If empty, the default user is used.
        masteruser: Text = Row::text("masteruser", "").foreign(&["primaryuser"]).sensitive();
        /// Makes a new server passive: its shard replicates from the region with these servers, as comma-separated
        /// HOST:PORT. Ignored once `redoubt.region` exists in `dir`; use `redoubt region` from then on.
        standby_of: Text = Row::text("standby-of", "").hidden().immutable();
        /// Password for authenticating with servers of other regions. If empty, `masteruser` and
        /// `masterauth` are used.
        region_auth: Text = Row::text("region-auth", "").hidden().sensitive();
        /// ACL username for `region-auth`. If empty, the default user is used.
        region_user: Text = Row::text("region-user", "").hidden().sensitive();
        /// Lets a replica serve possibly stale data while the link to its primary is down or a sync is in progress.
        replica_serve_stale_data: Flag =
            Row::flag("replica-serve-stale-data", true).aliases(&["slave-serve-stale-data"]);
        /// Makes a replica reject writes.
        replica_read_only: Flag =
            Row::flag("replica-read-only", true).aliases(&["slave-read-only"]);
        /// Makes a primary reject writes to keys with `LOADING`, except those of clients with `CLIENT IMPORT-SOURCE ON`.
        /// `redoubt migrate` sets it until the cutover.
        import_exclusive: Flag = Row::flag("import-exclusive", false).hidden().acts(&[Gates]);
        /// Makes a replica forward writes to its primary instead of rejecting them.
        replica_forward: Flag = Row::flag("replica-forward", false).hidden().acts(&[Gates]);
        /// With `replica-forward`, disconnects a client whose write cannot be forwarded instead of replying `READONLY`.
        /// `MOVING` notifications then contain no address.
        replica_forward_disconnect: Flag = Row::flag("replica-forward-disconnect", false).hidden();
        /// Priority of this replica in a Sentinel failover. Lower values are preferred. A replica with priority 0 is
        /// never promoted.
        replica_priority: Number =
            Row::number("replica-priority", 100, 0, INT).aliases(&["slave-priority"]);
        /// Milliseconds for which the disk of a primary must be stalled, failing or far slower than that of a replica
        /// before the primary gives up its role. 0 disables this.
        disk_failover_timeout: Number = Row::number("disk-failover-timeout", 5000, 0, INT).hidden();
        /// Milliseconds for which a command or script may keep a primary from serving its other clients. The primary then
        /// fails its health checks, and is replaced.
        hang_timeout: Number = Row::number("hang-timeout", 10_000, 500, INT).unit(Unit::Millis).hidden();
        /// Allows `REPLICAOF NO ONE` on a replica that failed to apply a command from its primary, although later writes are missing.
        replica_allow_incomplete_promotion: Flag =
            Row::flag("replica-allow-incomplete-promotion", false).hidden();
        /// Address that this replica announces to its primary and to sentinels. If empty, the address of its connection
        /// is used.
        replica_announce_ip: Text =
            Row::text("replica-announce-ip", "").aliases(&["slave-announce-ip"]);
        /// Port that this replica announces to its primary and to sentinels. 0 means the port that it listens on.
        replica_announce_port: Number =
            Row::number("replica-announce-port", 0, 0, 65535).aliases(&["slave-announce-port"]);
        /// Includes this replica in the replica lists that sentinels return to clients.
        replica_announced: Flag = Row::flag("replica-announced", true);
        /// Accepted for compatibility; has no effect. After a full sync, the old dataset is always freed in the
        /// background once the new one is complete.
        replica_lazy_flush: Flag =
            Row::flag("replica-lazy-flush", false).aliases(&["slave-lazy-flush"]);
        /// Accepted for compatibility; has no effect. A replica always continues to replicate when disk writes fail.
        replica_ignore_disk_write_errors: Flag =
            Row::flag("replica-ignore-disk-write-errors", false);
        /// Size of the in-memory replication backlog, in bytes. The backlog lets a replica that reconnects resume with
        /// a partial sync.
        repl_backlog_size: Number = Row::bytes("repl-backlog-size", MB, 1, LONG).acts(&[Backlog]);
        /// Size of the on-disk extension of the replication backlog, in bytes, for replicas that are further behind
        /// than `repl-backlog-size`. 0 disables it.
        repl_backlog_disk_size: Number =
            Row::bytes("repl-backlog-disk-size", 0, 0, LONG).hidden();
        /// Maximum bytes of the replication stream buffered on disk for connected replicas that lag. 0 disables
        /// spilling to disk.
        repl_spill_size: Number = Row::bytes("repl-spill-size", 8192 * MB, 0, LONG).hidden();
        /// Throttles writes when a replica reads too slowly, before it exceeds its output buffer limit.
        repl_throttle_writes: Flag =
            Row::flag("repl-throttle-writes", false).foreign(&["repl-throttling-enabled"]).hidden();
        /// Seconds without connected replicas after which the replication backlog is freed. 0 means never.
        repl_backlog_ttl: Number =
            Row::number("repl-backlog-ttl", 3600, 0, LONG).unit(Unit::Seconds);
        /// Seconds after which an unresponsive replication link is closed.
        repl_timeout: Number = Row::number("repl-timeout", 60, 1, INT).unit(Unit::Seconds);
        /// Seconds between the PING commands that a primary sends to its replicas.
        repl_ping_replica_period: Number = Row::number("repl-ping-replica-period", 10, 1, INT)
            .aliases(&["repl-ping-slave-period"]).unit(Unit::Seconds);
        /// Delays a full sync by `repl-diskless-sync-delay` and streams it with an EOF marker. With `no`, a full sync
        /// starts immediately, sends the snapshot's length first, and cannot use a dual channel.
        repl_diskless_sync: Flag = Row::flag("repl-diskless-sync", true);
        /// Seconds that the primary delays a diskless full sync, so that more replicas can share it. 0 starts it
        /// immediately.
        repl_diskless_sync_delay: Number =
            Row::number("repl-diskless-sync-delay", 5, 0, INT).unit(Unit::Seconds);
        /// Number of waiting replicas at which a diskless full sync starts before `repl-diskless-sync-delay` has
        /// passed. 0 always waits for the full delay.
        repl_diskless_sync_max_replicas: Number =
            Row::number("repl-diskless-sync-max-replicas", 0, 0, INT);
        /// With `swapdb`, a replica serves its old dataset during a full sync even if both datasets together exceed
        /// `maxmemory`. With any other value, it then receives the snapshot into a file, and drops the old dataset before it loads that.
        repl_diskless_load: Choice<DisklessLoad> =
            Row::choice("repl-diskless-load", DisklessLoad::KEYWORDS, DisklessLoad::Disabled.at());
        /// Disables `TCP_NODELAY` on connections to replicas, which lets the kernel delay and combine small packets.
        repl_disable_tcp_nodelay: Flag = Row::flag("repl-disable-tcp-nodelay", false);
        /// Minimum number of replicas within `min-replicas-max-lag` that a primary requires to accept writes. 0
        /// disables the check.
        min_replicas_to_write: Number =
            Row::number("min-replicas-to-write", 0, 0, INT).aliases(&["min-slaves-to-write"])
            .acts(&[Gates]);
        /// Maximum seconds since a replica's last acknowledgment for it to count toward `min-replicas-to-write`. 0
        /// disables the check.
        min_replicas_max_lag: Number = Row::number("min-replicas-max-lag", 10, 0, INT)
            .aliases(&["min-slaves-max-lag"]).unit(Unit::Seconds).acts(&[Gates]);
        /// Accepted for compatibility; has no effect. If a replicated command fails, the replica always requests a full
        /// sync.
        propagation_error_behavior: Choice<PropagationErrorBehavior> = Row::choice(
            "propagation-error-behavior",
            PropagationErrorBehavior::KEYWORDS,
            PropagationErrorBehavior::Ignore.at(),
        );
        /// Transfers the snapshot of a full sync over a separate connection, as both primary and replica. Writes made
        /// during the sync are then buffered on the replica instead of the primary.
        dual_channel_replication_enabled: Flag =
            Row::flag("dual-channel-replication-enabled", false);
        /// For tests: multiplies the periods for which the old primary serves its clients after a switchover, and for which
        /// a forwarded reply waits for replication.
        debug_switchover_scale: Number = Row::number("debug-switchover-scale", 1, 1, 10_000).hidden();
    } } };
}
