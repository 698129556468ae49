//! The pages of a server with `metrics-port`: its metrics, and the live page of its group.
//!
//! Whoever asks is a client of the server, with the name and the password that the browser or Prometheus gives: what a
//! page tells is what that client may ask for. The pages have threads of their own; loops see one more client, which
//! connects from within the process.
//!
//! Without the port the server serves all the same: a page is not worth the data.

use super::guard::Beside;
use super::{addresses, sentinel_mode};
use crate::sentinel;
use crate::tls::Tls;
use base::HostPort;
use engine::Node;
use exporter::live::timeline::Timeline;
use exporter::live::{self, PAGE, POLICY};
use exporter::{Asker, CONTENT_TYPE};
use net::{Listener, LoopHandle};
use std::net::{IpAddr, TcpListener};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::thread;
use std::time::Duration;
use web::{Encrypt, Request, Response};
use wireclient::{Address, Client};

const REALM: &str = "redoubt";
/// Connections that may wait to be accepted.
const BACKLOG: i32 = 511;
/// How long this server may take to answer a question.
const PATIENCE: Duration = Duration::from_secs(10);
/// The same for the other nodes: the page is to show soon that one is gone.
const PATIENCE_FOR_OTHERS: Duration = Duration::from_millis(500);

/// What the pages are made from.
struct Pages {
    node: Arc<Node>,
    entrance: Arc<LoopHandle>,
    tls: Arc<Tls>,
    sentinel: Option<Beside>,
    timeline: Arc<Timeline>,
    /// Dropping a listener shuts its socket down, including the duplicate that the HTTP server uses.
    listeners: Vec<Listener>,
}

/// Serves the pages, if the settings name a port for them.
pub(super) fn start(
    node: &Arc<Node>,
    entrance: Option<&Arc<LoopHandle>>,
    sentinel: Option<&sentinel::Handle>,
    tls: &Arc<Tls>,
) {
    let settings = &node.settings;
    let port = u16::try_from(settings.metrics_port.get()).unwrap_or(0);
    let Some(entrance) = entrance.filter(|_| port > 0) else { return };
    let listeners = match net::listen(&addresses(settings), port, false, BACKLOG) {
        Ok(listeners) => listeners,
        Err(error) => {
            tracing::warn!("There are no metrics: {error}");
            return;
        }
    };
    let pages = Pages {
        node: Arc::clone(node),
        entrance: Arc::clone(entrance),
        tls: Arc::clone(tls),
        sentinel: sentinel.map(|sentinel| sentinel_mode::beside(settings, sentinel, tls)),
        timeline: Arc::default(),
        listeners,
    };
    pages.follow_sentinel();
    // A server that speaks TLS alone does so here, too.
    let encrypt = (settings.port.get() == 0 && settings.tls_port.get() > 0).then(|| {
        let keeper = Arc::clone(tls.keeper());
        Arc::new(move |socket| keeper.accept(socket)) as Arc<Encrypt>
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
    if let Err(error) = thread::Builder::new().name(name.to_owned()).spawn(body) {
        tracing::warn!("There are no metrics: cannot start a thread: {error}");
    }
}

impl Pages {
    /// Keeps the events of the sentinel beside this server.
    fn follow_sentinel(&self) {
        let Some(beside) = self.sentinel.clone() else { return };
        let timeline = Arc::clone(&self.timeline);
        let connect = move || beside.connect().ok_or_else(|| "no sentinel answers".to_owned());
        spawn("metrics-events", move || timeline.follow(&connect));
    }

    fn answer(&self, request: &Request) -> Response {
        if let Some(response) = self.protects(request) {
            return response;
        }
        let page = match request.path.as_str() {
            "/" | "/metrics" | "/state" => self.enter(request).map_err(|text| refusal(&text)),
            _ => return Response::text(404, "404 page not found"),
        };
        let mut own = match page {
            Ok(own) => own,
            Err(response) => return response,
        };
        let made = match request.path.as_str() {
            "/metrics" => live::metrics(&mut own, self.ask_sentinel(), &self.timeline)
                .map(|page| Response::page(CONTENT_TYPE, page)),
            "/state" => {
                let reach = |node: &HostPort| self.reach(node, request);
                live::state(&mut own, self.ask_sentinel(), &reach, &self.timeline)
                    .map(|state| Response::page("application/json", state))
            }
            _ => Ok(Response::page("text/html; charset=utf-8", PAGE)
                .with_header("Content-Security-Policy", POLICY)),
        };
        made.unwrap_or_else(|text| refusal(&text))
    }

    /// Turns those away whom the server would turn away for where they come from: other machines, and pages of others
    /// in a browser on this one, whose names lead here only since their owner says so.
    fn protects(&self, request: &Request) -> Option<Response> {
        let is_open = || {
            let user = self.node.accounts.user(b"default");
            user.is_some_and(|user| user.needs_no_password())
        };
        let is_local = request.peer.ip().to_canonical().is_loopback() && is_here(&request.host);
        let refuses = self.node.settings.protected_mode.get() && !is_local && is_open();
        let text = "DENIED Redis is running in protected mode: its pages are only for this machine until the default \
                    user has a password";
        refuses.then(|| Response::text(403, text))
    }

    /// Connects to this server as whoever asks.
    fn enter(&self, request: &Request) -> Result<Asker, String> {
        let socket = self.entrance.connect().and_then(|socket| {
            socket.set_read_timeout(Some(PATIENCE))?;
            socket.set_write_timeout(Some(PATIENCE))?;
            Ok(socket)
        });
        let client = Client::over(socket.map_err(|error| error.to_string())?);
        let mut asker = log_in(client, request)?;
        match asker.ask(&["PING"]) {
            Err(text) if text.starts_with("NOAUTH") => Err(text),
            _ => Ok(asker),
        }
    }

    /// Connects to another node in the same way.
    fn reach(&self, node: &HostPort, request: &Request) -> Result<Asker, String> {
        let encrypts = self.node.settings.tls_replication.get();
        let connector = encrypts.then(|| self.tls.keeper().connector()).transpose();
        let connector = connector.map_err(|error| error.to_string())?;
        let tls = connector.as_ref().map(|connector| (connector, None));
        let address = Address::Tcp(node.clone());
        let client = Client::connect_over(&address, PATIENCE_FOR_OTHERS, tls);
        log_in(client.map_err(|error| exporter::reason(&error))?, request)
    }

    fn ask_sentinel(&self) -> Option<Asker> {
        self.sentinel.as_ref()?.connect().map(Asker::new)
    }
}

fn log_in(mut client: Client, request: &Request) -> Result<Asker, String> {
    if let Some((user, password)) = &request.login {
        let user = Some(user.as_str()).filter(|user| !user.is_empty());
        client.auth(user, password).map_err(|error| error.to_string())?;
    }
    Ok(Asker::new(client))
}

/// Whether the host that a browser believes to speak to is named by an address, or as this machine.
fn is_here(host: &str) -> bool {
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    };
    let name = name.trim_matches(['[', ']']);
    name.is_empty() || name == "localhost" || name.parse::<IpAddr>().is_ok()
}

/// What the server says to one who may not ask, as a browser understands it.
fn refusal(text: &str) -> Response {
    match text.split(' ').next() {
        Some("NOAUTH" | "WRONGPASS") => Response::wants_login(REALM, text),
        Some("NOPERM") => Response::text(403, text),
        _ => Response::text(503, text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_machine_is_named_by_address_or_as_localhost() {
        for host in ["", "localhost", "localhost:16379", "127.0.0.1:1", "[::1]", "[::1]:7"] {
            assert!(is_here(host), "{host}");
        }
        for host in
            ["example.com", "example.com:16379", "localhost.example.com", "127.0.0.1.nip.io"]
        {
            assert!(!is_here(host), "{host}");
        }
    }
}
