//! The progress of replication in a range of slots, as three times that follow each other.
//!
//! Each time is the minimum of the previous one across all regions. Regions forward everything that they receive, and
//! report a time only after what they had at that moment. One more round therefore suffices to spread a write that has
//! reached a single region before its primary failed.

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
}

codec_of_fields!(Marks { lineage, heard, complete, stable, is_partial });

impl Default for Marks {
    fn default() -> Marks {
        Marks::new(u64::MAX)
    }
}

/// How the data of another region relates to the local data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Relation {
    /// Changes can be merged.
    Mergeable,
    /// This region lacks writes whose records the other may have deleted, so it needs a full sync.
    Stale,
    /// The other region needs a full sync.
    PeerStale,
    /// The data belongs to another deployment.
    Unrelated,
}

impl Marks {
    /// Returns the marks of data that no other region has seen.
    pub fn new(lineage: u64) -> Marks {
        Marks { lineage, heard: 0, complete: 0, stable: 0, is_partial: false }
    }

    pub(crate) fn relation(&self, peer: &Marks) -> Relation {
        if self.stable > 0 && peer.stable > 0 && self.lineage != peer.lineage {
            Relation::Unrelated
        } else if peer.is_partial || peer.complete < self.stable {
            Relation::PeerStale
        } else if self.is_partial || self.complete < peer.stable {
            Relation::Stale
        } else {
            Relation::Mergeable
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
    /// The regions that cannot finish an interrupted full sync.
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
        if self.marks.stable == 0 && (peer.stable > 0 || peer.lineage < self.marks.lineage) {
            self.marks.lineage = peer.lineage;
        }
    }

    /// Advances the marks if all `peers` have reported. They stop at the `latest` write, so that an idle server writes
    /// nothing, and `stable` stops at `settled`.
    pub(crate) fn advance(&mut self, peers: usize, latest: u64, settled: u64) {
        let (marks, reports) = (&mut self.marks, &self.reports[..peers]);
        let agrees = |report: &Option<PeerReport>| {
            report.is_some_and(|report| report.marks.lineage == marks.lineage)
        };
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
    }
}
