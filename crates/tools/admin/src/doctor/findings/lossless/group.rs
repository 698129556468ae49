//! Sorts voters into groups, and groups into families that serve the same data.
//!
//! `LOSSLESS RECOVER FORCE` creates a group with a new ID, and records no link to the old one. The old group still lists
//! the address of the recovered server, which shows both the relation and which of the two is newer.

use super::super::split_brain::belong_together;
use crate::doctor::topology::{Server, Topology};
use base::HostPort;
use client::lossless::{State, Status, Voter};
use client::slots::Slots;
use std::collections::BTreeMap;

/// A reachable server in lossless mode.
pub(super) type Member<'s> = (&'s Server, Status);

/// The reachable voters that have the same `lossless_group`.
pub(super) struct Group<'s> {
    pub(super) members: Vec<Member<'s>>,
    /// The member with the most recent view of the group.
    pub(super) newest: Member<'s>,
}

/// The groups that serve the same data. There are several only after a recovery or a second bootstrap.
pub(super) struct Family<'s> {
    /// The group to retain.
    pub(super) current: Group<'s>,
    pub(super) others: Vec<Group<'s>>,
}

pub(super) fn members(topology: &Topology) -> impl Iterator<Item = Member<'_>> {
    topology.servers.iter().filter_map(|server| Some((server, server.lossless()?)))
}

/// Returns the slots of a cluster node or its primary, according to that node.
pub(super) fn shard_slots(server: &Server) -> impl Iterator<Item = u16> {
    let myself = server.members.iter().find(|node| node.is_myself());
    let owner = myself.map(|myself| myself.primary.as_ref().unwrap_or(&myself.id));
    server
        .members
        .iter()
        .filter(move |node| Some(&node.id) == owner)
        .flat_map(|node| node.slots.iter())
}

impl<'s> Group<'s> {
    /// Returns every group or shard that has a reachable voter.
    pub(super) fn all(topology: &'s Topology) -> Vec<Group<'s>> {
        let mut groups: BTreeMap<String, Vec<Member<'s>>> = BTreeMap::new();
        for member in members(topology).filter(|(_, status)| status.is_voter()) {
            groups.entry(member.1.group.clone()).or_default().push(member);
        }
        let group = |members: Vec<Member<'s>>| {
            let newest = members.iter().max_by_key(|(server, status)| {
                let offset = server.number("master_repl_offset");
                (status.has_quorum, status.term, status.is_serving_primary(), offset)
            });
            Some(Group { newest: newest?.clone(), members })
        };
        groups.into_values().filter_map(group).collect()
    }

    /// Returns the address of the primary, if the group has a quorum.
    pub(super) fn primary(&self) -> Option<&HostPort> {
        let (server, status) = &self.newest;
        let is_primary = status.state == State::Primary;
        let primary = if is_primary { Some(server.at()) } else { status.primary.as_ref() };
        primary.filter(|_| status.has_quorum)
    }

    /// Returns all voters, including the unreachable ones.
    pub(super) fn voters(&self) -> &[Voter] {
        &self.newest.1.voters
    }

    pub(super) fn servers(&self) -> impl Iterator<Item = &'s Server> {
        self.members.iter().map(|(server, _)| *server)
    }

    /// Returns whether a voter of the group has an address of `server`.
    pub(super) fn lists(&self, server: &Server) -> bool {
        self.voters().iter().any(|voter| server.addresses.contains(&voter.address))
    }

    /// Returns a member that has left `old` for this group.
    pub(super) fn taken_from(&self, old: &Group<'_>) -> Option<&'s Server> {
        self.servers().find(|server| self.newest.1.group != old.newest.1.group && old.lists(server))
    }

    pub(super) fn slots(&self) -> Slots {
        self.servers().flat_map(shard_slots).collect()
    }

    /// Returns whether a sentinel or the replication history connects `server` with a member.
    pub(super) fn shares_history(&self, topology: &Topology, server: &Server) -> bool {
        self.servers().any(|member| belong_together(topology, member, server))
    }

    fn is_related(&self, topology: &Topology, other: &Group<'_>) -> bool {
        let has_address =
            |voter: &Voter| other.voters().iter().any(|it| it.address == voter.address);
        let overlaps = self.voters().iter().any(has_address);
        if !self.newest.0.is_cluster_node() {
            return overlaps || other.servers().any(|server| self.shares_history(topology, server));
        }
        // Another shard may have reused the address of a failed voter.
        overlaps && {
            let own = self.slots();
            let others = other.slots();
            own.is_empty() || others.is_empty() || own.iter().any(|slot| others.contains(slot))
        }
    }
}

impl<'s> Family<'s> {
    /// Returns every group or shard that has a reachable voter, as part of its family.
    pub(super) fn all(topology: &'s Topology) -> Vec<Family<'s>> {
        let mut families: Vec<Vec<Group<'s>>> = Vec::new();
        for group in Group::all(topology) {
            let is_related = |family: &mut Vec<Group<'s>>| {
                family.iter().any(|other| group.is_related(topology, other))
            };
            let mut family: Vec<_> = families.extract_if(.., is_related).flatten().collect();
            family.push(group);
            families.push(family);
        }
        families.into_iter().filter_map(Family::new).collect()
    }

    /// Prefers the group to which a cluster sends clients, then the result of a recovery, then a group with a quorum.
    fn new(mut groups: Vec<Group<'s>>) -> Option<Family<'s>> {
        let (index, _) = groups.iter().enumerate().max_by_key(|(_, group)| {
            let is_latest = groups.iter().all(|other| other.taken_from(group).is_none());
            (!group.slots().is_empty(), is_latest, group.primary().is_some(), group.newest.1.term)
        })?;
        Some(Family { current: groups.remove(index), others: groups })
    }
}
