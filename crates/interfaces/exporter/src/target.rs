//! The address, credentials and TLS settings of a server to scrape.

use crate::connection::{Connection, reason};
use base::HostPort;
use client::tls::{Authorities, ClientTlsOptions, Connector, Pair, ProtocolConfig};
use client::{Address, Client, ClientError, uri};
use std::collections::HashMap;
use std::io::ErrorKind;
use std::time::Duration;

const PORT: u16 = 6379;

/// Passwords by address, `redis://[user@]host:port`.
pub type Passwords = HashMap<String, String>;

/// The connection settings that apply to all servers.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClientOptions {
    pub(crate) user: String,
    pub(crate) password: String,
    pub(crate) timeout: Duration,
    /// The name to verify in the server's certificate; empty for the host of its address.
    pub(crate) server_name: String,
    /// Whether to skip the verification of server certificates.
    pub(crate) skips_verification: bool,
    pub(crate) certificate: String,
    pub(crate) key: String,
    pub(crate) authorities: String,
}

impl ClientOptions {
    /// Creates a TLS connector. The files are reloaded each time to support certificate rotation.
    pub(crate) fn connector(&self) -> Result<Connector, String> {
        let pair = (!self.certificate.is_empty()).then(|| Pair {
            certificate: self.certificate.clone().into(),
            key: self.key.clone().into(),
            password: Vec::new(),
        });
        let file = (!self.authorities.is_empty()).then(|| self.authorities.clone().into());
        let authorities = Authorities { file, directory: None };
        let rules = ClientTlsOptions {
            pair,
            authorities: (!self.skips_verification).then_some(authorities),
            protocol_config: ProtocolConfig::default(),
        };
        Connector::new(&rules).map_err(|error| error.to_string())
    }
}

/// A server to scrape.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    address: Address,
    is_encrypted: bool,
    /// The host through which this cluster node was discovered.
    seed_host: Option<String>,
    db: u32,
    client_config: ClientOptions,
}

impl Target {
    /// Parses an address: `redis://[[user]:password@]host[:port][/db]` with the schemes `redis`, `rediss`, `valkey` and
    /// `valkeys`, `unix://path`, or `host:port`. A password in `text` takes precedence over the password of `client_config`,
    /// which takes precedence over `passwords`.
    ///
    /// # Errors
    /// Returns an error if the address is invalid. The error omits the address, which may contain a password.
    pub(crate) fn parse(
        text: &str,
        client_config: &ClientOptions,
        passwords: &Passwords,
    ) -> Result<Target, String> {
        let mut client_config = client_config.clone();
        if let Some(path) = text.strip_prefix("unix://") {
            let address = Address::Unix(path.into());
            return Ok(Target {
                address,
                is_encrypted: false,
                seed_host: None,
                db: 0,
                client_config,
            });
        }
        let text = if text.contains("://") { text.to_owned() } else { format!("redis://{text}") };
        let uri = uri::parse(&text).map_err(|error| format!("invalid redis address: {error}"))?;
        if client_config.password.is_empty()
            && let Some(password) = passwords.get(&without_password(&text, &client_config.user))
        {
            client_config.password.clone_from(password);
        }
        if let Some(password) = uri.password {
            client_config.user = uri.user.unwrap_or_default();
            client_config.password = password;
        }
        let host = uri.host.unwrap_or_else(|| "localhost".to_owned());
        Ok(Target {
            address: Address::tcp(host, uri.port.unwrap_or(PORT)),
            is_encrypted: uri.is_encrypted,
            seed_host: None,
            db: uri.db.unwrap_or(0),
            client_config,
        })
    }

    /// Returns a target for another node, with the same settings.
    pub(crate) fn at(&self, node: HostPort) -> Target {
        let seed_host = self.seed_host.as_deref().or(self.host()).map(str::to_owned);
        Target { address: Address::Tcp(node), seed_host, ..self.clone() }
    }

    fn host(&self) -> Option<&str> {
        match &self.address {
            Address::Tcp(at) => Some(&at.host),
            Address::Unix(_) => None,
        }
    }

    /// Returns `HOST:PORT`, or the path of a Unix socket.
    pub(crate) fn endpoint(&self) -> String {
        match &self.address {
            Address::Tcp(at) => format!("{}:{}", at.host, at.port),
            Address::Unix(path) => path.display().to_string(),
        }
    }

    pub(crate) fn is_encrypted(&self) -> bool {
        self.is_encrypted
    }

    /// Returns the URL scheme of the target.
    pub(crate) fn scheme(&self) -> &'static str {
        if self.is_encrypted { "rediss" } else { "redis" }
    }

    /// Connects, authenticates and selects the database.
    ///
    /// # Errors
    /// Returns an error if any of these steps fails.
    pub(crate) fn connect(&self) -> Result<Connection, String> {
        let mut client = self.open()?;
        if !self.client_config.password.is_empty() {
            let user = Some(self.client_config.user.as_str()).filter(|user| !user.is_empty());
            client.auth(user, &self.client_config.password).map_err(|error| reason(&error))?;
        }
        let mut connection = Connection::new(client);
        if self.db != 0 {
            connection.query(&["SELECT", &self.db.to_string()])?;
        }
        Ok(connection)
    }

    /// Opens the connection. The certificate must be valid for `--tls-server-name`, or else for the host.
    fn open(&self) -> Result<Client, String> {
        let connector = self.is_encrypted.then(|| self.client_config.connector()).transpose()?;
        let open = |name| {
            let tls = connector.as_ref().map(|connector| (connector, name));
            Client::connect_over(&self.address, self.client_config.timeout, tls)
        };
        let name = Some(self.client_config.server_name.as_str()).filter(|name| !name.is_empty());
        let opened = match open(name.or(self.host())) {
            // Cluster nodes announce IP addresses, but often share the certificate of their seed.
            Err(ClientError::Connect { source, .. })
                if source.kind() == ErrorKind::InvalidData
                    && name.is_none()
                    && self.seed_host.is_some() =>
            {
                open(self.seed_host.as_deref())
            }
            opened => opened,
        };
        opened.map_err(|error| reason(&error))
    }
}

/// Returns the key of `text` in the password file: the address with the user, if any, and without a password.
fn without_password(text: &str, user: &str) -> String {
    let Some((scheme, rest)) = text.split_once("://") else { return text.to_owned() };
    let (secrets, host_part) = rest.rsplit_once('@').unwrap_or(("", rest));
    let named = secrets.split(':').next().unwrap_or_default();
    let user = if user.is_empty() { named } else { user };
    let at = if user.is_empty() { "" } else { "@" };
    format!("{scheme}://{user}{at}{host_part}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_specifies_endpoint_and_credentials() {
        let client_config =
            ClientOptions { user: "u".into(), password: "flag".into(), ..ClientOptions::default() };
        let passwords = [("redis://u@h:7", "file")].map(|(a, b)| (a.into(), b.into())).into();
        for (text, address, password) in [
            ("h:7", Address::tcp("h", 7), "flag"),
            ("redis://h:8", Address::tcp("h", 8), "flag"),
            ("valkeys://x:own@h", Address::tcp("h", 6379), "own"),
            ("redis://:own@h:7/3", Address::tcp("h", 7), "own"),
            ("unix:///run/s", Address::Unix("/run/s".into()), "flag"),
        ] {
            let target = Target::parse(text, &client_config, &passwords).unwrap();
            assert_eq!(
                (target.address, &*target.client_config.password),
                (address, password),
                "{text}"
            );
        }
        let client_config = ClientOptions { password: String::new(), ..client_config };
        assert_eq!(
            Target::parse("h:7", &client_config, &passwords).unwrap().client_config.password,
            "file"
        );
    }

    #[test]
    fn the_certificate_must_be_valid_for_the_host() {
        use transport::tls::authority::{Authority, Lifetime};
        use transport::tls::{Acceptor, ClientAuth, ServerTlsOptions};
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            std::fs::write(dir.path().join(name), text).unwrap();
            dir.path().join(name)
        };
        let ca = Authority::new("ca").unwrap();
        let authorities = write("ca.crt", ca.certificate()).display().to_string();
        let issued = ca.issue("server", &["localhost", "db.example"], Lifetime::Unlimited).unwrap();
        let certificate = write("crt", &issued.certificate);
        let key = write("key", &issued.key);
        let pair = Pair { certificate, key, password: Vec::new() };
        let rules = ServerTlsOptions {
            pair,
            client_auth: ClientAuth::Disabled,
            ..ServerTlsOptions::default()
        };
        let acceptor = Acceptor::new(&rules).unwrap();
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let socket = std::os::fd::OwnedFd::from(stream.unwrap()).into();
                let _ = acceptor.accept(socket).unwrap().read(&mut Vec::new());
            }
        });
        for (host, name, skips_verification, through_seed, is_accepted) in [
            ("localhost", "", false, false, true),
            ("127.0.0.1", "", false, false, false),
            ("127.0.0.1", "db.example", false, false, true),
            ("localhost", "other.example", false, false, false),
            ("127.0.0.1", "", true, false, true),
            ("localhost", "", false, true, true),
            ("other.example", "", false, true, false),
        ] {
            let client_config = ClientOptions {
                timeout: Duration::from_secs(30),
                server_name: name.into(),
                skips_verification,
                authorities: authorities.clone(),
                ..ClientOptions::default()
            };
            let address = format!("rediss://{host}:{port}");
            let mut target = Target::parse(&address, &client_config, &Passwords::new()).unwrap();
            if through_seed {
                target = target.at(HostPort::new("127.0.0.1", port));
            }
            let error = target.connect().err();
            assert_eq!(error.is_none(), is_accepted, "{host} {name}: {error:?}");
            assert!(error.is_none_or(|error| error.contains("not valid for name")));
        }
    }

    #[test]
    fn a_bad_address_is_not_repeated() {
        let error =
            Target::parse("redis://:secret@h:x", &ClientOptions::default(), &Passwords::new());
        assert_eq!(error.unwrap_err(), "invalid redis address: Invalid server port.");
    }
}
