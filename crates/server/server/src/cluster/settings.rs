//! Converts the server's settings to those of the cluster state machine.

use ::cluster::{Announced, BUS_PORT_DISTANCE, EndpointKind};
use base::Millis;
use conf::{EndpointType, Number, Settings};

/// Returns the first port that is set.
fn first(ports: &[&Number]) -> u16 {
    let ports = ports.iter().filter_map(|port| u16::try_from(port.get()).ok());
    ports.into_iter().find(|&port| port > 0).unwrap_or(0)
}

/// Returns the bus port, or `None` if it would be out of range.
pub(super) fn bus_port(settings: &Settings) -> Option<u16> {
    match first(&[&settings.cluster_port]) {
        0 => own_port(settings).checked_add(BUS_PORT_DISTANCE),
        port => Some(port),
    }
}

/// Returns the port from which the bus port is derived.
fn own_port(settings: &Settings) -> u16 {
    if settings.tls_cluster.get() {
        first(&[&settings.tls_port, &settings.port])
    } else {
        first(&[&settings.port, &settings.tls_port])
    }
}

/// Returns the validity factor of the state machine. Only with the factor 0 does a replica that has never synced start a
/// failover, so `if-empty` replaces 0 by a factor that accepts data of any age.
fn validity_factor(settings: &Settings) -> u64 {
    let needs_sync = settings.cluster_replica_no_failover.get() == conf::NoFailover::IfEmpty;
    match settings.cluster_replica_validity_factor.get().unsigned_abs() {
        0 if needs_sync => u64::MAX,
        factor => factor,
    }
}

/// Returns the settings of the state machine.
pub(super) fn of_machine(settings: &Settings) -> ::cluster::Settings {
    let millis = |number: &Number| Millis(number.get().unsigned_abs());
    let count = |number: &Number| usize::try_from(number.get()).unwrap_or(0);
    let plain = first(&[&settings.cluster_announce_port, &settings.port]);
    let encrypted = first(&[&settings.cluster_announce_tls_port, &settings.tls_port]);
    let is_encrypted = settings.tls_cluster.get();
    let (port, other_port) =
        if is_encrypted || plain == 0 { (encrypted, plain) } else { (plain, encrypted) };
    let bus_port = match first(&[&settings.cluster_announce_bus_port]) {
        0 => bus_port(settings).unwrap_or(0),
        port => port,
    };
    ::cluster::Settings {
        node_timeout: millis(&settings.cluster_node_timeout),
        fast_failover: settings.cluster_fast_failover.get(),
        ping_interval: millis(&settings.cluster_ping_interval),
        blacklist_ttl: Millis(settings.cluster_blacklist_ttl.get().unsigned_abs() * 1_000),
        manual_failover_timeout: millis(&settings.cluster_manual_failover_timeout),
        validity_factor: validity_factor(settings),
        replica_ping_period: Millis(settings.repl_ping_replica_period.get().unsigned_abs() * 1_000),
        no_failover: settings.cluster_replica_no_failover.get() == conf::NoFailover::Yes,
        migration_barrier: count(&settings.cluster_migration_barrier),
        replicas_may_move: settings.cluster_allow_replica_migration.get(),
        is_regional: false,
        needs_all_slots: settings.cluster_require_full_coverage.get(),
        link_bytes_max: count(&settings.cluster_link_sendbuf_limit),
        transfers_known_max: count(&settings.cluster_slot_migration_log_max_len),
        gossip_percent: count(&settings.cluster_message_gossip_perc),
        has_databases: settings.cluster_databases.get() > 1,
        initial_databases: u32::try_from(settings.cluster_initial_databases.get()).unwrap_or(1),
        // The setting has been validated.
        initial_rules: placement::Rules::from_arguments(
            &settings.cluster_initial_placement_rules.get(),
        )
        .unwrap_or_default(),
        endpoint: match settings.cluster_preferred_endpoint_type.get() {
            EndpointType::Ip => EndpointKind::Ip,
            EndpointType::Hostname => EndpointKind::HostName,
            EndpointType::UnknownEndpoint => EndpointKind::Unknown,
        },
        is_encrypted,
        replication_uses_tls: settings.tls_replication.get(),
        announced: Announced {
            ip: settings.cluster_announce_ip.string(),
            port,
            other_port,
            bus_port,
            host_name: settings.cluster_announce_hostname.string(),
            human_name: settings.cluster_announce_human_nodename.string(),
            zone: settings.availability_zone.string(),
            client_ips: [
                settings.cluster_announce_client_ipv4.string(),
                settings.cluster_announce_client_ipv6.string(),
            ],
            client_ports: [
                first(&[&settings.cluster_announce_client_port]),
                first(&[&settings.cluster_announce_client_tls_port]),
            ],
        },
    }
}
