//! The training load for profile-guided optimization: a short run of each benchmark workload.

use super::generator::Load;
use super::rounds::{fill, one};
use super::server::{Server, ServerConfig};
use super::workload::{COMMANDS, GET, INCR, MIX, SCRIPTS, SET, Workload, ZADD_BIG};
use super::{CONNECTIONS, GENERATOR_CPU, PIPELINES, Plan, SERVER_CPU};
use harness::failure::Outcome;
use harness::program::Program;
use std::path::Path;

/// The most common workloads, which run longer and so have more weight.
const HOT: [Workload; 4] = [GET, SET, INCR, MIX];
const HOT_MS: u64 = 400;
const OTHERS_MS: u64 = 100;
const KEYS: u64 = 100_000;

/// Runs the training load and shuts each server down gracefully. It covers `io_uring` if available, epoll, an
/// append-only file with a replica, and TLS.
///
/// # Errors
/// Returns an error if a server fails to start or sends an unexpected reply.
pub fn execute(program: &Program, directory: &Path) -> Outcome {
    let plain = |label| ServerConfig::new(label, program, SERVER_CPU);
    let mut epoll = plain("epoll");
    epoll.settings.push("io-backend epoll".to_owned());
    let mut attached = plain("file and replica");
    attached.settings = ["io-threads 1", "appendonly yes"].map(str::to_owned).into();
    attached.replica_cpu = Some(GENERATOR_CPU);
    let encrypted = ServerConfig { is_encrypted: true, ..plain("TLS") };
    let others = [&COMMANDS[..], &[ZADD_BIG], &SCRIPTS].concat();
    for (start, others) in
        [(plain("plain"), &others[..]), (epoll, &[]), (attached, &[]), (encrypted, &[])]
    {
        eprintln!("training: {}", start.label);
        let directory = directory.join(start.label.replace(' ', "-"));
        let mut server = Server::start(start, &directory)?;
        for (workloads, window_ms) in [(&HOT[..], HOT_MS), (others, OTHERS_MS)] {
            let plan = Plan { rounds: 1, warm_ms: 0, window_ms, keys: KEYS, seed: 1 };
            server.resume();
            fill(&server, workloads, plan)?;
            for &workload in workloads {
                for pipeline in PIPELINES {
                    let (connections, keys) = (CONNECTIONS, plan.keys);
                    let load = Load { workload, connections, pipeline, keys, seed: plan.seed };
                    one(&mut server, &load, plan)?;
                }
            }
        }
        server.end()?;
    }
    Ok(())
}
