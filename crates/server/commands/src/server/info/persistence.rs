//! INFO persistence. Redoubt never forks, so the copy-on-write fields report the memory used by entries that writers
//! had to save ahead of the snapshot scan.

use super::Field::{self, Always, Lines, When};
use super::context::{InfoContext, flag};
use engine::data::loading::LoadProgress;
use engine::persistence::disk_health::{DiskStatus, Successor};
use engine::persistence::{EncryptionStatus, append_only};
use std::collections::BTreeMap;
use std::fmt::Write;

/// The most types that `opaque_types` lists.
const OPAQUE_TYPES_MAX: usize = 32;

pub(super) const FIELDS: &[Field] = &[
    Always("loading", |info| flag(info.node.data().is_loading())),
    Always("async_loading", |info| flag(info.replication().link.is_loading)),
    Always("current_cow_peak", ahead_bytes),
    Always("current_cow_size", ahead_bytes),
    Always("current_cow_size_age", |_| "0".into()),
    Always("current_fork_perc", progress_percent),
    Always("current_save_keys_processed", |info| {
        info.node.persistence().saves().state().keys_saved.to_string()
    }),
    Always("current_save_keys_total", |info| {
        info.node.persistence().saves().state().keys_total.to_string()
    }),
    Always("rdb_changes_since_last_save", |info| {
        let saved = info.node.persistence().saves().state().saved_changes;
        info.node.data().changes().saturating_sub(saved).to_string()
    }),
    // As in Redis, a snapshot for replicas counts as a background save.
    Always("rdb_bgsave_in_progress", |info| {
        flag(is_saving(info) || info.replication().snapshots > 0)
    }),
    Always("rdb_last_save_time", |info| {
        info.node.persistence().saves().state().last_save_s.to_string()
    }),
    Always("rdb_last_bgsave_status", |info| status(!info.node.persistence().saves().last_failed())),
    Always("rdb_saves_consecutive_failures", |info| {
        info.node.persistence().saves().consecutive_failures().to_string()
    }),
    Always("rdb_last_bgsave_time_sec", |info| {
        info.node.persistence().saves().state().last_duration_s.to_string()
    }),
    Always("rdb_current_bgsave_time_sec", |info| {
        let started = info.node.persistence().saves().state().started;
        started.map_or_else(|| "-1".into(), |at| (info.now.since(at).0 / 1000).to_string())
    }),
    Always("rdb_saves", |info| info.node.persistence().saves().state().saves.to_string()),
    Always("rdb_last_cow_size", |info| {
        info.node.persistence().saves().state().last_ahead_bytes.to_string()
    }),
    Always("rdb_last_load_keys_expired", |info| {
        info.node.persistence().saves().state().loaded.1.to_string()
    }),
    Always("rdb_last_load_keys_loaded", |info| {
        info.node.persistence().saves().state().loaded.0.to_string()
    }),
    Always("rdb_last_load_keys_dropped", |info| {
        info.node.persistence().saves().state().dropped_keys.to_string()
    }),
    Lines(&["opaque_keys", "opaque_types:<type>=<keys>,..."], opaque_keys),
    Always("opaque_module_aux_records", |info| info.node.retained_module_data().len().to_string()),
    Always("kept_files", |info| info.node.persistence().kept_files().files.len().to_string()),
    Always("kept_files_bytes", |info| info.node.persistence().kept_files().bytes().to_string()),
    Always("kept_files_failures", |info| info.node.persistence().kept_files().failures.to_string()),
    When("kept_last_file", |info| {
        let state = info.node.persistence().kept_files();
        Some(state.files.last()?.path.to_string_lossy().replace(char::is_control, " "))
    }),
    When("kept_last_error", |info| info.node.persistence().kept_files().last_error.clone()),
    Always("aof_enabled", |info| flag(info.node.settings().appendonly.get())),
    Always("aof_rewrite_in_progress", |info| {
        flag(info.node.persistence().append_only().status().is_rewriting())
    }),
    Always("aof_rewrite_scheduled", |info| {
        flag(info.node.persistence().append_only().status().scheduled.is_some())
    }),
    Always("aof_last_rewrite_time_sec", |info| {
        info.node.persistence().append_only().status().last_rewrite_s.to_string()
    }),
    Always("aof_current_rewrite_time_sec", |info| {
        let began = info.node.persistence().append_only().status().rewrite_began;
        began.map_or_else(|| "-1".into(), |at| (info.now.since(at).0 / 1000).to_string())
    }),
    Always("aof_last_bgrewrite_status", |info| {
        status(info.node.persistence().append_only().status().last_rewrite_ok)
    }),
    Always("aof_rewrites", |info| {
        info.node.persistence().append_only().status().rewrites.to_string()
    }),
    Always("aof_rewrites_consecutive_failures", |info| {
        info.node.persistence().append_only().status().failures.to_string()
    }),
    Always("aof_last_write_status", |info| {
        status(info.node.persistence().append_only().status().error.is_none())
    }),
    Always("aof_last_cow_size", |_| "0".into()),
    Always("module_fork_in_progress", |_| "0".into()),
    Always("module_fork_last_cow_size", |_| "0".into()),
    When("aof_current_size", |info| when_open(info, |file| file.size.to_string())),
    When("aof_base_size", |info| when_open(info, |file| file.base_size.to_string())),
    When("aof_pending_rewrite", |info| when_open(info, |file| flag(file.scheduled.is_some()))),
    When("aof_buffer_length", |info| {
        let end = info.node.role().log().end();
        when_open(info, |file| end.0.saturating_sub(file.written.0).to_string())
    }),
    When("aof_pending_bio_fsync", |info| when_open(info, |file| flag(file.synced < file.written))),
    When("aof_delayed_fsync", |info| when_open(info, |file| file.delayed_syncs.to_string())),
    // Redoubt's own fields, which a node with a healthy disk does not have.
    When("disk_status", |info| {
        let status = info.node.disk_status(info.now);
        (status != DiskStatus::Healthy).then(|| status.as_str().to_owned())
    }),
    When("dir_deleted", |info| {
        // Unlike a test of the path, the first test does not wait for a disk that hangs.
        let is_deleted = std::env::current_dir().is_err()
            && !std::path::Path::new(&info.node.settings().dir.string()).exists();
        is_deleted.then(|| flag(true))
    }),
    When("disk_successor", |info| {
        let Successor { address, better_for } =
            info.node.persistence().disk_health().successor()?;
        Some(format!("ip={},port={},ms={}", address.host, address.port, better_for.0))
    }),
    Lines(
        &[
            "encryption_key_id",
            "encryption_key_file_status",
            "encryption_files_to_rotate",
            "encryption_files_without_key",
        ],
        encryption,
    ),
    When("backup_status", |info| {
        let report = info.node.telemetry().backup().get()?;
        Some(format!(
            "running={},snapshot_time={},recovery_point_time={},verify_time={},report_age={}",
            flag(report.is_running),
            report.snapshot_s,
            report.recovery_point_s,
            report.verified_s,
            base::clock::monotonic().since(report.received).0 / 1000
        ))
    }),
    When("loading_start_time", |info| while_loading(info, |load| load.began_s.to_string())),
    When("loading_total_bytes", |info| while_loading(info, |load| load.total_bytes.to_string())),
    When("loading_rdb_used_mem", |info| while_loading(info, |_| "0".into())),
    When("loading_loaded_bytes", |info| while_loading(info, |load| load.loaded_bytes.to_string())),
    When("loading_loaded_perc", |info| {
        while_loading(info, |load| {
            format!("{}.{:02}", load.basis_points / 100, load.basis_points % 100)
        })
    }),
    When("loading_eta_seconds", |info| {
        while_loading(info, |load| load.eta_s.map_or_else(|| "-1".into(), |s| s.to_string()))
    }),
];

fn encryption(info: &InfoContext<'_>, text: &mut String) {
    let Some(encryption) = info.node.persistence().encryption() else { return };
    let EncryptionStatus { key_id, has_key_file_error, files_to_rotate, files_without_key } =
        encryption;
    // Writing to a string cannot fail.
    let _ = write!(
        text,
        "encryption_key_id:{key_id}\r\nencryption_key_file_status:{}\r\n\
         encryption_files_to_rotate:{files_to_rotate}\r\n\
         encryption_files_without_key:{files_without_key}\r\n",
        status(!has_key_file_error)
    );
}

/// The number of keys with opaque values, and their number by type if there are any.
fn opaque_keys(info: &InfoContext<'_>, text: &mut String) {
    // Encoding versions of a module type have different IDs but the same name.
    let mut by_name: BTreeMap<String, u64> = BTreeMap::new();
    for (value_type, count) in
        info.node.data().keyspace().opaque_keys_unless(|| info.node.has_slow_command())
    {
        *by_name.entry(value_type.name()).or_default() += count;
    }
    // Writing to a string cannot fail.
    let _ = write!(text, "opaque_keys:{}\r\n", by_name.values().sum::<u64>());
    if !by_name.is_empty() {
        let types = by_name.iter().take(OPAQUE_TYPES_MAX);
        let types: Vec<String> = types.map(|(name, count)| format!("{name}={count}")).collect();
        let _ = write!(text, "opaque_types:{}\r\n", types.join(","));
    }
}

/// Returns a field of the load in progress, if any.
fn while_loading(
    info: &InfoContext<'_>,
    field: impl Fn(&LoadProgress) -> String,
) -> Option<String> {
    info.node.data().is_loading().then(|| field(&info.node.data().loading().progress()))
}

fn status(is_ok: bool) -> String {
    if is_ok { "ok" } else { "err" }.into()
}

/// Returns a field of the append-only file, if it is open.
fn when_open(
    info: &InfoContext<'_>,
    field: impl Fn(&append_only::AofStatus) -> String,
) -> Option<String> {
    let file = info.node.persistence().append_only().status();
    file.is_open.then(|| field(&file))
}

/// A voter's save that awaits a commit is scheduled again, and a script must not copy the old file in between.
fn is_saving(info: &InfoContext<'_>) -> bool {
    let state = info.node.persistence().saves().state();
    state.running.is_some() || state.scheduled && info.node.role().is_voter()
}

/// Returns the bytes that writers have saved ahead of the running snapshot scan.
fn ahead_bytes(info: &InfoContext<'_>) -> String {
    let state = info.node.persistence().saves().state();
    state.running.as_ref().map_or(0, |walk| walk.ahead_bytes()).to_string()
}

fn progress_percent(info: &InfoContext<'_>) -> String {
    let state = info.node.persistence().saves().state();
    let part = super::context::ratio(state.keys_saved, state.keys_total);
    format!("{:.2}", (part * 100.0).min(100.0))
}
