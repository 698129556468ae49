//! A connection to another node, by which requests of many clients go.

use super::super::Shared;
use crate::wake::Ready;
use base::{HostPort, Millis, clock};
use resp::Value;
use resp::value::Decoder;
use std::collections::VecDeque;
use std::io;
use std::net::ToSocketAddrs;
use std::sync::Arc;
use transport::{Read, Socket};

/// Bytes that are read at once.
const READ_BYTES_MAX: usize = 64 << 10;
/// So long a connection may be in the making.
const CONNECT_MAX: Millis = Millis(2_000);

/// Whom the next answer is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Awaited {
    /// Nobody.
    Nothing,
    /// Whoever says who this node is: without it nothing else is answered.
    Login,
    /// A part of a job.
    Part(u64, usize),
}

/// An answer to a part of a job.
pub(super) struct Heard {
    pub(super) job: u64,
    pub(super) part: usize,
    pub(super) answer: Value,
}

pub(super) struct Link {
    bytes: transport::Link,
    /// Until when it must have come about; `None` once it has.
    deadline: Option<Millis>,
    input: Vec<u8>,
    decoder: Decoder,
    awaited: VecDeque<Awaited>,
    used_at: Millis,
}

impl Link {
    /// Begins to connect; what is asked meanwhile waits.
    pub(super) fn open(
        shared: &Shared,
        to: &HostPort,
        is_newer: bool,
        db: u32,
    ) -> io::Result<Link> {
        let settings = &shared.node.settings;
        let mut found = (to.host.as_str(), to.port).to_socket_addrs()?;
        let at = found.next().ok_or(io::ErrorKind::NotFound)?;
        let sources = net::sources(&settings.bind_source_addr.string());
        let mut socket = Socket::begin(at, &sources, |_| ())?;
        if settings.tls_cluster.get() {
            socket = shared.node.tls.connector()?.connect(socket, None)?;
        }
        let now = clock::monotonic();
        let mut link = Link {
            bytes: transport::Link::new(socket),
            deadline: Some(now + CONNECT_MAX),
            input: Vec::new(),
            decoder: Decoder::new(),
            awaited: VecDeque::new(),
            used_at: now,
        };
        let (user, password) = (settings.masteruser.string(), settings.masterauth.string());
        if !password.is_empty() {
            let mut login = Vec::new();
            let user = if user.is_empty() { "default" } else { &user };
            resp::command_into(&mut login, &["AUTH", user, &password]);
            link.ask(&login, Awaited::Login);
        }
        if is_newer {
            link.ask(b"*2\r\n$5\r\nHELLO\r\n$1\r\n3\r\n", Awaited::Login);
        }
        if db != 0 {
            let mut select = Vec::new();
            resp::command_into(&mut select, &["SELECT", &db.to_string()]);
            link.ask(&select, Awaited::Login);
        }
        Ok(link)
    }

    /// Sends a request, whose answer is for `whom`.
    pub(super) fn ask(&mut self, request: &[u8], whom: Awaited) {
        self.bytes.output().extend_from_slice(request);
        self.expect(whom);
        self.used_at = clock::monotonic();
    }

    /// An answer more will come.
    pub(super) fn expect(&mut self, whom: Awaited) {
        self.awaited.push_back(whom);
    }

    /// Its socket, and whether room in it is waited for.
    pub(super) fn watched(&self) -> (Arc<Socket>, bool) {
        (Arc::clone(self.bytes.socket()), self.deadline.is_some() || self.bytes.unsent() > 0)
    }

    /// Sends what can be sent.
    pub(super) fn flush(&mut self) -> io::Result<()> {
        match self.deadline {
            None => self.bytes.flush().map(drop),
            Some(deadline) if clock::monotonic() < deadline => Ok(()),
            Some(_) => Err(io::ErrorKind::TimedOut.into()),
        }
    }

    /// Something has happened at the socket: gives the answers that have come, and why it is over if it is.
    pub(super) fn tend(&mut self, ready: Ready) -> (Vec<Heard>, Option<String>) {
        let mut heard = Vec::new();
        let ended = self.try_tend(ready, &mut heard);
        (heard, ended.err())
    }

    fn try_tend(&mut self, ready: Ready, heard: &mut Vec<Heard>) -> Result<(), String> {
        let reason = |error: io::Error| base::reason(&error);
        if self.deadline.is_some() {
            if !ready.writable {
                return Ok(());
            }
            self.bytes.socket().connected().map_err(reason)?;
            self.deadline = None;
        }
        self.bytes.flush().map_err(reason)?;
        let read = self.bytes.read(&mut self.input, READ_BYTES_MAX).map_err(reason)?;
        let mut used = 0;
        loop {
            let rest = self.input.get(used..).unwrap_or_default();
            let decoded = self.decoder.decode(rest).map_err(|error| error.to_string())?;
            let Some((answer, len)) = decoded else { break };
            used += len;
            if matches!(answer.plain(), Value::Push(_)) {
                continue;
            }
            match self.awaited.pop_front() {
                Some(Awaited::Part(job, part)) => heard.push(Heard { job, part, answer }),
                Some(Awaited::Login) if answer.as_error().is_some() => {
                    return Err(answer.as_error().unwrap_or_default().into_owned());
                }
                _ => {}
            }
        }
        self.input.drain(..used);
        if self.input.is_empty() {
            self.input = Vec::new();
        }
        if read == Read::End { Err("it was closed".to_owned()) } else { Ok(()) }
    }

    /// The parts that lack their answers.
    pub(super) fn parts(&self) -> Vec<(u64, usize)> {
        let part = |awaited: &Awaited| match awaited {
            Awaited::Part(job, part) => Some((*job, *part)),
            _ => None,
        };
        self.awaited.iter().filter_map(part).collect()
    }

    /// Whether answers are awaited.
    pub(super) fn is_busy(&self) -> bool {
        !self.awaited.is_empty()
    }

    /// When it was used last.
    pub(super) fn used_at(&self) -> Millis {
        self.used_at
    }
}
