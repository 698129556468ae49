//! A record of externally visible behavior, and the invariants that are checked on it.
//!
//! The ledger sees network traffic and replies to clients, never the internal state of a state machine. It checks that:
//!
//! - A sentinel votes for one candidate per epoch, even across restarts.
//! - Only a sentinel with a majority of an epoch's votes orders a promotion, and each epoch has one leader and one
//!   promoted node.
//! - The primary reported for an epoch is the node promoted in that epoch, or the previous primary if the leader
//!   promoted none. A Redis sentinel may report a wrong one, which others may adopt until a newer epoch.
//! - A sentinel's epochs never decrease.
//! - Nodes at the same offset of a replication history have the same data.

use crate::fault::Kinds;
use crate::setup::NODES;
use base::{Millis, Offset, RunId};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

/// The number of votes needed to become the leader.
const MAJORITY: usize = NODES / 2 + 1;

#[derive(Clone, Copy, Debug)]
struct Order {
    leader: usize,
    target: usize,
}

/// The observations of a run.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    pub(crate) violation: Option<String>,
    /// The votes by voter and epoch. A node with a new disk is a new voter, but is never counted twice: its earlier
    /// votes move to an index above all nodes.
    votes: BTreeMap<(usize, u64), RunId>,
    orders: BTreeMap<u64, Order>,
    /// The primary that sentinels have reported for each epoch.
    reported: BTreeMap<u64, usize>,
    /// The conflicting primaries that a Redis sentinel has reported, with their epochs.
    disputed: BTreeSet<(u64, usize)>,
    /// The epoch that each sentinel last reported.
    last_reported: [u64; NODES],
    contents: BTreeMap<(RunId, Offset), u64>,
    /// Acknowledged writes of this round.
    pub(crate) acknowledged: Vec<Vec<u8>>,
    pub(crate) tried: u64,
    pub(crate) full_syncs: u64,
    pub(crate) rewrites: u64,
    /// When the primary was killed, if it has not been replaced yet.
    primary_died: Option<Millis>,
    /// Milliseconds from each kill of a primary until the first sentinel reported a new one.
    pub(crate) failover_times: Vec<u64>,
    /// Kinds of faults in this round.
    pub(crate) kinds: Kinds,
    /// The nodes killed in this round, with one entry per kill.
    pub(crate) deaths: Vec<usize>,
    pub(crate) emptied: Option<usize>,
    /// Acknowledged writes that were on all nodes when the first fault started; `None` until then.
    pub(crate) held_by_all: Option<BTreeSet<Vec<u8>>>,
    /// Events of sentinels, counted by name.
    pub(crate) announced: BTreeMap<&'static str, u64>,
}

impl Ledger {
    /// Records a vote, including a candidate's implicit vote for itself.
    pub(crate) fn note_vote(
        &mut self,
        voter: usize,
        epoch: u64,
        candidate: RunId,
    ) -> Result<(), String> {
        let known = *self.votes.entry((voter, epoch)).or_insert(candidate);
        if known == candidate {
            return Ok(());
        }
        Err(format!("sentinel {voter} voted twice in epoch {epoch}: {known} and {candidate}"))
    }

    /// Records a leader's promotion order. The leader requested votes in `epochs` and leads the first of them.
    pub(crate) fn note_order(
        &mut self,
        epochs: RangeInclusive<u64>,
        leader: usize,
        id: RunId,
        target: usize,
    ) -> Result<(), String> {
        let epoch = *epochs.start();
        let of_epoch = self.votes.range((0, 0)..).filter(|((_, of), _)| epochs.contains(of));
        let voters: BTreeSet<usize> = of_epoch
            .filter(|(_, candidate)| **candidate == id)
            .map(|((voter, _), _)| voter % NODES)
            .collect();
        let votes = voters.len();
        if votes < MAJORITY {
            return Err(format!(
                "sentinel {leader} promotes node {target} in epoch {epoch} with {votes} votes"
            ));
        }
        let known = *self.orders.entry(epoch).or_insert(Order { leader, target });
        if (known.leader, known.target) == (leader, target) {
            return Ok(());
        }
        Err(format!(
            "two promotions in epoch {epoch}: node {} by sentinel {}, node {target} by sentinel \
             {leader}",
            known.target, known.leader
        ))
    }

    /// Records that a sentinel reports `primary` for `epoch`. Returns whether it is the first to do so.
    pub(crate) fn record_report(
        &mut self,
        now: Millis,
        sentinel: usize,
        epoch: u64,
        primary: usize,
    ) -> Result<bool, String> {
        let before = std::mem::replace(&mut self.last_reported[sentinel], epoch);
        if before > epoch {
            return Err(format!("sentinel {sentinel} went back from epoch {before} to {epoch}"));
        }
        if let Some(&known) = self.reported.get(&epoch) {
            if known == primary || self.disputed.contains(&(epoch, primary)) {
                return Ok(false);
            }
            return Err(format!(
                "two primaries in epoch {epoch}: node {known} and, according to sentinel {sentinel}, node \
                 {primary}"
            ));
        }
        let promoted = self.orders.get(&epoch).map(|order| order.target);
        let stays = || self.has_leader(epoch).then(|| self.reported_before(epoch)).flatten();
        if epoch > 0 && promoted.or_else(stays) != Some(primary) {
            return Err(format!(
                "sentinel {sentinel} reports node {primary} for epoch {epoch}, in which it was not \
                 promoted"
            ));
        }
        self.reported.insert(epoch, primary);
        if promoted.is_some()
            && let Some(died) = self.primary_died.take()
        {
            self.failover_times.push(now.since(died).0);
        }
        Ok(true)
    }

    /// Records that a Redis sentinel reports `primary` for `epoch`, which may conflict with other reports.
    pub(crate) fn record_redis_report(&mut self, epoch: u64, primary: usize) {
        if self.reported.get(&epoch).is_some_and(|&known| known != primary) {
            self.disputed.insert((epoch, primary));
        }
    }

    /// Returns whether a candidate has a majority of the votes of `epoch`.
    fn has_leader(&self, epoch: u64) -> bool {
        let votes = || self.votes.iter().filter(|((_, of), _)| *of == epoch);
        votes().any(|(_, leader)| {
            let voters = votes().filter(|(_, other)| *other == leader);
            let voters: BTreeSet<usize> = voters.map(|((voter, _), _)| voter % NODES).collect();
            voters.len() >= MAJORITY
        })
    }

    /// Returns the last primary that was reported before `epoch`.
    fn reported_before(&self, epoch: u64) -> Option<usize> {
        self.reported.range(..epoch).next_back().map(|(_, &primary)| primary)
    }

    /// Records the digest of a node's data at `offset` of a replication history.
    pub(crate) fn note_contents(
        &mut self,
        node: usize,
        replid: RunId,
        offset: Offset,
        digest: u64,
    ) -> Result<(), String> {
        let known = *self.contents.entry((replid, offset)).or_insert(digest);
        if known == digest {
            return Ok(());
        }
        Err(format!("node {node} has divergent data at offset {offset} of history {replid}"))
    }

    pub(crate) fn note_acknowledged(&mut self, key: Vec<u8>) {
        self.acknowledged.push(key);
    }

    pub(crate) fn note_death(&mut self, now: Millis, node: usize, was_primary: bool) {
        self.deaths.push(node);
        if was_primary {
            self.primary_died.get_or_insert(now);
        }
    }

    /// Records that a sentinel has a new disk and has lost its votes.
    pub(crate) fn note_new_disk(&mut self, sentinel: usize) {
        self.excuse(sentinel);
        let votes = std::mem::take(&mut self.votes).into_iter();
        let votes = votes.map(|((voter, epoch), candidate)| {
            let is_former = voter % NODES == sentinel;
            ((if is_former { voter + NODES } else { voter }, epoch), candidate)
        });
        self.votes = votes.collect();
    }

    /// Allows the epoch of a restarted sentinel to decrease, because its last state may not have been saved.
    pub(crate) fn excuse(&mut self, sentinel: usize) {
        self.last_reported[sentinel] = 0;
    }

    /// Records that a full sync has erased all keys of a node. Before the first kill, this is just the initial sync of
    /// an empty group.
    pub(crate) fn note_emptied(&mut self, node: usize) {
        if !self.deaths.is_empty() {
            self.emptied = Some(node);
        }
    }

    pub(crate) fn note_event(&mut self, name: &'static str) {
        *self.announced.entry(name).or_default() += 1;
    }

    pub(crate) fn count_of(&self, name: &'static str) -> u64 {
        self.announced.get(name).copied().unwrap_or(0)
    }

    /// Returns whether the Redis sentinel ordered the last promotion, and the promoted node had been killed in this
    /// round.
    pub(crate) fn was_misled(&self, redis: Option<usize>) -> bool {
        let last = self.orders.values().next_back();
        last.is_some_and(|order| Some(order.leader) == redis && self.deaths.contains(&order.target))
    }

    /// Returns the number of completed failovers: epochs whose promoted node was reported as the primary.
    pub(crate) fn failovers(&self) -> u64 {
        self.reported.keys().filter(|epoch| self.orders.contains_key(epoch)).count() as u64
    }

    /// Returns the number of epochs in which more than one candidate received votes.
    pub(crate) fn split_votes(&self) -> u64 {
        let mut candidates: BTreeMap<u64, BTreeSet<RunId>> = BTreeMap::new();
        for (&(_, epoch), &candidate) in &self.votes {
            candidates.entry(epoch).or_default().insert(candidate);
        }
        candidates.values().filter(|candidates| candidates.len() > 1).count() as u64
    }

    /// Clears the observations of the previous round.
    pub(crate) fn begin_round(&mut self) {
        self.acknowledged.clear();
        self.contents.clear();
        self.kinds = Kinds::default();
        self.deaths.clear();
        self.emptied = None;
        self.held_by_all = None;
        self.primary_died = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(digit: u8) -> RunId {
        RunId::parse(&[digit; 40]).unwrap()
    }

    #[test]
    fn one_vote_per_sentinel_and_epoch() {
        let mut ledger = Ledger::default();
        for (voter, epoch, candidate, fits) in
            [(0, 1, b'a', true), (0, 1, b'a', true), (0, 1, b'b', false), (0, 2, b'b', true)]
        {
            assert_eq!(
                ledger.note_vote(voter, epoch, id(candidate)).is_ok(),
                fits,
                "{voter} {epoch}"
            );
        }
        assert_eq!(ledger.split_votes(), 0);
        ledger.note_vote(1, 2, id(b'a')).unwrap();
        assert_eq!(ledger.split_votes(), 1);
        ledger.note_new_disk(1);
        ledger.note_vote(1, 2, id(b'b')).unwrap();
        assert!(ledger.note_order(2..=2, 0, id(b'a'), 2).is_err(), "one vote, of a former self");
    }

    #[test]
    fn an_order_needs_a_majority_and_is_the_only_one_of_its_epoch() {
        let mut ledger = Ledger::default();
        ledger.note_vote(0, 1, id(b'a')).unwrap();
        assert!(ledger.note_order(1..=1, 0, id(b'a'), 2).is_err(), "one vote of three");
        ledger.note_vote(1, 1, id(b'a')).unwrap();
        assert!(ledger.note_order(1..=1, 0, id(b'a'), 2).is_ok());
        assert!(ledger.note_order(1..=1, 0, id(b'a'), 2).is_ok(), "repeated order");
        assert!(ledger.note_order(1..=1, 0, id(b'a'), 1).is_err(), "another node");
        assert!(ledger.note_order(2..=2, 0, id(b'a'), 2).is_err(), "votes of another epoch");
    }

    #[test]
    fn reported_primary_was_promoted_and_epochs_never_decrease() {
        let mut ledger = Ledger::default();
        let now = Millis(0);
        assert_eq!(ledger.record_report(now, 0, 0, 0), Ok(true));
        assert_eq!(ledger.record_report(now, 1, 0, 0), Ok(false));
        assert!(ledger.record_report(now, 1, 0, 1).is_err(), "two primaries in one epoch");
        assert!(ledger.record_report(now, 0, 1, 1).is_err(), "no node was promoted");
        for voter in 0..2 {
            ledger.note_vote(voter, 2, id(b'a')).unwrap();
        }
        ledger.note_order(2..=2, 0, id(b'a'), 1).unwrap();
        assert!(ledger.record_report(now, 0, 2, 2).is_err(), "another one was promoted");
        assert_eq!(ledger.record_report(now, 0, 2, 1), Ok(true));
        assert!(ledger.record_report(now, 0, 0, 0).is_err(), "the epoch decreased");
        assert_eq!(ledger.failovers(), 1);
    }

    #[test]
    fn leader_may_confirm_the_primary_and_redis_may_disagree() {
        let mut ledger = Ledger::default();
        let now = Millis(0);
        ledger.record_report(now, 0, 0, 1).unwrap();
        ledger.record_redis_report(0, 2);
        assert_eq!(ledger.record_report(now, 2, 0, 2), Ok(false));
        ledger.note_vote(0, 1, id(b'a')).unwrap();
        assert!(ledger.record_report(now, 0, 1, 1).is_err(), "one vote of three");
        ledger.note_vote(1, 1, id(b'a')).unwrap();
        assert!(ledger.record_report(now, 0, 1, 0).is_err(), "that was not the primary");
        assert_eq!(ledger.record_report(now, 0, 1, 1), Ok(true));
        assert!(ledger.record_report(now, 1, 1, 2).is_err(), "no Redis sentinel reported it");
        assert_eq!(ledger.failovers(), 0);
    }

    #[test]
    fn the_known_weaknesses_of_redis_sentinel_are_no_violations() {
        let mut ledger = Ledger::default();
        ledger.note_vote(0, 1, id(b'a')).unwrap();
        ledger.note_vote(1, 2, id(b'a')).unwrap();
        assert!(ledger.note_order(1..=1, 0, id(b'a'), 2).is_err());
        ledger.note_order(1..=2, 0, id(b'a'), 2).expect("it counts votes of later epochs");
        ledger.note_death(Millis(0), 2, false);
        assert!(
            ledger.was_misled(Some(0)) && !ledger.was_misled(Some(1)),
            "it promotes restarted replicas"
        );
        ledger.record_report(Millis(0), 0, 1, 2).unwrap();
        ledger.excuse(0);
        ledger.record_report(Millis(0), 0, 0, 0).expect("it may not have saved the epoch");
    }

    #[test]
    fn one_history_has_one_content() {
        let mut ledger = Ledger::default();
        assert!(ledger.note_contents(0, id(b'a'), Offset(5), 1).is_ok());
        assert!(ledger.note_contents(1, id(b'a'), Offset(5), 1).is_ok());
        assert!(ledger.note_contents(1, id(b'b'), Offset(5), 2).is_ok());
        assert!(ledger.note_contents(2, id(b'a'), Offset(5), 2).is_err());
    }
}
