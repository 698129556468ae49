//! Follows the names of modified keys, for servers that do not permit replication.
//!
//! Client tracking in broadcast mode is preferred: it needs no setting, and covers the types of all modules. Keyspace
//! notifications are used only after a test, because a managed service does not reveal which classes are enabled. Both arrive
//! as Pub/Sub messages, so the server's output buffer limit protects it from a slow copy.

use super::Change;
use crate::connection::{Connection, text};
use crate::error::{Error, Result};
use crate::event::Method;
use crate::record::Key;
use client::ConnectionConfig;
use client::shard::Shard;
use keyspace::Slot;
use resp::Value;

const INVALIDATIONS: &str = "__redis__:invalidate";
/// The channels of keyspace and keyevent notifications. Either kind is sufficient.
const NOTIFICATIONS: &str = "__key*@*__:*";
/// One write of each class of notifications, with its event. The key follows the command name.
const PROBES: [(&[&str], &str); 7] = [
    (&["SET", "v"], "set"),
    (&["RPUSH", "v"], "rpush"),
    (&["SADD", "v"], "sadd"),
    (&["HSET", "f", "v"], "hset"),
    (&["ZADD", "1", "v"], "zadd"),
    (&["XADD", "*", "f", "v"], "xadd"),
    (&["DEL"], "del"),
];
/// Redis broadcasts invalidations at the end of an event loop iteration, and thus after the reply to a PING in the same
/// iteration. The reply to a second PING follows them.
const PINGS: u8 = 2;
/// The maximum number of changes that are returned at a time.
const CHANGES_MAX: usize = 1_000;

pub(crate) struct Subscription {
    connection: Connection,
    pub(super) method: Method,
    /// The number of PINGs that have been sent to find the present.
    pings: u8,
    is_awaiting_pong: bool,
    config: ConnectionConfig,
    /// The temporary key of the test, which is in a slot of the server.
    probe_key: String,
}

impl Subscription {
    pub(super) fn open(config: &ConnectionConfig, shard: &Shard) -> Result<Subscription> {
        let mut connection = Connection::open(config, &shard.group.primary)?;
        let id = connection.try_call(&["CLIENT", "ID"])?.map(|id| text(&id)).unwrap_or_default();
        let is_tracking =
            connection.try_call(&["CLIENT", "TRACKING", "ON", "REDIRECT", &id, "BCAST"])?.is_ok();
        let (method, request) = if is_tracking {
            (Method::Tracking, ["SUBSCRIBE", INVALIDATIONS])
        } else {
            (Method::Notifications, ["PSUBSCRIBE", NOTIFICATIONS])
        };
        connection.call(&request)?;
        // No placement rule applies to a key with a hash tag.
        let mut names = (0..u32::MAX).map(|number| format!("redoubt-migrate-probe:{{{number}}}"));
        let probe_key = names
            .find(|name| shard.slots.contains(Slot::of(name.as_bytes()).0))
            .unwrap_or_default();
        let config = config.clone();
        let mut subscription = Subscription {
            connection,
            method,
            pings: 0,
            is_awaiting_pong: false,
            config,
            probe_key,
        };
        subscription.test()?;
        Ok(subscription)
    }

    /// Writes and deletes a temporary key of each type in one transaction, and requires a notification for each. Returns the
    /// changes that have arrived in the meantime.
    pub(super) fn test(&mut self) -> Result<Vec<Key>> {
        let key = self.probe_key.clone();
        let mut changed = Vec::new();
        if self.method == Method::Tracking {
            return Ok(changed);
        }
        let mut writer = Connection::open(&self.config, &self.connection.address)?;
        writer.call(&["MULTI"])?;
        for (request, _) in PROBES {
            writer.call(&[&request[..1], &[key.as_str()], &request[1..]].concat())?;
            writer.call(&["DEL", &key])?;
        }
        writer.call(&["EXEC"])?;
        let mut missing: Vec<&str> = PROBES.iter().map(|(_, event)| *event).collect();
        while let Some(message) = self.next_message()? {
            match notification(&message) {
                Some((_, name, event)) if name == key.as_bytes() => {
                    missing.retain(|expected| expected.as_bytes() != event);
                }
                Some((db, name, _)) => changed.push(Key { db, name: name.to_vec() }),
                None => {}
            }
        }
        if missing.is_empty() {
            return Ok(changed);
        }
        Err(Error::Fatal(format!(
            "cannot follow the changes of {}: it permits neither PSYNC nor CLIENT TRACKING, and sends no keyspace \
             notification for {}. Set notify-keyspace-events to EA on every node, or add --no-follow",
            self.connection.address,
            missing.join(", ")
        )))
    }

    /// Returns the next message, or `None` once all messages up to the first call have been returned.
    fn next_message(&mut self) -> Result<Option<Vec<Value>>> {
        loop {
            if !self.is_awaiting_pong {
                if self.pings == PINGS {
                    self.pings = 0;
                    return Ok(None);
                }
                self.connection.send(&["PING"])?;
                (self.pings, self.is_awaiting_pong) = (self.pings + 1, true);
            }
            match self.connection.receive("PING")? {
                Value::Array(parts) if parts.len() > 2 => return Ok(Some(parts)),
                _ => self.is_awaiting_pong = false,
            }
        }
    }

    pub(super) fn next(&mut self) -> Result<Option<Vec<Change>>> {
        let mut changes = Vec::new();
        while changes.len() < CHANGES_MAX {
            let Some(mut message) = self.next_message()? else {
                // The next call returns `None` without another PING.
                self.pings = if changes.is_empty() { 0 } else { PINGS };
                break;
            };
            if let Some((db, name, _)) = notification(&message) {
                changes.push(Change::Key(Some(db), name.to_vec()));
            } else if self.method == Method::Tracking {
                let Some(Value::Array(names)) = message.pop() else {
                    return Err(Error::Gap(format!("{} was flushed", self.connection.address)));
                };
                let names = names.iter().filter_map(Value::as_bytes);
                changes.extend(names.map(|name| Change::Key(None, name.to_vec())));
            }
        }
        Ok((!changes.is_empty()).then_some(changes))
    }
}

/// Returns the database, key and event of a keyspace or keyevent notification.
fn notification(message: &[Value]) -> Option<(u32, &[u8], &[u8])> {
    let [_, _, channel, payload] = message else { return None };
    let channel = channel.as_bytes()?;
    let payload = payload.as_bytes()?;
    let (prefix, subject) = channel.split_at(channel.iter().position(|&byte| byte == b':')? + 1);
    let (kind, db) = str::from_utf8(prefix).ok()?.strip_suffix("__:")?.split_once('@')?;
    match kind {
        "__keyspace" => Some((db.parse().ok()?, subject, payload)),
        "__keyevent" => Some((db.parse().ok()?, payload, subject)),
        _ => None,
    }
}
