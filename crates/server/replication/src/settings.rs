//! Converts the server's settings to those of the replication state machines.

use base::Millis;
use conf::{ClassLimit, Settings};
use engine::Node;
use net::peer::Login;
use psync::Compression;
use psync::primary::{MAIN_WAIT_MAX, PrimarySettings};
use psync::replica::{ActivePassiveRole, ReplicaSettings};
use std::sync::atomic::Ordering;

/// Maximum concurrent snapshot scans for full syncs. Saves and other scans need the remaining capacity.
const SCANS_MAX: usize = 2;

fn seconds(value: i64) -> Millis {
    Millis(value.unsigned_abs().saturating_mul(1000))
}

/// Returns the size of the replication backlog, in bytes.
pub(super) fn backlog_bytes(node: &Node) -> u64 {
    node.settings().repl_backlog_size.get().unsigned_abs()
}

/// Returns the output limits of replicas. As in Redis, the hard limit in bytes is never below the backlog size.
pub(super) fn limits(node: &Node) -> (u64, ClassLimit) {
    let limits = node.settings().client_output_buffer_limit.get()[1];
    let hard = match limits.hard_bytes {
        0 => u64::MAX,
        hard => hard.max(backlog_bytes(node)),
    };
    (hard, limits)
}

/// Returns the maximum size of the disk buffer for lagging replicas, in bytes.
pub(super) fn spill_bytes(node: &Node) -> u64 {
    node.settings().repl_spill_size.get().unsigned_abs()
}

fn compression(settings: &Settings) -> Option<Compression> {
    match settings.repl_compression.string().as_str() {
        "lz4" | "zstd" => Some(Compression::Lz4),
        level => level.parse().ok().map(Compression::ZstdLevel),
    }
}

/// Returns the settings of the replica state machine.
pub fn of_replica(node: &Node) -> ReplicaSettings {
    let settings: &Settings = node.settings();
    let announced = settings.replica_announce_port.get();
    let announced = u16::try_from(announced).ok().filter(|&port| port > 0);
    let region = node.role().region_role();
    let is_standby = region == ActivePassiveRole::Standby;
    let login = if is_standby { Login::of_region(node) } else { Login::of(node) };
    let (user, password) = login.map_or((None, None), |login| (login.user, Some(login.password)));
    let limits = [
        settings.replica_full_sync_buffer_limit.get().unsigned_abs(),
        settings.client_output_buffer_limit.get()[1].hard_bytes,
    ];
    let capacity = limits.into_iter().find(|&bytes| bytes > 0);
    ReplicaSettings {
        listening_port: announced.unwrap_or_else(|| settings.group_port()),
        announce_ip: Some(settings.replica_announce_ip.string()).filter(|ip| !ip.is_empty()),
        user,
        password,
        timeout: seconds(settings.repl_timeout.get()),
        // The source would list the snapshot channel of a standby primary as a replica of its own region.
        dual_channel: settings.dual_channel_replication_enabled.get() && !is_standby,
        // The stream from another region has its own compression.
        compression: compression(settings).filter(|_| !is_standby),
        region,
        buffer_bytes_max: capacity
            .and_then(|bytes| usize::try_from(bytes).ok())
            .unwrap_or(usize::MAX),
        identity: Some(node.role().identity()),
        needs_redis_rdb: false,
        voter: node.role().lossless().voter_id(),
    }
}

/// Returns the settings of the primary state machine.
pub fn of_primary(node: &Node) -> PrimarySettings {
    let settings: &Settings = node.settings();
    let main_wait = node.role().replication().main_wait_s.load(Ordering::Relaxed);
    PrimarySettings {
        timeout: seconds(settings.repl_timeout.get()),
        ping_period: seconds(settings.repl_ping_replica_period.get()),
        diskless: settings.repl_diskless_sync.get(),
        // Commits may be waiting for the replica.
        diskless_delay: if node.role().needs_durable_log() {
            Millis(0)
        } else {
            seconds(settings.repl_diskless_sync_delay.get())
        },
        diskless_max_replicas: usize::try_from(settings.repl_diskless_sync_max_replicas.get())
            .unwrap_or(0),
        backlog_bytes: backlog_bytes(node),
        backlog_ttl: seconds(settings.repl_backlog_ttl.get()),
        scans_max: SCANS_MAX,
        dual_channel: settings.dual_channel_replication_enabled.get(),
        main_wait: if main_wait == 0 { MAIN_WAIT_MAX } else { Millis(main_wait * 1000) },
        identity: Some(node.role().identity()),
    }
}
