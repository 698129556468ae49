//! A blocking client for servers and sentinels on loopback, with helpers for the tasks.

use crate::failure::{Failure, Outcome};
use client::tls::Connector;
use client::{Address, Client};
use resp::Value;
use rustix::net::sockopt::{self, Timeout};
use rustix::net::{self, AddressFamily, SocketFlags, SocketType};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;

/// A connection to a port on loopback.
pub struct Wire {
    client: Client,
}

/// Convenience accessors for replies.
pub trait ValueExt {
    /// Returns the text of a status, bulk string or integer, and an empty string for other types.
    fn text(&self) -> String;
    /// Returns the elements of an array, and an empty slice for other types.
    fn items(&self) -> &[Value];
    /// Returns the value after `name` in an array of names and values.
    fn field(&self, name: &str) -> String;
}

impl ValueExt for Value {
    fn text(&self) -> String {
        match self {
            Value::Integer(number) => number.to_string(),
            other => other.as_text().map(std::borrow::Cow::into_owned).unwrap_or_default(),
        }
    }

    fn items(&self) -> &[Value] {
        self.as_array().unwrap_or_default()
    }

    fn field(&self, name: &str) -> String {
        let mut pairs = self.items().chunks_exact(2);
        pairs.find(|pair| pair[0].text() == name).map(|pair| pair[1].text()).unwrap_or_default()
    }
}

/// Formats a reply for display.
pub fn shown(value: &Value) -> String {
    let list = |items: &[Value]| items.iter().map(shown).collect::<Vec<_>>().join(", ");
    match value.plain() {
        Value::Simple(text) => format!("+{}", String::from_utf8_lossy(text)),
        Value::Error(text) => format!("-{}", String::from_utf8_lossy(text)),
        Value::Integer(number) => format!(":{number}"),
        Value::Bulk(bytes) => format!("{:?}", String::from_utf8_lossy(bytes)),
        Value::Null => "null".to_owned(),
        Value::Array(items) => format!("[{}]", list(items)),
        Value::Set(items) => format!("set [{}]", list(items)),
        Value::Push(items) => format!("push [{}]", list(items)),
        other => format!("{other:?}"),
    }
}

impl Wire {
    /// Connects to `port` and authenticates if a password is given. `limit_ms` is the timeout of each operation.
    ///
    /// # Errors
    /// Returns an error if the connection fails or the password is rejected.
    pub fn open(port: u16, limit_ms: u64, password: Option<&str>) -> Outcome<Wire> {
        Wire::open_over(port, limit_ms, password, None)
    }

    /// Like [`Wire::open`], over TLS if `tls` is set.
    ///
    /// # Errors
    /// See [`Wire::open`].
    pub fn open_over(
        port: u16,
        limit_ms: u64,
        password: Option<&str>,
        tls: Option<&Connector>,
    ) -> Outcome<Wire> {
        let address = Address::tcp("127.0.0.1", port);
        let limit = Duration::from_millis(limit_ms);
        let tls = tls.map(|connector| (connector, None));
        let mut wire = Wire { client: Client::connect_over(&address, limit, tls)? };
        if let Some(password) = password {
            wire.ok(&["AUTH", password])?;
        }
        Ok(wire)
    }

    /// Connects from the loopback address `source`, by which a firewall can tell clients apart.
    ///
    /// # Errors
    /// Returns an error if the connection fails.
    pub fn open_from(source: Ipv4Addr, server: SocketAddrV4, limit_ms: u64) -> Outcome<Wire> {
        let flags = SocketFlags::CLOEXEC;
        let socket = net::socket_with(AddressFamily::INET, SocketType::STREAM, flags, None)?;
        // The send timeout also applies to `connect`.
        for direction in [Timeout::Send, Timeout::Recv] {
            sockopt::set_socket_timeout(&socket, direction, Some(Duration::from_millis(limit_ms)))?;
        }
        net::bind(&socket, &SocketAddrV4::new(source, 0))?;
        net::connect(&socket, &server)?;
        Ok(Wire { client: Client::over(socket.into()) })
    }

    /// Sends a command and returns its reply, which may be an error reply.
    ///
    /// # Errors
    /// Returns an error if the connection fails or the reply is malformed.
    pub fn call(&mut self, arguments: &[&str]) -> Outcome<Value> {
        Ok(self.client.call(arguments)?)
    }

    /// Sends a command whose reply is read later.
    ///
    /// # Errors
    /// Returns an error if the connection fails.
    pub fn send(&mut self, arguments: &[&str]) -> Outcome {
        self.client.send(arguments)?;
        Ok(self.client.flush()?)
    }

    /// Reads the next reply.
    ///
    /// # Errors
    /// See [`Wire::call`].
    pub fn receive(&mut self) -> Outcome<Value> {
        Ok(self.client.receive()?)
    }

    /// Like [`Wire::call`], but treats an error reply as a failure.
    ///
    /// # Errors
    /// Returns an error if [`Wire::call`] fails or the reply is an error.
    pub fn ok(&mut self, arguments: &[&str]) -> Outcome<Value> {
        let value = self.call(arguments)?;
        match value.as_error() {
            Some(text) => Err(Failure::new(format!("{}: {text}", arguments.join(" ")))),
            None => Ok(value),
        }
    }

    /// Pipelines commands and returns all replies.
    ///
    /// # Errors
    /// Returns an error if the connection fails or any reply is an error.
    pub fn pipeline(&mut self, commands: &[Vec<String>]) -> Outcome<Vec<Value>> {
        for arguments in commands {
            self.client.send(arguments)?;
        }
        let replies: Vec<Value> =
            commands.iter().map(|_| self.client.receive()).collect::<Result<_, _>>()?;
        match replies.iter().find_map(Value::as_error) {
            Some(text) => Err(Failure::new(text)),
            None => Ok(replies),
        }
    }

    /// Pipelines commands and returns all replies, including error replies.
    ///
    /// # Errors
    /// See [`Wire::call`].
    pub fn replies<'a>(
        &mut self,
        commands: impl Iterator<Item = &'a Vec<Vec<u8>>>,
    ) -> Outcome<Vec<Value>> {
        let mut count = 0;
        for arguments in commands {
            self.client.send(arguments)?;
            count += 1;
        }
        Ok((0..count).map(|_| self.client.receive()).collect::<Result<_, _>>()?)
    }

    /// Like [`Wire::call`], with binary arguments.
    ///
    /// # Errors
    /// See [`Wire::call`].
    pub fn bytes(&mut self, arguments: &[Vec<u8>]) -> Outcome<Value> {
        Ok(self.client.call(arguments)?)
    }

    /// Returns the field `name` of an INFO section, or an empty string if it is absent.
    ///
    /// # Errors
    /// See [`Wire::ok`].
    pub fn info(&mut self, section: &str, name: &str) -> Outcome<String> {
        let text = self.ok(&["INFO", section])?.text();
        let mut fields = text.lines().filter_map(|line| line.split_once(':'));
        let found = fields.find(|(field, _)| *field == name);
        Ok(found.map(|(_, value)| value.trim_end().to_owned()).unwrap_or_default())
    }
}
