//! The watermark file of a voter (see `quorum::Watermark`), and the retention of committed data before a full sync.
//!
//! Its lines are overwritten in place, which needs no free space. No commit waits for the file's fsync: the `watermark`
//! thread does that in the background. A write that fails or is lost leaves an older line, which is still a lower bound.

use super::error::StartError;
use crate::state_file;
use base::Offset;
use base::lock::{Mutex, Rank};
use base::thread::OnPanic;
use engine::Node;
use quorum::{Ballot, Marker, Membership, Position, SyncedLog, VoteFile, Watermark};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

/// The time from a write to the fsync that it shares with later writes.
const SYNC_DELAY: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(super) struct WatermarkFile {
    path: PathBuf,
    /// The contents at startup.
    initial: Watermark,
    /// The highest line of the log.
    log: Mutex<Option<SyncedLog>>,
    /// Wakes the thread, which starts with the first write.
    sync_requests: OnceLock<SyncSender<()>>,
    /// The last write has failed, and that was logged.
    has_failed: AtomicBool,
}

impl WatermarkFile {
    pub(super) fn read(path: PathBuf) -> Result<WatermarkFile, StartError> {
        let initial = match fs::read(&path) {
            Ok(bytes) => Watermark::parse(&bytes),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Watermark::default(),
            Err(error) => return Err(StartError::Unreadable(path, error)),
        };
        let log = Mutex::new(Rank::Leaf, initial.log);
        Ok(WatermarkFile {
            path,
            initial,
            log,
            sync_requests: OnceLock::new(),
            has_failed: AtomicBool::new(false),
        })
    }

    /// Returns the contents at startup.
    pub(super) fn initial(&self) -> Watermark {
        self.initial
    }

    /// Returns the offset up to which the log is known to be committed.
    pub(super) fn commit(&self) -> Offset {
        self.log.lock().map(|log| log.commit).unwrap_or_default()
    }

    /// Removes the file. This precedes the removal of the vote file, which would otherwise count as lost.
    pub(super) fn remove(&self) -> io::Result<()> {
        state_file::remove(&self.path)
    }

    /// Records a vote file that is durable.
    pub(super) fn record_vote(&self, file: &VoteFile) {
        if let VoteFile::Voter(vote) = file {
            let (at, line) = Ballot::of(vote).line();
            self.write(at, &line);
        }
    }

    /// Records a log that is synced up to `end` and contains `marker`, unless the watermark is higher.
    pub(super) fn record_log(&self, node: &Node, marker: &Marker, end: Offset) {
        let status = node.role().lossless().status();
        let Membership::Member { group, id } = status.membership else { return };
        let position = Position::of(group, Some(marker), end);
        let mut log = self.log.lock();
        let last = log.filter(|last| last.id == id);
        if position.term == 0 || last.is_some_and(|last| last.position >= position) {
            return;
        }
        // The commit offset of another term may refer to bytes that this log does not have.
        let is_current = status.term == marker.term && status.primary.is_some();
        let earlier = last.map(|last| last.commit).unwrap_or_default();
        let commit = if is_current && status.commit > Offset(0) { status.commit } else { earlier };
        let synced = *log.insert(SyncedLog { id, position, commit: commit.min(end) });
        drop(log);
        let (at, line) = synced.line();
        self.write(at, &line);
    }

    /// Preserves the append-only file if the later term of `marker` has started before the end of its committed writes.
    /// That takes an election with a voter whose damage was not detected.
    pub(super) fn retain_committed(&self, node: &Node, marker: &Marker) -> io::Result<()> {
        let last = *self.log.lock();
        let is_own = |id| {
            node.role().lossless().membership() == Membership::Member { group: marker.group, id }
        };
        let is_overwritten =
            |last: &SyncedLog| last.position.term < marker.term && marker.at < last.commit;
        let Some(last) = last.filter(|last| is_own(last.id) && is_overwritten(last)) else {
            return Ok(());
        };
        let copy = super::preserve_log(node)?;
        tracing::error!(
            "The primary of term {} lacks the committed writes from offset {} to at least {}: the directory of a voter \
             was probably restored from an older copy. The append-only file that has them is preserved as {}",
            marker.term,
            marker.at,
            last.commit,
            copy.display()
        );
        Ok(())
    }

    fn write(&self, at: u64, line: &str) {
        let file = File::options().write(true).create(true).truncate(false).open(&self.path);
        let error = file.and_then(|file| file.write_all_at(line.as_bytes(), at)).err();
        let had_failed = self.has_failed.swap(error.is_some(), Ordering::Relaxed);
        if let Some(error) = error.filter(|_| !had_failed) {
            tracing::warn!(
                "Cannot write {}: {}. Until that succeeds, a restart cannot detect a shortened append-only file",
                self.path.display(),
                base::reason(&error)
            );
        }
        // A request that is already queued covers this write.
        let _ = self.sync_requests.get_or_init(|| start_thread(self.path.clone())).try_send(());
    }
}

fn start_thread(path: PathBuf) -> SyncSender<()> {
    let (sender, requests) = sync_channel(1);
    let run = move || {
        // The first write may have created the file.
        let _ = state_file::sync_directory(&path);
        while requests.recv().is_ok() {
            std::thread::sleep(SYNC_DELAY);
            let _covered = requests.try_recv();
            // The file may have been removed, and the AOF writer reports a failing disk.
            let _ = File::open(&path).and_then(|file| file.sync_data());
        }
    };
    if let Err(error) = base::thread::spawn("watermark", OnPanic::ExitThread, run) {
        tracing::warn!("Cannot start the thread that syncs the watermark file: {error}");
    }
    sender
}
