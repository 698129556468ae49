//! The stream from before what the log holds in memory, for replicas that were away for long, or lack more than memory
//! may hold for them (`repl-backlog-disk-size`).
//!
//! A thread reads the log as a replica does, and appends it to files without names in the data directory. The oldest file
//! goes when there are more bytes than the setting allows. A replica that continues from there is sent the files, and
//! goes on in the log as soon as that holds what it lacks ([`super::outbound`]).
//!
//! If the disk refuses a write, the files are given up and the backlog is what memory holds; after a minute it is tried
//! again. Nothing of this survives the process.
//!
//! Invariant: the files hold one part of the stream without a gap, and the log holds what follows, since its reader is
//! here. While a piece is on its way from one to the other neither has it, for an instant.

use base::disk::Scratch;
use base::lock::{Mutex, Rank};
use base::{Millis, Offset};
use engine::Node;
use oplog::{ReadError, Reader};
use std::collections::VecDeque;
use std::io::{self, SeekFrom};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

/// Bytes of a file, after which the next one begins. So much more or less than the setting may be held.
const FILE_BYTES_MAX: u64 = 64 << 20;
/// Bytes that are moved at once.
const PIECE_BYTES: usize = 1 << 20;
/// The pause when everything was moved: the log holds the rest as long.
const PAUSE: Duration = Duration::from_millis(50);
/// The pause after the disk has refused a write.
const RETRY_PERIOD: Millis = Millis(60_000);

/// A part of the stream in a file.
struct Part {
    start: Offset,
    bytes: u64,
    file: Arc<File>,
}

impl Part {
    fn end(&self) -> Offset {
        self.start + self.bytes
    }
}

#[derive(Default)]
struct State {
    parts: VecDeque<Part>,
    /// The log's history that they belong to.
    generation: u64,
}

type File = Mutex<Box<dyn Scratch>>;

fn read_at(file: &File, at: u64, out: &mut [u8]) -> io::Result<()> {
    let mut file = file.lock();
    file.seek(SeekFrom::Start(at))?;
    file.read_exact(out)
}

fn append_to(file: &File, bytes: &[u8]) -> io::Result<()> {
    let mut file = file.lock();
    file.seek(SeekFrom::End(0))?;
    file.write_all(bytes)
}

/// The part of the stream that is on disk.
pub(super) struct DiskBacklog {
    node: Arc<Node>,
    state: Mutex<State>,
    runs: AtomicBool,
    stopping: AtomicBool,
}

impl DiskBacklog {
    pub(super) fn new(node: Arc<Node>) -> DiskBacklog {
        let state = Mutex::new(Rank::DiskBacklog, State::default());
        let (runs, stopping) = (AtomicBool::new(false), AtomicBool::new(false));
        DiskBacklog { node, state, runs, stopping }
    }

    /// The first offset that is on disk, if a replica may continue from there.
    pub(super) fn first(&self) -> Option<Offset> {
        let state = self.state.lock();
        let is_current = state.generation == self.node.log.generation();
        state.parts.front().filter(|_| is_current).map(|part| part.start)
    }

    /// Whether the files, and the log behind them, hold the stream from `at` on.
    pub(super) fn reaches_back_to(&self, at: Offset) -> bool {
        self.first().is_some_and(|first| first <= at)
    }

    /// Appends at most `max` bytes from `at` on to `out`; zero if they are on their way to the disk.
    pub(super) fn read(
        &self,
        at: Offset,
        max: usize,
        out: &mut Vec<u8>,
    ) -> Result<usize, ReadError> {
        let state = self.state.lock();
        if state.generation != self.node.log.generation() {
            return Err(ReadError::HistoryReplaced);
        }
        let first = state.parts.front().ok_or(ReadError::Lagged)?.start;
        if at < first {
            return Err(ReadError::Lagged);
        }
        let Some(part) = state.parts.iter().find(|part| at < part.end()) else { return Ok(0) };
        let (skip, file) = (at - part.start, Arc::clone(&part.file));
        let count = usize::try_from(part.end() - at).unwrap_or(usize::MAX).min(max);
        drop(state);
        let before = out.len();
        out.resize(before + count, 0);
        let read = read_at(&file, skip, out.get_mut(before..).unwrap_or_default());
        read.map(|()| count).map_err(|error| {
            tracing::warn!("Cannot read the backlog on disk: {}", base::reason(&error));
            out.truncate(before);
            ReadError::Lagged
        })
    }

    /// Starts the thread that fills it, if it is wanted and there is none.
    pub(super) fn start(self: &Arc<DiskBacklog>) {
        let is_wanted = self.node.settings.repl_backlog_disk_size.get() > 0;
        let is_stopping = self.stopping.load(Ordering::Acquire);
        if !is_wanted || is_stopping || self.runs.swap(true, Ordering::AcqRel) {
            return;
        }
        let here = Arc::clone(self);
        let spawned = thread::Builder::new().name("repl-backlog".into()).spawn(move || {
            here.run();
            here.clear();
            here.runs.store(false, Ordering::Release);
            // It may have been wanted again before that was said.
            here.start();
        });
        if let Err(error) = spawned {
            tracing::error!("cannot start the thread that keeps the backlog on disk: {error}");
            self.runs.store(false, Ordering::Release);
        }
    }

    /// Ends its thread soon.
    pub(super) fn stop(&self) {
        self.stopping.store(true, Ordering::Release);
    }

    /// Moves the stream to the disk until that is not wanted any more.
    fn run(&self) {
        let (mut reader, mut piece) = (None, Vec::new());
        let mut not_before = Millis(0);
        while !self.stopping.load(Ordering::Acquire) {
            let bytes_max = self.node.settings.repl_backlog_disk_size.get().unsigned_abs();
            if bytes_max == 0 {
                return;
            }
            let moved = self.step(&mut reader, &mut piece, bytes_max, not_before);
            match moved {
                Ok(true) => {}
                Ok(false) => thread::sleep(PAUSE),
                Err(error) => {
                    let reason = base::reason(&error);
                    tracing::warn!(
                        "The backlog on disk is given up, and goes on in memory: {reason}. It is tried again in {} \
                         seconds",
                        RETRY_PERIOD.0 / 1000
                    );
                    reader = None;
                    self.clear();
                    not_before = base::clock::monotonic() + RETRY_PERIOD;
                }
            }
        }
    }

    /// Moves a piece; false if there is nothing to be moved.
    fn step(
        &self,
        reader: &mut Option<Reader>,
        piece: &mut Vec<u8>,
        bytes_max: u64,
        not_before: Millis,
    ) -> io::Result<bool> {
        let Some(window) = self.node.log.backlog() else {
            // Nobody follows this node, nor has for long.
            if reader.take().is_some() {
                self.clear();
            }
            return Ok(false);
        };
        if base::clock::monotonic() < not_before {
            return Ok(false);
        }
        let Some(present) = reader else {
            self.clear();
            *reader = self.node.log.reader(window.first).ok();
            return Ok(reader.is_some());
        };
        let at = present.position();
        piece.clear();
        match present.read(PIECE_BYTES, piece) {
            Ok(0) => Ok(false),
            Ok(_) => self.append(at, piece, bytes_max).map(|()| true),
            Err(error) => {
                if error == ReadError::Lagged {
                    tracing::warn!(
                        "The disk does not keep up with the stream: its backlog begins anew"
                    );
                }
                *reader = None;
                Ok(true)
            }
        }
    }

    fn append(&self, at: Offset, piece: &[u8], bytes_max: u64) -> io::Result<()> {
        let file = {
            let state = self.state.lock();
            let last = state.parts.back().filter(|part| part.bytes < FILE_BYTES_MAX);
            last.map(|part| Arc::clone(&part.file))
        };
        let is_new = file.is_none();
        let file = if let Some(file) = file {
            file
        } else {
            let folder = PathBuf::from(self.node.settings.dir.string());
            Arc::new(Mutex::new(Rank::Leaf, self.node.disk.scratch(&folder)?))
        };
        append_to(&file, piece)?;
        let mut state = self.state.lock();
        if is_new {
            state.parts.push_back(Part { start: at, bytes: 0, file });
        }
        if let Some(last) = state.parts.back_mut() {
            last.bytes += piece.len() as u64;
        }
        let bytes = |state: &State| state.parts.iter().map(|part| part.bytes).sum::<u64>();
        while state.parts.len() > 1 && bytes(&state) > bytes_max {
            state.parts.pop_front();
        }
        self.node.replication.set_disk_backlog_bytes(bytes(&state));
        Ok(())
    }

    fn clear(&self) {
        let generation = self.node.log.generation();
        *self.state.lock() = State { parts: VecDeque::new(), generation };
        self.node.replication.set_disk_backlog_bytes(0);
    }
}
