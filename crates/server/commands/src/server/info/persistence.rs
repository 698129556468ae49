//! INFO persistence. Redoubt never forks, so the copy-on-write fields report the memory used by entries that writers
//! had to save ahead of the snapshot scan.

use super::Field::{self, Always, Lines, When};
use super::facts::{Facts, flag};
use engine::data::loading::LoadProgress;
use engine::persistence::append_only;
use std::collections::BTreeMap;
use std::fmt::Write;

/// The most types that `opaque_types` lists.
const OPAQUE_TYPES_MAX: usize = 32;

pub(super) const FIELDS: &[Field] = &[
    Always("loading", |facts| flag(facts.node.is_loading())),
    Always("async_loading", |facts| flag(facts.replication().link.is_loading)),
    Always("current_cow_peak", ahead_bytes),
    Always("current_cow_size", ahead_bytes),
    Always("current_cow_size_age", |_| "0".into()),
    Always("current_fork_perc", progress_percent),
    Always("current_save_keys_processed", |facts| {
        facts.node.persistence().saves.state().keys_saved.to_string()
    }),
    Always("current_save_keys_total", |facts| {
        facts.node.persistence().saves.state().keys_total.to_string()
    }),
    Always("rdb_changes_since_last_save", |facts| {
        let saved = facts.node.persistence().saves.state().saved_changes;
        facts.node.data().changes().saturating_sub(saved).to_string()
    }),
    // As in Redis, a snapshot for replicas counts as a background save.
    Always("rdb_bgsave_in_progress", |facts| {
        flag(is_saving(facts) || facts.replication().snapshots > 0)
    }),
    Always("rdb_last_save_time", |facts| {
        facts.node.persistence().saves.state().last_save_s.to_string()
    }),
    Always("rdb_last_bgsave_status", |facts| {
        status(facts.node.persistence().saves.state().last_ok)
    }),
    Always("rdb_last_bgsave_time_sec", |facts| {
        facts.node.persistence().saves.state().last_duration_s.to_string()
    }),
    Always("rdb_current_bgsave_time_sec", |facts| {
        let started = facts.node.persistence().saves.state().started;
        started.map_or_else(|| "-1".into(), |at| (facts.now.since(at).0 / 1000).to_string())
    }),
    Always("rdb_saves", |facts| facts.node.persistence().saves.state().saves.to_string()),
    Always("rdb_last_cow_size", |facts| {
        facts.node.persistence().saves.state().last_ahead_bytes.to_string()
    }),
    Always("rdb_last_load_keys_expired", |facts| {
        facts.node.persistence().saves.state().loaded.1.to_string()
    }),
    Always("rdb_last_load_keys_loaded", |facts| {
        facts.node.persistence().saves.state().loaded.0.to_string()
    }),
    Always("rdb_last_load_keys_dropped", |facts| {
        facts.node.persistence().saves.state().dropped_keys.to_string()
    }),
    Lines(&["opaque_keys", "opaque_types:<type>=<keys>,..."], opaque_keys),
    Always("opaque_module_aux_records", |facts| {
        facts.node.retained_module_data().len().to_string()
    }),
    Always("aof_enabled", |facts| flag(facts.node.settings().appendonly.get())),
    Always("aof_rewrite_in_progress", |facts| {
        flag(facts.node.persistence().append_only.facts().is_rewriting())
    }),
    Always("aof_rewrite_scheduled", |facts| {
        flag(facts.node.persistence().append_only.facts().scheduled.is_some())
    }),
    Always("aof_last_rewrite_time_sec", |facts| {
        facts.node.persistence().append_only.facts().last_rewrite_s.to_string()
    }),
    Always("aof_current_rewrite_time_sec", |facts| {
        let began = facts.node.persistence().append_only.facts().rewrite_began;
        began.map_or_else(|| "-1".into(), |at| (facts.now.since(at).0 / 1000).to_string())
    }),
    Always("aof_last_bgrewrite_status", |facts| {
        status(facts.node.persistence().append_only.facts().last_rewrite_ok)
    }),
    Always("aof_rewrites", |facts| {
        facts.node.persistence().append_only.facts().rewrites.to_string()
    }),
    Always("aof_rewrites_consecutive_failures", |facts| {
        facts.node.persistence().append_only.facts().failures.to_string()
    }),
    Always("aof_last_write_status", |facts| {
        status(facts.node.persistence().append_only.facts().error.is_none())
    }),
    Always("aof_last_cow_size", |_| "0".into()),
    Always("module_fork_in_progress", |_| "0".into()),
    Always("module_fork_last_cow_size", |_| "0".into()),
    When("aof_current_size", |facts| when_open(facts, |file| file.size.to_string())),
    When("aof_base_size", |facts| when_open(facts, |file| file.base_size.to_string())),
    When("aof_pending_rewrite", |facts| when_open(facts, |file| flag(file.scheduled.is_some()))),
    When("aof_buffer_length", |facts| {
        let end = facts.node.role().log.end();
        when_open(facts, |file| end.0.saturating_sub(file.written.0).to_string())
    }),
    When("aof_pending_bio_fsync", |facts| {
        when_open(facts, |file| flag(file.synced < file.written))
    }),
    When("aof_delayed_fsync", |facts| when_open(facts, |file| file.delayed_syncs.to_string())),
    When("loading_start_time", |facts| while_loading(facts, |load| load.began_s.to_string())),
    When("loading_total_bytes", |facts| while_loading(facts, |load| load.total_bytes.to_string())),
    When("loading_rdb_used_mem", |facts| while_loading(facts, |_| "0".into())),
    When("loading_loaded_bytes", |facts| {
        while_loading(facts, |load| load.loaded_bytes.to_string())
    }),
    When("loading_loaded_perc", |facts| {
        while_loading(facts, |load| {
            format!("{}.{:02}", load.basis_points / 100, load.basis_points % 100)
        })
    }),
    When("loading_eta_seconds", |facts| {
        while_loading(facts, |load| load.eta_s.map_or_else(|| "-1".into(), |s| s.to_string()))
    }),
];

/// The number of keys with opaque values, and their number by type if there are any.
fn opaque_keys(facts: &Facts<'_>, text: &mut String) {
    // Encoding versions of a module type have different IDs but the same name.
    let mut by_name: BTreeMap<String, u64> = BTreeMap::new();
    for (value_type, count) in facts.node.data().keyspace.opaque_keys() {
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
fn while_loading(facts: &Facts<'_>, field: impl Fn(&LoadProgress) -> String) -> Option<String> {
    facts.node.is_loading().then(|| field(&facts.node.data().loading.progress()))
}

fn status(is_ok: bool) -> String {
    if is_ok { "ok" } else { "err" }.into()
}

/// Returns a field of the append-only file, if it is open.
fn when_open(
    facts: &Facts<'_>,
    field: impl Fn(&append_only::AofStatus) -> String,
) -> Option<String> {
    let file = facts.node.persistence().append_only.facts();
    file.is_open.then(|| field(&file))
}

fn is_saving(facts: &Facts<'_>) -> bool {
    facts.node.persistence().saves.state().running.is_some()
}

/// Returns the bytes that writers have saved ahead of the running snapshot scan.
fn ahead_bytes(facts: &Facts<'_>) -> String {
    let state = facts.node.persistence().saves.state();
    state.running.as_ref().map_or(0, |walk| walk.ahead_bytes()).to_string()
}

fn progress_percent(facts: &Facts<'_>) -> String {
    let state = facts.node.persistence().saves.state();
    let part = super::facts::ratio(state.keys_saved, state.keys_total);
    format!("{:.2}", (part * 100.0).min(100.0))
}
