//! Builds the TLS configuration of a server or sentinel from its settings, and periodically checks its files for
//! changes.
//!
//! The configuration is replaced atomically. Reloads run one at a time, so the files that were read last take effect.

use base::lock::{Mutex, Rank};
use base::thread::OnPanic;
use conf::{Settings, Text, TlsAuthClients};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Duration;
use transport::tls::{
    Acceptor, Authorities, ClientAuth, ClientTlsOptions, Connector, Pair, ProtocolConfig,
    ServerTlsOptions, SharedTlsConfig, TlsContexts,
};

/// How often to check whether automatic reloading has been enabled, while it is disabled.
const IDLE: Duration = Duration::from_secs(1);

/// A TLS configuration that cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TlsSetupError {
    #[error("No tls-cert-file configured!")]
    NoCertificate,
    #[error("No tls-key-file configured!")]
    NoKey,
    #[error(
        "No CA certificates are configured. Set tls-ca-cert-file or tls-ca-cert-dir; \
         tls-auth-clients, tls-cluster and tls-replication require them."
    )]
    NoCaCertificate,
    #[error(transparent)]
    Invalid(#[from] transport::tls::TlsError),
    #[error("Cannot start the certificate reload thread: {0}")]
    Thread(std::io::Error),
}

/// A file's fingerprint. It changes when the file is written or replaced, including through a symbolic link.
type Fingerprint = Option<(u64, u64, u64, i64, i64)>;

/// The TLS state of this process.
#[derive(Debug)]
pub(crate) struct Tls {
    settings: Arc<Settings>,
    shared_config: Arc<SharedTlsConfig>,
    /// The fingerprints of the files when the configuration was last loaded.
    fingerprints: Mutex<Vec<Fingerprint>>,
}

impl Tls {
    /// Loads the TLS configuration, and starts the thread that watches its files.
    ///
    /// # Errors
    /// Returns an error if a setting or file is invalid.
    pub(crate) fn start(settings: &Arc<Settings>) -> Result<Arc<Tls>, TlsSetupError> {
        let settings = Arc::clone(settings);
        let shared_config = Arc::default();
        let fingerprints = Mutex::new(Rank::Certificates, Vec::new());
        let tls = Arc::new(Tls { settings, shared_config, fingerprints });
        tls.reload()?;
        let watched = Arc::downgrade(&tls);
        let body = move || {
            while let Some(tls) = watched.upgrade() {
                let pause = tls.check_files();
                drop(tls);
                thread::sleep(pause);
            }
        };
        let spawned = base::thread::spawn("tls-files", OnPanic::ExitProcess, body);
        spawned.map_err(TlsSetupError::Thread)?;
        Ok(tls)
    }

    /// Returns the shared TLS context that encrypts connections.
    pub(crate) fn shared_config(&self) -> &Arc<SharedTlsConfig> {
        &self.shared_config
    }

    /// Reloads the TLS configuration from the current settings.
    ///
    /// # Errors
    /// Returns an error if a setting or file is invalid. The previous configuration stays in effect.
    pub(crate) fn reload(&self) -> Result<(), TlsSetupError> {
        let mut fingerprints = self.fingerprints.lock();
        let now = files(&self.settings).iter().map(|path| fingerprint(path)).collect();
        self.shared_config.replace(if is_on(&self.settings) {
            Some(sides(&self.settings)?)
        } else {
            None
        });
        *fingerprints = now;
        let now_s = base::clock::unix().0 / 1000;
        let [server, client, _] = self.shared_config.certificates();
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

    /// Reloads the configuration if a file has changed. Returns the time until the next check.
    fn check_files(&self) -> Duration {
        let seconds = self.settings.tls_auto_reload_interval.count();
        if seconds == 0 || !is_on(&self.settings) {
            return IDLE;
        }
        let now: Vec<Fingerprint> =
            files(&self.settings).iter().map(|path| fingerprint(path)).collect();
        if *self.fingerprints.lock() != now {
            match self.reload() {
                Ok(()) => tracing::info!("Reloaded the changed TLS certificates and keys"),
                Err(error) => {
                    tracing::warn!(
                        "Failed to reload the changed TLS certificates and keys; still using the previous ones: {error}"
                    );
                    *self.fingerprints.lock() = now;
                }
            }
        }
        Duration::from_secs(seconds)
    }
}

fn is_on(settings: &Settings) -> bool {
    settings.tls_port.get() > 0
        || settings.endpoint_tls_port.get() > 0
        || settings.tls_replication.get()
        || settings.tls_cluster.get()
}

fn path(text: &Text) -> Option<PathBuf> {
    Some(text.string()).filter(|path| !path.is_empty()).map(PathBuf::from)
}

/// Returns the configured certificate and key files, and the files in the CA directory.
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

fn fingerprint(path: &Path) -> Fingerprint {
    let found = fs::metadata(path).ok()?;
    Some((found.dev(), found.ino(), found.size(), found.mtime(), found.mtime_nsec()))
}

/// Builds the acceptor and the connector from the settings.
fn sides(settings: &Settings) -> Result<TlsContexts, TlsSetupError> {
    let pair = |certificate: &Text, key: &Text, password: &Text| {
        let (certificate, key) = path(certificate).zip(path(key))?;
        Some(Pair { certificate, key, password: password.get().to_vec() })
    };
    if settings.tls_cert_file.get().is_empty() {
        return Err(TlsSetupError::NoCertificate);
    }
    let own = pair(&settings.tls_cert_file, &settings.tls_key_file, &settings.tls_key_file_pass);
    let own = own.ok_or(TlsSetupError::NoKey)?;
    let client_pair = pair(
        &settings.tls_client_cert_file,
        &settings.tls_client_key_file,
        &settings.tls_client_key_file_pass,
    );
    let authorities = Authorities {
        file: path(&settings.tls_ca_cert_file),
        directory: path(&settings.tls_ca_cert_dir),
    };
    let client_auth = match settings.tls_auth_clients.get() {
        TlsAuthClients::No => ClientAuth::Disabled,
        TlsAuthClients::Optional => ClientAuth::Optional,
        TlsAuthClients::Yes => ClientAuth::Required,
    };
    let has_ca = authorities != Authorities::default();
    let must_trust = settings.tls_replication.get() || settings.tls_cluster.get();
    if !has_ca && (must_trust || client_auth != ClientAuth::Disabled) {
        return Err(TlsSetupError::NoCaCertificate);
    }
    let protocol_config = ProtocolConfig {
        protocols: settings.tls_protocols.string(),
        ciphers: settings.tls_ciphers.string(),
        ciphersuites: settings.tls_ciphersuites.string(),
    };
    let count = usize::try_from(settings.tls_session_cache_size.count()).unwrap_or(usize::MAX);
    let sessions = (count, settings.tls_session_cache_timeout.count());
    let acceptor = Acceptor::new(&ServerTlsOptions {
        pair: own.clone(),
        authorities: authorities.clone(),
        client_auth,
        protocol_config: protocol_config.clone(),
        prefers_own_ciphers: settings.tls_prefer_server_ciphers.get(),
        sessions: settings.tls_session_caching.get().then_some(sessions),
    })?;
    for warning in acceptor.warnings() {
        tracing::warn!("{warning}");
    }
    let pair = Some(client_pair.unwrap_or(own));
    let rules = ClientTlsOptions { pair, authorities: Some(authorities), protocol_config };
    let connector = has_ca.then(|| Connector::new(&rules)).transpose();
    Ok(TlsContexts { acceptor, connector: connector? })
}
