//! `cargo xtask bench --handshakes`: measures the latency of TLS clients while other clients connect.
//!
//! The server has a dedicated CPU. Each handshake is a full mTLS handshake, followed by a PING.

use super::client_latency::{self, Latencies};
use super::generator::{Generator, Load};
use super::report::{Sample, float, head, median};
use super::rounds::fill;
use super::server::{self, Server, ServerConfig};
use super::workload::GET;
use super::{BenchContext, CONNECTIONS, GENERATOR_CPU, Plan, REDOUBT, SERVER_CPU};
use base::clock;
use harness::failure::{Failure, Outcome, ensure};
use harness::node::REPLY_MS;
use harness::verdicts::Verdicts;
use harness::wait;
use harness::wire::Wire;
use std::fmt::Write;
use std::sync::Barrier;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;
use transport::tls::Connector;

/// Handshakes per second.
const RATE: u64 = 500;
/// The minimum fraction of that rate that must be achieved.
const RATE_TARGET: f64 = 0.95;
/// The number of threads that perform handshakes.
const HANDSHAKE_THREADS: usize = 8;
/// The interval between two handshakes of one thread.
const STEP_US: u64 = HANDSHAKE_THREADS as u64 * 1_000_000 / RATE;

/// Runs the benchmark, checks the targets and returns the report.
///
/// # Errors
/// Returns an error if a server fails to start or sends an unexpected reply.
pub fn measure(with: &BenchContext<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    let mut servers = Vec::new();
    for (number, (label, program)) in with.programs.iter().enumerate() {
        let start =
            ServerConfig { is_encrypted: true, ..ServerConfig::new(label, program, SERVER_CPU) };
        let mut server = Server::start(start, &with.directory.join(number.to_string()))?;
        server::pin(GENERATOR_CPU)?;
        fill(&server, &[GET], with.plan)?;
        server.pause()?;
        servers.push(server);
    }
    let mut all = vec![(Latencies::default(), Vec::new()); servers.len()];
    for round in 0..with.plan.rounds {
        eprintln!("round {} of {}", round + 1, with.plan.rounds);
        let seed = with.plan.seed + u64::try_from(round)?;
        let (connections, keys) = (CONNECTIONS, with.plan.keys);
        let load = Load { workload: GET, connections, pipeline: 1, keys, seed };
        for (server, (found, rates)) in servers.iter_mut().zip(&mut all) {
            server.resume();
            let mut generator = server.generator(&load)?;
            found.usual.push(client_latency::measure(&mut generator, with.plan)?);
            let (sample, rate) = under_load(server, &mut generator, with.plan)?;
            found.under_load.push(sample);
            rates.push(rate);
            drop(generator);
            server.pause()?;
        }
    }
    let how = format!("{CONNECTIONS} connections send {} GETs per second", client_latency::RATE);
    let mut text = head(with.argv, with.plan, &how);
    let _ = writeln!(
        text,
        "\n| p50, p99 in microseconds | baseline | with {RATE} handshakes per second | achieved handshakes per second |\n\
         |---|---|---|---|"
    );
    for (server, (found, rates)) in servers.iter().zip(&all) {
        let _ = writeln!(text, "| {} | {} | {:.0} |", server.label, found.shown(), median(rates));
    }
    let (found, rates) = &all[REDOUBT];
    found.check_target(verdicts, &format!("with {RATE} handshakes per second"));
    let rate = median(rates);
    let achieved = ensure(rate >= float(RATE) * RATE_TARGET, || format!("measured {rate:.0}"));
    verdicts.outcome(&format!("bench: {RATE} handshakes per second"), achieved);
    Ok(text)
}

/// Measures latency while other clients connect. Also returns the achieved handshakes per second.
fn under_load(server: &Server, generator: &mut Generator, plan: Plan) -> Outcome<(Sample, f64)> {
    let encrypted = server.encrypted().cloned();
    let (port, connector) = encrypted.ok_or_else(|| Failure::new("the server has no TLS"))?;
    let (begin, is_over) = (Barrier::new(HANDSHAKE_THREADS + 1), AtomicBool::new(false));
    thread::scope(|scope| {
        let connect_loop = || connect_repeatedly(port, &connector, &begin, &is_over);
        let threads: Vec<_> = (0..HANDSHAKE_THREADS).map(|_| scope.spawn(connect_loop)).collect();
        begin.wait();
        let start = clock::monotonic_us();
        let sample = client_latency::measure(generator, plan);
        is_over.store(true, Ordering::Relaxed);
        let elapsed_us = clock::monotonic_us() - start;
        let mut count = 0;
        for connect_loop in threads {
            count += connect_loop.join().map_err(|_| Failure::new("a thread panicked"))?;
        }
        Ok((sample?, float(count) * 1e6 / float(elapsed_us)))
    })
}

/// Connects repeatedly from `begin` until `is_over` is set. Returns the number of successful handshakes.
fn connect_repeatedly(
    port: u16,
    connector: &Connector,
    begin: &Barrier,
    is_over: &AtomicBool,
) -> u64 {
    begin.wait();
    let (mut count, mut due_us) = (0, clock::monotonic_us());
    while !is_over.load(Ordering::Relaxed) {
        wait::pause(Duration::from_micros(due_us.saturating_sub(clock::monotonic_us())));
        due_us += STEP_US;
        let connected = Wire::open_over(port, REPLY_MS, None, Some(connector))
            .and_then(|mut wire| wire.ok(&["PING"]));
        match connected {
            Ok(_) => count += 1,
            Err(failure) => eprintln!("TLS handshake failed: {failure}"),
        }
    }
    count
}
