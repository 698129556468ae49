//! Applies the settings that depend on the limits and features of the process.

use super::oom::OomScore;
use crate::descriptors;
use base::CpuList;
use conf::Settings;
use std::thread;

/// Maximum number of event loops.
const LOOPS_MAX: usize = 128;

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

/// Returns the number of event loops: `io-threads` if it `is_configured`, or else one per usable core.
pub(super) fn loop_count(settings: &Settings, is_configured: bool) -> usize {
    let cores = thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let named = CpuList::parse(&settings.server_cpulist.get()).map(|named| named.count());
    let cores = named.map_or(cores, |named| named.min(cores));
    let requested = usize::try_from(settings.io_threads.get()).unwrap_or(1);
    if is_configured { requested.clamp(1, LOOPS_MAX) } else { cores.clamp(1, LOOPS_MAX) }
}
