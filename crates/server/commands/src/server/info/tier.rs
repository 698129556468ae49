//! INFO tier. The fields after the first are present only with tiered storage.

use super::Field::{self, Always, When};
use super::context::{InfoContext, flag};
use engine::tiering::{Counters, Stats};
use std::sync::atomic::{AtomicU64, Ordering};

pub(super) const FIELDS: &[Field] = &[
    Always("tier_enabled", |info| flag(info.node.tier().is_some())),
    When("tier_status", |info| Some(info.node.tier()?.status().name().to_owned())),
    When("tier_keys", |info| Some(info.node.tier()?.store().stats().keyed_records().to_string())),
    When("tier_segments", |info| of_files(info, |stats| &stats.segments)),
    When("tier_live_bytes", |info| of_files(info, |stats| &stats.live_bytes)),
    When("tier_disk_bytes", |info| of_files(info, |stats| &stats.file_bytes)),
    When("tier_max_bytes", |info| Some(info.node.tier()?.store().capacity_bytes().to_string())),
    When("tier_files", |info| of_files(info, |stats| &stats.files)),
    When("tier_offloaded_values", |info| of_values(info, |counters| &counters.offloaded_values)),
    When("tier_loaded_values", |info| of_values(info, |counters| &counters.loaded_values)),
    When("tier_reads", |info| of_files(info, |stats| &stats.reads)),
    When("tier_read_usec", |info| of_files(info, |stats| &stats.read_us)),
    When("tier_blocking_reads", |info| of_values(info, |counters| &counters.blocking_reads)),
    When("tier_written_bytes", |info| of_files(info, |stats| &stats.written_bytes)),
    When("tier_compacted_bytes", |info| of_files(info, |stats| &stats.compacted_bytes)),
    When("tier_read_errors", |info| of_values(info, |counters| &counters.read_errors)),
    When("tier_write_errors", |info| of_files(info, |stats| &stats.write_errors)),
];

fn of_files(info: &InfoContext<'_>, counter: fn(&Stats) -> &AtomicU64) -> Option<String> {
    Some(counter(info.node.tier()?.store().stats()).load(Ordering::Relaxed).to_string())
}

fn of_values(info: &InfoContext<'_>, counter: fn(&Counters) -> &AtomicU64) -> Option<String> {
    Some(counter(&info.node.tier()?.counters).load(Ordering::Relaxed).to_string())
}
