//! `redoubt server`: the server's lifecycle, from the command line to the final save.
//!
//! Startup order: load the configuration, enter the directory, open the log, read the other files that the
//! configuration names ([`preflight`]), bind the ports without listening, lock the data files, start the embedded
//! sentinel if any, and query the sentinels for this node's role ([`guard`]). Then listen, start the event loops
//! (which reply with LOADING), load the data, start replication and serve clients.
//! Shutdown reverses these steps, and saves the data in between.

mod at_rest;
mod banner;
mod console;
mod data;
mod error;
mod guard;
mod key_monitor;
mod leftovers;
mod metrics;
mod oom;
mod preflight;
mod process_settings;
mod sentinel_mode;
mod services;
mod shutdown;
mod signals;
mod start;
mod tier;
mod users;

use crate::supervisor::Supervisor;
use crate::title::Title;
use crate::{daemon, logging, sentinel};
use base::output::{print_error, print_output};
use conf::{LoadRequest, Loaded, Settings};
use data::StartOptions;
use engine::extension::{Extension, Registry};
use error::ConfigError;
pub use guard::interfaces;
use preflight::Preflight;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Diagnoses the deployment at the given addresses, and returns the JSON report of `redoubt doctor`. That tool is in a
/// higher layer, so the program supplies it.
pub type Doctor = fn(&client::ConnectionConfig, &[base::HostPort]) -> String;

/// Runs the server, and returns its exit code.
///
/// `name` is the name under which the binary was invoked, and `extensions` are those that it is built with. The
/// console shows the findings of `doctor`.
pub fn main(
    name: &str,
    arguments: &[String],
    sentinel: bool,
    extensions: &'static [&'static Extension],
    doctor: Option<Doctor>,
) -> i32 {
    let registry = Registry::new(extensions);
    match arguments.first().map(String::as_str) {
        Some("-v" | "--version") => return print_output(&banner::version_line()),
        Some("--check-config") => return check_config(name, &arguments[1..], sentinel, registry),
        _ => {}
    }
    let mut arguments = arguments.to_vec();
    let start = StartOptions::take(&mut arguments);
    let request = match load_request(&arguments, sentinel, registry) {
        Ok(request) => request,
        Err(error) => return print_config_error(&error, None),
    };
    let (parsed, start) = match start.and_then(|start| Ok((load(&request, registry)?, start))) {
        Ok(parsed) => parsed,
        Err(error) => {
            let loaded = Settings::load_valid_lines(&request);
            return print_config_error(&error, loaded.as_ref().map(logging::StartupFormat::of));
        }
    };
    let format = logging::StartupFormat::of(&parsed.loaded);
    match prepare(name, parsed, start) {
        Ok(Some(ready)) if ready.loaded.sentinel_mode => sentinel_mode::run(&ready),
        Ok(Some(ready)) => start::run(&PreparedConfig { doctor, ..ready }),
        Ok(None) => 0,
        Err(error) => print_config_error(&error, Some(format)),
    }
}

/// Prints an error in the configured log format, if that is known, and returns the exit code.
fn print_config_error(error: &ConfigError, format: Option<logging::StartupFormat>) -> i32 {
    let text = format.map_or_else(|| error.to_string(), |format| format.error(&error.to_string()));
    print_error(&format!("{text}\n"))
}

/// A configuration whose process is set up: working directory, session and log.
pub(crate) struct PreparedConfig {
    pub(crate) settings: Arc<Settings>,
    pub(crate) loaded: ConfigExtras,
    pub(crate) title: Arc<Title>,
    pub(crate) start: StartOptions,
    pub(crate) supervisor: Supervisor,
    pub(crate) registry: Registry,
    pub(crate) doctor: Option<Doctor>,
}

/// The parts of a configuration other than its settings.
pub(crate) struct ConfigExtras {
    /// The addresses of all `replicaof` lines.
    pub(crate) primaries: Vec<base::HostPort>,
    pub(crate) path: Option<PathBuf>,
    pub(crate) sentinel_mode: bool,
    pub(crate) sentinel: sentinel::Config,
    pub(crate) users: acl::ConfigLines,
    pub(crate) renamed: Vec<(Vec<u8>, Vec<u8>)>,
    pub(crate) has_io_threads: bool,
    warnings: Vec<conf::Warning>,
}

/// Changes to `dir`, and replaces the setting with the absolute path, as Redis does.
///
/// # Errors
/// Returns an error if the working directory cannot be changed or read.
fn enter_directory(settings: &Settings) -> io::Result<()> {
    let dir = settings.dir.string();
    if !dir.is_empty() {
        std::env::set_current_dir(&dir)?;
    }
    let absolute = std::env::current_dir()?;
    settings.dir.set(absolute.into_os_string().into_encoded_bytes().into());
    Ok(())
}

/// A loaded configuration with its parsed `sentinel` and `user` lines.
struct ParsedConfig {
    loaded: Loaded,
    sentinel: sentinel::Config,
    users: acl::ConfigLines,
    registry: Registry,
    /// The configuration read from standard input, if requested.
    stdin: Option<String>,
}

fn load_request(
    arguments: &[String],
    sentinel: bool,
    registry: Registry,
) -> Result<LoadRequest, ConfigError> {
    let (mut request, wants_stdin) = LoadRequest::from_command_line(arguments);
    request.sentinel_mode |= sentinel;
    request.extension_settings = registry.settings();
    if wants_stdin {
        request.stdin = Some(read_stdin().map_err(ConfigError::Stdin)?);
    }
    Ok(request)
}

fn load(request: &LoadRequest, registry: Registry) -> Result<ParsedConfig, ConfigError> {
    let loaded = Settings::load(request)?;
    let sentinel = sentinel::configured(&loaded)?;
    let users = users::lines(&loaded, registry)?;
    Ok(ParsedConfig { loaded, sentinel, users, registry, stdin: request.stdin.clone() })
}

fn read_stdin() -> io::Result<String> {
    let mut bytes = Vec::new();
    io::stdin().read_to_end(&mut bytes)?;
    let text = base::text::plain(&bytes).map_err(io::Error::other)?;
    String::from_utf8(text).map_err(|_| io::Error::other("the input is not valid UTF-8"))
}

/// Runs the steps of a start that only read, and returns the exit code.
fn check_config(name: &str, arguments: &[String], sentinel: bool, registry: Registry) -> i32 {
    let prepared = load_request(arguments, sentinel, registry).and_then(|request| {
        let ready = PreparedConfig::new(name, load(&request, registry)?, StartOptions::default());
        ready.enter_directory()?;
        logging::check_file(&ready.settings).map_err(ConfigError::Log)?;
        Ok(ready)
    });
    let ready = match prepared {
        Ok(ready) => ready,
        Err(error) => return print_config_error(&error, None),
    };
    let checked = if ready.loaded.sentinel_mode {
        sentinel_mode::configure_standalone(&ready).map(drop)
    } else {
        Preflight::run(&ready).and_then(|_| preflight::predict(&ready.settings))
    };
    if let Err(error) = checked {
        return print_error(&format!("{error}\n"));
    }
    let warnings = ready.loaded.warnings.iter().map(|warning| format!("WARNING: {warning}\n"));
    print_output(&format!("{}configuration is valid\n", warnings.collect::<Vec<_>>().concat()))
}

impl PreparedConfig {
    /// Has no effect on the process.
    fn new(name: &str, parsed: ParsedConfig, start: StartOptions) -> PreparedConfig {
        let ParsedConfig { loaded, sentinel, users, registry, .. } = parsed;
        let has_io_threads = loaded.is_set("io-threads");
        let primaries = loaded.primaries();
        let settings = Arc::new(loaded.settings);
        let supervisor = Supervisor::find(settings.supervised.get(), |name| std::env::var_os(name));
        let mode = if loaded.sentinel_mode { "[sentinel]" } else { "" };
        let title = Arc::new(Title { name: name.to_owned(), config: loaded.path.clone(), mode });
        let loaded = ConfigExtras {
            primaries,
            path: loaded.path,
            sentinel_mode: loaded.sentinel_mode,
            sentinel,
            users,
            renamed: loaded.renamed,
            has_io_threads,
            warnings: loaded.warnings,
        };
        PreparedConfig { settings, loaded, title, start, supervisor, registry, doctor: None }
    }

    fn enter_directory(&self) -> Result<(), ConfigError> {
        enter_directory(&self.settings)
            .map_err(|error| ConfigError::Directory(self.settings.dir.string(), error))
    }
}

/// Daemonizes if configured, enters the data directory and starts logging. Returns `None` if this process has started
/// the daemon and should exit.
fn prepare(
    name: &str,
    mut parsed: ParsedConfig,
    start: StartOptions,
) -> Result<Option<PreparedConfig>, ConfigError> {
    let stdin = parsed.stdin.take();
    let ready = PreparedConfig::new(name, parsed, start);
    let PreparedConfig { settings, loaded, supervisor, .. } = &ready;
    if settings.daemonize.get() && !supervisor.is_there() && !daemon::is_daemon() {
        // The daemon reads the configuration again.
        if loaded.path.as_ref().is_some_and(|path| !path.is_file()) {
            return Err(ConfigError::DaemonConfig);
        }
        let spawned = daemon::spawn(stdin.as_deref());
        return spawned.map(|()| None).map_err(ConfigError::Daemon);
    }
    ready.enter_directory()?;
    logging::start(settings).map_err(ConfigError::Log)?;
    signals::ignore_signals().map_err(ConfigError::IgnoredSignals)?;
    logging::set_role(if loaded.sentinel_mode { b'X' } else { b'M' });
    supervisor.announce();
    banner::announce(settings, loaded.path.as_deref(), loaded.sentinel_mode);
    for warning in &loaded.warnings {
        tracing::warn!("WARNING: {warning}");
    }
    ready.title.show(settings);
    Ok(Some(ready))
}

/// Returns the path of the PID file, if there is one.
fn pid_path(settings: &Settings) -> Option<String> {
    match settings.pidfile.string() {
        path if !path.is_empty() => Some(path),
        _ => settings.daemonize.get().then(|| "/var/run/redis.pid".to_owned()),
    }
}

/// Writes the PID file, which is also removed if a thread fails. Call it only after checking that no other server uses
/// the same port or files.
fn write_pid_file(settings: &Settings) -> Option<daemon::PidFile> {
    let own = pid_path(settings).and_then(|path| std::path::absolute(path).ok());
    base::thread::set_failure_handler(move |message| {
        tracing::error!("{message}");
        // The file may not exist.
        let _ = own.as_ref().map(std::fs::remove_file);
    });
    let path = pid_path(settings)?;
    daemon::PidFile::create(Path::new(&path))
        .inspect_err(|error| tracing::warn!("Cannot create the PID file {path}: {error}"))
        .ok()
}

/// Reports a fatal error in the log, and on standard error in case there is no log yet. A write failure cannot be
/// reported.
pub(crate) fn report_fatal(text: impl std::fmt::Display) {
    tracing::error!("{text}");
    if !logging::is_structured_output() {
        let _ = writeln!(std::io::stderr(), "{text}");
    }
}
