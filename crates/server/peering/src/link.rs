//! A link: the thread that connects to one address of another region, sends requests and passes on their replies.
//!
//! Requests are pipelined, so the delay between regions does not limit throughput. The link reconnects until it is
//! dropped. It knows nothing about sessions.

use crate::event::{Event, LinkEvent};
use crate::service::Service;
use base::thread::OnPanic;
use base::{HostPort, Millis, clock};
use engine::Node;
use net::peer::{LinkError, Login, Peer, PeerLink};
use net::wake::{self, Wake};
use resp::Decoder;
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender, TryRecvError};
use std::thread;
use std::time::Duration;

const CONNECT_TIMEOUT: Millis = Millis(3_000);
const SLEEP_MAX: Millis = Millis(1_000);
/// The time without a reply after which a connection is closed. Each unacknowledged kilobyte adds 1 ms, because a large
/// key takes time to merge.
const REPLY_TIMEOUT: Millis = Millis(10_000);
/// Smaller frames are not compressed.
const COMPRESSED_BYTES_MIN: usize = 256;
/// A frame is split into arguments of this size, which every `proto-max-bulk-len` allows.
const CHUNK_BYTES: usize = 1 << 20;
/// The largest reply is a plan, with a version vector for each slot.
const REPLY_BYTES_MAX: usize = 64 << 20;
const READ_BYTES: usize = 64 << 10;

/// A request for the other region.
#[derive(Debug)]
pub(crate) enum Outgoing {
    Greeting(Vec<u8>),
    /// A greeting in protocol version 2, or an announcement.
    OldGreeting(Vec<u8>),
    Frame(Vec<u8>),
    /// Fails the connection with this cause.
    Close(String),
}

/// The driver's end of a link. Dropping it ends the thread.
#[derive(Debug)]
pub(crate) struct Link {
    requests: Sender<(u64, Outgoing)>,
    waker: Arc<Wake>,
}

struct LinkThread {
    node: Arc<Node>,
    service: Arc<Service>,
    id: u64,
    address: HostPort,
    requests: Receiver<(u64, Outgoing)>,
    waker: Arc<Wake>,
}

impl Link {
    pub(crate) fn start(
        node: &Arc<Node>,
        service: &Arc<Service>,
        id: u64,
        address: HostPort,
    ) -> io::Result<Link> {
        let waker = Arc::new(Wake::new()?);
        let (sender, requests) = mpsc::channel();
        let node = Arc::clone(node);
        let service = Arc::clone(service);
        let thread = LinkThread { node, service, id, address, requests, waker: Arc::clone(&waker) };
        base::thread::spawn("region-link", OnPanic::ExitProcess, move || thread.run())?;
        Ok(Link { requests: sender, waker })
    }

    /// Sends a request, unless `connection` has failed in the meantime.
    pub(crate) fn send(&self, connection: u64, request: Outgoing) {
        // The thread outlives this handle.
        let _ = self.requests.send((connection, request));
        self.waker.wake();
    }
}

impl LinkThread {
    fn run(self) {
        for connection in 1.. {
            let Err(error) = self.serve(connection) else {
                return;
            };
            let cause = match &error {
                LinkError::Closed => {
                    "the peer closed the connection; if that repeats, check that tls-replication matches its port".to_owned()
                }
                LinkError::TimedOut => "timed out waiting for a reply".to_owned(),
                error => error.to_string(),
            };
            self.service.send(Event::Link(self.id, LinkEvent::Failed(cause)));
            thread::sleep(Duration::from_millis(error.backoff().0));
            loop {
                match self.requests.try_recv() {
                    Ok(_) => {}
                    Err(TryRecvError::Empty) => break,
                    Err(TryRecvError::Disconnected) => return,
                }
            }
        }
    }

    /// Runs one connection. Returns `Ok` if the link has been dropped.
    fn serve(&self, connection: u64) -> Result<(), LinkError> {
        let report = |event| self.service.send(Event::Link(self.id, event));
        let options = Peer::Primary
            .options(&self.node, CONNECT_TIMEOUT)
            .with_login(Login::of_region(&self.node));
        let mut link = PeerLink::connect(&self.address, options)?;
        let mut decoder = Decoder::with_frame_bytes_max(REPLY_BYTES_MAX);
        // The sizes of the requests that have no reply yet.
        let mut awaited = VecDeque::new();
        let mut progress_at = clock::monotonic();
        loop {
            let ready =
                wake::wait(Some(&self.waker), &[link.watch()], SLEEP_MAX).pop().unwrap_or_default();
            if link.advance(ready)? {
                report(LinkEvent::Connected(connection));
            }
            if awaited.is_empty() {
                progress_at = clock::monotonic();
            }
            loop {
                match self.requests.try_recv() {
                    Ok((number, _)) if number != connection => {}
                    Ok((_, request)) => awaited.push_back(encode(request, link.output())?),
                    Err(TryRecvError::Empty) => break,
                    Err(TryRecvError::Disconnected) => return Ok(()),
                }
            }
            link.flush()?;
            link.read(READ_BYTES)?;
            while let Some(reply) = link.next_reply(&mut decoder)? {
                progress_at = clock::monotonic();
                let Some(bytes) = awaited.pop_front() else {
                    // A server that rejects a connection sends the reason first.
                    return Err(LinkError::Login(
                        reply.as_error().unwrap_or("unexpected reply".into()).into_owned(),
                    ));
                };
                report(LinkEvent::Reply(reply, bytes));
            }
            let allowance = Millis(awaited.iter().sum::<usize>() as u64 >> 10);
            if clock::monotonic().since(progress_at) > REPLY_TIMEOUT + allowance {
                return Err(LinkError::TimedOut);
            }
        }
    }
}

/// Appends a request to `output`, and returns its size.
fn encode(request: Outgoing, output: &mut Vec<u8>) -> io::Result<usize> {
    let (verb, option, bytes): (&[u8], &[u8], _) = match request {
        Outgoing::Close(cause) => return Err(io::Error::other(cause)),
        Outgoing::Greeting(bytes) => (b"SYNC", b"3", bytes),
        Outgoing::OldGreeting(bytes) => (b"SYNC", b"2", bytes),
        Outgoing::Frame(bytes) if bytes.len() < COMPRESSED_BYTES_MIN => (b"FRAME", b"0", bytes),
        Outgoing::Frame(bytes) => (b"FRAME", b"1", lz4_flex::block::compress_prepend_size(&bytes)),
    };
    let arguments: Vec<&[u8]> =
        [b"REGION", verb, option].into_iter().chain(bytes.chunks(CHUNK_BYTES)).collect();
    let before = output.len();
    resp::command_into(output, &arguments);
    Ok(output.len() - before)
}
