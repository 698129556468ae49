//! Locates keys: their database and, in a cluster, their node.

use super::{query, text};
use crate::connection::Connection;
use crate::target::Target;
use base::HostPort;
use resp::Value;
use std::borrow::Cow;
use std::collections::BTreeMap;

/// The characters that make a key a pattern.
const PATTERN: [char; 5] = ['?', '*', '[', ']', '^'];
/// The maximum number of keys that a pattern expands to. Each key produces several series.
const KEYS_MAX: usize = 100_000;

/// A key or pattern, with its database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KeyRef {
    pub(super) db: u32,
    pub(super) key: Vec<u8>,
}

impl KeyRef {
    /// Returns the value of the `db` label.
    pub(super) fn label(&self) -> String {
        format!("db{}", self.db)
    }

    /// Returns the key as a label value.
    pub(super) fn text(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.key)
    }
}

/// Parses `db3=key,key,...`. A comma or `=` in a key must be percent-encoded.
///
/// # Errors
/// Returns an error if an entry or its database index is invalid.
pub(crate) fn parse(list: &str) -> Result<Vec<KeyRef>, String> {
    let mut key_refs = Vec::new();
    for entry in list.split(',').filter(|entry| !entry.is_empty()) {
        let (db, key) = entry.split_once('=').unwrap_or(("db0", entry));
        if key.contains('=') {
            return Err(format!("invalid key list argument: {entry}"));
        }
        let db = db.trim().replace("db", "");
        let key = key.trim();
        if db.is_empty() || key.is_empty() {
            continue;
        }
        let db = db.parse().map_err(|_| format!("invalid database index for db \"{db}\""))?;
        // Decode the key as the name of a form field, in which `&` would be a separator.
        let form = key.replace('&', "%26");
        let key = form_urlencoded::parse(form.as_bytes()).next().unwrap_or_default().0;
        key_refs.push(KeyRef { db, key: key.into_owned().into_bytes() });
    }
    Ok(key_refs)
}

/// Sends queries about keys to the node that owns them.
pub(crate) struct Finder<'a> {
    local: &'a mut Connection,
    /// In a cluster: the target from which other nodes are reached, and the open connections to them.
    others: Option<(&'a Target, BTreeMap<String, Connection>)>,
}

impl<'a> Finder<'a> {
    /// Creates a finder that queries the server `local`. With `cluster`, it also follows MOVED redirections.
    pub(crate) fn new(local: &'a mut Connection, cluster: Option<&'a Target>) -> Finder<'a> {
        Finder { local, others: cluster.map(|target| (target, BTreeMap::new())) }
    }

    /// Selects the database of `key_ref`. A cluster has only database 0.
    pub(super) fn select(&mut self, key_ref: &KeyRef) -> Result<(), String> {
        let db = if self.others.is_some() { 0 } else { key_ref.db };
        query(self.local, &["SELECT", &db.to_string()]).map(|_| ())
    }

    /// Sends several commands and returns their replies, each from the node that owns the key.
    pub(super) fn query_all(&mut self, requests: &[Vec<Vec<u8>>]) -> Vec<Result<Value, String>> {
        let replies = self.local.query_all::<Vec<u8>, _>(requests).into_iter().zip(requests);
        let replies = replies.map(|(reply, arguments)| {
            let node = reply.as_ref().err().and_then(|text| moved(text));
            match (node, &mut self.others) {
                (Some(node), Some((target, known))) => query_node(target, known, &node, arguments),
                _ => reply,
            }
        });
        replies.collect()
    }

    /// Sends one command and returns its reply.
    pub(super) fn query(&mut self, arguments: &[&[u8]]) -> Result<Value, String> {
        let request = arguments.iter().map(|word| word.to_vec()).collect();
        self.query_all(&[request]).pop().unwrap_or(Ok(Value::Null))
    }

    /// Replaces each pattern in `key_refs` with the keys that match it.
    pub(super) fn expand(
        &mut self,
        key_refs: Vec<KeyRef>,
        batch: u64,
        kind: Option<&str>,
        on_error: &dyn Fn(String),
    ) -> Vec<KeyRef> {
        let mut keys = Vec::new();
        for key_ref in key_refs {
            if !key_ref.text().contains(PATTERN) {
                keys.push(key_ref);
                continue;
            }
            match self.scan(&key_ref, batch, kind) {
                Ok(found) => {
                    keys.extend(found.into_iter().map(|key| KeyRef { db: key_ref.db, key }));
                }
                Err(text) => {
                    on_error(format!("Cannot scan for keys matching '{}': {text}", key_ref.text()));
                }
            }
        }
        keys
    }

    /// Returns the keys on this server that match a pattern.
    pub(super) fn scan(
        &mut self,
        key_ref: &KeyRef,
        batch: u64,
        kind: Option<&str>,
    ) -> Result<Vec<Vec<u8>>, String> {
        self.select(key_ref)?;
        let batch = batch.to_string();
        let mut cursor = "0".to_owned();
        let mut keys = Vec::new();
        loop {
            let mut arguments: Vec<&[u8]> =
                vec![&b"SCAN"[..], cursor.as_bytes(), &b"MATCH"[..], key_ref.key.as_slice()];
            arguments.extend([&b"COUNT"[..], batch.as_bytes()]);
            arguments.extend(kind.into_iter().flat_map(|kind| [&b"TYPE"[..], kind.as_bytes()]));
            let reply = self.local.query(&arguments)?;
            let Some([next, found]) = reply.as_array() else {
                return Err("invalid reply to SCAN".to_owned());
            };
            let found = found.as_array().unwrap_or_default();
            keys.extend(found.iter().filter_map(Value::as_bytes).map(<[u8]>::to_vec));
            cursor = text(next).into_owned();
            if cursor == "0" || keys.len() >= KEYS_MAX {
                return Ok(keys);
            }
        }
    }
}

fn query_node(
    target: &Target,
    known: &mut BTreeMap<String, Connection>,
    node: &HostPort,
    arguments: &[Vec<u8>],
) -> Result<Value, String> {
    let name = node.to_string();
    if !known.contains_key(&name) {
        known.insert(name.clone(), target.at(node.clone()).connect()?);
    }
    known.get_mut(&name).map_or_else(|| Err(name), |connection| connection.query(arguments))
}

/// The node that `MOVED 3999 127.0.0.1:6381` names.
fn moved(text: &str) -> Option<HostPort> {
    let (host, port) = text.strip_prefix("MOVED ")?.split(' ').nth(1)?.rsplit_once(':')?;
    Some(HostPort::new(host.trim_matches(['[', ']']), port.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_name_keys_with_their_databases() {
        let key_ref = |db, key: &str| KeyRef { db, key: key.as_bytes().to_vec() };
        for (list, expected) in [
            ("", vec![]),
            ("a,,db3=b*", vec![key_ref(0, "a"), key_ref(3, "b*")]),
            (" 2 = x%2Cy%3D&z ", vec![key_ref(2, "x,y=&z")]),
            ("db1=,=x", vec![]),
        ] {
            assert_eq!(parse(list), Ok(expected), "{list}");
        }
        assert!(parse("db0=a=b").is_err() && parse("dbx=a").is_err());
    }

    #[test]
    fn a_redirection_names_the_node() {
        assert_eq!(moved("MOVED 3999 127.0.0.1:6381"), Some(HostPort::new("127.0.0.1", 6381)));
        assert_eq!(moved("MOVED 3999 ::1:6381"), Some(HostPort::new("::1", 6381)));
        assert_eq!(moved("ERR no"), None);
    }
}
