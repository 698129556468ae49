//! The record that limits a node to one vote per epoch, in any order of the epochs.

use std::collections::BTreeSet;

/// The number of votes that are remembered individually. It exceeds the number of concurrent elections in the largest cluster.
const VOTES_KNOWN_MAX: usize = 1_024;

/// The epochs in which this node has voted. Only the highest is saved, so after a restart all lower ones count as used.
#[derive(Clone, Debug)]
pub(crate) struct VotedEpochs {
    /// All epochs up to this one count as used.
    floor: u64,
    above: BTreeSet<u64>,
}

impl VotedEpochs {
    pub(crate) fn up_to(floor: u64) -> VotedEpochs {
        VotedEpochs { floor, above: BTreeSet::new() }
    }

    pub(crate) fn highest(&self) -> u64 {
        self.above.last().copied().unwrap_or(self.floor)
    }

    pub(crate) fn contains(&self, epoch: u64) -> bool {
        epoch <= self.floor || self.above.contains(&epoch)
    }

    pub(crate) fn insert(&mut self, epoch: u64) {
        base::invariant!(!self.contains(epoch), "two votes in one epoch");
        self.above.insert(epoch);
        if self.above.len() > VOTES_KNOWN_MAX {
            self.floor = self.above.pop_first().unwrap_or(self.floor);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_epoch_stays_used_when_its_vote_is_no_longer_remembered() {
        let mut voted = VotedEpochs::up_to(5);
        voted.insert(9);
        assert_eq!([5, 6, 9].map(|epoch| voted.contains(epoch)), [true, false, true]);
        (10..).take(VOTES_KNOWN_MAX).for_each(|epoch| voted.insert(epoch));
        assert_eq!([6, 9, 10].map(|epoch| voted.contains(epoch)), [true; 3]);
    }
}
