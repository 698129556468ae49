//! How a replica takes the place of its failed primary: it asks all primaries for their votes.
//!
//! It waits first, the shorter the more it holds, so that the best replica asks alone, almost at once. Votes are counted by who gave
//! them and for which epoch: one that was given to an earlier attempt is none.

use crate::action::{Level, LinkId};
use crate::handover::Order;
use crate::machine::{Cluster, Unsaved};
use crate::node::{Health, Node};
use crate::settings::Settings;
use crate::wire::{Body, Header, Marks, Message};
use base::{Millis, NodeId};
use std::collections::BTreeSet;

/// Before a replica asks, so that all have heard that the primary has failed: this part of the node timeout, ...
const DELAY_PART: u64 = 30;
/// ... but no longer than this.
const DELAY_MAX: u64 = 500;
/// For each replica that goes first.
const DELAY_PER_RANK: u64 = 1_000;
/// For each other failed primary that goes first: their replicas would take each other's votes.
const DELAY_PER_PRIMARY: u64 = 500;
/// Who has not voted is asked again after this time: it may have heard later that the primary has failed.
const ASKS_AGAIN: Millis = Millis(500);
/// Votes are awaited for this long at least.
const AWAITED_MIN: Millis = Millis(2_000);

/// The same reason for which there is no election is told again after this time.
const TOLD_AGAIN: Millis = Millis(300_000);
/// So long, and a node timeout, an election may take before anybody is told what hinders it.
const TOLD_AFTER: Millis = Millis(5_000);

/// An attempt to become the primary.
#[derive(Clone, Debug)]
pub(crate) struct Election {
    /// When votes are asked for, or were.
    at: Millis,
    /// When they were last.
    asked: Millis,
    /// How many other replicas of the primary go first.
    rank: u64,
    /// The epoch in which they were asked for.
    epoch: Option<u64>,
    votes: BTreeSet<NodeId>,
}

impl Election {
    /// When its next step is due, if that is known.
    pub(crate) fn due(&self) -> Option<Millis> {
        self.epoch.is_none().then_some(self.at)
    }
}

impl Cluster {
    /// Takes the next step towards the primary's office, if there is one to be taken.
    pub(crate) fn stand_for_election(&mut self, now: Millis) {
        let is_ordered = self.order.as_ref().is_some_and(Order::is_ready);
        if !self.may_stand(now, is_ordered) {
            if self.election.take().is_some_and(|election| election.epoch.is_none()) {
                self.log(Level::Debug, "The election is called off.".to_owned());
            }
            self.tell_hindrance(
                now,
                "Disconnected from master for longer than allowed. Please check the \
                 'cluster-replica-validity-factor' configuration option.",
            );
            return;
        }
        let awaited = self.twice_the_timeout().max(AWAITED_MIN);
        let (rank, offset) = (self.rank(), self.myself.offset);
        match &mut self.election {
            Some(election) if now.since(election.at).0 > 2 * awaited.0 => self.election = None,
            Some(election) if election.epoch.is_some() => {
                let is_over = now.since(election.at) > awaited;
                if !is_over && now.since(election.asked) >= ASKS_AGAIN {
                    election.asked = now;
                    self.ask_again();
                }
                let lost = "Failover attempt expired.";
                let open = "Waiting for votes, but majority still not reached.";
                return self.tell_hindrance(now, if is_over { lost } else { open });
            }
            Some(election) if !is_ordered && rank > election.rank => {
                let more = (rank - election.rank) * DELAY_PER_RANK;
                (election.at, election.rank) = (election.at + Millis(more), rank);
                self.log(
                    Level::Notice,
                    format!("Replica rank updated to #{rank}, added {more} milliseconds of delay."),
                );
            }
            Some(_) | None => {}
        }
        if self.election.is_none() {
            let rank = if is_ordered { 0 } else { rank };
            let delay = if is_ordered {
                0
            } else {
                let first = (self.settings.node_timeout.0 / DELAY_PART).min(DELAY_MAX);
                first + rank * DELAY_PER_RANK + self.rank_of_primary() * DELAY_PER_PRIMARY
            };
            let at = now + Millis(delay);
            self.election =
                Some(Election { at, asked: at, rank, epoch: None, votes: BTreeSet::new() });
            self.log(
                Level::Notice,
                format!(
                    "Start of election delayed for {delay} milliseconds (rank #{rank}, offset {offset})."
                ),
            );
            // The other replicas learn from it how much this one holds.
            let primary = self.myself.primary();
            self.tell_news_to(now, |peer| peer.primary() == primary);
        }
        if self.election.as_ref().and_then(Election::due).is_some_and(|at| at <= now) {
            self.ask_for_votes();
        }
    }

    /// Tells the log why this replica does not take the place of its primary, if that has failed for a while.
    fn tell_hindrance(&mut self, now: Millis, why: &'static str) {
        let primary = self.myself.primary().and_then(|id| self.peers.get(&id));
        let patience = self.settings.node_timeout + TOLD_AFTER;
        let is_due = primary.is_some_and(|primary| match primary.health {
            Health::Failed(since) => !primary.slots.is_empty() && now.since(since) > patience,
            Health::Fine | Health::Suspect => false,
        });
        let is_told =
            self.hindrance.is_some_and(|(told, at)| told == why && now.since(at) < TOLD_AGAIN);
        if is_due && !self.settings.no_failover && !is_told {
            self.hindrance = Some((why, now));
            self.log(Level::Warning, format!("Currently unable to failover: {why}"));
        }
    }

    /// Whether this node is a replica that can and should take its primary's place.
    fn may_stand(&self, now: Millis, is_ordered: bool) -> bool {
        let Some(primary) = self.myself.primary().and_then(|id| self.peers.get(&id)) else {
            return false;
        };
        let is_wanted = is_ordered || (primary.has_failed() && !self.settings.no_failover);
        is_wanted && !primary.slots.is_empty() && (is_ordered || self.holds_enough(now))
    }

    /// Whether what this replica holds is recent enough.
    pub(crate) fn holds_enough(&self, now: Millis) -> bool {
        let Settings { validity_factor, node_timeout, replica_ping_period, .. } = &self.settings;
        if self.is_incomplete() {
            return false;
        }
        if *validity_factor == 0 {
            return true;
        }
        let Some(since) = self.facts.silence else { return false };
        let age = now.since(since);
        let age = if age > *node_timeout { age.since(*node_timeout) } else { age };
        age.0
            <= replica_ping_period.0.saturating_add(node_timeout.0.saturating_mul(*validity_factor))
    }

    /// How many replicas of the same primary go first.
    pub(crate) fn rank(&self) -> u64 {
        let Some(primary) = self.myself.primary() else { return 0 };
        self.replicas(primary).filter(|peer| self.goes_first(peer)).count() as u64
    }

    /// Whether another replica goes first: it holds more than this one, or as much and has a smaller id, so that no two ask
    /// at once.
    fn goes_first(&self, other: &Node) -> bool {
        let place = |node: &Node| (std::cmp::Reverse(node.offset), node.id);
        !other.no_failover && !other.has_failed() && place(other) < place(&self.myself)
    }

    /// Another replica of this node's primary asks for votes, which takes a while if voters have heard of the primary lately.
    /// One that goes first is not interrupted: votes of two epochs are of use to nobody.
    pub(crate) fn give_precedence(&mut self, now: Millis, to: NodeId) {
        let primary = self.myself.primary();
        let goes_first =
            self.peers.get(&to).is_some_and(|to| to.primary() == primary && self.goes_first(to));
        if let Some(election) = self.election.as_mut().filter(|one| one.epoch.is_none())
            && goes_first
        {
            election.at = election.at.max(now + Millis(DELAY_PER_RANK));
        }
    }

    /// How many other failed primaries go first: those with smaller ids.
    fn rank_of_primary(&self) -> u64 {
        let own = self.myself.primary();
        let failed = self.peers.values().filter(|peer| peer.is_voter() && peer.has_failed());
        failed.filter(|peer| Some(peer.id) < own).count() as u64
    }

    fn ask_for_votes(&mut self) {
        // The primary may have taken the next one, and have told nobody.
        self.current_epoch = self.current_epoch.saturating_add(2);
        let epoch = self.current_epoch;
        if let Some(election) = &mut self.election {
            election.epoch = Some(epoch);
        }
        self.changed(Unsaved::Promises);
        self.log(Level::Notice, format!("Starting a failover election for epoch {epoch}."));
        let links: Vec<LinkId> = self.peers.values().filter_map(|peer| peer.outbound).collect();
        for link in links {
            self.ask_for_vote(link);
        }
    }

    fn ask_for_vote(&mut self, link: LinkId) {
        let mut header = self.header();
        let is_ordered = self.order.as_ref().is_some_and(Order::is_ready);
        header.marks = header.marks | Marks::FORCED.when(is_ordered);
        self.send(link, &Message::Full(Box::new(header), Body::VoteRequest));
    }

    /// Asks those who have not voted yet, as long as nobody has begun another epoch.
    fn ask_again(&mut self) {
        let Some(election) = &self.election else { return };
        if election.epoch != Some(self.current_epoch) {
            return;
        }
        let silent = self.peers.values().filter(|peer| !election.votes.contains(&peer.id));
        let links: Vec<LinkId> = silent.filter_map(|peer| peer.outbound).collect();
        for link in links {
            self.ask_for_vote(link);
        }
    }

    /// A connection has come up while votes are awaited: the one behind it was not asked, perhaps.
    pub(crate) fn ask_latecomer(&mut self, link: LinkId) {
        let epoch = self.election.as_ref().and_then(|election| election.epoch);
        if epoch == Some(self.current_epoch) {
            self.ask_for_vote(link);
        }
    }

    /// A node gives its vote.
    pub(crate) fn count_vote(&mut self, now: Millis, from: NodeId, header: &Header) {
        let awaited = self.twice_the_timeout().max(AWAITED_MIN);
        let is_voter = self.peers.get(&from).is_some_and(Node::is_voter);
        let quorum = self.quorum();
        let Some(election) = &mut self.election else { return };
        let counts = is_voter
            && election.epoch == Some(header.current_epoch)
            && now.since(election.at) <= awaited;
        if !counts {
            return;
        }
        election.votes.insert(from);
        if election.votes.len() >= quorum {
            self.log(Level::Notice, "Failover election won: I'm the new master.".to_owned());
            let epoch = header.current_epoch;
            self.log(
                Level::Notice,
                format!("configEpoch set to {epoch} after successful failover"),
            );
            self.take_office(now, epoch);
        }
    }

    /// Takes the place of this node's primary, and its slots.
    pub(crate) fn take_office(&mut self, now: Millis, epoch: u64) {
        let former = self.myself.primary().and_then(|id| self.peers.get_mut(&id));
        if let Some(former) = former {
            self.myself.slots = std::mem::take(&mut former.slots);
        }
        self.myself.epoch = self.myself.epoch.max(epoch);
        self.unclaimed = self.unclaimed.without(&self.myself.slots);
        self.left = self.left.without(&self.myself.slots);
        // Keys that come one by one are not what was left.
        let coming = self.moves.keys().copied().collect();
        self.lost = self.lost.or(&self.left.without(&coming));
        self.myself.takes_replicas = true;
        self.lead(now);
    }
}
