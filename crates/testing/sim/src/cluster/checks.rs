//! Invariants that are checked continuously, on the wire, on disk and in replies to clients.
//!
//! - A node votes once per epoch, even across restarts. An epoch has one winner, which has the votes of a majority of
//!   primaries.
//! - The current epoch that a node announces never decreases, and neither does its config epoch while it is a primary.
//! - No two nodes claim a slot under the same config epoch.
//! - No message depends on state that is not on disk.
//! - At most one Redoubt node accepts writes for a slot.
//! - A replaced primary accepts no writes for slots that its successor has served until it has become a replica,
//!   because its data is stale.

use super::machine::Machine;
use super::network::End;
use super::world::{World, host_at};
use base::NodeId;
use cluster::SlotSet;
use cluster::wire::{Body, Frame, Message, frame};
use std::collections::{BTreeMap, BTreeSet};

/// The observations on which the invariants are checked.
#[derive(Debug, Default)]
pub(super) struct Checks {
    pub(super) violation: Option<String>,
    /// The candidate that each voter has voted for in each epoch.
    votes: BTreeMap<(NodeId, u64), NodeId>,
    /// The nodes that have requested votes in each epoch.
    asked: BTreeSet<(u64, NodeId)>,
    /// The slots that each primary has claimed under each config epoch.
    claims: BTreeMap<u64, BTreeMap<NodeId, SlotSet>>,
    winners: BTreeMap<u64, NodeId>,
    /// The highest current epoch and config epoch that each node has announced.
    announced: BTreeMap<NodeId, (u64, u64)>,
    /// For each replaced host that has not become a replica yet: its successor, and the slots that the successor has
    /// served.
    replaced: BTreeMap<usize, (usize, SlotSet)>,
}

/// Parses the current epoch, the last vote epoch and the config epoch from a config file.
pub(super) fn on_disk(text: &str) -> (u64, u64, u64) {
    let number = |word: Option<&str>| word.and_then(|word| word.parse().ok()).unwrap_or(0);
    let vars = text.lines().next_back().unwrap_or_default();
    let after = |name: &str| number(vars.split(' ').skip_while(|word| *word != name).nth(1));
    let own = text.lines().find(|line| line.contains("myself"));
    let epoch = number(own.and_then(|line| line.split(' ').nth(6)));
    (after("currentEpoch"), after("lastVoteEpoch"), epoch)
}

impl Checks {
    /// Returns the number of elections that were won.
    pub(super) fn elections(&self) -> u64 {
        self.winners.len() as u64
    }

    /// Returns whether a node has won an election.
    pub(super) fn has_won(&self, id: NodeId) -> bool {
        self.winners.values().any(|winner| *winner == id)
    }
}

impl World {
    pub(super) fn violate(&mut self, what: String) {
        self.trace.note(self.now, format_args!("VIOLATION {what}"));
        self.checks.violation.get_or_insert(what);
    }

    /// Checks a message that a node sends.
    pub(super) fn check_sent(&mut self, from: End, bytes: &[u8]) {
        let Ok(Frame::Complete(_, Message::Full(header, body))) = frame(bytes) else { return };
        let id = header.sender;
        let (current, voted, epoch) = self.hosts[from.host].saved;
        let is_primary = header.primary.is_none();
        if header.current_epoch > current || is_primary && header.epoch > epoch {
            self.violate(format!("{id} announced an epoch that is not on disk"));
        }
        let announced = self.checks.announced.entry(id).or_default();
        let own_epoch = if is_primary { header.epoch } else { announced.1 };
        // These two carry the epoch of their election instead.
        let is_current = !matches!(body, Body::VoteRequest | Body::Vote);
        let falls = is_current && header.current_epoch < announced.0 || own_epoch < announced.1;
        *announced = (header.current_epoch.max(announced.0), own_epoch.max(announced.1));
        if falls {
            self.violate(format!("an epoch of {id} decreased"));
        }
        match body {
            Body::VoteRequest => {
                self.checks.asked.insert((header.current_epoch, id));
            }
            Body::Vote => {
                if voted < header.current_epoch {
                    self.violate(format!("{id} sent a vote that is not on disk"));
                }
                let candidate = self.network.other_end(from).and_then(|to| self.id(to.host));
                let Some(candidate) = candidate else { return };
                let key = (id, header.current_epoch);
                if *self.checks.votes.entry(key).or_insert(candidate) != candidate {
                    self.violate(format!("{id} votes twice in epoch {}", header.current_epoch));
                }
            }
            _ if is_primary => {
                self.check_winner(id, header.epoch);
                self.check_claim(id, header.epoch, &header.slots);
            }
            _ => {}
        }
    }

    fn check_claim(&mut self, id: NodeId, epoch: u64, slots: &SlotSet) {
        let claims = self.checks.claims.entry(epoch).or_default();
        let own = claims.entry(id).or_default();
        *own = own.or(slots);
        let rival = claims.iter().find(|&(&other, claimed)| other != id && claimed.meets(slots));
        if let Some((&other, _)) = rival {
            self.violate(format!("{id} and {other} claim the same slots in epoch {epoch}"));
        }
    }

    /// Checks that a primary has won the election for the config epoch that it announces.
    fn check_winner(&mut self, id: NodeId, epoch: u64) {
        if !self.checks.asked.contains(&(epoch, id)) || self.checks.winners.get(&epoch) == Some(&id)
        {
            return;
        }
        let of_epoch = self.checks.votes.iter().filter(|((_, in_epoch), _)| *in_epoch == epoch);
        let votes = of_epoch.filter(|(_, candidate)| **candidate == id).count();
        if votes <= self.shape.primaries / 2 {
            self.violate(format!("{id} has won epoch {epoch} with {votes} votes"));
        }
        if let Some(other) = self.checks.winners.insert(epoch, id) {
            self.violate(format!("{id} and {other} have both won epoch {epoch}"));
        }
    }

    /// Records the primaries that Redoubt replicas have replaced since the last step.
    pub(super) fn note_promotions(&mut self) {
        for (index, host) in self.hosts.iter_mut().enumerate() {
            let Some(machine @ Machine::Redoubt(_)) = &host.machine else { continue };
            let followed = machine.followed();
            if let (Some(former), None) = (host.follows, &followed) {
                self.checks.replaced.insert(former, (index, SlotSet::default()));
            }
            host.follows = followed.and_then(|primary| host_at(primary.port));
        }
    }

    /// Checks that no two nodes accept writes for the same slot.
    pub(super) fn check_writers(&mut self) {
        let mut taken = SlotSet::default();
        for host in 0..self.hosts.len() {
            if self.hosts[host].machine.as_ref().is_some_and(Machine::is_redis) {
                continue;
            }
            let own = self.writable(host);
            if own.meets(&taken) {
                let slots = own.and(&taken);
                self.violate(format!("two nodes accept writes for slots {slots}"));
            }
            taken = taken.or(&own);
            self.check_replaced(host, &own);
        }
    }

    /// Checks that `host`, which accepts writes for `own`, has not taken slots back from its successor.
    fn check_replaced(&mut self, host: usize, own: &SlotSet) {
        let replaced = &mut self.checks.replaced;
        for (_, served) in replaced.values_mut().filter(|(successor, _)| *successor == host) {
            *served = served.or(own);
        }
        let Some((successor, served)) = replaced.get(&host) else { return };
        if self.hosts[host].follows.is_some() {
            replaced.remove(&host);
        } else if served.meets(own) {
            let text = format!(
                "{host} reclaimed slots {} from its successor {successor}",
                served.and(own)
            );
            self.violate(text);
        }
    }
}
