//! `cargo xtask bench --long-script`: measures client latency while a script runs an infinite loop. The server has two
//! event loops and is not pinned.
//!
//! The clients do not access the script's key. Half of them are served by the event loop that moved the script to the
//! script thread.

use super::client_latency::{self, Latencies};
use super::generator::Load;
use super::report::head;
use super::rounds::fill;
use super::server::{self, Server, ServerConfig};
use super::workload::{GET_TEN, PING};
use super::{BenchContext, CONNECTIONS, GENERATOR_CPU, REDOUBT};
use harness::failure::{Failure, Outcome};
use harness::node::REPLY_MS;
use harness::verdicts::Verdicts;
use harness::wait;
use harness::wire::Wire;
use std::fmt::Write;
use std::thread;

/// A script that reads its key until it is killed.
const SCRIPT: &str = "while true do redis.call('GET', KEYS[1]) end";
/// The timeout for the script's reply.
const LIMIT_MS: u64 = 600_000;

/// Runs the benchmark, checks the target and returns the report.
///
/// # Errors
/// Returns an error if the server fails to start or sends an unexpected reply.
pub fn measure(with: &BenchContext<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    let (label, program) = &with.programs[REDOUBT];
    let settings = vec!["io-threads 2".to_owned(), "appendonly no".to_owned()];
    let start = ServerConfig { cpu: None, settings, ..ServerConfig::new(label, program, 0) };
    let server = Server::start(start, &with.directory)?;
    server::pin(GENERATOR_CPU)?;
    fill(&server, &[GET_TEN], with.plan)?;
    let how =
        format!("{CONNECTIONS} connections send {} requests per second", client_latency::RATE);
    let mut text = head(with.argv, with.plan, &how);
    let _ = writeln!(
        text,
        "\n| p50, p99 in microseconds | baseline | while a script runs |\n|---|---|---|"
    );
    for workload in [PING, GET_TEN] {
        let load = Load {
            workload,
            connections: CONNECTIONS,
            pipeline: 1,
            keys: with.plan.keys,
            seed: with.plan.seed,
        };
        let mut found = Latencies::default();
        for round in 0..with.plan.rounds {
            eprintln!("{}: round {} of {}", workload.name, round + 1, with.plan.rounds);
            let mut generator = server.generator(&load)?;
            found.usual.push(client_latency::measure(&mut generator, with.plan)?);
            found
                .under_load
                .push(under_load(&server, || client_latency::measure(&mut generator, with.plan))?);
        }
        let _ = writeln!(text, "| {} | {} |", workload.name, found.shown());
        found.check_target(verdicts, &format!("of {} while a script runs", workload.name));
    }
    Ok(text)
}

/// Runs `action` while the script is running.
fn under_load<T>(server: &Server, action: impl FnOnce() -> Outcome<T>) -> Outcome<T> {
    let port = server.port();
    thread::scope(|scope| {
        let run = move || -> Outcome {
            // The reply arrives when the script is killed.
            let mut wire = Wire::open(port, LIMIT_MS, None)?;
            wire.call(&["EVAL", SCRIPT, "1", "busy"]).map(drop)
        };
        let runner = scope.spawn(run);
        let result = action();
        let mut wire = Wire::open(port, REPLY_MS, None)?;
        wait::until("SCRIPT KILL to succeed", REPLY_MS, || wire.ok(&["SCRIPT", "KILL"]).ok())?;
        runner.join().map_err(|_| Failure::new("a thread panicked"))??;
        result
    })
}
