//! The connection to one replica.

use super::aof_cursor::Availability;
use super::fanout::Target;
use super::pace::Pace;
use super::source::Source;
use crate::disk_backlog::DiskBacklog;
use base::{Millis, Offset};
use conf::ClassLimit;
use engine::Node;
use engine::connections::client::ClientInfo;
use oplog::{Log, ReadError};
use psync::FrameEncoder;
use resp::request::{Arguments, Limits, Parser, Progress};
use std::io;
use std::sync::Arc;
use transport::{Link, Read, Socket};

/// Maximum bytes per read from the log.
const FILL_BYTES: usize = 256 << 10;
/// The log is read again when fewer than this many bytes remain unsent.
const LOW_BYTES: usize = 64 << 10;
/// A replica with more lag than this is not keeping up, and replies do not wait for it.
const KEEPS_UP_BYTES: u64 = 1 << 20;
/// How often a thread that has written to the log refills and sends the output buffer itself.
pub(super) const INLINE_ROUNDS_MAX: usize = 4;
/// Maximum bytes that such a thread sends itself.
pub(super) const INLINE_BYTES_MAX: u64 = (INLINE_ROUNDS_MAX * FILL_BYTES) as u64;
/// The same limit for a stream that is compressed, or may have to be read from a file.
const INLINE_COSTLY_BYTES_MAX: u64 = 16 << 10;
/// Maximum bytes per read from a replica.
const READ_BYTES: usize = 16 << 10;
/// Maximum size of an incomplete request, in bytes. Replicas send only short requests.
const INPUT_BYTES_MAX: usize = 64 << 10;

/// A connected replica.
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(super) struct ReplicaLink {
    pub(super) info: Arc<ClientInfo>,
    pub(super) ip: String,
    /// The replica can become the primary. Set when its stream starts.
    pub(super) is_promotable: bool,
    /// The replica is a voter or a learner of a lossless group, and so receives writes before their commit.
    is_member: bool,
    /// The offset up to which any other replica could be sent the log at the last refill.
    limit: Option<Offset>,
    /// Compresses the stream for another region.
    pub(super) frames: Option<FrameEncoder>,
    link: Link,
    parser: Parser,
    arguments: Arguments,
    input: Vec<u8>,
    /// The cursor at the replica's snapshot point.
    pub(super) held: Option<Source>,
    /// The cursor of the replica's stream.
    pub(super) stream: Option<Source>,
    /// Set while another thread sends a snapshot. Only that thread writes to the socket.
    pub(super) snapshot_target: Option<Arc<Target>>,
    progress: u64,
    /// The connection is closed once its output has been sent.
    pub(super) closing: bool,
    soft_since: Option<Millis>,
    /// Tracks whether the replica is still reading the stream.
    pub(super) pace: Pace,
    /// The replicas thread is polling the socket for writability.
    is_watched: bool,
}

impl ReplicaLink {
    pub(super) fn new(
        node: &Node,
        info: Arc<ClientInfo>,
        socket: Socket,
        unread: Vec<u8>,
    ) -> ReplicaLink {
        socket.set_delays(node.settings().repl_disable_tcp_nodelay.get());
        info.mark_replica();
        let ip = info.address.rsplit_once(':').map_or("", |(ip, _)| ip);
        let ip = ip.trim_matches(['[', ']']).to_owned();
        ReplicaLink {
            info,
            ip,
            is_promotable: false,
            is_member: false,
            limit: None,
            frames: None,
            link: Link::new(socket),
            parser: Parser::new(),
            arguments: Arguments::new(),
            input: unread,
            held: None,
            stream: None,
            snapshot_target: None,
            progress: 0,
            closing: false,
            soft_since: None,
            pace: Pace::default(),
            is_watched: false,
        }
    }

    /// Records that the replica is a member of a lossless group.
    pub(super) fn mark_member(&mut self) {
        self.is_member = true;
        if let Some(target) = &self.snapshot_target {
            target.mark_member();
        }
    }

    /// Appends `bytes` to the output buffer.
    pub(super) fn queue(&mut self, bytes: &[u8]) {
        self.link.output().extend_from_slice(bytes);
    }

    /// Returns the number of unsent bytes in the output buffer.
    pub(super) fn unsent(&self) -> usize {
        self.link.unsent()
    }

    /// Returns the current or imminent memory usage of the output buffer, in bytes.
    pub(super) fn output_buffer_bytes(&self) -> usize {
        let least = if self.stream.is_some() { FILL_BYTES + LOW_BYTES } else { 0 };
        self.link.output_memory().max(least)
    }

    /// Shares the socket with the thread that sends the snapshot, and passes it the output that must be sent first.
    pub(super) fn lend(&mut self) -> Arc<Target> {
        let before = std::mem::take(self.link.output());
        let target = Arc::new(Target::new(self.info.id, Arc::clone(self.link.socket()), before));
        self.progress = 0;
        self.snapshot_target = Some(Arc::clone(&target));
        target
    }

    /// Returns whether the snapshot has advanced since the last call, or is stalled for a reason other than this
    /// replica.
    pub(super) fn has_progressed(&mut self) -> bool {
        let Some(target) = &self.snapshot_target else { return false };
        let sent = target.sent();
        let further = sent != self.progress;
        self.progress = sent;
        further || !target.is_behind()
    }

    /// Refills the output buffer from the log.
    pub(super) fn fill(&mut self, node: &Node) -> Result<(), ReadError> {
        self.limit = if self.is_member { None } else { node.export_limit() };
        if self.snapshot_target.is_some() || self.closing || self.unsent() >= LOW_BYTES {
            return Ok(());
        }
        let Some(stream) = &mut self.stream else { return Ok(()) };
        if stream.availability() == Availability::Missing {
            // A rewrite has started another file. The replica reconnects from its new offset.
            self.closing = true;
            return Ok(());
        }
        let allowed =
            self.limit.map_or(u64::MAX, |limit| limit.0.saturating_sub(stream.position().0));
        let max = usize::try_from(allowed).unwrap_or(usize::MAX).min(FILL_BYTES);
        if max == 0 {
            return Ok(());
        }
        let out = self.link.output();
        if let Some(frames) = &mut self.frames {
            let mut bytes = Vec::new();
            stream.read(max, &mut bytes)?;
            frames.encode(&bytes, out);
            return Ok(());
        }
        out.reserve_exact(FILL_BYTES + LOW_BYTES - out.len());
        stream.read(max, out).map(drop)
    }

    /// Writes as much as the socket accepts. Returns the number of bytes written.
    pub(super) fn write(&mut self) -> io::Result<u64> {
        if self.snapshot_target.is_some() {
            return Ok(0);
        }
        let count = self.link.flush()? as u64;
        self.info.record_sent(count);
        Ok(count)
    }

    /// Returns the number of stream bytes not yet sent to the replica.
    pub(super) fn unsent_bytes(&self) -> u64 {
        self.stream.as_ref().map_or(0, Source::lag) + self.unsent() as u64
    }

    /// Returns whether an event loop can send the rest of the stream itself.
    pub(super) fn is_quick_to_send(&self) -> bool {
        let is_plain = self.frames.is_none() && matches!(self.stream, Some(Source::Log(_)));
        self.unsent_bytes() <= if is_plain { INLINE_BYTES_MAX } else { INLINE_COSTLY_BYTES_MAX }
    }

    /// Returns the number of bytes retained for this replica in the log and in the output buffer.
    pub(super) fn behind(&self) -> u64 {
        self.source().map_or(0, Source::held_bytes) + self.unsent() as u64
    }

    /// Returns the cursor at which the stream continues or will start.
    fn source(&self) -> Option<&Source> {
        self.stream.as_ref().or(self.held.as_ref())
    }

    /// Returns the next offset to send.
    pub(super) fn position(&self) -> Option<Offset> {
        self.source().map(Source::position)
    }

    /// Returns whether the replica is served from the disk backlog.
    pub(super) fn is_on_disk(&self) -> bool {
        matches!(self.source(), Some(Source::Disk { .. }))
    }

    /// Switches the replica to the disk backlog. Returns false if that does not contain its offset.
    pub(super) fn leave_memory(&mut self, log: &Arc<Log>, disk: &Arc<DiskBacklog>) -> bool {
        let source = self.stream.as_mut().or(self.held.as_mut());
        source.is_some_and(|source| source.leave_memory(log, disk))
    }

    /// Returns whether the disk backlog has discarded data that the replica needs.
    pub(super) fn is_lost(&self) -> bool {
        self.source().is_some_and(Source::is_lost)
    }

    /// Returns whether the memory retained for the replica exceeds its output limits.
    pub(super) fn exceeds(&mut self, now: Millis, hard: u64, limits: &ClassLimit) -> bool {
        let behind = self.behind();
        self.info.report_output(usize::try_from(behind).unwrap_or(usize::MAX), 0);
        if behind > hard {
            return true;
        }
        if limits.soft_bytes == 0 || behind <= limits.soft_bytes {
            self.soft_since = None;
            return false;
        }
        let since = *self.soft_since.get_or_insert(now);
        now.since(since).0 > limits.soft_seconds * 1000
    }

    /// Returns the offset up to which the log has been written to the socket, if the replica is promotable and is
    /// keeping up: its output buffer is empty and its lag is small.
    pub(super) fn handed(&self) -> Option<Offset> {
        // Only a replica that can take over saves a write from the loss of this process. One with a limit receives
        // writes only after their commit, so replies must not wait for it.
        let counts = self.is_promotable && self.limit.is_none() && self.wants_log();
        let stream = self.stream.as_ref().filter(|_| counts)?;
        (stream.lag() <= KEEPS_UP_BYTES).then(|| stream.position())
    }

    /// Returns whether the replica is waiting for new log data.
    pub(super) fn wants_log(&self) -> bool {
        self.stream.is_some()
            && self.snapshot_target.is_none()
            && !self.closing
            && self.unsent() == 0
    }

    /// Returns whether the replica is ready for more data and has not reached offset `seen`.
    pub(super) fn is_ready_for(&self, seen: Offset) -> bool {
        // Uncommitted data, and data that is still being read from the AOF, cannot be sent yet. Counting it would make
        // the callers spin.
        let seen = self.limit.map_or(seen, |limit| limit.min(seen));
        self.wants_log()
            && self.stream.as_ref().is_some_and(|stream| {
                stream.position() < seen && stream.availability() != Availability::Pending
            })
    }

    fn awaits_writable(&self) -> bool {
        self.snapshot_target.is_none() && self.unsent() > 0
    }

    /// Returns whether the replicas thread must start polling the socket for writability.
    pub(super) fn needs_watch(&self) -> bool {
        self.awaits_writable() && !self.is_watched
    }

    /// Returns the socket and whether to poll it for writability. It counts as polled until the next call.
    pub(super) fn watch(&mut self) -> (Arc<Socket>, bool) {
        self.is_watched = self.awaits_writable();
        (Arc::clone(self.link.socket()), self.is_watched)
    }

    /// Reads the available input, and passes each complete request to `take`.
    pub(super) fn read(&mut self, now: Millis, mut take: impl FnMut(&[&[u8]])) -> io::Result<()> {
        match self.link.read(&mut self.input, READ_BYTES)? {
            Read::Some(count) => {
                self.info.record_received(count, now);
            }
            Read::Nothing => {}
            Read::End => return Err(io::ErrorKind::UnexpectedEof.into()),
        }
        let mut at = 0;
        loop {
            let front = self.input.get(at..).unwrap_or_default();
            match self.parser.parse(front, &Limits::default(), &mut self.arguments) {
                Ok(Progress::Complete { consumed }) => {
                    take(&self.arguments.iter(front).collect::<Vec<_>>());
                    at += consumed;
                }
                Ok(Progress::Empty { consumed }) => at += consumed,
                Ok(Progress::Incomplete { .. }) => break,
                Err(error) => return Err(io::Error::other(error)),
            }
        }
        self.input.drain(..at);
        if self.input.len() > INPUT_BYTES_MAX {
            return Err(io::Error::other("a replica's request exceeds the maximum size"));
        }
        Ok(())
    }

    /// Shuts the connection down for the snapshot thread, if that is using it.
    pub(super) fn end(&self) {
        if let Some(target) = &self.snapshot_target {
            target.abort();
            self.link.socket().end();
        }
    }
}
