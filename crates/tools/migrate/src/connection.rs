//! A connection to one server, whose errors name the server and are classified for the copy.

use crate::error::{Error, Result, is_transient};
use base::HostPort;
use client::{Client, ClientError, ConnectionConfig, info};
use resp::Value;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a connection may take to be established.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a replica may take to reply before it counts as unreachable.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a reply may take. Serializing a large key blocks Redis for seconds.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);
/// The default of `databases`.
const DATABASES_DEFAULT: u32 = 16;

/// A reply, or the text of an error reply.
pub(crate) type Reply = std::result::Result<Value, String>;

pub(crate) struct Connection {
    pub(crate) address: HostPort,
    pub(crate) client: Client,
    db: u32,
}

impl Connection {
    pub(crate) fn open(config: &ConnectionConfig, address: &HostPort) -> Result<Connection> {
        let opened = config.connect(address, CONNECT_TIMEOUT).and_then(|mut client| {
            client.set_timeout(Some(REPLY_TIMEOUT))?;
            Ok(client)
        });
        match opened {
            Ok(client) => Ok(Connection { address: address.clone(), client, db: 0 }),
            Err(ClientError::Refused(text)) => Err(Error::of_reply(address, "AUTH", &text)),
            Err(error @ ClientError::Connect { .. }) => Err(Error::Gap(error.to_string())),
            Err(error) => Err(Error::Gap(format!("{address}: {error}"))),
        }
    }

    /// Connects to a server that may be unresponsive, and also returns its INFO replication.
    pub(crate) fn probe(
        config: &ConnectionConfig,
        address: &HostPort,
    ) -> Result<(String, Connection)> {
        let mut connection = Connection::open(config, address)?;
        connection.set_timeout(PROBE_TIMEOUT)?;
        let text = connection.info("replication")?;
        connection.set_timeout(REPLY_TIMEOUT)?;
        Ok((text, connection))
    }

    pub(crate) fn set_timeout(&mut self, timeout: Duration) -> Result<()> {
        self.client.set_read_timeout(Some(timeout)).map_err(|error| self.lost(&error))
    }

    pub(crate) fn lost(&self, error: &ClientError) -> Error {
        Error::Gap(format!("{}: {error}", self.address))
    }

    pub(crate) fn send<A: AsRef<[u8]>>(&mut self, request: &[A]) -> Result<()> {
        self.client.send(request).map_err(|error| self.lost(&error))
    }

    pub(crate) fn flush(&mut self) -> Result<()> {
        self.client.flush().map_err(|error| self.lost(&error))
    }

    /// Returns the next reply to `command`. A transient error reply is a gap.
    pub(crate) fn try_receive(&mut self, command: &str) -> Result<Reply> {
        let reply = self.client.receive().map_err(|error| self.lost(&error))?;
        match reply.as_error() {
            None => Ok(Ok(reply)),
            Some(text) if is_transient(&text) => {
                Err(Error::of_reply(&self.address, command, &text))
            }
            Some(text) => Ok(Err(text.into_owned())),
        }
    }

    /// Returns the next reply to `command`, and fails if it is an error.
    pub(crate) fn receive(&mut self, command: &str) -> Result<Value> {
        self.try_receive(command)?.map_err(|text| Error::of_reply(&self.address, command, &text))
    }

    /// Runs a command that the server may not have or permit.
    pub(crate) fn try_call<A: AsRef<[u8]>>(&mut self, request: &[A]) -> Result<Reply> {
        self.send(request)?;
        self.try_receive(&name(request))
    }

    pub(crate) fn call<A: AsRef<[u8]>>(&mut self, request: &[A]) -> Result<Value> {
        self.send(request)?;
        self.receive(&name(request))
    }

    pub(crate) fn db(&self) -> u32 {
        self.db
    }

    /// Selects `db`. No reply may be outstanding.
    pub(crate) fn select(&mut self, db: u32) -> Result<()> {
        if db != self.db {
            self.send(&["SELECT", &db.to_string()])?;
            self.receive(&format!("SELECT {db}"))?;
            self.db = db;
        }
        Ok(())
    }

    /// Sends SELECT without waiting for its reply.
    pub(crate) fn send_select(&mut self, db: u32) -> Result<()> {
        self.db = db;
        self.send(&["SELECT", &db.to_string()])
    }

    /// Returns whether the server has a command that requires arguments, without running it.
    pub(crate) fn has_command(&mut self, name: &str) -> Result<bool> {
        Ok(self.try_call(&[name])?.is_err_and(|text| text.contains("wrong number of arguments")))
    }

    /// Returns whether the server lacks a command of Redis 7.0. Compatible products report arbitrary versions.
    pub(crate) fn is_before_redis_7(&mut self) -> Result<bool> {
        Ok(!self.has_command("PEXPIRETIME")?)
    }

    /// Returns a section of INFO, which is empty if the server does not have it.
    pub(crate) fn info(&mut self, section: &str) -> Result<String> {
        self.send(&["INFO", section])?;
        self.receive_info()
    }

    /// Returns the reply to INFO with a section. Some services reject a section that they do not have.
    pub(crate) fn receive_info(&mut self) -> Result<String> {
        match self.try_receive("INFO")? {
            Ok(reply) => Ok(text(&reply)),
            Err(error) if error.contains("section") => Ok(String::new()),
            Err(error) => Err(Error::of_reply(&self.address, "INFO", &error)),
        }
    }

    /// Returns the number of keys in each database that has any.
    pub(crate) fn databases(&mut self) -> Result<BTreeMap<u32, u64>> {
        let text = self.info("keyspace")?;
        let size = |(db, row): (&str, _)| Some((db.parse().ok()?, count(row, "keys")));
        let sizes: BTreeMap<u32, u64> = info::rows(&text, "db").filter_map(size).collect();
        // A proxy may omit the rows.
        if sizes.is_empty() { self.probe_databases() } else { Ok(sizes) }
    }

    /// Like [`Connection::databases`], for the default number of databases and without INFO.
    fn probe_databases(&mut self) -> Result<BTreeMap<u32, u64>> {
        let selected = self.db;
        for db in 0..DATABASES_DEFAULT {
            self.send_select(db)?;
            self.send(&["DBSIZE"])?;
        }
        self.send_select(selected)?;
        let mut sizes = BTreeMap::new();
        for db in 0..DATABASES_DEFAULT {
            // A server without SELECT has only database 0.
            let exists = self.try_receive("SELECT")?.is_ok() || db == 0;
            let size = self.try_receive("DBSIZE")?.ok().and_then(|size| size.as_integer());
            sizes.extend(
                size.filter(|size| exists && *size > 0).map(|size| (db, size.unsigned_abs())),
            );
        }
        self.try_receive("SELECT").map(|_| sizes)
    }

    /// Returns the number of keys in `db`, or 0 if the server does not permit DBSIZE.
    pub(crate) fn database_size(&mut self, db: u32) -> Result<u64> {
        self.select(db)?;
        let size = self.try_call(&["DBSIZE"])?.ok().and_then(|size| size.as_integer());
        Ok(size.unwrap_or(0).unsigned_abs())
    }

    /// Returns the number of calls of each command.
    pub(crate) fn calls(&mut self) -> Result<BTreeMap<String, u64>> {
        let text = self.info("commandstats")?;
        let calls = |(name, row): (&str, _)| (name.to_ascii_lowercase(), count(row, "calls"));
        Ok(info::rows(&text, "cmdstat_").map(calls).filter(|(_, calls)| *calls > 0).collect())
    }

    /// Returns the settings that match `pattern`, or none if the server does not permit CONFIG GET.
    pub(crate) fn settings(&mut self, pattern: &str) -> Result<BTreeMap<String, String>> {
        let reply = self.try_call(&["CONFIG", "GET", pattern])?.unwrap_or(Value::Null);
        let pairs = reply.as_pairs().unwrap_or_default();
        Ok(pairs.into_iter().map(|(name, value)| (text(name), text(value))).collect())
    }

    pub(crate) fn setting(&mut self, name: &str) -> Result<Option<String>> {
        Ok(self.settings(name)?.remove(name))
    }

    /// Writes the current settings to the configuration file. Returns the reason if that is not possible.
    pub(crate) fn rewrite_config(&mut self) -> Result<Option<String>> {
        Ok(self.try_call(&["CONFIG", "REWRITE"])?.err())
    }
}

fn name<A: AsRef<[u8]>>(request: &[A]) -> String {
    request.first().map(|name| name.as_ref().escape_ascii().to_string()).unwrap_or_default()
}

fn count(row: &str, name: &str) -> u64 {
    info::column(row, name).and_then(|count| count.parse().ok()).unwrap_or(0)
}

/// Returns a string or integer reply as text.
pub(crate) fn text(value: &Value) -> String {
    match value {
        Value::Integer(number) => number.to_string(),
        _ => value.as_text().unwrap_or_default().into_owned(),
    }
}

/// Returns the elements of an array reply as text.
pub(crate) fn texts(value: &Value) -> Vec<String> {
    value.as_array().unwrap_or_default().iter().map(text).collect()
}

/// Returns the value of `name` in a reply of alternating names and values.
pub(crate) fn entry<'a>(reply: &'a Value, name: &str) -> Option<&'a Value> {
    let mut pairs = reply.as_array()?.chunks_exact(2);
    pairs.find(|pair| pair[0].as_bytes() == Some(name.as_bytes()))?.get(1)
}
