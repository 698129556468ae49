//! A group before and after a fault: how many full syncs it took, and when it is whole again.

use crate::target::Target;
use base::HostPort;
use std::thread;
use std::time::Duration;
use wireclient::slots::Slots;
use wireclient::{Group, Way, info};

/// How long a group may take to be whole after a fault: servers are started again and load their data.
const WHOLE_MAX_MS: u64 = 120_000;
/// Between two looks meanwhile.
const LOOK: Duration = Duration::from_millis(50);

/// How many full syncs each server has given.
pub(crate) fn full_syncs(group: &Group, way: &Way) -> Vec<(HostPort, u64)> {
    let count = |node: &HostPort| {
        let text = way.ask(node, &["INFO", "stats"]).ok()?;
        info::number(&text.as_text()?, "sync_full").and_then(|count| u64::try_from(count).ok())
    };
    group.nodes().into_iter().filter_map(|node| Some((node.clone(), count(&node)?))).collect()
}

/// How many there were since. A server that was started again counts from nothing.
pub(crate) fn full_syncs_since(group: &Group, way: &Way, before: &[(HostPort, u64)]) -> u64 {
    let then = |node: &HostPort| before.iter().find(|(known, _)| known == node).map(|(_, n)| *n);
    let now = full_syncs(group, way).into_iter();
    now.map(|(node, count)| count.checked_sub(then(&node).unwrap_or(0)).unwrap_or(count)).sum()
}

/// Waits until one of `nodes` is a primary with so many replicas, all of them in step. With `slots`, the nodes are a
/// shard, and the rest of the cluster must be healthy too.
pub(crate) fn wait_for_whole(
    way: &Way,
    nodes: &[HostPort],
    replicas: usize,
    slots: Option<&Slots>,
) -> Result<Target, String> {
    let began = base::clock::monotonic();
    loop {
        let mut lack = String::new();
        for node in nodes {
            let found = Group::find(way, node, None).and_then(|group| {
                if group.replicas.len() < replicas {
                    let count = group.replicas.len();
                    return Err(format!("{} has {count} of {replicas} replicas", group.primary));
                }
                let target = Target { group, slots: slots.cloned() };
                target.check(way).map(|()| target)
            });
            match found {
                Ok(target) => return Ok(target),
                Err(text) => lack = text,
            }
        }
        if base::clock::monotonic().since(began).0 > WHOLE_MAX_MS {
            return Err(format!("the group has not become whole again: {lack}"));
        }
        thread::sleep(LOOK);
    }
}
