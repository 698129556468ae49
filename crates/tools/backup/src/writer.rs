//! Uploads the log of one backup in the background, so that a slow store does not delay reading the stream.
//!
//! One upload is in flight at a time, and the next one takes everything that has arrived meanwhile; a large one is sent in
//! concurrent parts. Segments therefore become visible in order, and a missing one always means damage. A failed upload is
//! retried unchanged, because it may have reached the store.

use crate::archive::{self, Position};
use crate::compaction;
use crate::log::{Batch, Log};
use crate::output;
use crate::parallel::{COMPACTIONS, REQUESTS};
use crate::renames::{Renames, Resolver};
use crate::segment::SegmentWriter;
use crate::store::Store;
use base::thread::{self, OnPanic};
use base::{Millis, Offset, RunId, clock};
use std::io::{self, BufWriter};
use std::thread::JoinHandle;

/// The interval between `position` objects while no segments are written: in a directory, and where requests cost money.
const IDLE_POSITION_PERIODS: [Millis; 2] = [Millis(1_000), Millis(10_000)];
/// The interval between `position` objects while segments are written, whose names already show the progress.
const BUSY_POSITION_PERIOD: Millis = Millis(60_000);
/// A compaction starts after this many segments: usually, and in a write-once bucket, where its listing grows all day.
const COMPACTION_SEGMENTS: [u64; 2] = [20, 600];
/// The interval between two reports of a failure that persists.
const REPORT_PERIOD: Millis = Millis(60_000);
/// The size of the writes to the store.
const BUFFER_BYTES: usize = 256 << 10;

/// The objects that one upload writes.
struct Upload {
    renames: Renames,
    batch: Option<Batch>,
    position: Option<Position>,
}

enum State {
    Idle,
    Running(JoinHandle<(Upload, io::Result<()>)>),
    Failed(Upload),
}

pub(crate) struct LogWriter {
    /// The backup's directory.
    store: Store,
    /// The offset of the snapshot.
    start: Offset,
    pub(crate) log: Log,
    pub(crate) resolver: Resolver,
    /// The end of the log according to the objects in the store.
    stored: Position,
    /// The Unix time in the last `position` object.
    position_time: Millis,
    /// The number of keys in that object.
    position_keys: Option<u64>,
    state: State,
    /// The monotonic time of the last report of the current failure.
    reported: Option<Millis>,
    segments: u64,
    compaction: Option<JoinHandle<()>>,
}

impl LogWriter {
    /// Continues after `end` the log that starts at `start` in the backup whose directory is `store`.
    pub(crate) fn new(store: Store, start: Offset, end: Position) -> LogWriter {
        LogWriter {
            resolver: Resolver::new(store.renames().clone()),
            store,
            start,
            log: Log::new(end.offset, end.time),
            stored: end,
            position_time: end.time,
            position_keys: end.keys,
            state: State::Idle,
            reported: None,
            segments: 0,
            compaction: None,
        }
    }

    /// The end of the stored log.
    pub(crate) fn stored(&self) -> Position {
        self.stored
    }

    /// Sets the number of keys for the following `position` objects.
    pub(crate) fn set_keys(&mut self, keys: u64) {
        self.stored.keys = Some(keys);
    }

    /// Whether no upload is running or waiting for a retry.
    pub(crate) fn is_idle(&self) -> bool {
        matches!(self.state, State::Idle)
    }

    pub(crate) fn is_running(&self) -> bool {
        matches!(self.state, State::Running(_))
    }

    /// Records that the stream continues under another replication ID. No upload may be in flight.
    pub(crate) fn set_replid(&mut self, replid: RunId) -> io::Result<()> {
        if replid != self.stored.replid {
            let position = Position { replid, ..self.stored };
            self.store.put(archive::POSITION, position.to_string().as_bytes())?;
            self.stored = position;
        }
        Ok(())
    }

    /// Starts uploading what had been received at the monotonic time `by`, unless an upload is running. Every change before
    /// the Unix time `recovery_point` is already stored.
    pub(crate) fn start(&mut self, by: Millis, recovery_point: Millis) {
        let upload = match std::mem::replace(&mut self.state, State::Idle) {
            State::Idle => {
                let batch = self.log.cut(by);
                let idle_period = IDLE_POSITION_PERIODS[usize::from(self.store.is_metered())];
                // If this process is lost with the server, the next one finds a break by the recorded number of keys.
                let has_doubled = self.stored.keys > self.position_keys.map(|keys| 2 * keys);
                let is_due = recovery_point.since(self.position_time) >= BUSY_POSITION_PERIOD
                    || (has_doubled && recovery_point > self.position_time)
                    || (batch.is_none() && recovery_point.since(self.stored.time) >= idle_period);
                let position = is_due.then_some(Position { time: recovery_point, ..self.stored });
                let renames = self.resolver.resolve(batch.iter().flat_map(|batch| &batch.names));
                Upload { renames, batch, position }
            }
            State::Failed(upload) => upload,
            running @ State::Running(_) => return self.state = running,
        };
        if upload.batch.is_some() || upload.position.is_some() || !upload.renames.is_empty() {
            let store = self.store.clone();
            self.state = State::Running(thread::require(thread::spawn(
                "upload",
                OnPanic::ExitThread,
                move || {
                    let result = REQUESTS.run(|| upload.write(&store));
                    (upload, result)
                },
            )));
        }
    }

    /// Collects the result of an upload that has finished, or with `wait` of one that is running.
    ///
    /// # Errors
    /// If the upload's thread has panicked. A failed upload is reported, and retried by [`LogWriter::start`].
    pub(crate) fn poll(&mut self, wait: bool) -> io::Result<()> {
        let thread = match std::mem::replace(&mut self.state, State::Idle) {
            State::Running(thread) if wait || thread.is_finished() => thread,
            state => {
                self.state = state;
                return Ok(());
            }
        };
        let (upload, result) =
            thread.join().map_err(|_| io::Error::other("the upload thread panicked"))?;
        if let Err(error) = result {
            let now = clock::monotonic();
            if self.reported.is_none_or(|reported| now.since(reported) >= REPORT_PERIOD) {
                output::warn(&format!("Failed to store the log, retrying: {error}"));
                self.reported = Some(now);
            }
            self.state = State::Failed(upload);
            return Ok(());
        }
        if self.reported.take().is_some() {
            output::warn("The store accepts the log again");
        }
        if let Some(position) = upload.position {
            self.position_time = position.time;
            self.position_keys = position.keys;
            self.stored.time = self.stored.time.max(position.time);
        }
        if let Some(Batch { segment, .. }) = upload.batch {
            (self.stored.offset, self.stored.time) =
                (segment.to, self.stored.time.max(segment.time));
            self.segments += 1;
            let period = COMPACTION_SEGMENTS[usize::from(self.store.is_write_once())];
            if self.segments.is_multiple_of(period)
                && self.compaction.as_ref().is_none_or(JoinHandle::is_finished)
            {
                self.compact(clock::unix());
            }
        }
        Ok(())
    }

    /// Stores what had been received at the monotonic time `by`, and waits for that.
    pub(crate) fn flush(&mut self, by: Millis) -> io::Result<()> {
        self.poll(true)?;
        // A failed upload comes first, and the rest of the buffer second.
        for _ in 0..2 {
            self.start(by, Millis(0));
            self.poll(true)?;
            if !self.is_idle() {
                return Err(io::Error::other("the end of the log could not be stored"));
            }
        }
        Ok(())
    }

    /// Records the end of the log after [`LogWriter::flush`].
    pub(crate) fn write_position(&self, recovery_point: Millis) -> io::Result<()> {
        let position = Position { time: self.stored.time.max(recovery_point), ..self.stored };
        self.store.put(archive::POSITION, position.to_string().as_bytes())
    }

    /// Compacts the whole log in the background, because no more segments will follow.
    pub(crate) fn retire(mut self) {
        self.compact(Millis(u64::MAX));
    }

    /// Starts a compaction after the previous one. The process does not wait for it when it exits.
    fn compact(&mut self, now: Millis) {
        let store = self.store.clone();
        let start = self.start;
        let previous = self.compaction.take();
        self.compaction =
            Some(thread::require(thread::spawn("compaction", OnPanic::ExitThread, move || {
                drop(previous.map(JoinHandle::join));
                if let Err(error) = COMPACTIONS.run(|| compaction::run(&store, start, now)) {
                    output::warn(&format!(
                        "Failed to compact the log, which remains restorable: {error}"
                    ));
                }
            })));
    }
}

impl Upload {
    fn write(&self, store: &Store) -> io::Result<()> {
        // The segment cannot be replayed without them.
        self.renames.save(store)?;
        if let Some(batch) = &self.batch {
            // The gap comes first, so that its changes are never visible with times that appear exact.
            batch.gap.iter().try_for_each(|gap| store.put(&gap.name(), b""))?;
            let name = batch.segment.to_string();
            write_segment(store, &name, batch)
                .map_err(|error| store.failed("write", &name, &error))?;
        }
        self.position
            .iter()
            .try_for_each(|position| store.put(archive::POSITION, position.to_string().as_bytes()))
    }
}

fn write_segment(store: &Store, name: &str, batch: &Batch) -> io::Result<()> {
    let output =
        BufWriter::with_capacity(BUFFER_BYTES, store.create(name, Some(batch.segment.len()))?);
    let mut writer = SegmentWriter::new(output, batch.segment.from)?;
    let mut rest = &batch.bytes[..];
    for &(time, len) in &batch.chunks {
        writer.chunk(time, rest.split_off(..len).unwrap_or_default())?;
    }
    store.finish_once(name, writer.finish()?.into_inner().map_err(io::IntoInnerError::into_error)?)
}
