//! What servers want to see of their clients, and what clients want to see of them.

use crate::failure::{Failure, Outcome};
use crate::wire::shown;
use resp::Value;
use std::path::PathBuf;
use std::time::Duration;
use wireclient::{Address, Client, Secure};

/// How long a client waits for a reply, and for a connection.
const PATIENCE: Duration = Duration::from_secs(2);

/// What a client knows.
#[derive(Clone, Debug, Default)]
pub struct Login {
    /// The user, if not `default`.
    pub user: Option<&'static str>,
    /// Its password.
    pub password: Option<String>,
    /// The file with the authority of the servers' certificates, if connections are encrypted.
    pub authority: Option<PathBuf>,
    /// A name that the servers' certificates have to bear.
    pub name: Option<String>,
    /// It logs in for each write anew.
    pub is_anew: bool,
    /// What its user tells it instead once servers refuse this.
    pub later: Option<Box<Login>>,
}

impl Login {
    /// A connection to a server, logged in.
    ///
    /// # Errors
    /// When there is no server, or it refuses, or is not the one that is meant.
    pub fn enter(&self, host: &str, port: u16) -> Outcome<Client> {
        let mut client = self.open(host, port)?;
        if let Some(password) = &self.password {
            let words: Vec<&str> =
                ["AUTH"].into_iter().chain(self.user).chain([password.as_str()]).collect();
            accepted(client.call(&words)?)?;
        }
        Ok(client)
    }

    /// The same without a password, which sentinels do not ask for.
    ///
    /// # Errors
    /// See [`Login::enter`].
    pub fn open(&self, host: &str, port: u16) -> Outcome<Client> {
        let mut secure = Secure::default();
        if let Some(authority) = &self.authority {
            secure.set_flag("--tls");
            secure.set_value("--cacert", &authority.display().to_string());
        }
        let connector = secure.connector().map_err(Failure::new)?;
        let tls = connector.as_ref().map(|connector| (connector, self.name.as_deref()));
        Ok(Client::connect_over(&Address::tcp(host, port), PATIENCE, tls)?)
    }

    /// What the server at `host` answers, as text.
    ///
    /// # Errors
    /// See [`Login::enter`].
    pub fn ask(&self, host: &str, words: &[&str]) -> Outcome<String> {
        Ok(shown(&accepted(self.enter(host, 6379)?.call(words)?)?))
    }
}

/// A reply that is no error.
///
/// # Errors
/// The error that it is.
pub fn accepted(reply: Value) -> Outcome<Value> {
    match reply.as_error() {
        Some(text) => Err(Failure::new(text)),
        None => Ok(reply),
    }
}
