//! Turns a host and port into a connected socket, without blocking.
//!
//! The addresses of a name are tried in turn, starting with the one that last accepted a connection. If all fail, the error
//! of that first address is reported. A refusal is not reported if another address timed out, because the peer may be
//! running there.

use super::error::LinkError;
use super::options::LinkOptions;
use super::resolver::{Lookup, Resolver};
use crate::addresses::is_missing;
use crate::reserve;
use crate::wake::{Ready, Wake, Watch};
use base::{HostPort, Millis, clock};
use std::collections::VecDeque;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use transport::Socket;

/// The timeout of a lookup. It is independent of the link's timeout, so that a slow name server does not prevent connecting.
const LOOKUP_TIMEOUT: Millis = Millis(30_000);
/// The minimum interval between warnings about the source address.
const WARNING_INTERVAL: Millis = Millis(60_000);

/// The earliest time of the next warning about the source address, which all links share.
static NEXT_WARNING_MS: AtomicU64 = AtomicU64::new(0);

/// The operation that a dialer waits for.
pub(super) enum Step {
    Lookup(Lookup, Arc<Wake>),
    Connect(Arc<Socket>, IpAddr),
}

impl Step {
    pub(super) fn watch(&self) -> Watch<'_> {
        match self {
            Step::Lookup(_, wake) => Watch { fd: wake.as_fd(), read: true, write: false },
            Step::Connect(socket, _) => Watch { fd: socket.as_fd(), read: false, write: true },
        }
    }
}

/// The state of a [`Step`] after an event.
pub(super) enum Progress {
    Pending,
    Next(Step),
    Connected(Arc<Socket>),
}

pub(super) struct Dialer {
    resolver: &'static Resolver,
    to: HostPort,
    pub(super) options: LinkOptions,
    /// The addresses of [`LinkOptions::source`], once they are resolved.
    sources: Option<Vec<IpAddr>>,
    /// The addresses of the host that have not been tried, once they are resolved.
    candidates: Option<VecDeque<SocketAddr>>,
    /// The address that has accepted the connection, or else the first one that was tried.
    pub(super) ip: Option<IpAddr>,
    failure: Option<LinkError>,
    /// When the current step times out.
    pub(super) deadline: Millis,
}

impl Dialer {
    pub(super) fn new(resolver: &'static Resolver, to: &HostPort, options: LinkOptions) -> Dialer {
        let sources = match options.source.as_str() {
            "" => Some(Vec::new()),
            source => source.parse().ok().map(|ip| vec![ip]),
        };
        let candidates = to.host.parse().ok().map(|ip| [SocketAddr::new(ip, to.port)].into());
        let to = to.clone();
        let deadline = Millis(0);
        Dialer { resolver, to, options, sources, candidates, ip: None, failure: None, deadline }
    }

    /// Starts the next lookup or connection attempt.
    pub(super) fn next_step(&mut self) -> Result<Step, LinkError> {
        if self.sources.is_none() || self.candidates.is_none() {
            let host = if self.sources.is_none() { &self.options.source } else { &self.to.host };
            let wake = Arc::new(Wake::new().map_err(LinkError::Connect)?);
            reserve::check(&wake).map_err(LinkError::Connect)?;
            let of_resolver = Arc::clone(&wake);
            self.deadline = clock::monotonic() + LOOKUP_TIMEOUT;
            return Ok(Step::Lookup(self.resolver.start(host, move || of_resolver.wake()), wake));
        }
        while let Some(mut address) = self.candidates.as_mut().and_then(VecDeque::pop_front) {
            address.set_port(self.to.port);
            self.ip.get_or_insert(address.ip());
            let sources = self.sources.as_deref().unwrap_or_default();
            match Socket::begin(address, sources, |error| self.warn_of_source(&error.into())) {
                Ok(socket) => {
                    reserve::check(&socket).map_err(LinkError::Connect)?;
                    self.deadline = clock::monotonic() + self.options.timeout;
                    let socket = self.encrypt(socket).map_err(LinkError::TlsConfig)?;
                    return Ok(Step::Connect(Arc::new(socket), address.ip()));
                }
                Err(error) => self.record_failure(error),
            }
        }
        let no_address = || LinkError::Resolve(format!("{} has no address", self.to.host));
        Err(self.failure.take().unwrap_or_else(no_address))
    }

    pub(super) fn advance(&mut self, step: &Step, ready: Ready) -> Result<Progress, LinkError> {
        let is_late = clock::monotonic() >= self.deadline;
        match step {
            Step::Lookup(lookup, _) => match lookup.result() {
                Some(result) => self.record_lookup(result)?,
                None if is_late => {
                    self.record_lookup(Err(LinkError::Resolve(
                        "the DNS lookup timed out".to_owned(),
                    )))?;
                }
                None => return Ok(Progress::Pending),
            },
            Step::Connect(socket, ip) if ready.writable => match socket.connected() {
                Ok(()) => {
                    (self.ip, self.candidates) = (Some(*ip), None);
                    if self.to.host.parse::<IpAddr>().is_err() {
                        self.resolver.prefer(&self.to.host, *ip);
                    }
                    return Ok(Progress::Connected(Arc::clone(socket)));
                }
                Err(error) => self.record_failure(error),
            },
            Step::Connect(..) if is_late => self.record_failure(io::ErrorKind::TimedOut.into()),
            Step::Connect(..) => return Ok(Progress::Pending),
        }
        self.next_step().map(Progress::Next)
    }

    fn encrypt(&self, socket: Socket) -> io::Result<Socket> {
        match &self.options.tls {
            Some(tls) => tls.connector()?.connect(socket, None),
            None => Ok(socket),
        }
    }

    fn record_lookup(&mut self, result: Result<&[SocketAddr], LinkError>) -> Result<(), LinkError> {
        if self.sources.is_some() {
            self.candidates = Some(result?.iter().copied().collect());
        } else {
            let found = result.inspect_err(|error| self.warn_of_source(error)).unwrap_or_default();
            self.sources = Some(found.iter().map(SocketAddr::ip).collect());
        }
        Ok(())
    }

    fn record_failure(&mut self, error: io::Error) {
        let error = match error.kind() {
            io::ErrorKind::ConnectionRefused => LinkError::Refused,
            io::ErrorKind::TimedOut => LinkError::ConnectTimeout,
            _ => LinkError::Connect(error),
        };
        let replaces = match (&self.failure, &error) {
            (None, _) | (Some(LinkError::Refused), LinkError::ConnectTimeout) => true,
            // For example, `localhost` may have an IPv6 address on a host without IPv6.
            (Some(LinkError::Connect(first)), _) => is_missing(first),
            _ => false,
        };
        if replaces {
            self.failure = Some(error);
        }
    }

    fn warn_of_source(&self, error: &LinkError) {
        let now = clock::monotonic();
        if now.0 >= NEXT_WARNING_MS.load(Ordering::Relaxed) {
            NEXT_WARNING_MS.store((now + WARNING_INTERVAL).0, Ordering::Relaxed);
            tracing::warn!("Connecting without bind-source-addr {}: {error}", self.options.source);
        }
    }
}

/// If the caller's own timeout expires first, its next link continues with the next address.
impl Drop for Dialer {
    fn drop(&mut self) {
        if let Some(next) = self.candidates.as_ref().and_then(VecDeque::front) {
            self.resolver.prefer(&self.to.host, next.ip());
        }
    }
}
