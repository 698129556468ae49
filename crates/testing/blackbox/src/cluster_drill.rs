//! `cargo xtask cluster-drill`: tests `cluster-fast-failover` with real processes.
//!
//! A cluster must replace a killed primary long before the node timeout, and must not replace a healthy one.

mod kills;
mod rejections;
mod stress;

use harness::deployment::{Deployment, Options};
use harness::failure::Outcome;
use harness::firewall::{self, Firewall};
use harness::node::Node;
use harness::program::Program;
use harness::shards::{self, LIMIT_MS, SHARDS, SLOTS};
use harness::subject::Binary;
use harness::verdicts::Verdicts;
use harness::{parallel, wait, workspace};
use std::fs;
use std::path::Path;

/// The default `cluster-node-timeout`. It is long enough to tell a fast failover from an ordinary one on a busy host.
const LONG_TIMEOUT_MS: u64 = 15_000;
/// The maximum time of a fast failover.
const FAILOVER_MAX_MS: u64 = LONG_TIMEOUT_MS / 3;
/// The log line of a promoted replica.
const ELECTION_WON: &str = "Failover election won";

/// The options of the task.
#[derive(clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    binary: Binary,
    /// The number of kills of the primary that the client libraries write to
    #[arg(long, default_value_t = 20, group = "drill")]
    kills: usize,
    /// Instead, reject connections to a healthy primary, for this long in each variant; requires root
    #[arg(long, value_name = "SECONDS", group = "drill")]
    rejections: Option<u64>,
    /// Instead, saturate the CPUs and drop 5% of the packets for this long; requires root
    #[arg(long, value_name = "SECONDS", group = "drill")]
    stress: Option<u64>,
    /// The number of busy processes with --stress [default: 2 for each core]
    #[arg(long, requires = "stress")]
    busy: Option<usize>,
    /// The task runs in its own namespace
    #[arg(long = "inside", hide = true)]
    is_inside: bool,
}

/// Runs the task.
///
/// # Errors
/// Returns an error if a cluster or a client fails, a failover is slow or unnecessary, or a write is lost.
pub fn task(arguments: &Arguments) -> Outcome {
    let program = arguments.binary.resolve()?.with_fast_failover();
    let mut verdicts = Verdicts::default();
    match (arguments.rejections, arguments.stress) {
        (None, None) => {
            let directory = workspace::scratch("cluster-kills")?;
            kills::execute(&program, &directory, arguments.kills, &mut verdicts)?;
        }
        _ if !arguments.is_inside => return firewall::rerun_in_namespace(),
        (Some(seconds), _) => {
            let directory = workspace::scratch("cluster-rejections")?;
            rejections::execute(&program, &directory, &Firewall::new()?, seconds, &mut verdicts)?;
        }
        (None, Some(seconds)) => {
            let busy = arguments.busy.unwrap_or(2 * parallel::cores());
            let firewall = Firewall::new()?;
            let directory = workspace::scratch("cluster-stress")?;
            let plan = stress::Plan { firewall: &firewall, seconds, busy };
            stress::execute(&program, &directory, &plan, &mut verdicts)?;
        }
    }
    verdicts.finish()
}

/// Returns the address of a node in the cluster with the number `cluster`.
fn host(cluster: usize, node: usize) -> String {
    format!("127.0.{}.{}", cluster + 1, node + 1)
}

/// Starts three shards with an AOF and the long timeout. Each node has its own address, for the firewall.
fn start(program: &Program, directory: &Path, cluster: usize) -> Outcome<Deployment> {
    let options = Options {
        hosts: (0..2 * SHARDS).map(|node| host(cluster, node)).collect(),
        settings: vec![format!("cluster-node-timeout {LONG_TIMEOUT_MS}"), "appendonly yes".into()],
        ..shards::options()
    };
    Deployment::start(program, directory, &options)
}

/// Kills the primary of the first shard, and returns the milliseconds until its replica accepts a write.
fn fail_over(nodes: &mut [Node], primary: usize) -> Outcome<u64> {
    let key = format!("{{{}}}", SLOTS[0].2);
    let killed = base::clock::monotonic();
    nodes[primary].kill();
    wait::closely("the replica to accept writes", LIMIT_MS, || {
        nodes[SHARDS - primary].query(&["SET", &key, "value"]).ok()
    })?;
    Ok(base::clock::monotonic().since(killed).0)
}

/// Returns how often `text` occurs in the logs of all nodes.
fn count_in_logs(nodes: &[Node], text: &str) -> Outcome<usize> {
    nodes.iter().map(|node| Ok(fs::read_to_string(node.log())?.matches(text).count())).sum()
}
