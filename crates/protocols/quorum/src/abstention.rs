//! A voter whose files are behind its watermark abstains from elections until it has recovered from a primary.

use crate::host::{Facts, Host};
use crate::machine::Quorum;
use crate::marker::Position;
use crate::vote::Vote;
use crate::watermark::{Ballot, Watermark};
use base::Offset;

impl Quorum {
    /// Returns whether this server takes part in elections.
    pub(crate) fn may_vote(&self) -> bool {
        self.is_voter && self.vote.is_some_and(|vote| vote.lost.is_none())
    }

    /// Compares the log and the vote of a starting voter with its watermark.
    pub(crate) fn verify_files(&mut self, host: &mut impl Host, mut vote: Vote) {
        let Watermark { ballot, log } = host.watermark();
        let position = self.position(&host.facts());
        // The vote file has missed a term or a vote. The watermark does not name the candidate, so the voter records a
        // vote for itself, which no other candidate can obtain. A watermark with another ID is from an earlier
        // membership.
        if let Some(Ballot { id, term, has_voted }) = ballot
            && id == vote.id
            && (term, has_voted) > (vote.term, vote.voted_for.is_some())
        {
            host.log(format!(
                "The vote file is outdated. This voter grants no further vote in term {term}"
            ));
            (vote.term, vote.voted_for) = (term, Some(id));
        }
        let synced = log.filter(|log| log.id == vote.id).map(|log| log.position);
        // A loss that an earlier start has recorded remains until the recovery is complete.
        vote.lost = vote.lost.max(synced.filter(|&synced| synced > position));
        if let Some(lost) = vote.lost {
            host.log(format!(
                "The append-only file has lost synced data: it ends at offset {} of term {}, and had reached offset {} \
                 of term {}. This voter takes no part in elections until it has recovered from a primary. If the other \
                 voters cannot elect one, see LOSSLESS RECOVER",
                position.end, position.term, lost.end, lost.term
            ));
        }
        if !self.set_vote(host, vote) {
            // The watermark never decreases, so the next start reaches the same result.
            self.vote = Some(vote);
        }
    }

    /// Ends the abstention once the disk has the log that the current primary has committed up to `commit`. The lost
    /// position alone is not enough, because the watermark lags after a power failure.
    pub(crate) fn finish_log_recovery(
        &mut self,
        host: &mut impl Host,
        facts: &Facts,
        commit: Offset,
    ) {
        let (Some(vote), Some(marker)) = (self.vote, self.marker(facts)) else { return };
        // A new primary reports 0 until its first marker is committed, and any log would reach that target.
        if vote.lost.is_none() || commit == Offset(0) {
            return;
        }
        // The target is fixed, because the slowest voter of a busy group is always behind the latest commit.
        let target =
            *self.follower.recovery_target.get_or_insert(Position { term: vote.term, end: commit });
        // The marker's term describes the disk only once the marker itself is durable.
        let Some(end) = facts.durable.filter(|&end| end > marker.at) else { return };
        let durable = Position { term: marker.term, end };
        if durable >= target
            && vote.lost.is_some_and(|lost| durable >= lost)
            && self.set_vote(host, Vote { lost: None, ..vote })
        {
            host.log(
                "This voter has recovered its log, and takes part in elections again".to_owned(),
            );
        }
    }
}
