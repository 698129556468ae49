//! Applies the settings that depend on the limits and features of the process.

use super::oom::OomScore;
use crate::descriptors;
use base::CpuList;
use conf::Settings;
use std::thread;

/// Maximum number of event loops.
const LOOPS_MAX: usize = 128;
/// The number of event loops that any process can afford, and the memory above `maxmemory` that a larger number needs for each:
/// for its stack, arena and buffers, and for what it allocates between two measurements.
const AFFORDABLE_LOOPS_MIN: usize = 8;
const MARGIN_BYTES_PER_LOOP: u64 = 4 << 20;

/// Applies `maxclients`, the CPU lists and `jemalloc-bg-thread` for a server with `loops` event loops.
pub(super) fn apply(settings: &Settings, loops: usize) {
    lower_maxclients(settings, descriptors::of_server(settings, loops).clients);
    check_syscall_filter(settings);
    purge_in_background(settings);
}

/// Sets the initial OOM score of the process, and returns its state.
pub(super) fn oom_score(settings: &Settings) -> OomScore {
    let oom = OomScore::default();
    if let Err(error) = oom.apply(settings) {
        tracing::warn!("Unable to write the OOM score: {error}");
    }
    oom
}

/// Disables CPU pinning if a system call filter would kill the process for attempting it.
fn check_syscall_filter(settings: &Settings) {
    let lists = [
        &settings.server_cpulist,
        &settings.bio_cpulist,
        &settings.aof_rewrite_cpulist,
        &settings.bgsave_cpulist,
    ];
    if lists.iter().any(|list| !list.get().is_empty()) && !net::may_bind_threads() {
        tracing::warn!(
            "Ignoring server-cpulist and related settings: a system call filter forbids CPU pinning. Under systemd, \
             use CPUAffinity= instead"
        );
        CpuList::forbid_binding();
    }
}

/// Applies `jemalloc-bg-thread`.
pub(super) fn purge_in_background(settings: &Settings) {
    if !engine::memory::usage::purge_in_background(settings.jemalloc_bg_thread.get()) {
        tracing::warn!(
            "Cannot apply jemalloc-bg-thread: the allocator's background threads are unavailable"
        );
    }
}

/// Lowers `maxclients` to the number that the open file limit allows.
pub(super) fn lower_maxclients(settings: &Settings, clients: u64) {
    if clients < settings.maxclients.count() {
        tracing::warn!(
            "Lowered maxclients to {clients} to fit the open file limit. To allow more clients, \
             raise that limit (ulimit -n)"
        );
        settings.maxclients.set(i64::try_from(clients).unwrap_or(i64::MAX));
    }
}

/// Returns the number of event loops: `io-threads` if it `is_configured`, or else one per usable core. Both are
/// upper bounds, which a small memory limit lowers.
pub(super) fn loop_count(settings: &Settings, is_configured: bool) -> usize {
    let cores = thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let named = CpuList::parse(&settings.server_cpulist.get()).map(|named| named.count());
    let cores = named.map_or(cores, |named| named.min(cores));
    let requested = usize::try_from(settings.io_threads.get()).unwrap_or(1);
    let wanted = if is_configured { requested } else { cores }.clamp(1, LOOPS_MAX);
    let limit_bytes = engine::memory::process::startup_limit_bytes(settings);
    let count = wanted.min(affordable_loops(limit_bytes, settings.maxmemory.count()));
    if count < wanted {
        tracing::warn!(
            "Using at most {count} event loops instead of {wanted}: each needs {} MB between maxmemory and the memory limit of \
             {} MB. For more, raise the limit or lower maxmemory",
            MARGIN_BYTES_PER_LOOP >> 20,
            limit_bytes >> 20
        );
    }
    count
}

/// Returns the number of event loops that fit between `maxmemory` and the limit of the process.
fn affordable_loops(limit_bytes: u64, maxmemory: u64) -> usize {
    // However high `maxmemory` is, the data gets only about 90% of the limit.
    let margin_bytes = limit_bytes.saturating_sub(maxmemory).max(limit_bytes / 10);
    let count = usize::try_from(margin_bytes / MARGIN_BYTES_PER_LOOP).unwrap_or(usize::MAX);
    count.max(AFFORDABLE_LOOPS_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_small_margin_limits_the_event_loops() {
        for (limit_mb, maxmemory_mb, expected) in
            [(256, 0, 64), (256, 216, 10), (64, 60, 8), (2_048, 1_748, 75), (40_000, 50_000, 1_000)]
        {
            assert_eq!(
                affordable_loops(limit_mb << 20, maxmemory_mb << 20),
                expected,
                "{limit_mb}"
            );
        }
    }
}
