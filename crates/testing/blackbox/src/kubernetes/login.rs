//! Client credentials and TLS verification settings.

use client::{Address, Client, TlsOptions};
use harness::failure::{Failure, Outcome};
use harness::wire::shown;
use resp::Value;
use std::path::PathBuf;
use std::time::Duration;

/// The timeout for connecting and for a reply.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The credentials and TLS settings of a client.
#[derive(Clone, Debug, Default)]
pub struct Login {
    /// The user, if not `default`.
    pub user: Option<&'static str>,
    /// The user's password.
    pub password: Option<String>,
    /// The CA certificate file, if connections use TLS.
    pub authority: Option<PathBuf>,
    /// A name that the server certificate must contain.
    pub name: Option<String>,
    /// Whether the client reconnects and authenticates for each write.
    pub reconnects: bool,
    /// The credentials to switch to once a server rejects these.
    pub later: Option<Box<Login>>,
}

impl Login {
    /// Connects to a server and authenticates.
    ///
    /// # Errors
    /// Returns an error if the connection, certificate verification or authentication fails.
    pub fn enter(&self, host: &str, port: u16) -> Outcome<Client> {
        let mut client = self.open(host, port)?;
        if let Some(password) = &self.password {
            let arguments: Vec<&str> =
                ["AUTH"].into_iter().chain(self.user).chain([password.as_str()]).collect();
            accepted(client.call(&arguments)?)?;
        }
        Ok(client)
    }

    /// Connects without authenticating, as for a sentinel without a password.
    ///
    /// # Errors
    /// See [`Login::enter`].
    pub fn open(&self, host: &str, port: u16) -> Outcome<Client> {
        let mut secure = TlsOptions::default();
        if let Some(authority) = &self.authority {
            secure.set_flag("--tls");
            secure.set_value("--cacert", &authority.display().to_string());
        }
        let connector = secure.connector().map_err(Failure::new)?;
        let tls = connector.as_ref().map(|connector| (connector, self.name.as_deref()));
        Ok(Client::connect_over(&Address::tcp(host, port), TIMEOUT, tls)?)
    }

    /// Sends a command to the server at `host` and returns the reply as text.
    ///
    /// # Errors
    /// See [`Login::enter`].
    pub fn query(&self, host: &str, arguments: &[&str]) -> Outcome<String> {
        Ok(shown(&accepted(self.enter(host, 6379)?.call(arguments)?)?))
    }
}

/// Converts an error reply to a failure.
///
/// # Errors
/// Returns an error if `reply` is an error reply.
pub fn accepted(reply: Value) -> Outcome<Value> {
    match reply.as_error() {
        Some(text) => Err(Failure::new(text)),
        None => Ok(reply),
    }
}
