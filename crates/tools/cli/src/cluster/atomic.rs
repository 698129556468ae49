//! Atomic slot migration, used if both nodes support it: the source transfers slots with their keys, transparently to
//! clients.
//!
//! Slots are moved in batches that are small enough for clients to be paused only briefly when ownership changes.

use super::lossless;
use super::manager::Manager;
use super::node::NodeError;
use super::nodes::{Cluster, NodeIndex};
use super::progress::Progress;
use super::slot_move::Move;
use crate::session::CliError;
use client::slots::Slots;
use resp::Value;
use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::Duration;

/// The maximum keys and slots per batch. A single slot may exceed the key limit.
const KEYS_MAX: i64 = 10_000;
const SLOTS_MAX: usize = 1_024;
/// The initial and maximum interval between status checks.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(200);

/// Slots that are migrated together, each with its key count.
struct Batch {
    from: NodeIndex,
    to: NodeIndex,
    slots: Vec<(u16, i64)>,
}

/// Migrates as many slots as possible atomically, and returns the remaining moves.
pub(super) fn slots(
    manager: &mut Manager,
    cluster: &mut Cluster,
    moves: &[Move],
    progress: &mut Progress,
) -> Result<Vec<Move>, CliError> {
    let mut routes: BTreeMap<(NodeIndex, NodeIndex), Vec<u16>> = BTreeMap::new();
    for Move { slot, from, to } in moves {
        routes.entry((*from, *to)).or_default().push(*slot);
    }
    let mut rest = Vec::new();
    for ((from, to), slots) in routes {
        let mut left = slots.as_slice();
        lossless::require_same_mode(manager, cluster, from, to)?;
        if supports_atomic(cluster, from) && supports_atomic(cluster, to) {
            for batch in batches(manager, cluster, from, to, &slots)? {
                if !migrate_batch(manager, cluster, &batch, progress)? {
                    break;
                }
                left = left.get(batch.slots.len()..).unwrap_or_default();
            }
        }
        rest.extend(left.iter().map(|&slot| Move { slot, from, to }));
    }
    cluster.is_converging |= rest.len() < moves.len();
    Ok(rest)
}

/// Returns whether a node supports atomic slot migration.
fn supports_atomic(cluster: &mut Cluster, node_index: NodeIndex) -> bool {
    cluster[node_index].query(&["CLUSTER", "GETSLOTMIGRATIONS"]).is_ok()
}

/// Names the mode of a node that cannot migrate keys one by one.
fn atomic_only_mode(cluster: &mut Cluster, node_index: NodeIndex) -> Option<&'static str> {
    let node = &mut cluster[node_index];
    if node.lossless().is_some() {
        return Some("Lossless shards");
    }
    let info = node.query(&["INFO", "region"]).ok()?;
    info.as_text()?.contains("region_name:").then_some("Active-active regions")
}

fn batches(
    manager: &mut Manager,
    cluster: &mut Cluster,
    from: NodeIndex,
    to: NodeIndex,
    slots: &[u16],
) -> Result<Vec<Batch>, CliError> {
    let counts = cluster[from].count_keys(slots);
    let counts = counts.map_err(|node_error| manager.node_failed(&cluster[from], &node_error))?;
    let mut batches: Vec<Batch> = Vec::new();
    let mut keys: i64 = 0;
    for (&slot, count) in slots.iter().zip(counts) {
        keys += count;
        match batches.last_mut() {
            Some(batch) if keys <= KEYS_MAX && batch.slots.len() < SLOTS_MAX => {
                batch.slots.push((slot, count));
            }
            _ => {
                keys = count;
                batches.push(Batch { from, to, slots: vec![(slot, count)] });
            }
        }
    }
    Ok(batches)
}

/// Migrates one batch. Returns false if the migration is rejected or fails.
fn migrate_batch(
    manager: &mut Manager,
    cluster: &mut Cluster,
    batch: &Batch,
    progress: &mut Progress,
) -> Result<bool, CliError> {
    let Batch { from, to, slots } = batch;
    let id = cluster[*to].member.id.clone();
    let moving: Slots = slots.iter().map(|(slot, _)| *slot).collect();
    let mut request =
        vec!["CLUSTER".to_owned(), "MIGRATESLOTS".to_owned(), "SLOTSRANGE".to_owned()];
    let ranges = moving.ranges().into_iter();
    request.extend(ranges.flat_map(|(first, last)| [first.to_string(), last.to_string()]));
    request.extend(["NODE".to_owned(), id]);
    let moved = match cluster[*from].query(&request) {
        Ok(_) => wait_for_result(cluster, *from),
        Err(node_error) => Err(node_error),
    };
    match moved {
        Ok(None) => {}
        Ok(Some(why)) | Err(NodeError::Reply(why)) => {
            if let Some(mode) = atomic_only_mode(cluster, *from) {
                let (from, to) = (&cluster[*from], &cluster[*to]);
                return Err(manager.fail(format!(
                    "[ERR] Cannot migrate slots from {from} to {to}: {why}. {mode} support only atomic migration."
                )));
            }
            manager.console.print_error(format!("Falling back to key-by-key migration: {why}"));
            return Ok(false);
        }
        Err(node_error) => return Err(manager.node_failed(&cluster[*from], &node_error)),
    }
    for &(slot, keys) in slots {
        let about = format!("slot {slot} from {} to {}", cluster[*from], cluster[*to]);
        progress.begin(manager, &about)?;
        progress.add_keys(manager, usize::try_from(keys).unwrap_or(0))?;
        cluster[*from].member.slots.remove(slot);
        cluster[*to].member.slots.insert(slot);
        progress.end_slot(manager)?;
    }
    Ok(true)
}

/// Waits for the node's most recent migration to end. Returns the cause if it failed.
fn wait_for_result(cluster: &mut Cluster, from: NodeIndex) -> Result<Option<String>, NodeError> {
    let mut pause = POLL_INTERVAL;
    let mut name = None;
    loop {
        let reply = cluster[from].query(&["CLUSTER", "GETSLOTMIGRATIONS"])?;
        let moves = reply.as_array().unwrap_or_default();
        let migration = match &name {
            Some(name) => moves.iter().find(|migration| field(migration, "name") == *name),
            None => moves.first(),
        };
        // The node can be configured to retain no finished migrations.
        let Some(migration) = migration else {
            return Ok(Some("the result of the atomic migration is unknown".to_owned()));
        };
        match field(migration, "state").as_str() {
            "success" => return Ok(None),
            "failed" => return Ok(Some(field(migration, "message"))),
            "cancelled" => return Ok(Some("the atomic migration was cancelled".to_owned())),
            _ => {}
        }
        name = name.or_else(|| Some(field(migration, "name")));
        sleep(pause);
        pause = (pause * 2).min(POLL_INTERVAL_MAX);
    }
}

fn field(migration: &Value, name: &str) -> String {
    let pairs = migration.as_pairs().unwrap_or_default();
    let found = pairs.into_iter().find(|(key, _)| key.as_text().is_some_and(|key| key == name));
    found.and_then(|(_, value)| value.as_text()).unwrap_or_default().into_owned()
}
