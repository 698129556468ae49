//! Polls a cluster for its primaries, their addresses and their slots.

use super::own_view::{self, OwnView, TURNS_PER_POLL};
use crate::pool;
use crate::rules::RuleLists;
use base::{HostPort, Offset, thread};
use client::member::{self, Member};
use client::rules::NodeRules;
use client::slots::Slots;
use client::{ConnectionConfig, info};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a node may take to reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);
/// The number of nodes that are queried at once.
const PARALLEL_MAX: usize = 128;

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
    /// The last view of each primary that has replied, by node ID.
    views: BTreeMap<String, OwnView>,
    polls: usize,
}

impl<'w> Watcher<'w> {
    /// Creates a watcher whose seed node is `from`.
    pub(crate) fn new(connector: &'w ConnectionConfig, from: HostPort) -> Watcher<'w> {
        Watcher {
            connector,
            seed: from.clone(),
            nodes: vec![from],
            views: BTreeMap::new(),
            polls: 0,
        }
    }

    /// Returns the reply of `node` or its error reply. The outer error is that of the connection.
    fn query(&self, node: &HostPort, arguments: &[&str]) -> Result<Result<String, String>, String> {
        let reply = pool::call(self.connector, node, arguments, REPLY_TIMEOUT);
        let reply = reply.map_err(|error| format!("{node}: {error}"))?;
        Ok(match reply.as_error() {
            Some(error) => Err(format!("{node}: {error}")),
            None => Ok(reply.as_text().unwrap_or_default().into_owned()),
        })
    }

    /// Returns the view of `node`, if it is on the majority side of any partition.
    fn members(&self, node: &HostPort) -> Result<Vec<Member>, String> {
        let text = self.query(node, &["CLUSTER", "NODES"])??;
        let mut members = member::read(&text)
            .ok_or_else(|| format!("{node} sent an invalid reply to CLUSTER NODES"))?;
        // A node that has not met another node does not report its own address.
        for member in
            members.iter_mut().filter(|member| member.host.is_empty() && member.is_myself())
        {
            member.host.clone_from(&node.host);
        }
        let reason = || format!("{node} cannot reach a majority of the primaries with slots");
        has_majority(&members).then_some(members).ok_or_else(reason)
    }

    /// Returns the first known node with a majority view, and that view. The error is that of the last node.
    fn find_view(&self) -> Result<(HostPort, Vec<Member>), String> {
        // The roles are swapped, so that the first success ends the search.
        let attempt = |node: &HostPort| match self.members(node) {
            Ok(members) => Err((node.clone(), members)),
            Err(reason) => Ok(reason),
        };
        let mut reason = String::new();
        // The first node almost always replies.
        for nodes in <[_; 2]>::from(self.nodes.split_at(1)) {
            match thread::try_map("node-query", PARALLEL_MAX, nodes, attempt) {
                Ok(mut reasons) => reason = reasons.pop().unwrap_or(reason),
                Err(found) => return Ok(found),
            }
        }
        Err(reason)
    }

    /// Returns all primaries and the placement rules, as reported by a node on the majority side of any partition.
    pub(crate) fn poll(&mut self) -> Result<(Vec<Primary>, RuleLists), String> {
        let (node, members) = self.find_view()?;
        let rules = RuleLists::of(NodeRules::parse(&self.query(&node, &["INFO", "cluster"])??)?);
        let known = members.iter().filter(|member| member.is_reachable());
        self.nodes = [node].into_iter().chain(known.map(address)).collect();
        self.nodes.push(self.seed.clone());
        // A failed node may return, and then be the only one left.
        let failed =
            members.iter().filter(|member| member.has_flag("fail") && !member.host.is_empty());
        self.nodes.extend(failed.map(address));
        Ok((self.primaries(&members), rules))
    }

    /// Returns the own view of `member`, the primary at `index` of `count`, and its reply to INFO.
    fn visit(&self, member: &Member, index: usize, count: usize) -> Option<(OwnView, String)> {
        let at = member.is_reachable().then(|| address(member))?;
        let turns = count.div_ceil(TURNS_PER_POLL);
        let reusable = self.views.get(&member.id).filter(|_| index % turns != self.polls % turns);
        let query = |arguments: &[&str]| self.query(&at, arguments).ok();
        let view = own_view::read(query, member, reusable, turns > 1)?;
        // This offset is read after the slots, so it includes the keys of all slots gained so far.
        Some((view, query(&["INFO", "replication"]).and_then(Result::ok).unwrap_or_default()))
    }

    fn primaries(&mut self, members: &[Member]) -> Vec<Primary> {
        let listed: Vec<_> = members.iter().filter(|member| member.has_flag("master")).collect();
        let visit = |(index, member): (usize, &&Member)| self.visit(member, index, listed.len());
        let visits = thread::map("node-query", PARALLEL_MAX, listed.iter().enumerate(), visit);
        self.polls += 1;
        self.views.clear();
        let mut claims = Claims::default();
        let mut primaries = Vec::new();
        for (member, visit) in listed.into_iter().zip(visits) {
            let mut primary = Primary::default();
            if member.is_reachable() {
                primary.servers = servers(members, member);
            }
            let mut own = Member::default();
            if let Some((view, text)) = visit {
                let end = info::number(&text, "master_repl_offset").unwrap_or_default();
                primary.end = Offset(end.unsigned_abs());
                let names = ["master_replid", "master_replid2"];
                let histories = names.iter().filter_map(|name| info::field(&text, name));
                primary.histories = histories.map(str::to_owned).collect();
                own.clone_from(&view.member);
                self.views.insert(member.id.clone(), view);
            }
            if primary.histories.is_empty() && member.slots.is_empty() {
                continue;
            }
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
