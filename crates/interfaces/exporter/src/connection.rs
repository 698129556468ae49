//! A connection that sends queries to one server, in order.
//!
//! A late reply would be mistaken for the reply to the next query. So after the first connection failure, all further
//! queries fail immediately.

use client::{Client, ClientError};
use resp::Value;
use std::borrow::Cow;
use std::time::Duration;

/// A connection to a server that is unusable after its first failure.
#[derive(Debug)]
pub struct Connection {
    client: Client,
    failed: Option<String>,
    is_asking: bool,
}

impl Connection {
    /// Wraps `client`.
    pub fn new(client: Client) -> Connection {
        Connection { client, failed: None, is_asking: false }
    }

    /// Sends ASKING before each further command, for a key in a slot that the node is importing.
    pub fn enable_asking(&mut self) {
        self.is_asking = true;
    }

    /// Sends a command and returns its reply.
    ///
    /// # Errors
    /// Returns the text of an error reply, or the cause of a connection failure.
    pub fn query<A: AsRef<[u8]>>(&mut self, arguments: &[A]) -> Result<Value, String> {
        self.query_all::<A, &[A]>(&[arguments]).pop().unwrap_or_else(|| Err(String::new()))
    }

    /// Sends several commands in a pipeline and returns their replies.
    pub(crate) fn query_all<A: AsRef<[u8]>, R: AsRef<[A]>>(
        &mut self,
        requests: &[R],
    ) -> Vec<Result<Value, String>> {
        if self.failed.is_none() {
            let sent = requests.iter().try_for_each(|arguments| {
                if self.is_asking {
                    self.client.send(&["ASKING"])?;
                }
                self.client.send(arguments.as_ref())
            });
            self.failed = sent.err().as_ref().map(reason);
        }
        let reply = |_| {
            let asked = if self.is_asking { self.next().map(drop) } else { Ok(()) };
            asked.and(self.next())
        };
        requests.iter().map(reply).collect()
    }

    /// Sets the timeout of each read and write.
    pub(crate) fn set_timeout(&mut self, timeout: Duration) -> Result<(), String> {
        self.client.set_timeout(Some(timeout)).map_err(|error| reason(&error))
    }

    /// Sends a command. The caller must read its entire reply with [`Connection::receive_raw`] before the next query.
    pub(crate) fn send(&mut self, arguments: &[&[u8]]) -> Result<(), String> {
        self.check()?;
        if self.is_asking {
            self.client.send(&["ASKING"]).map_err(|error| reason(&error))?;
            self.next()?;
        }
        self.client.send(arguments).map_err(|error| reason(&error))
    }

    /// Returns the next bytes of a reply, at most `bytes_max`.
    pub(crate) fn receive_raw(&mut self, bytes_max: usize) -> Result<Vec<u8>, String> {
        let bytes = self.client.receive_raw(bytes_max).map_err(|error| reason(&error));
        bytes.inspect_err(|text| self.failed = Some(text.clone()))
    }

    /// Like [`Connection::query`], but returns `None` and fails the connection once the reply exceeds `bytes_max`.
    pub(crate) fn query_bounded(
        &mut self,
        arguments: &[&[u8]],
        bytes_max: usize,
    ) -> Result<Option<Value>, String> {
        self.send(arguments)?;
        let mut decoder = resp::Decoder::new();
        let mut input = Vec::new();
        while input.len() < bytes_max {
            input.extend(self.receive_raw(bytes_max - input.len())?);
            if let Some((reply, _)) = decoder.decode(&input).map_err(|error| error.to_string())? {
                let error = reply.as_error().map(|text| resp::unwrap_redirection(&text).to_owned());
                return error.map_or(Ok(Some(reply)), Err);
            }
        }
        self.failed = Some(format!("a reply exceeded {bytes_max} bytes"));
        Ok(None)
    }

    /// Returns the cause of the failure, if the connection has failed.
    pub(crate) fn check(&self) -> Result<(), String> {
        self.failed.clone().map_or(Ok(()), Err)
    }

    fn next(&mut self) -> Result<Value, String> {
        self.check()?;
        let reply = self.client.receive().map_err(|error| reason(&error));
        let reply = reply.inspect_err(|text| self.failed = Some(text.clone()))?;
        match reply.as_error() {
            Some(text) => Err(resp::unwrap_redirection(&text).to_owned()),
            None => Ok(reply),
        }
    }

    /// Sends a command and returns its reply as text.
    ///
    /// # Errors
    /// Fails like [`Connection::query`], or if the reply is not a string.
    pub fn text<A: AsRef<[u8]>>(&mut self, arguments: &[A]) -> Result<String, String> {
        let reply = self.query(arguments)?;
        reply.as_text().map(Cow::into_owned).ok_or_else(|| "the reply is not a string".to_owned())
    }

    /// Sends a command and returns its reply as a number.
    pub(crate) fn number<A: AsRef<[u8]>>(&mut self, arguments: &[A]) -> Option<f64> {
        self.query(arguments).ok().as_ref().and_then(number)
    }
}

/// Returns a short description of a connection failure.
pub fn reason(error: &ClientError) -> String {
    match error {
        ClientError::Connect { address, source } => format!("{address}: {}", base::reason(source)),
        other => other.to_string(),
    }
}

/// Converts an integer reply, or a string reply that holds a number.
#[allow(clippy::cast_precision_loss, reason = "metrics are floating-point numbers")]
pub(crate) fn number(value: &Value) -> Option<f64> {
    match value.as_integer() {
        Some(number) => Some(number as f64),
        None => value.as_text()?.trim().parse().ok(),
    }
}

/// Converts a reply of name-value pairs, such as those of CONFIG GET and SENTINEL.
pub(crate) fn texts(value: &Value) -> Vec<(String, String)> {
    let text = |value: &Value| match value.plain() {
        Value::Integer(number) => number.to_string(),
        other => other.as_text().map(Cow::into_owned).unwrap_or_default(),
    };
    let pairs = value.as_pairs().unwrap_or_default();
    pairs.into_iter().map(|(name, value)| (text(name), text(value))).collect()
}

/// Returns the value of `name` in `pairs`.
pub(crate) fn find<'a>(pairs: &'a [(String, String)], name: &str) -> Option<&'a str> {
    pairs.iter().find(|(found, _)| found == name).map(|(_, value)| value.as_str())
}
