//! Accepts both plaintext and TLS on the pod's ports while a group turns TLS on or off.
//!
//! Each port of a server uses one protocol, and the ports are part of a node's identity, so they cannot change. In a
//! pod with a bridge, the server therefore listens on loopback, and the agent listens on the same ports at the pod's
//! address. The first byte of a connection shows its protocol. If that is the server's, the bytes are relayed
//! unchanged; otherwise the agent adds or removes TLS.
//!
//! A relayed client gains no privileges: it does not come from a loopback address, and has no client certificate unless it
//! presents its own. Only the cluster bus, which always requires a certificate, gets the pod's.

mod relay;

use super::shared::ServerStart;
use super::{Agent, log};
use crate::facts::{BUS_PORT_OFFSET, SENTINEL_PORT};
use base::Millis;
use relay::Relay;
use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
use rustix::io::{Errno, retry_on_intr};
use rustix::net::{self, AddressFamily, RecvFlags, SocketFlags, SocketType};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::os::fd::OwnedFd;
use std::thread;
use std::time::Duration;
use transport::Socket;
use transport::tls::{
    Acceptor, Authorities, ClientAuth, ClientTlsOptions, Connector, Pair, ServerTlsOptions,
};

/// The first byte of a TLS handshake. No RESP request or cluster bus message starts with it.
const HANDSHAKE: u8 = 22;
/// The pause before a failed operation is retried.
const PAUSE: Duration = Duration::from_millis(50);
/// The age at which the certificates are loaded again.
const CERTIFICATES_AGE_MAX: Millis = Millis(2_000);
/// The maximum number of connections. Beyond it, the oldest connection that has sent nothing is closed, or else the new one.
const CONNECTIONS_MAX: usize = 65_536;
const EVENTS_MAX: usize = 256;
const BACKLOG: i32 = 4096;
const KEEPALIVE_S: u64 = 300;

/// The listeners and connections. Each has an ID, which is the data of its epoll events.
struct Bridge<'a> {
    agent: &'a Agent,
    address: IpAddr,
    /// The server uses TLS.
    is_encrypted: bool,
    bus_port: Option<u16>,
    epoll: OwnedFd,
    listeners: BTreeMap<u64, TcpListener>,
    /// The clients that have sent nothing yet.
    undetected: BTreeMap<u64, Socket>,
    relays: BTreeMap<u64, Relay>,
    last_id: u64,
    contexts: Contexts,
    loaded_at: Millis,
}

/// The TLS configurations for the protocol that the server does not use.
struct Contexts {
    acceptor: Acceptor,
    client: Connector,
    node: Connector,
}

/// Returns the address on which the server listens if the bridge listens on `pod`.
pub(super) fn server_address(pod: IpAddr) -> IpAddr {
    match pod {
        // Such pods share a host, so each needs an address of its own.
        IpAddr::V4(pod) if pod.is_loopback() => Ipv4Addr::from_bits(pod.to_bits() ^ 0x80).into(),
        IpAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
    }
}

/// Relays connections for the life of the process, if the pod has a bridge. That is fixed when the pod is created.
pub(super) fn run(agent: &Agent) {
    let mut last_error = String::new();
    loop {
        thread::sleep(PAUSE);
        let Some(started) = agent.shared.running() else { continue };
        if !started.mounted.facts.has_bridge {
            return;
        }
        if let Err(error) = Bridge::listen(agent, &started).and_then(Bridge::serve)
            && error.to_string() != last_error
        {
            last_error = error.to_string();
            log(&format!("cannot accept plaintext and TLS at the pod's address: {error}"));
        }
    }
}

impl<'a> Bridge<'a> {
    fn listen(agent: &'a Agent, started: &ServerStart) -> io::Result<Bridge<'a>> {
        let facts = &started.mounted.facts;
        let address = agent.options.ip.ok_or_else(|| io::Error::other("POD_IP is not set"))?;
        let limit = getrlimit(Resource::Nofile);
        // Each client needs two descriptors. The bridge also works with a lower limit.
        let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
        let bus_port = facts.is_sharded.then(|| facts.port.saturating_add(BUS_PORT_OFFSET));
        let mut ports = vec![bus_port.unwrap_or(SENTINEL_PORT)];
        if !started.is_witness {
            let metrics = started.values.get("metrics-port").and_then(|port| port.parse().ok());
            ports.extend(metrics.filter(|port| *port > 0).into_iter().chain([facts.port]));
        }
        let epoll = epoll::create(CreateFlags::CLOEXEC)?;
        let mut listeners = BTreeMap::new();
        for (id, port) in (0..).zip(ports) {
            let listener = TcpListener::bind((address, port))?;
            listener.set_nonblocking(true)?;
            net::listen(&listener, BACKLOG)?;
            epoll::add(&epoll, &listener, EventData::new_u64(id), EventFlags::IN)?;
            listeners.insert(id, listener);
        }
        Ok(Bridge {
            agent,
            address,
            is_encrypted: facts.tls.is_some(),
            bus_port,
            epoll,
            last_id: listeners.len() as u64,
            listeners,
            undetected: BTreeMap::new(),
            relays: BTreeMap::new(),
            contexts: Contexts::load(agent)?,
            loaded_at: base::clock::monotonic(),
        })
    }

    fn serve(mut self) -> io::Result<()> {
        let mut events = Vec::with_capacity(EVENTS_MAX);
        let mut buffer = Vec::new();
        loop {
            retry_on_intr(|| epoll::wait(&self.epoll, spare_capacity(&mut events), None))?;
            for id in events.drain(..).map(|event| event.data.u64()) {
                // The process may be out of descriptors.
                if self.accept(id).is_err_and(|error| error.kind() != ErrorKind::WouldBlock)
                    && self.undetected.pop_first().is_none()
                {
                    thread::sleep(PAUSE);
                }
                // An error closes the connection, which is how the client learns of it.
                let _ = self.detect(id);
                if let Some(relay) = self.relays.get_mut(&id)
                    && !(relay.transfer(&mut buffer) && relay.watch(&self.epoll, id).is_ok())
                {
                    self.relays.remove(&id);
                }
            }
        }
    }

    /// Accepts a connection, if `id` is a listener.
    fn accept(&mut self, id: u64) -> io::Result<()> {
        let Some(listener) = self.listeners.get(&id) else { return Ok(()) };
        let client = Socket::accept(listener)?;
        client.set_keepalive(KEEPALIVE_S);
        self.last_id += 1;
        epoll::add(&self.epoll, &client, EventData::new_u64(self.last_id), EventFlags::IN)?;
        self.undetected.insert(self.last_id, client);
        if self.undetected.len() + self.relays.len() > CONNECTIONS_MAX {
            self.undetected.pop_first();
        }
        Ok(())
    }

    /// Connects a client to the server, if `id` is a client whose first byte has arrived.
    fn detect(&mut self, id: u64) -> io::Result<()> {
        let Some(mut client) = self.undetected.remove(&id) else { return Ok(()) };
        epoll::delete(&self.epoll, &client)?;
        let mut first = [0];
        if net::recv(&client, &mut first[..], RecvFlags::PEEK)?.0 == 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        let port = client.local()?.port();
        let mut server = self.connect(port)?;
        match (first == [HANDSHAKE], self.is_encrypted) {
            (true, false) => client = self.contexts().acceptor.accept(client)?,
            (false, true) if Some(port) == self.bus_port => {
                server = self.contexts().node.connect(server, None)?;
            }
            (false, true) => server = self.contexts().client.connect(server, None)?,
            _ => {}
        }
        self.relays.insert(id, Relay::new(client, server));
        Ok(())
    }

    /// Starts to connect to the server, from the pod's address.
    fn connect(&self, port: u16) -> io::Result<Socket> {
        let family =
            if self.address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
        let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
        let socket = net::socket_with(family, SocketType::STREAM, flags, None)?;
        net::bind(&socket, &SocketAddr::new(self.address, 0))?;
        match net::connect(&socket, &SocketAddr::new(server_address(self.address), port)) {
            Ok(()) | Err(Errno::INPROGRESS) => Ok(socket.into()),
            Err(error) => Err(error.into()),
        }
    }

    fn contexts(&mut self) -> &Contexts {
        let now = base::clock::monotonic();
        if now.since(self.loaded_at) >= CERTIFICATES_AGE_MAX {
            self.loaded_at = now;
            // Like the server, the bridge retains its certificates while the files are invalid.
            if let Ok(contexts) = Contexts::load(self.agent) {
                self.contexts = contexts;
            }
        }
        &self.contexts
    }
}

impl Contexts {
    fn load(agent: &Agent) -> io::Result<Contexts> {
        let [certificate, key, trusted] =
            ["tls.crt", "tls.key", "ca.crt"].map(|name| agent.paths.tls(name));
        let pair = Pair { certificate, key, password: Vec::new() };
        let options = ServerTlsOptions {
            pair: pair.clone(),
            authorities: Authorities { file: Some(trusted), directory: None },
            client_auth: ClientAuth::Optional,
            ..ServerTlsOptions::default()
        };
        // The server is this agent's child, on loopback, so its certificate needs no verification.
        let connector = |pair| {
            Connector::new(&ClientTlsOptions { pair, ..ClientTlsOptions::default() })
                .map_err(io::Error::other)
        };
        let acceptor = Acceptor::new(&options).map_err(io::Error::other)?;
        Ok(Contexts { acceptor, client: connector(None)?, node: connector(Some(pair))? })
    }
}
