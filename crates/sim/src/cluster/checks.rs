//! What must hold all the time, seen on the wire, on disk and in what clients are told.
//!
//! - A node votes once in an epoch, over all its lives, and an epoch has one winner, who has the votes of most primaries.
//! - The epochs that a node tells, and that of its slots while it is a primary, never fall.
//! - Nothing leaves that rests on what is not on disk.
//! - A slot has one node at most that takes writes, of those that run Redoubt.
//! - A primary that was replaced takes none for what its successor has served, until it has followed somebody: it lacks them.

use super::machine::Machine;
use super::network::End;
use super::world::World;
use base::NodeId;
use cluster::SlotSet;
use cluster::wire::{Body, Frame, Message, frame};
use std::collections::{BTreeMap, BTreeSet};

/// What was seen.
#[derive(Debug, Default)]
pub(super) struct Checks {
    pub(super) violation: Option<String>,
    /// Whom a voter has voted for in an epoch.
    votes: BTreeMap<(NodeId, u64), NodeId>,
    /// Who has asked for votes in an epoch.
    asked: BTreeSet<(u64, NodeId)>,
    winners: BTreeMap<u64, NodeId>,
    /// The highest epochs that a node has told: that of the cluster and that of its slots.
    told: BTreeMap<NodeId, (u64, u64)>,
    /// Of each host that was replaced and has yet to follow somebody: its successor, and what that has served.
    pub(super) replaced: BTreeMap<usize, (usize, SlotSet)>,
}

/// What a file says: the epoch of the cluster, that of the last vote, and that of the node's slots.
pub(super) fn on_disk(text: &str) -> (u64, u64, u64) {
    let number = |word: Option<&str>| word.and_then(|word| word.parse().ok()).unwrap_or(0);
    let after =
        |name: &str| number(text.split_whitespace().skip_while(|word| *word != name).nth(1));
    let own = text.lines().find(|line| line.contains("myself"));
    let epoch = number(own.and_then(|line| line.split(' ').nth(6)));
    (after("currentEpoch"), after("lastVoteEpoch"), epoch)
}

impl Checks {
    /// Elections that were won.
    pub(super) fn elections(&self) -> u64 {
        self.winners.len() as u64
    }

    /// Whether a node has won an election.
    pub(super) fn has_won(&self, id: NodeId) -> bool {
        self.winners.values().any(|winner| *winner == id)
    }
}

impl World {
    pub(super) fn violate(&mut self, what: String) {
        self.trace.note(self.now, format_args!("VIOLATION {what}"));
        self.checks.violation.get_or_insert(what);
    }

    /// A node sends something.
    pub(super) fn check_sent(&mut self, from: End, bytes: &[u8]) {
        let Ok(Frame::Whole(_, Message::Full(header, body))) = frame(bytes) else { return };
        let id = header.sender;
        let (current, voted, epoch) = self.hosts[from.host].saved;
        let is_primary = header.primary.is_none();
        if header.current_epoch > current || is_primary && header.epoch > epoch {
            self.violate(format!("{id} tells an epoch that is not on its disk"));
        }
        let told = self.checks.told.entry(id).or_default();
        let own_epoch = if is_primary { header.epoch } else { told.1 };
        let falls = header.current_epoch < told.0 || own_epoch < told.1;
        *told = (header.current_epoch.max(told.0), own_epoch.max(told.1));
        if falls {
            self.violate(format!("the epochs of {id} fall"));
        }
        match body {
            Body::VoteRequest => {
                self.checks.asked.insert((header.current_epoch, id));
            }
            Body::Vote => {
                if voted < header.current_epoch {
                    self.violate(format!("{id} tells a vote that is not on its disk"));
                }
                let candidate = self.network.other_end(from).and_then(|to| self.id(to.host));
                let Some(candidate) = candidate else { return };
                let key = (id, header.current_epoch);
                if *self.checks.votes.entry(key).or_insert(candidate) != candidate {
                    self.violate(format!("{id} votes twice in epoch {}", header.current_epoch));
                }
            }
            _ if is_primary => self.check_winner(id, header.epoch),
            _ => {}
        }
    }

    /// A primary tells the epoch of its slots: did it win that?
    fn check_winner(&mut self, id: NodeId, epoch: u64) {
        if !self.checks.asked.contains(&(epoch, id)) || self.checks.winners.get(&epoch) == Some(&id)
        {
            return;
        }
        let of_epoch = self.checks.votes.iter().filter(|((_, in_epoch), _)| *in_epoch == epoch);
        let votes = of_epoch.filter(|(_, candidate)| **candidate == id).count();
        if votes <= self.primaries / 2 {
            self.violate(format!("{id} has won epoch {epoch} with {votes} votes"));
        }
        if let Some(other) = self.checks.winners.insert(epoch, id) {
            self.violate(format!("{id} and {other} have both won epoch {epoch}"));
        }
    }

    /// Looks who takes writes for which slots.
    pub(super) fn check_writers(&mut self) {
        let mut taken = SlotSet::default();
        for host in 0..self.hosts.len() {
            if self.hosts[host].machine.as_ref().is_some_and(Machine::is_stock) {
                continue;
            }
            let own = self.writable(host);
            if own.meets(&taken) {
                let slots = own.and(&taken);
                self.violate(format!("two nodes take writes for slots {slots}"));
            }
            taken = taken.or(&own);
            self.check_replaced(host, &own);
        }
    }

    /// `host` takes writes for the slots `own`.
    fn check_replaced(&mut self, host: usize, own: &SlotSet) {
        let replaced = &mut self.checks.replaced;
        for (_, served) in replaced.values_mut().filter(|(successor, _)| *successor == host) {
            *served = served.or(own);
        }
        let Some((successor, served)) = replaced.get(&host) else { return };
        if self.hosts[host].follows.is_some() {
            replaced.remove(&host);
        } else if served.meets(own) {
            let text =
                format!("{host} takes back {} from its successor {successor}", served.and(own));
            self.violate(text);
        }
    }
}
