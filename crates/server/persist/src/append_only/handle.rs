//! The handle to the AOF writer thread: its request queue, and the state that other threads need immediately.

use super::WriterError;
use super::writer::WriterSlot;
use crate::snapshot::SnapshotPoint;
use base::Offset;
use base::lock::{Mutex, Rank};
use engine::Node;
use oplog::Reader;
use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::thread::Thread;

/// A request to the AOF writer thread.
#[derive(Debug)]
pub(super) enum Request {
    /// Settings have changed.
    Settings,
    /// `appendonly no`.
    Close,
    /// Starts a rewrite at a snapshot point.
    Rewrite {
        /// The sequence number of the rewrite.
        number: u64,
        /// The snapshot point.
        point: Box<SnapshotPoint>,
        /// A log reader at the snapshot point, or `None` to write only a base file.
        reader: Option<Reader>,
        /// Whether the base file uses the RDB format instead of commands.
        is_snapshot: bool,
    },
    /// The result of the rewrite with this number: the path of its durable base file, or an error.
    Rewritten(u64, Result<PathBuf, WriterError>),
    /// Replies with the result of the current rewrite when it ends.
    Await(Sender<Result<(), WriterError>>),
    /// Makes the contents of the log durable, then replies.
    Flush(Sender<Result<(), WriterError>>),
    /// Like `Flush`, then stops the thread.
    Stop(Sender<Result<(), WriterError>>),
}

/// The marker for an absent offset.
const UNSET: u64 = u64::MAX;

/// A handle to the AOF writer thread.
#[derive(Debug)]
pub(super) struct Handle {
    /// The request queue, or `None` after the thread has exited.
    requests: Mutex<Option<VecDeque<Request>>>,
    thread: OnceLock<Thread>,
    pub(super) slot: WriterSlot,
    /// The offset at which the current incremental file ends, or [`UNSET`]. It is set under exclusive access to the
    /// keyspace, so a thread that sees later log bytes also sees this value.
    rolls_at: AtomicU64,
    /// The offset up to which a sync has been requested since the thread last checked, or 0. It is raised before the
    /// wake-up, and the thread checks it again before it sleeps, because a sync may have consumed that wake-up.
    awaited: AtomicU64,
}

impl Default for Handle {
    fn default() -> Handle {
        Handle {
            requests: Mutex::new(Rank::Mailbox, Some(VecDeque::new())),
            thread: OnceLock::new(),
            slot: WriterSlot::default(),
            rolls_at: AtomicU64::new(UNSET),
            awaited: AtomicU64::new(0),
        }
    }
}

impl Handle {
    /// Returns the writer handle of `node`, or `None` if the writer has not started.
    pub(super) fn of(node: &Node) -> Option<&Handle> {
        node.persistence().append_only().writer()?.downcast_ref()
    }

    /// Records the writer thread after it has started.
    pub(super) fn set_thread(&self, thread: Thread) {
        let _only_here = self.thread.set(thread);
    }

    /// Wakes the thread.
    pub(super) fn wake(&self) {
        if let Some(thread) = self.thread.get() {
            thread.unpark();
        }
    }

    pub(super) fn send(&self, request: Request) {
        if let Some(requests) = &mut *self.requests.lock() {
            requests.push_back(request);
        }
        self.wake();
    }

    /// Sends a request and waits for the reply.
    pub(super) fn call(
        &self,
        request: impl FnOnce(Sender<Result<(), WriterError>>) -> Request,
    ) -> Result<(), WriterError> {
        let (sender, reply) = channel();
        self.send(request(sender));
        reply.recv().unwrap_or(Err(WriterError::Exited))
    }

    /// Removes and returns all queued requests.
    pub(super) fn take_requests(&self) -> VecDeque<Request> {
        self.requests.lock().as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Requests a sync as soon as the log has been written up to `offset`.
    pub(super) fn request_sync(&self, offset: Offset) {
        self.awaited.fetch_max(offset.0, Ordering::SeqCst);
        self.wake();
    }

    /// Returns and clears the highest offset passed to [`Handle::request_sync`].
    pub(super) fn take_awaited(&self) -> Offset {
        Offset(self.awaited.swap(0, Ordering::SeqCst))
    }

    /// Returns whether no request is pending.
    pub(super) fn is_idle(&self) -> bool {
        self.awaited.load(Ordering::SeqCst) == 0
            && self.requests.lock().as_ref().is_none_or(VecDeque::is_empty)
    }

    /// Closes the request queue. Callers that still wait for a reply get an error.
    pub(super) fn close(&self) {
        drop(self.requests.lock().take());
    }

    /// Returns the offset at which the current incremental file ends. Read the end of the log first.
    pub(super) fn rolls_at(&self) -> Option<Offset> {
        let at = self.rolls_at.load(Ordering::Acquire);
        (at != UNSET).then_some(Offset(at))
    }

    /// Ends the current incremental file at `offset`.
    pub(super) fn roll_at(&self, offset: Offset) {
        self.rolls_at.store(offset.0, Ordering::Release);
    }

    /// Cancels the scheduled end of the current incremental file.
    pub(super) fn cancel_roll(&self) {
        self.rolls_at.store(UNSET, Ordering::Release);
    }
}
