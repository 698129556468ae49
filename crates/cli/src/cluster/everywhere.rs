//! `info`, `call` and `set-timeout`: the same question to every node.

use super::manager::{Manager, Tone};
use super::nodes::Cluster;
use super::words;
use crate::format::{self, Delimiters, Output};
use crate::session::Ended;
use wireclient::slots::SLOTS;

/// The shortest time after which a silent node is called down, in milliseconds.
const NODE_TIMEOUT_MS_MIN: u64 = 100;
/// Characters of an id that tell nodes apart at a glance.
const ID_SHOWN: usize = 8;

/// `info`
pub(super) fn info(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), Ended> {
    let (host, port) = words::require_address(manager, words)?;
    let mut cluster = Cluster::find(manager, &host, port)?;
    summary(manager, &mut cluster)
}

/// How many keys, slots and replicas each primary has.
pub(super) fn summary(manager: &mut Manager, cluster: &mut Cluster) -> Result<(), Ended> {
    let primaries = cluster.primaries();
    let mut keys_in_all = 0;
    for &place in &primaries {
        let node = &mut cluster[place];
        let keys = node.count_all_keys().map_err(|refusal| manager.refused(node, &refusal))?;
        let id = node.member.id.get(..ID_SHOWN).unwrap_or(&node.member.id);
        let (slots, replicas) = (node.member.slots.len(), node.replicas);
        let line =
            format!("{node} ({id}...) -> {keys} keys | {slots} slots | {replicas} slaves.\n");
        manager.print(line)?;
        keys_in_all += keys;
    }
    let told = format!("[OK] {keys_in_all} keys in {} masters.", primaries.len());
    manager.say(Tone::Good, told)?;
    #[allow(clippy::cast_precision_loss, reason = "two decimals are shown")]
    let average = keys_in_all as f64 / f64::from(SLOTS);
    Ok(manager.print(format!("{average:.2} keys per slot on average.\n"))?)
}

/// `call ADDRESS COMMAND...`
pub(super) fn call(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), Ended> {
    let (host, port) = words::require_address(manager, &words[..1])?;
    let mut cluster = Cluster::find(manager, &host, port)?;
    let command = &words[1..];
    let shown: Vec<String> = command.iter().map(|word| words::text(word)).collect();
    manager.say(Tone::Step, format!(">>> Calling {}", shown.join(" ")))?;
    for place in cluster.places() {
        let node = &mut cluster[place];
        let (is_replica, wishes) = (node.is_replica(), manager.wishes);
        if (wishes.only_primaries && is_replica) || (wishes.only_replicas && !is_replica) {
            continue;
        }
        let mut line = format!("{node}: ").into_bytes();
        match node.ask_all(&[command.to_vec()]).ok().and_then(|mut replies| replies.pop()) {
            Some(reply) => {
                line.extend(format::reply(&reply, Output::Raw, false, &Delimiters::default()));
            }
            None => line.extend_from_slice(b"Failed!\n"),
        }
        manager.print(line)?;
    }
    Ok(())
}

/// `set-timeout ADDRESS MILLISECONDS`. A node that refuses is told of, and the others go on.
pub(super) fn set_timeout(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), Ended> {
    let (host, port) = words::require_address(manager, &words[..1])?;
    let timeout = words::text(&words[1]);
    if !timeout.parse().is_ok_and(|timeout: u64| timeout >= NODE_TIMEOUT_MS_MIN) {
        manager.console.complain(format!(
            "Setting a node timeout of less than {NODE_TIMEOUT_MS_MIN} milliseconds is a bad idea."
        ));
        return Err(Ended::Failed);
    }
    let mut cluster = Cluster::find(manager, &host, port)?;
    manager.say(Tone::Step, ">>> Reconfiguring node timeout in every cluster node...")?;
    let (mut set, mut refused) = (0, 0);
    for place in cluster.places() {
        let node = &mut cluster[place];
        let done = node
            .ask(&["CONFIG", "SET", "cluster-node-timeout", &timeout])
            .and_then(|_| node.ask(&["CONFIG", "REWRITE"]));
        match done {
            Ok(_) => {
                set += 1;
                manager.say(Tone::Warning, format!("*** New timeout set for {node}"))?;
            }
            Err(refusal) => {
                refused += 1;
                let told = format!("ERR setting node-timeout for {node}: {refusal}");
                manager.say(Tone::Bad, told)?;
            }
        }
    }
    let told = format!(">>> New node timeout set. {set} OK, {refused} ERR.");
    Ok(manager.say(Tone::Step, told)?)
}
