//! How servers and sentinels of the group are reached.

use super::files::Mounted;
use super::passwords::Passwords;
use super::paths::Paths;
use crate::facts::SENTINEL_PORT;
use base::HostPort;
use resp::Value;
use std::time::Duration;
use wireclient::{Client, ClientError, Login, Way};

/// How a server begins that wants a password first.
const NO_LOGIN: &str = "NOAUTH";

/// Connects as the group wants it.
#[derive(Clone, Debug, Default)]
pub(super) struct Reach {
    login: Login,
    passwords: Vec<String>,
    port: u16,
}

impl Reach {
    pub(super) fn new(mounted: &Mounted, passwords: &Passwords, paths: &Paths) -> Reach {
        let mut login = Login::default();
        if mounted.facts.tls.is_some() {
            login.set_flag("--tls");
            for (option, file) in
                [("--cacert", "ca.crt"), ("--cert", "tls.crt"), ("--key", "tls.key")]
            {
                login.set_value(option, &paths.tls(file).to_string_lossy());
            }
        }
        let passwords = passwords.all().into_iter().map(str::to_owned).collect();
        Reach { login, passwords, port: mounted.facts.port }
    }

    /// The address of the server at `host`.
    pub(super) fn server_at(&self, host: &str) -> HostPort {
        HostPort::new(host, self.port)
    }

    /// A connection to the server at `host`, by whichever password it takes.
    pub(super) fn server(&self, host: &str, patience: Duration) -> Option<Client> {
        let to = self.server_at(host);
        for password in &self.passwords {
            match self.connect(&to, password, patience) {
                Err(ClientError::Refused(_)) => {}
                other => return other.ok(),
            }
        }
        None
    }

    /// Whether the server at `host` takes `password`; `None` if it does not answer.
    pub(super) fn takes(&self, host: &str, password: &str, patience: Duration) -> Option<bool> {
        match self.connect(&self.server_at(host), password, patience) {
            // Whoever gives none learns from the first answer that one is asked for.
            Ok(mut client) if password.is_empty() => {
                let answer = client.call(&["PING"]).ok()?;
                Some(!refusal(&answer).is_err_and(|text| text.starts_with(NO_LOGIN)))
            }
            Ok(_) => Some(true),
            Err(ClientError::Refused(_)) => Some(false),
            Err(_) => None,
        }
    }

    /// A connection to the sentinel at `host`. An embedded sentinel requires its server's password for changes; if it
    /// accepts none of the known ones, the connection still serves discovery.
    pub(super) fn sentinel(&self, host: &str, patience: Duration) -> Option<Client> {
        let mut client = self.connect(&HostPort::new(host, SENTINEL_PORT), "", patience).ok()?;
        for password in self.passwords.iter().filter(|password| !password.is_empty()) {
            match client.log_in(None, password) {
                Ok(()) => break,
                Err(ClientError::Refused(_)) => {}
                Err(_) => return None,
            }
        }
        Some(client)
    }

    /// The way to servers that take `password`: those of this group, or of another that is encrypted as this one is.
    ///
    /// # Errors
    /// One line about certificates that cannot be used.
    pub(super) fn way(&self, password: &str) -> Result<Way, String> {
        let mut login = self.login.clone();
        // An empty one keeps the environment from having a say.
        login.set_value("--password", password);
        Way::new(&login)
    }

    fn connect(
        &self,
        to: &HostPort,
        password: &str,
        patience: Duration,
    ) -> Result<Client, ClientError> {
        self.way(password).map_err(ClientError::Refused)?.connect(to, patience)
    }
}

/// Asks a question over a connection that may have broken, and forgets it if it has.
pub(super) fn call(client: &mut Option<Client>, words: &[&str]) -> Option<Value> {
    let answer = client.as_mut()?.call(words);
    if answer.is_err() {
        *client = None;
    }
    answer.ok()
}

/// The error that a server answers, in its words.
pub(super) fn refusal(answer: &Value) -> Result<(), String> {
    answer.as_error().map_or(Ok(()), |text| Err(text.into_owned()))
}
