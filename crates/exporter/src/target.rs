//! Where the server that is asked listens, and what it wants of whoever connects.

use crate::asker::{Asker, reason};
use base::HostPort;
use std::collections::HashMap;
use std::io::ErrorKind;
use std::time::Duration;
use wireclient::tls::{Authorities, ClientRules, Connector, Pair, Speech};
use wireclient::{Address, Client, ClientError, uri};

const PORT: u16 = 6379;

/// Passwords by address, `redis://[user@]host:port`.
pub type Passwords = HashMap<String, String>;

/// How servers are spoken to, whichever they are.
#[derive(Clone, Debug, Default)]
pub(crate) struct Manner {
    pub(crate) user: String,
    pub(crate) password: String,
    pub(crate) timeout: Duration,
    /// The name that an encrypted server must have, if not that of its address.
    pub(crate) server_name: String,
    /// Every server is believed.
    pub(crate) is_credulous: bool,
    pub(crate) certificate: String,
    pub(crate) key: String,
    pub(crate) authorities: String,
}

impl Manner {
    /// What encrypts connections. Files are read anew, since certificates are renewed.
    pub(crate) fn connector(&self) -> Result<Connector, String> {
        let pair = (!self.certificate.is_empty()).then(|| Pair {
            certificate: self.certificate.clone().into(),
            key: self.key.clone().into(),
            password: Vec::new(),
        });
        let file = (!self.authorities.is_empty()).then(|| self.authorities.clone().into());
        let authorities = Authorities { file, directory: None };
        let rules = ClientRules {
            pair,
            authorities: (!self.is_credulous).then_some(authorities),
            speech: Speech::default(),
        };
        Connector::new(&rules).map_err(|error| error.to_string())
    }
}

/// A server that can be asked.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    address: Address,
    is_encrypted: bool,
    /// The host through which this cluster node was discovered.
    seed_host: Option<String>,
    db: u32,
    manner: Manner,
}

impl Target {
    /// The server that `text` names: `redis://[[user]:password@]host[:port][/db]` with the schemes `redis`, `rediss`,
    /// `valkey` and `valkeys`, `unix://path`, or a host with its port alone. A password in `text` takes precedence
    /// over the password of `manner`, and that over `passwords`.
    ///
    /// # Errors
    /// Why it cannot be read; it may hold a password, and is not repeated.
    pub(crate) fn parse(
        text: &str,
        manner: &Manner,
        passwords: &Passwords,
    ) -> Result<Target, String> {
        let mut manner = manner.clone();
        if let Some(path) = text.strip_prefix("unix://") {
            let address = Address::Unix(path.into());
            return Ok(Target { address, is_encrypted: false, seed_host: None, db: 0, manner });
        }
        let text = if text.contains("://") { text.to_owned() } else { format!("redis://{text}") };
        let uri = uri::parse(&text).map_err(|error| format!("invalid redis address: {error}"))?;
        if manner.password.is_empty()
            && let Some(password) = passwords.get(&without_password(&text, &manner.user))
        {
            manner.password.clone_from(password);
        }
        if let Some(password) = uri.password {
            manner.user = uri.user.unwrap_or_default();
            manner.password = password;
        }
        let host = uri.host.unwrap_or_else(|| "localhost".to_owned());
        Ok(Target {
            address: Address::tcp(host, uri.port.unwrap_or(PORT)),
            is_encrypted: uri.is_encrypted,
            seed_host: None,
            db: uri.db.unwrap_or(0),
            manner,
        })
    }

    /// Another node, spoken to in the same way.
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

    /// The scheme of addresses like this.
    pub(crate) fn scheme(&self) -> &'static str {
        if self.is_encrypted { "rediss" } else { "redis" }
    }

    /// Connects, says who asks and chooses the database.
    ///
    /// # Errors
    /// Why the server cannot be asked.
    pub(crate) fn connect(&self) -> Result<Asker, String> {
        let mut client = self.open()?;
        if !self.manner.password.is_empty() {
            let user = Some(self.manner.user.as_str()).filter(|user| !user.is_empty());
            client.auth(user, &self.manner.password).map_err(|error| reason(&error))?;
        }
        let mut asker = Asker::new(client);
        if self.db != 0 {
            asker.ask(&["SELECT", &self.db.to_string()])?;
        }
        Ok(asker)
    }

    /// Opens the connection. The certificate must be valid for `--tls-server-name`, or else for the host.
    fn open(&self) -> Result<Client, String> {
        let connector = self.is_encrypted.then(|| self.manner.connector()).transpose()?;
        let open = |name| {
            let tls = connector.as_ref().map(|connector| (connector, name));
            Client::connect_over(&self.address, self.manner.timeout, tls)
        };
        let name = Some(self.manner.server_name.as_str()).filter(|name| !name.is_empty());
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

/// `text` as the file of passwords names it: with the user, if there is one, and no password.
fn without_password(text: &str, user: &str) -> String {
    let Some((scheme, rest)) = text.split_once("://") else { return text.to_owned() };
    let (secrets, place) = rest.rsplit_once('@').unwrap_or(("", rest));
    let named = secrets.split(':').next().unwrap_or_default();
    let user = if user.is_empty() { named } else { user };
    let at = if user.is_empty() { "" } else { "@" };
    format!("{scheme}://{user}{at}{place}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_says_where_and_as_whom() {
        let manner = Manner { user: "u".into(), password: "flag".into(), ..Manner::default() };
        let passwords = [("redis://u@h:7", "file")].map(|(a, b)| (a.into(), b.into())).into();
        for (text, address, password) in [
            ("h:7", Address::tcp("h", 7), "flag"),
            ("redis://h:8", Address::tcp("h", 8), "flag"),
            ("valkeys://x:own@h", Address::tcp("h", 6379), "own"),
            ("redis://:own@h:7/3", Address::tcp("h", 7), "own"),
            ("unix:///run/s", Address::Unix("/run/s".into()), "flag"),
        ] {
            let target = Target::parse(text, &manner, &passwords).unwrap();
            assert_eq!((target.address, &*target.manner.password), (address, password), "{text}");
        }
        let manner = Manner { password: String::new(), ..manner };
        assert_eq!(Target::parse("h:7", &manner, &passwords).unwrap().manner.password, "file");
    }

    #[test]
    fn the_certificate_must_be_valid_for_the_host() {
        use transport::tls::authority::{Authority, Term};
        use transport::tls::{Acceptor, ServerRules, Strangers};
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            std::fs::write(dir.path().join(name), text).unwrap();
            dir.path().join(name)
        };
        let ca = Authority::new("ca").unwrap();
        let authorities = write("ca.crt", ca.certificate()).display().to_string();
        let issued = ca.issue("server", &["localhost", "db.example"], Term::Open).unwrap();
        let (certificate, key) = (write("crt", &issued.certificate), write("key", &issued.key));
        let pair = Pair { certificate, key, password: Vec::new() };
        let rules = ServerRules { pair, strangers: Strangers::Unasked, ..ServerRules::default() };
        let acceptor = Acceptor::new(&rules).unwrap();
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let socket = std::os::fd::OwnedFd::from(stream.unwrap()).into();
                let _ = acceptor.accept(socket).unwrap().read(&mut Vec::new());
            }
        });
        for (host, name, is_credulous, through_seed, is_accepted) in [
            ("localhost", "", false, false, true),
            ("127.0.0.1", "", false, false, false),
            ("127.0.0.1", "db.example", false, false, true),
            ("localhost", "other.example", false, false, false),
            ("127.0.0.1", "", true, false, true),
            ("localhost", "", false, true, true),
            ("other.example", "", false, true, false),
        ] {
            let manner = Manner {
                timeout: Duration::from_secs(30),
                server_name: name.into(),
                is_credulous,
                authorities: authorities.clone(),
                ..Manner::default()
            };
            let address = format!("rediss://{host}:{port}");
            let mut target = Target::parse(&address, &manner, &Passwords::new()).unwrap();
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
        let error = Target::parse("redis://:secret@h:x", &Manner::default(), &Passwords::new());
        assert_eq!(error.unwrap_err(), "invalid redis address: Invalid server port.");
    }
}
