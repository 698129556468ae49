//! The rule that decides which of two nodes has newer data. [`promotion`] applies it to a failover, [`lease`] decides how long
//! a primary may accept writes, and [`exit`] whether its process has exited.
//!
//! A [`Position`] is what a node reports about its data, and [`compare`] relates two positions. A replication ID names a
//! history, which is a stream of writes. Each promotion and each restart branches off a new history, and offsets continue
//! across the branch point:
//!
//! ```text
//! history A:  0 ........ 300 ........ 500 ........ 700        A at 300 is behind B at 900
//!                                      \                      A at 700 and B at 900 have diverged
//! history B:                           500 ............. 900
//! ```
//!
//! A node reports only its last two replication IDs. Redoubt nodes also report a group ID, which relates histories that
//! are further apart, and an epoch, which counts the group's primaries.
//!
//! The comparison uses no key counts, uptimes or timeouts. Callers decide what to do if positions are unrelated, and how
//! long to wait for the node that is ahead. `docs/internals/failover-safety.md` lists the callers.
//!
//! Invariants, for any field values, because positions come from untrusted peers:
//! - `compare(a, b)` is the reverse of `compare(b, a)`, and never panics.
//! - A position that is ahead of or supersedes another has the higher offset, so neither relation has cycles.

pub mod exit;
pub mod lease;
pub mod promotion;
#[cfg(test)]
mod tests;

use base::{Offset, RunId};
use std::cmp::Ordering;

/// The position of a node's data in the replication history. Fields that the node does not report have their defaults.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// The ID of the replication group. Redis servers do not report one.
    pub group: Option<RunId>,
    /// The latest epoch that the node has seen. Epochs are comparable only within one group.
    pub epoch: u64,
    /// The current replication ID.
    pub replid: Option<RunId>,
    /// The replication ID from which the current history branched off.
    pub previous_replid: Option<RunId>,
    /// The number of bytes that the current history shares with the previous one.
    pub branch_offset: Option<Offset>,
    /// Whether the current history started with an empty dataset, so that its offsets do not continue those of the group.
    pub is_from_scratch: bool,
    /// The number of stream bytes that the data reflects.
    pub offset: Offset,
}

/// The relation of one position to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    /// The first node has all writes of the second, and more.
    Ahead,
    /// The second node has all writes of the first, and more.
    Behind,
    /// Both nodes have the same writes.
    Equal,
    /// Each node may have writes that the other does not have, or the additional writes of one node belong to a primary
    /// that has been replaced. [`Position::supersedes`] resolves the conflict.
    Diverged,
    /// The nodes report no common history, so their offsets are not comparable.
    Unrelated,
}

/// Returns the relation of `first` to `second`. O(1).
///
/// The result is exact if the positions share a replication ID and report their branch offsets. Otherwise, histories of
/// one group are assumed to be identical up to the earliest reported branch offset.
pub fn compare(first: &Position, second: &Position) -> Relation {
    if !first.is_related_to(second) {
        return Relation::Unrelated;
    }
    // The shared prefix ends at the shorter offset, or earlier if a node has branched into a history that the other
    // does not have. The result depends on which nodes have bytes beyond it.
    let limits = [first.end_of_shared_history(second), second.end_of_shared_history(first)];
    let shared = limits.into_iter().flatten().fold(first.offset.min(second.offset), Offset::min);
    match (first.offset > shared, second.offset > shared) {
        (false, false) => Relation::Equal,
        // Additional bytes of a node that has missed a promotion are writes of a replaced primary, so it is not ahead.
        (true, false) if !first.predates(second) => Relation::Ahead,
        (false, true) if !second.predates(first) => Relation::Behind,
        _ => Relation::Diverged,
    }
}

impl Position {
    /// Returns the position of a node that reports only an offset. The caller must know that all nodes that it compares
    /// in this way replicate the same stream.
    pub fn in_stream(offset: u64) -> Position {
        // Redis uses the all-zero ID for "none", so no reported history has it.
        Position { replid: Some(RunId::zero()), offset: Offset(offset), ..Position::default() }
    }

    /// Returns whether this node's data should be retained in preference to that of `other`. This is the case if it is
    /// ahead. If the two have diverged, the higher offset wins unless it belongs to an older epoch.
    pub fn supersedes(&self, other: &Position) -> bool {
        match compare(self, other) {
            Relation::Ahead => true,
            Relation::Diverged => self.offset > other.offset && !self.predates(other),
            Relation::Behind | Relation::Equal | Relation::Unrelated => false,
        }
    }

    /// Returns whether this node has missed a promotion in the group of `other`. Its offset may then count writes that
    /// the group has discarded.
    pub fn predates(&self, other: &Position) -> bool {
        // A node that has the history of `other` has not missed its promotion, even if it reports a lower epoch.
        self.is_in_group_of(other) && self.epoch < other.epoch && !self.includes(other.replid)
    }

    /// Returns this position without the writes since its branch offset.
    pub fn at_branch(&self) -> Position {
        let offset = self.branch_offset.map_or(self.offset, |branch| branch.min(self.offset));
        Position { offset, ..*self }
    }

    /// Returns the offset at which this node left a history that `other` has, if it did. Any later bytes of that history
    /// are not part of this node's data.
    fn branch_from(&self, other: &Position) -> Option<Offset> {
        self.end_of_shared_history(other).filter(|_| other.includes(self.previous_replid))
    }

    /// Returns the branch offset, unless `other` has this node's current history too.
    fn end_of_shared_history(&self, other: &Position) -> Option<Offset> {
        self.branch_offset.filter(|_| !other.includes(self.replid))
    }

    fn is_related_to(&self, other: &Position) -> bool {
        // Without a common replication ID, offsets are comparable only if both histories continue those of one group.
        let continues_group = !self.is_from_scratch && !other.is_from_scratch;
        other.includes(self.replid)
            || other.includes(self.previous_replid)
            || (self.is_in_group_of(other) && continues_group)
    }

    fn is_in_group_of(&self, other: &Position) -> bool {
        self.group.is_some() && self.group == other.group
    }

    /// Returns whether `replid` is this node's current or previous replication ID.
    fn includes(&self, replid: Option<RunId>) -> bool {
        replid.is_some() && (self.replid == replid || self.previous_replid == replid)
    }
}

impl Relation {
    /// Returns the ordering that sorts newer data first, with diverged and unrelated positions as ties. It is a total
    /// order only for the positions of [`Position::in_stream`].
    pub fn newest_first(self) -> Ordering {
        match self {
            Relation::Ahead => Ordering::Less,
            Relation::Behind => Ordering::Greater,
            Relation::Equal | Relation::Diverged | Relation::Unrelated => Ordering::Equal,
        }
    }
}
