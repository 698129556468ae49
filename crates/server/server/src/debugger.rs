//! Script debugging sessions (SCRIPT DEBUG): their threads and client connections.
//!
//! Synchronous sessions have exclusive access to the keyspace and run one at a time, so they share one thread. Each
//! other session has its own thread and its own node, with copies of the keys that the script accesses.

use base::Millis;
use base::lock::{Mutex, Rank};
use base::thread::{self, OnPanic};
use engine::connections::client::ClientInfo;
use engine::pipeline::Worker;
use engine::process::placement::Slices;
use engine::scripts::debug_session::{Console, DebuggerInput};
use engine::{Node, Session};
use net::wake::{Watch, wait};
use resp::{Arguments, Limits, Parser, Progress};
use std::io;
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, Weak};
use std::time::Duration;
use transport::{Link, Read, Socket};

/// Maximum number of concurrent sessions that run on copies.
const COPYING_MAX: usize = 16;
/// A client that reads nothing of a reply for this long is considered disconnected.
const SEND_TIMEOUT: Millis = Millis(5_000);
/// Maximum size of a debugger command, in bytes.
const STEP_BYTES_MAX: usize = 1 << 20;
/// Maximum bytes per read.
const READ_BYTES: usize = 16 << 10;

/// The debugging sessions of a node.
#[derive(Debug)]
pub(crate) struct DebugSessions {
    node: Weak<Node>,
    /// The channel to the thread for synchronous sessions, which is started on first use.
    exclusive: Mutex<Option<Sender<DebugSession>>>,
    copying: Arc<AtomicUsize>,
}

/// A client that has left its event loop to debug a script.
#[derive(Debug)]
struct DebugSession {
    session: Box<Session>,
    client: Client,
}

impl DebugSessions {
    /// Creates the set without any sessions.
    pub(crate) fn new(node: &Arc<Node>) -> DebugSessions {
        let exclusive = Mutex::new(Rank::Leaf, None);
        DebugSessions { node: Arc::downgrade(node), exclusive, copying: Arc::default() }
    }

    /// Starts debugging the script of `session`. `unread` is the input received after that request.
    pub(crate) fn debug(&self, session: Box<Session>, socket: Socket, unread: Vec<u8>) {
        let Some(node) = self.node.upgrade() else { return };
        let id = session.info.id;
        let client = Client {
            link: Link::new(socket),
            info: Arc::clone(&session.info),
            input: unread,
            parser: Parser::new(),
            is_disconnected: false,
        };
        let is_synchronous = session.debug.as_ref().is_some_and(|follow| follow.is_synchronous);
        let debug_session = DebugSession { session, client };
        let started = if is_synchronous {
            self.start_exclusive(&node, debug_session)
        } else {
            self.start_with_copies(&node, debug_session)
        };
        if let Err(error) = started {
            tracing::warn!("Cannot start a thread for the script debugger: {error}");
            node.connections().clients().remove(id);
        }
    }

    fn start_exclusive(&self, node: &Arc<Node>, debug_session: DebugSession) -> io::Result<()> {
        let mut exclusive = self.exclusive.lock();
        if exclusive.is_none() {
            let (sender, debug_sessions) = channel::<DebugSession>();
            let node = Arc::clone(node);
            start("debugger", move || {
                node.services().take_slices(Slices::Background);
                let Some(mut worker) = Worker::new(&node) else {
                    return tracing::error!(
                        "Cannot start the script debugger: all worker slots are in use. \
                         This is a bug; please report it."
                    );
                };
                for debug_session in debug_sessions {
                    tracing::warn!(
                        "A synchronous script debugging session has started; other clients are \
                         blocked"
                    );
                    debug_session.run(&mut worker, &node, false);
                    tracing::warn!("The synchronous script debugging session has ended");
                }
            })?;
            *exclusive = Some(sender);
        }
        let is_sent = exclusive.as_ref().is_some_and(|sender| sender.send(debug_session).is_ok());
        if is_sent { Ok(()) } else { Err(io::ErrorKind::BrokenPipe.into()) }
    }

    fn start_with_copies(
        &self,
        node: &Arc<Node>,
        mut debug_session: DebugSession,
    ) -> io::Result<()> {
        if self.copying.fetch_add(1, Ordering::AcqRel) >= COPYING_MAX {
            self.copying.fetch_sub(1, Ordering::AcqRel);
            debug_session.client.send(b"-ERR Too many scripts are being debugged\r\n");
            node.connections().clients().remove(debug_session.session.info.id);
            return Ok(());
        }
        let node = Arc::clone(node);
        let copying = Arc::clone(&self.copying);
        let started = start("debugger-copies", move || {
            node.services().take_slices(Slices::Background);
            let own = node.for_copies();
            if let Some(mut worker) = Worker::new(&own) {
                debug_session.run(&mut worker, &node, true);
            }
            copying.fetch_sub(1, Ordering::AcqRel);
        });
        if started.is_err() {
            self.copying.fetch_sub(1, Ordering::AcqRel);
        }
        started
    }
}

fn start(name: &str, body: impl FnOnce() + Send + 'static) -> io::Result<()> {
    thread::spawn(name, OnPanic::ExitProcess, body).map(drop)
}

impl DebugSession {
    /// Runs the script for a client of `node`.
    fn run(self, worker: &mut Worker<'_>, node: &Arc<Node>, copies: bool) {
        let DebugSession { mut session, client } = self;
        worker.debug_script(&mut session, Box::new(client), copies.then(|| Arc::clone(node)));
        node.connections().clients().remove(session.info.id);
    }
}

/// The client's connection.
#[derive(Debug)]
struct Client {
    link: Link,
    info: Arc<ClientInfo>,
    input: Vec<u8>,
    parser: Parser,
    is_disconnected: bool,
}

impl Client {
    /// Waits until the socket is readable, or writable if `write` is set.
    fn wait(&self, write: bool, timeout: Millis) -> bool {
        let watch = Watch { fd: self.link.socket().as_fd(), read: !write, write };
        wait(None, &[watch], timeout).iter().any(|ready| ready.readable || ready.writable)
    }

    /// Parses the next request from the input buffer.
    fn next(&mut self) -> Option<DebuggerInput> {
        let mut words = Arguments::new();
        let limits = Limits::default();
        loop {
            match self.parser.parse(&self.input, &limits, &mut words) {
                Ok(Progress::Complete { consumed }) => {
                    let received = words.iter(&self.input).map(<[u8]>::to_vec).collect();
                    self.input.drain(..consumed);
                    return Some(DebuggerInput::CommandArgs(received));
                }
                Ok(Progress::Empty { consumed }) => drop(self.input.drain(..consumed)),
                Ok(Progress::Incomplete { .. }) if self.input.len() > STEP_BYTES_MAX => {
                    return Some(DebuggerInput::Malformed("max client buffer reached".to_owned()));
                }
                Ok(Progress::Incomplete { .. }) => return None,
                Err(_) => return Some(DebuggerInput::Malformed("protocol error".to_owned())),
            }
        }
    }
}

impl Console for Client {
    fn send(&mut self, replies: &[u8]) {
        self.link.output().extend_from_slice(replies);
        while !self.is_disconnected && self.link.unsent() > 0 {
            self.is_disconnected = match self.link.flush() {
                Ok(0) => !self.wait(true, SEND_TIMEOUT),
                Ok(_) => false,
                Err(_) => true,
            };
        }
    }

    fn receive(&mut self, timeout: Duration) -> Option<DebuggerInput> {
        if self.is_disconnected || self.info.is_closing() {
            return Some(DebuggerInput::End);
        }
        if let Some(received) = self.next() {
            return Some(received);
        }
        let timeout = Millis(u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX));
        if !self.wait(false, timeout) {
            return None;
        }
        match self.link.read(&mut self.input, READ_BYTES) {
            Ok(Read::Some(_)) => self.next(),
            Ok(Read::Nothing) => None,
            Ok(Read::End) | Err(_) => {
                self.is_disconnected = true;
                Some(DebuggerInput::End)
            }
        }
    }
}
