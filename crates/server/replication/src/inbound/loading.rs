//! Loads a primary's snapshot into a staging data set, on a dedicated thread.
//!
//! The snapshot is read directly from the link, while the old data set is served. If there is no room for both, it is
//! only verified and [copied to a file](staging).

use super::staging::{self, Tee};
use super::{Message, divergence};
use crate::Shared;
use base::disk::Scratch;
use base::thread::{self, OnPanic};
use base::{Offset, RunId};
use engine::process::placement::{Slices, Yielder};
use persist::snapshot::{Dataset, LoadOptions, read_dataset};
use std::io::{self, Read};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};

/// Maximum bytes queued for the loader. Above this, the socket is not read.
const PIPE_BYTES_MAX: usize = 4 << 20;

/// The reason why a primary's snapshot was not loaded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LoadFailure {
    #[error("cannot start the loader")]
    NoThread,
    #[error("the snapshot is shorter than announced")]
    TooShort,
    #[error("the snapshot is older than the log that this server has acknowledged")]
    Outdated,
    #[error(
        "the snapshot lacks committed writes, and the append-only file cannot be preserved: {0}"
    )]
    Unretained(io::Error),
    #[error("{0} keys have damaged values (see the log); delete or rewrite them on the primary")]
    DamagedKeys(u64),
    #[error(transparent)]
    Snapshot(#[from] rdb::LoadError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// A complete and valid snapshot.
pub(crate) struct Received {
    /// The contents. They lack the keys if there is a file.
    pub(super) dataset: Dataset,
    pub(super) file: Option<Box<dyn Scratch>>,
}

/// A load in progress. Dropping it aborts the load.
pub(super) struct Load {
    pub(super) number: u64,
    pieces: Option<Sender<Vec<u8>>>,
    /// The bytes in the channel. The count only limits the reads from the primary; the channel itself orders the data.
    waiting_bytes: Arc<AtomicUsize>,
    given_up: Arc<AtomicBool>,
}

impl Load {
    /// Starts the loader of a snapshot at `offset` of `replid`. Returns `None` if the thread cannot be started.
    pub(super) fn start(
        shared: &Arc<Shared>,
        number: u64,
        replid: RunId,
        offset: Offset,
    ) -> Option<Load> {
        let (pieces, receiver) = channel();
        let waiting_bytes = Arc::new(AtomicUsize::new(0));
        let given_up = Arc::new(AtomicBool::new(false));
        let pipe = Pipe {
            shared: Arc::clone(shared),
            pieces: receiver,
            piece: Vec::new(),
            at: 0,
            read_bytes: 0,
            yielder: Yielder::default(),
            waiting_bytes: Arc::clone(&waiting_bytes),
            given_up: Arc::clone(&given_up),
        };
        let spawned = thread::spawn("repl-loader", OnPanic::ExitProcess, move || {
            net::take_slices(Slices::Background);
            load(pipe, number, replid, offset);
        })
        .inspect_err(|error| {
            tracing::error!("Cannot start the snapshot loader thread: {error}");
        });
        spawned.ok()?;
        Some(Load { number, pieces: Some(pieces), waiting_bytes, given_up })
    }

    /// Passes the next bytes to the loader.
    pub(super) fn push(&self, bytes: Vec<u8>) {
        // The bytes are counted before they are sent, so that the loader's subtraction cannot underflow.
        self.waiting_bytes.fetch_add(bytes.len(), Ordering::AcqRel);
        if let Some(pieces) = &self.pieces {
            // A loader that has exited has already reported the cause.
            let _ = pieces.send(bytes);
        }
    }

    /// Signals the end of the snapshot.
    pub(super) fn end(&mut self) {
        self.pieces = None;
    }

    pub(super) fn is_ended(&self) -> bool {
        self.pieces.is_none()
    }

    /// Returns whether more bytes should be read from the primary.
    pub(super) fn has_room(&self) -> bool {
        self.waiting_bytes.load(Ordering::Acquire) < PIPE_BYTES_MAX
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.given_up.store(true, Ordering::Release);
    }
}

/// The loader's end of the channel.
struct Pipe {
    shared: Arc<Shared>,
    pieces: Receiver<Vec<u8>>,
    piece: Vec<u8>,
    at: usize,
    yielder: Yielder,
    read_bytes: u64,
    waiting_bytes: Arc<AtomicUsize>,
    given_up: Arc<AtomicBool>,
}

impl Read for Pipe {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        self.yielder.yield_if_due();
        while self.at == self.piece.len() {
            if self.given_up.load(Ordering::Acquire) {
                return Err(io::Error::other("the load was aborted"));
            }
            let Ok(piece) = self.pieces.recv() else { return Ok(0) };
            let before = self.waiting_bytes.fetch_sub(piece.len(), Ordering::AcqRel);
            // At the limit, the link thread has stopped polling the socket, and would not notice the free space by
            // itself.
            if before >= PIPE_BYTES_MAX {
                self.shared.inbound.wake.wake();
            }
            (self.piece, self.at) = (piece, 0);
        }
        let rest = self.piece.get(self.at..).unwrap_or_default();
        let count = rest.len().min(out.len());
        if let (Some(to), Some(from)) = (out.get_mut(..count), rest.get(..count)) {
            to.copy_from_slice(from);
        }
        self.at += count;
        self.read_bytes += count as u64;
        Ok(count)
    }
}

fn load(mut pipe: Pipe, number: u64, replid: RunId, offset: Offset) {
    let shared = Arc::clone(&pipe.shared);
    // The dataset is only staged, so a panic leaves the node intact.
    let result = catch_unwind(AssertUnwindSafe(|| receive(&mut pipe)))
        .unwrap_or_else(|_| Err(io::Error::other("the load panicked").into()));
    if let Ok(Received { dataset, .. }) = &result
        && !pipe.given_up.load(Ordering::Acquire)
    {
        divergence::keep_own_writes(&shared.node, dataset, replid, offset, pipe.read_bytes);
    }
    shared.inbound.send(Message::Loaded(number, result.map(Box::new)));
}

fn receive(pipe: &mut Pipe) -> Result<Received, LoadFailure> {
    let node = Arc::clone(&pipe.shared.node);
    let given_up = Arc::clone(&pipe.given_up);
    // Only the primary expires keys.
    let options = LoadOptions {
        given_up: Some(&given_up),
        is_background: true,
        ..LoadOptions::of(&node, None)
    };
    let mut head = Vec::new();
    let file = staging::file_if_needed(&node, pipe, &mut head)?;
    let input = head.chain(pipe);
    let Some(file) = file else {
        return Ok(Received { dataset: read(input, options)?, file: None });
    };
    tracing::info!("MASTER <-> REPLICA sync: no room for both datasets; receiving to disk");
    let mut tee = Tee::new(input, file);
    let options = LoadOptions { discards_keys: true, cold_store: None, delay: None, ..options };
    Ok(Received { dataset: read(&mut tee, options)?, file: Some(tee.finish()?) })
}

fn read(input: impl Read, options: LoadOptions<'_>) -> Result<Dataset, LoadFailure> {
    let (dataset, mut rest, _) = read_dataset(input, options, |_| {})?;
    if dataset.lost > 0 {
        // A replica without these keys would report its link as up and could be promoted.
        return Err(LoadFailure::DamagedKeys(dataset.lost));
    }
    // The link determines where the snapshot ends, so read any bytes that the loader left.
    io::copy(&mut rest, &mut io::sink())?;
    Ok(dataset)
}
