//! The marker: the log record with which a primary starts its term or changes the voters.
//!
//! It is the argument of a `PING` in the replication stream, which every replica accepts, and the value of an
//! auxiliary field in snapshots:
//!
//! ```text
//! redoubt-quorum GROUP TERM OFFSET IS_FINAL COUNT [VOTER_ID HOST:PORT ...] [after TERM END ...] [replaces GROUP TERM END ...]
//!     [recovered UNIX_MS [absent HOST:PORT ...]]
//! ```
//!
//! Older releases ignore the words after the voters.

use crate::words::Words;
use base::{HostPort, Millis, Offset, RunId};
use std::fmt;

/// The maximum number of voters. A group has an even number only while it changes.
pub const VOTERS_MAX: usize = 6;
/// The number of earlier terms, of replaced groups and of absent voters that a marker lists.
pub(crate) const HISTORY_MAX: usize = 8;

/// A member of the group.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Voter {
    /// The ID that the server generated when it joined. A server that has lost its data never uses it again.
    pub id: RunId,
    /// The address of its client port.
    pub address: HostPort,
}

/// The term and the voters from an offset of the log onward.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Marker {
    /// The ID of the group.
    pub group: RunId,
    /// The term of the primary that appended the marker.
    pub term: u64,
    /// The offset at which the marker starts. A log that ends after it contains the entire marker.
    pub at: Offset,
    /// The first voter has appended this marker, and leaves lossless mode once it is committed.
    pub is_final: bool,
    /// The voters.
    pub voters: Vec<Voter>,
    /// The ends of the most recent earlier terms in this log, newest first and without a gap.
    pub earlier: Vec<Position>,
    /// The groups that `LOSSLESS RECOVER` has replaced, newest first, each with the log that was recovered.
    pub replaced: Vec<(RunId, Position)>,
    /// The Unix time of the last recovery, or 0 if it is unknown.
    pub recovered_at: Millis,
    /// The addresses of the voters of those groups that have not been added to this one.
    pub absent: Vec<HostPort>,
}

/// The end of a log. Of two logs, the one with the greater position is more up to date.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    /// The term of the last marker, or 0 if there is none.
    pub term: u64,
    /// The end offset.
    pub end: Offset,
}

impl Position {
    pub(crate) fn read(words: &mut Words<'_>) -> Option<Position> {
        Some(Position { term: words.number()?, end: words.offset()? })
    }

    /// Reads the ends of earlier terms, as [`Position::write_ends`] writes them.
    pub(crate) fn read_ends(words: &mut Words<'_>) -> Option<Vec<Position>> {
        let ends = std::iter::from_fn(|| words.take("after").then(|| Position::read(words)));
        ends.take(HISTORY_MAX).collect()
    }

    pub(crate) fn write_ends(ends: &[Position], out: &mut fmt::Formatter<'_>) -> fmt::Result {
        ends.iter().try_for_each(|Position { term, end }| write!(out, " after {term} {end}"))
    }

    /// Returns the position of a log that ends at `end`. A marker of another group than `group` does not count.
    pub fn of(group: RunId, marker: Option<&Marker>, end: Offset) -> Position {
        let marker = marker.filter(|marker| marker.group == group);
        Position { term: marker.map_or(0, |marker| marker.term), end }
    }
}

impl Marker {
    /// The first word of a marker, and the name of its field in snapshots.
    pub const NAME: &str = "redoubt-quorum";

    /// Creates the first marker of a group. The host fills in its offset.
    pub fn new(group: RunId, term: u64, voters: Vec<Voter>) -> Marker {
        Marker {
            group,
            term,
            at: Offset(0),
            is_final: false,
            voters,
            earlier: Vec::new(),
            replaced: Vec::new(),
            recovered_at: Millis(0),
            absent: Vec::new(),
        }
    }

    /// Returns the first marker of `term`, for a log that has this marker as its last and ends at `end`.
    pub(crate) fn successor(&self, term: u64, end: Offset) -> Marker {
        let earlier = self.term_ends(end).take(HISTORY_MAX).collect();
        Marker { term, is_final: false, earlier, ..self.clone() }
    }

    /// Returns the ends of the recent terms, newest first, in a log that has this marker as its last and ends at `end`.
    fn term_ends(&self, end: Offset) -> impl Iterator<Item = Position> {
        std::iter::once(Position { term: self.term, end }).chain(self.earlier.iter().copied())
    }

    /// Returns the offset from which that log differs from the log of a later primary, whose earlier terms end at `theirs`.
    /// Returns `None` if it is a prefix of that log, or has no recent term in common with it.
    ///
    /// Nothing after the offset is committed, because a primary has every committed byte.
    pub(crate) fn divergence(&self, end: Offset, theirs: &[Position]) -> Option<Offset> {
        let common_end = |own: Position| {
            theirs.iter().find(|other| other.term == own.term).map(|other| other.end.min(own.end))
        };
        self.term_ends(end).find_map(common_end).filter(|&common| common < end)
    }

    /// Parses a marker. Returns `None` for any other text.
    pub fn parse(bytes: &[u8]) -> Option<Marker> {
        Marker::read(&mut Words::new(bytes)?)
    }

    pub(crate) fn read(words: &mut Words<'_>) -> Option<Marker> {
        let group = words.after(Marker::NAME)?.id()?;
        let term = words.number()?;
        let at = words.offset()?;
        let is_final = words.flag()?;
        let count = words.number().filter(|count| (1..=VOTERS_MAX as u64).contains(count))?;
        let voters = (0..count).map(|_| Some(Voter { id: words.id()?, address: words.address()? }));
        let voters = voters.collect::<Option<_>>()?;
        let earlier = Position::read_ends(words)?;
        let next = || words.take("replaces").then(|| words.id().zip(Position::read(words)));
        let replaced = std::iter::from_fn(next).take(HISTORY_MAX).collect::<Option<_>>()?;
        let recovered_at = if words.take("recovered") { words.millis()? } else { Millis(0) };
        let next = || words.take("absent").then(|| words.address());
        let absent = std::iter::from_fn(next).take(HISTORY_MAX).collect::<Option<_>>()?;
        Some(Marker { group, term, at, is_final, voters, earlier, replaced, recovered_at, absent })
    }

    /// Returns whether both groups were recovered from the same group, and neither from the other.
    pub(crate) fn is_sibling_of(&self, other: &Marker) -> bool {
        let replaces = |one: &Marker, group| one.replaced.iter().any(|(old, _)| *old == group);
        self.group != other.group
            && !replaces(self, other.group)
            && !replaces(other, self.group)
            && self.replaced.iter().any(|(old, _)| replaces(other, *old))
    }

    /// Returns the voter with this ID.
    pub fn voter(&self, id: RunId) -> Option<&Voter> {
        self.voters.iter().find(|voter| voter.id == id)
    }

    /// Returns the primary that has appended this marker, if the marker is final. Every election needs its vote.
    pub fn author(&self) -> Option<&Voter> {
        self.voters.first().filter(|_| self.is_final)
    }

    /// Returns the voters other than `own`.
    pub fn others(&self, own: RunId) -> impl Iterator<Item = &Voter> {
        self.voters.iter().filter(move |voter| voter.id != own)
    }

    /// Returns the highest value that enough other voters have reached to form a majority with the voter `own`, or
    /// `None` if that voter is a majority by itself.
    pub fn of_majority<T: Ord>(&self, own: RunId, value: impl Fn(RunId) -> T) -> Option<T> {
        let mut values: Vec<T> = self.others(own).map(|voter| value(voter.id)).collect();
        values.sort_unstable();
        // A majority is `own` and half of the number of voters, rounded down. The lowest value among these is the
        // result.
        values.into_iter().rev().nth((self.voters.len() / 2).checked_sub(1)?)
    }

    /// Returns the commit offset of the primary `own`, whose first marker of this term is at `term_start`, or `None` if
    /// nothing is committed yet. `durable` is the offset on its own disk, and `acks` are those of other voters.
    ///
    /// Bytes of earlier terms are committed only together with that marker. A majority alone does not protect them,
    /// because a voter whose log has a higher term can still be elected without them.
    pub fn commit_offset(
        &self,
        own: RunId,
        term_start: Offset,
        durable: Offset,
        acks: &[(RunId, Offset)],
    ) -> Option<Offset> {
        let acked = |id| acks.iter().filter(|ack| ack.0 == id).map(|ack| ack.1).max();
        let others = self.of_majority(own, acked).unwrap_or(Some(durable))?;
        // `of_majority` counts the primary as a member of the majority, so its own disk limits the offset too.
        Some(others.min(durable)).filter(|&offset| offset > term_start)
    }
}

impl fmt::Display for Marker {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Marker { group, term, at, is_final, voters, earlier, replaced, recovered_at, absent } =
            self;
        write!(out, "{} {group} {term} {at} {is_final} {}", Marker::NAME, voters.len())?;
        voters.iter().try_for_each(|Voter { id, address }| write!(out, " {id} {address}"))?;
        Position::write_ends(earlier, out)?;
        replaced.iter().try_for_each(|(group, Position { term, end })| {
            write!(out, " replaces {group} {term} {end}")
        })?;
        if *recovered_at > Millis(0) {
            write!(out, " recovered {}", recovered_at.0)?;
        }
        absent.iter().try_for_each(|address| write!(out, " absent {address}"))
    }
}
