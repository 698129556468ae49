//! Appends to `logfile`, which may be on the same disk as the data.
//!
//! While that disk is stalled, a background thread writes the lines. Every thread that logs would block otherwise,
//! including those that perform the switchover to a replica.

use base::Millis;
use base::thread::{self, OnPanic};
use conf::Settings;
use engine::persistence::disk_health::DiskHealth;
use rustix::fs::{Access, access};
use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, OnceLock};

/// The age of a disk operation from which lines are written in the background.
const BUSY_MIN: Millis = Millis(1_000);
/// The maximum number of lines that wait for the disk. Further lines are dropped.
const QUEUED_LINES_MAX: usize = 4_096;

static DISK: OnceLock<Arc<DiskHealth>> = OnceLock::new();
static QUEUE: OnceLock<SyncSender<Entry>> = OnceLock::new();

struct Entry {
    path: Arc<[u8]>,
    line: String,
}

/// Sets the disk whose stalls must not block logging. Called once, at startup.
pub(crate) fn watch_disk(health: &Arc<DiskHealth>) {
    let _first_wins = DISK.set(Arc::clone(health));
}

pub(super) fn open(path: &[u8]) -> io::Result<File> {
    OpenOptions::new().append(true).create(true).open(&*String::from_utf8_lossy(path))
}

/// Checks that `logfile` can be opened, without creating it.
pub(crate) fn check_file(settings: &Settings) -> io::Result<()> {
    let path = PathBuf::from(settings.logfile.string());
    if path.as_os_str().is_empty() {
        return Ok(());
    }
    match OpenOptions::new().append(true).open(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            Ok(access(path.with_file_name("."), Access::WRITE_OK)?)
        }
        opened => opened.map(drop),
    }
}

pub(super) fn append(path: Arc<[u8]>, line: String) -> io::Result<()> {
    let entry = Entry { path, line };
    if DISK.get().is_some_and(|disk| disk.busy_for(base::clock::monotonic()) >= BUSY_MIN) {
        QUEUE
            .get_or_init(start_thread)
            .try_send(entry)
            .map_err(|_| io::ErrorKind::WouldBlock.into())
    } else {
        write(&entry)
    }
}

fn write(entry: &Entry) -> io::Result<()> {
    open(&entry.path)?.write_all(entry.line.as_bytes())
}

fn start_thread() -> SyncSender<Entry> {
    let (sender, entries) = sync_channel(QUEUED_LINES_MAX);
    // Neither failure can be logged, and neither must stop the server.
    let _ = thread::spawn("log", OnPanic::ExitThread, move || {
        for entry in entries {
            let _ = write(&entry);
        }
    });
    sender
}
