//! Settings of cluster mode.

macro_rules! cluster_settings {
    ($then:ident! { $($before:tt)* }) => { $then! { $($before)* "Cluster" {
        /// Runs as a node of a cluster.
        cluster_enabled: Flag =
            Row::flag("cluster-enabled", false).immutable();
        /// Passes commands for keys of other nodes on to them, so that any client works with any node.
        cluster_forward: Flag = Row::flag("cluster-forward", false).hidden();
        /// The file in which the node keeps the cluster's state.
        cluster_config_file: Text =
            Row::text("cluster-config-file", "nodes.conf").immutable();
        /// The port of the cluster bus; 0 is the port of clients plus 10000.
        cluster_port: Number =
            Row::number("cluster-port", 0, 0, 65535).immutable();
        /// How long a node is unreachable before it counts as failing.
        cluster_node_timeout: Number = Row::number("cluster-node-timeout", 15000, 0, LONG)
            .unit(Unit::Millis);
        /// How often a node pings a random other.
        cluster_ping_interval: Number = Row::number("cluster-ping-interval", 1000, 0, LONG)
            .unit(Unit::Millis).hidden();
        /// How long a forgotten node stays unknown.
        cluster_blacklist_ttl: Number = Row::number("cluster-blacklist-ttl", 60, 0, LONG)
            .unit(Unit::Seconds).hidden();
        /// How old the data of a replica may be for a failover, in node timeouts; 0 is any age.
        cluster_replica_validity_factor: Number =
            Row::number("cluster-replica-validity-factor", 10, 0, INT)
            .aliases(&["cluster-slave-validity-factor"]);
        /// How many replicas a primary keeps when others need one.
        cluster_migration_barrier: Number =
            Row::number("cluster-migration-barrier", 1, 0, INT);
        /// Lets replicas move to primaries without one.
        cluster_allow_replica_migration: Flag =
            Row::flag("cluster-allow-replica-migration", true);
        /// Serves nothing while a slot has no owner.
        cluster_require_full_coverage: Flag =
            Row::flag("cluster-require-full-coverage", true);
        /// Never promotes this replica by itself.
        cluster_replica_no_failover: Flag = Row::flag("cluster-replica-no-failover", false)
            .aliases(&["cluster-slave-no-failover"]);
        /// Answers reads while the cluster is down.
        cluster_allow_reads_when_down: Flag =
            Row::flag("cluster-allow-reads-when-down", false);
        /// Serves sharded channels while the cluster is down.
        cluster_allow_pubsubshard_when_down: Flag =
            Row::flag("cluster-allow-pubsubshard-when-down", true);
        /// How much may wait to be sent to another node; 0 is no limit.
        cluster_link_sendbuf_limit: Number =
            Row::bytes("cluster-link-sendbuf-limit", 0, 0, LONG);
        /// The IP address or host name (at most 45 characters) announced to other nodes and clients.
        cluster_announce_ip: Text =
            Row::text("cluster-announce-ip", "").canon(parse::announced_address);
        /// The address that clients are told who come by IPv4, if it is another.
        cluster_announce_client_ipv4: Text =
            Row::text("cluster-announce-client-ipv4", "").canon(parse::ipv4);
        /// The address that clients are told who come by IPv6, if it is another.
        cluster_announce_client_ipv6: Text =
            Row::text("cluster-announce-client-ipv6", "").canon(parse::ipv6);
        /// The port that other nodes and clients are told; 0 is the port in use.
        cluster_announce_port: Number =
            Row::number("cluster-announce-port", 0, 0, 65535);
        /// The TLS port that other nodes and clients are told; 0 is the port in use.
        cluster_announce_tls_port: Number =
            Row::number("cluster-announce-tls-port", 0, 0, 65535);
        /// The port of the bus that other nodes are told; 0 is the port in use.
        cluster_announce_bus_port: Number =
            Row::number("cluster-announce-bus-port", 0, 0, 65535);
        /// The host name that clients are told.
        cluster_announce_hostname: Text = Row::text("cluster-announce-hostname", "")
            .canon(parse::host_name);
        /// The name of the node in logs.
        cluster_announce_human_nodename: Text =
            Row::text("cluster-announce-human-nodename", "").canon(parse::node_name);
        /// What clients are given as the endpoint of a node.
        cluster_preferred_endpoint_type: Choice<EndpointType> = Row::choice(
            "cluster-preferred-endpoint-type", EndpointType::WORDS, EndpointType::Ip.at(),
        );
        /// Counts the use of each slot.
        cluster_slot_stats_enabled: Flag =
            Row::flag("cluster-slot-stats-enabled", false).translated(newer::slot_statistics);
    } } };
}
