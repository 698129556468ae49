//! Polls a cluster for its primaries, their addresses and their slots.

use base::{HostPort, Offset};
use client::member::{self, Member};
use client::slots::Slots;
use client::{Client, ConnectionConfig, info};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a node may take to reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// The observed state of a primary.
#[derive(Clone, Debug, Default)]
pub(crate) struct Primary {
    pub(crate) slots: Slots,
    /// The slots that are being imported or migrated key by key.
    pub(crate) open: Slots,
    /// The replicas, followed by the primary.
    pub(crate) servers: Vec<HostPort>,
    /// The current and the previous replication ID. Empty if the primary is unreachable.
    pub(crate) histories: Vec<String>,
    /// The replication offset.
    pub(crate) end: Offset,
}

/// Polls the topology of a cluster.
pub(crate) struct Watcher<'w> {
    connector: &'w ConnectionConfig,
    /// The address from the command line.
    seed: HostPort,
    /// The known nodes, in the order in which they are queried.
    nodes: Vec<HostPort>,
    clients: BTreeMap<String, Client>,
}

impl<'w> Watcher<'w> {
    /// Creates a watcher whose seed node is `from`.
    pub(crate) fn new(connector: &'w ConnectionConfig, from: HostPort) -> Watcher<'w> {
        Watcher { connector, seed: from.clone(), nodes: vec![from], clients: BTreeMap::new() }
    }

    fn query(&mut self, node: &HostPort, arguments: &[&str]) -> Result<String, String> {
        let name = node.to_string();
        let mut client = match self.clients.remove(&name) {
            Some(client) => client,
            None => self
                .connector
                .connect(node, REPLY_TIMEOUT)
                .map_err(|error| format!("{name}: {error}"))?,
        };
        let reply = client.call(arguments).map_err(|error| format!("{name}: {error}"))?;
        if let Some(error) = reply.as_error() {
            return Err(format!("{name}: {error}"));
        }
        self.clients.insert(name, client);
        Ok(reply.as_text().unwrap_or_default().into_owned())
    }

    fn members(&mut self, node: &HostPort) -> Result<Vec<Member>, String> {
        let text = self.query(node, &["CLUSTER", "NODES"])?;
        let mut members = member::read(&text)
            .ok_or_else(|| format!("{node} sent an invalid reply to CLUSTER NODES"))?;
        // A node that has not met another node does not report its own address.
        for member in
            members.iter_mut().filter(|member| member.host.is_empty() && member.is_myself())
        {
            member.host.clone_from(&node.host);
        }
        Ok(members)
    }

    /// Returns all primaries, as reported by a node on the majority side of any partition.
    pub(crate) fn poll(&mut self) -> Result<Vec<Primary>, String> {
        let mut reason = String::new();
        for node in self.nodes.clone() {
            match self.members(&node) {
                Ok(members) if has_majority(&members) => {
                    let known = members.iter().filter(|member| member.is_reachable());
                    self.nodes = known.map(address).collect();
                    self.nodes.push(self.seed.clone());
                    // A failed node may return, and then be the only one left.
                    let failed = members
                        .iter()
                        .filter(|member| member.has_flag("fail") && !member.host.is_empty());
                    self.nodes.extend(failed.map(address));
                    return Ok(self.primaries(&members));
                }
                Ok(_) => {
                    reason = format!("{node} cannot reach a majority of the primaries with slots");
                }
                Err(error) => reason = error,
            }
        }
        Err(reason)
    }

    fn primaries(&mut self, members: &[Member]) -> Vec<Primary> {
        let mut claims = Claims::default();
        let mut primaries = Vec::new();
        for member in members.iter().filter(|member| member.has_flag("master")) {
            let mut primary = Primary::default();
            let mut own = None;
            if member.is_reachable() {
                primary.servers = servers(members, member);
                let at = address(member);
                own = self.members(&at).ok();
                // This offset is read after the slots, so it includes the keys of all slots gained so far.
                let text = self.query(&at, &["INFO", "replication"]).unwrap_or_default();
                let end = info::number(&text, "master_repl_offset").unwrap_or_default();
                primary.end = Offset(end.unsigned_abs());
                let names = ["master_replid", "master_replid2"];
                let histories = names.iter().filter_map(|name| info::field(&text, name));
                primary.histories = histories.map(str::to_owned).collect();
            }
            if primary.histories.is_empty() && member.slots.is_empty() {
                continue;
            }
            // The primary's own view of its slots and migrations is the most recent.
            let own = own.into_iter().flatten().find(Member::is_myself).unwrap_or_default();
            let open = own.migrating.iter().chain(&own.importing);
            primary.open = open.map(|(slot, _)| *slot).collect();
            claims.add(primaries.len(), member);
            claims.add(primaries.len(), &own);
            primaries.push(primary);
        }
        for (slot, (_, owner)) in claims.0 {
            if let Some(owner) = primaries.get_mut(owner) {
                owner.slots.insert(slot);
            }
        }
        primaries
    }
}

/// The configuration epoch and the owner of each slot.
#[derive(Default)]
struct Claims(BTreeMap<u16, (u64, usize)>);

impl Claims {
    fn add(&mut self, index: usize, member: &Member) {
        for slot in member.slots.iter() {
            let claim = self.0.entry(slot).or_insert((member.epoch, index));
            *claim = (*claim).max((member.epoch, index));
        }
    }
}

fn address(member: &Member) -> HostPort {
    HostPort::new(member.host.as_str(), member.port)
}

/// Returns the reachable replicas of a primary, which are preferred because they have less load, and then the primary.
fn servers(members: &[Member], primary: &Member) -> Vec<HostPort> {
    let is_replica = |member: &&Member| member.primary.as_ref() == Some(&primary.id);
    let replicas = members.iter().filter(is_replica).filter(|member| member.is_reachable());
    replicas.chain([primary]).map(address).collect()
}

/// Returns whether the node that reported `members` can reach a majority of the primaries with slots.
fn has_majority(members: &[Member]) -> bool {
    let owners = members.iter().filter(|member| !member.slots.is_empty());
    let (lost, reachable): (Vec<_>, Vec<_>) =
        owners.partition(|member| member.has_flag("fail") || member.has_flag("fail?"));
    reachable.len() > lost.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(lines: &[&str]) -> Vec<Member> {
        let line = |text: &&str| {
            let (id, rest) = text.split_once(' ').unwrap();
            format!("{id} h:7@8 {rest}\n")
        };
        member::read(&lines.iter().map(line).collect::<String>()).unwrap()
    }

    #[test]
    fn view_of_a_minority_partition_is_ignored() {
        for (lines, expected) in [
            (&["a myself,master - 0 0 1 connected"][..], false),
            (&["a myself,master - 0 0 1 connected 5", "b master - 0 0 2 connected"], true),
            (
                &[
                    "a myself,master - 0 0 1 connected 5",
                    "b master,fail? - 0 0 2 connected 6",
                    "c master,fail - 0 0 2 connected 7",
                ],
                false,
            ),
        ] {
            assert_eq!(has_majority(&members(lines)), expected, "{lines:?}");
        }
    }

    #[test]
    fn the_newest_claim_to_a_slot_counts() {
        let seen = members(&["a master - 0 0 3 connected 5-6", "b master - 0 0 4 connected 6-7"]);
        for order in [[0, 1], [1, 0]] {
            let mut claims = Claims::default();
            for index in order {
                claims.add(index, &seen[index]);
            }
            let owners: Vec<_> =
                claims.0.iter().map(|(slot, (_, index))| (*slot, *index)).collect();
            assert_eq!(owners, [(5, 0), (6, 1), (7, 1)]);
        }
    }
}
