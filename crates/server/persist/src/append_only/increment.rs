//! Writes the replication log to the open incremental file, one batch at a time.
//!
//! A *batch* is the unread part of the log when the writer checks it, and consists of complete commands and
//! transactions. It ends early where the replication ID changes and at the snapshot point of a rewrite, so the
//! replication ID in a checksum applies to every byte that follows it.

use super::handle::Handle;
use super::offsets::FileOffsets;
use crate::snapshot::SnapshotPoint;
use aof::{Annotation, AppendError, Appender, ConcurrentSync, StreamPosition};
use base::{Millis, Offset, RunId};
use engine::Node;
use oplog::Reader;
use psync::history::History;
use std::io;
use std::path::PathBuf;

/// The maximum number of log bytes per write. A buffer of this size is retained, and stays in the CPU cache.
pub(super) const PIECE_BYTES_MAX: usize = 256 << 10;
/// A sync writes a checksum if the previous one is at least this old, or if the unchecksummed range could be torn.
const CHECKSUM_AGE: Millis = Millis(500);
/// The maximum length of a timestamp annotation.
const TIME_BYTES_MAX: u64 = 32;

/// The reason why the next chunk cannot be read.
pub(super) enum FillError {
    /// The log has a new replication history, which the AOF does not contain.
    Lost,
    /// The replication position could not be written to the file.
    Disk(AppendError),
}

/// The state at the start of an incremental file.
#[derive(Clone, Copy, Default)]
pub(super) struct IncrementStart {
    /// The replication ID recorded in the base file.
    pub(super) recorded_replid: Option<RunId>,
    /// The database that must be selected first.
    pub(super) select: Option<u32>,
}

impl IncrementStart {
    /// Returns the state for a new incremental file at `point`. A primary's log has a SELECT after each snapshot point,
    /// but the node may become a replica before the first write, and that stream continues in its current database.
    pub(super) fn at(node: &Node, point: &SnapshotPoint) -> IncrementStart {
        IncrementStart {
            recorded_replid: node.originates().then_some(point.replid),
            select: Some(point.stream_db()),
        }
    }
}

/// Whether the manifest on disk lists an incremental file.
#[derive(PartialEq, Eq)]
pub(super) enum Listing {
    /// The file starts a new AOF, and has this path until its base file exists.
    Temporary(PathBuf),
    /// The file continues a listed one, but is not in the manifest yet. It must not count as synced, because its
    /// predecessor may not be durable (`writer/roll.rs`).
    Pending,
    Listed,
}

/// The incremental file that is being written.
pub(super) struct OpenIncrement {
    pub(super) appender: Appender,
    pub(super) reader: Reader,
    /// Bytes read from the log but not yet written to the file.
    pub(super) piece: Vec<u8>,
    /// Whether `piece` completes the batch, so that writing it advances the written offset to `target`.
    pub(super) piece_ends: bool,
    /// Whether the file has differed from the log since the last checksum, because of an AOF override
    /// (`oplog::AofOverrides`). The offset can then no longer be derived from that checksum.
    has_diverged: bool,
    /// Whether no batch has been added to the file since it was opened.
    is_fresh: bool,
    /// The end offset of the current batch.
    pub(super) target: Offset,
    /// The replication ID at the end of the file, if this file or its base file records it.
    pub(super) recorded_replid: Option<RunId>,
    /// The database that the file must select, because the log does not repeat its SELECT.
    pub(super) select: Option<u32>,
    /// The time at which the last checksum was written.
    checksummed_at: Millis,
    /// The last timestamp written, in Unix seconds.
    timestamp_s: u64,
    pub(super) listing: Listing,
    /// The time of the oldest write that is not yet durable.
    pub(super) unsynced_since: Option<Millis>,
    pub(super) offsets: FileOffsets,
    /// The highest offset whose durability a client has waited for.
    pub(super) awaited: Offset,
}

impl OpenIncrement {
    /// Continues `appender` at the position of `reader`. `start` describes what the file has recorded so far.
    pub(super) fn new(
        appender: Appender,
        reader: Reader,
        start: IncrementStart,
        temporary: Option<PathBuf>,
    ) -> OpenIncrement {
        let at = reader.position();
        OpenIncrement {
            appender,
            reader,
            piece: Vec::new(),
            piece_ends: false,
            has_diverged: false,
            is_fresh: true,
            target: at,
            recorded_replid: start.recorded_replid,
            select: start.select,
            checksummed_at: base::clock::monotonic(),
            timestamp_s: 0,
            listing: temporary.map_or(Listing::Listed, Listing::Temporary),
            unsynced_since: None,
            offsets: FileOffsets::at(at),
            awaited: at,
        }
    }

    /// Returns whether the file belongs to an AOF that a restart would load. That includes a [`Listing::Pending`] file,
    /// which is written only if a restart would find it by its first replication position.
    pub(super) fn is_listed(&self) -> bool {
        self.temporary().is_none()
    }

    /// Returns the path of a file that has no base file yet.
    pub(super) fn temporary(&self) -> Option<&PathBuf> {
        if let Listing::Temporary(path) = &self.listing { Some(path) } else { None }
    }

    /// Returns the offset of the current log that a restart would reach at least, if the file determines it.
    pub(super) fn recoverable(&self) -> Option<Offset> {
        (self.is_listed() && !self.has_diverged && self.reader.is_current())
            .then_some(self.offsets.synced())
    }

    /// Reads the next chunk from the log. Returns false if there is none.
    pub(super) fn fill(&mut self, node: &Node, handle: &Handle) -> Result<bool, FillError> {
        let position = self.reader.position();
        let begins = position == self.target;
        if begins {
            // Read the end first, so that the history is at least as new as the bytes before that end.
            let end = node.role().log().end();
            let history = self.history(node).ok_or(FillError::Lost)?;
            // If the replication ID has changed ahead of the reader, the bytes up to that offset belong to the previous
            // ID.
            let (replid, until) = match history.second_offset {
                Some(at) if at > position => (history.replid2, at),
                _ => (history.replid, end),
            };
            let target = end.min(until).min(handle.rolls_at().unwrap_or(end));
            if target == position {
                return Ok(false);
            }
            // `record_position` writes nothing for an unchanged replication ID, but a file that the manifest does not
            // list yet, and any file in lossless mode, must still start with a position.
            if self.is_fresh
                && self.recorded_replid == Some(replid)
                && (self.listing == Listing::Pending || node.settings().lossless.get())
            {
                // The position shows at startup whether the previous file is complete.
                self.appender
                    .begin(StreamPosition::new(replid, position))
                    .map_err(FillError::Disk)?;
            }
            self.record_position(replid, position).map_err(FillError::Disk)?;
            self.is_fresh = false;
            // A checksum precedes the batch if the offset has to be recorded again, or if the batch would extend a
            // partly durable range into another page. After a power failure, that range could not be verified.
            if self.has_diverged
                || self.appender.needs_checksum_before(target - position + TIME_BYTES_MAX)
            {
                self.seal(StreamPosition::new(replid, position)).map_err(FillError::Disk)?;
            }
            self.target = target;
            self.add_timestamp(node);
        }
        let wanted = usize::try_from(self.target - position).unwrap_or(usize::MAX);
        let read = self.reader.read_for_file(wanted.min(PIECE_BYTES_MAX), &mut self.piece);
        self.has_diverged |= read.map_err(|_| FillError::Lost)?;
        self.piece_ends = self.reader.position() == self.target;
        Ok(true)
    }

    /// Returns the replication history of the log, or `None` if a full sync has replaced it. Its ID may have changed,
    /// even several times, but each ID continues from the data in the file.
    fn history(&self, node: &Node) -> Option<History> {
        // Log and history are replaced together, under this lock.
        let state = node.role().replication().state();
        self.reader.is_current().then_some(state.history())
    }

    /// Ends the file with its replication position. Returns whether a file that follows at `next` will start with the same one.
    pub(super) fn seal_for(&mut self, next: IncrementStart) -> bool {
        let Some(replid) = self.recorded_replid else { return false };
        // A full disk rejects the checksum. If that leaves the file unusable, its sync fails.
        self.seal(StreamPosition::new(replid, self.target)).is_ok()
            && next.recorded_replid == Some(replid)
    }

    /// Ensures that the file ends with a checksum and the replication position `place`.
    fn seal(&mut self, place: StreamPosition) -> Result<(), AppendError> {
        if self.has_diverged {
            // The log can have advanced by commands that the file omits.
            self.appender.record_place(place)?;
            self.has_diverged = false;
        }
        self.appender.seal(place)
    }

    /// Switches to another file, and returns the old one. `start` describes what the new file has recorded so far.
    pub(super) fn switch_file(&mut self, appender: Appender, start: IncrementStart) -> Appender {
        self.recorded_replid = start.recorded_replid;
        self.select = start.select;
        self.timestamp_s = 0;
        self.is_fresh = true;
        self.listing = Listing::Pending;
        std::mem::replace(&mut self.appender, appender)
    }

    /// Adds a timestamp annotation before a batch, if timestamps are enabled and the second has changed.
    fn add_timestamp(&mut self, node: &Node) {
        if node.settings().aof_timestamp_enabled.get() {
            let now_s = base::clock::unix().0 / 1000;
            if now_s > self.timestamp_s {
                self.timestamp_s = now_s;
                Annotation::Time(now_s).write(&mut self.piece);
            }
        }
    }

    /// Ensures that the file records the replication ID of the following bytes.
    fn record_position(&mut self, replid: RunId, position: Offset) -> Result<(), AppendError> {
        if self.recorded_replid == Some(replid) {
            return Ok(());
        }
        if let Some(db) = self.select {
            let mut request = Vec::new();
            oplog::encode_select(db, &mut request);
            self.appender.write(&request)?;
            self.select = None;
        }
        // The bytes so far get their checksum under the old ID, because `begin` would leave them without one.
        if let Some(recorded_replid) = self.recorded_replid {
            self.appender.seal(StreamPosition::new(recorded_replid, position))?;
        }
        self.appender.begin(StreamPosition::new(replid, position))?;
        self.recorded_replid = Some(replid);
        Ok(())
    }

    /// Writes a final checksum at shutdown. It records that all preceding bytes are durable, so that corruption at the
    /// end of the file is not mistaken for a torn write. The data is complete even without it.
    pub(super) fn end(&mut self) {
        if let Some(recorded_replid) = self.recorded_replid
            && self.is_listed()
            && self.offsets.synced() == self.target
            && self.appender.begin(StreamPosition::new(recorded_replid, self.target)).is_ok()
        {
            let _ = self.appender.sync();
        }
    }

    /// Returns whether a sync would complete the wait of a client.
    pub(super) fn is_sync_awaited(&self) -> bool {
        self.offsets.synced() < self.awaited && self.awaited <= self.offsets.written()
    }

    /// Makes the file durable. Writes a checksum first, periodically or if `needs_checksum` is set.
    pub(super) fn sync(&mut self, needs_checksum: bool) -> io::Result<()> {
        self.seal_if_due(needs_checksum)?;
        self.appender.sync()?;
        self.offsets.record_sync(self.offsets.written());
        self.unsynced_since = None;
        Ok(())
    }

    /// Prepares a sync during which the file can be written, if that is possible.
    pub(super) fn start_sync(&mut self) -> io::Result<Option<ConcurrentSync>> {
        self.seal_if_due(true)?;
        Ok(self.appender.start_sync())
    }

    /// Records the `result` of a concurrent sync, which started at the time `began` with the file at `offset`.
    pub(super) fn finish_sync(
        &mut self,
        result: io::Result<u64>,
        began: Millis,
        offset: Offset,
    ) -> io::Result<()> {
        self.appender.finish_sync(result)?;
        self.offsets.record_sync(offset);
        // Writes made during the sync are not covered by it, and are at most as old as its start.
        self.unsynced_since = (self.target != offset).then_some(began);
        Ok(())
    }

    /// Writes the checksum that precedes a sync, but never in the middle of a batch.
    fn seal_if_due(&mut self, needs_checksum: bool) -> io::Result<()> {
        let now = base::clock::monotonic();
        // A checksum is due if the caller needs all synced bytes to be verifiable, if the last one is old, if the bytes
        // since then span pages that could reach the disk out of order, or if the offset can no longer be derived from
        // it.
        let due = needs_checksum && self.offsets.synced() != self.offsets.written()
            || now.since(self.checksummed_at) >= CHECKSUM_AGE
            || self.appender.needs_checksum()
            || self.has_diverged;
        if let Some(recorded_replid) = self.recorded_replid
            && due
            && self.piece.is_empty()
            && self.reader.position() == self.target
        {
            self.checksummed_at = now;
            // A full disk rejects the checksum, but the data can still be synced.
            match self.seal(StreamPosition::new(recorded_replid, self.target)) {
                Ok(()) | Err(AppendError::Refused(_)) => {}
                Err(AppendError::Suspect(error)) => return Err(error),
            }
        }
        Ok(())
    }
}
