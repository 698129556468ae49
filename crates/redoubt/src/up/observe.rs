//! Looking at the nodes: what each says of itself, and what its sentinel says of the group.
//!
//! A server's share in this is seen by who watches it with MONITOR or counts its commands; a sentinel's is not.

use super::group::{Group, Node};
use resp::value::Value;
use std::time::Duration;
use wireclient::info::field;
use wireclient::tls::Connector;
use wireclient::{Address, Client, ClientError};

/// How long a node may take to answer a question.
const ANSWER_MS: u64 = 300;

/// Prefixes of the errors that only other credentials or settings can fix.
const DENIALS: [&str; 5] = ["NOAUTH", "WRONGPASS", "NOPERM", "DENIED", "ERR unknown command"];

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
    /// Why a primary rejects writes.
    pub(super) rejection: Option<String>,
    /// The error with which the server denies `up` access.
    pub(super) denial: Option<String>,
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
    /// The ACL user; empty for the default user.
    pub(super) user: &'a str,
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
        let request =
            ["INFO", "server", "memory", "replication", "persistence", "cluster", "keyspace"];
        let told = ask(&mut self.server, node.server_door(), &request);
        let error = told.as_ref().and_then(Value::as_error).map(std::borrow::Cow::into_owned);
        view.denial = error.filter(|error| DENIALS.iter().any(|code| error.starts_with(code)));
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
        let query = |words: &[&str]| ask(&mut self.server, node.server_door(), words);
        view.rejection = exporter::live::writes::rejection(&text, query);
    }
}

/// Queries one server over a new connection.
pub(super) fn server(node: &Node) -> NodeView {
    let mut view = NodeView::default();
    Observer::default().ask_server(node, &mut view);
    view
}

/// Checks that `up` can log in.
///
/// # Errors
/// Most nodes deny it access. They use the same credentials with each other, so they cannot become ready either.
pub(super) fn check_access(views: &[NodeView]) -> Result<(), String> {
    let denials: Vec<&String> = views.iter().filter_map(|view| view.denial.as_ref()).collect();
    match denials.first() {
        Some(denial) if denials.len() > views.len() / 2 => Err(format!(
            "cannot log in to the nodes ({}): pass --user and --password of an enabled user that may run all \
             commands",
            denial.trim_end_matches(['.', ' '])
        )),
        _ => Ok(()),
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

/// Asks over a kept connection; a failure drops it, so that the next look connects anew. If AUTH fails, its error is
/// the reply.
pub(super) fn ask(client: &mut Option<Client>, door: Door<'_>, words: &[&str]) -> Option<Value> {
    let mut open = match client.take().map_or_else(|| connect(door), Ok) {
        Ok(open) => open,
        Err(ClientError::Refused(text)) => return Some(Value::Error(text.into_bytes())),
        Err(_) => return None,
    };
    let value = open.call(words).ok()?;
    *client = Some(open);
    Some(value)
}

fn connect(door: Door<'_>) -> Result<Client, ClientError> {
    let tls = door.tls.map(|connector| (connector, None));
    let patience = Duration::from_millis(ANSWER_MS);
    let mut client = Client::connect_over(door.address, patience, tls)?;
    if !door.password.is_empty() {
        client.log_in(Some(door.user).filter(|user| !user.is_empty()), door.password)?;
    }
    Ok(client)
}

fn text_of(value: Value) -> Option<String> {
    match value {
        Value::Bulk(bytes) => Some(String::from_utf8_lossy(&bytes).into_owned()),
        _ => None,
    }
}

/// A field of a reply that consists of names and values.
pub(super) fn field_of(value: &Value, name: &str) -> Option<String> {
    let Value::Array(items) = value else { return None };
    items.chunks_exact(2).find_map(|pair| match pair {
        [Value::Bulk(found), Value::Bulk(value)] if found == name.as_bytes() => {
            Some(String::from_utf8_lossy(value).into_owned())
        }
        _ => None,
    })
}
