//! A client connection: its socket, its unexecuted input and its pending output.

use crate::forwarding::{Client, ClientState};
use crate::output_queue::{Chunk, OutputQueue};
use crate::pool::{KEPT_BYTES_MAX, Pool};
use base::{Millis, Offset};
use conf::{ClassLimit, Settings};
use engine::args::{OwnedRequest, Request};
use engine::budget::Uncounted;
use engine::connections::client::line::REPLY_BUFFER_BYTES;
use engine::connections::client::registry::Clients;
use engine::connections::session::Queue;
use engine::connections::slow_commands::SlowRun;
use engine::large_values::{SHARED_BYTES_MIN, SharedBytes};
use engine::memory::buffers::{SMALL_BUFFER_BYTES, UNCHECKED_INPUT_BYTES};
use engine::memory::demand::Demand;
use engine::role::barrier::Hold;
use engine::{CommandEntry, Node, Session};
use resp::request::{LINE_BYTES_MAX, Parser};
use resp::skipper::Skipper;
use socket2::SockRef;
use std::io::{self, IoSlice};
use std::num::NonZeroU64;
use std::sync::Arc;
use transport::{Read, Socket};

/// The number of bytes read from one socket per iteration, unless a large argument is arriving.
pub(crate) const READ_BYTES: usize = UNCHECKED_INPUT_BYTES;
/// The maximum size of one read while a large argument is arriving.
const READ_BYTES_MAX: usize = SMALL_BUFFER_BYTES;
/// The minimum length of an argument for which buffer space is reserved exactly.
pub(crate) const LARGE_BYTES: usize = SHARED_BYTES_MIN;
/// The space reserved after a large argument, for options such as an expiry.
const OPTIONS_BYTES: usize = 128;
/// The free capacity below which the buffer grows for a large argument. Growing may move the data, so it should be
/// rare.
const LARGE_SPARE_BYTES: usize = 128 << 10;
/// The increment by which the reply list grows in Redis.
const REPLY_BLOCK_BYTES: usize = 20 << 10;
/// An unauthenticated client is closed if it has more unread reply bytes than this.
const UNAUTHENTICATED_OUTPUT_BYTES: usize = 64 << 10;
/// Below this size, output limits are checked only when the socket is full.
const OUTPUT_CHECK_BYTES: usize = 16 << 10;
/// An input buffer larger than this shrinks to its recent peak usage.
const GROWN_BYTES: usize = 32 << 10;
/// The idle time in milliseconds after which a connection's buffers are released.
const IDLE_MS: u64 = 2_000;
/// A connection with more output than this executes no further requests until the write phase of the iteration.
pub(crate) const ITERATION_OUTPUT_BYTES: usize = 1 << 20;
/// The approximate number of bytes written to one socket per iteration.
const WRITE_BYTES_MAX: usize = 1 << 20;
/// The maximum number of chunks per write.
const PARTS_MAX: usize = 32;
/// A connection is not read while it has more unexecuted input than this.
const HELD_INPUT_BYTES: usize = 1 << 20;
/// The same near the limit of the process. It exceeds the longest line, which is incomplete although no request has begun.
pub(crate) const TIGHT_INPUT_BYTES: usize = LINE_BYTES_MAX + READ_BYTES;
/// The spare capacity with which no read moves the input buffer, even with TLS.
const READ_SPARE_BYTES: usize = 160 << 10;

/// The reason why a connection is suspended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Suspension {
    /// The connection is not suspended.
    None,
    /// A shard was unavailable, or clients are paused. The request is retried in each iteration.
    Parked,
    /// The reply is deferred.
    Blocked,
    /// Another thread or node executes its command. Redis executes these commands synchronously, so the end of input
    /// cancels neither the command nor the requests after it.
    Executing,
    /// The next request waits for the replies to the forwarded requests before it.
    Forwarding,
    /// The connection has reached its output limit for this iteration. It resumes after the next write, even a partial
    /// one.
    Writing,
    /// Memory is short or the client is a forwarder, and it must read its replies first. Its input is still received, because
    /// it may not read before it has sent all requests.
    Unread,
    /// The next request waits until the process has memory for it.
    Memory,
    /// The request that is arriving does not fit into the process, and is dropped.
    Skipping,
}

/// A request that has been deferred because the process had no memory for it.
#[derive(Debug)]
pub(crate) struct DeferredRequest {
    pub(crate) demand: Demand,
    pub(crate) command: Option<&'static CommandEntry>,
    /// The length of the request in the input.
    pub(crate) len: usize,
    /// The number of commands that the client had run or queued before.
    pub(crate) number: u64,
}

/// A client connection.
#[allow(clippy::struct_excessive_bools, reason = "independent flags, not a state machine")]
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) socket: Socket,
    pub(crate) session: Session,
    pub(crate) parser: Parser,
    /// The input buffer. The bytes before `consumed` have been executed.
    pub(crate) input: Vec<u8>,
    /// The end of the executed requests in `input`.
    pub(crate) consumed: usize,
    /// The end of the parsed requests in `input`.
    pub(crate) parsed: usize,
    /// Output that the socket has not accepted yet. It precedes `output`.
    pub(crate) queue: OutputQueue,
    /// The output buffer. The bytes before `sent` have been written.
    pub(crate) output: Vec<u8>,
    pub(crate) sent: usize,
    /// Bytes passed to the driver or the TLS layer that are not yet known to have reached the socket.
    pub(crate) in_flight: usize,
    /// Whether `in_flight` is a value of the keyspace or a shared message.
    pub(crate) is_in_flight_shared: bool,
    /// Exempts the unread replies from `maxmemory`.
    pub(crate) uncounted: Option<Uncounted>,
    pub(crate) hold: Suspension,
    /// The last command that could have been slow, if it was.
    pub(crate) slow_run: Option<Box<SlowRun>>,
    /// Whether parsing is suspended until the parsed requests have executed (AUTH, HELLO, RESET).
    pub(crate) parse_held: bool,
    /// Whether the connection exceeds `maxclients`, and may send only the handshake of a voter.
    pub(crate) is_on_probation: bool,
    /// Whether the connection is closed once its output has been sent.
    pub(crate) closing: bool,
    /// Whether the connection is closed at the end of the iteration.
    pub(crate) dead: bool,
    /// Whether the peer has reached end of input while requests or replies are still pending. The socket is no longer
    /// read.
    pub(crate) ended: bool,
    /// A protocol error, which is sent after the replies to the preceding requests.
    pub(crate) fault: Option<Vec<u8>>,
    /// Whether the driver reports input and writability, respectively.
    pub(crate) interest: (bool, bool),
    /// The time at which a blocked connection is rechecked even without an event.
    pub(crate) recheck_at: Option<Millis>,
    /// Whether the connection is in this iteration's parse list.
    pub(crate) queued: bool,
    /// Whether the connection is in this iteration's write list.
    pub(crate) dirty: bool,
    /// Whether the connection executes no requests until its replies have passed the reply barrier.
    pub(crate) is_stalled: bool,
    /// The offset of the last write whose reply passed the reply barrier.
    pub(crate) passed: Offset,
    /// The conditions for which the reply barrier holds the pending replies.
    pub(crate) held: Option<Hold>,
    /// Present once the connection has forwarded a request, and for a client of the endpoint.
    pub(crate) forwarding: Option<Box<ClientState>>,
    /// The time since which the replies have been waiting for an AOF that cannot be written.
    pub(crate) held_since: Option<Millis>,
    /// The time since which the output has exceeded the soft limit.
    pub(crate) soft_since: Option<Millis>,
    /// Whether a request arrived in fragments. If so, the input buffer is retained until the connection is idle.
    pub(crate) keeps_input: bool,
    /// The process was near its limit at the last read of much input.
    pub(crate) is_process_tight: bool,
    /// Whether the driver was told to leave the input in the socket, because large arguments are arriving.
    pub(crate) reads_directly: bool,
    /// The memory that the input buffer needs before the socket is read again.
    pub(crate) input_demand: Option<Box<Demand>>,
    /// The request of [`Suspension::Memory`], which is retained in case that it is deferred again.
    pub(crate) deferred: Option<Box<DeferredRequest>>,
    /// The progress of [`Suspension::Skipping`].
    pub(crate) skipper: Option<Box<Skipper>>,
    /// The limit on the unsent bytes in the socket.
    socket_bytes_max: Option<u32>,
    /// Whether the driver of a stalled thread may refer to the socket, so that closing it would not disconnect the peer.
    pub(crate) needs_shutdown: bool,
    /// The number of the stall during which a replaced driver holds `in_flight`. Nothing is sent until that has ended.
    pub(crate) stalled_send: Option<NonZeroU64>,
    /// The peak length of the input buffer since the last housekeeping.
    input_peak: usize,
}

impl Connection {
    pub(crate) fn new(socket: Socket, session: Session) -> Connection {
        Connection {
            socket,
            session,
            parser: Parser::new(),
            input: Vec::new(),
            consumed: 0,
            parsed: 0,
            queue: OutputQueue::default(),
            output: Vec::new(),
            sent: 0,
            in_flight: 0,
            is_in_flight_shared: false,
            uncounted: None,
            hold: Suspension::None,
            slow_run: None,
            parse_held: false,
            is_on_probation: false,
            closing: false,
            dead: false,
            ended: false,
            fault: None,
            interest: (true, false),
            recheck_at: None,
            queued: false,
            dirty: false,
            is_stalled: false,
            passed: Offset(0),
            held: None,
            forwarding: None,
            held_since: None,
            soft_since: None,
            keeps_input: false,
            is_process_tight: false,
            reads_directly: false,
            input_demand: None,
            deferred: None,
            skipper: None,
            socket_bytes_max: None,
            needs_shutdown: false,
            stalled_send: None,
            input_peak: 0,
        }
    }

    /// Returns the connection, which is in `slot`, as a client that forwards.
    #[inline]
    pub(crate) fn client(&mut self, slot: usize) -> Option<Client<'_>> {
        Some(Client { slot, state: self.forwarding.as_deref_mut()?, session: &self.session })
    }

    /// Returns whether pipelined requests are in progress on other nodes.
    #[inline]
    pub(crate) fn is_pipelining(&self) -> bool {
        self.forwarding.as_ref().is_some_and(|state| state.is_pipelining())
    }

    /// Returns the buffer for the next reply or push. It is not the output buffer while earlier replies are missing.
    #[inline]
    pub(crate) fn next_output(&mut self) -> &mut Vec<u8> {
        match self.forwarding.as_deref_mut().filter(|state| state.holds_output()) {
            Some(state) => state.held_output(),
            None => &mut self.output,
        }
    }

    /// Reads the available input, up to a limit.
    pub(crate) fn read(&mut self, pool: &mut Pool) -> Read {
        self.reserve_input(pool, READ_BYTES / 2);
        self.socket.read(&mut self.input).unwrap_or(Read::End)
    }

    /// Appends bytes that the driver has already read.
    pub(crate) fn append_input(&mut self, bytes: &[u8], pool: &mut Pool) -> Read {
        self.reserve_input(pool, bytes.len());
        self.input.extend_from_slice(bytes);
        Read::Some(bytes.len())
    }

    /// Reserves space for `least` more bytes, or for the large argument that is arriving.
    fn reserve_input(&mut self, pool: &mut Pool, least: usize) {
        if self.input.capacity() == 0 {
            self.input = pool.take(READ_BYTES);
        } else if self.consumed > 0 && self.consumed == self.input.len() {
            self.discard_consumed();
        }
        let spare = self.input.capacity() - self.input.len();
        let missing_bytes =
            self.missing_bytes().map(|bytes| bytes.min(self.input.len().max(READ_BYTES_MAX)));
        if spare < missing_bytes.map_or(least, |bytes| bytes.min(LARGE_SPARE_BYTES)) {
            self.discard_consumed();
            match missing_bytes {
                Some(bytes) => self.input.reserve_exact(bytes + OPTIONS_BYTES),
                None if self.input.capacity() - self.input.len() >= READ_SPARE_BYTES => {}
                None => self.input.reserve(self.input.len().clamp(READ_BYTES, READ_BYTES_MAX)),
            }
        }
    }

    /// Returns the number of bytes missing from the large argument that is arriving, including its line terminator.
    fn missing_bytes(&self) -> Option<usize> {
        let (at, length) = self.parser.awaited().filter(|&(_, length)| length >= LARGE_BYTES)?;
        let end = self.parsed.saturating_add(at).saturating_add(length).saturating_add(2);
        Some(end.saturating_sub(self.input.len()).max(1))
    }

    /// Returns whether at least `bytes` of one argument have yet to arrive.
    #[inline]
    pub(crate) fn awaits_argument(&self, bytes: usize) -> bool {
        self.missing_bytes().is_some_and(|missing| missing >= bytes)
    }

    /// Returns the capacity that a large argument or input buffer needs before the next read, if it must grow.
    pub(crate) fn needed_capacity(&self) -> Option<usize> {
        let len = self.input.len() - self.consumed;
        // It does no harm if the last read moves a small buffer.
        if let Some(end) = self.missing_bytes().map(|bytes| len + bytes)
            && end + OPTIONS_BYTES <= SMALL_BUFFER_BYTES
        {
            return (self.input.capacity() < end).then_some(end + OPTIONS_BYTES);
        }
        let bytes = self.missing_bytes().unwrap_or(0) + READ_SPARE_BYTES;
        if self.input.capacity() - len >= bytes {
            return None;
        }
        Some(len + (bytes + READ_BYTES).max(len / 4))
    }

    /// Replaces the buffers of a connection that has to wait by ones without spare capacity. Offsets stay valid.
    pub(crate) fn compact(&mut self, pool: &mut Pool) {
        if self.input.capacity() == READ_BYTES && self.input.len() <= READ_BYTES / 4 {
            let exact = self.input.clone();
            pool.give(&mut self.input);
            self.input = exact;
        }
        if self.output.is_empty() {
            pool.give(&mut self.output);
        }
    }

    /// Limits the unsent bytes that the socket accepts, or restores the default of the kernel.
    pub(crate) fn limit_socket(&mut self, bytes_max: Option<u32>) {
        if std::mem::replace(&mut self.socket_bytes_max, bytes_max) != bytes_max {
            // A Unix socket rejects the option, and has a small buffer.
            let _ = SockRef::from(&self.socket).set_tcp_notsent_lowat(bytes_max.unwrap_or(0));
        }
    }

    /// Makes closing the socket free its buffer. Otherwise the kernel retains that while the peer does not read.
    pub(crate) fn reset_on_close(&self) {
        // After a failure, the memory is only freed later.
        let _ = SockRef::from(&self.socket).set_linger(Some(std::time::Duration::ZERO));
    }

    /// Returns whether a large argument or request is arriving, or has arrived since the last housekeeping.
    pub(crate) fn has_large_input(&self) -> bool {
        self.missing_bytes().is_some()
            // Much unparsed input counts only where throttling does not limit it.
            || self.input.len() - self.parsed > HELD_INPUT_BYTES
                && (self.hold == Suspension::Unread || !self.parser.is_between_requests())
            // A client that sends one large request after another stays with direct reads in between.
            || self.reads_directly && self.input_peak >= LARGE_BYTES
    }

    /// Takes the input buffer if the next request, which ends at `end`, is the last one parsed.
    /// [`Connection::restore_input`] must follow the request.
    pub(crate) fn lend_input(&mut self, end: usize) -> Option<Arc<Vec<u8>>> {
        // Later requests of the batch refer to the buffer by offset, so it must not be replaced before they have run.
        if end != self.parsed {
            return None;
        }
        self.input.shrink_to(self.input.len() + OPTIONS_BYTES);
        Some(Arc::new(std::mem::take(&mut self.input)))
    }

    /// Takes the input buffer back. If a value has taken it over, allocates another one for the next such request,
    /// unless memory is short.
    #[cold]
    pub(crate) fn restore_input(&mut self, node: &Node, lent: Arc<Vec<u8>>) {
        self.input_peak = self.input_peak.max(lent.len());
        self.input = Arc::try_unwrap(lent).unwrap_or_else(|taken| {
            let clients = node.connections().clients().count();
            let is_ample = node.has_ample_input_room(taken.capacity(), clients);
            let mut input = Vec::with_capacity(if is_ample { taken.capacity() } else { 0 });
            input.extend_from_slice(taken.get(self.consumed..).unwrap_or_default());
            self.parsed -= std::mem::take(&mut self.consumed);
            input
        });
    }

    /// Completes the bulk string whose header ends the output.
    #[cold]
    pub(crate) fn append_shared(&mut self, contents: SharedBytes) {
        self.append_chunk(Chunk::Shared(contents, 0));
        self.output.extend_from_slice(b"\r\n");
    }

    /// Appends `chunk` to the output without a copy.
    pub(crate) fn append_chunk(&mut self, chunk: Chunk) {
        self.queue_output();
        if self.sent < self.output.len() {
            self.queue.push(Chunk::Owned(self.output[self.sent..].to_vec()));
        }
        self.queue.push(chunk);
        self.output.clear();
        self.sent = 0;
    }

    /// Appends a reply that another thread has written. A large one is not copied.
    pub(crate) fn append_reply(&mut self, mut reply: Vec<u8>) {
        if reply.len() > ITERATION_OUTPUT_BYTES && self.forwarding.is_none() {
            reply.shrink_to_fit();
            self.append_chunk(Chunk::Owned(reply));
        } else {
            self.next_output().extend_from_slice(&reply);
        }
    }

    /// Moves the unexecuted input to the front of the buffer.
    pub(crate) fn discard_consumed(&mut self) {
        if self.consumed > 0 {
            self.input.drain(..self.consumed);
            self.parsed -= self.consumed;
            self.consumed = 0;
        }
    }

    /// Returns whether the connection must execute no more requests, because it is closing or another thread has
    /// requested that.
    pub(crate) fn ends(&self) -> bool {
        self.closing || self.dead || self.session.info.is_closing()
    }

    /// Discards the parser state of unexecuted requests, so that they are parsed again.
    pub(crate) fn rewind(&mut self) {
        self.parsed = self.consumed;
        self.parser.reset();
        self.parse_held = false;
        self.fault = None;
    }

    /// Called when the reply barrier releases the replies. Returns true if the connection must be parsed again: either
    /// it was stalled and has more input, or its input has ended and it closes after the remaining requests.
    pub(crate) fn resume_after_barrier(&mut self) -> bool {
        let was_stalled = std::mem::take(&mut self.is_stalled);
        let has_more = was_stalled && self.parsed < self.input.len();
        (has_more || self.ended) && self.hold == Suspension::None && !self.queued && !self.closing
    }

    /// Puts a request that was consumed but has not run back in front of the remaining input.
    pub(crate) fn unread(&mut self, request: Request<'_>) {
        let mut bytes = Vec::new();
        resp::command_into(&mut bytes, &request.arguments());
        self.input.splice(..self.consumed, bytes);
        self.consumed = 0;
        self.rewind();
    }

    /// Skips an empty request that starts at `start`. Returns true if all preceding requests have executed.
    pub(crate) fn skip_empty(&mut self, start: usize) -> bool {
        let is_first = start == self.consumed;
        if is_first {
            self.consumed = self.parsed;
        }
        is_first
    }

    /// Returns whether reading is suspended because too much input is waiting to be executed, or more does not fit.
    pub(crate) fn is_input_throttled(&self) -> bool {
        let len = self.input.len() - self.consumed;
        // Reading continues in the middle of a request, which could otherwise never complete. It also continues for a
        // blocked client, whose disconnect must be noticed, and for one with unread replies, which may read only after
        // it has sent its entire pipeline.
        self.input_demand.is_some()
            || len > TIGHT_INPUT_BYTES
                && (len > HELD_INPUT_BYTES || self.is_process_tight)
                && !matches!(self.hold, Suspension::Blocked | Suspension::Unread)
                && self.parser.is_between_requests()
    }

    /// Writes pending output, up to the limit per iteration. An error is fatal for the connection.
    pub(crate) fn write(&mut self) -> io::Result<usize> {
        if self.queue.len() + self.sent + self.in_flight > 0 || self.socket.is_encrypted() {
            return self.write_remaining(0);
        }
        // Most replies are short, and the socket accepts them in one write.
        let count = self.socket.write(&self.output)?;
        if count < self.output.len() {
            self.sent = count;
            return self.write_remaining(count);
        }
        self.output.clear();
        Ok(count)
    }

    /// Writes the remaining output chunk by chunk. `total` bytes have already been written in this iteration.
    fn write_remaining(&mut self, mut total: usize) -> io::Result<usize> {
        while total < WRITE_BYTES_MAX {
            if self.unsent() == 0 {
                break;
            }
            let parts = self.queue.parts().chain([&self.output[self.sent..]]);
            let parts: Vec<_> = parts.take(PARTS_MAX).map(IoSlice::new).collect();
            let count = self.socket.write_parts(&parts)?;
            if count == 0 {
                break;
            }
            total += count;
            let queued = count.min(self.queue.len());
            self.queue.advance(queued);
            self.sent += count - queued;
        }
        if self.socket.is_encrypted() {
            self.in_flight = self.socket.pending_tls_bytes();
        }
        if self.sent == self.output.len() {
            self.output.clear();
            self.sent = 0;
        } else {
            self.discard_sent();
        }
        Ok(total)
    }

    /// If a switchover closes the connection after the pending reply, makes the kernel send that reply in one segment
    /// with the FIN. A connection pool then finds the connection closed before it sends the next request, and reconnects
    /// without an error. Returns whether it did; [`Socket::end`] must follow the write.
    pub(crate) fn cork_last_reply(&self) -> bool {
        self.closing
            && self.session.info.is_leaving()
            && rustix::net::sockopt::set_tcp_cork(&self.socket, true).is_ok()
    }

    /// Removes and returns the next chunk of output.
    pub(crate) fn take_output(&mut self) -> Chunk {
        self.queue.pop().unwrap_or_else(|| {
            if self.sent > 0 {
                self.output.drain(..std::mem::take(&mut self.sent));
            }
            // Only the length of output in flight is exempt from `maxmemory`.
            if self.output.capacity() > KEPT_BYTES_MAX {
                self.output.shrink_to_fit();
            }
            Chunk::Owned(std::mem::take(&mut self.output))
        })
    }

    /// Moves the remaining output to the output queue when the socket is full.
    pub(crate) fn queue_output(&mut self) {
        self.queue.take(&mut self.output, &mut self.sent);
    }

    /// Discards all output that is not already in flight.
    pub(crate) fn drop_output(&mut self) {
        self.queue = OutputQueue::default();
        self.output = Vec::new();
        self.sent = 0;
    }

    /// Reclaims the space of sent bytes, because the buffer of a peer that always lags slightly never becomes empty.
    /// Moves at most as many bytes as were sent.
    fn discard_sent(&mut self) {
        if self.sent >= READ_BYTES && self.sent >= self.output.len() / 2 {
            self.output.drain(..self.sent);
            self.sent = 0;
        }
    }

    /// Returns the number of bytes waiting to be sent.
    pub(crate) fn unsent(&self) -> usize {
        self.output.len() - self.sent + self.queue.len() + self.in_flight
    }

    /// Returns empty buffers to the pool.
    pub(crate) fn rest(&mut self, pool: &mut Pool) {
        if self.consumed == self.input.len() && self.parser.is_between_requests() {
            self.input_peak = self.input_peak.max(self.input.len());
            if self.keeps_input {
                self.input.clear();
            } else {
                pool.give(&mut self.input);
            }
            self.consumed = 0;
            self.parsed = 0;
        }
        if self.output.is_empty() {
            pool.give(&mut self.output);
        }
    }

    /// Returns whether the output exceeds the hard limit of the client's class, or has exceeded the soft limit for too
    /// long at `now`.
    pub(crate) fn exceeds_output_limit(&mut self, settings: &Settings, now: Millis) -> bool {
        // As in Redis, the limits apply only to the reply list, which follows the fixed buffer and grows in blocks.
        let listed = self.unsent().saturating_sub(REPLY_BUFFER_BYTES);
        let unsent = listed.next_multiple_of(REPLY_BLOCK_BYTES) as u64;
        if unsent == 0 {
            self.soft_since = None;
            return false;
        }
        if !self.session.info.login.is_authenticated()
            && unsent > UNAUTHENTICATED_OUTPUT_BYTES as u64
        {
            return true;
        }
        let limits = settings.client_output_buffer_limit.get();
        let limit = self.session.info.output_limit(&limits);
        let ClassLimit { hard_bytes, soft_bytes, soft_seconds } = limit;
        if hard_bytes > 0 && unsent > hard_bytes {
            return true;
        }
        if soft_bytes == 0 || unsent <= soft_bytes {
            self.soft_since = None;
            return false;
        }
        let since = *self.soft_since.get_or_insert(now);
        now.since(since).0 > soft_seconds * 1000
    }

    /// Returns whether the output is large enough that it may exceed a limit.
    pub(crate) fn has_much_output(&self) -> bool {
        self.unsent() > OUTPUT_CHECK_BYTES
    }

    /// Returns whether the waiting requests are large enough to matter for the memory of the process.
    #[inline]
    pub(crate) fn has_much_input(&self) -> bool {
        self.input_bytes() > HELD_INPUT_BYTES
    }

    /// Returns the memory of the requests that have not run. The list of queued ones has spare capacity.
    #[inline]
    fn input_bytes(&self) -> usize {
        let queued_bytes =
            |queue: &Queue| queue.len_bytes + queue.requests.capacity() * size_of::<OwnedRequest>();
        self.input.capacity() + self.session.queue.as_deref().map_or(0, queued_bytes)
    }

    /// Returns whether [`Connection::exempt_unread`] may have something to update.
    #[inline]
    pub(crate) fn may_have_unread(&self) -> bool {
        self.has_much_output() || self.uncounted.is_some() || self.hold == Suspension::Unread
    }

    /// If `is_limited`, keeps keys from being evicted for the unread replies, a large input buffer and a large queued
    /// transaction. A value that the keyspace shares remains counted.
    pub(crate) fn exempt_unread(&mut self, node: &Node, is_limited: bool) {
        if !is_limited || !self.has_much_output() && !self.has_much_input() {
            self.uncounted = None;
            return;
        }
        let in_flight = if self.is_in_flight_shared { 0 } else { self.in_flight };
        let input = if self.has_much_input() { self.input_bytes() } else { 0 };
        // The allocator rounds a size up by at most a quarter.
        let bytes = (self.output.capacity() + self.queue.owned_bytes() + in_flight + input) / 4 * 5;
        let uncounted = self.uncounted.get_or_insert_with(|| Uncounted::new(node, bytes));
        uncounted.raise(bytes);
        // Until the next write, further replies can move the buffer into a larger one.
        if !self.dirty {
            uncounted.lower(bytes);
        }
    }

    /// Releases buffer capacity that was not needed recently. Called every 100 ms to 1 s.
    pub(crate) fn tidy(&mut self, pool: &mut Pool, now: Millis) {
        let is_idle = now.since(self.session.info.last_interaction()).0 > IDLE_MS;
        if let Some(state) = self.forwarding.as_mut().filter(|_| is_idle) {
            state.rest();
        }
        if self.input.is_empty() {
            self.deferred = None;
        }
        if self.input.capacity() == 0 {
            return;
        }
        let peak = std::mem::take(&mut self.input_peak).max(self.input.len());
        if is_idle && self.input.is_empty() {
            pool.give(&mut self.input);
            self.keeps_input = false;
        } else if is_idle {
            self.input.shrink_to_fit();
        } else if self.input.capacity() > GROWN_BYTES
            && self.missing_bytes().is_none()
            && self.input.len() - self.consumed <= HELD_INPUT_BYTES
        {
            self.input.shrink_to(peak.max(READ_BYTES));
        }
    }

    /// Returns the memory used by the connection, in bytes.
    pub(crate) fn memory(&self) -> usize {
        let output = self.output.capacity() + self.queue.memory() + self.in_flight;
        let forwarding = self.forwarding.as_ref().map_or(0, |state| state.memory());
        size_of::<Connection>()
            + self.input.capacity()
            + output
            + forwarding
            + self.session.held_bytes()
    }

    /// Publishes the buffer sizes for CLIENT LIST. A short reply that was passed to the driver counts as sent, even if
    /// its completion has not been reported yet.
    pub(crate) fn publish(&self, clients: &Clients) {
        let info = &self.session.info;
        if !self.dead {
            clients.set_memory(info, self.memory());
        }
        // In Redis, the query buffer contains only the large argument.
        let large = self.parser.awaited().filter(|&(_, length)| length >= LARGE_BYTES);
        let front = large.map_or(self.consumed, |(at, _)| self.parsed + at);
        let input_bytes = self.input.len().saturating_sub(front);
        info.report_input(input_bytes, self.input.capacity() - self.input.len());
        let gone = if self.in_flight <= REPLY_BUFFER_BYTES { self.in_flight } else { 0 };
        info.report_output(self.unsent() - gone, self.output.capacity());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use engine::connections::client::Origin;
    use engine::connections::client::registry::Clients;
    use std::io::{Read as _, Write as _};
    use std::os::fd::OwnedFd;
    use std::os::unix::net::UnixStream;

    fn connection() -> (Connection, UnixStream) {
        let (local, remote) = UnixStream::pair().unwrap();
        local.set_nonblocking(true).unwrap();
        let session = Session::new(Clients::default().add(Origin::default()));
        (Connection::new(OwnedFd::from(local).into(), session), remote)
    }

    #[test]
    fn lagging_peer_uses_memory_proportional_to_its_lag() {
        const PIECE: usize = 1 << 20;
        let (mut connection, mut peer) = connection();
        let mut read = vec![0; PIECE];
        // Two chunks are always pending.
        connection.output.extend_from_slice(&vec![1; 2 * PIECE]);
        for _ in 0..50 {
            connection.output.extend_from_slice(&vec![1; PIECE]);
            let mut left = PIECE;
            while left > 0 {
                connection.write().unwrap();
                left -= peer.read(&mut read[..left]).unwrap();
            }
        }
        assert!(connection.unsent() > 0);
        assert!(connection.output.len() < 8 * PIECE, "{} bytes held", connection.output.len());
    }

    #[test]
    fn buffer_for_a_large_argument_is_reserved_and_released() {
        const LENGTH: usize = 3 << 20;
        let (mut connection, mut peer) = connection();
        let mut pool = Pool::default();
        let mut found = resp::request::Arguments::new();
        let limits = resp::request::Limits { authenticated: true, bulk_bytes_max: LENGTH };
        let text = [format!("*1\r\n${LENGTH}\r\n").as_bytes(), &vec![b'v'; LENGTH]].concat();
        let mut sent = 0;
        let mut moves = 0;
        let mut spare = 0;
        while connection.input.len() < text.len() {
            sent += peer.write(&text[sent..text.len().min(sent + (64 << 10))]).unwrap();
            assert!(matches!(connection.read(&mut pool), Read::Some(_)));
            moves += usize::from(connection.input.capacity() != spare);
            spare = connection.input.capacity();
            let progress = connection.parser.parse(&connection.input, &limits, &mut found);
            assert!(matches!(progress, Ok(resp::request::Progress::Incomplete { .. })));
        }
        assert!(
            moves < 10 && spare <= text.len() + 2 + OPTIONS_BYTES,
            "{moves} times, {spare} bytes"
        );
        let clients = Clients::default();
        connection.publish(&clients);
        assert_eq!(connection.session.info.query_buffer(), LENGTH);
        assert_eq!(clients.memory(), connection.memory());
        connection.dead = true;
        clients.set_memory(&connection.session.info, 0);
        connection.publish(&clients);
        assert_eq!(clients.memory(), 0);
        connection.tidy(&mut pool, Millis(u64::MAX));
        assert_eq!(connection.input.capacity(), text.len());
    }

    #[test]
    fn rewinding_keeps_what_has_not_run() {
        let (mut connection, _peer) = connection();
        connection.input.extend_from_slice(b"PING\r\nPING\r\n*2\r\n$4\r\nEC");
        (connection.consumed, connection.parsed) = (6, 12);
        connection.rewind();
        assert_eq!((connection.consumed, connection.parsed), (6, 6));
        connection.discard_consumed();
        assert_eq!((connection.consumed, connection.parsed), (0, 0));
        assert!(connection.input.starts_with(b"PING\r\n*2"));
        // Blank lines are consumed with the preceding request.
        connection.parsed = 2;
        assert!(connection.skip_empty(0) && connection.consumed == 2);
        connection.parsed = 9;
        assert!(!connection.skip_empty(8) && connection.consumed == 2);
    }
}
