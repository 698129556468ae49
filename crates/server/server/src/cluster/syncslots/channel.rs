//! A connection of `CLUSTER SYNCSLOTS`: a few requests with one-line replies, and then commands in both directions.
//!
//! Every wait ends after `repl-timeout` without progress, or when the connection is killed.

use crate::cluster::error::MigrationError;
use base::{HostPort, Millis};
use engine::args::OwnedRequest;
use engine::connections::client::{ClientInfo, Origin};
use engine::{Node, Request};
use net::peer::{BlockingLink, LinkError, Login, Peer, PeerLink};
use resp::reply::{Protocol, Writer};
use resp::request::{Arguments, Limits, Parser, Progress};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use transport::Socket;

/// Bytes per read, and the buffered bytes from which commands are written.
const BUFFER_BYTES: usize = 256 << 10;
/// Maximum length of a reply, in bytes.
const REPLY_BYTES_MAX: usize = 64 << 10;

const LIMITS: Limits = Limits { authenticated: true, bulk_bytes_max: usize::MAX };

/// A connection to a Redis or Valkey node. It appears in `CLIENT LIST` until it is dropped.
pub(in crate::cluster) struct Channel {
    node: Arc<Node>,
    pub(super) info: Arc<ClientInfo>,
    link: BlockingLink,
    parser: Parser,
    arguments: Arguments,
    /// The bytes of the commands that were returned by [`Channel::next_command`].
    pub(super) received_bytes: u64,
    /// The bytes of the commands that were passed to [`Channel::send`].
    pub(in crate::cluster) sent_bytes: u64,
}

impl Channel {
    /// Wraps the connection of the client `info`. `unread` was received but not parsed.
    pub(super) fn accepted(
        node: &Arc<Node>,
        info: &Arc<ClientInfo>,
        socket: Socket,
        unread: Vec<u8>,
    ) -> Channel {
        Channel::new(
            node,
            info,
            BlockingLink::new(PeerLink::accepted(socket, unread), timeout(node)),
        )
    }

    fn new(node: &Arc<Node>, info: &Arc<ClientInfo>, link: BlockingLink) -> Channel {
        Channel {
            node: Arc::clone(node),
            info: Arc::clone(info),
            link,
            parser: Parser::new(),
            arguments: Arguments::new(),
            received_bytes: 0,
            sent_bytes: 0,
        }
    }

    /// Connects to the other node of a migration. No ACL rules apply to its commands, as for a primary's.
    pub(in crate::cluster) fn connect(
        node: &Arc<Node>,
        at: Option<HostPort>,
        login: Option<Login>,
    ) -> Result<Channel, MigrationError> {
        let at = at.ok_or(MigrationError::UnknownPeer)?;
        let options = Peer::Cluster.options(node, timeout(node)).with_login(login);
        let mut link = BlockingLink::connect(&at, options).map_err(|error| match error {
            LinkError::Login(reply) => {
                MigrationError::PeerRefused { address: at.to_string(), reply }
            }
            error => MigrationError::ConnectPeer(at.clone(), error),
        })?;
        let address = at.to_string();
        let fd = link.inner().watch().fd.as_raw_fd();
        let origin = Origin { address, fd, primary: true, ..Origin::default() };
        Ok(Channel::new(node, &node.connections().clients().add(origin), link))
    }

    /// Buffers a command, and writes the buffer if it is full.
    pub(in crate::cluster) fn send<A: AsRef<[u8]>>(
        &mut self,
        arguments: &[A],
    ) -> Result<(), MigrationError> {
        let output = self.link.inner().output();
        let before = output.len();
        resp::command_into(output, arguments);
        self.sent_bytes += (output.len() - before) as u64;
        if output.len() > BUFFER_BYTES { self.flush() } else { Ok(()) }
    }

    /// Writes `CLUSTER SYNCSLOTS` with `arguments`.
    pub(in crate::cluster) fn signal(&mut self, arguments: &[&str]) -> Result<(), MigrationError> {
        self.send(&[&["CLUSTER", "SYNCSLOTS"], arguments].concat())?;
        self.flush()
    }

    /// Writes a status reply.
    pub(in crate::cluster) fn reply(&mut self, status: &str) -> Result<(), MigrationError> {
        Writer::new(self.link.inner().output(), Protocol::Resp2).simple(status);
        self.flush()
    }

    /// Writes an error reply if the socket accepts it at once. The caller then closes the connection.
    pub(super) fn refuse(&mut self, why: &MigrationError) {
        tracing::warn!("Refused the slot migration of {}: {why}", self.info.address);
        let why = why.to_string();
        let text = format!("ERR {}", why.strip_prefix("ERR ").unwrap_or(&why));
        Writer::new(self.link.inner().output(), Protocol::Resp2).error(text);
        // The closed connection reports the failure too.
        let _ = self.link.inner().flush();
    }

    /// Writes all buffered output.
    pub(in crate::cluster) fn flush(&mut self) -> Result<(), MigrationError> {
        while self.link.inner().unsent() > 0 {
            self.step()?;
        }
        Ok(())
    }

    /// Reads more input, or returns after a short wait.
    pub(in crate::cluster) fn fill(&mut self) -> Result<(), MigrationError> {
        self.flush()?;
        self.step()
    }

    fn step(&mut self) -> Result<(), MigrationError> {
        if self.info.is_closing() {
            return Err(self.lost("killed"));
        }
        self.link.set_timeout(timeout(&self.node));
        self.link.step().map_err(|error| match error {
            LinkError::Closed => self.lost("closed by the other node; see its log"),
            LinkError::TimedOut => self.lost("no progress within repl-timeout"),
            error => self.lost(&error.to_string()),
        })
    }

    /// Returns the next command, if it has been read completely.
    pub(in crate::cluster) fn next_command(
        &mut self,
    ) -> Result<Option<OwnedRequest>, MigrationError> {
        loop {
            let unread = self.link.inner().input();
            match self.parser.parse(unread, &LIMITS, &mut self.arguments) {
                Ok(Progress::Complete { consumed }) => {
                    let command = OwnedRequest::from_arguments(self.arguments.iter(unread));
                    self.link.inner().consume(consumed);
                    self.received_bytes += consumed as u64;
                    return Ok(Some(command));
                }
                Ok(Progress::Empty { consumed }) => self.link.inner().consume(consumed),
                Ok(Progress::Incomplete { .. }) => return Ok(None),
                Err(error) => return Err(self.lost(&error.to_string())),
            }
        }
    }

    /// Returns the next line that is not empty. Redis sends empty lines to keep the connection alive.
    pub(super) fn line(&mut self) -> Result<String, MigrationError> {
        loop {
            match self.link.inner().next_line(REPLY_BYTES_MAX) {
                Ok(Some(line)) if line.is_empty() => {}
                Ok(Some(line)) => return Ok(String::from_utf8_lossy(&line).into_owned()),
                Ok(None) => self.fill()?,
                Err(error) => return Err(self.lost(&error.to_string())),
            }
        }
    }

    /// Sends a request, and checks that its reply is `status`.
    pub(in crate::cluster) fn call<A: AsRef<[u8]>>(
        &mut self,
        arguments: &[A],
        status: &str,
    ) -> Result<(), MigrationError> {
        self.send(arguments)?;
        let line = self.line()?;
        if line.strip_prefix('+') == Some(status) {
            return Ok(());
        }
        let reply = line.trim_start_matches('-').to_owned();
        Err(MigrationError::PeerRefused { address: self.info.address.clone(), reply })
    }

    /// Returns whether the other node has closed the connection.
    pub(super) fn is_closed(&mut self) -> bool {
        loop {
            match self.link.inner().read(BUFFER_BYTES) {
                Ok(0) => return false,
                Ok(_) if self.link.inner().input().len() < BUFFER_BYTES => {}
                _ => return true,
            }
        }
    }

    fn lost(&self, cause: &str) -> MigrationError {
        MigrationError::PeerLost { address: self.info.address.clone(), cause: cause.to_owned() }
    }
}

impl Drop for Channel {
    fn drop(&mut self) {
        self.node.connections().clients().remove(self.info.id);
    }
}

fn timeout(node: &Node) -> Millis {
    Millis(node.settings().repl_timeout.get().unsigned_abs().saturating_mul(1_000))
}

/// Returns the subcommand of `request` in lowercase, if it is `CLUSTER SYNCSLOTS`.
pub(in crate::cluster) fn signal_of(request: Request<'_>) -> Option<String> {
    let is = |at: usize, name: &[u8]| request.argument(at).eq_ignore_ascii_case(name);
    (request.len() > 2 && is(0, b"cluster") && is(1, b"syncslots"))
        .then(|| String::from_utf8_lossy(request.argument(2)).to_ascii_lowercase())
}
