//! Observes a group around a fault: counts its full syncs and waits for it to recover.

use crate::drill::target::Target;
use base::HostPort;
use client::slots::Slots;
use client::{ConnectionConfig, Group, info};
use std::thread;
use std::time::Duration;

/// The timeout for recovery after a fault, which includes restarting servers and loading their data.
const RECOVERY_TIMEOUT_MS: u64 = 120_000;
/// The interval between health checks.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Returns the number of full syncs that each server has served.
pub(crate) fn full_syncs(group: &Group, connector: &ConnectionConfig) -> Vec<(HostPort, u64)> {
    let count = |node: &HostPort| {
        let text = connector.query(node, &["INFO", "stats"]).ok()?;
        info::number(&text.as_text()?, "sync_full").and_then(|count| u64::try_from(count).ok())
    };
    group.nodes().into_iter().filter_map(|node| Some((node.clone(), count(&node)?))).collect()
}

/// Returns the number of full syncs since `before`. The counter of a restarted server starts at 0.
pub(crate) fn full_syncs_since(
    group: &Group,
    connector: &ConnectionConfig,
    before: &[(HostPort, u64)],
) -> u64 {
    let then = |node: &HostPort| before.iter().find(|(known, _)| known == node).map(|(_, n)| *n);
    let now = full_syncs(group, connector).into_iter();
    now.map(|(node, count)| count.checked_sub(then(&node).unwrap_or(0)).unwrap_or(count)).sum()
}

/// Waits until one of `nodes` is a primary with `replicas` replicas, all in sync. With `slots`, the nodes are a shard,
/// and the rest of the cluster must be healthy too.
pub(crate) fn wait_for_recovery(
    connector: &ConnectionConfig,
    nodes: &[HostPort],
    replicas: usize,
    slots: Option<&Slots>,
) -> Result<Target, String> {
    let began = base::clock::monotonic();
    loop {
        let mut problem = String::new();
        for node in nodes {
            let found =
                Group::find(connector, node, None).map_err(String::from).and_then(|group| {
                    if group.replicas.len() < replicas {
                        let count = group.replicas.len();
                        return Err(format!(
                            "{} has {count} of {replicas} replicas",
                            group.primary
                        ));
                    }
                    let target = Target { group, slots: slots.cloned() };
                    target.check(connector).map(|()| target)
                });
            match found {
                Ok(target) => return Ok(target),
                Err(text) => problem = text,
            }
        }
        if base::clock::monotonic().since(began).0 > RECOVERY_TIMEOUT_MS {
            return Err(format!("timed out waiting for the group to recover: {problem}"));
        }
        thread::sleep(POLL_INTERVAL);
    }
}
