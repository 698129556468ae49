//! `cargo xtask bench --syncing`: measures the duration of a full sync and the replication lag.
//!
//! The programs alternate. The sync time lasts from REPLICAOF on a new replica until its link is up. Then, under a
//! fixed write rate, a probe writes a number to the primary and polls the replica until the number appears. Finally the
//! replica is suspended while clients write as fast as they can, and its catch-up rate is measured.

use super::generator::{Generator, Load, fill};
use super::report::{check_target, float, median, table_header, table_row};
use super::workload::SET;
use super::{BenchContext, Plan, REDOUBT};
use base::clock;
use harness::failure::Outcome;
use harness::node::Node;
use harness::program::Program;
use harness::verdicts::Verdicts;
use harness::wait;
use harness::wire::Wire;
use rustix::process::Signal;
use std::fs;
use std::path::Path;
use std::time::Duration;

/// Writes per second in addition to the probe.
const PACE: u64 = 200_000;
/// The pipeline depth.
const BATCH: usize = 16;
/// The timeout for a full sync.
const LIMIT_MS: u64 = 300_000;
/// The pause between two probe writes.
const PROBE_PAUSE_MS: u64 = 5;
/// The maximum time for which the replica is suspended. The primary buffers the writes in memory, which is limited.
const STILL_MS_MAX: u64 = 1_500;
/// The maximum ratio of the full sync time to that of the fastest peer.
const SYNC_TARGET: f64 = 0.6;
/// The maximum p99 replication lag.
const LAG_TARGET_MS: f64 = 20.0;

/// The measurements of one program.
#[derive(Default)]
struct Measurements {
    /// The duration of each full sync.
    sync_s: Vec<f64>,
    /// The replication lag of each probe write.
    lag_ms: Vec<f64>,
    /// The catch-up rate of each round, in MB/s.
    caught_up: Vec<f64>,
}

impl Measurements {
    /// Returns a percentile of the replication lag.
    fn lag(&self, hundredths: usize) -> f64 {
        let mut sorted = self.lag_ms.clone();
        sorted.sort_by(f64::total_cmp);
        let last = sorted.len().saturating_sub(1);
        sorted.get((sorted.len() * hundredths / 100).min(last)).copied().unwrap_or(f64::NAN)
    }
}

/// Runs the benchmark, checks the targets and returns the report.
///
/// # Errors
/// Returns an error if a server fails to start or a replica does not synchronize.
pub fn measure(with: &BenchContext<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    let BenchContext { programs, directory, plan, .. } = with;
    let mut primaries = Vec::new();
    for (number, (label, program)) in programs.iter().enumerate() {
        eprintln!("filling {label}");
        let directory = directory.join(format!("syncing-{number}"));
        let mut node = Node::server(program, &directory, ports::free(1)?, &[])?;
        for data in SET.data {
            fill(node.port, *data, plan.keys)?;
        }
        signal(&mut node, Signal::STOP);
        primaries.push((node, Measurements::default()));
    }
    for round in 0..plan.rounds {
        eprintln!("round {} of {}", round + 1, plan.rounds);
        for turn in 0..primaries.len() {
            let at = (turn + round) % primaries.len();
            let (primary, results) = &mut primaries[at];
            signal(primary, Signal::CONT);
            one(primary, &programs[at].1, &directory.join("syncing-replica"), *plan, results)?;
            signal(primary, Signal::STOP);
        }
    }
    let results: Vec<Measurements> = primaries.into_iter().map(|(_, results)| results).collect();
    let mut text = format!("{} keys, {} rounds.\n\n", plan.keys, plan.rounds);
    text += &table_header("Measurement", &with.labels());
    text +=
        &table_row("Full sync, s", results.iter().map(|of| format!("{:.2}", median(&of.sync_s))));
    for percentile in [50, 99] {
        let cells = results.iter().map(|of| format!("{:.2}", of.lag(percentile)));
        text += &table_row(&format!("Replication lag, p{percentile}, ms"), cells);
    }
    let rates = results.iter().map(|of| format!("{:.0}", median(&of.caught_up)));
    text += &table_row("Catch-up rate, MB per second", rates);
    let fastest_s = results[1..].iter().map(|of| median(&of.sync_s)).fold(f64::NAN, f64::min);
    let ratio = median(&results[REDOUBT].sync_s) / fastest_s;
    let lag_ms = results[REDOUBT].lag(99);
    check_target(verdicts, "syncing: full sync time vs the fastest peer,", ratio, SYNC_TARGET);
    check_target(verdicts, "syncing: p99 replication lag in ms,", lag_ms, LAG_TARGET_MS);
    Ok(text)
}

fn signal(node: &mut Node, signal: Signal) {
    if let Some(process) = node.process() {
        process.signal(signal);
    }
}

fn one(
    primary: &Node,
    program: &Program,
    directory: &Path,
    plan: Plan,
    results: &mut Measurements,
) -> Outcome {
    let mut replica = Node::server(program, directory, ports::free(1)?, &[])?;
    let begun = clock::monotonic_us();
    replica.query(&["REPLICAOF", "127.0.0.1", &primary.port.to_string()])?;
    wait::closely("the full sync", LIMIT_MS, || {
        (replica.info("replication", "master_link_status") == "up").then_some(())
    })?;
    results.sync_s.push(float(clock::monotonic_us() - begun) / 1e6);
    let load =
        Load { workload: SET, connections: 50, pipeline: BATCH, keys: plan.keys, seed: plan.seed };
    let mut generator = Generator::connect(primary.port, None, &load)?;
    generator.run_during(PACE / BATCH as u64, false, || probe(primary, &replica, plan, results))?;
    drop(generator);
    results.caught_up.push(catch_up(primary, &mut replica, &load, plan)?);
    replica.kill();
    Ok(fs::remove_dir_all(directory)?)
}

/// Suspends the replica while clients write, and returns its catch-up rate in MB/s.
fn catch_up(primary: &Node, replica: &mut Node, load: &Load, plan: Plan) -> Outcome<f64> {
    let offset = |node: &Node, name| node.info("replication", name).parse().unwrap_or(0_u64);
    let start = offset(replica, "slave_repl_offset");
    signal(replica, Signal::STOP);
    let written = Generator::connect(primary.port, None, load)
        .and_then(|mut generator| generator.run(plan.window_ms.min(STILL_MS_MAX)));
    signal(replica, Signal::CONT);
    written?;
    let begun = clock::monotonic_us();
    let end = offset(primary, "master_repl_offset");
    wait::closely("the replica to catch up", LIMIT_MS, || {
        (offset(replica, "slave_repl_offset") >= end).then_some(())
    })?;
    Ok(float(end - start) / float(clock::monotonic_us() - begun))
}

/// Writes numbers to the primary and measures the time until each is visible on the replica.
fn probe(primary: &Node, replica: &Node, plan: Plan, results: &mut Measurements) -> Outcome {
    let wire = |node: &Node| Wire::open(node.port, LIMIT_MS, None);
    let mut there = wire(primary)?;
    let mut here = wire(replica)?;
    let end = clock::monotonic_us() + plan.window_ms * 1000;
    let mut number = 0;
    while clock::monotonic_us() < end {
        number += 1;
        let text = number.to_string();
        there.ok(&["SET", "probe", &text])?;
        let written = clock::monotonic_us();
        while here.ok(&["GET", "probe"])?.as_bytes() != Some(text.as_bytes()) {}
        results.lag_ms.push(float(clock::monotonic_us() - written) / 1000.0);
        wait::pause(Duration::from_millis(PROBE_PAUSE_MS));
    }
    Ok(())
}
