//! The driver of the startup check (`sentinel::start`). That state machine decides the node's role, and this module
//! sends its queries.
//!
//! The server serves no client yet and has nothing else to do, so the queries are sent sequentially.

mod own;

use crate::sentinel::from_value;
use ::sentinel::start::{Peer, Query, REPLY_TIMEOUT, Start, Step, Verdict};
use ::sentinel::{Config, Reply};
use base::HostPort;
use client::Client;
use client::tls::Connector;
use conf::{OpenDiscovery, Settings};
use own::OwnAddresses;
pub use own::interfaces;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

/// The information needed to connect to the embedded sentinel.
#[derive(Clone, Debug)]
pub(crate) struct EmbeddedSentinel {
    /// The listening addresses of the embedded sentinel.
    pub(crate) addresses: Vec<SocketAddr>,
    /// The settings of the server, which determine the credentials.
    pub(crate) settings: Arc<Settings>,
    /// The TLS connector, if links between nodes are encrypted.
    pub(crate) encryption: Option<Connector>,
}

/// A user and a password. An empty user is `default`, and an empty password means no login.
#[derive(Default)]
struct Credentials {
    user: Vec<u8>,
    password: Vec<u8>,
}

impl EmbeddedSentinel {
    /// Connects to the embedded sentinel for discovery. Returns `None` if it does not respond.
    pub(crate) fn connect(&self) -> Option<Client> {
        self.connect_to(&Peer::OwnSentinel, &self.discovery_credentials())
    }

    fn connect_to(&self, peer: &Peer, credentials: &Credentials) -> Option<Client> {
        let connect = |address: &HostPort| connect(address, self.encryption.as_ref(), credentials);
        match peer {
            Peer::OwnSentinel => self.addresses.iter().find_map(|&own| connect(&reachable(own))),
            Peer::Sentinel(address) | Peer::Server(address) => connect(address),
        }
    }

    fn replication_credentials(&self) -> Credentials {
        Credentials {
            user: self.settings.masteruser.string().into(),
            password: self.settings.masterauth.string().into(),
        }
    }

    /// Returns credentials that suffice to list the groups of the embedded sentinel.
    fn discovery_credentials(&self) -> Credentials {
        let settings = &self.settings;
        let password = settings.sentinel_requirepass.string();
        if password.is_empty() && settings.sentinel_open_discovery.get() == OpenDiscovery::No {
            // The sentinel accepts any user of its server.
            return self.replication_credentials();
        }
        Credentials { user: Vec::new(), password: password.into() }
    }

    /// Returns the credentials for `query`, which are those that the sentinel itself uses for that recipient. `masteruser`
    /// may lack the permissions for INFO and for `SENTINEL REPORT-RESTART`.
    fn credentials(&self, config: &Config, query: &Query) -> Credentials {
        let group = query.group.as_ref().and_then(|name| config.groups.get(name));
        let Some(group) = group else { return self.discovery_credentials() };
        let of_group = Credentials {
            user: group.settings.auth_user.clone(),
            password: group.settings.auth_pass.clone(),
        };
        let has_own_password = !self.settings.sentinel_requirepass.string().is_empty();
        match query.to {
            Peer::Server(_) => of_group,
            Peer::Sentinel(_) if !config.settings.sentinel_pass.is_empty() => Credentials {
                user: config.settings.sentinel_user.clone(),
                password: config.settings.sentinel_pass.clone(),
            },
            _ if has_own_password => self.discovery_credentials(),
            // A sentinel without a password of its own accepts the users of its server.
            _ => of_group,
        }
    }
}

/// Performs the steps of `start` until this node's role is determined. `config` is that of the embedded sentinel, and
/// `listen` lets clients connect.
pub(crate) fn ask(
    settings: &Settings,
    embedded: &EmbeddedSentinel,
    config: &Config,
    mut start: Start,
    listen: impl Fn(),
) -> Verdict {
    loop {
        let now = base::clock::monotonic();
        match start.next(now) {
            Step::SendQuery(question) => {
                let answer = answer(embedded, config, &question);
                start.handle_reply(question, answer);
            }
            Step::LookUp(address) => {
                let is_own = is_own(settings, &address);
                start.handle_own(address, is_own);
            }
            Step::QueueClients => listen(),
            Step::Warn(text) => tracing::warn!("{text}"),
            // There are no events to wait for, only the deadline.
            Step::Wait(until) => thread::sleep(Duration::from_millis(until.since(now).0)),
            Step::Begin(verdict) => return verdict,
        }
    }
}

fn answer(embedded: &EmbeddedSentinel, config: &Config, query: &Query) -> Option<Reply> {
    let send = |credentials: Credentials| {
        let mut client = embedded.connect_to(&query.to, &credentials)?;
        client.call(&query.command).ok().map(from_value)
    };
    match (send(embedded.credentials(config, query))?, &query.to) {
        // The sentinel's saved password is outdated if it was changed while this node was down.
        (Reply::Error(_), Peer::Server(_)) => send(embedded.replication_credentials()),
        (Reply::Error(_), _) => send(embedded.discovery_credentials()),
        (reply, _) => Some(reply),
    }
}

/// Returns whether `address` refers to this node.
pub(super) fn is_own(settings: &Settings, address: &HostPort) -> bool {
    OwnAddresses::current(settings).is(address)
}

/// Returns the address for connecting to a listener that is bound to `address`.
pub(super) fn reachable(address: SocketAddr) -> HostPort {
    let host = match address.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => IpAddr::V4(Ipv4Addr::LOCALHOST),
        IpAddr::V6(ip) if ip.is_unspecified() => IpAddr::V6(Ipv6Addr::LOCALHOST),
        ip => ip,
    };
    HostPort::new(host.to_string(), address.port())
}

fn connect(
    address: &HostPort,
    encryption: Option<&Connector>,
    credentials: &Credentials,
) -> Option<Client> {
    let Credentials { user, password } = credentials;
    let target = client::Address::Tcp(address.clone());
    let encryption = encryption.map(|connector| (connector, None));
    let timeout = Duration::from_millis(REPLY_TIMEOUT.0);
    let mut client = Client::connect_over(&target, timeout, encryption).ok()?;
    if !password.is_empty() {
        let mut command = vec![&b"AUTH"[..], user, password];
        command.retain(|word| !word.is_empty());
        // The reply is ignored. A peer that rejects the password may still serve the query; otherwise that fails.
        client.call(&command).ok()?;
    }
    Some(client)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sentinel::{self, Options};
    use ::sentinel::start::DatasetHeader;
    use base::RunId;
    use conf::LoadRequest;
    use std::net::TcpListener;

    /// Reserves ports for the duration of the test. Nothing replies on them.
    fn ports<const N: usize>() -> ([TcpListener; N], [u16; N]) {
        let held = [(); N].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let ports = held.each_ref().map(|listener| listener.local_addr().unwrap().port());
        (held, ports)
    }

    /// Returns the verdict for a node with these settings and these sentinel lines.
    fn verdict(settings: &str, lines: &[&str]) -> Verdict {
        let request = LoadRequest { stdin: Some(settings.to_owned()), ..LoadRequest::default() };
        let settings = Settings::load(&request).unwrap().settings;
        let dir = tempfile::tempdir().unwrap();
        let options = Options::embedded(dir.path(), 0, sentinel::tests::config(lines));
        let options = Options { bind: vec!["127.0.0.1".into()], ..options };
        let handle = sentinel::start(options).unwrap();
        let embedded = EmbeddedSentinel {
            addresses: handle.addresses().to_vec(),
            settings: Arc::default(),
            encryption: None,
        };
        let mut start = Start::new(DatasetHeader::default(), RunId::zero(), 0, None);
        start.assume_new_group();
        let verdict = ask(&settings, &embedded, handle.initial_config(), start, || {});
        handle.stop();
        verdict
    }

    #[test]
    fn a_node_does_not_follow_itself_by_any_of_its_names() {
        let (_held, [own, other]) = ports();
        // Local addresses on which the node does not listen.
        let here = "127.0.0.8";
        let there = "127.0.0.9";
        let told = format!("replica-announce-port {other}");
        for (announced, told, host, port, expected) in [
            ("", "", "127.0.0.1", own, true),
            ("", "", "localhost", own, true),
            ("", "", "localhost", other, false),
            ("node1.invalid", "", "node1.invalid", own, true),
            (here, "", here, own, true),
            (here, "", there, own, false),
            (here, told.as_str(), here, other, true),
            (here, told.as_str(), here, own, false),
        ] {
            let announced = format!("replica-announce-ip \"{announced}\"\n{told}");
            let settings = format!("bind 127.0.0.1\nport {own}\n{announced}");
            let monitor = format!("monitor m {host} {port} 1");
            let found = verdict(&settings, &["resolve-hostnames yes", &monitor]);
            assert_eq!(found == Verdict::Primary, expected, "{settings} {monitor}: {found:?}");
        }
    }
}
