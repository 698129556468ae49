//! The connections between voters. None of them blocks.
//!
//! A server sends its requests on a connection to the other's client port, which it opens on demand. After `AUTH`, the
//! command `LOSSLESS PEER` passes the connection from the event loop to the `quorum` thread, and each further line is a
//! message. A connection on which a response is overdue is closed, and its requests are lost.

use base::{HostPort, Millis, RunId, clock};
use engine::Node;
use net::peer::{LinkError, Login, Peer, PeerLink};
use net::wake::{self, Ready, Wake};
use quorum::{Request, Response};
use std::collections::btree_map::{BTreeMap, Entry};
use std::io::{self, Write};
use std::sync::Arc;
use transport::Socket;

/// The maximum number of unparsed or unsent bytes of a connection.
const BUFFER_BYTES_MAX: usize = 256 << 10;
/// The maximum number of connections from other servers.
const INBOUND_MAX: usize = 64;
/// A connection is closed after this many election timeouts without a message.
const IDLE_TIMEOUTS: u64 = 10;

/// Something that has happened on a connection.
pub(super) enum Event {
    /// A request has arrived on the inbound connection with this number.
    Request(u64, Request),
    /// The server at this address has responded.
    Response(HostPort, Response),
    /// The connection to this address has failed, for this reason.
    Unreachable(HostPort, String),
    /// The last connection from this voter has closed.
    Disconnected(RunId),
}

/// A connection that carries this server's requests.
struct Outbound {
    link: PeerLink,
    /// The other server has accepted `LOSSLESS PEER`.
    is_accepted: bool,
    /// The requests that wait for the handshake.
    queued: Vec<u8>,
    /// The number of requests without a response.
    awaited: usize,
    /// When the last line arrived, or the wait for one began.
    progress_at: Millis,
}

/// A connection that carries another server's requests.
struct Inbound {
    link: PeerLink,
    voter: Option<RunId>,
    heard_at: Millis,
}

/// All connections of the `quorum` thread.
pub(super) struct Links {
    node: Arc<Node>,
    wake: Arc<Wake>,
    outbound: BTreeMap<HostPort, Outbound>,
    inbound: BTreeMap<u64, Inbound>,
    adopted: u64,
    /// The last reported failure of each address, which is logged only once.
    faults: BTreeMap<HostPort, String>,
    events: Vec<Event>,
}

impl Links {
    pub(super) fn new(node: &Arc<Node>, wake: &Arc<Wake>) -> Links {
        Links {
            node: Arc::clone(node),
            wake: Arc::clone(wake),
            outbound: BTreeMap::new(),
            inbound: BTreeMap::new(),
            adopted: 0,
            faults: BTreeMap::new(),
            events: Vec::new(),
        }
    }

    /// Takes over a connection that has sent `LOSSLESS PEER`, and replies to that.
    pub(super) fn adopt(&mut self, socket: Socket, unread: Vec<u8>) {
        let mut link = PeerLink::accepted(socket, unread);
        if self.inbound.len() < INBOUND_MAX && link.send(b"+OK\r\n", BUFFER_BYTES_MAX).is_ok() {
            self.adopted += 1;
            self.inbound
                .insert(self.adopted, Inbound { link, voter: None, heard_at: clock::monotonic() });
        }
    }

    /// Sends the response to a request that has arrived on the connection `number`.
    pub(super) fn respond(&mut self, number: u64, response: &Response) {
        let line = format!("{response}\n");
        if self
            .inbound
            .get_mut(&number)
            .is_some_and(|one| one.link.send(line.as_bytes(), BUFFER_BYTES_MAX).is_err())
        {
            self.close_inbound(number);
        }
    }

    /// Sends a request, on a new connection if there is none.
    pub(super) fn send(&mut self, to: &HostPort, request: &Request) {
        let one = match self.outbound.entry(to.clone()) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => match Outbound::connect(&self.node, to) {
                Ok(one) => entry.insert(one),
                Err(error) => return self.report(to, &error),
            },
        };
        if one.awaited == 0 {
            one.progress_at = clock::monotonic();
        }
        one.awaited += 1;
        // Writing to a vector cannot fail.
        let _ = writeln!(one.queued, "{request}");
        if let Err(error) = one.flush() {
            self.fail(to, &error);
        }
    }

    fn fail(&mut self, address: &HostPort, error: &LinkError) {
        // No request is lost with an idle connection.
        if self.outbound.remove(address).is_some_and(|one| one.awaited > 0) {
            self.report(address, error);
        }
    }

    fn report(&mut self, address: &HostPort, error: &LinkError) {
        let reason = explain(address, error);
        if self.faults.len() >= INBOUND_MAX {
            self.faults.clear();
        }
        if self.faults.insert(address.clone(), reason.clone()).as_ref() != Some(&reason) {
            tracing::warn!("Cannot reach {address} for lossless mode: {reason}");
        }
        self.events.push(Event::Unreachable(address.clone(), reason));
    }

    fn close_inbound(&mut self, number: u64) {
        if let Some(voter) = self.inbound.remove(&number).and_then(|one| one.voter)
            && self.inbound.range(number..).all(|(_, newer)| newer.voter != Some(voter))
        {
            self.events.push(Event::Disconnected(voter));
        }
    }

    /// Waits for at most `timeout`, and returns what has happened.
    pub(super) fn wait(&mut self, timeout: Millis) -> Vec<Event> {
        let (addresses, mut watches): (Vec<HostPort>, Vec<_>) =
            self.outbound.iter().map(|(to, one)| (to.clone(), one.link.watch())).unzip();
        let numbers: Vec<u64> = self.inbound.keys().copied().collect();
        watches.extend(self.inbound.values().map(|one| one.link.watch()));
        let timeout = if self.events.is_empty() { timeout } else { Millis(0) };
        let mut ready = wake::wait(Some(&self.wake), &watches, timeout).into_iter();
        for (address, ready) in addresses.iter().zip(ready.by_ref()) {
            if let Err(error) = self.serve_outbound(address, ready) {
                self.fail(address, &error);
            }
        }
        for (number, ready) in numbers.into_iter().zip(ready) {
            if self.serve_inbound(number, ready).is_none() {
                self.close_inbound(number);
            }
        }
        self.close_late();
        std::mem::take(&mut self.events)
    }

    fn serve_outbound(&mut self, address: &HostPort, ready: Ready) -> Result<(), LinkError> {
        let Some(one) = self.outbound.get_mut(address) else { return Ok(()) };
        if one.link.advance(ready)? {
            one.progress_at = clock::monotonic();
        }
        transfer(&mut one.link, ready)?;
        while let Some(line) = one.link.next_line(BUFFER_BYTES_MAX)? {
            one.progress_at = clock::monotonic();
            if !one.is_accepted {
                check_handshake(&line)?;
                one.is_accepted = true;
                continue;
            }
            let response = Response::parse(&line)
                .ok_or_else(|| io::Error::other("it has sent an invalid response"))?;
            one.awaited = one.awaited.saturating_sub(1);
            self.faults.remove(address);
            self.events.push(Event::Response(address.clone(), response));
        }
        one.flush()
    }

    /// Returns `None` if the connection must be closed.
    fn serve_inbound(&mut self, number: u64, ready: Ready) -> Option<()> {
        let one = self.inbound.get_mut(&number)?;
        transfer(&mut one.link, ready).ok()?;
        while let Some(line) = one.link.next_line(BUFFER_BYTES_MAX).ok()? {
            let request = Request::parse(&line)?;
            (one.voter, one.heard_at) = (Some(request.from), clock::monotonic());
            self.events.push(Event::Request(number, request));
        }
        Some(())
    }

    fn close_late(&mut self) {
        let now = clock::monotonic();
        let timeout = self.node.settings().lossless_election_timeout.count();
        let is_late = |one: &Outbound| {
            // The sender closes an idle connection before the receiver does.
            now.since(one.progress_at).0
                > timeout * if one.awaited > 0 { 1 } else { IDLE_TIMEOUTS / 2 }
        };
        let late: Vec<HostPort> = self
            .outbound
            .iter()
            .filter(|(_, one)| is_late(one))
            .map(|(to, _)| to.clone())
            .collect();
        for address in late {
            self.fail(&address, &LinkError::TimedOut);
        }
        self.inbound.retain(|_, one| now.since(one.heard_at).0 <= timeout * IDLE_TIMEOUTS);
    }
}

impl Outbound {
    fn connect(node: &Node, to: &HostPort) -> Result<Outbound, LinkError> {
        // `close_late` applies the election timeout.
        let options = Peer::Primary.options(node, Millis(u64::MAX)).with_login(Login::of(node));
        let mut link = PeerLink::connect(to, options)?;
        resp::command_into(link.output(), &["LOSSLESS", "PEER", &quorum::VERSION.to_string()]);
        let progress_at = clock::monotonic();
        Ok(Outbound { link, is_accepted: false, queued: Vec::new(), awaited: 0, progress_at })
    }

    /// Sends the queued requests if the handshake is complete.
    fn flush(&mut self) -> Result<(), LinkError> {
        if self.is_accepted && !self.queued.is_empty() {
            self.link.send(&std::mem::take(&mut self.queued), BUFFER_BYTES_MAX)?;
        }
        Ok(())
    }
}

/// Writes and reads as much as `ready` allows.
fn transfer(link: &mut PeerLink, ready: Ready) -> Result<(), LinkError> {
    if ready.writable {
        link.flush()?;
    }
    if ready.readable {
        link.read(BUFFER_BYTES_MAX)?;
    }
    Ok(())
}

/// Checks the reply to `LOSSLESS PEER`.
fn check_handshake(line: &[u8]) -> Result<(), LinkError> {
    if line == b"+OK" {
        return Ok(());
    }
    let text =
        String::from_utf8_lossy(line.strip_prefix(b"-").unwrap_or(b"it is not a Redoubt server"));
    Err(LinkError::Login(text.chars().filter(|c| !c.is_control()).take(200).collect()))
}

/// Returns the reason why `address` is unreachable, for the log and for `LOSSLESS` replies.
fn explain(address: &HostPort, error: &LinkError) -> String {
    match error {
        LinkError::Resolve(_) => format!("{} cannot be resolved", address.host),
        LinkError::TimedOut => "it does not respond".to_owned(),
        LinkError::Closed => "the connection was closed".to_owned(),
        LinkError::Login(text) if text.starts_with("ERR unknown command") => {
            "it is not a Redoubt server that supports lossless mode".to_owned()
        }
        LinkError::Login(text) if text.starts_with("NOAUTH") || text.starts_with("WRONGPASS") => {
            format!("{text} Check masteruser and masterauth")
        }
        _ => error.to_string(),
    }
}
