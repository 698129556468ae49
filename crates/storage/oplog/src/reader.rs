//! A cursor in the log, used by a replica link, the AOF writer or an archive.
//!
//! A reader copies sealed segments without the log's lock. It copies the open tail under the lock, at most
//! [`TAIL_COPY_BYTES_MAX`] at a time, so that it never blocks writers for long. The log retains a reader's unread bytes
//! up to a limit. A reader that lags further gets [`ReadError::Lagged`] and must start over, which for a replica means
//! a full sync.

use crate::atomic::Ordering;
use crate::log::{Cursor, Log};
use crate::segments::{Location, Segment};
use base::Offset;
use std::sync::Arc;

/// The maximum number of bytes copied from the tail per acquisition of the log's lock.
pub const TAIL_COPY_BYTES_MAX: usize = 64 * 1024;

/// The requested offset is no longer retained, or does not exist yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("offset {from} is outside the replication backlog {first}..{end}")]
pub struct OutOfBacklog {
    /// The requested offset.
    pub from: Offset,
    /// The first retained offset.
    pub first: Offset,
    /// The end of the log.
    pub end: Offset,
}

/// The reason why a reader cannot continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// The reader was too slow: the bytes at its position were freed.
    #[error("the reader lags too far behind; its position is no longer in the replication log")]
    Lagged,
    /// The log was reset to another replication history.
    #[error("the replication history was replaced")]
    HistoryReplaced,
}

/// A cursor. Dropping it lets the log free what only this reader needed.
#[derive(Debug)]
pub struct Reader {
    log: Arc<Log>,
    generation: u64,
    position: Arc<Cursor>,
    segment: Option<Arc<Segment>>,
}

impl Reader {
    pub(crate) fn new(log: Arc<Log>, generation: u64, position: Arc<Cursor>) -> Reader {
        Reader { log, generation, position, segment: None }
    }

    /// Appends at most `max` bytes to `out`, advances, and returns their number. Returns 0 at the end of the log.
    ///
    /// # Errors
    /// Returns an error if the position is no longer retained. All later reads also fail.
    pub fn read(&mut self, max: usize, out: &mut Vec<u8>) -> Result<usize, ReadError> {
        let mut copied = 0;
        while copied < max {
            let piece = self.read_piece(max - copied, out)?;
            if piece == 0 {
                break;
            }
            copied += piece;
        }
        Ok(copied)
    }

    /// Like [`Reader::read`], but applies the [AOF overrides](crate::AofOverrides). Returns whether an override was
    /// applied. In that case the output can exceed `max`, but never extends past the end of a batch.
    ///
    /// # Errors
    /// Same as for `read`.
    pub fn read_for_file(&mut self, max: usize, out: &mut Vec<u8>) -> Result<bool, ReadError> {
        let end = self.position().0.saturating_add(max as u64);
        let mut has_diverged = false;
        while self.position().0 < end {
            let position = self.position().0;
            let log = Arc::clone(&self.log);
            let state = log.state();
            let next = state.overrides.next(position).filter(|(at, _)| *at < end);
            if let Some((_, entry)) = next.filter(|(at, _)| *at == position) {
                out.extend_from_slice(&entry.replacement);
                self.position.at.store(entry.end(), Ordering::Release);
                has_diverged = true;
                continue;
            }
            let until = next.map_or(end, |(at, _)| at);
            drop(state);
            if self.read(usize::try_from(until - position).unwrap_or(usize::MAX), out)? == 0 {
                break;
            }
        }
        Ok(has_diverged)
    }

    fn read_piece(&mut self, max: usize, out: &mut Vec<u8>) -> Result<usize, ReadError> {
        if self.log.generation() != self.generation {
            return Err(ReadError::HistoryReplaced);
        }
        let position = self.position().0;
        if position == self.log.end().0 {
            return Ok(0);
        }
        let held = self.segment.as_ref().map_or(&[][..], |segment| segment.from(position));
        let copied = if held.is_empty() {
            let log = Arc::clone(&self.log);
            let state = log.state();
            if log.generation() != self.generation {
                return Err(ReadError::HistoryReplaced);
            }
            match state.segments.locate(position) {
                Location::Absent => return Err(ReadError::Lagged),
                Location::Tail(bytes) => copy(bytes, max.min(TAIL_COPY_BYTES_MAX), out),
                Location::Sealed(segment) => {
                    drop(state);
                    let copied = copy(segment.from(position), max, out);
                    self.segment = Some(segment);
                    copied
                }
            }
        } else {
            copy(held, max, out)
        };
        let position = position + copied as u64;
        self.position.at.store(position, Ordering::Release);
        // Free the finished segment now, because the next write may not come for a long time.
        if self.segment.as_ref().is_some_and(|segment| segment.from(position).is_empty()) {
            self.segment = None;
            self.log.free_unneeded();
        }
        Ok(copied)
    }

    /// Called after a pinned reader has read. Returns true if the log was full and no longer is, in which case the
    /// caller must wake waiting writers.
    pub fn releases_backpressure(&self) -> bool {
        self.log.note_read()
    }

    /// Returns whether the log still has the replication history in which the reader started.
    pub fn is_current(&self) -> bool {
        self.log.generation() == self.generation
    }

    /// Returns the next offset to be read.
    pub fn position(&self) -> Offset {
        Offset(self.position.at.load(Ordering::Relaxed))
    }

    /// Returns the number of bytes between the position and the end of the log.
    pub fn lag(&self) -> u64 {
        self.log.end() - self.position()
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.log.forget_reader(&self.position);
    }
}

fn copy(bytes: &[u8], max: usize, out: &mut Vec<u8>) -> usize {
    let bytes = bytes.get(..max).unwrap_or(bytes);
    out.extend_from_slice(bytes);
    bytes.len()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::segments::SEGMENT_BYTES;

    #[test]
    fn a_segment_is_held_until_it_was_read() {
        let log = Log::new(Offset(0));
        let mut reader = log.reader(Offset(0)).unwrap();
        log.set_mode(crate::Mode::Proxy);
        log.append_raw(&vec![0; SEGMENT_BYTES + 1]);
        let mut out = Vec::new();
        reader.read(SEGMENT_BYTES - 1, &mut out).unwrap();
        assert!(reader.segment.is_some());
        reader.read(1, &mut out).unwrap();
        assert!(reader.segment.is_none());
        assert_eq!((reader.read(2, &mut out), out.len()), (Ok(1), SEGMENT_BYTES + 1));
    }
}
