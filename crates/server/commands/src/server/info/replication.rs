//! INFO replication: the fields that sentinels use for monitoring and for replica promotion.

use super::Field::{self, Always, Lines, When};
use super::facts::{Facts, flag, ratio};
use base::{Millis, Offset};
use engine::role::replication::{ApplyErrors, LinkState};
use std::fmt::Write;

pub(super) const FIELDS: &[Field] = &[
    Always("role", |facts| if is_replica(facts) { "slave" } else { "master" }.into()),
    When("master_host", |facts| facts.replication().primary.as_ref().map(|at| at.host.clone())),
    When("master_port", |facts| facts.replication().primary.as_ref().map(|at| at.port.to_string())),
    When("master_link_status", |facts| {
        of_replica(facts, || if is_up(facts) { "up" } else { "down" }.into())
    }),
    When("master_last_io_seconds_ago", |facts| {
        let last = facts.replication().link.last_io.filter(|_| is_up(facts));
        of_replica(facts, || last.map_or_else(|| "-1".into(), |at| seconds_since(facts, at)))
    }),
    When("master_sync_in_progress", |facts| of_replica(facts, || flag(is_syncing(facts)))),
    When("slave_read_repl_offset", |facts| {
        let read = facts.replication().link.read_offset.max(facts.node.role().log.end());
        of_replica(facts, || read.to_string())
    }),
    When("slave_repl_offset", |facts| {
        of_replica(facts, || facts.node.role().log.end().to_string())
    }),
    When("master_sync_total_bytes", |facts| of_sync(facts, |total, _| total.to_string())),
    When("master_sync_read_bytes", |facts| of_sync(facts, |_, read| read.to_string())),
    When("master_sync_left_bytes", |facts| {
        of_sync(facts, |total, read| (i128::from(total) - i128::from(read)).to_string())
    }),
    When("master_sync_perc", |facts| {
        of_sync(facts, |total, read| format!("{:.2}", ratio(read, total) * 100.0))
    }),
    When("master_sync_last_io_seconds_ago", |facts| {
        let last = facts.replication().link.sync_last_io;
        of_sync(facts, |_, _| last.map_or_else(|| "-1".into(), |at| seconds_since(facts, at)))
    }),
    When("master_link_down_since_seconds", |facts| {
        let since = facts.replication().link.down_since;
        let down = is_replica(facts) && !is_up(facts);
        down.then(|| since.map_or_else(|| "-1".into(), |at| seconds_since(facts, at)))
    }),
    When("master_link_last_error", |facts| {
        let fault = facts.replication().link.fault.clone();
        fault.filter(|_| is_replica(facts) && !is_up(facts))
    }),
    When("master_link_retry_in_seconds", |facts| {
        let at = facts.replication().link.retry_at;
        at.filter(|_| is_replica(facts))
            .map(|at| (at.since(facts.now).0.div_ceil(1000)).to_string())
    }),
    // Redoubt's own fields, which a healthy replica does not have.
    When("master_link_repeated_full_syncs", |facts| {
        let repeated = facts.replication().link.recent_full_syncs.saturating_sub(1);
        (is_replica(facts) && repeated > 0).then(|| repeated.to_string())
    }),
    When("replica_data_incomplete", |facts| {
        (is_replica(facts) && facts.node.data().failure.has_failed()).then(|| flag(true))
    }),
    When("replica_apply_errors", |facts| {
        apply_errors(facts).map(|errors| errors.count.to_string())
    }),
    When("replica_last_apply_error", |facts| apply_errors(facts).map(|errors| errors.last.clone())),
    When("replica_last_apply_error_seconds_ago", |facts| {
        apply_errors(facts).map(|errors| seconds_since(facts, errors.last_at))
    }),
    When("replicas_repl_buffer_size", |facts| of_two_channels(facts, |(now, _)| now)),
    When("replicas_repl_buffer_peak", |facts| of_two_channels(facts, |(_, peak)| peak)),
    When("slave_priority", |facts| {
        // Priority 0 prevents promoting a replica that has no data yet or may have inconsistent data.
        let is_barred = facts.node.data().failure.has_failed() || awaits_data(facts);
        let reported = if is_barred { 0 } else { facts.node.settings().replica_priority.get() };
        of_replica(facts, || reported.to_string())
    }),
    // Redoubt-specific: sentinels that support it may promote an empty replica if no other has data.
    When("slave_priority_once_synced", |facts| {
        let priority = facts.node.settings().replica_priority.get();
        (awaits_data(facts) && !facts.node.data().failure.has_failed())
            .then(|| priority.to_string())
    }),
    When("slave_read_only", |facts| {
        of_replica(facts, || flag(facts.node.settings().replica_read_only.get()))
    }),
    When("replica_announced", |facts| {
        of_replica(facts, || flag(facts.node.settings().replica_announced.get()))
    }),
    Always("connected_slaves", |facts| facts.replication().replicas.len().to_string()),
    When("redoubt_lease_ms", |facts| {
        let end = facts.node.role().fence.lease_end();
        let end = end.filter(|_| facts.node.settings().fence_isolated_primary.get())?;
        Some(end.since(facts.now).0.to_string())
    }),
    When("min_slaves_good_slaves", |facts| {
        let settings = facts.node.settings();
        let counts =
            settings.min_replicas_to_write.get() > 0 && settings.min_replicas_max_lag.get() > 0;
        counts.then(|| facts.replication().good_replicas.to_string())
    }),
    Lines(&["slave<n>:ip=,port=,state=,offset=,lag=[,type=]"], replicas),
    // From Valkey 8.
    Always("replicas_waiting_psync", |facts| facts.replication().awaited_replicas.to_string()),
    Always("master_failover_state", |facts| facts.replication().failover.into()),
    Always("master_replid", |facts| facts.replication().history.replid.to_string()),
    Always("master_replid2", |facts| facts.replication().history.replid2.to_string()),
    Always("master_repl_offset", |facts| facts.node.role().log.end().to_string()),
    Always("second_repl_offset", |facts| {
        facts.replication().history.second_repl_offset().to_string()
    }),
    Always("repl_backlog_active", |facts| flag(facts.node.role().log.backlog().is_some())),
    Always("repl_backlog_size", |facts| facts.node.settings().repl_backlog_size.get().to_string()),
    Always("repl_backlog_first_byte_offset", |facts| {
        facts.node.role().log.backlog().map_or(0, |window| window.first.0 + 1).to_string()
    }),
    Always("repl_backlog_histlen", |facts| {
        facts.node.role().log.backlog().map_or(0, |window| window.end - window.first).to_string()
    }),
    // Redoubt-specific: the on-disk backlog for disconnected or lagging replicas.
    When("repl_backlog_disk_size", |facts| {
        let size = facts.node.settings().repl_backlog_disk_size.get();
        (size > 0).then(|| size.to_string())
    }),
    When("repl_backlog_disk_bytes", |facts| {
        let bytes = facts.node.role().replication.disk_backlog_bytes();
        (bytes > 0 || facts.node.settings().repl_backlog_disk_size.get() > 0)
            .then(|| bytes.to_string())
    }),
];

/// Writes a line for each replica.
fn replicas(facts: &Facts<'_>, text: &mut String) {
    for (number, replica) in facts.replication().replicas.iter().enumerate() {
        let (host, port, state) = (&replica.host, replica.port, replica.state);
        let (offset, lag) = (replica.offset, replica.lag_ms / 1000);
        // Valkey 8 always reports the type, but scripts written for Redis parse everything after `lag=` as a number.
        let shows_type =
            state != "online" || facts.node.settings().dual_channel_replication_enabled.get();
        let (word, channel) =
            if shows_type { (",type=", replica.channel.as_str()) } else { ("", "") };
        // Writing to a string cannot fail.
        let _ = write!(
            text,
            "slave{number}:ip={host},port={port},state={state},offset={offset},lag={lag}{word}{channel}\r\n"
        );
    }
}

fn is_replica(facts: &Facts<'_>) -> bool {
    facts.replication().primary.is_some()
}

fn apply_errors<'f>(facts: &'f Facts<'_>) -> Option<&'f ApplyErrors> {
    facts.replication().link.apply_errors.as_ref()
}

fn is_up(facts: &Facts<'_>) -> bool {
    facts.replication().link.state == LinkState::Connected
}

/// Returns whether this is a replica that has not received any data yet. A restarted replica has data and an offset
/// from its disk.
fn awaits_data(facts: &Facts<'_>) -> bool {
    let was_up = is_up(facts) || facts.replication().link.down_since.is_some();
    is_replica(facts) && !was_up && facts.node.role().log.end() <= Offset(1)
}

fn is_syncing(facts: &Facts<'_>) -> bool {
    facts.replication().link.state == LinkState::Sync
}

fn of_replica(facts: &Facts<'_>, value: impl FnOnce() -> String) -> Option<String> {
    is_replica(facts).then(value)
}

/// Returns a size of the stream that a replica buffers during a snapshot transfer, if dual-channel replication is
/// enabled.
fn of_two_channels(
    facts: &Facts<'_>,
    bytes: impl FnOnce((usize, usize)) -> usize,
) -> Option<String> {
    let may = facts.node.settings().dual_channel_replication_enabled.get();
    (is_replica(facts) && may).then(|| bytes(facts.replication().link.kept_bytes).to_string())
}

/// Returns a field of the full sync in progress, computed from the announced and received bytes.
fn of_sync(facts: &Facts<'_>, value: impl FnOnce(u64, u64) -> String) -> Option<String> {
    let (total, read) = facts.replication().link.sync_bytes;
    (is_replica(facts) && is_syncing(facts)).then(|| value(total, read))
}

fn seconds_since(facts: &Facts<'_>, at: Millis) -> String {
    (facts.now.since(at).0 / 1000).to_string()
}
