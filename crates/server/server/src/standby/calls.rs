//! Sends STANDBY requests to other servers. Each runs on a thread of its own, so an unreachable server delays no other.

use base::thread::OnPanic;
use base::{HostPort, Millis};
use engine::Node;
use net::peer::{BlockingLink, Login, Peer};
use standby::Report;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;

/// The timeout of a connection attempt and of a reply.
const TIMEOUT: Millis = Millis(2_000);
/// The maximum number of requests in progress, and of idle connections.
const CALLS_MAX: usize = 128;

/// The report of a server, or the reason why there is none.
pub(super) type Reply = Result<Report, CallError>;

/// The reason why a server has not returned its report.
#[derive(Debug, thiserror::Error)]
pub(super) enum CallError {
    #[error(transparent)]
    Link(net::peer::LinkError),
    #[error("it is not a Redoubt server that supports regions")]
    Unsupported,
    #[error("{0}")]
    Refused(String),
    #[error("invalid reply: {0}")]
    InvalidReply(standby::ParseError),
}

/// The requests in progress, each with a value of the caller, and the idle connections.
pub(super) struct Calls<T> {
    node: Arc<Node>,
    login: fn(&Node) -> Option<Login>,
    running: BTreeMap<HostPort, T>,
    idle: BTreeMap<HostPort, BlockingLink>,
    sender: Sender<(HostPort, Option<BlockingLink>, Reply)>,
    receiver: Receiver<(HostPort, Option<BlockingLink>, Reply)>,
}

impl<T> Calls<T> {
    /// Creates an empty set of requests, whose connections authenticate with `login`.
    pub(super) fn new(node: &Arc<Node>, login: fn(&Node) -> Option<Login>) -> Calls<T> {
        let (sender, receiver) = channel();
        let running = BTreeMap::new();
        let idle = BTreeMap::new();
        Calls { node: Arc::clone(node), login, running, idle, sender, receiver }
    }

    /// Sends `STANDBY` with `arguments`, unless `to` still has a request. The reply unparks the calling thread.
    pub(super) fn send(&mut self, to: &HostPort, arguments: &[&str], value: T) {
        if self.running.contains_key(to) || self.running.len() >= CALLS_MAX {
            return;
        }
        let words = ["STANDBY"].iter().chain(arguments);
        let request: Vec<String> = words.map(|&word| word.to_owned()).collect();
        let options =
            Peer::Primary.options(&self.node, TIMEOUT).with_login((self.login)(&self.node));
        let idle = self.idle.remove(to);
        let address = to.clone();
        let sender = self.sender.clone();
        let caller = thread::current();
        let body = move || {
            let link = idle.map_or_else(|| BlockingLink::connect(&address, options), Ok);
            let called = link.and_then(|mut link| Ok((link.call(&request)?, link)));
            let (reply, link) = match called {
                Ok((value, link)) => (interpret(&value), Some(link)),
                Err(error) => (Err(CallError::Link(error)), None),
            };
            // After an error, the next request logs in again. The receiver is gone after a role change.
            let _ = sender.send((address, link.filter(|_| reply.is_ok()), reply));
            caller.unpark();
        };
        // Without a thread, the caller's next poll repeats the request.
        if base::thread::spawn("standby-call", OnPanic::ExitProcess, body).is_ok() {
            self.running.insert(to.clone(), value);
        }
    }

    /// Returns the next reply that has arrived.
    pub(super) fn receive(&mut self) -> Option<(HostPort, T, Reply)> {
        let (address, link, reply) = self.receiver.try_recv().ok()?;
        if let Some(link) = link.filter(|_| self.idle.len() < CALLS_MAX) {
            self.idle.insert(address.clone(), link);
        }
        let value = self.running.remove(&address)?;
        Some((address, value, reply))
    }

    /// Closes the idle connection to `address`.
    pub(super) fn close(&mut self, address: &HostPort) {
        self.idle.remove(address);
    }
}

fn interpret(reply: &resp::Value) -> Reply {
    match reply.as_error() {
        Some(text) if text.starts_with("ERR unknown command") => Err(CallError::Unsupported),
        Some(text) => Err(CallError::Refused(text.chars().take(200).collect())),
        None => {
            Report::parse(&reply.as_text().unwrap_or_default()).map_err(CallError::InvalidReply)
        }
    }
}
