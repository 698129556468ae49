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

/// The packets between the primary and a rejected node that the firewall answers with a reset.
#[derive(Clone, Copy)]
enum Scope {
    ToPrimary,
    ToBusPort,
    BothDirections,
}

/// The rejected nodes of each variant. Node 0 is the primary.
const VARIANTS: [(&str, &[usize], Scope); 5] = [
    ("its replica", &[SHARDS], Scope::ToPrimary),
    ("another primary", &[1], Scope::ToPrimary),
    ("its replica and another primary", &[SHARDS, 1], Scope::ToPrimary),
    ("all connections to its bus port", &[1, 2, 3, 4, 5], Scope::ToBusPort),
    ("all its connections for a moment", &[1, 2, 3, 4, 5], Scope::BothDirections),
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
    for (name, rejected, scope) in VARIANTS {
        let rules = rejected.iter().flat_map(|&node| rules(scope, node, cluster.sentinel_port));
        firewall.reject_only(&rules.collect::<Vec<_>>())?;
        // A primary that is isolated for the node timeout is rightly replaced.
        let seconds = if matches!(scope, Scope::BothDirections) { 1 } else { seconds };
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

fn rules(scope: Scope, node: usize, bus_port: u16) -> Vec<String> {
    // The resets themselves must pass.
    let path = |from, to| {
        format!("ip saddr {} ip daddr {} tcp flags & rst == 0", host(0, from), host(0, to))
    };
    match scope {
        Scope::ToPrimary => vec![path(node, 0)],
        Scope::ToBusPort => vec![format!("{} tcp dport {bus_port}", path(node, 0))],
        Scope::BothDirections => vec![path(node, 0), path(0, node)],
    }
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
