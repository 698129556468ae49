//! Looking at the nodes: what each says of itself, and what its sentinel says of the group.
//!
//! A server's share in this is seen by who watches it with MONITOR or counts its commands; a sentinel's is not.

use super::group::{Group, Node};
use resp::value::Value;
use std::time::Duration;
use wireclient::tls::Connector;
use wireclient::{Address, Client};

/// How long a node may take to answer a question.
const ANSWER_MS: u64 = 300;

/// What a node is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Role {
    /// It does not say.
    #[default]
    Unknown,
    Primary,
    Replica,
}

/// What one node says.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct NodeView {
    /// It answers and serves.
    pub(super) serves: bool,
    pub(super) role: Role,
    /// The end of its log, or what it has applied.
    pub(super) offset: u64,
    /// A replica that is attached to its primary.
    pub(super) is_linked: bool,
    /// Where its sentinel says the primary is; `None` if that does not answer.
    pub(super) primary: Option<Address>,
    /// How many other sentinels its sentinel knows.
    pub(super) other_sentinels: usize,
    /// How many replicas its sentinel knows.
    pub(super) known_replicas: usize,
}

/// An address that answers, and what it wants of whoever connects.
#[derive(Clone, Copy, Debug)]
pub(super) struct Door<'a> {
    pub(super) address: &'a Address,
    /// Empty for none.
    pub(super) password: &'a str,
    /// What encrypts the connection, if anything does.
    pub(super) tls: Option<&'a Connector>,
}

/// Connections to one node, kept between looks.
#[derive(Default)]
pub(super) struct Observer {
    server: Option<Client>,
    sentinel: Option<Client>,
}

impl Observer {
    /// Asks a node's sentinel about the group.
    pub(super) fn ask_sentinel(&mut self, group: &Group, node: &Node, view: &mut NodeView) {
        let request = ["SENTINEL", "MASTER", &group.name];
        let Some(door) = node.sentinel_door() else { return };
        let told = ask(&mut self.sentinel, door, &request);
        let field = |name: &str| field_of(told.as_ref()?, name);
        let count = |name: &str| field(name).and_then(|count| count.parse().ok());
        let port = field("port").and_then(|port| port.parse().ok());
        view.primary = field("ip").zip(port).map(|(host, port)| Address::tcp(host, port));
        view.other_sentinels = count("num-other-sentinels").unwrap_or_default();
        view.known_replicas = count("num-slaves").unwrap_or_default();
    }

    /// Asks a node's server about itself.
    pub(super) fn ask_server(&mut self, node: &Node, view: &mut NodeView) {
        let request = ["INFO", "replication", "persistence"];
        let told = ask(&mut self.server, node.server_door(), &request);
        let text = told.and_then(text_of).unwrap_or_default();
        let (role, offset) = match field(&text, "role") {
            Some("master") => (Role::Primary, "master_repl_offset"),
            Some("slave") => (Role::Replica, "slave_repl_offset"),
            _ => (Role::Unknown, ""),
        };
        view.role = role;
        view.offset = field(&text, offset).and_then(|at| at.parse().ok()).unwrap_or_default();
        view.is_linked = field(&text, "master_link_status") == Some("up");
        view.serves = field(&text, "loading") == Some("0");
    }
}

/// The process that serves there, and the identity of its node.
pub(super) fn who_serves(server: Door<'_>) -> Option<(String, String)> {
    let text = ask(&mut None, server, &["INFO", "server"]).and_then(text_of)?;
    let field = |name: &str| field(&text, name).map(str::to_owned);
    field("process_id").zip(field("redoubt_node_id"))
}

/// Whether a server answers at all, be it that it asks for a password that was changed.
pub(super) fn lives(server: Door<'_>) -> bool {
    ask(&mut None, Door { password: "", ..server }, &["PING"]).is_some()
}

/// Whether a server says that it is still loading its data.
pub(super) fn loads(server: Door<'_>) -> bool {
    let text = ask(&mut None, server, &["INFO", "persistence"]).and_then(text_of);
    text.is_some_and(|text| field(&text, "loading") == Some("1"))
}

/// Asks over a kept connection; a failure drops it, so that the next look connects anew.
pub(super) fn ask(client: &mut Option<Client>, door: Door<'_>, words: &[&str]) -> Option<Value> {
    let mut open = client.take().or_else(|| connect(door))?;
    let value = open.call(words).ok()?;
    *client = Some(open);
    Some(value)
}

fn connect(door: Door<'_>) -> Option<Client> {
    let tls = door.tls.map(|connector| (connector, None));
    let patience = Duration::from_millis(ANSWER_MS);
    let mut client = Client::connect_over(door.address, patience, tls).ok()?;
    if !door.password.is_empty() {
        client.auth(None, door.password).ok()?;
    }
    Some(client)
}

/// A field of INFO.
fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
}

fn text_of(value: Value) -> Option<String> {
    match value {
        Value::Bulk(bytes) => Some(String::from_utf8_lossy(&bytes).into_owned()),
        _ => None,
    }
}

fn field_of(value: &Value, name: &str) -> Option<String> {
    let Value::Array(items) = value else { return None };
    items.chunks_exact(2).find_map(|pair| match pair {
        [Value::Bulk(found), Value::Bulk(value)] if found == name.as_bytes() => {
            Some(String::from_utf8_lossy(value).into_owned())
        }
        _ => None,
    })
}
