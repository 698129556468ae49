//! Connections to the servers and sentinels of the group.

use super::files::MountedFiles;
use super::passwords::{Credentials, Passwords};
use super::paths::Paths;
use crate::facts::{INTERNAL_USER, SENTINEL_PORT};
use base::HostPort;
use client::{Client, ClientError, ConnectionConfig, Login};
use resp::Value;
use std::time::Duration;

/// The prefix of the error that a server returns when it requires authentication.
const NO_LOGIN: &str = "NOAUTH";

/// Opens connections with the group's TLS settings and credentials.
#[derive(Clone, Debug, Default)]
pub(super) struct Connector {
    login: Login,
    /// The credentials to try, in order.
    credentials: Vec<Credentials>,
    port: u16,
}

impl Connector {
    pub(super) fn new(mounted: &MountedFiles, passwords: &Passwords, paths: &Paths) -> Connector {
        let mut login = Login::default();
        if mounted.facts.tls.is_some() {
            login.set_flag("--tls");
            for (option, file) in
                [("--cacert", "ca.crt"), ("--cert", "tls.crt"), ("--key", "tls.key")]
            {
                login.set_value(option, &paths.tls(file).to_string_lossy());
            }
        }
        let internal = passwords.internal.iter().map(|password| (INTERNAL_USER, password.as_str()));
        let all = internal.chain(passwords.all().into_iter().map(|password| ("", password)));
        let credentials = all
            .map(|(user, password)| Credentials { user, password: password.to_owned() })
            .collect();
        Connector { login, credentials, port: mounted.facts.port }
    }

    /// Returns the address of the server at `host`.
    pub(super) fn server_at(&self, host: &str) -> HostPort {
        HostPort::new(host, self.port)
    }

    /// Connects to the server at `host` with the first credentials that it accepts.
    pub(super) fn server(&self, host: &str, timeout: Duration) -> Option<Client> {
        let mut client = self.connect(&self.server_at(host), "", timeout).ok()?;
        self.authenticate(&mut client)?.then_some(client)
    }

    /// Tries all credentials. Returns whether one was accepted, or `None` if the connection failed.
    fn authenticate(&self, client: &mut Client) -> Option<bool> {
        for Credentials { user, password } in &self.credentials {
            if password.is_empty() {
                return Some(true);
            }
            match client.log_in(Some(*user).filter(|user| !user.is_empty()), password) {
                Ok(()) => return Some(true),
                Err(ClientError::Refused(_)) => {}
                Err(_) => return None,
            }
        }
        Some(false)
    }

    /// Returns whether the server at `host` accepts `password`, or `None` if it does not respond.
    pub(super) fn accepts(&self, host: &str, password: &str, timeout: Duration) -> Option<bool> {
        match self.connect(&self.server_at(host), password, timeout) {
            // Without a password, only the first reply reveals whether the server requires one.
            Ok(mut client) if password.is_empty() => {
                let reply = client.call(&["PING"]).ok()?;
                Some(!refusal(&reply).is_err_and(|text| text.starts_with(NO_LOGIN)))
            }
            Ok(_) => Some(true),
            Err(ClientError::Refused(_)) => Some(false),
            Err(_) => None,
        }
    }

    /// Connects to the sentinel at `host`. If it accepts none of the credentials, the connection may still serve
    /// discovery.
    pub(super) fn sentinel(&self, host: &str, timeout: Duration) -> Option<Client> {
        let mut client = self.connect(&HostPort::new(host, SENTINEL_PORT), "", timeout).ok()?;
        self.authenticate(&mut client).map(|_| client)
    }

    /// Returns the connection settings for servers that accept `password`: those of this group, or of another group
    /// with the same TLS settings.
    ///
    /// # Errors
    /// Returns a message if the certificates cannot be loaded.
    pub(super) fn connector(&self, password: &str) -> Result<ConnectionConfig, String> {
        let mut login = self.login.clone();
        // Set the password even if it is empty, so that the environment cannot supply one.
        login.set_value("--password", password);
        Ok(ConnectionConfig::new(&login)?)
    }

    fn connect(
        &self,
        to: &HostPort,
        password: &str,
        timeout: Duration,
    ) -> Result<Client, ClientError> {
        self.connector(password).map_err(ClientError::Refused)?.connect(to, timeout)
    }
}

/// Sends a command, and drops the connection if it has failed.
pub(super) fn call(client: &mut Option<Client>, args: &[&str]) -> Option<Value> {
    let reply = client.as_mut()?.call(args);
    if reply.is_err() {
        *client = None;
    }
    reply.ok()
}

/// Converts an error reply to `Err` with the server's message.
pub(super) fn refusal(reply: &Value) -> Result<(), String> {
    reply.as_error().map_or(Ok(()), |text| Err(text.into_owned()))
}
