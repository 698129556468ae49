//! One who looks at a cluster: its primaries, where they are, whose slots are whose.

use base::{HostPort, Offset};
use std::collections::BTreeMap;
use std::time::Duration;
use wireclient::member::{self, Member};
use wireclient::slots::Slots;
use wireclient::{Client, Way, info};

/// How long a node may take to answer.
const PATIENCE: Duration = Duration::from_secs(1);

/// A primary, as it is seen.
#[derive(Clone, Debug, Default)]
pub(crate) struct Primary {
    pub(crate) slots: Slots,
    /// Slots whose keys are moving one by one, to it or away.
    pub(crate) open: Slots,
    /// Its replicas, and it.
    pub(crate) servers: Vec<HostPort>,
    /// What its history is called, and was called before. Empty if it does not answer.
    pub(crate) histories: Vec<String>,
    /// How far that goes.
    pub(crate) end: Offset,
}

/// One who looks at the cluster.
pub(crate) struct Watcher<'w> {
    way: &'w Way,
    /// Whom to ask, as far as they are known.
    nodes: Vec<HostPort>,
    clients: BTreeMap<String, Client>,
}

impl<'w> Watcher<'w> {
    /// Begins with the node at `from`.
    pub(crate) fn new(way: &'w Way, from: HostPort) -> Watcher<'w> {
        Watcher { way, nodes: vec![from], clients: BTreeMap::new() }
    }

    fn ask(&mut self, node: &HostPort, words: &[&str]) -> Result<String, String> {
        let name = node.to_string();
        let mut client = match self.clients.remove(&name) {
            Some(client) => client,
            None => self.way.connect(node, PATIENCE).map_err(|error| format!("{name}: {error}"))?,
        };
        let answer = client.call(words).map_err(|error| format!("{name}: {error}"))?;
        if let Some(error) = answer.as_error() {
            return Err(format!("{name}: {error}"));
        }
        self.clients.insert(name, client);
        Ok(answer.as_text().unwrap_or_default().into_owned())
    }

    fn members(&mut self, node: &HostPort) -> Result<Vec<Member>, String> {
        let told = self.ask(node, &["CLUSTER", "NODES"])?;
        let mut members =
            member::read(&told).ok_or_else(|| format!("{node} does not describe its cluster"))?;
        // A node that nobody has met does not know its own.
        for member in
            members.iter_mut().filter(|member| member.host.is_empty() && member.is_myself())
        {
            member.host.clone_from(&node.host);
        }
        Ok(members)
    }

    /// All primaries, as a node sees them that is not cut off.
    pub(crate) fn look(&mut self) -> Result<Vec<Primary>, String> {
        let mut reason = String::new();
        for node in self.nodes.clone() {
            match self.members(&node) {
                Ok(members) if is_sound(&members) => {
                    let named = self.nodes.pop();
                    let known = members.iter().filter(|member| member.is_within_reach());
                    self.nodes = known.map(address).collect();
                    self.nodes.extend(named);
                    return Ok(self.primaries(&members));
                }
                Ok(_) => reason = format!("{node} sees no majority of primaries with slots"),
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
            if member.is_within_reach() {
                primary.servers = servers(members, member);
                let at = address(member);
                own = self.members(&at).ok();
                // Whatever has come with its slots is in its history by then.
                let told = self.ask(&at, &["INFO", "replication"]).unwrap_or_default();
                let end = info::number(&told, "master_repl_offset").unwrap_or_default();
                primary.end = Offset(end.unsigned_abs());
                let names = ["master_replid", "master_replid2"];
                let histories = names.iter().filter_map(|name| info::field(&told, name));
                primary.histories = histories.map(str::to_owned).collect();
            }
            if primary.histories.is_empty() && member.slots.is_empty() {
                continue;
            }
            // It knows best what it has got, and what is open.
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

/// Who has a slot, and since which epoch.
#[derive(Default)]
struct Claims(BTreeMap<u16, (u64, usize)>);

impl Claims {
    fn add(&mut self, who: usize, member: &Member) {
        for slot in member.slots.iter() {
            let claim = self.0.entry(slot).or_insert((member.epoch, who));
            *claim = (*claim).max((member.epoch, who));
        }
    }
}

fn address(member: &Member) -> HostPort {
    HostPort::new(member.host.as_str(), member.port)
}

/// The replicas of a primary, which have time, and itself.
fn servers(members: &[Member], primary: &Member) -> Vec<HostPort> {
    let is_replica = |member: &&Member| member.primary.as_ref() == Some(&primary.id);
    let replicas = members.iter().filter(is_replica).filter(|member| member.is_within_reach());
    replicas.chain([primary]).map(address).collect()
}

/// Whether this is what somebody sees who is in touch with most of those who have slots.
fn is_sound(members: &[Member]) -> bool {
    let owners = members.iter().filter(|member| !member.slots.is_empty());
    let (lost, there): (Vec<_>, Vec<_>) =
        owners.partition(|member| member.has_flag("fail") || member.has_flag("fail?"));
    there.len() > lost.len()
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
    fn who_is_cut_off_is_not_believed() {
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
            assert_eq!(is_sound(&members(lines)), expected, "{lines:?}");
        }
    }

    #[test]
    fn the_newest_claim_to_a_slot_counts() {
        let seen = members(&["a master - 0 0 3 connected 5-6", "b master - 0 0 4 connected 6-7"]);
        for order in [[0, 1], [1, 0]] {
            let mut claims = Claims::default();
            for who in order {
                claims.add(who, &seen[who]);
            }
            let owners: Vec<_> = claims.0.iter().map(|(slot, (_, who))| (*slot, *who)).collect();
            assert_eq!(owners, [(5, 0), (6, 1), (7, 1)]);
        }
    }
}
