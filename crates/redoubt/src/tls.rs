//! The TLS of a server or sentinel: what its settings say, as rules, and its files, which are looked at now and then.
//!
//! Rules change whole or not at all. While they are made anew nobody else does so, so that what was read last is what
//! holds.

use base::lock::{Mutex, Rank};
use conf::{Settings, Text, TlsAuthClients};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Duration;
use transport::tls::{
    Acceptor, Authorities, ClientRules, Connector, Keeper, Pair, ServerRules, Sides, Speech,
    Strangers,
};

/// How often it is seen whether files are to be looked at, where they are not.
const IDLE: Duration = Duration::from_secs(1);

const NO_AUTHORITY: &str = "Either tls-ca-cert-file or tls-ca-cert-dir must be specified when tls-cluster, \
                            tls-replication or tls-auth-clients are enabled!";

/// What there is of a file: changed if it is written or replaced, also behind a link.
type Mark = Option<(u64, u64, u64, i64, i64)>;

/// The TLS of this process.
#[derive(Debug)]
pub(crate) struct Tls {
    settings: Arc<Settings>,
    keeper: Arc<Keeper>,
    /// The files as they were when the rules were made from them.
    marks: Mutex<Vec<Mark>>,
}

impl Tls {
    /// Makes the rules that `settings` ask for, and looks after their files from here on.
    ///
    /// # Errors
    /// A line for the log.
    pub(crate) fn start(settings: &Arc<Settings>) -> Result<Arc<Tls>, String> {
        let (settings, keeper) = (Arc::clone(settings), Arc::default());
        let marks = Mutex::new(Rank::Certificates, Vec::new());
        let tls = Arc::new(Tls { settings, keeper, marks });
        tls.follow()?;
        let watched = Arc::downgrade(&tls);
        let body = move || {
            while let Some(tls) = watched.upgrade() {
                let pause = tls.look();
                drop(tls);
                thread::sleep(pause);
            }
        };
        let spawned = thread::Builder::new().name("tls-files".into()).spawn(body);
        spawned.map_err(|error| format!("cannot look after certificates: {error}"))?;
        Ok(tls)
    }

    /// What encrypts connections under these rules.
    pub(crate) fn keeper(&self) -> &Arc<Keeper> {
        &self.keeper
    }

    /// Does as the settings say now.
    ///
    /// # Errors
    /// A line for the log; the old rules hold then.
    pub(crate) fn follow(&self) -> Result<(), String> {
        let mut marks = self.marks.lock();
        let now = files(&self.settings).iter().map(|path| mark(path)).collect();
        self.keeper.replace(if is_on(&self.settings) {
            Some(sides(&self.settings)?)
        } else {
            None
        });
        *marks = now;
        let now_s = base::clock::unix().0 / 1000;
        let [server, client, _] = self.keeper.certificates();
        let own =
            server.iter().chain(client.iter().filter(|client| {
                server.as_ref().is_none_or(|server| server.serial != client.serial)
            }));
        for certificate in
            own.filter(|certificate| !(certificate.from_s..=certificate.until_s).contains(&now_s))
        {
            let problem =
                if now_s < certificate.from_s { "is not valid yet" } else { "has expired" };
            tracing::warn!(
                "The TLS certificate with serial number {} {problem}; peers will reject it",
                certificate.serial
            );
        }
        Ok(())
    }

    /// Makes the rules anew if a file has changed; gives the time until the next look.
    fn look(&self) -> Duration {
        let seconds = self.settings.tls_auto_reload_interval.count();
        if seconds == 0 || !is_on(&self.settings) {
            return IDLE;
        }
        let now: Vec<Mark> = files(&self.settings).iter().map(|path| mark(path)).collect();
        if *self.marks.lock() != now {
            match self.follow() {
                Ok(()) => tracing::info!("TLS materials have changed and were read anew"),
                Err(text) => {
                    tracing::warn!(
                        "TLS materials have changed and cannot be used, the old ones stay: {text}"
                    );
                    *self.marks.lock() = now;
                }
            }
        }
        Duration::from_secs(seconds)
    }
}

fn is_on(settings: &Settings) -> bool {
    settings.tls_port.get() > 0 || settings.tls_replication.get() || settings.tls_cluster.get()
}

fn path(text: &Text) -> Option<PathBuf> {
    Some(text.string()).filter(|path| !path.is_empty()).map(PathBuf::from)
}

/// The files that the rules are made from, and those in the directory of authorities.
fn files(settings: &Settings) -> Vec<PathBuf> {
    let named = [
        &settings.tls_cert_file,
        &settings.tls_key_file,
        &settings.tls_client_cert_file,
        &settings.tls_client_key_file,
        &settings.tls_ca_cert_file,
        &settings.tls_ca_cert_dir,
    ];
    let mut files: Vec<PathBuf> = named.into_iter().filter_map(path).collect();
    let listed = path(&settings.tls_ca_cert_dir).and_then(|dir| fs::read_dir(dir).ok());
    let mut listed: Vec<PathBuf> =
        listed.into_iter().flatten().filter_map(|entry| Some(entry.ok()?.path())).collect();
    listed.sort_unstable();
    files.extend(listed);
    files
}

fn mark(path: &Path) -> Mark {
    let found = fs::metadata(path).ok()?;
    Some((found.dev(), found.ino(), found.size(), found.mtime(), found.mtime_nsec()))
}

/// What the settings ask for.
fn sides(settings: &Settings) -> Result<Sides, String> {
    let pair = |certificate: &Text, key: &Text, password: &Text| {
        let (certificate, key) = path(certificate).zip(path(key))?;
        Some(Pair { certificate, key, password: password.get().to_vec() })
    };
    if settings.tls_cert_file.get().is_empty() {
        return Err("No tls-cert-file configured!".to_owned());
    }
    let own = pair(&settings.tls_cert_file, &settings.tls_key_file, &settings.tls_key_file_pass);
    let own = own.ok_or("No tls-key-file configured!")?;
    let shown = pair(
        &settings.tls_client_cert_file,
        &settings.tls_client_key_file,
        &settings.tls_client_key_file_pass,
    );
    let authorities = Authorities {
        file: path(&settings.tls_ca_cert_file),
        directory: path(&settings.tls_ca_cert_dir),
    };
    let strangers = match settings.tls_auth_clients.get() {
        TlsAuthClients::No => Strangers::Unasked,
        TlsAuthClients::Optional => Strangers::Welcome,
        TlsAuthClients::Yes => Strangers::Refused,
    };
    let trusts_somebody = authorities != Authorities::default();
    let must_trust = settings.tls_replication.get() || settings.tls_cluster.get();
    if !trusts_somebody && (must_trust || strangers != Strangers::Unasked) {
        return Err(NO_AUTHORITY.to_owned());
    }
    let speech = Speech {
        protocols: settings.tls_protocols.string(),
        ciphers: settings.tls_ciphers.string(),
        ciphersuites: settings.tls_ciphersuites.string(),
    };
    let count = usize::try_from(settings.tls_session_cache_size.count()).unwrap_or(usize::MAX);
    let sessions = (count, settings.tls_session_cache_timeout.count());
    let acceptor = Acceptor::new(&ServerRules {
        pair: own.clone(),
        authorities: authorities.clone(),
        strangers,
        speech: speech.clone(),
        prefers_own_ciphers: settings.tls_prefer_server_ciphers.get(),
        sessions: settings.tls_session_caching.get().then_some(sessions),
    });
    let acceptor = acceptor.map_err(|error| error.to_string())?;
    for warning in acceptor.warnings() {
        tracing::warn!("{warning}");
    }
    let pair = Some(shown.unwrap_or(own));
    let rules = ClientRules { pair, authorities: Some(authorities), speech };
    let connector = trusts_somebody.then(|| Connector::new(&rules)).transpose();
    Ok(Sides { acceptor, connector: connector.map_err(|error| error.to_string())? })
}
