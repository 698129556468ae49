//! Starts the sentinel of a server process, either embedded or standalone.

use super::error::StartError;
use super::{PreparedConfig, guard, report_fatal, write_pid_file};
use crate::bind::addresses;
use crate::descriptors::{self, SENTINEL_CLIENTS};
use crate::sentinel::{self, Exit, Options, ServerUsers, UserConfig};
use crate::tls::Tls;
use base::thread::{self, OnPanic};
use conf::{Settings, TlsClientUser};
use engine::role::fence::Fence;
use engine::users::accounts::Accounts;
use signal_hook::consts::{SIGINT, SIGTERM};
use std::path::Path;
use std::sync::Arc;

/// The exit status after `SENTINEL SIMULATE-FAILURE`.
const CRASH_STATUS: i32 = 99;

/// Returns the information needed to connect to the embedded sentinel.
pub(crate) fn embedded(
    settings: &Arc<Settings>,
    handle: &sentinel::Handle,
    tls: &Tls,
) -> guard::EmbeddedSentinel {
    let encrypts = settings.tls_replication.get();
    guard::EmbeddedSentinel {
        addresses: handle.addresses().to_vec(),
        settings: Arc::clone(settings),
        encryption: encrypts.then(|| tls.shared_config().connector().ok()).flatten(),
    }
}

/// Returns the options of the embedded sentinel, if one is configured.
///
/// # Errors
/// Returns a message for the log.
pub(crate) fn configure_embedded(
    ready: &PreparedConfig,
    tls: &Tls,
    fence: &Arc<Fence>,
    accounts: &Arc<Accounts>,
) -> Result<Option<Options>, StartError> {
    let settings = &ready.settings;
    let port = u16::try_from(settings.sentinel_port.get()).unwrap_or(0);
    let keeps_lease = settings.fence_isolated_primary.get();
    if port == 0 && keeps_lease {
        return Err(StartError::FenceWithoutSentinel);
    }
    if port == 0 {
        return Ok(None);
    }
    // The path must be absolute, because CONFIG SET dir changes the working directory.
    let dir = std::env::current_dir().map_err(StartError::Directory)?;
    let options = Options::embedded(&dir, port, ready.loaded.sentinel.clone());
    let loops = super::process_settings::loop_count(settings, ready.loaded.has_io_threads);
    Ok(Some(Options {
        supervised_by: ready.supervisor.name(),
        renamed: embedded_renames(&ready.loaded.renamed),
        tls: Arc::clone(tls.shared_config()),
        fence: Some(Arc::clone(fence)),
        keeps_lease,
        ..embedded_options(settings, loops, accounts, options)
    }))
}

/// Returns the server's `rename-command` entries that apply to the embedded sentinel: only SHUTDOWN. Other sentinels
/// and discovery clients call the remaining commands by their original names.
fn embedded_renames(renamed: &[(Vec<u8>, Vec<u8>)]) -> Vec<(Vec<u8>, Vec<u8>)> {
    let is_shutdown = |(old, _): &&(Vec<u8>, Vec<u8>)| old.eq_ignore_ascii_case(b"shutdown");
    renamed.iter().filter(is_shutdown).cloned().collect()
}

/// Derives the options of the embedded sentinel from the server's settings and its number of event loops.
fn embedded_options(
    settings: &Arc<Settings>,
    loops: usize,
    accounts: &Arc<Accounts>,
    options: Options,
) -> Options {
    let password = settings.sentinel_requirepass.get().to_vec();
    let server = ServerUsers { accounts: Arc::clone(accounts), settings: Arc::clone(settings) };
    let shares = descriptors::of_server(settings, loops);
    Options {
        clients_max: count(SENTINEL_CLIENTS),
        descriptors: count(shares.sentinel),
        timeout_s: settings.timeout.count(),
        keepalive_s: settings.tcp_keepalive.count(),
        source: settings.bind_source_addr.string(),
        bind: addresses(settings),
        // Sentinels use the same TLS setting as replication links.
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

/// Runs a standalone sentinel until it is stopped, and returns the exit code.
pub(crate) fn run(ready: &PreparedConfig) -> i32 {
    let settings = &ready.settings;
    let started = configure_standalone(ready).and_then(|(options, tls)| {
        let others = open_other_listeners(settings)?;
        Ok((sentinel::start(Options { others, ..options })?, tls))
    });
    let (handle, _tls) = match started {
        Ok(started) => started,
        Err(error) => {
            report_fatal(error);
            return 1;
        }
    };
    let _pid_file = write_pid_file(settings);
    crate::daemon::release_starter();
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
            thread::spawn("signals", OnPanic::ExitProcess, body)
        });
    if let Err(error) = watching {
        report_fatal(StartError::System("install signal handlers", error));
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

/// Runs the steps of a standalone sentinel's start that only read.
pub(super) fn configure_standalone(
    ready: &PreparedConfig,
) -> Result<(Options, Arc<Tls>), StartError> {
    let path = ready.loaded.path.as_ref().ok_or(StartError::SentinelWithoutFile)?;
    let tls = Tls::start(&ready.settings)?;
    let options = standalone_options(ready, path, &tls);
    sentinel::check(&options)?;
    Ok((options, tls))
}

/// Opens the listeners of a standalone sentinel other than that of its announced port.
fn open_other_listeners(settings: &Settings) -> Result<Vec<net::Listener>, StartError> {
    let Ports { is_encrypted, other, .. } = ports(settings);
    let mut others = Vec::new();
    others.extend(net::listen_unix(settings)?);
    if let Some(port) = other {
        let backlog = i32::try_from(settings.tcp_backlog.get()).unwrap_or(i32::MAX);
        let opened = net::listen(&addresses(settings), port, !is_encrypted, backlog);
        others.extend(opened?);
    }
    Ok(others)
}

/// Derives the options of a standalone sentinel from its settings. `path` is the configuration file.
fn standalone_options(ready: &PreparedConfig, path: &Path, tls: &Tls) -> Options {
    let settings = &ready.settings;
    let Ports { port, is_encrypted, .. } = ports(settings);
    let shares = descriptors::of_sentinel(settings, ready.loaded.sentinel.groups.len() as u64);
    super::process_settings::lower_maxclients(settings, shares.clients);
    // A file copied from an embedded sentinel must not leave this sentinel open.
    let has_own = !settings.requirepass.is_empty();
    let password = if has_own { &settings.requirepass } else { &settings.sentinel_requirepass };
    Options {
        bind: addresses(settings),
        is_encrypted,
        tls: Arc::clone(tls.shared_config()),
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
        source: settings.bind_source_addr.string(),
        supervised_by: ready.supervisor.name(),
        renamed: ready.loaded.renamed.clone(),
        ..Options::standalone(path, port, ready.loaded.sentinel.clone())
    }
}

/// The ports of a standalone sentinel: the announced port, whether it uses TLS, and an optional second port with the
/// opposite TLS mode.
#[derive(Debug, PartialEq, Eq)]
struct Ports {
    port: u16,
    is_encrypted: bool,
    other: Option<u16>,
}

fn ports(settings: &Settings) -> Ports {
    let number = |port: i64| u16::try_from(port).unwrap_or(0);
    let plain = number(settings.port.get());
    let tls = number(settings.tls_port.get());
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
    fn the_announced_port_is_the_one_that_links_use() {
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
    fn renaming_shutdown_applies_to_the_embedded_sentinel() {
        let pair = |old: &str, new: &str| (old.as_bytes().to_vec(), new.as_bytes().to_vec());
        let renamed = [pair("PING", ""), pair("Shutdown", "")];
        assert_eq!(embedded_renames(&renamed), [pair("Shutdown", "")]);
    }

    #[test]
    fn sentinels_of_a_group_with_a_password_accept_each_other() {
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
            let accounts = crate::lifecycle::users::load(
                &settings,
                acl::ConfigLines::default(),
                engine::extension::Registry::default(),
            )
            .unwrap();
            let options = Options::embedded(Path::new("."), 0, sentinel::Config::default());
            let options = embedded_options(&settings, 1, &accounts, options);
            assert_eq!(options.refuses(elsewhere), refuses, "{text}");
            assert!(!options.refuses(here), "{text}");
        }
    }
}
