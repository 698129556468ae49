//! A non-blocking connection to another node: sends a batch of commands and collects their replies.

use base::{HostPort, Millis, clock};
use engine::Node;
use engine::budget::Uncounted;
use engine::connections::forward::Reply;
use net::peer::Peer;
use net::wake::Watch;
use resp::Value;
use resp::value::Decoder;
use std::collections::VecDeque;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::os::fd::AsFd;
use std::sync::Arc;
use transport::Read;

/// Bytes per read.
const READ_BYTES_MAX: usize = 64 << 10;
/// The estimated memory for each received byte: the input buffer, a copy of the reply, and its decoded form.
const MEMORY_PER_BYTE: usize = 8;
/// Time allowed for connecting to one address.
const CONNECT_TIMEOUT: Millis = Millis(2_000);

/// A connection and the replies to its current batch.
pub(super) struct Link {
    stream: transport::Link,
    peer: Peer,
    /// The deadline for connecting; `None` once connected.
    deadline: Option<Millis>,
    /// The host's other addresses, which are tried if connecting fails.
    candidates: VecDeque<SocketAddr>,
    input: Vec<u8>,
    decoder: Decoder,
    replies: Vec<Reply>,
    expected: usize,
    /// Exempts a large reply in `input` from eviction, such as the rows that a shard returns for a query.
    uncounted: Option<Arc<Uncounted>>,
}

impl Link {
    /// Starts connecting.
    pub(super) fn open(node: &Node, to: &HostPort, peer: Peer) -> io::Result<Link> {
        Link::open_first(node, (to.host.as_str(), to.port).to_socket_addrs()?.collect(), peer)
    }

    fn open_first(
        node: &Node,
        mut candidates: VecDeque<SocketAddr>,
        peer: Peer,
    ) -> io::Result<Link> {
        let socket = loop {
            let address = candidates.pop_front().ok_or(io::ErrorKind::NotFound)?;
            let socket = peer.begin(node, address, |_| ());
            if socket.is_ok() || candidates.is_empty() {
                break socket?;
            }
        };
        Ok(Link {
            stream: transport::Link::new(socket),
            peer,
            deadline: Some(clock::monotonic() + CONNECT_TIMEOUT),
            candidates,
            input: Vec::new(),
            decoder: Decoder::new(),
            replies: Vec::new(),
            expected: 0,
            uncounted: None,
        })
    }

    /// Returns the events to poll for.
    pub(super) fn watch(&self) -> Watch<'_> {
        let write = self.deadline.is_some() || self.stream.unsent() > 0;
        Watch { fd: self.stream.socket().as_fd(), read: true, write }
    }

    /// Continues connecting. Returns whether the connection is established.
    pub(super) fn connect(&mut self, node: &Node, is_writable: bool) -> io::Result<bool> {
        let result = match self.deadline {
            None => Ok(()),
            Some(_) if is_writable => self.stream.socket().connected(),
            Some(deadline) if clock::monotonic() < deadline => return Ok(false),
            Some(_) => Err(io::ErrorKind::TimedOut.into()),
        };
        if result.is_err() && !self.candidates.is_empty() {
            *self = Link::open_first(node, std::mem::take(&mut self.candidates), self.peer)?;
            return Ok(false);
        }
        self.deadline = None;
        result.map(|()| true)
    }

    /// Adds `count` encoded commands to the batch.
    pub(super) fn send(&mut self, commands: &[u8], count: usize) {
        self.stream.output().extend_from_slice(commands);
        self.expected += count;
    }

    /// Adds one command to the batch.
    pub(super) fn send_command<A: AsRef<[u8]>>(&mut self, arguments: &[A]) {
        resp::command_into(self.stream.output(), arguments);
        self.expected += 1;
    }

    /// Writes as much of the batch as the socket accepts.
    pub(super) fn flush(&mut self) -> io::Result<()> {
        self.stream.flush().map(drop)
    }

    /// Reads replies. Returns whether the batch is complete.
    pub(super) fn receive(&mut self, node: &Node) -> io::Result<bool> {
        let read = self.stream.read(&mut self.input, READ_BYTES_MAX)?;
        if self.input.len() > READ_BYTES_MAX {
            let uncounted = self.uncounted.get_or_insert_with(|| Arc::new(Uncounted::new(node, 0)));
            uncounted.raise(MEMORY_PER_BYTE * self.input.len());
        }
        let mut used = 0;
        while self.replies.len() < self.expected {
            let rest = self.input.get(used..).unwrap_or_default();
            let Some((value, len)) = self.decoder.decode(rest).map_err(io::Error::other)? else {
                break;
            };
            used += len;
            if !matches!(value.plain(), Value::Push(_)) {
                let bytes = rest.get(..len).unwrap_or_default().to_vec();
                self.replies.push(Reply { value, bytes, uncounted: self.uncounted.clone() });
            }
        }
        self.input.drain(..used);
        if self.input.is_empty() {
            self.input = Vec::new();
            self.uncounted = None;
        }
        let is_complete = self.replies.len() == self.expected;
        if read == Read::End && !is_complete {
            return Err(io::Error::other("connection closed by the other node"));
        }
        Ok(is_complete)
    }

    /// Ends the batch and returns the replies received so far.
    pub(super) fn take_replies(&mut self) -> Vec<Reply> {
        self.expected = 0;
        std::mem::take(&mut self.replies)
    }

    /// Returns whether the connection is open and has no data left over from earlier batches.
    pub(super) fn is_clean(&self) -> bool {
        self.input.is_empty() && self.stream.unsent() == 0 && !self.stream.socket().has_ended()
    }
}
