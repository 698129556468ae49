//! The stream from before what the log holds in memory: always, for replicas that were away for long
//! (`repl-backlog-disk-size`), or for as long as a connected one lacks much ([`super::spill`]).
//!
//! A thread reads the log as a replica does, and appends it to files without names in the data directory. The oldest file
//! goes when neither purpose has room for it. A replica that continues from there is sent the files, and
//! goes on in the log as soon as that holds what it lacks ([`super::outbound`]).
//!
//! If the disk refuses a write, the files are given up and the backlog is what memory holds; after a minute it is tried
//! again. Nothing of this survives the process.
//!
//! Invariant: the files hold one part of the stream without a gap, and the log holds what follows, since its reader is
//! here. While a piece is on its way from one to the other neither has it, for an instant.

use super::{settings, spill};
use base::disk::Scratch;
use base::lock::{Mutex, MutexGuard, Rank};
use base::{Millis, Offset};
use engine::Node;
use oplog::{ReadError, Reader};
use std::collections::VecDeque;
use std::io::{self, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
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
/// In place of an offset: no replica needs the files.
const NOBODY: u64 = u64::MAX;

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
    /// They may hold more for a connected replica than memory may.
    has_room: bool,
}

impl State {
    fn bytes(&self) -> u64 {
        self.parts.iter().map(|part| part.bytes).sum()
    }
}

/// How many bytes the files may have.
#[derive(Clone, Copy)]
struct Room {
    /// For replicas that may come back.
    backlog: u64,
    /// While connected ones need the oldest.
    spill: u64,
    /// That is more than memory may hold for a replica.
    exceeds_memory: bool,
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
    /// From where on connected replicas need the files, or [`NOBODY`]. A file is given up with the state locked and this read
    /// under that lock: who sets this and then finds the file can rely on it.
    needed_from: AtomicU64,
    runs: AtomicBool,
    stopping: AtomicBool,
}

impl DiskBacklog {
    pub(super) fn new(node: Arc<Node>) -> DiskBacklog {
        let state = Mutex::new(Rank::DiskBacklog, State::default());
        let (runs, stopping) = (AtomicBool::new(false), AtomicBool::new(false));
        DiskBacklog { node, state, needed_from: AtomicU64::new(NOBODY), runs, stopping }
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

    /// Whether a replica that is left to the files can lack more there than it may in memory.
    pub(super) fn has_room(&self) -> bool {
        self.state.lock().has_room
    }

    /// Says from where on connected replicas need the stream on disk, if any does. One load if that is not news.
    pub(super) fn keep_from(self: &Arc<DiskBacklog>, from: Option<Offset>) {
        let from = from.map_or(NOBODY, |from| from.0);
        if self.needed_from.load(Ordering::Relaxed) != from
            && self.needed_from.swap(from, Ordering::SeqCst) == NOBODY
        {
            self.start();
        }
    }

    fn needed_from(&self) -> Option<Offset> {
        Some(self.needed_from.load(Ordering::SeqCst)).filter(|&from| from != NOBODY).map(Offset)
    }

    fn backlog_bytes(&self) -> u64 {
        self.node.settings.repl_backlog_disk_size.get().unsigned_abs()
    }

    fn is_wanted(&self) -> bool {
        let spills = self.needed_from().is_some() && settings::spill_bytes(&self.node) > 0;
        (spills || self.backlog_bytes() > 0) && !self.stopping.load(Ordering::Acquire)
    }

    /// Starts the thread that fills it, if it is wanted and there is none.
    pub(super) fn start(self: &Arc<DiskBacklog>) {
        if !self.is_wanted() || self.runs.swap(true, Ordering::SeqCst) {
            return;
        }
        let here = Arc::clone(self);
        let spawned = thread::Builder::new().name("repl-backlog".into()).spawn(move || {
            here.node.place_saver(&here.node.settings.bgsave_cpulist);
            here.run();
            here.runs.store(false, Ordering::SeqCst);
            // It may have been wanted again before that was said.
            here.start();
        });
        if let Err(error) = spawned {
            tracing::error!("cannot start the thread that keeps the backlog on disk: {error}");
            self.runs.store(false, Ordering::SeqCst);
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
        loop {
            let state = self.state.lock();
            if !self.is_wanted() {
                return self.clear(state);
            }
            drop(state);
            let may_try = base::clock::monotonic() >= not_before;
            match if may_try { self.step(&mut reader, &mut piece) } else { Ok(false) } {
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
                    self.clear(self.state.lock());
                    not_before = base::clock::monotonic() + RETRY_PERIOD;
                }
            }
        }
    }

    /// Moves a piece; false if there is nothing to be moved.
    fn step(&self, reader: &mut Option<Reader>, piece: &mut Vec<u8>) -> io::Result<bool> {
        let Some(window) = self.node.log.backlog() else {
            // Nobody follows this node, nor has for long.
            if reader.take().is_some() {
                self.clear(self.state.lock());
            }
            return Ok(false);
        };
        let Some(present) = reader else {
            self.clear(self.state.lock());
            let needed = self.needed_from().filter(|_| self.backlog_bytes() == 0);
            *reader = self.node.log.reader(window.first.max(needed.unwrap_or_default())).ok();
            return Ok(reader.is_some());
        };
        let at = present.position();
        piece.clear();
        match present.read(PIECE_BYTES, piece) {
            Ok(0) => Ok(false),
            Ok(_) => self.append(at, piece).map(|()| true),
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

    /// What the settings allow, and the disk.
    fn room(&self, folder: &Path) -> io::Result<Room> {
        let (backlog, size) = (self.backlog_bytes(), settings::spill_bytes(&self.node));
        // The oldest file goes whole.
        let least = settings::limits(&self.node).0.saturating_add(FILE_BYTES_MAX);
        let held = self.state.lock().bytes();
        let spill = spill::room(size, held, self.node.disk.free_bytes(folder)?);
        let exceeds_memory = spill >= least;
        // Files that are there may be all that a replica has, however much memory may hold by now.
        if backlog == 0 && held == 0 && !exceeds_memory {
            let megabytes = least >> 20;
            return Err(io::Error::other(format!(
                "it needs {megabytes} MB at least, and `dir` is too full or in memory, or repl-spill-size is less"
            )));
        }
        Ok(Room { backlog, spill, exceeds_memory })
    }

    fn append(&self, at: Offset, piece: &[u8]) -> io::Result<()> {
        let folder = PathBuf::from(self.node.settings.dir.string());
        let room = self.room(&folder)?;
        let file = {
            let state = self.state.lock();
            let last = state.parts.back().filter(|part| part.bytes < FILE_BYTES_MAX);
            last.map(|part| Arc::clone(&part.file))
        };
        let is_new = file.is_none();
        let file = match file {
            Some(file) => file,
            None => Arc::new(Mutex::new(Rank::BacklogFile, self.node.disk.scratch(&folder)?)),
        };
        append_to(&file, piece)?;
        if room.backlog == 0 && self.first().is_none() {
            tracing::info!("A replica lacks much of the stream, which waits on disk from now on");
        }
        let mut state = self.state.lock();
        if is_new {
            state.parts.push_back(Part { start: at, bytes: 0, file });
        }
        if let Some(last) = state.parts.back_mut() {
            last.bytes += piece.len() as u64;
        }
        self.trim(state, room);
        Ok(())
    }

    /// Gives up the oldest files that there is no room for.
    fn trim(&self, mut state: MutexGuard<'_, State>, room: Room) {
        let needed_from = self.needed_from();
        let is_needed = |part: &Part| needed_from.is_some_and(|from| from < part.end());
        let most = room.backlog.max(room.spill);
        let mut given_up = Vec::new();
        while state.parts.len() > 1
            && let Some(oldest) = state.parts.front()
            && state.bytes() > if is_needed(oldest) { most } else { room.backlog }
        {
            given_up.extend(state.parts.pop_front());
        }
        state.has_room = room.exceeds_memory;
        self.node.replication.set_disk_backlog_bytes(state.bytes());
        // Closing a file takes long, and the replicas thread must not wait for that.
        drop(state);
        if given_up.iter().any(is_needed) {
            let megabytes = most >> 20;
            tracing::warn!("A replica lacks more than the {megabytes} MB that may wait on disk");
        }
    }

    /// Gives up all files.
    fn clear(&self, mut state: MutexGuard<'_, State>) {
        let empty = State { generation: self.node.log.generation(), ..State::default() };
        let _given_up = std::mem::replace(&mut *state, empty);
        self.node.replication.set_disk_backlog_bytes(0);
        drop(state);
    }
}
