//! Failover elections: a replica of a failed primary requests votes from all primaries.
//!
//! The replicas of the primary exchange their offsets first. The best one then starts at once, and the others wait by rank
//! (`candidates.rs`), or longer while a replica that may have newer data is connected.
//! Votes are counted per voter and epoch, so a vote for an earlier attempt does not count.
//!
//! Each shard uses different epochs, so the elections of many shards run concurrently (`vote.rs`). They take turns only if a
//! voter is a Redis or Valkey node or an earlier release.

use crate::action::{Level, LinkId};
use crate::machine::{Cluster, UnsavedChanges};
use crate::manual_failover::ManualFailover;
use crate::node::{Health, Node};
use crate::wire::{Body, Header, Heartbeat, Message, MessageFlags};
use base::{Millis, NodeId};
use lineage::promotion::REPLICA_WAIT_MAX;
use std::collections::BTreeSet;

/// The additional delay for each replica with a better rank, in milliseconds.
const DELAY_PER_RANK: u64 = 1_000;
/// The additional delay for each failed primary that is replaced first, if elections take turns.
const DELAY_PER_PRIMARY: u64 = 500;
/// The interval at which the vote request is repeated, because a voter may have learned of the failure late.
const VOTE_RETRY_INTERVAL: Millis = Millis(500);
/// The minimum time to wait for votes.
const VOTE_TIMEOUT_MIN: Millis = Millis(2_000);

/// The interval at which the same reason for a blocked failover is logged again.
const LOG_REPEAT_INTERVAL: Millis = Millis(300_000);
/// The reason for a blocked failover is logged only after this time plus the node timeout.
const LOG_DELAY: Millis = Millis(5_000);

/// An attempt to become the primary.
#[derive(Clone, Debug)]
pub(crate) struct Election {
    /// When the attempt began, and the other replicas were asked for their offsets.
    since: Millis,
    /// When the first vote request in the current epoch is, or was, due.
    at: Millis,
    /// The earliest time at which a new epoch may start, because another election goes first.
    not_before: Millis,
    /// The number of replicas of the same primary that have a better rank.
    rank: u64,
    /// The requests in the current epoch, once they have been sent.
    round: Option<Round>,
}

/// The vote requests in one epoch.
#[derive(Clone, Debug)]
struct Round {
    epoch: u64,
    votes: BTreeSet<NodeId>,
    /// When the requests were last sent.
    asked: Millis,
    /// Whether they reported the exit of the primary.
    reported_exit: bool,
    /// When the round began or last gained a vote.
    progressed: Millis,
    /// The time without progress after which a round is replaced if a higher epoch exists. It doubles with each round, so that
    /// slow elections do not displace each other forever.
    patience: Millis,
}

impl Election {
    /// Returns when the vote request is due, unless it has been sent.
    pub(crate) fn due(&self) -> Option<Millis> {
        self.round.is_none().then_some(self.at)
    }
}

impl Cluster {
    /// Starts or advances an election, if this replica is eligible.
    pub(crate) fn run_election(&mut self, now: Millis) {
        let is_ordered = self.is_ordered();
        if !self.is_eligible(now, is_ordered) {
            if self.election.take().is_some_and(|election| election.round.is_none()) {
                self.log(Level::Debug, "Failover election cancelled.".to_owned());
            }
            let why = if self.is_unfit() {
                "this replica has no complete copy of the data, or cannot serve it. Restart the primary"
            } else if self.has_missed_import {
                "the primary has imported slots while this replica was disconnected. Restart the primary, or run \
                 CLUSTER FAILOVER FORCE to continue without their keys"
            } else if self.last_contact.is_none() {
                "this replica has not synced since its start, and may lack recent writes. Restart the primary, or run \
                 CLUSTER FAILOVER FORCE"
            } else {
                "the link to the primary has been down for too long. Raise \
                 cluster-replica-validity-factor, or run CLUSTER FAILOVER FORCE"
            };
            self.log_blocked_failover(now, why);
            return;
        }
        let retry_after = Millis(self.vote_timeout().0.saturating_mul(2));
        self.election.take_if(|election| now.since(election.at) > retry_after);
        match &self.election {
            Some(Election { round: Some(_), .. }) => return self.continue_round(now),
            Some(_) => {}
            None => self.begin_election(now, is_ordered),
        }
        if !is_ordered {
            self.update_delay(now);
        }
        if self.election.as_ref().is_some_and(|election| election.at <= now) {
            self.begin_round(now, VOTE_RETRY_INTERVAL);
        }
    }

    /// Returns whether a manual failover is ready to request votes.
    fn is_ordered(&self) -> bool {
        self.order.as_ref().is_some_and(ManualFailover::is_ready)
    }

    /// Returns for how long the votes of a round count.
    fn vote_timeout(&self) -> Millis {
        self.twice_the_timeout().max(VOTE_TIMEOUT_MIN)
    }

    /// Returns whether this replica has requested votes that still count.
    pub(crate) fn can_win(&self, now: Millis) -> bool {
        self.election.as_ref().is_some_and(|election| {
            election.round.is_some() && now.since(election.at) <= self.vote_timeout()
        })
    }

    fn begin_election(&mut self, now: Millis, is_ordered: bool) {
        let (rank, turn) = if is_ordered { (0, 0) } else { (self.rank(), self.rank_of_primary()) };
        let delay = rank * DELAY_PER_RANK + turn * DELAY_PER_PRIMARY;
        let offset = self.myself.offset;
        let at = now + Millis(delay);
        let not_before = if turn > 0 { at } else { now };
        self.election = Some(Election { since: now, at, not_before, rank, round: None });
        self.log(
            Level::Notice,
            format!("Start of election in {delay} ms (rank #{rank}, offset {offset})"),
        );
        let primary = self.myself.primary();
        for link in self.links_to(|peer| peer.primary() == primary) {
            self.send_heartbeat(now, link, Heartbeat::Ping);
        }
    }

    /// Schedules the vote request by this replica's rank, which is certain once its competitors have replied.
    fn update_delay(&mut self, now: Millis) {
        let Some(election) = &self.election else { return };
        let since = election.since;
        let rank = self.rank();
        let awaited = self.competitors().filter_map(|peer| self.awaited_until(peer, since));
        let loading = self.is_newer_replica_loading(now).then_some(since + REPLICA_WAIT_MAX);
        let due = awaited.chain(loading).fold(since + Millis(rank * DELAY_PER_RANK), Millis::max);
        if rank > election.rank {
            let more = (rank - election.rank) * DELAY_PER_RANK;
            self.log(
                Level::Notice,
                format!("Postponing the election by {more} ms: this replica now has rank #{rank}"),
            );
        }
        if let Some(election) = &mut self.election {
            let at = due.max(election.not_before).max(now);
            (election.at, election.rank) = (at, rank);
        }
    }

    /// Returns until when an election that began at `since` waits for a connected competitor that may have newer data.
    fn awaited_until(&self, peer: &Node, since: Millis) -> Option<Millis> {
        peer.outbound?;
        let has_replied = peer.lease_start >= Some(since);
        if has_replied && self.offset_in_shard(peer) <= self.offset_in_shard(&self.myself) {
            return None;
        }
        let limit = since + REPLICA_WAIT_MAX;
        // A pending ping ends the wait earlier, when the competitor counts as unreachable.
        let timeout = self.settings.node_timeout.clamp(Millis(DELAY_PER_RANK), REPLICA_WAIT_MAX);
        let pinged = peer.pinged.or((!has_replied).then_some(since));
        Some(pinged.map_or(limit, |at| limit.min(at + timeout)))
    }

    /// Repeats the vote requests, or replaces a round that voters may have refused because of a higher epoch.
    fn continue_round(&mut self, now: Millis) {
        let timeout = self.vote_timeout();
        let has_exited = self.has_primary_exited();
        let Some(Election { at, not_before, round: Some(round), .. }) = &mut self.election else {
            return;
        };
        if now.since(*at) > timeout {
            return self.log_blocked_failover(now, "Failover attempt expired.");
        }
        let is_stalled = now.since(round.progressed) >= round.patience && now >= *not_before;
        if is_stalled && round.epoch < self.current_epoch {
            let patience = round.patience + round.patience;
            return self.begin_round(now, patience);
        }
        // The primary's exit is reported at once, because it lets the voters disregard its lease.
        if now.since(round.asked.max(round.progressed)) >= VOTE_RETRY_INTERVAL
            || has_exited && !round.reported_exit
        {
            (round.asked, round.reported_exit) = (now, has_exited);
            let votes = round.votes.clone();
            self.request_votes(&self.links_to(|peer| !votes.contains(&peer.id)));
        }
        self.log_blocked_failover(now, "a majority of the primaries has not voted yet");
    }

    fn has_primary_exited(&self) -> bool {
        self.my_primary().is_some_and(|primary| self.has_exited(primary))
    }

    /// Logs why this replica cannot fail over, once its primary has been in the FAIL state for long enough.
    fn log_blocked_failover(&mut self, now: Millis, why: &'static str) {
        let primary = self.myself.primary().and_then(|id| self.peers.get(&id));
        let log_delay = self.settings.node_timeout + LOG_DELAY;
        let is_due = primary.is_some_and(|primary| match primary.health {
            Health::Failed(since) => !primary.slots.is_empty() && now.since(since) > log_delay,
            Health::Fine | Health::Suspect => false,
        });
        let is_logged = self
            .blocked_reason
            .is_some_and(|(logged, at)| logged == why && now.since(at) < LOG_REPEAT_INTERVAL);
        if is_due && !self.settings.no_failover && self.shard_role.is_none() && !is_logged {
            self.blocked_reason = Some((why, now));
            self.log(Level::Warning, format!("Cannot fail over: {why}"));
        }
    }

    /// Returns whether this node is a replica that can and should replace its primary.
    fn is_eligible(&self, now: Millis, is_ordered: bool) -> bool {
        let Some(primary) = self.myself.primary().and_then(|id| self.peers.get(&id)) else {
            return false;
        };
        if self.shard_role.is_some() || self.is_non_voter() || primary.slots.is_empty() {
            return false;
        }
        // The age of the data is no reason to prefer a primary that is known to have less.
        let is_needed =
            self.has_primary_lost_data() || primary.has_failed() && self.has_recent_data(now);
        // A manual failover overrides the conditions that only restrict automatic ones.
        is_ordered || is_needed && !self.settings.no_failover && !self.is_unfit()
    }

    /// Delays this node's election if a better-ranked replica of the same primary is requesting votes. That can take a
    /// while if the voters were recently in contact with the primary, and a second epoch would invalidate its votes.
    pub(crate) fn give_precedence(&mut self, now: Millis, to: NodeId) {
        // Voters never defer a forced request, so its sender would have won if it could.
        let goes_first = !self.has_primary_lost_data()
            && self.competitors().any(|peer| peer.id == to && self.goes_first(peer));
        if let Some(election) = self.election.as_mut().filter(|_| goes_first) {
            election.not_before = election.not_before.max(now + Millis(DELAY_PER_RANK));
        }
    }

    /// Returns the number of failed primaries that are replaced first if elections take turns: those with smaller IDs.
    fn rank_of_primary(&self) -> u64 {
        if !self.view().needs_serial_elections {
            return 0;
        }
        let own = self.myself.primary();
        let failed =
            self.peers.values().filter(|peer| peer.is_voter() && peer.health != Health::Fine);
        failed.filter(|peer| Some(peer.id) < own).count() as u64
    }

    /// Returns the next epoch that belongs to this shard. Of `n` shards, the one at position `i` in the order of slots has the
    /// epochs that equal `i` modulo `n`, which no failover changes.
    fn next_election_epoch(&self) -> u64 {
        let first_slot = |node: &Node| node.slots.iter().next();
        let own = self.my_primary().and_then(first_slot);
        let position =
            self.nodes().filter(|node| node.is_voter() && first_slot(node) < own).count() as u64;
        let shards = (self.view().voters as u64).max(1);
        // Skip one epoch, which the primary may have used without announcing it.
        let lowest = self.current_epoch.saturating_add(2);
        lowest.saturating_add((position + shards - lowest % shards) % shards)
    }

    fn begin_round(&mut self, now: Millis, patience: Millis) {
        let epoch = self.next_election_epoch();
        let reported_exit = self.has_primary_exited();
        let Some(election) = &mut self.election else { return };
        election.at = now;
        election.round = Some(Round {
            epoch,
            votes: BTreeSet::new(),
            asked: now,
            reported_exit,
            progressed: now,
            patience,
        });
        self.current_epoch = epoch;
        self.changed(UnsavedChanges::Critical);
        self.log(Level::Notice, format!("Requesting failover votes for epoch {epoch}"));
        self.request_votes(&self.links_to(|_| true));
    }

    /// Sends the vote request of the current round, if there is one.
    pub(crate) fn request_votes(&mut self, links: &[LinkId]) {
        let Some(Election { round: Some(round), .. }) = &self.election else { return };
        let mut header = Header { current_epoch: round.epoch, ..self.header() };
        header.marks = header.marks
            | MessageFlags::FORCED.when(self.is_ordered() || self.has_primary_lost_data())
            | MessageFlags::EXITED.when(self.has_primary_exited());
        self.send_to_all(links, &Message::Full(Box::new(header), Body::VoteRequest));
    }

    /// Counts a vote, and promotes this node if it has a majority.
    pub(crate) fn count_vote(&mut self, now: Millis, from: NodeId, header: &Header) {
        let can_win = self.can_win(now);
        let quorum = self.quorum();
        let Some(Election { at, round: Some(round), .. }) = &mut self.election else { return };
        // A vote repeats the epoch of its request. One from an earlier round does not count, because the voter may have
        // given the current epoch to another replica.
        let counts = can_win && round.epoch == header.current_epoch;
        if !counts || !self.peers.get(&from).is_some_and(Node::is_voter) {
            return;
        }
        base::invariant!(!self.myself.is_primary(), "an election outlived the replica role");
        round.votes.insert(from);
        round.progressed = now;
        let sent = *at;
        let has_won = round.votes.len() >= quorum;
        // A vote replies to a request as a PONG does to a ping, so the winner can serve at once.
        self.renew_lease(from, sent);
        if has_won {
            self.log(
                Level::Notice,
                "Failover election won: this node is now the primary".to_owned(),
            );
            let epoch = header.current_epoch;
            self.log(Level::Notice, format!("The failover advanced the config epoch to {epoch}"));
            self.health_state.end_delay(now);
            self.promote_self(now, epoch);
        }
    }

    /// Promotes this replica and takes over the slots of its primary.
    pub(crate) fn promote_self(&mut self, now: Millis, epoch: u64) {
        self.inherit_grants();
        let former = self.myself.primary().and_then(|id| self.peers.get_mut(&id));
        if let Some(former) = former {
            self.myself.slots = std::mem::take(&mut former.slots);
        }
        self.myself.epoch = self.myself.epoch.max(epoch);
        self.unclaimed = self.unclaimed.without(&self.myself.slots);
        self.left = self.left.without(&self.myself.slots);
        // Keys that are being migrated key by key are not stale.
        let coming = self.moves.keys().copied().collect();
        let stale = self.left.without(&coming);
        self.lost = self.lost.or(&stale);
        self.myself.takes_replicas = true;
        self.lead(now);
        // The former primary may have failed before it saved a copy of these keys.
        self.mark_seized(&stale);
    }
}
