//! `cargo xtask bench --syncing`: how long a replica takes to copy the data, and how far it is behind what is written.
//!
//! The programs take turns. A fresh replica is told to follow, and the time counts until its link is up. Then writes come
//! at a steady pace while a probe writes a number to the primary and asks the replica until it shows it. In the end the
//! replica stands still while others write as much as they can, and has that to apply.

use super::generator::{Generator, Load, fill};
use super::persistence::wire;
use super::report::{float, judge, machine, median};
use super::workload::SET;
use super::{Measuring, Plan, REDOUBT, STOCK};
use crate::failure::Outcome;
use crate::node::Node;
use crate::program::Program;
use crate::verdicts::Verdicts;
use crate::wait;
use base::clock;
use rustix::process::Signal;
use std::fmt::Write;
use std::fs;
use std::path::Path;
use std::time::Duration;

/// Writes a second beside the probe.
const PACE: u64 = 200_000;
/// Writes sent at once.
const BATCH: usize = 16;
/// Milliseconds that a copy may take.
const LIMIT_MS: u64 = 300_000;
/// Milliseconds between two numbers of the probe.
const PROBE_PAUSE_MS: u64 = 5;
/// Milliseconds for which a replica stands still at most: what is written meanwhile waits in the primary's memory, which
/// has its limit.
const STILL_MS_MAX: u64 = 1_500;
/// How much of stock's time a copy may take.
const SYNC_BAR: f64 = 0.6;
/// Milliseconds that a replica may be behind, but for one probe in a hundred.
const LAG_BAR_MS: f64 = 20.0;

/// What was measured of one program.
#[derive(Default)]
struct Figures {
    /// Seconds of each copy.
    sync_s: Vec<f64>,
    /// Milliseconds until each number was there.
    lag_ms: Vec<f64>,
    /// Megabytes a second that were applied in the end.
    caught_up: Vec<f64>,
}

impl Figures {
    /// What so many hundredths of the probes are below.
    fn lag(&self, hundredths: usize) -> f64 {
        let mut sorted = self.lag_ms.clone();
        sorted.sort_by(f64::total_cmp);
        let last = sorted.len().saturating_sub(1);
        sorted.get((sorted.len() * hundredths / 100).min(last)).copied().unwrap_or(f64::NAN)
    }
}

/// Measures; the table, and the bars.
///
/// # Errors
/// When a server does not start, or a replica does not follow.
pub fn measure(with: &Measuring<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    let Measuring { programs, folder, words, plan, .. } = with;
    let mut primaries = Vec::new();
    for (number, (label, program)) in programs.iter().enumerate() {
        eprintln!("filling {label}");
        let folder = folder.join(format!("syncing-{number}"));
        let mut node = Node::server(program, &folder, ports::free(1)?, &[])?;
        for data in SET.data {
            fill(node.port, *data, plan.keys)?;
        }
        signal(&mut node, Signal::STOP);
        primaries.push((node, Figures::default()));
    }
    for round in 0..plan.rounds {
        eprintln!("round {} of {}", round + 1, plan.rounds);
        for turn in 0..primaries.len() {
            let at = (turn + round) % primaries.len();
            let (primary, figures) = &mut primaries[at];
            signal(primary, Signal::CONT);
            one(primary, &programs[at].1, &folder.join("syncing-replica"), *plan, figures)?;
            signal(primary, Signal::STOP);
        }
    }
    let mut text = format!(
        "Machine: {}. Command: `cargo xtask {}`. {} keys of 64 bytes, {} rounds, {PACE} writes a second.\n\n\
         | | full sync, s | lag p50, ms | lag p99, ms | catches up with, MB/s |\n|---|---|---|---|---|\n",
        machine(),
        words.join(" "),
        plan.keys,
        plan.rounds
    );
    for ((label, _), (node, figures)) in programs.iter().zip(&mut primaries) {
        node.kill();
        let (sync, half, most) = (median(&figures.sync_s), figures.lag(50), figures.lag(99));
        let pace = median(&figures.caught_up);
        let _ = writeln!(text, "| {label} | {sync:.2} | {half:.2} | {most:.2} | {pace:.0} |");
    }
    let (ours, stock) = (&primaries[REDOUBT].1, &primaries[STOCK].1);
    let ratio = median(&ours.sync_s) / median(&stock.sync_s);
    judge(verdicts, "syncing: a full sync, in those of stock,", ratio, SYNC_BAR);
    judge(verdicts, "syncing: the lag of a replica, p99 in ms,", ours.lag(99), LAG_BAR_MS);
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
    folder: &Path,
    plan: Plan,
    figures: &mut Figures,
) -> Outcome {
    let mut replica = Node::server(program, folder, ports::free(1)?, &[])?;
    let begun = clock::monotonic_us();
    replica.ask(&["REPLICAOF", "127.0.0.1", &primary.port.to_string()])?;
    wait::closely("a copy of the data", LIMIT_MS, || {
        (replica.info("replication", "master_link_status") == "up").then_some(())
    })?;
    figures.sync_s.push(float(clock::monotonic_us() - begun) / 1e6);
    let load =
        Load { workload: SET, connections: 50, pipeline: BATCH, keys: plan.keys, seed: plan.seed };
    let mut generator = Generator::connect(primary.port, None, &load)?;
    generator.run_beside(PACE / BATCH as u64, false, || probe(primary, &replica, plan, figures))?;
    drop(generator);
    figures.caught_up.push(catch_up(primary, &mut replica, &load, plan)?);
    replica.kill();
    Ok(fs::remove_dir_all(folder)?)
}

/// The megabytes a second that a replica applies which stood still while others wrote.
fn catch_up(primary: &Node, replica: &mut Node, load: &Load, plan: Plan) -> Outcome<f64> {
    let offset = |node: &Node, name| node.info("replication", name).parse().unwrap_or(0_u64);
    let start = offset(replica, "slave_repl_offset");
    signal(replica, Signal::STOP);
    let written = Generator::connect(primary.port, None, load)
        .and_then(|mut generator| generator.run(plan.window_ms.min(STILL_MS_MAX)));
    signal(replica, Signal::CONT);
    written?;
    let (begun, end) = (clock::monotonic_us(), offset(primary, "master_repl_offset"));
    wait::closely("the rest of the stream", LIMIT_MS, || {
        (offset(replica, "slave_repl_offset") >= end).then_some(())
    })?;
    Ok(float(end - start) / float(clock::monotonic_us() - begun))
}

/// Writes numbers, and takes the time until the replica shows each.
fn probe(primary: &Node, replica: &Node, plan: Plan, figures: &mut Figures) -> Outcome {
    let (mut there, mut here) = (wire(primary)?, wire(replica)?);
    let end = clock::monotonic_us() + plan.window_ms * 1000;
    let mut number = 0;
    while clock::monotonic_us() < end {
        number += 1;
        let text = number.to_string();
        there.ok(&["SET", "probe", &text])?;
        let written = clock::monotonic_us();
        while here.ok(&["GET", "probe"])?.as_bytes() != Some(text.as_bytes()) {}
        figures.lag_ms.push(float(clock::monotonic_us() - written) / 1000.0);
        wait::pause(Duration::from_millis(PROBE_PAUSE_MS));
    }
    Ok(())
}
