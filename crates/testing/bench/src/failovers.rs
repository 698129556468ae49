//! `cargo xtask bench --failovers`: measures how long a cluster shard rejects writes after its primary is killed.
//!
//! Each round kills the primary of the next shard and retries a write on its replica until it succeeds. The old primary
//! is then restarted and rejoins as a replica.

use super::report::{check_target, float, machine, median};
use super::{BenchContext, REDIS, REDOUBT};
use base::clock;
use harness::deployment::NODE_TIMEOUT_MS;
use harness::failure::Outcome;
use harness::node::Node;
use harness::shards::{self, LIMIT_MS, SHARDS, SLOTS};
use harness::verdicts::Verdicts;
use harness::wait;
use std::fmt::Write;

/// The maximum ratio of the failover time to that of Redis.
const TARGET: f64 = 1.0;

/// Runs the benchmark, checks the target and returns the report.
///
/// # Errors
/// Returns an error if a cluster does not form, or no replica is promoted.
pub fn measure(with: &BenchContext<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    let BenchContext { programs, directory, argv, plan, .. } = with;
    let mut text = format!(
        "Host: {}. Command: `cargo xtask {}`. Three shards, `cluster-node-timeout {NODE_TIMEOUT_MS}`, {} kills.\n\n\
         | from the kill to the next write, ms | median | min | max |\n|---|---|---|---|\n",
        machine(),
        argv.join(" "),
        plan.rounds
    );
    let mut medians = Vec::new();
    for (number, (label, program)) in programs.iter().enumerate() {
        let directory = directory.join(number.to_string());
        let mut nodes = shards::start(&directory, [program; 2 * SHARDS], false)?;
        let mut gaps = Vec::new();
        for round in 0..plan.rounds {
            eprintln!("{label}: round {} of {}", round + 1, plan.rounds);
            gaps.push(one(&mut nodes, round % SHARDS)?);
        }
        let middle = median(&gaps);
        let (least, most) = (
            gaps.iter().fold(f64::INFINITY, |one, it| one.min(*it)),
            gaps.iter().fold(0.0, |one: f64, it| one.max(*it)),
        );
        let _ = writeln!(text, "| {label} | {middle:.0} | {least:.0} | {most:.0} |");
        medians.push(middle);
    }
    check_target(verdicts, "failovers: time vs Redis,", medians[REDOUBT] / medians[REDIS], TARGET);
    Ok(text)
}

/// Kills the primary of a shard and returns the milliseconds until the shard accepts a write.
fn one(nodes: &mut [Node], shard: usize) -> Outcome<f64> {
    let (first, second) = (shard, shard + SHARDS);
    let leads = nodes[first].info("replication", "role") == "master";
    let (old, next) = if leads { (first, second) } else { (second, first) };
    let key = format!("{{{}}}", SLOTS[shard].2);
    let killed = clock::monotonic_us();
    nodes[old].kill();
    wait::closely("the replica to accept writes", LIMIT_MS, || {
        nodes[next].query(&["SET", &key, "value"]).ok()
    })?;
    let gap = float(clock::monotonic_us() - killed) / 1000.0;
    nodes[old].start()?;
    nodes[old].linked()?;
    shards::agree(nodes)?;
    Ok(gap)
}
