//! The driver of the Sentinel state machine: one thread that owns the listener, the links and the state file.
//!
//! Embedded and standalone sentinels use the same thread. It takes no keyspace lock, monitors its own server over TCP
//! like any other instance, and persists its state in a file. For an embedded sentinel, that file is
//! `sentinel-PORT.conf` in the data directory, because the server writes redis.conf. It overrides the `sentinel` lines
//! of redis.conf, except for lines changed since it was written. A standalone sentinel uses its configuration file, and
//! preserves the other lines in it.
//!
//! The state machine's actions are performed in order (see the crate's README). A failed `Persist` is reported to the
//! state machine before any later action is performed.

mod client;
mod configured;
mod connection;
mod driver;
mod encode;
mod facts;
mod scripts;
mod server_users;
mod session;
mod state;
mod table;
#[cfg(test)]
pub(crate) mod tests;
mod tracking;
mod user_errors;
mod users;

pub(crate) use ::sentinel::Config;
use ::sentinel::{ConfigError, Line};
use base::RunId;
use base::thread::{self, OnPanic};
use conf::TlsClientUser;
pub use configured::configured;
use driver::Driver;
pub(crate) use encode::from_value;
use engine::role::fence::Fence;
use net::Listener;
use rustix::event::{EventfdFlags, eventfd};
use rustix::fs::{Access, access};
pub(crate) use server_users::ServerUsers;
use state::StateFile;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::JoinHandle;
use thiserror::Error;
use transport::tls::SharedTlsConfig;
pub(crate) use users::{UserConfig, commands};

/// The reason that the thread exited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exit {
    /// [`Handle::stop`] was called.
    Stopped,
    /// A client sent SHUTDOWN.
    Shutdown,
    /// `SENTINEL SIMULATE-FAILURE` was triggered. The process must exit immediately with status 99.
    Crash,
    /// The thread failed, and has logged the cause.
    Failed,
}

/// The startup options of a sentinel.
#[allow(clippy::struct_excessive_bools, reason = "each is one independent switch")]
pub(crate) struct Options {
    /// Addresses to listen on, in the syntax of `bind`: `-` marks an optional address, and `*` and `::*` are wildcards.
    /// If empty, the sentinel listens on all addresses.
    pub(crate) bind: Vec<String>,
    /// The port to listen on; 0 lets the system choose.
    pub(crate) port: u16,
    /// Whether the port uses TLS.
    pub(crate) is_encrypted: bool,
    /// Additional listeners: a Unix socket or a second port.
    pub(crate) others: Vec<Listener>,
    /// The TLS certificates and configuration.
    pub(crate) tls: Arc<SharedTlsConfig>,
    /// Whether the links to instances use TLS.
    pub(crate) encrypts_links: bool,
    /// The user's configuration.
    pub(crate) config: Config,
    /// The path of the state file.
    pub(crate) state: PathBuf,
    /// Whether `config` was read from the state file, as in a standalone sentinel.
    pub(crate) state_is_configuration: bool,
    /// The ACL users.
    pub(crate) users: UserConfig,
    /// The field of a client's certificate that names its user.
    pub(crate) users_by: TlsClientUser,
    /// Rejects non-loopback clients while no password is set. An embedded sentinel uses its server's setting instead.
    pub(crate) protected_mode: bool,
    /// Maximum number of clients, provided that enough descriptors remain for the sentinel's links.
    pub(crate) clients_max: usize,
    /// Descriptors for clients and links together.
    pub(crate) descriptors: usize,
    /// Seconds after which an idle client without subscriptions is disconnected; 0 disables the timeout.
    pub(crate) timeout_s: u64,
    /// Seconds between TCP keepalive probes to clients; 0 disables them.
    pub(crate) keepalive_s: u64,
    /// The source address of the links (`bind-source-addr`), or empty.
    pub(crate) source: String,
    /// The service manager of the process, as reported by INFO.
    pub(crate) supervised_by: &'static str,
    /// Original and new command names. An empty new name disables the command.
    pub(crate) renamed: Vec<(Vec<u8>, Vec<u8>)>,
    /// The embedding server's fence, which each iteration notifies if the sentinel has confirmed the
    /// primary.
    pub(crate) fence: Option<Arc<Fence>>,
    /// Whether the fence requires a lease.
    pub(crate) keeps_lease: bool,
}

impl Options {
    /// Returns the options of an embedded sentinel, whose state file is `sentinel-PORT.conf` in `dir`.
    pub(crate) fn embedded(dir: &Path, port: u16, config: Config) -> Options {
        let state = dir.join(format!("sentinel-{port}.conf"));
        Options { state, state_is_configuration: false, ..Options::standalone(dir, port, config) }
    }

    /// Returns whether protected mode rejects a client at `ip`.
    pub(crate) fn refuses(&self, ip: IpAddr) -> bool {
        let server = self.users.server.as_ref();
        server.map_or(self.protected_mode, ServerUsers::is_loopback_only)
            && self.users.is_open()
            && !ip.to_canonical().is_loopback()
    }

    /// Returns the options of a standalone sentinel, whose state is written to the configuration file at `path`.
    pub(crate) fn standalone(path: &Path, port: u16, config: Config) -> Options {
        Options {
            bind: Vec::new(),
            port,
            is_encrypted: false,
            others: Vec::new(),
            tls: Arc::default(),
            encrypts_links: false,
            config,
            state: path.to_owned(),
            state_is_configuration: true,
            users: UserConfig::default(),
            users_by: TlsClientUser::Off,
            protected_mode: false,
            clients_max: usize::MAX,
            descriptors: usize::MAX,
            timeout_s: 0,
            keepalive_s: 0,
            source: String::new(),
            supervised_by: "no",
            renamed: Vec::new(),
            fence: None,
            keeps_lease: false,
        }
    }
}

/// An error that prevents a sentinel from starting.
#[derive(Debug, Error)]
pub enum StartError {
    /// The ACL configuration is invalid.
    #[error("Cannot load the ACL users: {0}")]
    Users(user_errors::UsersError),
    /// A line of the state file is invalid.
    #[error("{}, at line {line_number}: {error}", path.display())]
    State {
        /// The path of the state file.
        path: PathBuf,
        /// The number of the invalid line.
        line_number: usize,
        /// The parse error.
        error: ConfigError,
    },
    /// The state file cannot be read or written.
    #[error("Cannot start Sentinel: its configuration file {} is not writable: {}. Sentinel saves its \
         state in that file.", path.display(), base::reason(error))]
    File {
        /// The path of the state file.
        path: PathBuf,
        /// The I/O error.
        error: std::io::Error,
    },
    /// Listening on an address failed.
    #[error("Failed listening on port {port} (sentinel), {address}: {error}")]
    Listen {
        /// The bind address.
        address: String,
        /// The TCP port.
        port: u16,
        /// The I/O error.
        error: std::io::Error,
    },
    /// A file descriptor or the thread cannot be created.
    #[error("Cannot start the sentinel thread: {0}")]
    System(#[from] std::io::Error),
}

/// A running sentinel.
#[derive(Debug)]
pub(crate) struct Handle {
    thread: JoinHandle<Exit>,
    signal: Signal,
    switchover: Sender<SwitchoverRequest>,
    addresses: Vec<SocketAddr>,
    initial_config: Config,
}

/// A server's request for a switchover before shutdown. It is dropped when the switchover has finished or is
/// impossible.
#[derive(Debug)]
struct SwitchoverRequest {
    server: RunId,
    _waits: Sender<()>,
}

/// A handle that lets other threads wake or stop the driver.
#[derive(Clone, Debug)]
pub(crate) struct Signal {
    wake: Arc<OwnedFd>,
    stop: Arc<AtomicBool>,
}

impl Signal {
    fn new() -> std::io::Result<Signal> {
        let wake = eventfd(0, EventfdFlags::NONBLOCK | EventfdFlags::CLOEXEC)?;
        Ok(Signal { wake: Arc::new(wake), stop: Arc::new(AtomicBool::new(false)) })
    }

    /// Wakes the driver to check its flags and channels.
    pub(crate) fn wake(&self) {
        // A full counter means that a wake-up is pending already.
        let _ = rustix::io::write(&self.wake, &1_u64.to_ne_bytes());
    }

    /// Signals the driver to stop.
    pub(crate) fn stop(&self) {
        self.stop.store(true, Ordering::Release);
        self.wake();
    }
}

impl Handle {
    /// Returns the listening addresses.
    pub(crate) fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Returns the configuration with which the sentinel has started, including its saved state.
    pub(crate) fn initial_config(&self) -> &Config {
        &self.initial_config
    }

    /// Returns whether the thread has exited.
    #[cfg(test)]
    pub(crate) fn is_finished(&self) -> bool {
        self.thread.is_finished()
    }

    /// Starts a switchover if the server with this run ID is a primary. The returned channel is disconnected as soon as
    /// there is nothing more to wait for.
    pub(crate) fn switch_over(&self, server: RunId) -> Receiver<()> {
        let (waits, over) = channel();
        // If the thread has exited, the request is dropped as well.
        let _ = self.switchover.send(SwitchoverRequest { server, _waits: waits });
        self.signal.wake();
        over
    }

    /// Returns a handle that stops the sentinel from another thread while this handle is waiting.
    pub(crate) fn signal(&self) -> Signal {
        self.signal.clone()
    }

    /// Stops the thread and waits for it to exit.
    pub(crate) fn stop(self) -> Exit {
        self.signal.stop();
        self.wait()
    }

    /// Waits until the thread exits.
    pub(crate) fn wait(self) -> Exit {
        self.thread.join().unwrap_or(Exit::Failed)
    }
}

/// Starts a sentinel. On return, it is listening and its identity is on disk.
///
/// # Errors
/// See [`StartError`].
pub(crate) fn start(options: Options) -> Result<Handle, StartError> {
    let (config, file) = with_state(&options)?;
    let signal = Signal::new()?;
    let (switchover, requests) = channel();
    if let Some(fence) = &options.fence {
        let signal = signal.clone();
        fence.set_sentinel_waker(Box::new(move || signal.wake()));
    }
    let driver = Driver::new(options, config.clone(), file, signal.clone(), requests)?;
    let addresses = driver.addresses();
    let thread = thread::spawn("sentinel", OnPanic::ExitProcess, move || driver.run())?;
    Ok(Handle { thread, signal, switchover, addresses, initial_config: config })
}

/// Reads the state and the users as [`start`] does, and changes nothing.
pub(crate) fn check(options: &Options) -> Result<(), StartError> {
    with_state(options)?;
    users::Accounts::new(options.users.clone()).map(drop).map_err(StartError::Users)
}

/// Returns the configuration merged with the saved state, and the state file.
fn with_state(options: &Options) -> Result<(Config, StateFile), StartError> {
    let path = &options.state;
    let configured = options.config.clone();
    let file_error = |error| StartError::File { path: path.clone(), error };
    if options.state_is_configuration {
        // Replacing a file does not require write permission on it, but a read-only file is not meant to change.
        access(path, Access::WRITE_OK).map_err(|error| file_error(error.into()))?;
        return Ok((configured, StateFile::shared(path.clone())));
    }
    let file = StateFile::own(path.clone(), &configured);
    let (state, then) = remembered(path)?;
    Ok((configured.overlay(state, then.as_ref()), file))
}

/// Reads the state file of an embedded sentinel. Returns the state, and the redis.conf configuration at the time of
/// writing if the file records it.
///
/// # Errors
/// Returns an error if the file cannot be read or contains an invalid line.
pub fn remembered(path: &Path) -> Result<(Config, Option<Config>), StartError> {
    let file_error = |error| StartError::File { path: path.to_owned(), error };
    let remembered = state::read(path).map_err(file_error)?;
    let (numbers, lines): (Vec<usize>, Vec<Line>) = remembered.lines.into_iter().unzip();
    let state = Config::parse_state(&lines).map_err(|(index, error)| StartError::State {
        path: path.to_owned(),
        line_number: numbers.get(index).copied().unwrap_or_default(),
        error,
    })?;
    // An invalid record of redis.conf is treated as absent.
    let then = remembered.configured.and_then(|lines| Config::parse_state(&lines).ok());
    Ok((state, then))
}

/// Writes the state file of an embedded sentinel that is not running. `configured` is the configuration from
/// redis.conf.
///
/// # Errors
/// Returns an error if the file cannot be written.
pub fn remember(path: &Path, configured: &Config, state: &Config) -> std::io::Result<()> {
    StateFile::own(path.to_owned(), configured).write(&state.to_state())
}
