//! The sentinel of a server process: beside the server, or instead of it.

use super::{Ready, addresses, guard, last_words, write_pid_file};
use crate::descriptors::{self, SENTINEL_CLIENTS};
use crate::sentinel::{self, Exit, Options, ServerUsers, UserConfig};
use crate::tls::Tls;
use conf::{Settings, TlsClientUser};
use engine::accounts::Accounts;
use engine::vigil::Vigil;
use signal_hook::consts::{SIGINT, SIGTERM};
use std::path::Path;
use std::sync::Arc;
use std::thread;

/// The exit status of a sentinel that was told to fail.
const CRASH_STATUS: i32 = 99;

/// What the guard must know of the sentinel that runs beside this server.
pub(crate) fn beside(
    settings: &Arc<Settings>,
    handle: &sentinel::Handle,
    tls: &Tls,
) -> guard::Beside {
    let encrypts = settings.tls_replication.get();
    guard::Beside {
        addresses: handle.addresses().to_vec(),
        settings: Arc::clone(settings),
        encryption: encrypts.then(|| tls.keeper().connector().ok()).flatten(),
    }
}

/// Starts the sentinel beside a server, if the configuration asks for one.
///
/// # Errors
/// A line for the log.
pub(crate) fn start_beside(
    ready: &Ready,
    tls: &Tls,
    vigil: &Arc<Vigil>,
    accounts: &Arc<Accounts>,
) -> Result<Option<sentinel::Handle>, String> {
    let settings = &ready.settings;
    let port = u16::try_from(settings.sentinel_port.get()).unwrap_or(0);
    if port == 0 {
        return Ok(None);
    }
    // Absolute, for CONFIG SET dir changes the directory of the process.
    let dir = std::env::current_dir()
        .map_err(|error| format!("cannot use the data directory: {error}"))?;
    let options = Options::embedded(&dir, port, ready.loaded.sentinel.clone());
    let options = Options {
        supervised_by: ready.supervisor.name(),
        renamed: renamed_beside(&ready.loaded.renamed),
        tls: Arc::clone(tls.keeper()),
        vigil: Some(Arc::clone(vigil)),
        ..options_beside(settings, accounts, options)
    };
    sentinel::start(options).map(Some).map_err(|error| error.to_string())
}

/// What the server's `rename-command` means for the sentinel beside it: SHUTDOWN alone. The rest of what a sentinel
/// serves is called by the other sentinels, and by clients that look for the primary, under its usual name.
fn renamed_beside(renamed: &[(Vec<u8>, Vec<u8>)]) -> Vec<(Vec<u8>, Vec<u8>)> {
    let is_shutdown = |(old, _): &&(Vec<u8>, Vec<u8>)| old.eq_ignore_ascii_case(b"shutdown");
    renamed.iter().filter(is_shutdown).cloned().collect()
}

/// What the settings of a server say about the sentinel beside it.
fn options_beside(settings: &Arc<Settings>, accounts: &Arc<Accounts>, options: Options) -> Options {
    let password = settings.sentinel_requirepass.get().to_vec();
    let server = ServerUsers { accounts: Arc::clone(accounts), settings: Arc::clone(settings) };
    let shares = descriptors::beside_sentinel(settings);
    Options {
        clients_max: count(SENTINEL_CLIENTS),
        descriptors: count(shares.sentinel),
        timeout_s: settings.timeout.count(),
        keepalive_s: settings.tcp_keepalive.count(),
        sources: net::sources(&settings.bind_source_addr.string()),
        bind: addresses(settings),
        // Sentinels reach each other as nodes do.
        is_encrypted: settings.tls_replication.get(),
        encrypts_links: settings.tls_replication.get(),
        // Certificates name users of the server, which do not apply with a sentinel password.
        users_by: if password.is_empty() {
            settings.tls_auth_clients_user.get()
        } else {
            TlsClientUser::Off
        },
        users: UserConfig {
            password,
            server: Some(server),
            opens_discovery: opens_discovery(settings),
            ..UserConfig::default()
        },
        ..options
    }
}

fn opens_discovery(settings: &Settings) -> Option<bool> {
    let value = settings.sentinel_open_discovery.get();
    (value != conf::OpenDiscovery::Auto).then_some(value == conf::OpenDiscovery::Yes)
}

/// Runs a stand-alone sentinel until it is told to stop; gives the exit code.
pub(crate) fn run(ready: &Ready) -> i32 {
    let settings = &ready.settings;
    let Some(path) = &ready.loaded.path else {
        last_words("Sentinel needs config file on disk to save state. Exiting...");
        return 1;
    };
    let started = Tls::start(settings).map_err(|text| super::start::not_encrypting(&text));
    let started = started.and_then(|tls| {
        let options = options_alone(ready, path, &tls)?;
        let handle = sentinel::start(options).map_err(|error| error.to_string())?;
        Ok((handle, tls))
    });
    let (handle, _tls) = match started {
        Ok(started) => started,
        Err(text) => {
            last_words(&text);
            return 1;
        }
    };
    let _pid_file = write_pid_file(settings);
    ready.supervisor.ready("Ready to accept connections");
    let signal = handle.signal();
    let watching =
        signal_hook::iterator::Signals::new([SIGTERM, SIGINT]).and_then(|mut signals| {
            let body = move || {
                if signals.forever().next().is_some() {
                    tracing::warn!("Received a signal, scheduling shutdown...");
                    signal.stop();
                }
            };
            thread::Builder::new().name("signals".into()).spawn(body)
        });
    if let Err(error) = watching {
        last_words(&format!("cannot watch signals: {error}"));
        return 1;
    }
    let code = match handle.wait() {
        Exit::Stopped | Exit::Shutdown => 0,
        Exit::Crash => CRASH_STATUS,
        Exit::Failed => 1,
    };
    ready.supervisor.stopping();
    code
}

/// What the settings of a sentinel alone say; `path` is their file.
fn options_alone(ready: &Ready, path: &Path, tls: &Tls) -> Result<Options, String> {
    let settings = &ready.settings;
    let Ports { port, is_encrypted, other } = ports(settings);
    let mut others = Vec::new();
    others.extend(net::listen_unix(settings).map_err(|error| error.to_string())?);
    if let Some(port) = other {
        let backlog = i32::try_from(settings.tcp_backlog.get()).unwrap_or(i32::MAX);
        let opened = net::listen(&addresses(settings), port, !is_encrypted, backlog);
        others.extend(opened.map_err(|error| error.to_string())?);
    }
    let shares = descriptors::of_sentinel(settings, ready.loaded.sentinel.groups.len() as u64);
    super::start::lower_maxclients(settings, shares.clients);
    // A file copied from an embedded sentinel must not leave this sentinel open.
    let has_own = !settings.requirepass.is_empty();
    let password = if has_own { &settings.requirepass } else { &settings.sentinel_requirepass };
    Ok(Options {
        bind: addresses(settings),
        is_encrypted,
        others,
        tls: Arc::clone(tls.keeper()),
        encrypts_links: settings.tls_replication.get(),
        users: UserConfig {
            password: password.get().to_vec(),
            lines: ready.loaded.users.clone(),
            file: settings.aclfile.string(),
            server: None,
            opens_discovery: opens_discovery(settings),
        },
        users_by: settings.tls_auth_clients_user.get(),
        protected_mode: settings.protected_mode.get(),
        clients_max: count(shares.clients),
        descriptors: count(shares.sentinel),
        timeout_s: settings.timeout.count(),
        keepalive_s: settings.tcp_keepalive.count(),
        sources: net::sources(&settings.bind_source_addr.string()),
        supervised_by: ready.supervisor.name(),
        renamed: ready.loaded.renamed.clone(),
        ..Options::standalone(path, port, ready.loaded.sentinel.clone())
    })
}

/// The ports of a sentinel alone: the one that it tells others, whether TLS is spoken there, and perhaps another one
/// for the other way to speak.
#[derive(Debug, PartialEq, Eq)]
struct Ports {
    port: u16,
    is_encrypted: bool,
    other: Option<u16>,
}

fn ports(settings: &Settings) -> Ports {
    let number = |port: i64| u16::try_from(port).unwrap_or(0);
    let (plain, tls) = (number(settings.port.get()), number(settings.tls_port.get()));
    let is_encrypted = tls > 0 && (plain == 0 || settings.tls_replication.get());
    let (port, other) = if is_encrypted { (tls, plain) } else { (plain, tls) };
    Ports { port, is_encrypted, other: Some(other).filter(|&other| other > 0) }
}

fn count(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use conf::LoadRequest;
    use std::net::IpAddr;
    use std::path::Path;

    #[test]
    fn others_are_told_the_port_that_links_use() {
        for (text, port, is_encrypted, other) in [
            ("port 1", 1, false, None),
            ("port 1\ntls-port 2", 1, false, Some(2)),
            ("port 1\ntls-port 2\ntls-replication yes", 2, true, Some(1)),
            ("port 0\ntls-port 2", 2, true, None),
        ] {
            let request = LoadRequest { stdin: Some(text.to_owned()), ..LoadRequest::default() };
            let settings = Settings::load(&request).unwrap().settings;
            assert_eq!(ports(&settings), Ports { port, is_encrypted, other }, "{text}");
        }
    }

    #[test]
    fn who_may_not_stop_the_server_may_not_stop_its_sentinel() {
        let pair = |old: &str, new: &str| (old.as_bytes().to_vec(), new.as_bytes().to_vec());
        let renamed = [pair("PING", ""), pair("Shutdown", "")];
        assert_eq!(renamed_beside(&renamed), [pair("Shutdown", "")]);
    }

    #[test]
    fn the_sentinels_of_a_group_with_a_password_let_each_other_in() {
        let elsewhere: IpAddr = "198.51.100.7".parse().unwrap();
        let here: IpAddr = "::ffff:127.0.0.1".parse().unwrap();
        for (text, refuses) in [
            ("", true),
            ("protected-mode no", false),
            ("requirepass secret", false),
            ("sentinel-requirepass secret", false),
            ("requirepass secret\nsentinel-requirepass other", false),
        ] {
            let stdin = Some(format!("bind * -::*\n{text}"));
            let request = LoadRequest { stdin, ..LoadRequest::default() };
            let settings = Arc::new(Settings::load(&request).unwrap().settings);
            let accounts = crate::server::users::load(&settings, Vec::new()).unwrap();
            let options = Options::embedded(Path::new("."), 0, sentinel::Config::default());
            let options = options_beside(&settings, &accounts, options);
            assert_eq!(options.refuses(elsewhere), refuses, "{text}");
            assert!(!options.refuses(here), "{text}");
        }
    }
}
