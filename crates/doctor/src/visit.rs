//! What one server or sentinel is asked.

use crate::diagnosis;
use crate::seen::{Sentinel, Server, Silent, Slow, Watched, Why};
use base::HostPort;
use resp::Value;
use std::collections::{BTreeMap, HashSet};
use std::time::Duration;
use wireclient::{Client, ClientError, Way, info, member};

/// How long an answer may take.
const PATIENCE: Duration = Duration::from_secs(2);
/// Slow commands that are looked at.
const SLOW_MAX: &str = "128";
/// Where sentinels say who they are.
const HELLO_CHANNEL: &str = "__sentinel__:hello";
/// Every sentinel says so each two seconds.
const HELLO_MAX_MS: u64 = 3_000;

/// Who was found at an address.
pub(crate) enum Visit {
    Server(Box<Server>),
    Sentinel(Sentinel),
    Silent(Silent),
}

/// Asks whoever is at `at`.
pub(crate) fn visit(way: &Way, at: &HostPort) -> Visit {
    ask(way, at).unwrap_or_else(|why| Visit::Silent(Silent { at: at.clone(), why }))
}

fn ask(way: &Way, at: &HostPort) -> Result<Visit, Why> {
    let why = |error: ClientError| diagnosis::cause(way, at, &error);
    let mut client = way.connect(at, PATIENCE).map_err(why)?;
    let answer = client.call(&["INFO", "everything"]).map_err(why)?;
    if let Some(error) = answer.as_error() {
        return Err(diagnosis::rejection(&error));
    }
    let info = answer.as_text().unwrap_or_default().into_owned();
    if info::field(&info, "redis_mode") == Some("sentinel") {
        return Ok(Visit::Sentinel(sentinel(&mut client, at, &info)));
    }
    let mut server = Server { addresses: vec![at.clone()], info, ..Server::default() };
    // Whoever may not ask for one of these gets the findings that need no more.
    server.settings = fields(&rest(&mut client, &["CONFIG", "GET", "*"]));
    server.slow = slow(&rest(&mut client, &["SLOWLOG", "GET", SLOW_MAX]));
    server.sentinels = sentinels(&rest(&mut client, &["CLIENT", "LIST"]));
    if server.is_of_cluster() {
        let text = rest(&mut client, &["CLUSTER", "NODES"]);
        server.members = member::read(&text.as_text().unwrap_or_default()).unwrap_or_default();
    }
    Ok(Visit::Server(Box::new(server)))
}

fn rest(client: &mut Client, words: &[&str]) -> Value {
    client.call(words).ok().filter(|answer| answer.as_error().is_none()).unwrap_or(Value::Null)
}

/// The pairs of a map, or of a list that stands for one, as text.
fn fields(value: &Value) -> BTreeMap<String, String> {
    let text = |value: &Value| value.as_text().unwrap_or_default().into_owned();
    let pairs = value.as_pairs().unwrap_or_default();
    pairs.into_iter().map(|(name, value)| (text(name), text(value))).collect()
}

fn slow(entries: &Value) -> Vec<Slow> {
    let entry = |entry: &Value| {
        let entry = entry.as_array()?;
        let command = entry.get(3)?.as_array()?.first()?.as_text()?.to_ascii_lowercase();
        let client = entry.get(4).and_then(Value::as_text).unwrap_or_default().into_owned();
        let micros = u64::try_from(entry.get(2)?.as_integer()?).ok()?;
        Some(Slow { command, micros, client })
    };
    entries.as_array().unwrap_or_default().iter().filter_map(entry).collect()
}

/// How many sentinels there are among the clients: each calls its connections `sentinel-ID-cmd` and `-pubsub`.
fn sentinels(clients: &Value) -> usize {
    let clients = clients.as_text().unwrap_or_default();
    let names = clients.split(' ').filter_map(|word| word.strip_prefix("name=sentinel-"));
    names.filter_map(|name| name.rsplit_once('-')).map(|(id, _)| id).collect::<HashSet<_>>().len()
}

fn sentinel(client: &mut Client, at: &HostPort, info: &str) -> Sentinel {
    let masters = rest(client, &["SENTINEL", "MASTERS"]);
    let groups = masters.as_array().unwrap_or_default().iter().map(fields);
    let groups = groups.map(|group| watched(client, &group)).collect();
    let run_id = info::field(info, "run_id").unwrap_or_default().to_owned();
    Sentinel { addresses: vec![at.clone()], run_id, groups }
}

fn watched(client: &mut Client, group: &BTreeMap<String, String>) -> Watched {
    let text = |name: &str| group.get(name).cloned().unwrap_or_default();
    let number = |name: &str| text(name).parse().unwrap_or(0);
    let name = text("name");
    let mut listed = |what: &str| {
        let rows = rest(client, &["SENTINEL", what, &name]);
        rows.as_array().unwrap_or_default().iter().filter_map(|row| address(&fields(row))).collect()
    };
    let (replicas, sentinels) = (listed("REPLICAS"), listed("SENTINELS"));
    let quorum = client.call(&["SENTINEL", "CKQUORUM", &name]).ok();
    Watched {
        primary: address(group),
        flags: text("flags"),
        epoch: number("config-epoch"),
        quorum: number("quorum"),
        replicas,
        sentinels,
        lacks_quorum: quorum.and_then(|answer| Some(answer.as_error()?.into_owned())),
        name,
    }
}

fn address(fields: &BTreeMap<String, String>) -> Option<HostPort> {
    let port = fields.get("port")?.parse().ok().filter(|port| *port != 0)?;
    Some(HostPort::new(fields.get("ip")?, port))
}

/// Hears from the `count` sentinels of the server at `at` where they are.
pub(crate) fn hear_sentinels(way: &Way, at: &HostPort, count: usize) -> Vec<HostPort> {
    let mut heard = Vec::new();
    let Ok(mut client) = way.connect(at, PATIENCE) else { return heard };
    let began = base::clock::monotonic();
    if client.send(&["SUBSCRIBE", HELLO_CHANNEL]).is_err() {
        return heard;
    }
    while heard.len() < count && base::clock::monotonic().since(began).0 < HELLO_MAX_MS {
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
        heard.extend(from.filter(|from| !heard.contains(from)));
    }
    heard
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
