//! The state that tiered storage has in each thread that runs commands.

use super::TierKey;
use super::lease::LeaseRequest;
use conf::Settings;
use std::cell::Cell;

thread_local! {
    /// The number of workers on this thread. A worker cannot move to another thread.
    static WORKERS: Cell<usize> = const { Cell::new(0) };
}

/// The reads of one worker. While it exists, clients depend on its thread, so any wait for the disk is a blocking read.
#[derive(Debug)]
pub(crate) struct WorkerReads {
    /// The keys whose values the command that was just parked is waiting for.
    pub(crate) keys: Vec<TierKey>,
    /// The lease that it is waiting for instead.
    pub(crate) lease: Option<LeaseRequest>,
    /// The last command was parked for its values, so `tier-offload-all` must not offload them again at once.
    pub(crate) has_parked: bool,
}

impl WorkerReads {
    pub(crate) fn new(settings: &Settings) -> WorkerReads {
        if settings.has_tier() {
            crate::memory::usage::use_shared_arena();
        }
        WORKERS.set(WORKERS.get() + 1);
        WorkerReads { keys: Vec::new(), lease: None, has_parked: false }
    }
}

impl Drop for WorkerReads {
    fn drop(&mut self) {
        WORKERS.set(WORKERS.get().saturating_sub(1));
    }
}

/// Returns whether the calling thread runs commands.
pub(super) fn runs_commands() -> bool {
    WORKERS.get() > 0
}
