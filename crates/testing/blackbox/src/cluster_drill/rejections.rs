//! Rejects connections to a healthy primary with TCP resets, as if its process had exited. It must continue to serve.

use super::{ELECTION_WON, FAILOVER_MAX_MS, count_in_logs, fail_over, host, start};
use base::clock;
use harness::deployment::Deployment;
use harness::failure::{Outcome, ensure};
use harness::firewall::Firewall;
use harness::node::Node;
use harness::program::Program;
use harness::shards::{SHARDS, SLOTS};
use harness::verdicts::Verdicts;
use harness::wait;
use std::path::Path;
use std::time::Duration;

/// The rejected nodes of each variant, and whether the rule covers only the bus port. Node 0 is the primary.
const VARIANTS: [(&str, &[usize], bool); 4] = [
    ("its replica", &[SHARDS], false),
    ("another primary", &[1], false),
    ("its replica and another primary", &[SHARDS, 1], false),
    ("all connections to its bus port", &[1, 2, 3, 4, 5], true),
];
const WRITE_INTERVAL: Duration = Duration::from_millis(20);

pub(super) fn execute(
    program: &Program,
    directory: &Path,
    firewall: &Firewall,
    seconds: u64,
    verdicts: &mut Verdicts,
) -> Outcome {
    let mut cluster = start(program, directory, 0)?;
    for (name, rejected, is_bus_only) in VARIANTS {
        let port = is_bus_only.then(|| format!("tcp dport {}", cluster.sentinel_port));
        let target = format!("ip daddr {} {}", host(0, 0), port.unwrap_or_default());
        let rules = rejected.iter().map(|&node| format!("ip saddr {} {target}", host(0, node)));
        firewall.reject_only(&rules.collect::<Vec<_>>())?;
        let outcome = continues_to_serve(&cluster, rejected, seconds);
        firewall.reject_only(&[])?;
        cluster.ready()?;
        let failovers = count_in_logs(&cluster.nodes, ELECTION_WON)?;
        let outcome = ensure(failovers == 0, || "the primary was replaced".to_owned()).and(outcome);
        verdicts.outcome(&format!("a primary continues when a firewall rejects {name}"), outcome);
        if failovers > 0 {
            // The remaining variants require the initial roles.
            return Ok(());
        }
    }
    let gap_ms = fail_over(&mut cluster.nodes, 0)?;
    let outcome = ensure(gap_ms <= FAILOVER_MAX_MS, || "the failover is not fast".to_owned());
    verdicts.outcome(&format!("the same primary is replaced {gap_ms} ms after kill -9"), outcome);
    Ok(())
}

/// Waits until the `rejected` nodes have lost their links to the primary, and then writes to all shards.
fn continues_to_serve(cluster: &Deployment, rejected: &[usize], seconds: u64) -> Outcome {
    let id = cluster.nodes[0].query(&["CLUSTER", "MYID"])?;
    // The firewall resets an established connection only when it is used.
    let use_links = |node: &Node| node.query(&["PUBLISH", "channel", "message"]).map(drop);
    for node in rejected.iter().map(|&index| &cluster.nodes[index]) {
        wait::retry("a rejected link", || {
            cluster.nodes.iter().try_for_each(use_links)?;
            let members = node.query(&["CLUSTER", "NODES"])?;
            let mut lines = members.lines();
            let is_down = lines.any(|line| line.starts_with(&id) && line.contains("disconnected"));
            ensure(is_down, || members.clone())
        })?;
    }
    let start = clock::monotonic();
    while clock::monotonic().since(start).0 < seconds * 1000 {
        for (node, (_, _, tag)) in cluster.nodes.iter().zip(SLOTS) {
            node.query(&["INCR", &format!("{{{tag}}}counter")])?;
        }
        wait::pause(WRITE_INTERVAL);
    }
    Ok(())
}
