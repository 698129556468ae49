//! The progress of replication in a range of slots, as three times that follow each other.
//!
//! Each time is the minimum of the previous one across all regions. A region reports a time only after it has sent what it
//! had at that moment, unless the receiver gets that from its writer. One more round therefore suffices to spread a write
//! that has reached a single region before its primary failed.

use crate::PEERS_MAX;
use crate::codec_of_fields;

/// The marks of a slot. They are stored with the data, so they go back in time whenever the data does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marks {
    /// A random number that identifies the deployment. The regions agree on it before `stable` first advances.
    pub lineage: u64,
    /// Every other region has sent its own writes up to this time.
    pub heard: u64,
    /// This region has all writes up to this time.
    pub complete: u64,
    /// Every region has all writes up to this time, so their records can be deleted.
    pub stable: u64,
    /// A full sync has started and has not finished.
    pub is_partial: bool,
    /// Another region has confirmed the data, which otherwise exists only here.
    pub is_shared: bool,
    /// The previous lineage and its `complete` time, if the region has deleted its records after losing all peers.
    pub parent: Option<(u64, u64)>,
}

codec_of_fields!(Marks { lineage, heard, complete, stable, is_partial, is_shared, parent });

impl Default for Marks {
    fn default() -> Marks {
        Marks::new(u64::MAX)
    }
}

/// How the data of another region relates to the local data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Relation {
    /// Operations can be applied.
    Current,
    /// This region does not have all writes whose records the other has deleted, or a full sync was interrupted. It
    /// needs a full sync.
    Stale,
    /// Each region has such writes. This one needs a full sync, and retains its own values in addition.
    Diverged,
    /// The other region needs a full sync.
    PeerStale,
    /// The data belongs to another deployment.
    Unrelated,
}

impl Marks {
    /// Returns the marks of a region without data.
    pub fn new(lineage: u64) -> Marks {
        Marks {
            lineage,
            heard: 0,
            complete: 0,
            stable: 0,
            is_partial: false,
            is_shared: false,
            parent: None,
        }
    }

    /// Returns the marks of `keys` keys that exist without records. The lineage starts with the magnitude of
    /// `keys`, so that of two such regions, the one with fewer keys needs records for those that only it has.
    pub fn adopted(random: u64, keys: u64) -> Marks {
        let marks = Marks::new(u64::from(keys.leading_zeros()) << 56 | random >> 8);
        // Any time above 0 makes them stable. That of a wrong clock could never be taken back.
        if keys == 0 { marks } else { marks.at(1) }
    }

    /// Returns the marks of a region that has exactly the writes up to `time`, without records.
    #[must_use]
    pub(crate) fn at(self, time: u64) -> Marks {
        Marks { heard: time, complete: time, stable: time, is_partial: false, ..self }
    }

    /// Returns the marks after a full sync from a region with the marks `sender`. A sender without stable writes may have
    /// just started without data, so its lineage does not replace one that was heard of.
    pub(crate) fn rejoined(&self, sender: &Marks) -> Marks {
        let marks = Marks { heard: sender.complete, ..*sender };
        if sender.stable == 0 && self.heard > 0 {
            return Marks { lineage: self.lineage, heard: marks.heard.max(1), ..marks };
        }
        marks
    }

    /// Asserts that confirmations may change these marks to `next`. Only a full sync replaces them freely.
    pub(crate) fn assert_successor(&self, next: &Marks) {
        base::invariant!(
            next.stable >= self.stable,
            "the stable time decreases: {self:?} to {next:?}"
        );
        // A file or a full sync can supply marks in any order.
        let is_ordered = |marks: &Marks| [marks.stable, marks.complete, marks.heard].is_sorted();
        base::invariant!(
            is_ordered(next) || !is_ordered(self),
            "the marks are out of order: {next:?}"
        );
    }

    /// Returns whether this region has seen all writes whose records `other` has deleted.
    fn includes(&self, other: &Marks) -> bool {
        let mut histories = self.parent.into_iter().chain([(self.lineage, self.complete)]);
        other.stable == 0
            || histories
                .any(|(lineage, complete)| lineage == other.lineage && complete >= other.stable)
    }

    pub(crate) fn relation(&self, peer: &Marks) -> Relation {
        let precedence = |one: &Marks| {
            (!one.is_partial, one.is_shared, std::cmp::Reverse(one.lineage), one.stable)
        };
        // If neither region includes the other and both are shared, they belong to different deployments. If at most
        // one is shared, `precedence` selects the region that takes the full sync, with the same result on both sides.
        // Partial data needs a full sync whatever its marks are.
        match (self.includes(peer), peer.includes(self)) {
            (false, false) if self.is_shared && peer.is_shared => Relation::Unrelated,
            (true, _) if peer.is_partial && !self.is_partial => Relation::PeerStale,
            (true, true) if !self.is_partial => Relation::Current,
            (_, true) => Relation::Stale,
            (false, false) if precedence(self) < precedence(peer) => Relation::Diverged,
            (_, false) => Relation::PeerStale,
        }
    }
}

/// The latest report of another region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PeerReport {
    /// The region has sent its own writes up to this time.
    pub(crate) sent: u64,
    /// Its Unix time at that moment, in microseconds.
    pub(crate) wall_us: u64,
    pub(crate) marks: Marks,
}

/// The state of a slot that this node serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(crate) marks: Marks,
    pub(crate) reports: [Option<PeerReport>; PEERS_MAX],
    /// The time up to which each region has acknowledged the local writes.
    pub(crate) acknowledged: [u64; PEERS_MAX],
    /// The regions that cannot send a full sync, because their data is stale or partial.
    pub(crate) declined: [bool; PEERS_MAX],
    /// The regions that have delivered all their writes once, since the start of the site or its last full sync.
    pub(crate) delivered: [bool; PEERS_MAX],
}

impl Progress {
    pub(crate) fn new(marks: Marks) -> Progress {
        Progress {
            marks,
            reports: [None; PEERS_MAX],
            acknowledged: [0; PEERS_MAX],
            declined: [false; PEERS_MAX],
            delivered: [false; PEERS_MAX],
        }
    }

    /// Moves towards the lineage that all regions will agree on.
    pub(crate) fn adopt_lineage(&mut self, peer: &Marks) {
        let order = |marks: &Marks| (marks.heard == 0, marks.lineage);
        if self.marks.stable == 0 && order(peer) < order(&self.marks) {
            self.marks.lineage = peer.lineage;
            // Otherwise a lower lineage whose `heard` is still 0 would replace it again.
            self.marks.heard = self.marks.heard.max(peer.heard.min(1));
        }
    }

    /// Advances the marks if all `peers` have reported. They stop at the `latest` write, so that an idle server writes
    /// nothing, and `stable` stops at `settled`.
    pub(crate) fn advance(&mut self, peers: usize, latest: u64, settled: u64) {
        let marks = &mut self.marks;
        let reports = &self.reports[..peers];
        let agrees = |report: &Option<PeerReport>| {
            report.is_some_and(|report| report.marks.lineage == marks.lineage)
        };
        // A mark is a statement about all regions, so it needs a report of this lineage from each. The marks of partial
        // data do not describe that data.
        if peers == 0 || marks.is_partial || !reports.iter().all(agrees) {
            return;
        }
        let least = |own: u64, of: fn(&PeerReport) -> u64| {
            reports.iter().flatten().map(of).fold(own, u64::min)
        };
        // The reports may stem from an earlier primary of this region, whose clock was ahead of this one's.
        let delivered = self.acknowledged[..peers].iter().copied().fold(latest, u64::min);
        marks.heard = marks.heard.max(least(delivered, |report| report.sent));
        marks.complete = marks.complete.max(least(marks.heard, |report| report.marks.heard));
        let stable = least(marks.complete.min(settled), |report| report.marks.complete);
        marks.stable = marks.stable.max(stable);
        marks.is_shared |= marks.stable > 0;
    }

    /// Advances the marks of a region whose peers have all been removed, up to `settled`. That starts a new lineage,
    /// because the removed regions may do the same. `writer` makes it unique.
    pub(crate) fn advance_alone(&mut self, settled: u64, writer: u32) {
        let Marks { lineage, complete, stable, is_shared, parent, .. } = self.marks;
        // Only a region that has had peers advances alone: its data is shared, or an earlier call has set its parent.
        // Data that was never shared retains its records for the first peer. While `stable` is 0, the region can adopt
        // that peer's lineage and send its writes as operations. Advancing would make a full sync necessary.
        if settled <= stable || !is_shared && parent.is_none() {
            return;
        }
        self.marks = self.marks.at(settled);
        if is_shared {
            let parent = Some((lineage, complete));
            self.marks = Marks {
                lineage: lineage ^ u64::from(writer),
                is_shared: false,
                parent,
                ..self.marks
            };
        }
    }

    /// Moves the marks back before a write that has arrived after them, from a primary that was replaced. They advance
    /// again once all regions have it. If one has already deleted its records, this region is stale.
    pub(crate) fn retreat(&mut self, time: u64) {
        let before = time.saturating_sub(1).max(self.marks.stable);
        let Marks { heard, complete, .. } = self.marks;
        let marks =
            Marks { heard: heard.min(before), complete: complete.min(before), ..self.marks };
        self.marks.assert_successor(&marks);
        *self = Progress { delivered: self.delivered, ..Progress::new(marks) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "the stable time decreases")]
    fn a_stable_write_stays_stable() {
        Marks::new(1).at(20).assert_successor(&Marks::new(1).at(19));
    }

    #[test]
    #[should_panic(expected = "the marks are out of order")]
    fn a_write_is_complete_before_it_is_stable() {
        let marks = Marks::new(1).at(20);
        marks.assert_successor(&Marks { stable: 21, ..marks });
    }

    #[test]
    fn no_file_or_report_violates_an_invariant() {
        let times = [0, 10, u64::MAX];
        let marks = |n: usize| Marks {
            heard: times[n % 3],
            complete: times[n / 3 % 3],
            stable: times[n / 9 % 3],
            ..Marks::new(1)
        };
        for n in 0..27 * 27 {
            for sent in times {
                let mut progress = Progress::new(marks(n));
                progress.reports[0] = Some(PeerReport { sent, wall_us: 0, marks: marks(n / 27) });
                progress.acknowledged[0] = 20;
                progress.advance(1, 30, 15);
                marks(n).assert_successor(&progress.marks);
                progress.retreat(sent);
            }
        }
    }
}
