//! Settings for active-active replication.

macro_rules! regions_settings {
    ($then:ident! { $($before:tt)* }) => { $then! { $($before)* "Active-active replication" {
        /// Name of the region that this server belongs to. A name enables active-active replication. All servers of a
        /// region need the same one.
        region_name: Text =
            Row::text("region-name", "").canon(crate::active_active::name).immutable().hidden();
        /// The other regions, at most 4, each as `name=host:port[,host:port...]`. The addresses are the client ports of
        /// any servers of that region.
        region_peers: List = Row::list("region-peers", &[], crate::active_active::peers)
            .hidden().acts(&[RegionPeers]);
        /// Seconds without progress after which a new primary stops waiting for the writes of the other regions, and
        /// serves data that may be stale. 0 serves clients at once, also during a full sync.
        region_catch_up_timeout: Number =
            Row::number("region-catch-up-timeout", 10, 0, INT).unit(Unit::Seconds).hidden();
        /// Disk space for the writes that another region has not received. Beyond it, or beyond a quarter of the free space,
        /// that region gets a full sync. 0 limits the backlog to its part in memory.
        region_backlog_size: Number = Row::bytes("region-backlog-size", 8192 * MB, 0, LONG).hidden();
        /// Sends the messages of `PUBLISH` and `SPUBLISH` to the subscribers in the other regions too.
        region_pubsub: Flag = Row::flag("region-pubsub", false).hidden();
        /// Replicates function libraries, search index definitions, aliases and dictionaries to the other regions that have
        /// this setting. All servers of a region need the same value.
        region_definitions: Flag = Row::flag("region-definitions", false).hidden();
        /// Logs the key of every write that is discarded because of a concurrent write in another region.
        region_log_conflicts: Flag = Row::flag("region-log-conflicts", false).hidden();
        /// Makes this server a region of its own, as in `KeyDB`. `replicaof` then names another region instead of a
        /// primary, and both accept writes.
        active_replica: Flag = Row::flag("active-replica", false).immutable().hidden();
        /// With `active-replica`, replicates with all servers that any `replicaof` connects to this one, as in a ring.
        /// With `no`, two servers replicate only if each lists the other.
        active_replica_discovery: Flag = Row::flag("active-replica-discovery", true).hidden();
        /// With `active-replica` and no `replicaof`, refuses the servers that list this one. `REPLICAOF NO ONE` sets it,
        /// and `REPLICAOF host port` clears it.
        active_replica_detached: Flag = Row::flag("active-replica-detached", false).hidden();
        /// With `active-replica` and `replicaof`, makes `INFO` report `role:active-replica` as `KeyDB` does, once the
        /// server has caught up. `ROLE` and `HELLO` still report `master`.
        active_replica_info_role: Flag = Row::flag("active-replica-info-role", false).hidden();
        /// With `active-replica`, makes each `replicaof` add a region instead of replacing the previous one.
        multi_master: Flag = Row::flag("multi-master", false).hidden();
        /// Accepted for compatibility; has no effect. A server forwards each write at most once to each region.
        multi_master_no_forward: Flag = Row::flag("multi-master-no-forward", false).hidden();
        /// For tests: milliseconds that are added to this server's clock.
        debug_clock_offset: Number =
            Row::number("debug-clock-offset", 0, 0, INT).unit(Unit::Millis).immutable().hidden();
    } } };
}
