//! Checks the elections in the logs and packets of the nodes: an epoch or term has one winner, and a node has one vote
//! in it, also across restarts.

use super::setup::Setup;
use super::world::{Checked, Violation};
use crate::kernel::HostId;
use std::collections::BTreeMap;

/// The texts before a candidate's ID, in a line that ends with the epoch of the vote.
const VOTES: [&str; 2] = ["+vote-for-leader ", "Granted a failover vote to "];
/// The text before the term of a lossless primary.
const TERM: &str = "Elected as the primary of term ";
/// The texts of the other victories, which do not name their epoch.
const VICTORIES: [&str; 2] = ["+elected-leader", "Failover election won"];

/// The votes and terms so far.
#[derive(Debug, Default)]
pub(super) struct Elections {
    /// The candidate, by voter and epoch.
    votes: BTreeMap<(HostId, String), String>,
    /// The primary, by the first node of the shard and the term.
    terms: BTreeMap<(HostId, String), HostId>,
}

impl Elections {
    /// Checks a line of a node's log, and returns the number of victories in it.
    pub(super) fn read(&mut self, setup: &Setup, node: HostId, line: &str) -> Checked<u64> {
        let after = |text| line.split_once(text).map(|(_, rest): (_, &str)| rest.to_owned());
        if let Some(vote) = VOTES.into_iter().find_map(after) {
            let epoch = vote.rsplit(' ').next().unwrap_or_default().to_owned();
            self.record_vote(node, epoch, &vote)?;
        }
        let Some(term) = after(TERM) else {
            return Ok(VICTORIES.iter().any(|text| line.contains(text)).into());
        };
        match self.terms.insert((setup.shard_of(node).members[0], term.clone()), node) {
            Some(other) => Err(Violation::Safety(format!(
                "nodes {other} and {node} were both elected in term {term}"
            ))),
            None => Ok(1),
        }
    }

    /// Checks a packet, and returns the number of lossless votes in it. Each is a line `GROUP VOTER TERM voted`.
    pub(super) fn read_packet(&mut self, from: HostId, to: HostId, bytes: &[u8]) -> Checked<u64> {
        let lines = str::from_utf8(bytes).unwrap_or_default().lines();
        lines.filter_map(|line| line.strip_suffix(" voted")).try_fold(0, |count, ballot| {
            self.record_vote(from, ballot.to_owned(), &format!("{ballot} for node {to}"))?;
            Ok(count + 1)
        })
    }

    fn record_vote(&mut self, node: HostId, epoch: String, vote: &str) -> Checked {
        let earlier = self.votes.entry((node, epoch)).or_insert_with(|| vote.to_owned());
        if earlier == vote {
            return Ok(());
        }
        Err(Violation::Safety(format!("node {node} has voted twice: {earlier}, and {vote}")))
    }

    /// Forgets the votes of a node that has lost its record of them.
    pub(super) fn forget_votes(&mut self, node: HostId) {
        self.votes.retain(|(voter, _), _| *voter != node);
    }

    /// Forgets the terms, because a new group may count them anew.
    pub(super) fn forget_terms(&mut self) {
        self.terms.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_voter_may_repeat_its_vote_but_not_change_it() {
        let mut elections = Elections::default();
        let mut vote = |to, term| {
            elections.read_packet(0, to, format!("+g v {term} voted\r\n").as_bytes()).ok()
        };
        assert_eq!(
            [vote(1, 7), vote(1, 7), vote(2, 8), vote(2, 7)],
            [Some(1), Some(1), Some(1), None]
        );
    }
}
