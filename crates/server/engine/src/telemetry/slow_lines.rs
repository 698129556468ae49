//! Writes entries of the slow log to the server log (`log-slow-commands`).
//!
//! A log write can block, so event loops only queue the entries. The `slow-log` thread writes them. If the queue is
//! full, an entry is dropped and counted.

use super::commandlog::LoggedCommand;
use crate::args::OwnedRequest;
use base::thread::{self, OnPanic};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::sync::{Arc, OnceLock};

/// The maximum number of queued entries.
const QUEUED_MAX: usize = 1024;

/// An entry to write.
#[derive(Debug)]
pub(crate) struct SlowLine {
    pub(crate) entry: LoggedCommand,
    /// The name of the command, including that of a subcommand.
    pub(crate) command: String,
    pub(crate) user: Vec<u8>,
    pub(crate) db: u32,
    /// The keys, unless they are hidden.
    pub(crate) keys: Option<OwnedRequest>,
    pub(crate) shows_arguments: bool,
}

/// The queue of the `slow-log` thread, which starts with the first entry.
#[derive(Debug, Default)]
pub struct SlowLines {
    queue: OnceLock<SyncSender<SlowLine>>,
    dropped: Arc<AtomicU64>,
}

impl SlowLines {
    /// Returns the number of entries dropped since startup.
    pub fn dropped(&self) -> u64 {
        self.dropped.load(Ordering::Relaxed)
    }

    /// Queues an entry. Never blocks.
    pub(crate) fn add(&self, line: SlowLine) {
        let queue = self.queue.get_or_init(|| {
            let (sender, lines) = mpsc::sync_channel(QUEUED_MAX);
            let dropped = Arc::clone(&self.dropped);
            if let Err(error) = thread::spawn("slow-log", OnPanic::ExitThread, move || write_all(&lines, &dropped)) {
                tracing::error!("Cannot start the thread that logs slow commands: {error}. Check the process limits");
            }
            sender
        });
        if queue.try_send(line).is_err() {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }
}

fn write_all(lines: &Receiver<SlowLine>, dropped: &AtomicU64) {
    let mut reported = 0;
    for SlowLine { entry, command, user, db, keys, shows_arguments } in lines {
        let arguments = entry.request.request().arguments();
        tracing::warn!(
            id = entry.id,
            time = entry.time_s,
            duration_us = entry.amount,
            command,
            db,
            client = entry.address,
            client_name = text(&[&entry.name]),
            user = text(&[&user]),
            keys = keys.map(|keys| text(&keys.request().arguments())),
            arguments = shows_arguments.then(|| text(arguments.get(1..).unwrap_or_default())),
            "Slow command"
        );
        let total = dropped.load(Ordering::Relaxed);
        if total > reported {
            tracing::warn!(
                dropped = total - reported,
                "Dropped slow command lines, because the log is too slow"
            );
            reported = total;
        }
    }
}

/// Joins `arguments` with spaces. Backslashes, and bytes that are control characters or not UTF-8, are escaped.
fn text(arguments: &[&[u8]]) -> String {
    let mut text = String::new();
    for chunk in arguments.join(&b' ').utf8_chunks() {
        for character in chunk.valid().chars() {
            if character.is_control() || character == '\\' {
                text.extend(character.escape_default());
            } else {
                text.push(character);
            }
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}
