//! The HTTP pages on `metrics-port`: the server's metrics and the console of its group.
//!
//! Each request runs as a client of the server, with the credentials that the browser or Prometheus sends, so a page
//! shows only what that user may query. The pages are served by their own threads. To the event loops, a request is an
//! ordinary client that connects from within the process.
//!
//! If the port cannot be opened, the server still starts, because serving data matters more than the pages.

use super::console::{self, Console, PageError, VIEWS};
use super::guard::{EmbeddedSentinel, is_own, reachable};
use super::{Doctor, sentinel_mode};
use crate::bind::addresses;
use crate::sentinel;
use crate::tls::Tls;
use base::HostPort;
use base::lock::{Mutex, Rank};
use base::thread::{self, OnPanic};
use client::{Client, ConnectionConfig};
use engine::Node;
use exporter::live::timeline::Timeline;
use exporter::live::{self, FILES, POLICY};
use exporter::{CONTENT_TYPE, Connection};
use net::{Listener, LoopHandle};
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;
use web::{Encrypt, Request, Response};

const REALM: &str = "redoubt";
/// Listen backlog of the metrics port.
const BACKLOG: i32 = 511;
/// The timeout for queries to this server.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for queries to other nodes. It is short so that the page shows a failed node quickly.
const PEER_TIMEOUT: Duration = Duration::from_millis(500);

/// The state needed to render the pages.
struct Pages {
    node: Arc<Node>,
    entrance: Arc<LoopHandle>,
    tls: Arc<Tls>,
    sentinel: Option<EmbeddedSentinel>,
    timeline: Arc<Timeline>,
    console: Console,
    doctor: Option<Doctor>,
    /// The pages use TLS, because the server had no plaintext port at startup.
    is_https: bool,
    /// The nodes that the last state has found. A trusted node remains trusted for as long as it is listed,
    /// so that replicas are still shown when their primary is down.
    peers: Mutex<live::Addresses>,
    /// Dropping a listener shuts its socket down, including the duplicate that the HTTP server uses.
    listeners: Vec<Listener>,
}

/// Starts serving the pages if `metrics-port` is set.
pub(super) fn start(
    node: &Arc<Node>,
    entrance: Option<&Arc<LoopHandle>>,
    sentinel: Option<&sentinel::Handle>,
    tls: &Arc<Tls>,
    doctor: Option<Doctor>,
) {
    let settings = node.settings();
    let port = u16::try_from(settings.metrics_port.get()).unwrap_or(0);
    let Some(entrance) = entrance.filter(|_| port > 0) else { return };
    let listeners = match net::listen(&addresses(settings), port, false, BACKLOG) {
        Ok(listeners) => listeners,
        Err(error) => {
            tracing::warn!("Cannot serve metrics on port {port}: {error}");
            return;
        }
    };
    let pages = Pages {
        node: Arc::clone(node),
        entrance: Arc::clone(entrance),
        tls: Arc::clone(tls),
        sentinel: sentinel.map(|sentinel| sentinel_mode::embedded(settings, sentinel, tls)),
        timeline: Arc::default(),
        console: Console::new(node),
        doctor,
        is_https: settings.port.get() == 0 && settings.tls_port.get() > 0,
        peers: Mutex::new(Rank::Leaf, live::Addresses::new()),
        listeners,
    };
    pages.follow_sentinel();
    pages.watch_cluster();
    let sampled = Arc::clone(node);
    spawn("metrics-history", move || console::record_history(&sampled));
    let encrypt = pages.is_https.then(|| {
        let shared_config = Arc::clone(tls.shared_config());
        Arc::new(move |socket| shared_config.accept(socket)) as Arc<Encrypt>
    });
    let pages = Arc::new(pages);
    for listener in &pages.listeners {
        let pages = Arc::clone(&pages);
        let started = listener.as_fd().try_clone_to_owned().and_then(|socket| {
            web::serve(TcpListener::from(socket), encrypt.clone(), move |request| {
                pages.answer(request)
            })
        });
        if let Err(error) = started {
            tracing::warn!("Cannot serve metrics on port {port}: {error}");
        }
    }
}

fn spawn(name: &str, body: impl FnOnce() + Send + 'static) {
    if let Err(error) = thread::spawn(name, OnPanic::ExitThread, body) {
        tracing::warn!("Cannot start a metrics thread: {error}");
    }
}

impl Pages {
    /// Records the events of the embedded sentinel.
    fn follow_sentinel(&self) {
        let Some(embedded) = self.sentinel.clone() else { return };
        let timeline = Arc::clone(&self.timeline);
        let connect = move || {
            embedded.connect().ok_or_else(|| "cannot connect to the embedded sentinel".to_owned())
        };
        spawn("metrics-events", move || timeline.follow(&connect));
    }

    /// Records the failures and failovers in the cluster.
    fn watch_cluster(&self) {
        if self.node.settings().cluster_enabled.get() {
            let node = Arc::clone(&self.node);
            let timeline = Arc::clone(&self.timeline);
            spawn("metrics-events", move || {
                timeline.watch_cluster(&|| console::cluster_nodes(&node));
            });
        }
    }

    fn answer(&self, request: &Request) -> Response {
        if let Some(response) = self.protects(request) {
            return response;
        }
        let path = request.path.as_str();
        let file = FILES.iter().find(|(known, ..)| *known == path);
        if file.is_none()
            && !["/metrics", "/state", "/findings"].contains(&path)
            && !VIEWS.contains(&path)
        {
            return Response::text(404, "404 page not found");
        }
        let json = |text: String| Response::page("application/json", text);
        let made = self.enter(request).and_then(|mut own| match (file, path) {
            (Some((_, kind, content)), _) => {
                Ok(Response::page(kind, *content).with_header("Content-Security-Policy", POLICY))
            }
            (_, "/metrics") => live::metrics(&mut own, self.ask_sentinel(), &self.timeline)
                .map(|page| Response::page(CONTENT_TYPE, page))
                .map_err(PageError::Query),
            (_, "/state") => self.state(request, &mut own).map(json),
            (_, "/findings") => self.findings(request, &mut own).map(json),
            _ => self.view(request, own),
        });
        made.unwrap_or_else(|error| refusal(&error.to_string()))
    }

    fn state(&self, request: &Request, own: &mut Connection) -> Result<String, PageError> {
        let before = self.peers.lock().clone();
        let trusts = |node: &HostPort, is_trusted: bool| {
            is_trusted || before.get(node) == Some(&true) || is_own(self.node.settings(), node)
        };
        let reach = |node: &HostPort, is_trusted| {
            self.reach(node, trusts(node, is_trusted), request).map_err(|error| error.to_string())
        };
        let options = self.console.state_options(request);
        let (mut state, known) =
            live::state(own, self.ask_sentinel(), &reach, &self.timeline, &options)?;
        let peers = known.into_iter().map(|(node, is_trusted)| {
            let is_trusted = trusts(&node, is_trusted);
            (node, is_trusted)
        });
        let peers: live::Addresses = peers.collect();
        // The page links to the consoles of other nodes, where the user enters a password.
        for node in state["nodes"].as_array_mut().into_iter().flatten() {
            let address = node["address"].as_str();
            if peers
                .iter()
                .any(|(peer, is_trusted)| !is_trusted && address == Some(&peer.to_string()))
            {
                node["metrics_port"].take();
            }
        }
        *self.peers.lock() = peers;
        state["token"] = self.console.token.as_str().into();
        Ok(state.to_string())
    }

    /// Returns a view of the node that the request names, or of this node.
    fn view(&self, request: &Request, own: Connection) -> Result<Response, PageError> {
        let name = request.parameter(&["node"]);
        let connection = name.map_or(Ok(own), |name| self.reach_peer(name, request))?;
        let connect = |node: &HostPort| {
            self.reach_peer(&node.to_string(), request).map_err(|error| error.to_string())
        };
        self.console.view(request, connection, &connect)
    }

    /// Connects to the node `name`, if the last state has found it.
    fn reach_peer(&self, name: &str, request: &Request) -> Result<Connection, PageError> {
        let peers = self.peers.lock().clone();
        let peer = peers.into_iter().find(|(peer, _)| peer.to_string() == name);
        let (peer, is_trusted) = peer.ok_or(PageError::UnknownNode)?;
        self.reach(&peer, is_trusted, request)
    }

    /// Returns the report of `redoubt doctor`, which connects with the credentials of the request.
    fn findings(&self, request: &Request, own: &mut Connection) -> Result<String, PageError> {
        let doctor = self.doctor.ok_or(PageError::NoDoctor)?;
        // This finds the trusted nodes. It fails without the permission for INFO, instead of reporting all as failed.
        self.state(request, own)?;
        let settings = self.node.settings();
        let encrypts = settings.tls_port.get() > 0
            && (settings.tls_replication.get() || settings.port.get() == 0 || self.is_https);
        let port =
            u16::try_from(if encrypts { settings.tls_port.get() } else { settings.port.get() })
                .unwrap_or(0);
        let server = self.listeners.first().and_then(Listener::address).filter(|_| port > 0);
        let server =
            server.map(|address| SocketAddr::new(address.ip(), port)).ok_or(PageError::NoPort)?;
        // The address under which other nodes list this one is preferred, because the report names nodes by address.
        let peers = self.peers.lock().clone();
        let mut addresses: Vec<HostPort> =
            peers.into_iter().filter_map(|(node, is_trusted)| is_trusted.then_some(node)).collect();
        if !addresses.iter().any(|node| is_own(settings, node)) {
            addresses.push(reachable(server));
        }
        let mut connector = self.connector(request, encrypts)?;
        connector.restrict_to(addresses.iter().cloned().collect());
        Ok(doctor(&connector, &addresses))
    }

    /// Returns the settings for connections with the credentials of the request. A password that has arrived over TLS
    /// never leaves without it.
    fn connector(&self, request: &Request, encrypts: bool) -> Result<ConnectionConfig, PageError> {
        let encrypts = encrypts || self.is_https && request.login.is_some();
        let tls = encrypts.then(|| self.tls.shared_config().connector()).transpose()?;
        Ok(ConnectionConfig::with_credentials(request.login.clone(), tls))
    }

    /// Applies protected mode. Rejects requests from other hosts, and requests from a local browser under a foreign
    /// host name (DNS rebinding).
    fn protects(&self, request: &Request) -> Option<Response> {
        let is_open = || {
            let user = self.node.connections().accounts().user(b"default");
            user.is_some_and(|user| user.needs_no_password())
        };
        let is_local =
            request.peer.ip().to_canonical().is_loopback() && is_local_host(&request.host);
        let refuses = self.node.settings().protected_mode.get() && !is_local && is_open();
        let text = "DENIED Redis is running in protected mode: these pages are only served locally until the default \
                    user has a password";
        refuses.then(|| Response::text(403, text))
    }

    /// Connects to this server with the credentials of the request.
    fn enter(&self, request: &Request) -> Result<Connection, PageError> {
        let socket = self.entrance.connect().and_then(|socket| {
            socket.set_read_timeout(Some(TIMEOUT))?;
            socket.set_write_timeout(Some(TIMEOUT))?;
            Ok(socket)
        });
        let client = Client::over(socket?);
        let mut connection = log_in(client, request)?;
        match connection.query(&["PING"]) {
            Err(text) if text.starts_with("NOAUTH") => Err(PageError::Query(text)),
            _ => Ok(connection),
        }
    }

    /// Connects to another node with the credentials of the request.
    fn reach(
        &self,
        node: &HostPort,
        is_trusted: bool,
        request: &Request,
    ) -> Result<Connection, PageError> {
        let mut connector = self.connector(request, self.node.settings().tls_replication.get())?;
        if !is_trusted {
            connector.restrict_to(BTreeSet::new());
        }
        Ok(Connection::new(connector.connect(node, PEER_TIMEOUT)?))
    }

    fn ask_sentinel(&self) -> Option<Connection> {
        self.sentinel.as_ref()?.connect().map(Connection::new)
    }
}

fn log_in(mut client: Client, request: &Request) -> Result<Connection, PageError> {
    if let Some((user, password)) = &request.login {
        let user = Some(user.as_str()).filter(|user| !user.is_empty());
        client.auth(user, password)?;
    }
    Ok(Connection::new(client))
}

/// Returns whether the Host header is empty, an IP address or `localhost`.
fn is_local_host(host: &str) -> bool {
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    };
    let name = name.trim_matches(['[', ']']);
    name.is_empty() || name == "localhost" || name.parse::<IpAddr>().is_ok()
}

/// Converts an error reply of the server to an HTTP response.
fn refusal(text: &str) -> Response {
    match text.split(' ').next() {
        Some("NOAUTH" | "WRONGPASS") => Response::unauthorized(REALM, text),
        Some("NOPERM") => Response::text(403, text),
        Some("ERR") => Response::text(400, text),
        _ => Response::text(503, text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_local_host_header_is_an_address_or_localhost() {
        for host in ["", "localhost", "localhost:16379", "127.0.0.1:1", "[::1]", "[::1]:7"] {
            assert!(is_local_host(host), "{host}");
        }
        for host in
            ["example.com", "example.com:16379", "localhost.example.com", "127.0.0.1.nip.io"]
        {
            assert!(!is_local_host(host), "{host}");
        }
    }
}
