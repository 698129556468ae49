//! The source of a replica's stream: the replication log, or the disk backlog or the AOF for older data.

use super::aof_cursor::{AofCursor, Availability};
use crate::disk_backlog::DiskBacklog;
use base::Offset;
use oplog::{Log, ReadError, Reader};
use std::sync::Arc;

/// A cursor in the stream.
pub(super) enum Source {
    /// Reads from the log.
    Log(Reader),
    /// Reads from the disk backlog until the log contains the next offset.
    Disk {
        log: Arc<Log>,
        disk: Arc<DiskBacklog>,
        /// The generation of the log that is being read.
        generation: u64,
        at: Offset,
    },
    /// Reads from the AOF until the log contains the next offset.
    Aof(AofCursor),
}

impl From<Reader> for Source {
    fn from(reader: Reader) -> Source {
        Source::Log(reader)
    }
}

impl Source {
    /// Returns a cursor at `from`, if the stream is retained from that offset.
    pub(super) fn open(log: &Arc<Log>, disk: &Arc<DiskBacklog>, from: Offset) -> Option<Source> {
        // The generation is read first. If a full sync follows, a cursor on disk then fails instead of reading the new
        // history.
        let generation = log.generation();
        if let Ok(reader) = log.reader(from) {
            return Some(Source::Log(reader));
        }
        Source::on_disk(log, disk, generation, from)
    }

    fn on_disk(
        log: &Arc<Log>,
        disk: &Arc<DiskBacklog>,
        generation: u64,
        at: Offset,
    ) -> Option<Source> {
        let log = Arc::clone(log);
        let files = Arc::clone(disk);
        disk.reaches_back_to(at).then_some(Source::Disk { log, disk: files, generation, at })
    }

    /// Switches to the disk backlog, so that the log retains nothing for this cursor. Returns false if the disk backlog
    /// does not contain the next offset.
    pub(super) fn leave_memory(&mut self, log: &Arc<Log>, disk: &Arc<DiskBacklog>) -> bool {
        let generation = log.generation();
        let on_disk = match self {
            Source::Log(reader) if reader.is_current() => {
                Source::on_disk(log, disk, generation, reader.position())
            }
            _ => None,
        };
        on_disk.map(|on_disk| *self = on_disk).is_some()
    }

    /// Returns whether the cursor points into a deleted file.
    pub(super) fn is_lost(&self) -> bool {
        matches!(self, Source::Disk { disk, at, .. } if !disk.reaches_back_to(*at))
    }

    /// Appends at most `max` bytes to `out`, and advances the cursor.
    pub(super) fn read(&mut self, max: usize, out: &mut Vec<u8>) -> Result<usize, ReadError> {
        if let Source::Disk { log, disk, generation, at } = self {
            let reader = log.reader(*at);
            // This follows the creation of the reader, which could otherwise belong to a history that was installed
            // since.
            if log.generation() != *generation {
                return Err(ReadError::HistoryReplaced);
            }
            let Ok(reader) = reader else {
                let count = disk.read(*at, max, out)?;
                *at = *at + count as u64;
                return Ok(count);
            };
            *self = Source::Log(reader);
        }
        if let Source::Aof(cursor) = self
            && let Some(reader) = cursor.in_log()?
        {
            *self = Source::Log(reader);
        }
        match self {
            Source::Log(reader) => reader.read(max, out),
            Source::Aof(cursor) => Ok(cursor.read(max, out)),
            Source::Disk { .. } => Ok(0),
        }
    }

    /// Returns whether the last read found its bytes, if the log has any after the cursor.
    pub(super) fn availability(&self) -> Availability {
        if let Source::Aof(cursor) = self { cursor.availability() } else { Availability::Ready }
    }

    pub(super) fn position(&self) -> Offset {
        match self {
            Source::Log(reader) => reader.position(),
            Source::Disk { at, .. } => *at,
            Source::Aof(cursor) => cursor.position(),
        }
    }

    /// Returns the number of bytes between the cursor and the end of the log.
    pub(super) fn lag(&self) -> u64 {
        match self {
            Source::Log(reader) => reader.lag(),
            Source::Disk { log, at, .. } => log.end() - *at,
            Source::Aof(cursor) => cursor.lag(),
        }
    }

    /// Returns the number of bytes that the log must retain for this replica.
    pub(super) fn held_bytes(&self) -> u64 {
        match self {
            Source::Log(reader) => reader.lag(),
            Source::Disk { .. } | Source::Aof(_) => 0,
        }
    }
}
