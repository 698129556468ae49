//! The layout of the backups of one group or shard.
//!
//! ```text
//! 20261224T020304.512Z/snapshot.rdb           the data set at one offset of the replication stream
//! 20261224T020304.512Z/backup                 its description; written once the snapshot is complete
//! 20261224T020304.512Z/log-FROM-TO-TIME.aof   the stream after that offset, in segments
//! 20261224T020304.512Z/position               how far the log must reach, and until when it is complete
//! 20261224T020304.512Z/gap-SINCE-UNTIL        an interval whose changes were received late, so their times are unknown
//! 20261224T020304.512Z/commands               the original names of renamed commands in the log, if there are any
//! 20261224T020304.512Z/verified               the result of the last test restore
//! ```
//!
//! The names are the index: one listing yields the backups by time, and a second one yields the segments of a backup by offset
//! and time. Compaction keeps that listing short. Segments may overlap, because they are ranges of the same stream.
//!
//! Format version 2 has no `position`, and records a new replication ID in an empty object named `history-OFFSET-ID`.

use crate::fields::{field, number};
use crate::naming::time_of;
use crate::segment::Segment;
use crate::store::Store;
use crate::time;
use base::{Millis, Offset, RunId};
use std::{fmt, io};

pub(crate) const SNAPSHOT: &str = "snapshot.rdb";
pub(crate) const DESCRIPTION: &str = "backup";
pub(crate) const POSITION: &str = crate::naming::POSITION;
/// How often a backup with a missing object is listed: a listing that overlaps a compaction can miss segments.
const LISTINGS_MAX: usize = 3;

/// The names of all backups, including incomplete ones, oldest first.
pub(crate) fn names(store: &Store) -> io::Result<Vec<String>> {
    let mut names = store.list()?.directories;
    names.retain(|name| time_of(name).is_some());
    Ok(names)
}

/// The newest `count` complete backups among `names`, oldest first.
pub(crate) fn newest(store: &Store, names: &[String], count: usize) -> io::Result<Vec<Backup>> {
    let loaded = names.iter().rev().filter_map(|name| Backup::load(store, name).transpose());
    let mut backups = loaded.take(count).collect::<io::Result<Vec<_>>>()?;
    backups.reverse();
    Ok(backups)
}

/// A point in a replication stream. In a `position` object, every change before `time` is stored before `offset`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    pub(crate) replid: RunId,
    pub(crate) offset: Offset,
    pub(crate) time: Millis,
    /// The number of keys at about that point, if the server has reported it. Format version 4 does not have it.
    pub(crate) keys: Option<u64>,
}

impl fmt::Display for Position {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "history {}\noffset {}\ntime {}\n", self.replid, self.offset, self.time.0)?;
        self.keys.map_or(Ok(()), |keys| writeln!(out, "keys {keys}"))
    }
}

impl Position {
    fn parse(text: &str) -> Option<Position> {
        Some(Position {
            replid: RunId::parse(field(text, "history")?.as_bytes())?,
            offset: Offset(number(text, "offset")?),
            time: Millis(number(text, "time")?),
            keys: number(text, "keys"),
        })
    }
}

/// The description of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Snapshot {
    pub(crate) position: Position,
    pub(crate) bytes: u64,
    pub(crate) crc: u32,
}

impl fmt::Display for Snapshot {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}bytes {}\nsum {:08x}\n", self.position, self.bytes, self.crc)
    }
}

impl Snapshot {
    /// Reads the description of the backup `name`. Returns `None` if the backup is incomplete.
    pub(crate) fn load(store: &Store, name: &str) -> io::Result<Option<Snapshot>> {
        store.within(name).parse(DESCRIPTION, |text| {
            let crc = u32::from_str_radix(field(text, "sum")?, 16).ok()?;
            Some(Snapshot { position: Position::parse(text)?, bytes: number(text, "bytes")?, crc })
        })
    }
}

/// An open interval in which the data set's state is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Gap {
    pub(crate) since: Millis,
    pub(crate) until: Millis,
}

impl Gap {
    /// The name of the object that records the gap.
    pub(crate) fn name(self) -> String {
        format!("gap-{}-{}", self.since.0, self.until.0)
    }

    fn parse(name: &str) -> Option<Gap> {
        let (since, until) = name.strip_prefix("gap-")?.split_once('-')?;
        Some(Gap { since: Millis(since.parse().ok()?), until: Millis(until.parse().ok()?) })
    }

    /// Sorts `gaps` and joins those that overlap.
    pub(crate) fn merge(mut gaps: Vec<Gap>) -> Vec<Gap> {
        gaps.sort_unstable();
        gaps.dedup_by(|next, previous| {
            let overlaps = next.since < previous.until;
            if overlaps {
                previous.until = previous.until.max(next.until);
            }
            overlaps
        });
        gaps
    }
}

/// The objects of a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Index {
    /// All segments, by their first offset.
    pub(crate) segments: Vec<Segment>,
    pub(crate) gaps: Vec<Gap>,
    /// The last replication ID that a `history` object names.
    legacy_replid: Option<RunId>,
    has_snapshot: bool,
}

impl Index {
    /// Lists the backup whose directory is `store`.
    pub(crate) fn load(store: &Store) -> io::Result<Index> {
        let objects = store.list()?.objects;
        let history =
            objects.iter().rev().find_map(|name| name.strip_prefix("history-")?.split_once('-'));
        let mut segments: Vec<_> = objects.iter().filter_map(|name| Segment::parse(name)).collect();
        segments.sort_unstable();
        Ok(Index {
            segments,
            gaps: objects.iter().filter_map(|name| Gap::parse(name)).collect(),
            legacy_replid: history.and_then(|(_, replid)| RunId::parse(replid.as_bytes())),
            has_snapshot: objects.iter().any(|name| name == SNAPSHOT),
        })
    }

    /// The fewest segments that cover the stream from `offset` up to the first missing byte.
    pub(crate) fn cover(&self, mut offset: Offset) -> Vec<Segment> {
        let mut cover = Vec::new();
        let mut rest = &self.segments[..];
        loop {
            let (candidates, later) =
                rest.split_at(rest.partition_point(|next| next.from <= offset));
            // Of several segments that end at the same offset, the first is the longest.
            let furthest = candidates.iter().rev().max_by_key(|segment| segment.to);
            let Some(&next) = furthest.filter(|segment| segment.to > offset) else { return cover };
            cover.push(next);
            (offset, rest) = (next.to, later);
        }
    }
}

/// A complete snapshot and its log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Backup {
    pub(crate) name: String,
    pub(crate) snapshot: Snapshot,
    /// Whether the object that `snapshot` describes exists.
    pub(crate) has_snapshot: bool,
    /// The segments that follow the snapshot without a missing byte.
    pub(crate) segments: Vec<Segment>,
    /// The end of `segments`, and the last time that can be restored.
    pub(crate) end: Position,
    /// Where the log continues after `end`, if a segment is missing.
    pub(crate) resumes_at: Option<Offset>,
    pub(crate) gaps: Vec<Gap>,
}

impl Backup {
    /// Reads the backup `name`. Returns `None` if it is incomplete or has been removed.
    pub(crate) fn load(store: &Store, name: &str) -> io::Result<Option<Backup>> {
        let Some(snapshot) = Snapshot::load(store, name)? else { return Ok(None) };
        let directory = store.within(name);
        // Read before the listing, which therefore has every segment up to this position.
        let position = directory.parse(POSITION, Position::parse)?;
        let mut backup = None;
        for _ in 0..LISTINGS_MAX {
            let listed = Backup::new(name, snapshot, position, Index::load(&directory)?);
            if backup.insert(listed).damage().is_none() {
                break;
            }
        }
        Ok(backup)
    }

    fn new(name: &str, snapshot: Snapshot, position: Option<Position>, index: Index) -> Backup {
        let segments = index.cover(snapshot.position.offset);
        let mut end = snapshot.position;
        if let Some(last) = segments.last() {
            (end.offset, end.time) = (last.to, last.time.max(end.time));
        }
        let later = index
            .segments
            .iter()
            .map(|segment| segment.from)
            .chain(position.map(|known| known.offset));
        let resumes_at = later.filter(|offset| *offset > end.offset).min();
        end.replid =
            position.map(|known| known.replid).or(index.legacy_replid).unwrap_or(end.replid);
        end.keys = position.and_then(|known| known.keys).or(end.keys);
        if let Some(position) = position.filter(|_| resumes_at.is_none()) {
            end.time = end.time.max(position.time);
        }
        Backup {
            name: name.to_owned(),
            snapshot,
            has_snapshot: index.has_snapshot,
            segments,
            end,
            resumes_at,
            gaps: Gap::merge(index.gaps),
        }
    }

    /// Whether the offsets of `next` refer to the same stream as those of this backup.
    pub(crate) fn shares_history_with(&self, next: &Backup) -> bool {
        [next.snapshot.position.replid, next.end.replid].contains(&self.end.replid)
    }

    /// Describes the missing object, if there is one.
    pub(crate) fn damage(&self) -> Option<String> {
        if self.has_snapshot {
            return self.log_damage();
        }
        Some(format!("lost snapshot: {SNAPSHOT} is missing"))
    }

    /// Describes the missing part of the log, if there is one.
    pub(crate) fn log_damage(&self) -> Option<String> {
        let from = self.end.offset;
        let to = self.resumes_at?;
        let time = time::millis(self.end.time);
        Some(format!(
            "gap in the log after {time}: the segment from offset {from} to {to} is missing"
        ))
    }
}
