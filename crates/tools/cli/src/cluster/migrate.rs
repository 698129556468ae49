//! Moves the keys of a slot in batches, using CLUSTER GETKEYSINSLOT and MIGRATE on the source.
//!
//! A key that already exists on the target is overwritten if `--cluster-replace` is set or both values are equal, as
//! they are when a migration was interrupted between restore and deletion. Values are compared with DEBUG DIGEST-VALUE
//! or, since most servers reject that, with DUMP.

use super::manager::{LogLevel, Manager};
use super::node::{Node, NodeError};
use super::nodes::Cluster;
use super::progress::Progress;
use super::slot_move::{self, Move, Step};
use crate::session::CliError;
use base::{Millis, clock};
use resp::Value;
use std::thread::sleep;
use std::time::Duration;

/// How long MIGRATE is repeated while the cluster is down, and the interval between attempts.
const DOWN_TIMEOUT: Millis = Millis(10_000);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Moves all keys of a slot.
pub(super) fn keys(
    manager: &mut Manager,
    cluster: &mut Cluster,
    slot_move: Move,
    progress: &mut Progress,
) -> Result<(), CliError> {
    let source = &mut cluster[slot_move.from];
    for db in source.databases().map_err(|node_error| manager.node_failed(source, &node_error))? {
        select(manager, cluster, slot_move, db)?;
        keys_of_database(manager, cluster, slot_move, progress)?;
    }
    select(manager, cluster, slot_move, 0)
}

/// Selects database `db` on the source and the target.
fn select(
    manager: &mut Manager,
    cluster: &mut Cluster,
    slot_move: Move,
    db: u32,
) -> Result<(), CliError> {
    [slot_move.from, slot_move.to].into_iter().try_for_each(|node_index| {
        let node = &mut cluster[node_index];
        node.select(db).map_err(|node_error| manager.node_failed(node, &node_error))
    })
}

fn keys_of_database(
    manager: &mut Manager,
    cluster: &mut Cluster,
    slot_move: Move,
    progress: &mut Progress,
) -> Result<(), CliError> {
    // With a batch size of 0 the slot would move without its keys, and the source would delete them.
    let count = manager.flags.keys_at_once.max(1).to_string();
    let slot = slot_move.slot.to_string();
    loop {
        let request = ["CLUSTER", "GETKEYSINSLOT", &slot, &count];
        let reply = manager.query(&mut cluster[slot_move.from], &request)?;
        let keys: Vec<&[u8]> =
            reply.as_array().unwrap_or_default().iter().filter_map(Value::as_bytes).collect();
        if keys.is_empty() {
            return Ok(());
        }
        migrate_batch(manager, cluster, slot_move, &keys)?;
        progress.add_keys(manager, keys.len())?;
    }
}

/// Moves a batch of keys, retrying once after resolving a key conflict or an unserved slot.
fn migrate_batch(
    manager: &mut Manager,
    cluster: &mut Cluster,
    slot_move: Move,
    keys: &[&[u8]],
) -> Result<(), CliError> {
    let mut replaces = false;
    let request = request(manager, &cluster[slot_move.to], keys, replaces);
    match query_with_retry(&mut cluster[slot_move.from], &request) {
        Ok(_) => return Ok(()),
        Err(NodeError::Reply(text)) if text.contains("BUSYKEY") => {
            manager.log(LogLevel::Warning, "\n*** Target key exists")?;
            if !manager.flags.replaces {
                manager.log(LogLevel::Warning, "*** Checking key values on both nodes...")?;
                require_same(manager, cluster, slot_move, keys)?;
            }
            manager.log(LogLevel::Warning, "*** Replacing target keys...")?;
            replaces = true;
        }
        Err(NodeError::Reply(text)) if text.starts_with("CLUSTERDOWN Hash slot not served") => {
            let to = &cluster[slot_move.to];
            let message = format!("*** Slot was not served, setting owner to node {to}.");
            manager.log(LogLevel::Warning, message)?;
            slot_move::set_slot(
                manager,
                cluster,
                slot_move.from,
                slot_move.slot,
                Step::Node(slot_move.to),
            )?;
        }
        Err(node_error) => {
            manager.print("\n")?;
            return Err(manager.node_failed(&cluster[slot_move.from], &node_error));
        }
    }
    let request = self::request(manager, &cluster[slot_move.to], keys, replaces);
    let source = &mut cluster[slot_move.from];
    query_with_retry(source, &request)
        .map(drop)
        .map_err(|node_error| manager.node_failed(source, &node_error))
}

/// Sends MIGRATE, and repeats it while the source or the target reports the cluster as down, as a node can for a moment after
/// `fix` has reassigned a slot.
fn query_with_retry(source: &mut Node, request: &[Vec<u8>]) -> Result<Value, NodeError> {
    let deadline = clock::monotonic() + DOWN_TIMEOUT;
    loop {
        match source.query(request) {
            Err(NodeError::Reply(text))
                if text.contains("CLUSTERDOWN The cluster is down")
                    && clock::monotonic() < deadline =>
            {
                sleep(RETRY_INTERVAL);
            }
            reply => return reply,
        }
    }
}

fn request(manager: &Manager, to: &Node, keys: &[&[u8]], replaces: bool) -> Vec<Vec<u8>> {
    let timeout_ms = manager.flags.timeout_ms.to_string();
    let host = to.host_for_others();
    let port = to.port().to_string();
    let db = to.db().to_string();
    let mut words = vec!["MIGRATE", &host, &port, "", &db, &timeout_ms];
    if replaces {
        words.push("REPLACE");
    }
    words.extend(credentials(manager));
    words.push("KEYS");
    words.into_iter().map(str::as_bytes).chain(keys.iter().copied()).map(<[u8]>::to_vec).collect()
}

/// Returns the authentication arguments of MIGRATE.
pub(super) fn credentials<'a>(manager: &Manager<'a>) -> Vec<&'a str> {
    match (&manager.options.user, &manager.options.password) {
        (_, None) => vec![],
        (None, Some(password)) => vec!["AUTH", password],
        (Some(user), Some(password)) => vec!["AUTH2", user, password],
    }
}

/// Fails if any of `keys` exists on both nodes with different values.
fn require_same(
    manager: &mut Manager,
    cluster: &mut Cluster,
    slot_move: Move,
    keys: &[&[u8]],
) -> Result<(), CliError> {
    let sides = [slot_move.from, slot_move.to];
    let [mut here, mut there] = sides.map(|node_index| digests(&mut cluster[node_index], keys));
    if here.is_err() || there.is_err() {
        [here, there] = sides.map(|node_index| dumps(&mut cluster[node_index], keys));
    }
    let (here, there) = match (here, there) {
        (Ok(here), Ok(there)) => (here, there),
        (Err(node_error), _) => {
            return Err(manager.node_failed(&cluster[slot_move.from], &node_error));
        }
        (_, Err(node_error)) => {
            return Err(manager.node_failed(&cluster[slot_move.to], &node_error));
        }
    };
    let values = here.into_iter().zip(there);
    let differs = |(here, there): (Option<Vec<u8>>, Option<Vec<u8>>)| {
        here.is_some() && there.is_some() && here != there
    };
    let different: Vec<String> = keys
        .iter()
        .zip(values)
        .filter(|(_, values)| differs(values.clone()))
        .map(|(key, _)| format!("    - {}\n", String::from_utf8_lossy(key)))
        .collect();
    if different.is_empty() {
        return Ok(());
    }
    Err(manager.fail(format!(
        "*** Found {} key(s) in both source node and target node having different values.\n    Source node: {}\n    \
         Target node: {}\n    Keys(s):\n{}Delete one copy of each key, or add --cluster-replace to keep the \
         source's values.",
        different.len(),
        cluster[slot_move.from],
        cluster[slot_move.to],
        different.concat()
    )))
}

/// A fingerprint of each key's value, or `None` if the key does not exist.
type Fingerprints = Result<Vec<Option<Vec<u8>>>, NodeError>;

fn digests(node: &mut Node, keys: &[&[u8]]) -> Fingerprints {
    let words: Vec<&[u8]> =
        [b"DEBUG".as_slice(), b"DIGEST-VALUE"].into_iter().chain(keys.iter().copied()).collect();
    let reply = node.query(&words)?;
    let digest = |digest: &Value| {
        let digest = digest.as_bytes().unwrap_or_default();
        digest.iter().any(|&byte| byte != b'0').then(|| digest.to_vec())
    };
    Ok(reply.as_array().unwrap_or_default().iter().map(digest).collect())
}

fn dumps(node: &mut Node, keys: &[&[u8]]) -> Fingerprints {
    // ASKING allows the command on a node that is importing the slot.
    let requests: Vec<Vec<&[u8]>> =
        keys.iter().flat_map(|key| [vec![b"ASKING".as_slice()], vec![b"DUMP", key]]).collect();
    let replies = node.query_all(&requests)?;
    let dumps = replies.into_iter().skip(1).step_by(2).map(|reply| match reply.as_error() {
        // The source has already migrated this key.
        Some(text) if resp::unwrap_redirection(&text).starts_with("ASK ") => Ok(None),
        Some(text) => Err(NodeError::Reply(text.into_owned())),
        None => Ok(reply.as_bytes().map(<[u8]>::to_vec)),
    });
    dumps.collect()
}
