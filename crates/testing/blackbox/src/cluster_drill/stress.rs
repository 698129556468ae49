//! Runs clusters with different node timeouts side by side, on saturated CPUs and with packet loss between their nodes.
//!
//! No node fails, so every failover is a false one. The clients' packets are not dropped, so that they notice short outages.

use super::{ELECTION_WON, count_in_logs, start};
use base::clock;
use harness::deployment::{Deployment, NODE_TIMEOUT_MS};
use harness::failure::Outcome;
use harness::firewall::Firewall;
use harness::node::Node;
use harness::process::Process;
use harness::program::Program;
use harness::shards::{SHARDS, SLOTS};
use harness::verdicts::Verdicts;
use harness::{parallel, run, wait};
use std::path::Path;
use std::time::Duration;

/// The `cluster-node-timeout` of each cluster. Those from [`NODE_TIMEOUT_MS`] on must have no failover.
const TIMEOUTS_MS: [u64; 4] = [500, 1000, 2000, 3000];
const LOSS: &str = "ip saddr != 127.0.0.1 ip daddr != 127.0.0.1 numgen random mod 100 lt 5";
const WRITE_INTERVAL: Duration = Duration::from_millis(10);
/// The number of keys of each shard.
const KEYS: u64 = 1000;

/// The faults and their duration.
pub(super) struct Plan<'a> {
    pub(super) firewall: &'a Firewall,
    pub(super) seconds: u64,
    /// The number of processes that use as much CPU time as they get.
    pub(super) busy: usize,
}

/// The replies to the writes of a cluster.
#[derive(Clone, Copy, Default)]
struct Replies {
    acknowledged: u64,
    cluster_down: u64,
}

pub(super) fn execute(
    program: &Program,
    directory: &Path,
    plan: &Plan<'_>,
    verdicts: &mut Verdicts,
) -> Outcome {
    let mut clusters = Vec::new();
    for (number, timeout) in TIMEOUTS_MS.map(|timeout| timeout.to_string()).iter().enumerate() {
        let cluster = start(program, &directory.join(timeout), number)?;
        for node in &cluster.nodes {
            node.query(&["CONFIG", "SET", "cluster-node-timeout", timeout])?;
        }
        clusters.push(cluster);
    }
    let busy = (0..plan.busy).map(|_| Process::spawn(run::command("sha256sum", &["/dev/zero"])));
    let busy = busy.collect::<Outcome<Vec<_>>>()?;
    plan.firewall.drop_only(&[LOSS.to_owned()])?;
    let replies = write_to_all(&clusters, plan.seconds);
    plan.firewall.drop_only(&[])?;
    drop(busy);
    println!(
        "| `cluster-node-timeout` | Failovers | `FAIL` marks | `CLUSTERDOWN` replies | Acknowledged writes |"
    );
    println!("|--:|--:|--:|--:|--:|");
    let mut findings = Vec::new();
    for ((timeout, cluster), replies) in TIMEOUTS_MS.into_iter().zip(&clusters).zip(replies) {
        let Replies { acknowledged, cluster_down } = replies;
        let failovers = count_in_logs(&cluster.nodes, ELECTION_WON)?;
        let marks = count_in_logs(&cluster.nodes, "Marking node")?;
        println!("| {timeout} | {failovers} | {marks} | {cluster_down} | {acknowledged} |");
        if timeout >= NODE_TIMEOUT_MS && (failovers > 0 || acknowledged == 0) {
            findings.push(format!("{timeout} ms: {failovers} failovers, {acknowledged} writes"));
        }
    }
    verdicts.findings(&format!("no failover with a timeout from {NODE_TIMEOUT_MS} ms"), &findings);
    let recovery = clusters.iter().try_for_each(|cluster| cluster.ready().map(drop));
    verdicts.outcome("all clusters are healthy afterwards", recovery);
    Ok(())
}

/// Runs one client for each shard, and returns the replies of each cluster.
fn write_to_all(clusters: &[Deployment], seconds: u64) -> Vec<Replies> {
    let mut totals = vec![Replies::default(); clusters.len()];
    let clients = clusters.len() * SHARDS;
    let work = |client: usize| {
        let cluster = client / SHARDS;
        (cluster, write(&clusters[cluster].nodes, client % SHARDS, seconds))
    };
    parallel::run((0..clients).collect(), clients, work, |(cluster, replies)| {
        totals[cluster].acknowledged += replies.acknowledged;
        totals[cluster].cluster_down += replies.cluster_down;
    });
    totals
}

/// Writes to a shard, and switches to its other node after a redirection or a failed connection.
fn write(nodes: &[Node], shard: usize, seconds: u64) -> Replies {
    let start = clock::monotonic();
    let value = "x".repeat(100);
    let mut replies = Replies::default();
    let mut node = shard;
    let mut wire = nodes[shard].wire();
    while clock::monotonic().since(start).0 < seconds * 1000 {
        let key = format!("{{{}}}{}", SLOTS[shard].2, replies.acknowledged % KEYS);
        match wire.as_mut().ok().and_then(|wire| wire.call(&["SET", &key, &value]).ok()) {
            Some(reply) if !reply.is_error() => replies.acknowledged += 1,
            Some(reply) if reply.as_error().is_some_and(|text| text.starts_with("CLUSTERDOWN")) => {
                replies.cluster_down += 1;
            }
            _ => {
                node = (node + SHARDS) % (2 * SHARDS);
                wire = nodes[node].wire();
            }
        }
        wait::pause(WRITE_INTERVAL);
    }
    replies
}
