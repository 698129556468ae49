//! `cargo xtask bench --failovers`: measures how long a cluster shard rejects writes after its primary has failed.
//!
//! Each round kills or suspends the primary of the next shard, and retries a write on its replica until it succeeds. The old
//! primary is then restarted and rejoins as a replica. A suspended process closes no connection, like a lost host.

use super::report::{check_target, float, median, table_header, table_row};
use super::{BenchContext, REDOUBT};
use base::clock;
use harness::deployment::NODE_TIMEOUT_MS;
use harness::failure::Outcome;
use harness::node::Node;
use harness::shards::{self, LIMIT_MS, SHARDS, SLOTS};
use harness::verdicts::Verdicts;
use harness::wait;
use rustix::process::Signal;

/// Each fault, with the target for Redoubt's median in milliseconds.
const FAULTS: [(&str, Signal, u64); 2] =
    [("`kill -9`", Signal::KILL, 300), ("Lost host", Signal::STOP, NODE_TIMEOUT_MS + 1000)];

/// Runs the benchmark, checks the targets and returns the report.
///
/// # Errors
/// Returns an error if a cluster does not form, or no replica is promoted.
pub fn measure(with: &BenchContext<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    let BenchContext { programs, directory, plan, .. } = with;
    let mut text = format!("`cluster-node-timeout {NODE_TIMEOUT_MS}`, {} rounds.\n\n", plan.rounds);
    text += &table_header("Time until writes resume, ms", &with.labels());
    for (name, signal, target_ms) in FAULTS {
        let mut cells = Vec::new();
        for (number, (label, program)) in programs.iter().enumerate() {
            let program = program.clone().with_fast_failover();
            let mut nodes = shards::start(directory, [&program; 2 * SHARDS], false)?;
            let mut gaps = Vec::new();
            for round in 0..plan.rounds {
                let gap = one(&mut nodes, round % SHARDS, signal)?;
                eprintln!("{label}, {name}: round {} of {}: {gap:.0} ms", round + 1, plan.rounds);
                gaps.push(gap);
            }
            gaps.sort_by(f64::total_cmp);
            let least = gaps[0];
            let middle = median(&gaps);
            let most = gaps[gaps.len() - 1];
            cells.push(format!("{middle:.0} ({least:.0} to {most:.0})"));
            if number == REDOUBT {
                check_target(
                    verdicts,
                    &format!("failovers: {name}, ms,"),
                    middle,
                    float(target_ms),
                );
            }
        }
        text += &table_row(name, cells);
    }
    Ok(text)
}

/// Sends `signal` to the primary of a shard, and returns the milliseconds until the shard accepts a write.
fn one(nodes: &mut [Node], shard: usize, signal: Signal) -> Outcome<f64> {
    let first = shard;
    let second = shard + SHARDS;
    let is_first_primary = nodes[first].info("replication", "role") == "master";
    let (old, next) = if is_first_primary { (first, second) } else { (second, first) };
    let key = format!("{{{}}}", SLOTS[shard].2);
    let failed = clock::monotonic_us();
    if let Some(process) = nodes[old].process() {
        process.signal(signal);
    }
    wait::closely("the replica to accept writes", LIMIT_MS, || {
        nodes[next].query(&["SET", &key, "value"]).ok()
    })?;
    let gap = float(clock::monotonic_us() - failed) / 1000.0;
    nodes[old].kill();
    nodes[old].start()?;
    nodes[old].linked()?;
    shards::agree(nodes)?;
    Ok(gap)
}
