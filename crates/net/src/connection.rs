//! One connection: its socket, what was read and not yet run, and what is to be sent.

use crate::pile::Pile;
use crate::pool::Pool;
use base::{Millis, Offset};
use conf::{ClassLimit, Settings};
use engine::Session;
use engine::args::Request;
use engine::client::Clients;
use engine::client_line::REPLY_BUFFER_BYTES;
use resp::request::Parser;
use std::io;
use std::sync::atomic::Ordering;
use transport::{Read, Socket};

/// Bytes read from one socket in one turn, unless a large argument is on its way.
pub(crate) const READ_BYTES: usize = 16 << 10;
/// The most that is read at once while a large argument comes in.
const READ_BYTES_MAX: usize = 1 << 20;
/// An argument of this length or more gets room of its own.
const LARGE_BYTES: usize = 32 << 10;
/// With less room than this, more is made for a large argument: seldom, for that may move it.
const LARGE_ROOM_BYTES: usize = 128 << 10;
/// By so many stock's list of replies grows.
const LISTED_BYTES: usize = 20 << 10;
/// A connection that has not logged in is closed when it leaves more replies than this unread.
const STRANGER_OUTPUT_BYTES: usize = 64 << 10;
/// Below this, limits of output are looked at only when the peer does not take it.
const OUTPUT_CHECK_BYTES: usize = 16 << 10;
/// An input buffer that has grown beyond this shrinks to what was needed lately.
const GROWN_BYTES: usize = 32 << 10;
/// How long a connection is idle before its buffers are taken away, in milliseconds.
const IDLE_MS: u64 = 2_000;
/// A connection that has so much more to say waits with its next requests until it was written to, once a turn.
pub(crate) const TURN_OUTPUT_BYTES: usize = 1 << 20;
/// Bytes written to one socket in one turn, about.
const WRITE_BYTES_MAX: usize = 1 << 20;
/// A connection is not read while so much more waits for the server to run it.
const HELD_INPUT_BYTES: usize = 1 << 20;

/// Why a connection does not go on by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hold {
    /// It does.
    None,
    /// A shard was taken, or clients are paused: tried again each turn.
    Parked,
    /// A reply comes later.
    Blocked,
    /// Another thread or node executes its command. Redis executes these commands synchronously, so the end of input
    /// cancels neither the command nor the requests after it.
    Executing,
    /// It has said enough for a turn: it goes on when that is written, as far as its socket takes it.
    Writing,
}

/// One connection.
#[allow(clippy::struct_excessive_bools, reason = "each is a fact of its own, not a state")]
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) socket: Socket,
    pub(crate) session: Session,
    pub(crate) parser: Parser,
    /// Bytes read; those before `consumed` have been run.
    pub(crate) input: Vec<u8>,
    /// Up to here requests have been run.
    pub(crate) consumed: usize,
    /// Up to here requests have been parsed.
    pub(crate) parsed: usize,
    /// What the socket has not taken, before `output`.
    pub(crate) pile: Pile,
    /// Bytes to be sent; those before `sent` are on their way.
    pub(crate) output: Vec<u8>,
    pub(crate) sent: usize,
    /// Bytes that the driver has taken, or encryption, and the socket has not, as far as we were told.
    pub(crate) in_flight: usize,
    pub(crate) hold: Hold,
    /// Nothing more is parsed until what is parsed has run (AUTH, HELLO, RESET).
    pub(crate) parse_held: bool,
    /// It is closed once its output is sent.
    pub(crate) closing: bool,
    /// It is closed at the end of the turn.
    pub(crate) dead: bool,
    /// The peer has sent its last byte, but some of what it sent has not run yet, or not been answered. Its
    /// socket is not read any more.
    pub(crate) ended: bool,
    /// A protocol error, told once what came before it is answered.
    pub(crate) fault: Option<Vec<u8>>,
    /// The driver tells of input, and of room in the socket.
    pub(crate) interest: (bool, bool),
    /// When it is to be looked at although nothing has happened, if it is blocked.
    pub(crate) look_at: Option<Millis>,
    /// It stands in the turn's list of connections to be parsed.
    pub(crate) queued: bool,
    /// It stands in the turn's list of connections to be written.
    pub(crate) dirty: bool,
    /// The tag of the replies that wait, once it is known (see `engine::Barrier`).
    pub(crate) tag: Option<Offset>,
    /// The last write whose reply was let go.
    pub(crate) passed: Offset,
    /// The barrier's generation in which its replies were first held, while they are held.
    pub(crate) held_in: Option<u64>,
    /// Since when its replies wait for a file that cannot be written.
    pub(crate) held_since: Option<Millis>,
    /// Since when its output is above the soft limit.
    pub(crate) soft_since: Option<Millis>,
    /// A request came in pieces: the input buffer stays until the connection is idle.
    pub(crate) keeps_input: bool,
    /// The most that was in the input buffer since the last housekeeping.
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
            pile: Pile::default(),
            output: Vec::new(),
            sent: 0,
            in_flight: 0,
            hold: Hold::None,
            parse_held: false,
            closing: false,
            dead: false,
            ended: false,
            fault: None,
            interest: (true, false),
            look_at: None,
            queued: false,
            dirty: false,
            tag: None,
            passed: Offset(0),
            held_in: None,
            held_since: None,
            soft_since: None,
            keeps_input: false,
            input_peak: 0,
        }
    }

    /// Reads what is there, up to a limit.
    pub(crate) fn read(&mut self, pool: &mut Pool) -> Read {
        self.make_room(pool, READ_BYTES / 2);
        self.socket.read(&mut self.input).unwrap_or(Read::End)
    }

    /// Takes bytes that were read already.
    pub(crate) fn take_in(&mut self, bytes: &[u8], pool: &mut Pool) -> Read {
        self.make_room(pool, bytes.len());
        self.input.extend_from_slice(bytes);
        Read::Some(bytes.len())
    }

    /// Makes room for `least` bytes more, or for the large argument that is on its way.
    fn make_room(&mut self, pool: &mut Pool, least: usize) {
        if self.input.capacity() == 0 {
            self.input = pool.take(READ_BYTES);
        } else if self.consumed > 0 && self.consumed == self.input.len() {
            self.discard_consumed();
        }
        let room = self.input.capacity() - self.input.len();
        let lacking = self.lacking().map(|bytes| bytes.min(self.input.len().max(READ_BYTES_MAX)));
        if room < lacking.map_or(least, |bytes| bytes.min(LARGE_ROOM_BYTES)) {
            self.discard_consumed();
            match lacking {
                Some(bytes) => self.input.reserve_exact(bytes),
                None => self.input.reserve(self.input.len().clamp(READ_BYTES, READ_BYTES_MAX)),
            }
        }
    }

    /// How many bytes the large argument lacks that is on its way, its line end included.
    fn lacking(&self) -> Option<usize> {
        let (at, length) = self.parser.awaited().filter(|&(_, length)| length >= LARGE_BYTES)?;
        let end = self.parsed.saturating_add(at).saturating_add(length).saturating_add(2);
        Some(end.saturating_sub(self.input.len()).max(1))
    }

    /// Moves what has not been run to the front.
    fn discard_consumed(&mut self) {
        if self.consumed > 0 {
            self.input.drain(..self.consumed);
            self.parsed -= self.consumed;
            self.consumed = 0;
        }
    }

    /// Whether nothing of it is to run any more: it ends, or somebody else has called for its end.
    pub(crate) fn ends(&self) -> bool {
        self.closing || self.dead || self.session.info.closing.load(Ordering::Relaxed)
    }

    /// Forgets what was parsed but has not run, so that it is parsed again.
    pub(crate) fn rewind(&mut self) {
        self.parsed = self.consumed;
        self.parser.reset();
        self.parse_held = false;
        self.fault = None;
    }

    /// The barrier lets its replies pass. True if there is more to be parsed: it stood still until now, or has
    /// ended, and is closed when all has run.
    pub(crate) fn goes_on_once_passed(&mut self) -> bool {
        let has_stood = self.tag.take().is_some();
        let has_more = has_stood && self.parsed < self.input.len();
        (has_more || self.ended) && self.hold == Hold::None && !self.queued && !self.closing
    }

    /// Puts a request that was consumed but has not run back in front of the remaining input.
    pub(crate) fn unread(&mut self, request: Request<'_>) {
        let mut bytes = Vec::new();
        resp::command_into(&mut bytes, &request.words());
        self.input.splice(..self.consumed, bytes);
        self.consumed = 0;
        self.rewind();
    }

    /// An empty request was passed over; it began at `start`. True if all before it has run.
    pub(crate) fn skip_empty(&mut self, start: usize) -> bool {
        let is_first = start == self.consumed;
        if is_first {
            self.consumed = self.parsed;
        }
        is_first
    }

    /// Whether what it sends stays in the socket, since there is much that waits for the server alone.
    pub(crate) fn is_deaf(&self) -> bool {
        self.input.len() - self.consumed > HELD_INPUT_BYTES
            && self.hold != Hold::Blocked
            && self.parser.is_between_requests()
    }

    /// Sends what there is, as much as a turn allows. An error means that the connection is over.
    pub(crate) fn write(&mut self) -> io::Result<usize> {
        if self.pile.len() + self.sent + self.in_flight > 0 || self.socket.is_encrypted() {
            return self.write_on(0);
        }
        // Most replies are short, and the socket takes them at once.
        let count = self.socket.write(&self.output)?;
        if count < self.output.len() {
            self.sent = count;
            return self.write_on(count);
        }
        self.output.clear();
        Ok(count)
    }

    /// Sends what is left piece by piece, `total` bytes having been sent in this turn.
    fn write_on(&mut self, mut total: usize) -> io::Result<usize> {
        while total < WRITE_BYTES_MAX {
            let is_piled = self.pile.len() > 0;
            let bytes = self.pile.front().unwrap_or(&self.output[self.sent..]);
            if bytes.is_empty() && self.in_flight == 0 {
                break;
            }
            let count = self.socket.write(bytes)?;
            if count == 0 {
                break;
            }
            total += count;
            if is_piled {
                self.pile.advance(count);
            } else {
                self.sent += count;
            }
        }
        if self.socket.is_encrypted() {
            self.in_flight = self.socket.owed_bytes();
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
            && self.session.info.leaves.load(Ordering::Relaxed)
            && rustix::net::sockopt::set_tcp_cork(&self.socket, true).is_ok()
    }

    /// Takes out what is to be sent next, whole.
    pub(crate) fn take_output(&mut self) -> Vec<u8> {
        self.pile.pop().unwrap_or_else(|| std::mem::take(&mut self.output))
    }

    /// The socket takes no more at present: what is left waits in the pile.
    pub(crate) fn pile_up(&mut self) {
        self.pile.take(&mut self.output, &mut self.sent);
    }

    /// Forgets what would have been sent, but for what is under way.
    pub(crate) fn drop_output(&mut self) {
        self.pile = Pile::default();
        self.output = Vec::new();
        self.sent = 0;
    }

    /// Gives the room of what has been sent back, for the output of a peer that is always a little
    /// behind is never empty. Moves at most as many bytes as were sent.
    fn discard_sent(&mut self) {
        if self.sent >= READ_BYTES && self.sent >= self.output.len() / 2 {
            self.output.drain(..self.sent);
            self.sent = 0;
        }
    }

    /// Bytes that wait to be sent.
    pub(crate) fn unsent(&self) -> usize {
        self.output.len() - self.sent + self.pile.len() + self.in_flight
    }

    /// Gives buffers that hold nothing back.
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

    /// Whether the output is above the class's limits at `now`: the hard one, or the soft one for
    /// too long.
    pub(crate) fn exceeds_output_limit(&mut self, settings: &Settings, now: Millis) -> bool {
        let listed = self.unsent().saturating_sub(REPLY_BUFFER_BYTES);
        let unsent = listed.next_multiple_of(LISTED_BYTES) as u64;
        if unsent == 0 {
            self.soft_since = None;
            return false;
        }
        if !self.session.info.login.is_let_in() && unsent > STRANGER_OUTPUT_BYTES as u64 {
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

    /// Whether there is so much to be sent that a limit may be exceeded.
    pub(crate) fn has_much_output(&self) -> bool {
        self.unsent() > OUTPUT_CHECK_BYTES
    }

    /// Gives room back that was not needed lately. Ten times a second.
    pub(crate) fn tidy(&mut self, pool: &mut Pool, now: Millis) {
        if self.input.capacity() == 0 {
            return;
        }
        let peak = std::mem::take(&mut self.input_peak).max(self.input.len());
        let last = Millis(self.session.info.last_interaction.load(Ordering::Relaxed));
        let is_idle = now.since(last).0 > IDLE_MS;
        if is_idle && self.input.is_empty() {
            pool.give(&mut self.input);
            self.keeps_input = false;
        } else if is_idle {
            self.input.shrink_to_fit();
        } else if self.input.capacity() > GROWN_BYTES && self.lacking().is_none() {
            self.input.shrink_to(peak.max(READ_BYTES));
        }
    }

    /// Bytes that the connection holds.
    pub(crate) fn memory(&self) -> usize {
        let output = self.output.capacity() + self.pile.memory() + self.in_flight;
        size_of::<Connection>() + self.input.capacity() + output + self.session.held_bytes()
    }

    /// Writes what CLIENT LIST shows of the buffers. A short reply that the driver has been given has gone, though it may
    /// not have said so yet.
    pub(crate) fn publish(&self, clients: &Clients) {
        let info = &self.session.info;
        if !self.dead {
            clients.set_memory(info, self.memory());
        }
        // A large argument stands alone in stock's buffer.
        let large = self.parser.awaited().filter(|&(_, length)| length >= LARGE_BYTES);
        let front = large.map_or(self.consumed, |(at, _)| self.parsed + at);
        info.query_buffer.store(self.input.len().saturating_sub(front), Ordering::Relaxed);
        info.query_buffer_free.store(self.input.capacity() - self.input.len(), Ordering::Relaxed);
        let gone = if self.in_flight <= REPLY_BUFFER_BYTES { self.in_flight } else { 0 };
        info.output_bytes.store(self.unsent() - gone, Ordering::Relaxed);
        info.output_room.store(self.output.capacity(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use engine::client::{Clients, Origin};
    use std::io::{Read as _, Write as _};
    use std::os::fd::OwnedFd;
    use std::os::unix::net::UnixStream;

    fn connection() -> (Connection, UnixStream) {
        let (ours, theirs) = UnixStream::pair().unwrap();
        ours.set_nonblocking(true).unwrap();
        let session = Session::new(Clients::default().add(Origin::default()));
        (Connection::new(OwnedFd::from(ours).into(), session), theirs)
    }

    #[test]
    fn a_peer_that_is_always_behind_costs_no_more_than_what_it_lacks() {
        const PIECE: usize = 1 << 20;
        let (mut connection, mut peer) = connection();
        let mut read = vec![0; PIECE];
        // Two pieces are always under way.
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
    fn a_large_argument_gets_room_of_its_own_and_gives_it_back() {
        const LENGTH: usize = 3 << 20;
        let (mut connection, mut peer) = connection();
        let (mut pool, mut found) = (Pool::default(), resp::request::Arguments::new());
        let limits = resp::request::Limits { authenticated: true, bulk_bytes_max: LENGTH };
        let text = [format!("*1\r\n${LENGTH}\r\n").as_bytes(), &vec![b'v'; LENGTH]].concat();
        let (mut sent, mut moves, mut room) = (0, 0, 0);
        while connection.input.len() < text.len() {
            sent += peer.write(&text[sent..text.len().min(sent + (64 << 10))]).unwrap();
            assert!(matches!(connection.read(&mut pool), Read::Some(_)));
            moves += usize::from(connection.input.capacity() != room);
            room = connection.input.capacity();
            let progress = connection.parser.parse(&connection.input, &limits, &mut found);
            assert!(matches!(progress, Ok(resp::request::Progress::Incomplete { .. })));
        }
        assert!(moves < 10 && room <= text.len() + 2, "{moves} times, {room} bytes");
        let clients = Clients::default();
        connection.publish(&clients);
        assert_eq!(connection.session.info.query_buffer.load(Ordering::Relaxed), LENGTH);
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
        // Blank lines go with what stands before them.
        connection.parsed = 2;
        assert!(connection.skip_empty(0) && connection.consumed == 2);
        connection.parsed = 9;
        assert!(!connection.skip_empty(8) && connection.consumed == 2);
    }
}
