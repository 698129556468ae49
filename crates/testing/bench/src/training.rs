//! The training load for profile-guided optimization: a short run of the production and broad benchmarks.
//!
//! The compiler optimizes code for size if the load rarely runs it, so the load is wide. It needs no other software, no
//! privileges and only one CPU, because it also runs in container builds.

use super::{BenchContext, Plan, broad, production};
use harness::failure::Outcome;
use harness::program::Program;
use std::path::Path;

/// The duration of each production workload. These run longer than the others, and so have more weight.
const PRODUCTION_MS: u64 = 1_000;
/// The duration of each workload of the broad benchmark.
const BROAD_MS: u64 = 100;
/// The duration of each of those that also run in active-active regions.
const REGIONS_MS: u64 = 500;
const KEYS: u64 = 20_000;
const IDLE_CONNECTIONS: usize = 100;

/// Runs the training load and shuts each server down gracefully. It covers replication, the AOF, scripts, eviction, TLS,
/// a cluster, regions, snapshots and every group of core commands, with epoll and, if available, `io_uring`.
///
/// # Errors
/// Returns an error if a server fails to start or sends an unexpected reply.
pub fn execute(program: &Program, directory: &Path) -> Outcome {
    let programs = [(program.label().to_owned(), program.clone())];
    let context = |window_ms| BenchContext {
        programs: &programs,
        plan: Plan { rounds: 1, warm_ms: 0, window_ms, keys: KEYS, seed: 1 },
        idle: IDLE_CONNECTIONS,
        shards: 0,
        only: String::new(),
        directory: directory.to_path_buf(),
    };
    eprintln!("training: a primary and its replicas");
    production::train(&context(PRODUCTION_MS))?;
    eprintln!("training: all command groups");
    broad::train(&context(BROAD_MS))?;
    eprintln!("training: active-active regions");
    broad::train_regions(&context(REGIONS_MS))
}
