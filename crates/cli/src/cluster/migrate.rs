//! Moves the keys of a slot: the source is asked for some of their names, and to send them (MIGRATE).
//!
//! A key that the target has as well is overwritten if both hold the same, as after a move that broke off between
//! arrival and deletion, or if the user wants so. What both hold is compared by DEBUG DIGEST-VALUE, which most servers
//! refuse, else by DUMP.

use super::manager::{Manager, Tone};
use super::moving::{self, Move, Step};
use super::node::{Node, Refusal};
use super::nodes::Cluster;
use super::progress::Progress;
use crate::session::Ended;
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
    one: Move,
    progress: &mut Progress,
) -> Result<(), Ended> {
    let source = &mut cluster[one.from];
    for db in source.databases().map_err(|refusal| manager.refused(source, &refusal))? {
        select(manager, cluster, one, db)?;
        keys_of_database(manager, cluster, one, progress)?;
    }
    select(manager, cluster, one, 0)
}

/// What both ends of a move are asked from here on concerns database `db`.
fn select(manager: &mut Manager, cluster: &mut Cluster, one: Move, db: u32) -> Result<(), Ended> {
    [one.from, one.to].into_iter().try_for_each(|place| {
        let node = &mut cluster[place];
        node.select(db).map_err(|refusal| manager.refused(node, &refusal))
    })
}

fn keys_of_database(
    manager: &mut Manager,
    cluster: &mut Cluster,
    one: Move,
    progress: &mut Progress,
) -> Result<(), Ended> {
    // With none at a time the slot would leave its keys behind, which the source then deletes.
    let count = manager.wishes.keys_at_once.max(1).to_string();
    let slot = one.slot.to_string();
    loop {
        let request = ["CLUSTER", "GETKEYSINSLOT", &slot, &count];
        let reply = manager.ask(&mut cluster[one.from], &request)?;
        let keys: Vec<&[u8]> =
            reply.as_array().unwrap_or_default().iter().filter_map(Value::as_bytes).collect();
        if keys.is_empty() {
            return Ok(());
        }
        some(manager, cluster, one, &keys)?;
        progress.add_keys(manager, keys.len())?;
    }
}

/// Moves these keys, whatever stands against it at first.
fn some(
    manager: &mut Manager,
    cluster: &mut Cluster,
    one: Move,
    keys: &[&[u8]],
) -> Result<(), Ended> {
    let mut replaces = false;
    let request = request(manager, &cluster[one.to], keys, replaces);
    match ask_when_up(&mut cluster[one.from], &request) {
        Ok(_) => return Ok(()),
        Err(Refusal::Reply(text)) if text.contains("BUSYKEY") => {
            manager.say(Tone::Warning, "\n*** Target key exists")?;
            if !manager.wishes.replaces {
                manager.say(Tone::Warning, "*** Checking key values on both nodes...")?;
                require_same(manager, cluster, one, keys)?;
            }
            manager.say(Tone::Warning, "*** Replacing target keys...")?;
            replaces = true;
        }
        Err(Refusal::Reply(text)) if text.starts_with("CLUSTERDOWN Hash slot not served") => {
            let to = &cluster[one.to];
            let told = format!("*** Slot was not served, setting owner to node {to}.");
            manager.say(Tone::Warning, told)?;
            moving::set_slot(manager, cluster, one.from, one.slot, Step::Node(one.to))?;
        }
        Err(refusal) => {
            manager.print("\n")?;
            return Err(manager.refused(&cluster[one.from], &refusal));
        }
    }
    let request = self::request(manager, &cluster[one.to], keys, replaces);
    let source = &mut cluster[one.from];
    ask_when_up(source, &request).map(drop).map_err(|refusal| manager.refused(source, &refusal))
}

/// Sends MIGRATE, and repeats it while the source or the target reports the cluster as down, as a node can for a moment after
/// `fix` has reassigned a slot.
fn ask_when_up(source: &mut Node, request: &[Vec<u8>]) -> Result<Value, Refusal> {
    let deadline = clock::monotonic() + DOWN_TIMEOUT;
    loop {
        match source.ask(request) {
            Err(Refusal::Reply(text))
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
    let timeout_ms = manager.wishes.timeout_ms.to_string();
    let (host, port, db) = (to.host_for_others(), to.port().to_string(), to.db().to_string());
    let mut words = vec!["MIGRATE", &host, &port, "", &db, &timeout_ms];
    if replaces {
        words.push("REPLACE");
    }
    words.extend(credentials(manager));
    words.push("KEYS");
    words.into_iter().map(str::as_bytes).chain(keys.iter().copied()).map(<[u8]>::to_vec).collect()
}

/// The words by which MIGRATE learns who we are in the cluster.
pub(super) fn credentials<'a>(manager: &Manager<'a>) -> Vec<&'a str> {
    match (&manager.options.user, &manager.options.password) {
        (_, None) => vec![],
        (None, Some(password)) => vec!["AUTH", password],
        (Some(user), Some(password)) => vec!["AUTH2", user, password],
    }
}

/// Fails unless both nodes hold the same under these keys, as far as both have them.
fn require_same(
    manager: &mut Manager,
    cluster: &mut Cluster,
    one: Move,
    keys: &[&[u8]],
) -> Result<(), Ended> {
    let sides = [one.from, one.to];
    let [mut here, mut there] = sides.map(|place| digests(&mut cluster[place], keys));
    if here.is_err() || there.is_err() {
        [here, there] = sides.map(|place| dumps(&mut cluster[place], keys));
    }
    let (here, there) = match (here, there) {
        (Ok(here), Ok(there)) => (here, there),
        (Err(refusal), _) => return Err(manager.refused(&cluster[one.from], &refusal)),
        (_, Err(refusal)) => return Err(manager.refused(&cluster[one.to], &refusal)),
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
         Target node: {}\n    Keys(s):\n{}Keep one of each, or add --cluster-replace to keep what the source has.",
        different.len(),
        cluster[one.from],
        cluster[one.to],
        different.concat()
    )))
}

/// What stands for the value of each key; `None` if there is none.
type Stamps = Result<Vec<Option<Vec<u8>>>, Refusal>;

fn digests(node: &mut Node, keys: &[&[u8]]) -> Stamps {
    let words: Vec<&[u8]> =
        [b"DEBUG".as_slice(), b"DIGEST-VALUE"].into_iter().chain(keys.iter().copied()).collect();
    let reply = node.ask(&words)?;
    let digest = |digest: &Value| {
        let digest = digest.as_bytes().unwrap_or_default();
        digest.iter().any(|&byte| byte != b'0').then(|| digest.to_vec())
    };
    Ok(reply.as_array().unwrap_or_default().iter().map(digest).collect())
}

fn dumps(node: &mut Node, keys: &[&[u8]]) -> Stamps {
    // ASKING lets a node that imports the slot answer.
    let requests: Vec<Vec<&[u8]>> =
        keys.iter().flat_map(|key| [vec![b"ASKING".as_slice()], vec![b"DUMP", key]]).collect();
    let replies = node.ask_all(&requests)?;
    let dumps = replies.into_iter().skip(1).step_by(2).map(|reply| match reply.as_error() {
        // The source has sent it already.
        Some(text) if text.starts_with("ASK ") => Ok(None),
        Some(text) => Err(Refusal::Reply(text.into_owned())),
        None => Ok(reply.as_bytes().map(<[u8]>::to_vec)),
    });
    dumps.collect()
}
