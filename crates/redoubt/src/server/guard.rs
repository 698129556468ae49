//! The driver of a start's questions (`sentinel::start`): who may serve is decided there, and asked here.
//!
//! The server is deaf meanwhile, so that nothing else is to be done, and one question follows the other.

mod own;

use crate::sentinel::from_value;
use ::sentinel::Reply;
use ::sentinel::start::{ANSWER_MAX, Head, Peer, Question, Start, Step, Verdict};
use base::{HostPort, RunId};
use conf::Settings;
use own::Own;
pub(crate) use own::interfaces;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::thread;
use std::time::Duration;
use wireclient::tls::Connector;
use wireclient::{Client, ClientError};

/// What the guard wants to know of the sentinel that runs beside the server.
#[derive(Clone, Debug)]
pub(crate) struct Beside {
    /// Where our sentinel listens.
    pub(crate) addresses: Vec<SocketAddr>,
    /// The settings of the server, which determine the credentials.
    pub(crate) settings: Arc<Settings>,
    /// What encrypts the links between nodes, if anything does.
    pub(crate) encryption: Option<Connector>,
}

impl Beside {
    /// Connects to it, if it answers.
    pub(crate) fn connect(&self) -> Option<Client> {
        let mut addresses = self.addresses.iter().map(|&address| reachable(address));
        addresses.find_map(|address| self.connect_to(&address))
    }

    /// Connects to a sentinel of the group.
    fn connect_to(&self, address: &HostPort) -> Option<Client> {
        let settings = &self.settings;
        let (user, password) = match settings.sentinel_requirepass.string() {
            // The sentinels require a user of their servers.
            own if own.is_empty()
                && settings.sentinel_open_discovery.get() == conf::OpenDiscovery::No =>
            {
                (settings.masteruser.string(), settings.masterauth.string())
            }
            own => (String::new(), own),
        };
        connect(address, self.encryption.as_ref(), (&user, &password))
    }
}

/// Asks until it is clear what this node is to be. `head` is what its data says of itself, and `group` the
/// replica group that it belongs to, with the newest epoch of that.
pub(crate) fn ask(
    settings: &Settings,
    beside: &Beside,
    head: Head,
    group: (RunId, u64),
) -> Verdict {
    let configured = settings.replicaof.get().as_deref().cloned();
    let mut start = Start::new(head, group, configured);
    loop {
        let now = base::clock::monotonic();
        match start.next(now) {
            Step::Ask(question) => {
                let answer = answer(settings, beside, &question);
                start.handle_answer(question, answer);
            }
            Step::LookUp(address) => {
                let is_own = Own::look(settings).is(&address);
                start.handle_own(address, is_own);
            }
            Step::Warn(text) => tracing::warn!("{text}"),
            // Nothing here can be waited for but time.
            Step::Wait(until) => thread::sleep(Duration::from_millis(until.since(now).0)),
            Step::Begin(verdict) => return verdict,
        }
    }
}

fn answer(settings: &Settings, beside: &Beside, question: &Question) -> Option<Reply> {
    let connect = |address: &HostPort, user: &str, password: &str| {
        connect(address, beside.encryption.as_ref(), (user, password))
    };
    let mut client = match &question.to {
        Peer::OwnSentinel => beside.connect(),
        Peer::Sentinel(address) => beside.connect_to(address),
        Peer::Server(address) => {
            connect(address, &settings.masteruser.string(), &settings.masterauth.string())
        }
    }?;
    client.call(&question.words).ok().map(from_value)
}

/// Where to connect to what listens on `address`.
fn reachable(address: SocketAddr) -> HostPort {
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
    (user, password): (&str, &str),
) -> Option<Client> {
    let target = wireclient::Address::Tcp(address.clone());
    let encryption = encryption.map(|connector| (connector, None));
    let patience = Duration::from_millis(ANSWER_MAX.0);
    let mut client = Client::connect_over(&target, patience, encryption).ok()?;
    if !password.is_empty() {
        match client.log_in((!user.is_empty()).then_some(user), password) {
            // A sentinel that rejects the password may still serve discovery; otherwise the query fails.
            Ok(()) | Err(ClientError::Refused(_)) => {}
            Err(_) => return None,
        }
    }
    Some(client)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sentinel::{self, Options};
    use conf::LoadRequest;
    use std::net::TcpListener;

    /// Ports that nobody else gets while the test holds them, and where nobody answers.
    fn ports<const N: usize>() -> ([TcpListener; N], [u16; N]) {
        let held = [(); N].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let ports = held.each_ref().map(|listener| listener.local_addr().unwrap().port());
        (held, ports)
    }

    /// The verdict for a node with these settings and the sentinel of these lines.
    fn verdict(settings: &str, lines: &[&str]) -> Verdict {
        let request = LoadRequest { stdin: Some(settings.to_owned()), ..LoadRequest::default() };
        let settings = Settings::load(&request).unwrap().settings;
        let dir = tempfile::tempdir().unwrap();
        let options = Options::embedded(dir.path(), 0, sentinel::tests::config(lines));
        let options = Options { bind: vec!["127.0.0.1".into()], ..options };
        let handle = sentinel::start(options).unwrap();
        let beside = Beside {
            addresses: handle.addresses().to_vec(),
            settings: Arc::default(),
            encryption: None,
        };
        let verdict = ask(&settings, &beside, Head::default(), (RunId::zero(), 0));
        handle.stop();
        verdict
    }

    #[test]
    fn a_node_does_not_follow_itself_by_any_of_its_names() {
        let (_held, [own, other]) = ports();
        // Of this machine, but not where the node listens.
        let (here, there) = ("127.0.0.8", "127.0.0.9");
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
