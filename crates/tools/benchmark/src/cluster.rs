//! Cluster mode: each connection goes to one primary, and `{tag}` in a request is replaced by a hash tag whose slot
//! that primary owns.

use crate::options::Options;
use crate::target::Target;
use base::lock::{Mutex, Rank};
use client::Address;
use client::member::{self, Member};
use client::slots::SLOTS;
use keyspace::Slot;
use std::io::{self, Write};
use std::sync::Arc;

/// The contents of a hash tag, which determines the slot of a key.
pub(crate) type Tag = [u8; 3];

/// The hash tags of each primary, in the order of the targets.
type Tags = Arc<Vec<Vec<Tag>>>;

/// The characters used in hash tags. Three of them are enough to reach every slot.
const ALPHABET: &[u8; 62] = b"0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";

/// The servers under test: one server, or the primaries of a cluster.
#[derive(Debug)]
pub(crate) struct Servers {
    pub(crate) targets: Vec<Target>,
    pub(crate) cluster: Option<Cluster>,
}

#[derive(Debug)]
pub(crate) struct Cluster {
    /// The node IDs of the primaries, in the order of the targets.
    names: Vec<String>,
    /// A hash tag for each slot.
    slot_tags: Vec<Tag>,
    tags: Mutex<Tags>,
    /// Held while a thread refreshes the slot map.
    refresh_lock: Mutex<()>,
}

impl Servers {
    /// Discovers the servers specified by `options`. For a cluster, prints its primaries.
    ///
    /// # Errors
    /// Returns a message if a server is unreachable or the cluster configuration is invalid.
    pub(crate) fn find(out: &mut dyn Write, options: &Options) -> Result<Servers, String> {
        let address = match &options.socket {
            Some(path) => Address::Unix(path.clone()),
            None => Address::tcp(&*options.host, options.port),
        };
        let first = Target::find(options, address)?;
        if !options.is_cluster {
            return Ok(Servers { targets: vec![first], cluster: None });
        }
        let failed = |error| format!("{error}\nFailed to fetch cluster configuration from {first}");
        let mut members = primaries(&first).map_err(failed)?;
        let print = |error: io::Error| error.to_string();
        for member in members.extract_if(.., |member| member.slots.is_empty()) {
            let Member { host, port, .. } = member;
            writeln!(out, "WARNING: master node {host}:{port} has no slots, skipping...")
                .map_err(print)?;
        }
        if members.is_empty() {
            return Err("Invalid cluster: 0 node(s).".to_owned());
        }
        let targets: Vec<Target> = members
            .iter()
            .map(|member| {
                let host = if member.host.is_empty() { &options.host } else { &member.host };
                Target::find(options, Address::tcp(&**host, member.port))
            })
            .collect::<Result<_, String>>()?;
        writeln!(out, "Cluster has {} master nodes:\n", members.len()).map_err(print)?;
        for (at, (member, target)) in members.iter().zip(&targets).enumerate() {
            writeln!(out, "Master {at}: {} {target}", member.id).map_err(print)?;
        }
        writeln!(out).map_err(print)?;
        let slot_tags = slot_tags();
        let tags = Arc::new(members.iter().map(|member| tags_of(member, &slot_tags)).collect());
        let cluster = Cluster {
            names: members.into_iter().map(|member| member.id).collect(),
            slot_tags,
            tags: Mutex::new(Rank::Leaf, tags),
            refresh_lock: Mutex::new(Rank::Cluster, ()),
        };
        Ok(Servers { targets, cluster: Some(cluster) })
    }

    /// Refreshes the slot map after a redirect. Returns immediately if another thread is already refreshing it.
    ///
    /// # Errors
    /// Returns the first error if no node returns the cluster configuration.
    pub(crate) fn refresh_slots(&self) -> Result<(), String> {
        let Some(cluster) = &self.cluster else { return Ok(()) };
        let Some(_guard) = cluster.refresh_lock.try_lock() else { return Ok(()) };
        let mut failure = None;
        for target in &self.targets {
            match primaries(target) {
                Ok(members) => {
                    let tags = cluster.names.iter().map(|name| {
                        let member = members.iter().find(|member| member.id == *name);
                        member.map(|member| tags_of(member, &cluster.slot_tags)).unwrap_or_default()
                    });
                    *cluster.tags.lock() = Arc::new(tags.collect());
                    return Ok(());
                }
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        failure.map_or(Ok(()), Err)
    }
}

impl Cluster {
    /// Returns the current hash tags of each primary.
    pub(crate) fn tags(&self) -> Tags {
        Arc::clone(&self.tags.lock())
    }
}

/// Returns the primaries listed by a node.
fn primaries(target: &Target) -> Result<Vec<Member>, String> {
    let reply = target.query(&["CLUSTER", "NODES"])?;
    if let Some(text) = reply.as_error() {
        return Err(format!("Cluster node {target} replied with error:\n{text}"));
    }
    let members = reply.as_text().and_then(|text| member::read(&text));
    let mut members = members.ok_or_else(|| format!("Invalid CLUSTER NODES reply of {target}"))?;
    members.retain(|member| !member.is_replica());
    Ok(members)
}

fn tags_of(member: &Member, slot_tags: &[Tag]) -> Vec<Tag> {
    member.slots.iter().filter_map(|slot| slot_tags.get(usize::from(slot)).copied()).collect()
}

/// Computes a hash tag for each slot.
fn slot_tags() -> Vec<Tag> {
    let mut slot_tags = vec![[0; 3]; usize::from(SLOTS)];
    for &first in ALPHABET {
        for &second in ALPHABET {
            for &third in ALPHABET {
                let word = [first, second, third];
                slot_tags[usize::from(Slot::of(&word).0)] = word;
            }
        }
    }
    slot_tags
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_slot_has_a_hash_tag() {
        for (slot, word) in slot_tags().iter().enumerate() {
            assert_eq!(usize::from(Slot::of(&[b"k{", &word[..], b"}"].concat()).0), slot);
        }
    }
}
