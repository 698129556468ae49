//! INFO replication: the fields that sentinels use for monitoring and for replica promotion.

use super::Field::{self, Always, Lines, When};
use super::Section;
use super::context::{InfoContext, flag, ratio};
use base::{HostPort, Millis, Offset};
use engine::persistence::disk_health::DiskStatus;
use engine::role::replication::{ApplyErrors, LinkState};
use engine::services::ClusterService;
use standby::{ActivePassiveState, LinkReport};
use std::fmt::Write;

/// The section for a client of the endpoint. `connected_slaves` is the number of replicas that every shard has.
pub(super) const OF_ENDPOINT: Section = Section {
    fields: &[
        Always("role", |_| "master".into()),
        Always("connected_slaves", |info| {
            let shards =
                info.node.services().cluster().map(ClusterService::shards).unwrap_or_default();
            let counts = shards
                .iter()
                .filter(|shard| !shard.slots.is_empty())
                .map(|shard| shard.nodes.len().saturating_sub(1));
            let of_group = || if is_replica(info) { 1 } else { info.replication().replicas.len() };
            counts.min().unwrap_or_else(of_group).to_string()
        }),
    ],
    ..Section::new(&["replication"], "Replication")
};

pub(super) const FIELDS: &[Field] = &[
    Always("role", |info| role(info).into()),
    When("master_host", |info| info.replication().primary.as_ref().map(|(host, _)| host.clone())),
    When("master_port", |info| {
        info.replication().primary.as_ref().map(|(_, port)| port.to_string())
    }),
    When("master_link_status", |info| {
        of_replica(info, || if is_up(info) { "up" } else { "down" }.into())
    }),
    When("master_last_io_seconds_ago", |info| {
        let last = info.replication().link.last_io.filter(|_| is_up(info));
        of_replica(info, || last.map_or_else(|| "-1".into(), |at| seconds_since(info, at)))
    }),
    When("master_sync_in_progress", |info| of_replica(info, || flag(is_syncing(info)))),
    When("slave_read_repl_offset", |info| {
        let read = info.replication().link.read_offset.max(info.node.role().log().end());
        of_replica(info, || read.to_string())
    }),
    When("slave_repl_offset", |info| of_replica(info, || info.node.role().log().end().to_string())),
    When("master_sync_total_bytes", |info| of_sync(info, |total, _| total.to_string())),
    When("master_sync_read_bytes", |info| of_sync(info, |_, read| read.to_string())),
    When("master_sync_left_bytes", |info| {
        of_sync(info, |total, read| (i128::from(total) - i128::from(read)).to_string())
    }),
    When("master_sync_perc", |info| {
        of_sync(info, |total, read| format!("{:.2}", ratio(read, total) * 100.0))
    }),
    When("master_sync_last_io_seconds_ago", |info| {
        let last = info.replication().link.sync_last_io;
        of_sync(info, |_, _| last.map_or_else(|| "-1".into(), |at| seconds_since(info, at)))
    }),
    When("master_link_down_since_seconds", |info| {
        let since = info.replication().link.down_since;
        let down = is_replica(info) && !is_up(info);
        down.then(|| since.map_or_else(|| "-1".into(), |at| seconds_since(info, at)))
    }),
    When("master_link_last_error", |info| {
        let fault = info.replication().link.fault.clone();
        fault.filter(|_| is_replica(info) && !is_up(info))
    }),
    When("master_link_retry_in_seconds", |info| {
        let at = info.replication().link.retry_at;
        at.filter(|_| is_replica(info)).map(|at| (at.since(info.now).0.div_ceil(1000)).to_string())
    }),
    // Redoubt's own fields, which a healthy replica does not have.
    When("master_link_repeated_full_syncs", |info| {
        let repeated = info.replication().link.recent_full_syncs.saturating_sub(1);
        (is_replica(info) && repeated > 0).then(|| repeated.to_string())
    }),
    When("replica_data_incomplete", |info| {
        (is_replica(info) && info.node.data().failure().has_failed()).then(|| flag(true))
    }),
    When("replica_apply_errors", |info| apply_errors(info).map(|errors| errors.count.to_string())),
    When("replica_last_apply_error", |info| apply_errors(info).map(|errors| errors.last.clone())),
    When("replica_last_apply_error_seconds_ago", |info| {
        apply_errors(info).map(|errors| seconds_since(info, errors.last_at))
    }),
    When("replicas_repl_buffer_size", |info| of_two_channels(info, |(now, _)| now)),
    When("replicas_repl_buffer_peak", |info| of_two_channels(info, |(_, peak)| peak)),
    When("slave_priority", |info| {
        let is_barred = is_unfit(info) || is_last_resort(info);
        let reported = if is_barred { 0 } else { info.node.settings().replica_priority.get() };
        of_replica(info, || reported.to_string())
    }),
    // Redoubt-specific: sentinels that support it decide themselves whether another replica is better.
    When("slave_priority_once_synced", |info| {
        let priority = info.node.settings().replica_priority.get();
        (is_last_resort(info) && !is_unfit(info)).then(|| priority.to_string())
    }),
    When("slave_read_only", |info| {
        of_replica(info, || flag(info.node.settings().replica_read_only.get()))
    }),
    When("replica_announced", |info| {
        of_replica(info, || flag(info.node.settings().replica_announced.get()))
    }),
    Always("connected_slaves", |info| info.replication().replicas.len().to_string()),
    When("redoubt_untrusted_replicas", untrusted_replicas),
    When("redoubt_lease_ms", |info| {
        let end = info.node.role().fence().lease_end();
        let end = end.filter(|_| info.node.settings().fence_isolated_primary.get())?;
        Some(end.since(info.now).0.to_string())
    }),
    When("redoubt_writes_fenced", |info| info.node.is_fenced(info.now).then(|| flag(true))),
    When("min_slaves_good_slaves", |info| {
        let settings = info.node.settings();
        let counts =
            settings.min_replicas_to_write.get() > 0 && settings.min_replicas_max_lag.get() > 0;
        counts.then(|| info.replication().good_replicas.to_string())
    }),
    Lines(&["slave<n>:ip=,port=,state=,offset=,lag=[,type=]"], replicas),
    // From Valkey 8.
    Always("replicas_waiting_psync", |info| info.replication().awaited_replicas.to_string()),
    Always("master_failover_state", |info| {
        if info.node.role().is_switching() {
            "failover-in-progress".into()
        } else {
            info.replication().failover.into()
        }
    }),
    Always("master_replid", |info| info.replication().history.replid.to_string()),
    Always("master_replid2", |info| info.replication().history.replid2.to_string()),
    Always("master_repl_offset", |info| info.node.role().log().end().to_string()),
    Always("second_repl_offset", |info| {
        info.replication().history.second_repl_offset().to_string()
    }),
    Always("repl_backlog_active", |info| flag(info.node.role().log().backlog().is_some())),
    Always("repl_backlog_size", |info| info.node.settings().repl_backlog_size.get().to_string()),
    Always("repl_backlog_first_byte_offset", |info| {
        info.node.role().log().backlog().map_or(0, |window| window.first.0 + 1).to_string()
    }),
    Always("repl_backlog_histlen", |info| {
        info.node.role().log().backlog().map_or(0, |window| window.end - window.first).to_string()
    }),
    // Redoubt-specific: the on-disk backlog for disconnected or lagging replicas.
    When("repl_backlog_disk_size", |info| {
        let size = info.node.settings().repl_backlog_disk_size.get();
        (size > 0).then(|| size.to_string())
    }),
    When("repl_backlog_disk_bytes", |info| {
        let bytes = info.node.role().replication().disk_backlog_bytes();
        (bytes > 0 || info.node.settings().repl_backlog_disk_size.get() > 0)
            .then(|| bytes.to_string())
    }),
    // Redoubt-specific: active-passive replication between regions.
    When("standby_mode", |info| of_region(info, |state| state.mode().into())),
    When("standby_passive", |info| of_region(info, |state| flag(state.is_passive))),
    When("standby_fenced", |info| of_region(info, |state| flag(state.is_fenced()))),
    When("standby_generation", |info| of_region(info, |state| state.generation.to_string())),
    When("standby_source", |info| standby_link(info)?.source.map(|at| at.to_string())),
    When("standby_link_up", |info| Some(flag(standby_link(info)?.is_up))),
    When("standby_lag_ms", |info| standby_link(info)?.lag.map(|lag| lag.0.to_string())),
    When("standby_lag_bytes", |info| Some(standby_link(info)?.lag_bytes.to_string())),
    When("standby_last_error", |info| {
        Some(standby_link(info)?.error?.replace(char::is_control, " "))
    }),
    When("connected_standbys", |info| {
        of_region(info, |_| info.node.role().replication().state().standbys.len().to_string())
    }),
    Lines(&["standby<n>:addr=,link=,offset=,lag="], standbys),
];

/// Load balancers select servers by `active-replica`, so a server that still replies `LOADING` does not report it.
fn role(info: &InfoContext<'_>) -> &'static str {
    let settings = info.node.settings();
    if is_replica(info) {
        "slave"
    } else if settings.active_replica_info_role.get()
        && settings.replicaof_names_a_region()
        && !settings.region_peers.get().is_empty()
        && !info.node.is_catching_up()
    {
        "active-replica"
    } else {
        "master"
    }
}

fn of_region(
    info: &InfoContext<'_>,
    value: impl FnOnce(&ActivePassiveState) -> String,
) -> Option<String> {
    let standby = info.node.role().standby();
    standby.is_regional().then(|| value(&standby.state()))
}

fn standby_link(info: &InfoContext<'_>) -> Option<LinkReport> {
    info.node.role().is_standby().then(|| info.node.standby_link())
}

/// Writes a line for each standby primary that replicates from this node. Slot migration and scripts count replicas by
/// `state=online`, so the names differ.
fn standbys(info: &InfoContext<'_>, text: &mut String) {
    for (number, standby) in info.node.role().replication().state().standbys.iter().enumerate() {
        let address = HostPort::new(&standby.host, standby.port);
        let state = standby.state.as_str();
        let offset = standby.offset;
        let lag = standby.lag_seconds(info.now);
        // Writing to a string cannot fail.
        let _ = write!(
            text,
            "standby{number}:addr={address},link={state},offset={offset},lag={lag}\r\n"
        );
    }
}

/// Returns the numbers of the `slave<N>` lines whose addresses must not receive credentials.
fn untrusted_replicas(info: &InfoContext<'_>) -> Option<String> {
    let rows = info.replication().replicas.iter().enumerate();
    let untrusted = rows.filter(|(_, row)| !row.is_trusted && row.port != 0);
    let numbers: Vec<String> = untrusted.map(|(number, _)| number.to_string()).collect();
    (!numbers.is_empty()).then(|| numbers.join(","))
}

/// Writes a line for each replica.
fn replicas(info: &InfoContext<'_>, text: &mut String) {
    for (number, replica) in info.replication().replicas.iter().enumerate() {
        let host = &replica.host;
        let port = replica.port;
        let state = replica.state.as_str();
        let offset = replica.offset;
        let lag = replica.lag_seconds(info.now);
        // Valkey 8 always reports the type, but scripts written for Redis parse everything after `lag=` as a number.
        let shows_type =
            !replica.is_online() || info.node.settings().dual_channel_replication_enabled.get();
        let (word, channel) =
            if shows_type { (",type=", replica.channel.as_str()) } else { ("", "") };
        // Writing to a string cannot fail.
        let _ = write!(
            text,
            "slave{number}:ip={host},port={port},state={state},offset={offset},lag={lag}{word}{channel}\r\n"
        );
    }
}

fn is_replica(info: &InfoContext<'_>) -> bool {
    info.replication().primary.is_some()
}

fn apply_errors<'f>(info: &'f InfoContext<'_>) -> Option<&'f ApplyErrors> {
    info.replication().link.apply_errors.as_ref()
}

fn is_up(info: &InfoContext<'_>) -> bool {
    info.replication().link.state == LinkState::Connected
}

/// Returns whether the replica must not be promoted: it is a non-voter, its data may be inconsistent, or it would reject commands.
fn is_unfit(info: &InfoContext<'_>) -> bool {
    info.node.is_non_voter()
        || info.node.data().failure().has_failed()
        || !info.node.role().is_promotable()
        || info.node.persistence().disk_health().prevents_promotion(info.now)
}

/// Returns whether this is a replica that has no data, or that cannot save while its primary still has all data.
fn is_last_resort(info: &InfoContext<'_>) -> bool {
    let cannot_save = info.node.disk_status(info.now) == DiskStatus::Failing;
    awaits_data(info) || is_replica(info) && is_up(info) && cannot_save
}

/// Returns whether this is a replica that has not received any data yet. A restarted replica has data and an offset
/// from its disk.
fn awaits_data(info: &InfoContext<'_>) -> bool {
    let was_up = is_up(info) || info.replication().link.down_since.is_some();
    is_replica(info) && !was_up && info.node.role().log().end() <= Offset(1)
}

fn is_syncing(info: &InfoContext<'_>) -> bool {
    info.replication().link.state == LinkState::Sync
}

fn of_replica(info: &InfoContext<'_>, value: impl FnOnce() -> String) -> Option<String> {
    is_replica(info).then(value)
}

/// Returns a size of the stream that a replica buffers during a snapshot transfer, if dual-channel replication is
/// enabled.
fn of_two_channels(
    info: &InfoContext<'_>,
    bytes: impl FnOnce((usize, usize)) -> usize,
) -> Option<String> {
    let may = info.node.settings().dual_channel_replication_enabled.get();
    (is_replica(info) && may).then(|| bytes(info.replication().link.kept_bytes).to_string())
}

/// Returns a field of the full sync in progress, computed from the announced and received bytes.
fn of_sync(info: &InfoContext<'_>, value: impl FnOnce(u64, u64) -> String) -> Option<String> {
    let (total, read) = info.replication().link.sync_bytes;
    (is_replica(info) && is_syncing(info)).then(|| value(total, read))
}

fn seconds_since(info: &InfoContext<'_>, at: Millis) -> String {
    (info.now.since(at).0 / 1000).to_string()
}
