//! Settings for cluster mode.

macro_rules! cluster_settings {
    ($then:ident! { $($before:tt)* }) => { $then! { $($before)* "Cluster" {
        /// Runs the server as a cluster node.
        cluster_enabled: Flag =
            Row::flag("cluster-enabled", false).immutable();
        /// Forwards commands for keys on other nodes to those nodes, so that clients without cluster support can use
        /// any node.
        cluster_forward: Flag = Row::flag("cluster-forward", false).hidden();
        /// Number of databases of a node that has no `cluster-config-file` yet, if `cluster-databases` is 1. The node retains it,
        /// unless it joins a cluster with one database.
        cluster_initial_databases: Number = Row::number("cluster-initial-databases", 1, 1, 1 << 16).immutable().hidden();
        /// Placement rules and presets of a node that has no `cluster-config-file` yet. A node that joins a cluster takes the
        /// rules of that cluster instead.
        cluster_initial_placement_rules: List =
            Row::list("cluster-initial-placement-rules", &[], parse::placement_rules).immutable().hidden();
        /// Lets Redis 8 nodes import slots from this node with the cluster's internal secret, without a password.
        cluster_allow_internal_auth: Flag = Row::flag("cluster-allow-internal-auth", false).hidden();
        /// File in which the node stores the cluster state.
        cluster_config_file: Text =
            Row::text("cluster-config-file", "nodes.conf").immutable();
        /// TCP port of the cluster bus. 0 means the client port plus 10000 (`tls-port` plus 10000 with `tls-cluster`).
        cluster_port: Number =
            Row::number("cluster-port", 0, 0, 65535).immutable();
        /// Milliseconds for which a node must be unreachable before it is considered failing.
        cluster_node_timeout: Number = Row::number("cluster-node-timeout", 15000, 0, LONG)
            .unit(Unit::Millis);
        /// Reports a primary as failing as soon as its process has exited, without waiting for `cluster-node-timeout`.
        /// Takes effect if it is enabled on a majority of the primaries and on the replica.
        cluster_fast_failover: Flag = Row::flag("cluster-fast-failover", false).hidden();
        /// Milliseconds between pings to a randomly chosen node.
        cluster_ping_interval: Number = Row::number("cluster-ping-interval", 1000, 0, LONG)
            .unit(Unit::Millis).hidden();
        /// Seconds for which a node removed with CLUSTER FORGET is not added back through gossip.
        cluster_blacklist_ttl: Number = Row::number("cluster-blacklist-ttl", 60, 0, LONG)
            .unit(Unit::Seconds).hidden();
        /// Maximum age of a replica's data for an automatic failover, as a multiple of `cluster-node-timeout`, plus
        /// `repl-ping-replica-period`. 0 allows any age.
        cluster_replica_validity_factor: Number =
            Row::number("cluster-replica-validity-factor", 10, 0, INT)
            .aliases(&["cluster-slave-validity-factor"]);
        /// Minimum number of replicas that a primary must retain for one of its other replicas to migrate to a primary
        /// without replicas.
        cluster_migration_barrier: Number =
            Row::number("cluster-migration-barrier", 1, 0, INT);
        /// Allows replicas to migrate automatically to primaries without replicas.
        cluster_allow_replica_migration: Flag =
            Row::flag("cluster-allow-replica-migration", true);
        /// Marks the entire cluster as down while any slot is not served.
        cluster_require_full_coverage: Flag =
            Row::flag("cluster-require-full-coverage", true);
        /// Prevents automatic failover to this replica. Manual failover is still possible. `if-empty` prevents it
        /// until the replica has synced, even with `cluster-replica-validity-factor 0`.
        cluster_replica_no_failover: Choice<NoFailover> =
            Row::choice("cluster-replica-no-failover", NoFailover::KEYWORDS, NoFailover::No.at())
            .aliases(&["cluster-slave-no-failover"]);
        /// Serves read commands while the cluster is down.
        cluster_allow_reads_when_down: Flag =
            Row::flag("cluster-allow-reads-when-down", false);
        /// Serves sharded Pub/Sub channels while the cluster is down.
        cluster_allow_pubsubshard_when_down: Flag =
            Row::flag("cluster-allow-pubsubshard-when-down", true);
        /// Maximum bytes queued on a cluster bus link to another node. 0 means no limit.
        cluster_link_sendbuf_limit: Number =
            Row::bytes("cluster-link-sendbuf-limit", 0, 0, LONG);
        /// IP address or host name (at most 45 characters) announced to other nodes and clients.
        cluster_announce_ip: Text =
            Row::text("cluster-announce-ip", "").canon(parse::announced_address);
        /// Address announced to clients that connect over IPv4. If empty, the node's address is used.
        cluster_announce_client_ipv4: Text =
            Row::text("cluster-announce-client-ipv4", "").canon(parse::ipv4);
        /// Address announced to clients that connect over IPv6. If empty, the node's address is used.
        cluster_announce_client_ipv6: Text =
            Row::text("cluster-announce-client-ipv6", "").canon(parse::ipv6);
        /// Client port announced to other nodes and clients. 0 means `port`.
        cluster_announce_port: Number =
            Row::number("cluster-announce-port", 0, 0, 65535);
        /// TLS port announced to other nodes and clients. 0 means `tls-port`.
        cluster_announce_tls_port: Number =
            Row::number("cluster-announce-tls-port", 0, 0, 65535);
        /// Cluster bus port announced to other nodes. 0 means the port that the bus listens on.
        cluster_announce_bus_port: Number =
            Row::number("cluster-announce-bus-port", 0, 0, 65535);
        /// Host name announced to clients. See `cluster-preferred-endpoint-type`.
        cluster_announce_hostname: Text = Row::text("cluster-announce-hostname", "")
            .canon(parse::host_name);
        /// Human-readable name of the node, for log messages.
        cluster_announce_human_nodename: Text =
            Row::text("cluster-announce-human-nodename", "").canon(parse::node_name);
        /// Type of endpoint that clients receive in redirections and cluster topology replies.
        cluster_preferred_endpoint_type: Choice<EndpointType> = Row::choice(
            "cluster-preferred-endpoint-type", EndpointType::KEYWORDS, EndpointType::Ip.at(),
        );
        /// Collects per-slot usage statistics for CLUSTER SLOT-STATS.
        cluster_slot_stats_enabled: Flag =
            Row::flag("cluster-slot-stats-enabled", false).translated(newer::slot_statistics);
    } } };
}
