//! Queries one server or sentinel.

use crate::doctor::diagnosis;
use crate::doctor::topology::{
    FailedNode, FailureCause, MonitoredGroup, Sentinel, Server, SlowLogEntry,
};
use base::HostPort;
use client::member::MemberCache;
use client::{Client, ClientError, ConnectionConfig, info};
use resp::Value;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::time::Duration;

/// The timeout for connecting and for each reply.
pub(super) const TIMEOUT: Duration = Duration::from_secs(2);
/// The number of slow log entries to fetch.
const SLOW_MAX: &str = "128";
/// The channel on which sentinels announce themselves.
pub(super) const HELLO_CHANNEL: &str = "__sentinel__:hello";
/// The time to wait for announcements, which each sentinel sends every 2 s.
const HELLO_MAX_MS: u64 = 3_000;
/// The time without a valid reply after which a sentinel is cut off from a server. It sends PING once per second.
const SILENCE_MAX_MS: u64 = 2_500;

/// The result of querying an address.
pub(crate) enum Visit {
    Server(Box<Server>),
    Sentinel(Sentinel),
    FailedNode(FailedNode),
}

/// Queries the node at `at`.
pub(crate) fn visit(connector: &ConnectionConfig, at: &HostPort, members: &MemberCache) -> Visit {
    query(connector, at, members)
        .unwrap_or_else(|cause| Visit::FailedNode(FailedNode { at: at.clone(), cause }))
}

fn query(
    connector: &ConnectionConfig,
    at: &HostPort,
    members: &MemberCache,
) -> Result<Visit, FailureCause> {
    let cause = |error: ClientError| diagnosis::cause(connector, at, &error);
    let mut client = connector.connect(at, TIMEOUT).map_err(cause)?;
    let reply = client.call(&["INFO", "everything"]).map_err(cause)?;
    if let Some(error) = reply.as_error() {
        return Err(diagnosis::rejection(&error));
    }
    let info = reply.as_text().unwrap_or_default().into_owned();
    if info::field(&info, "redis_mode") == Some("sentinel") {
        return Ok(Visit::Sentinel(sentinel(&mut client, at, &info)));
    }
    info::require_node(at, &info).map_err(|error| FailureCause::Endpoint(error.to_string()))?;
    let mut server = Server { addresses: vec![at.clone()], info: info.into(), ..Server::default() };
    // If one of these commands is not permitted, only the rules that need it are skipped.
    let mut node = OptionalQueries { client: &mut client, rejections: Vec::new() };
    server.settings = fields(&node.query(&["CONFIG", "GET", "*"]));
    if !server.settings.is_empty() {
        // The pattern does not match this setting.
        server.settings.extend(fields(&node.query(&["CONFIG", "GET", "import-exclusive"])));
    }
    server.slow = slow(&node.query(&["SLOWLOG", "GET", SLOW_MAX]));
    let clients = node.query(&["CLIENT", "LIST"]);
    server.sentinels = sentinels(&clients);
    server.sentinel_users = sentinel_users(&clients);
    server.has_import_source = has_import_source(&clients);
    if server.is_cluster_node() {
        let text = node.query(&["CLUSTER", "NODES"]);
        server.members = members.read(&text.as_text().unwrap_or_default()).unwrap_or_default();
        let state = node.query(&["CLUSTER", "INFO"]);
        server.is_cluster_down =
            info::field(&state.as_text().unwrap_or_default(), "cluster_state") == Some("fail");
    }
    server.rejections = node.rejections;
    Ok(Visit::Server(Box::new(server)))
}

/// Queries only the state and the settings of a server. The cost does not depend on its clients or its cluster.
pub(crate) fn server_status(client: &mut Client, at: &HostPort) -> Result<Server, ClientError> {
    let info = client.call(&["INFO", "default", "lossless", "tier"])?;
    let info = info.as_text().unwrap_or_default().into_owned().into();
    let settings = fields(&client.call(&["CONFIG", "GET", "*"])?);
    Ok(Server { addresses: vec![at.clone()], info, settings, ..Server::default() })
}

/// Queries only the groups of a sentinel.
pub(crate) fn sentinel_status(client: &mut Client, at: &HostPort) -> Result<Sentinel, ClientError> {
    let masters = client.call(&["SENTINEL", "MASTERS"])?;
    let mut node = OptionalQueries { client, rejections: Vec::new() };
    let groups = groups(&mut node, &masters);
    // After a timeout, a late reply would be mistaken for that of the next command.
    if !node.rejections.is_empty() || !client.call(&["PING"])?.is_status("PONG") {
        return Err(ClientError::Closed);
    }
    Ok(Sentinel { addresses: vec![at.clone()], groups, ..Sentinel::default() })
}

/// A connection that records failed queries instead of returning their errors.
struct OptionalQueries<'c> {
    client: &'c mut Client,
    rejections: Vec<String>,
}

impl OptionalQueries<'_> {
    /// Returns the reply, or null if the query fails.
    fn query(&mut self, arguments: &[&str]) -> Value {
        let error = match self.client.call(arguments) {
            Ok(reply) if !reply.is_error() => return reply,
            Ok(reply) => reply.as_error().unwrap_or_default().into_owned(),
            Err(error) => error.to_string(),
        };
        self.rejections.push(format!("{} failed: {}", arguments.join(" "), error.trim_end()));
        Value::Null
    }
}

/// Returns the pairs of a map or a flat array, as text.
fn fields(value: &Value) -> BTreeMap<String, String> {
    let text = |value: &Value| value.as_text().unwrap_or_default().into_owned();
    let pairs = value.as_pairs().unwrap_or_default();
    pairs.into_iter().map(|(name, value)| (text(name), text(value))).collect()
}

fn slow(entries: &Value) -> Vec<SlowLogEntry> {
    let entry = |entry: &Value| {
        let entry = entry.as_array()?;
        let command = entry.get(3)?.as_array()?.first()?.as_text()?.to_ascii_lowercase();
        let client = entry.get(4).and_then(Value::as_text).unwrap_or_default().into_owned();
        let micros = u64::try_from(entry.get(2)?.as_integer()?).ok()?;
        let time_s = u64::try_from(entry.get(1)?.as_integer()?).ok()?;
        Some(SlowLogEntry { command, micros, time_s, client })
    };
    entries.as_array().unwrap_or_default().iter().filter_map(entry).collect()
}

/// Counts the sentinels in a CLIENT LIST reply. Their connections are named `sentinel-ID-cmd` and `sentinel-ID-pubsub`.
fn sentinels(clients: &Value) -> usize {
    let clients = clients.as_text().unwrap_or_default();
    let names = clients.split(' ').filter_map(|word| word.strip_prefix("name=sentinel-"));
    names.filter_map(|name| name.rsplit_once('-')).map(|(id, _)| id).collect::<HashSet<_>>().len()
}

/// Returns the users of the sentinels in a CLIENT LIST reply.
fn sentinel_users(clients: &Value) -> BTreeSet<String> {
    let user = |line: &str| {
        let field = |name| line.split(' ').find_map(|word| word.strip_prefix(name));
        field("name=sentinel-").and(field("user=")).map(str::to_owned)
    };
    clients.as_text().unwrap_or_default().lines().filter_map(user).collect()
}

/// Returns whether a CLIENT LIST reply has a client with the flag of CLIENT IMPORT-SOURCE.
fn has_import_source(clients: &Value) -> bool {
    let clients = clients.as_text().unwrap_or_default();
    clients.split(' ').filter_map(|word| word.strip_prefix("flags=")).any(|it| it.contains('I'))
}

fn sentinel(client: &mut Client, at: &HostPort, info: &str) -> Sentinel {
    let mut node = OptionalQueries { client, rejections: Vec::new() };
    let masters = node.query(&["SENTINEL", "MASTERS"]);
    let groups = groups(&mut node, &masters);
    let run_id = info::field(info, "run_id").unwrap_or_default().to_owned();
    let users_without_votes = users_without_votes(node.client);
    let addresses = vec![at.clone()];
    Sentinel { addresses, run_id, groups, users_without_votes, rejections: node.rejections }
}

/// Returns the users of the connected sentinels that may not request a vote. An embedded sentinel has no users of its own, and
/// rejects the test; those of its server are tested instead.
fn users_without_votes(client: &mut Client) -> Vec<String> {
    let clients = client.call(&["CLIENT", "LIST"]).unwrap_or(Value::Null);
    let is_denied = |user: &String| {
        let vote = ["SENTINEL", "IS-MASTER-DOWN-BY-ADDR", "127.0.0.1", "1", "0", "*"];
        let reply = client.call(&[&["ACL", "DRYRUN", user], &vote[..]].concat());
        reply.is_ok_and(|reply| !reply.is_error() && !reply.is_status("OK"))
    };
    sentinel_users(&clients).into_iter().filter(is_denied).collect()
}

/// Queries each group in a reply to SENTINEL MASTERS.
fn groups(node: &mut OptionalQueries<'_>, masters: &Value) -> Vec<MonitoredGroup> {
    let rows = masters.as_array().unwrap_or_default().iter();
    rows.map(|row| watched(node, &fields(row))).collect()
}

fn watched(node: &mut OptionalQueries<'_>, group: &BTreeMap<String, String>) -> MonitoredGroup {
    let text = |name: &str| group.get(name).cloned().unwrap_or_default();
    let number = |name: &str| text(name).parse().unwrap_or(0);
    let name = text("name");
    let mut listed = |what: &str| -> Vec<_> {
        let rows = node.query(&["SENTINEL", what, &name]);
        rows.as_array().unwrap_or_default().iter().map(fields).collect()
    };
    let replicas = listed("REPLICAS");
    let sentinels = listed("SENTINELS");
    let quorum = node.client.call(&["SENTINEL", "CKQUORUM", &name]).ok();
    MonitoredGroup {
        primary: address(group),
        flags: text("flags"),
        epoch: number("config-epoch"),
        quorum: number("quorum"),
        replicas: replicas.iter().filter_map(address).collect(),
        sentinels: sentinels.iter().filter_map(address).collect(),
        silent: replicas.iter().chain([group]).filter_map(silence).collect(),
        quorum_error: quorum.and_then(|reply| Some(reply.as_error()?.into_owned())),
        name,
    }
}

/// Returns the address of a server and the time since its last valid reply to the sentinel, if that is long.
fn silence(fields: &BTreeMap<String, String>) -> Option<(HostPort, u64)> {
    let silence_ms = fields.get("last-ok-ping-reply")?.parse().ok()?;
    address(fields).zip(Some(silence_ms).filter(|ms| *ms > SILENCE_MAX_MS))
}

fn address(fields: &BTreeMap<String, String>) -> Option<HostPort> {
    let port = fields.get("port")?.parse().ok().filter(|port| *port != 0)?;
    Some(HostPort::new(fields.get("ip")?, port))
}

/// Collects the addresses of up to `count` sentinels from their announcements on the server at `at`.
pub(crate) fn discover_sentinels(
    connector: &ConnectionConfig,
    at: &HostPort,
    count: usize,
) -> Vec<HostPort> {
    let mut addresses = Vec::new();
    let Ok(mut client) = connector.connect(at, TIMEOUT) else { return addresses };
    let began = base::clock::monotonic();
    if client.send(&["SUBSCRIBE", HELLO_CHANNEL]).is_err() {
        return addresses;
    }
    while addresses.len() < count && base::clock::monotonic().since(began).0 < HELLO_MAX_MS {
        let message = match client.receive_next() {
            Ok(message) => message,
            Err(ClientError::TimedOut) => continue,
            Err(_) => break,
        };
        let hello = message.as_array().and_then(|message| message.get(2)?.as_text());
        let from = hello.and_then(|hello| {
            let mut words = hello.split(',');
            Some(HostPort::new(words.next()?, words.next()?.parse().ok()?))
        });
        addresses.extend(from.filter(|from| !addresses.contains(from)));
    }
    addresses
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sentinels_are_counted_by_their_names() {
        let clients = "id=3 name=sentinel-5cce5a0b-cmd age=1\nid=4 name=sentinel-5cce5a0b-pubsub\n\
                       id=5 name=sentinel-07c37dfe-cmd age=1\nid=6 name=app age=1\n";
        assert_eq!(sentinels(&Value::Bulk(clients.into())), 2);
        assert_eq!(sentinels(&Value::Null), 0);
    }
}
