//! How the servers of a group are reached: as whom, with which password, and whether encrypted.

use crate::{Address, Client, ClientError, Secure, uri};
use base::HostPort;
use resp::Value;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;
use transport::tls::Connector;

/// How long a server may take to answer.
const ANSWER: Duration = Duration::from_secs(1);

/// What a command line says of it: an address, `--user`, `--password` or its file, and the options of [`Secure`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Login {
    user: Option<String>,
    password: Option<String>,
    password_file: Option<PathBuf>,
    secure: Secure,
}

impl Login {
    /// What `--help` says of these options.
    pub const HELP: &str = "  \
  --user USER, --password PASSWORD
                         for all servers; REDISCLI_AUTH in the environment also gives the password
  --password-file FILE   where it is; read for each connection, so that it may change
  --tls, --cacert FILE, --cert FILE, --key FILE, --sni NAME, --insecure
                         as in redoubt cli; the certificate must be valid for NAME
";

    /// Takes an option that stands alone; false if it is none of these.
    pub fn set_flag(&mut self, name: &str) -> bool {
        self.secure.set_flag(name)
    }

    /// Takes an option with the word behind it; false if it is none of these.
    pub fn set_value(&mut self, name: &str, value: &str) -> bool {
        match name {
            "--user" => self.user = Some(value.to_owned()),
            "--password" => self.password = Some(value.to_owned()),
            "--password-file" => self.password_file = Some(value.into()),
            _ => return self.secure.set_value(name, value),
        }
        true
    }

    /// Takes `HOST:PORT` or `redis://...`, which may say more than the address.
    ///
    /// # Errors
    /// One line about a word that is neither.
    pub fn take_address(&mut self, word: &str) -> Result<HostPort, String> {
        if word.contains("://") {
            let uri = uri::parse(word).map_err(|error| format!("{word}: {error}"))?;
            self.secure.is_on |= uri.is_encrypted;
            self.user = uri.user.or(self.user.take());
            self.password = uri.password.or(self.password.take());
            let host = uri.host.unwrap_or_else(|| "127.0.0.1".to_owned());
            return Ok(HostPort::new(host, uri.port.unwrap_or(6379)));
        }
        let address = word.rsplit_once(':').and_then(|(host, port)| {
            let host = host.trim_start_matches('[').trim_end_matches(']');
            (!host.is_empty()).then_some(HostPort::new(host, port.parse().ok()?))
        });
        address.ok_or_else(|| format!("'{word}' is no HOST:PORT"))
    }
}

/// How servers are reached.
#[derive(Clone)]
pub struct Way {
    user: Option<String>,
    password: Option<String>,
    /// Where the password is instead.
    password_file: Option<PathBuf>,
    /// With the name that a server must have.
    tls: Option<(Connector, Option<String>)>,
    /// The options that lead the client there.
    options: String,
}

impl Way {
    /// That which `login` and the environment describe.
    ///
    /// # Errors
    /// The text of which option cannot be followed.
    pub fn new(login: &Login) -> Result<Way, String> {
        let Login { user, password, password_file, mut secure } = login.clone();
        // Only the counterparts of Redis's tools leave the name of `--sni` unverified.
        secure.verify_name();
        let password = password.or_else(|| std::env::var("REDISCLI_AUTH").ok());
        let connector = secure.connector()?;
        let mut options = secure.words();
        if let Some(user) = &user {
            options = format!(" --user {}{options}", shell_word(user));
        }
        Ok(Way {
            user,
            password: password.filter(|password| !password.is_empty()),
            password_file,
            tls: connector.map(|connector| (connector, secure.name)),
            options,
        })
    }

    /// The TLS configuration, or `None` for plaintext connections.
    pub fn connector(&self) -> Option<&Connector> {
        self.tls.as_ref().map(|(connector, _)| connector)
    }

    /// The password of this moment.
    fn password(&self) -> Result<Option<String>, ClientError> {
        let Some(file) = &self.password_file else { return Ok(self.password.clone()) };
        let text = fs::read_to_string(file).map_err(|error| {
            ClientError::Refused(format!("cannot read {}: {error}", file.display()))
        })?;
        Ok(Some(text.trim_end_matches(['\r', '\n']).to_owned()))
    }

    /// A connection on which one has logged in.
    ///
    /// # Errors
    /// Why there is none.
    pub fn connect(&self, to: &HostPort, patience: Duration) -> Result<Client, ClientError> {
        let tls = self.tls.as_ref().map(|(connector, name)| (connector, name.as_deref()));
        let mut client = Client::connect_over(&Address::Tcp(to.clone()), patience, tls)?;
        if let Some(password) = self.password()? {
            // Sentinels seldom have one where servers do.
            client.log_in(self.user.as_deref(), &password)?;
        }
        Ok(client)
    }

    /// Asks one question.
    ///
    /// # Errors
    /// One line about why there is no answer, or the server's refusal.
    pub fn ask(&self, of: &HostPort, words: &[&str]) -> Result<Value, String> {
        let answer = self.connect(of, ANSWER).and_then(|mut client| client.call(words));
        let answer = answer.map_err(|error| match error {
            ClientError::Connect { .. } => error.to_string(),
            _ => format!("{of}: {error}"),
        })?;
        match answer.as_error() {
            Some(error) => Err(format!("{of}: {error}")),
            None => Ok(answer),
        }
    }

    /// The command by which a user says `words` to the server at `to`. It finds the password in the environment.
    pub fn command(&self, to: &HostPort, words: &str) -> String {
        format!("redoubt cli -h {} -p {}{} {words}", to.host, to.port, self.options)
    }

    /// The command of the manager of clusters with these words.
    pub fn manage(&self, words: &str) -> String {
        format!("redoubt cli{} --cluster {words}", self.options)
    }
}

/// `text` as one word of a shell.
pub fn shell_word(text: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_./:@%+,=".contains(letter);
    if !text.is_empty() && text.chars().all(is_plain) {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_a_host_with_its_port_or_a_uri() {
        let at = |host: &str, port| HostPort::new(host, port);
        for (word, expected) in [
            ("db:7", at("db", 7)),
            ("[::1]:7", at("::1", 7)),
            ("::1:7", at("::1", 7)),
            ("redis://db:7", at("db", 7)),
            ("rediss://u:p@db", at("db", 6379)),
        ] {
            let mut login = Login::default();
            assert_eq!(login.take_address(word), Ok(expected), "{word}");
            assert_eq!(login.secure.is_on, word.starts_with("rediss"));
            assert_eq!(login.password.as_deref(), word.contains("u:p").then_some("p"));
        }
        for word in ["db", "db:x", ":7", "http://db"] {
            let told = Login::default().take_address(word).unwrap_err();
            assert!(told.contains(word) && !told.contains('\n'), "{told}");
        }
    }

    #[test]
    fn a_command_leads_where_the_program_was() {
        let mut login = Login::default();
        for (name, value) in [("--user", "the ops"), ("--password", "secret"), ("--sni", "db")] {
            assert!(login.set_value(name, value));
        }
        assert!(login.set_flag("--tls") && login.set_flag("--insecure"));
        let way = Way::new(&login).unwrap();
        let command = way.command(&HostPort::new("::1", 7), "PING");
        let expected = "redoubt cli -h ::1 -p 7 --user 'the ops' --tls --insecure --sni db PING";
        assert_eq!(command, expected);
    }
}
