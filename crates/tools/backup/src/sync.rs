//! `redoubt backup sync`: waits until every write that the servers have acknowledged so far is in the store.
//!
//! It reads each primary's replication offset, then polls the store. It needs no connection to `backup run`, which may be on
//! another host and may read from a replica.

use crate::cluster::Watcher;
use crate::maps;
use crate::parallel;
use crate::selection::Selection;
use crate::store::Store;
use base::{HostPort, Millis, Offset, clock};
use client::{ConnectionConfig, Group, info};
use std::collections::BTreeMap;
use std::thread;
use std::time::Duration;

/// The interval between two polls of the store.
const POLL_PERIOD: Duration = Duration::from_millis(200);

/// Waits for at most `timeout`, and returns the message for the user.
pub(crate) fn run(
    store: &Store,
    connector: &ConnectionConfig,
    from: &HostPort,
    timeout: Millis,
) -> Result<String, String> {
    let deadline = clock::monotonic() + timeout;
    let mut targets = BTreeMap::new();
    loop {
        match check(store, connector, from, &mut targets) {
            Ok(()) => return Ok("All acknowledged writes are in the backup\n".to_owned()),
            Err(reason) if clock::monotonic() >= deadline => {
                let seconds = timeout.0 / 1000;
                return Err(format!(
                    "Timed out after {seconds} s: {reason}. Check that `redoubt backup run` is running."
                ));
            }
            Err(_) => thread::sleep(POLL_PERIOD),
        }
    }
}

/// Compares the store with `targets`, the first offset that was seen for each replication ID. After a failover the new
/// primary's offset becomes the target.
fn check(
    store: &Store,
    connector: &ConnectionConfig,
    from: &HostPort,
    targets: &mut BTreeMap<String, Offset>,
) -> Result<(), String> {
    let maps = maps::read(store).map_err(|error| error.to_string())?;
    let primaries = if maps.is_empty() {
        vec![primary(connector, from)?]
    } else {
        cluster_primaries(connector, from)?
    };
    for (replid, offset) in &primaries {
        targets.entry(replid.clone()).or_insert(*offset);
    }
    let shards = maps.last().map_or(vec![""], |map| map.directories().collect());
    let mut stored = BTreeMap::new();
    for latest in parallel::map(&shards, |shard| Selection::latest(&store.within(shard)))? {
        let end = latest.map(|selection| selection.backup.end);
        stored.extend(end.map(|end| (end.replid.to_string(), end.offset)));
    }
    primaries.iter().try_for_each(|(replid, _)| match (stored.get(replid), targets.get(replid)) {
        (Some(stored), Some(target)) if stored >= target => Ok(()),
        (Some(stored), Some(target)) => {
            Err(format!("the backup is {} bytes behind", *target - *stored))
        }
        _ => Err(format!("the store has no backup with the replication ID {replid}")),
    })
}

fn primary(connector: &ConnectionConfig, from: &HostPort) -> Result<(String, Offset), String> {
    let primary = Group::find(connector, from, None)?.primary;
    let reply = connector.query(&primary, &["INFO", "replication"])?;
    let text = reply.as_text().unwrap_or_default();
    let position =
        info::field(&text, "master_replid").zip(info::number(&text, "master_repl_offset"));
    let (replid, offset) =
        position.ok_or_else(|| format!("{primary} does not report its replication offset"))?;
    Ok((replid.to_owned(), Offset(offset.unsigned_abs())))
}

fn cluster_primaries(
    connector: &ConnectionConfig,
    from: &HostPort,
) -> Result<Vec<(String, Offset)>, String> {
    let primaries = Watcher::new(connector, from.clone()).poll()?.0;
    let serving = primaries
        .into_iter()
        .filter(|primary| !(primary.slots.is_empty() && primary.open.is_empty()));
    let positions =
        serving.map(|primary| Some((primary.histories.into_iter().next()?, primary.end)));
    positions
        .collect::<Option<_>>()
        .ok_or_else(|| "a primary of the cluster is unreachable".to_owned())
}
