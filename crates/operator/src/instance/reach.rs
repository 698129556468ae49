//! How servers and sentinels of the group are reached.

use super::files::Mounted;
use super::passwords::{Credentials, Passwords};
use super::paths::Paths;
use crate::facts::{INTERNAL_USER, SENTINEL_PORT};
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
    /// The credentials to try, in order.
    credentials: Vec<Credentials>,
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
        let internal = passwords.internal.iter().map(|password| (INTERNAL_USER, password.as_str()));
        let all = internal.chain(passwords.all().into_iter().map(|password| ("", password)));
        let credentials = all
            .map(|(user, password)| Credentials { user, password: password.to_owned() })
            .collect();
        Reach { login, credentials, port: mounted.facts.port }
    }

    /// The address of the server at `host`.
    pub(super) fn server_at(&self, host: &str) -> HostPort {
        HostPort::new(host, self.port)
    }

    /// A connection to the server at `host`, by whichever password it takes.
    pub(super) fn server(&self, host: &str, patience: Duration) -> Option<Client> {
        let mut client = self.connect(&self.server_at(host), "", patience).ok()?;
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

    /// A connection to the sentinel at `host`. If it accepts none of the credentials, the connection may still serve discovery.
    pub(super) fn sentinel(&self, host: &str, patience: Duration) -> Option<Client> {
        let mut client = self.connect(&HostPort::new(host, SENTINEL_PORT), "", patience).ok()?;
        self.authenticate(&mut client).map(|_| client)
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
