//! A cursor in the part of the stream that only the AOF still has.
//!
//! A `repl-aof` thread searches the incremental files for the replica's position, and then reads a little ahead of the
//! replica. It exits at the end of the files, or when the cursor is dropped.

use base::thread::{self, OnPanic};
use base::{Offset, RunId};
use engine::Node;
use oplog::{Log, ReadError, Reader};
use persist::append_only::{self, StreamReader};
use std::error::Error;
use std::mem;
use std::sync::mpsc::{Receiver, TryRecvError, sync_channel};
use std::sync::{Arc, Weak};

/// The minimum size of a chunk other than the last, in bytes.
const CHUNK_BYTES: usize = 128 << 10;

/// Whether the bytes at a cursor can be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Availability {
    Ready,
    /// The thread is still reading.
    Pending,
    /// The files do not have them.
    Missing,
}

pub(super) struct AofCursor {
    log: Arc<Log>,
    /// The generation of the log that the files contain.
    generation: u64,
    at: Offset,
    chunks: Receiver<Vec<u8>>,
    chunk: Vec<u8>,
    /// The bytes of `chunk` that have been read.
    consumed: usize,
    /// The result of the last poll.
    availability: Availability,
    /// The thread searches only while this exists.
    _token: Arc<()>,
}

impl AofCursor {
    /// Starts searching for the offset `from`, which must belong to the history `replid` if that is given. `wake` is called
    /// when the availability may have changed. Returns `None` if there is no current AOF, or no thread.
    pub(super) fn open(
        node: &Node,
        replid: Option<RunId>,
        from: Offset,
        wake: impl Fn() + Send + 'static,
    ) -> Option<AofCursor> {
        let log = Arc::clone(node.role().log());
        // A full sync replaces the log under this lock. The files then have the old history until they are rewritten.
        let state = node.role().replication().state();
        let generation = log.generation();
        drop(state);
        node.persistence().append_only().durable()?;
        let directory = append_only::directory(node.settings(), node.persistence().disk());
        let (sender, chunks) = sync_channel(1);
        let token = Arc::new(());
        let search = Search { replid, next: from, token: Arc::downgrade(&token) };
        let body = move || {
            let send = |chunk| sender.send(chunk).inspect(|()| wake()).is_ok();
            let reader = StreamReader::open(&directory).map_err(Box::from);
            if let Err(error) = reader.and_then(|reader| search.run(reader, send)) {
                let path = directory.path().display();
                tracing::warn!(
                    "Cannot read the AOF in {path} for a partial resync: {error}. BGREWRITEAOF replaces a damaged file"
                );
            }
            // The channel closes before the wake-up, so that the woken thread finds the end instead of an empty
            // channel.
            drop(sender);
            wake();
        };
        thread::spawn("repl-aof", OnPanic::ExitThread, body).ok()?;
        let chunk = Vec::new();
        let availability = Availability::Pending;
        Some(AofCursor {
            log,
            generation,
            at: from,
            chunks,
            chunk,
            consumed: 0,
            availability,
            _token: token,
        })
    }

    pub(super) fn position(&self) -> Offset {
        self.at
    }

    pub(super) fn lag(&self) -> u64 {
        self.log.end() - self.at
    }

    /// Returns the result of the last poll.
    pub(super) fn availability(&self) -> Availability {
        self.availability
    }

    /// Takes the next chunk from the thread, if one is needed.
    pub(super) fn poll(&mut self) -> Availability {
        if self.log.generation() != self.generation {
            self.availability = Availability::Missing;
        } else if self.consumed == self.chunk.len() {
            self.availability = match self.chunks.try_recv() {
                Ok(chunk) => {
                    (self.chunk, self.consumed) = (chunk, 0);
                    Availability::Ready
                }
                Err(TryRecvError::Empty) => Availability::Pending,
                Err(TryRecvError::Disconnected) => Availability::Missing,
            };
        }
        self.availability
    }

    /// Returns a reader of the log at the same offset, once the log has that.
    pub(super) fn in_log(&self) -> Result<Option<Reader>, ReadError> {
        // The generation is checked after the reader exists. In the other order, a full sync in between could yield a
        // reader of the new history.
        let reader = self.log.reader(self.at).ok();
        if self.log.generation() == self.generation {
            Ok(reader)
        } else {
            Err(ReadError::HistoryReplaced)
        }
    }

    /// Appends at most `max` available bytes to `out`, and returns their number.
    pub(super) fn read(&mut self, max: usize, out: &mut Vec<u8>) -> usize {
        if self.poll() != Availability::Ready {
            return 0;
        }
        let count = max.min(self.chunk.len() - self.consumed);
        out.extend_from_slice(&self.chunk[self.consumed..][..count]);
        (self.consumed, self.at) = (self.consumed + count, self.at + count as u64);
        count
    }
}

/// The state of the thread.
struct Search {
    /// The replica's history, until the files have confirmed that it is part of this node's.
    replid: Option<RunId>,
    /// The offset of the next byte to send.
    next: Offset,
    token: Weak<()>,
}

impl Search {
    /// Passes chunks of the stream to `send` until that returns false, or the files have no next byte.
    fn run(
        mut self,
        mut reader: StreamReader,
        send: impl Fn(Vec<u8>) -> bool,
    ) -> Result<(), Box<dyn Error>> {
        let mut chunk = Vec::new();
        while self.token.strong_count() > 0
            && let Some(range) = reader.next_range()?.filter(|range| range.start <= self.next)
        {
            let Some(rest) = range.bytes.get(usize::try_from(self.next - range.start)?..) else {
                continue;
            };
            // The replica's history is confirmed by a range of that history that reaches its offset, even if it ends
            // there.
            self.replid.take_if(|replid| *replid == range.replid);
            if self.replid.is_some() && !rest.is_empty() {
                // The replica has written another history up to this offset.
                return Ok(());
            }
            chunk.extend_from_slice(rest);
            self.next = self.next + rest.len() as u64;
            if chunk.len() >= CHUNK_BYTES && !send(mem::take(&mut chunk)) {
                return Ok(());
            }
        }
        if !chunk.is_empty() {
            send(chunk);
        }
        Ok(())
    }
}
