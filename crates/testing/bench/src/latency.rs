//! `cargo xtask bench --latency`: measures request latency at 50% of the server's maximum throughput.
//!
//! Each round measures the saturated throughput of each server. It then sends evenly spaced requests at half of that
//! rate, and at half of the rate of Redis. Latency is measured from the time at which a request was scheduled.

use super::generator::Load;
use super::report::{Sample, check_target, float, head, median};
use super::rounds::{fill, measured};
use super::server::{self, Server, ServerConfig};
use super::workload::{GET, SET, Workload};
use super::{BenchContext, CONNECTIONS, GENERATOR_CPU, REDIS, REDOUBT, SERVER_CPU};
use harness::failure::Outcome;
use harness::verdicts::Verdicts;
use std::fmt::Write;

/// The maximum ratio of the p99 latency to that of Redis.
const TARGET: f64 = 1.0;
/// The measured workloads.
const WORKLOADS: [Workload; 2] = [GET, SET];

/// The measurements of one server under one workload, with one value per round.
#[derive(Clone, Debug, Default)]
struct Results {
    /// Operations per second at saturation.
    rate: Vec<f64>,
    /// Latencies at half of that rate.
    at_own: Vec<Sample>,
    /// Latencies at half of the saturated rate of Redis.
    at_redis: Vec<Sample>,
}

impl Results {
    fn shown(samples: &[Sample]) -> String {
        let of = |metric: fn(&Sample) -> u64| {
            median(&samples.iter().map(|sample| float(metric(sample))).collect::<Vec<_>>())
        };
        format!("{:.0}, {:.0}", of(|sample| sample.p50_us), of(|sample| sample.p99_us))
    }

    fn p99(samples: &[Sample]) -> f64 {
        median(&samples.iter().map(|sample| float(sample.p99_us)).collect::<Vec<_>>())
    }
}

/// Runs the benchmark, checks the targets and returns the report.
///
/// # Errors
/// Returns an error if a server fails to start or sends an unexpected reply.
pub fn measure(with: &BenchContext<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    let mut servers = Vec::new();
    for (number, (label, program)) in with.programs.iter().enumerate() {
        let start = ServerConfig::new(label, program, SERVER_CPU);
        let mut server = Server::start(start, &with.directory.join(number.to_string()))?;
        server::pin(GENERATOR_CPU)?;
        fill(&server, &WORKLOADS, with.plan)?;
        server.pause()?;
        servers.push(server);
    }
    let mut all = vec![vec![Results::default(); servers.len()]; WORKLOADS.len()];
    for round in 0..with.plan.rounds {
        eprintln!("round {} of {}", round + 1, with.plan.rounds);
        let seed = with.plan.seed + u64::try_from(round)?;
        for (workload, results) in WORKLOADS.into_iter().zip(&mut all) {
            let load = Load {
                workload,
                connections: CONNECTIONS,
                pipeline: 1,
                keys: with.plan.keys,
                seed,
            };
            let count = servers.len();
            for at in (0..count).map(|turn| (turn + round) % count) {
                let rate = saturated(&mut servers[at], &load, with)?;
                results[at].rate.push(rate);
            }
            let baseline = median(&results[REDIS].rate);
            for at in (0..count).map(|turn| (turn + round) % count) {
                let own = median(&results[at].rate);
                let sample = paced(&mut servers[at], &load, with, own / 2.0)?;
                results[at].at_own.push(sample);
                let sample = paced(&mut servers[at], &load, with, baseline / 2.0)?;
                results[at].at_redis.push(sample);
            }
        }
    }
    let how = format!("{CONNECTIONS} connections, P1, requests sent evenly");
    let mut text = head(with.argv, with.plan, &how);
    for (workload, results) in WORKLOADS.iter().zip(&all) {
        let _ = writeln!(
            text,
            "\n| {}: p50, p99 in microseconds | saturated, ops/s | at 50% of own rate | at 50% of Redis rate |\n|---|---|---|---|",
            workload.name
        );
        for (server, results) in servers.iter().zip(results) {
            let _ = writeln!(
                text,
                "| {} | {:.0} k | {} | {} |",
                server.label,
                median(&results.rate) / 1000.0,
                Results::shown(&results.at_own),
                Results::shown(&results.at_redis)
            );
        }
        let (redoubt, redis) = (&results[REDOUBT], &results[REDIS]);
        for (at, redoubt, redis) in [
            ("its own", &redoubt.at_own, &redis.at_own),
            ("Redis", &redoubt.at_redis, &redis.at_redis),
        ] {
            let name =
                format!("bench: p99 of {} at half of {at} saturation vs Redis", workload.name);
            check_target(verdicts, &name, Results::p99(redoubt) / Results::p99(redis), TARGET);
        }
    }
    Ok(text)
}

fn saturated(server: &mut Server, load: &Load, with: &BenchContext<'_>) -> Outcome<f64> {
    server.resume();
    let mut generator = server.generator(load)?;
    let sample = measured(server, &mut generator, with.plan)?;
    drop(generator);
    server.pause()?;
    Ok(sample.rate())
}

#[allow(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "operations per second, far below 2^53"
)]
fn paced(server: &mut Server, load: &Load, with: &BenchContext<'_>, rate: f64) -> Outcome<Sample> {
    server.resume();
    let mut generator = server.generator(load)?;
    generator.run_paced(with.plan.warm_ms, rate as u64, false)?;
    generator.reset();
    let elapsed_us = generator.run_paced(with.plan.window_ms, rate as u64, false)?;
    let sample = generator.sample(elapsed_us, 0);
    drop(generator);
    server.pause()?;
    Ok(sample)
}
