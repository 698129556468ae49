//! Connects to the servers of a group with shared credentials and TLS settings.

use crate::{Address, Client, ClientError, OptionError, QueryError, TlsOptions, uri};
use base::HostPort;
use resp::Value;
use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;
use transport::tls::Connector;

/// The default timeout for a single query.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);
/// The environment variable with the password of the sentinels.
const SENTINEL_PASSWORD_VARIABLE: &str = "REDOUBT_SENTINEL_AUTH";

/// Connection options from the command line: a URI, `--user`, `--password`, `--password-file`, `--verify-host`, the options
/// of [`TlsOptions`], and those for sentinels.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Login {
    user: Option<String>,
    password: Option<String>,
    password_file: Option<PathBuf>,
    /// The `NAME` of `redis://NAME@host`. It is the password, as in redis-cli, unless a file contains that.
    bare_name: Option<String>,
    secure: TlsOptions,
    sentinels: SentinelOptions,
}

/// The options in which sentinels differ from the servers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct SentinelOptions {
    user: Option<String>,
    password: Option<String>,
    password_file: Option<PathBuf>,
    tls_name: Option<String>,
}

impl Login {
    /// Applies an option without a value. Returns false if `name` is not such a connection option.
    pub fn set_flag(&mut self, name: &str) -> bool {
        self.secure.verifies_host |= name == "--verify-host";
        name == "--verify-host" || self.secure.set_flag(name)
    }

    /// Applies an option with a value. Returns false if `name` is not such a connection option.
    pub fn set_value(&mut self, name: &str, value: &str) -> bool {
        match name {
            "--user" => self.user = Some(value.to_owned()),
            "--password" => self.password = Some(value.to_owned()),
            "--password-file" => self.password_file = Some(value.into()),
            "--sentinel-user" => self.sentinels.user = Some(value.to_owned()),
            "--sentinel-password" => self.sentinels.password = Some(value.to_owned()),
            "--sentinel-password-file" => self.sentinels.password_file = Some(value.into()),
            "--sentinel-sni" => self.sentinels.tls_name = Some(value.to_owned()),
            _ => return self.secure.set_value(name, value),
        }
        true
    }

    /// Returns a warning if these options accept a certificate for any host name.
    pub fn warning(&self) -> Option<&'static str> {
        self.secure.ignores_names().then_some(
            "a certificate for any host name is accepted; add --verify-host, or --sni with the expected name",
        )
    }

    /// Prints the [warning](Login::warning), if there is one, to standard error.
    pub fn print_warning(&self) {
        if let Some(warning) = self.warning() {
            base::output::print_error(&format!("Warning: {warning}\n"));
        }
    }

    /// Returns the password that only the sentinels have, unless it is in a file.
    fn sentinel_password(&self) -> Option<String> {
        let variable = || std::env::var(SENTINEL_PASSWORD_VARIABLE).ok();
        self.sentinels.password.clone().or_else(|| variable().filter(|text| !text.is_empty()))
    }

    fn has_sentinel_password(&self) -> bool {
        self.sentinels.password_file.is_some() || self.sentinel_password().is_some()
    }

    /// Returns the logins that a sentinel may accept: that of the options, and then one without the credentials of the servers.
    fn for_sentinels(&self) -> [Login; 2] {
        let SentinelOptions { user, password_file, tls_name, .. } = self.sentinels.clone();
        let mut secure = self.secure.clone();
        secure.name = tls_name.or(secure.name);
        let password = self.sentinel_password();
        let own = Login { user, password, password_file, secure, ..Login::default() };
        if self.has_sentinel_password() {
            return [own.clone(), own];
        }
        let user = own.user.clone().or(self.user.clone());
        [Login { user, secure: own.secure.clone(), ..self.clone() }, own]
    }

    /// Parses `HOST:PORT` or `redis://...`, and stores any credentials and TLS scheme of a URI.
    ///
    /// # Errors
    /// Returns an error if the address has neither form.
    pub fn take_address(&mut self, word: &str) -> Result<HostPort, OptionError> {
        if word.contains("://") {
            let uri = uri::parse(word).map_err(|error| OptionError::Uri(word.to_owned(), error))?;
            self.secure.is_on |= uri.is_encrypted;
            if uri.user.is_none() && !word.contains("://:") {
                self.bare_name = uri.password.clone().or(self.bare_name.take());
            }
            self.user = uri.user.or(self.user.take());
            self.password = uri.password.or(self.password.take());
            let host = uri.host.unwrap_or_else(|| "127.0.0.1".to_owned());
            return Ok(HostPort::new(host, uri.port.unwrap_or(6379)));
        }
        let address = word.rsplit_once(':').and_then(|(host, port)| {
            let host = host.trim_start_matches('[').trim_end_matches(']');
            (!host.is_empty()).then_some(HostPort::new(host, port.parse().ok()?))
        });
        address.ok_or_else(|| OptionError::Address(word.to_owned()))
    }
}

/// Opens authenticated connections to servers.
#[derive(Clone)]
pub struct ConnectionConfig {
    user: Option<String>,
    password: Option<String>,
    /// A file that contains the password. It takes precedence over `password`.
    password_file: Option<PathBuf>,
    /// The TLS connector and the expected server name.
    tls: Option<(Connector, Option<String>)>,
    /// The equivalent command-line options for `redoubt cli`.
    options: String,
    /// The only addresses that may receive the password, or `None` for all.
    recipients: Option<BTreeSet<HostPort>>,
    /// Whether a certificate must be valid for the host of its connection, unless `tls` has a name.
    verifies_host: bool,
    /// Whether the password is that of [`SENTINEL_PASSWORD_VARIABLE`] or its options.
    is_for_sentinels: bool,
    /// The other logins that a sentinel may accept, starting with the one that the options specify.
    sentinels: Vec<ConnectionConfig>,
    query_timeout: Duration,
}

impl ConnectionConfig {
    /// The error for an address that may not receive the password.
    pub const UNTRUSTED: &str = "the password was not sent, because no primary confirms that this address replicates as its masteruser";

    /// Creates the connection settings from `login` and the environment.
    ///
    /// # Errors
    /// Returns an error if an option is invalid.
    pub fn new(login: &Login) -> Result<ConnectionConfig, OptionError> {
        if let Some(file) = &login.sentinels.password_file {
            fs::File::open(file)
                .map_err(|error| OptionError::SentinelPasswordFile(file.clone(), error))?;
        }
        let mut config = ConnectionConfig::of_one(login.clone())?;
        for other in login.for_sentinels() {
            let is_for_sentinels = login.has_sentinel_password();
            config
                .sentinels
                .push(ConnectionConfig { is_for_sentinels, ..ConnectionConfig::of_one(other)? });
        }
        config.sentinels.dedup_by(|one, other| one.has_same_login(other));
        Ok(config)
    }

    fn has_same_login(&self, other: &ConnectionConfig) -> bool {
        self.options == other.options
            && self.password == other.password
            && self.password_file == other.password_file
    }

    /// Creates the settings for the credentials and TLS options of the servers in `login`.
    fn of_one(login: Login) -> Result<ConnectionConfig, OptionError> {
        let Login { user, password, password_file, bare_name, mut secure, .. } = login;
        let user = user.or(bare_name.filter(|name| password_file.is_some() && !name.is_empty()));
        // Only the equivalents of Redis's own tools leave the `--sni` name unverified.
        secure.verify_name();
        let password = password.or_else(|| std::env::var("REDISCLI_AUTH").ok());
        let connector = secure.connector()?;
        let mut options = secure.arguments();
        if let Some(user) = &user {
            options = format!(" --user {}{options}", shell_word(user));
        }
        Ok(ConnectionConfig {
            user,
            password: password.filter(|password| !password.is_empty()),
            password_file,
            verifies_host: secure.verifies_host,
            tls: connector.map(|connector| (connector, secure.name)),
            options,
            ..ConnectionConfig::with_credentials(None, None)
        })
    }

    /// Creates the connection settings from a user name and password, and a TLS configuration.
    pub fn with_credentials(
        login: Option<(String, String)>,
        connector: Option<Connector>,
    ) -> ConnectionConfig {
        let (user, password) = login.unzip();
        let user = user.filter(|user| !user.is_empty());
        let named =
            user.as_ref().map(|user| format!(" --user {}", shell_word(user))).unwrap_or_default();
        let options = named + if connector.is_some() { " --tls" } else { "" };
        ConnectionConfig {
            user,
            password,
            password_file: None,
            tls: connector.map(|connector| (connector, None)),
            options,
            recipients: None,
            verifies_host: false,
            is_for_sentinels: false,
            sentinels: Vec::new(),
            query_timeout: QUERY_TIMEOUT,
        }
    }

    /// Returns the settings for a node that is known to be a sentinel.
    pub fn for_sentinels(&self) -> &ConnectionConfig {
        self.sentinels.first().unwrap_or(self)
    }

    /// Like [`ConnectionConfig::for_sentinels`], if those differ from the settings of the servers.
    pub fn own_sentinel_login(&self) -> Option<&ConnectionConfig> {
        self.sentinels.first().filter(|other| !other.has_same_login(self))
    }

    /// Returns the logins other than this one that a sentinel may accept.
    pub(crate) fn sentinel_logins(&self) -> impl Iterator<Item = &ConnectionConfig> {
        self.sentinels.iter().filter(|other| !other.has_same_login(self))
    }

    /// Sets the timeout of [`ConnectionConfig::query`], and therefore that of discovery.
    pub fn set_query_timeout(&mut self, timeout: Duration) {
        self.query_timeout = timeout;
        self.sentinels.iter_mut().for_each(|other| other.set_query_timeout(timeout));
    }

    /// Sends the password only to `recipients`. A connection to another address fails once it is established.
    pub fn restrict_to(&mut self, recipients: BTreeSet<HostPort>) {
        self.recipients = Some(recipients);
    }

    /// Adds to the addresses of [`ConnectionConfig::restrict_to`].
    pub fn allow(&mut self, addresses: impl IntoIterator<Item = HostPort>) {
        if let Some(recipients) = &mut self.recipients {
            recipients.extend(addresses);
        }
    }

    /// Returns the TLS configuration, or `None` for plaintext connections.
    pub fn connector(&self) -> Option<&Connector> {
        self.tls.as_ref().map(|(connector, _)| connector)
    }

    /// Returns the current password, rereading the password file if there is one.
    fn password(&self) -> Result<Option<String>, ClientError> {
        let Some(file) = &self.password_file else { return Ok(self.password.clone()) };
        let text = fs::read_to_string(file).map_err(|error| {
            ClientError::Refused(format!("cannot read {}: {error}", file.display()))
        })?;
        Ok(Some(text.trim_end_matches(['\r', '\n']).to_owned()))
    }

    /// Opens a connection without logging in.
    ///
    /// # Errors
    /// Returns an error if connecting fails.
    pub fn connect_anonymously(
        &self,
        to: &HostPort,
        timeout: Duration,
    ) -> Result<Client, ClientError> {
        let tls = self.tls.as_ref().map(|(connector, _)| (connector, self.tls_name(to)));
        Client::connect_over(&Address::Tcp(to.clone()), timeout, tls)
    }

    /// Returns the name that the certificate of the node at `to` must have.
    fn tls_name<'a>(&'a self, to: &'a HostPort) -> Option<&'a str> {
        let (_, name) = self.tls.as_ref()?;
        name.as_deref().or(self.verifies_host.then_some(&to.host))
    }

    /// Opens an authenticated connection.
    ///
    /// # Errors
    /// Returns an error if connecting or authenticating fails.
    pub fn connect(&self, to: &HostPort, timeout: Duration) -> Result<Client, ClientError> {
        let mut client = self.connect_anonymously(to, timeout)?;
        if let Some(password) = self.password()? {
            if self.recipients.as_ref().is_some_and(|recipients| !recipients.contains(to)) {
                return Err(ClientError::Refused(ConnectionConfig::UNTRUSTED.to_owned()));
            }
            // Sentinels often have no password even if the servers do.
            client.log_in(self.user.as_deref(), &password)?;
        }
        Ok(client)
    }

    /// Sends one command on a new connection and returns the reply.
    ///
    /// # Errors
    /// Returns an error if the connection fails or the server replies with an error.
    pub fn query(&self, of: &HostPort, arguments: &[&str]) -> Result<Value, QueryError> {
        let reply =
            self.connect(of, self.query_timeout).and_then(|mut client| client.call(arguments));
        let reply = reply.map_err(|error| match error {
            ClientError::Connect { .. } => QueryError::Connect(error),
            _ => QueryError::Connection(of.clone(), error),
        })?;
        match reply.as_error() {
            Some(error) => Err(QueryError::ErrorReply(of.clone(), error.into_owned())),
            None => Ok(reply),
        }
    }

    /// Returns the `redoubt cli` command line that sends `arguments` to the server at `to`. The command takes the
    /// password from the environment.
    pub fn command(&self, to: &HostPort, arguments: &str) -> String {
        let mut command = format!("redoubt cli -h {} -p {}{}", to.host, to.port, self.options);
        if self.tls_name(to) == Some(&to.host) && !self.options.contains(" --sni ") {
            command = format!("{command} --verify-sni --sni {}", shell_word(&to.host));
        }
        if self.is_for_sentinels {
            command = format!("REDISCLI_AUTH=\"${SENTINEL_PASSWORD_VARIABLE}\" {command}");
        }
        format!("{command} {arguments}")
    }

    /// Returns the `redoubt cli --cluster` command line with the given arguments.
    pub fn manage(&self, arguments: &str) -> String {
        format!("redoubt cli{} --cluster {arguments}", self.options)
    }
}

/// Quotes `text`, if necessary, as a single shell argument.
pub fn shell_word(text: &str) -> String {
    let is_plain =
        |character: char| character.is_ascii_alphanumeric() || "-_./:@%+,=".contains(character);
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
            assert_eq!(login.take_address(word).unwrap(), expected, "{word}");
            assert_eq!(login.secure.is_on, word.starts_with("rediss"));
            assert_eq!(login.password.as_deref(), word.contains("u:p").then_some("p"));
        }
        for word in ["db", "db:x", ":7", "http://db"] {
            let message = Login::default().take_address(word).unwrap_err().to_string();
            assert!(message.contains(word) && !message.contains('\n'), "{message}");
        }
    }

    #[test]
    fn a_bare_name_in_a_uri_is_the_user_only_with_a_password_file() {
        for (uri, has_file, user) in [
            ("redis://admin@db", true, Some("admin")),
            ("redis://admin:@db", true, Some("admin")),
            ("redis://secret@db", false, None),
            ("redis://:secret@db", true, None),
        ] {
            let mut login = Login::default();
            login.take_address(uri).unwrap();
            if has_file {
                login.set_value("--password-file", "secret.txt");
            }
            assert_eq!(ConnectionConfig::new(&login).unwrap().user.as_deref(), user, "{uri}");
        }
    }

    #[test]
    fn sentinels_have_the_login_of_the_servers_except_for_their_own_options() {
        for (options, expected) in [
            (&[][..], (Some("admin"), Some("server"))),
            (&[("--sentinel-user", "watch")], (Some("watch"), Some("server"))),
            (&[("--sentinel-password", "own")], (None, Some("own"))),
        ] {
            let mut login = Login::default();
            login.take_address("redis://admin:server@db").unwrap();
            for (name, value) in options {
                assert!(login.set_value(name, value));
            }
            let config = ConnectionConfig::new(&login).unwrap();
            let sentinels = config.for_sentinels();
            assert_eq!((sentinels.user.as_deref(), sentinels.password.as_deref()), expected);
        }
        let mut login = Login::default();
        login.set_value("--sentinel-password-file", "missing/password");
        let error = ConnectionConfig::new(&login).err().unwrap().to_string();
        assert!(error.contains("missing/password"), "{error}");
    }

    #[test]
    fn suggested_command_repeats_the_connection_options() {
        let mut login = Login::default();
        for (name, value) in [("--user", "the ops"), ("--password", "secret"), ("--sni", "db")] {
            assert!(login.set_value(name, value));
        }
        assert!(login.set_flag("--tls") && login.set_flag("--insecure"));
        let way = ConnectionConfig::new(&login).unwrap();
        let command = way.command(&HostPort::new("::1", 7), "PING");
        let expected = "redoubt cli -h ::1 -p 7 --user 'the ops' --tls --insecure --sni db PING";
        assert_eq!(command, expected);
    }
}
