//! The connection and its client-side state: database, transaction and protocol.
//!
//! The connection is opened when a command needs it, set up according to the options (AUTH, SELECT, HELLO), and dropped
//! when it fails; the next command reconnects. If the server rejects a setup step, the error is printed to standard
//! error and the command is sent anyway, as in redis-cli.
//!
//! Source: behavior observed with redis-cli 7.0.15.

mod commands;

use crate::console::Console;
use crate::family;
use crate::interrupt::{self, Interrupt};
use crate::options::{DebugMode, Options};
use client::tls::Connector;
use client::{Address, Client, ClientError};
use resp::{Protocol, Value};
use std::fmt::Write;
use std::io;
use thiserror::Error;

/// The reason why a command ended early. Any error message has already been printed.
#[derive(Debug, Error)]
pub(crate) enum CliError {
    /// There is no connection, or it failed. The next command may reconnect.
    #[error("no connection")]
    Connection,
    /// The user pressed Ctrl-C. The connection is dropped because the reply may still arrive.
    #[error("interrupted")]
    Interrupted,
    /// The operation failed or, with `-e`, the server returned an error.
    #[error("failed")]
    Failed,
    /// Writing to standard output failed.
    #[error("output closed: {0}")]
    Output(#[from] io::Error),
}

/// The source of the commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// The command line.
    Arguments,
    /// A terminal or a pipe.
    Lines,
}

pub(crate) struct Session {
    pub(crate) options: Options,
    pub(crate) source: Source,
    address: Address,
    connector: Option<Connector>,
    client: Option<Client>,
    /// The database that the user requested, and the one selected on the connection.
    db_requested: u32,
    db: u32,
    db_before_multi: u32,
    is_in_multi: bool,
    /// Whether SHUTDOWN was sent, so that a closed connection means success.
    expects_end: bool,
    /// The mode of the active debugging session, during which every line goes to the debugger.
    pub(crate) debugging: Option<DebugMode>,
    /// The debugging mode that SCRIPT DEBUG set for the next EVAL.
    debugs_next: Option<DebugMode>,
    /// The Ctrl-C handler, if one is installed.
    pub(crate) interrupt: Option<Interrupt>,
}

impl Session {
    pub(crate) fn new(options: Options, source: Source) -> Session {
        let address = match &options.socket {
            Some(path) => Address::Unix(path.clone()),
            None => Address::tcp(options.host.clone(), options.port),
        };
        Session {
            db_requested: options.db,
            options,
            source,
            address,
            connector: None,
            client: None,
            db: 0,
            db_before_multi: 0,
            is_in_multi: false,
            expects_end: false,
            debugging: None,
            debugs_next: None,
            interrupt: None,
        }
    }

    /// Returns the prompt for the current state.
    pub(crate) fn prompt(&self) -> String {
        if self.client.is_none() {
            return "not connected> ".to_owned();
        }
        if self.debugging.is_some() {
            return "lua debugger> ".to_owned();
        }
        let mut prompt = match &self.address {
            Address::Tcp(at) => at.to_string(),
            Address::Unix(path) => format!("redis {}", path.display()),
        };
        if self.db != 0 {
            let _ = write!(prompt, "[{}]", self.db);
        }
        if self.is_in_multi {
            prompt.push_str("(TX)");
        }
        prompt.push_str("> ");
        prompt
    }

    /// Connects to another server.
    pub(crate) fn move_to(&mut self, console: &mut Console, host: &str, port: u16) {
        self.address = Address::tcp(host, port);
        // Any error has been printed; the next command reconnects.
        let _ = self.connect(console);
    }

    /// Opens a new connection and sets it up according to the options.
    pub(crate) fn connect(&mut self, console: &mut Console) -> Result<(), CliError> {
        self.client = None;
        self.db = 0;
        self.is_in_multi = false;
        (self.debugging, self.debugs_next) = (None, None);
        // Connecting cannot be interrupted, so Ctrl-C terminates the client during it.
        let is_held = self.interrupt.as_ref().is_some_and(Interrupt::is_held);
        self.catch_interrupt(false);
        let connector = self.connector(console)?;
        let name = self.options.secure.name.as_deref();
        let tls = connector.as_ref().map(|connector| (connector, name));
        let address = family::preferred(&self.address, self.options.family);
        let connected = Client::connect_over(&address, self.options.connect_timeout, tls)
            .and_then(|mut client| client.set_timeout(None).map(|()| client));
        self.catch_interrupt(is_held);
        match connected {
            Ok(mut client) => {
                if self.interrupt.is_some() {
                    // If this fails, waiting for a reply cannot be interrupted.
                    let _ = client.set_read_timeout(Some(interrupt::POLL_INTERVAL));
                }
                self.client = Some(client);
            }
            Err(error) => {
                let reason = match &error {
                    ClientError::Connect { source, .. } => base::reason(source),
                    other => other.to_string(),
                };
                let shown = match &self.address {
                    Address::Tcp(at) => format!("{}:{}", at.host, at.port),
                    Address::Unix(path) => path.display().to_string(),
                };
                console.print_error(format!("Could not connect to Redis at {shown}: {reason}"));
                return Err(CliError::Connection);
            }
        }
        // Skip the remaining steps once one is rejected.
        if self.authenticate(console)? && self.select(console)? {
            self.switch_protocol(console)?;
        }
        Ok(())
    }

    /// Returns the TLS connector if TLS is enabled. Its files are read only once.
    fn connector(&mut self, console: &mut Console) -> Result<Option<Connector>, CliError> {
        if self.connector.is_none() {
            self.connector = self.options.secure.connector().map_err(|error| {
                console.print_error(error.to_string());
                CliError::Connection
            })?;
        }
        Ok(self.connector.clone())
    }

    fn authenticate(&mut self, console: &mut Console) -> Result<bool, CliError> {
        let Some(password) = self.options.password.clone() else {
            return Ok(true);
        };
        let user = self.options.user.clone();
        let reply = match &user {
            Some(user) => self.query(console, &["AUTH", user, &password])?,
            None => self.query(console, &["AUTH", &password])?,
        };
        if let Some(text) = reply.as_error() {
            console.print_error(format!("AUTH failed: {text}"));
        }
        Ok(!reply.is_error())
    }

    fn select(&mut self, console: &mut Console) -> Result<bool, CliError> {
        if self.db_requested == self.db {
            return Ok(true);
        }
        let db = self.db_requested;
        match self.query(console, &["SELECT", &db.to_string()])?.as_error() {
            Some(text) => console.print_error(format!("SELECT {db} failed: {text}")),
            None => self.db = db,
        }
        Ok(self.db == db)
    }

    fn switch_protocol(&mut self, console: &mut Console) -> Result<(), CliError> {
        let version = match self.options.protocol {
            None => return Ok(()),
            Some(Protocol::Resp2) => "2",
            Some(Protocol::Resp3) => "3",
        };
        // A new connection already uses RESP2.
        if version == "2" {
            return Ok(());
        }
        let reply = self.query(console, &["HELLO", version])?;
        if let Some(text) = reply.as_error() {
            console.print_error(format!("HELLO {version} failed: {text}"));
            if self.options.protocol_may_fall_back {
                self.options.protocol = None;
            }
        }
        Ok(())
    }

    /// Sends an internal request and returns its reply.
    fn query(&mut self, console: &mut Console, request: &[&str]) -> Result<Value, CliError> {
        let args: Vec<Vec<u8>> = request.iter().map(|word| word.as_bytes().to_vec()).collect();
        self.request(console, &args)
    }

    /// Sends a request and returns its reply.
    pub(crate) fn request(
        &mut self,
        console: &mut Console,
        request: &[Vec<u8>],
    ) -> Result<Value, CliError> {
        let client = self.client.as_mut().ok_or(CliError::Connection)?;
        client.send(request).map_err(|error| self.disconnect(console, &error))?;
        self.wait(console, Client::receive)
    }

    /// Pipelines requests and returns their replies.
    pub(crate) fn request_all(
        &mut self,
        console: &mut Console,
        requests: &[Vec<Vec<u8>>],
    ) -> Result<Vec<Value>, CliError> {
        let client = self.client.as_mut().ok_or(CliError::Connection)?;
        let sent = requests.iter().try_for_each(|request| client.send(request));
        sent.map_err(|error| self.disconnect(console, &error))?;
        requests.iter().map(|_| self.wait(console, Client::receive)).collect()
    }

    /// Waits for the result of `next`, or for Ctrl-C.
    fn wait(
        &mut self,
        console: &mut Console,
        next: fn(&mut Client) -> Result<Value, ClientError>,
    ) -> Result<Value, CliError> {
        loop {
            if self.interrupt.as_ref().is_some_and(Interrupt::received) {
                self.client = None;
                return Err(CliError::Interrupted);
            }
            let client = self.client.as_mut().ok_or(CliError::Connection)?;
            match next(client) {
                Err(ClientError::TimedOut) if self.interrupt.is_some() => {}
                other => return other.map_err(|error| self.disconnect(console, &error)),
            }
        }
    }

    /// Sends an internal request without reporting errors. Returns `None` inside MULTI, where the request would be
    /// queued, and during debugging.
    pub(crate) fn query_silently(&mut self, request: &[&str]) -> Option<Value> {
        if self.is_in_multi || self.debugging.is_some() {
            return None;
        }
        let client = self.client.as_mut()?;
        let mut reply = client.call(request);
        while matches!(reply, Err(ClientError::TimedOut)) && self.interrupt.is_some() {
            reply = client.receive();
        }
        if reply.is_err() {
            self.client = None;
        }
        reply.ok().filter(|reply| !reply.is_error())
    }

    /// Returns the connection opened by `connect`.
    pub(crate) fn client(&mut self) -> Result<&mut Client, CliError> {
        self.client.as_mut().ok_or(CliError::Connection)
    }

    /// Drops the connection and prints the cause.
    pub(crate) fn disconnect(&mut self, console: &mut Console, error: &ClientError) -> CliError {
        self.client = None;
        if self.expects_end {
            return CliError::Connection;
        }
        let reason = match error {
            ClientError::Closed => "Server closed the connection".to_owned(),
            ClientError::Io(error) => base::reason(error),
            other => other.to_string(),
        };
        console.print_error(format!("Error: {reason}"));
        CliError::Connection
    }

    /// Sets whether Ctrl-C interrupts the current wait (`true`) or terminates the client.
    pub(crate) fn catch_interrupt(&self, holds: bool) {
        if let Some(interrupt) = &self.interrupt {
            interrupt.hold(holds);
        }
    }
}
