//! The driver of the sentinel machine: one thread that owns its listener, its links and its file.
//!
//! Embedded beside a server or alone, it is the same thread: it takes no keyspace lock, probes
//! its own server over TCP like any other instance, and remembers what it learned in a file of its
//! own. Embedded, that file is `sentinel-PORT.conf` in the data directory and goes before the `sentinel`
//! lines of redis.conf, which has another writer, except for what was changed there since; alone, it is
//! the configuration file itself, whose other lines stay as they are.
//!
//! The machine's actions are performed in order (see the crate's README): a `Persist` that cannot be
//! made durable is reported to the machine before anything behind it happens.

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
#[cfg(test)]
pub(crate) mod tests;
mod users;

pub(crate) use ::sentinel::Config;
use ::sentinel::{ConfigError, Line};
use base::RunId;
use conf::TlsClientUser;
pub(crate) use configured::configured;
use driver::Driver;
pub(crate) use encode::from_value;
use engine::vigil::Vigil;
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
use transport::tls::Keeper;
pub(crate) use users::{UserConfig, commands};

/// How the thread ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exit {
    /// [`Handle::stop`] was called.
    Stopped,
    /// A client sent SHUTDOWN.
    Shutdown,
    /// `SENTINEL SIMULATE-FAILURE` struck: the process is to end with status 99, at once.
    Crash,
    /// The thread could not go on; the log says why.
    Failed,
}

/// What a sentinel is started with.
#[allow(clippy::struct_excessive_bools, reason = "each is one independent switch")]
pub(crate) struct Options {
    /// Addresses to listen on, as `bind` writes them (`-` before an address that may be missing,
    /// `*` and `::*` for all). Empty for all.
    pub(crate) bind: Vec<String>,
    /// The port; 0 lets the system choose.
    pub(crate) port: u16,
    /// Whether TLS is spoken there.
    pub(crate) is_encrypted: bool,
    /// What else it listens on: a unix socket, another port.
    pub(crate) others: Vec<Listener>,
    /// The certificates and rules of encrypted connections.
    pub(crate) tls: Arc<Keeper>,
    /// Whether its links to instances are encrypted.
    pub(crate) encrypts_links: bool,
    /// What the user has configured.
    pub(crate) config: Config,
    /// The file that remembers the state.
    pub(crate) state: PathBuf,
    /// True if the state file is also what `config` was read from (a stand-alone sentinel).
    pub(crate) state_is_configuration: bool,
    /// Who may come in.
    pub(crate) users: UserConfig,
    /// The field of a client's certificate that names its user.
    pub(crate) users_by: TlsClientUser,
    /// Refuse clients from elsewhere while there is no password. An embedded sentinel uses its server's setting instead.
    pub(crate) protected_mode: bool,
    /// Clients served at once, if each of the sentinel's own links has a descriptor besides.
    pub(crate) clients_max: usize,
    /// Descriptors for clients and links together.
    pub(crate) descriptors: usize,
    /// Seconds after which an idle client is closed, unless it has subscribed; 0 for never.
    pub(crate) timeout_s: u64,
    /// The period of TCP keepalive probes to clients; 0 sends none.
    pub(crate) keepalive_s: u64,
    /// Where its own connections come from, if this machine has one of these addresses.
    pub(crate) sources: Vec<IpAddr>,
    /// The service manager of the process, as INFO shows it.
    pub(crate) supervised_by: &'static str,
    /// Old and new names of commands; one whose new name is empty is not served.
    pub(crate) renamed: Vec<(Vec<u8>, Vec<u8>)>,
    /// The server beside it is told in each turn whether the sentinel knows who the primary is.
    pub(crate) vigil: Option<Arc<Vigil>>,
    /// Called by the thread when it ends.
    pub(crate) on_exit: Option<Box<dyn FnOnce(Exit) + Send>>,
}

impl Options {
    /// A sentinel inside a server: its state goes to `sentinel-PORT.conf` in `dir`.
    pub(crate) fn embedded(dir: &Path, port: u16, config: Config) -> Options {
        let state = dir.join(format!("sentinel-{port}.conf"));
        Options { state, state_is_configuration: false, ..Options::standalone(dir, port, config) }
    }

    /// True if a client at `ip` is turned away by protected mode.
    pub(crate) fn refuses(&self, ip: IpAddr) -> bool {
        let server = self.users.server.as_ref();
        server.map_or(self.protected_mode, ServerUsers::is_loopback_only)
            && self.users.is_open()
            && !ip.to_canonical().is_loopback()
    }

    /// A sentinel alone: its state is written to the configuration file at `path`.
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
            sources: Vec::new(),
            supervised_by: "no",
            renamed: Vec::new(),
            vigil: None,
            on_exit: None,
        }
    }
}

/// Why a sentinel did not start.
#[derive(Debug, Error)]
pub(crate) enum StartError {
    /// The users.
    #[error("Aborting Redoubt startup because of ACL errors: {0}")]
    Users(String),
    /// A line of the state file.
    #[error("{}, at line {line_number}: {error}", path.display())]
    State {
        /// The file.
        path: PathBuf,
        /// Which of its lines.
        line_number: usize,
        /// Why.
        error: ConfigError,
    },
    /// The state file cannot be read or written.
    #[error("Sentinel config file {} is not writable: {}. Exiting...", path.display(), base::reason(error))]
    File {
        /// The file.
        path: PathBuf,
        /// What the system says.
        error: std::io::Error,
    },
    /// The address cannot be listened on.
    #[error("Failed listening on port {port} (sentinel), {address}: {error}")]
    Listen {
        /// The address.
        address: String,
        /// The port.
        port: u16,
        /// What the system says.
        error: std::io::Error,
    },
    /// The system gives no descriptors or no thread.
    #[error("the sentinel's thread cannot start: {0}")]
    System(#[from] std::io::Error),
}

/// A running sentinel.
#[derive(Debug)]
pub(crate) struct Handle {
    thread: JoinHandle<Exit>,
    signal: Signal,
    leaving: Sender<Leaving>,
    addresses: Vec<SocketAddr>,
}

/// A server's wish to hand its role over before it ends. Dropped when that has happened, or cannot.
#[derive(Debug)]
struct Leaving {
    server: RunId,
    _waits: Sender<()>,
}

/// How other threads reach the driver.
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

    /// Makes the driver look at its flags and channels.
    pub(crate) fn wake(&self) {
        // A full counter means that a wake-up is pending already.
        let _ = rustix::io::write(&self.wake, &1_u64.to_ne_bytes());
    }

    /// Asks the driver to end.
    pub(crate) fn stop(&self) {
        self.stop.store(true, Ordering::Release);
        self.wake();
    }
}

impl Handle {
    /// Where it listens.
    pub(crate) fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// True once the thread has ended.
    #[cfg(test)]
    pub(crate) fn is_finished(&self) -> bool {
        self.thread.is_finished()
    }

    /// Has the server with this run id hand its role over, if it is a primary. What comes back is disconnected as soon
    /// as there is nothing more to wait for.
    pub(crate) fn hand_over(&self, server: RunId) -> Receiver<()> {
        let (waits, over) = channel();
        // A thread that has ended drops it, too.
        let _ = self.leaving.send(Leaving { server, _waits: waits });
        self.signal.wake();
        over
    }

    /// A way to stop the sentinel from another thread, while this handle waits.
    pub(crate) fn signal(&self) -> Signal {
        self.signal.clone()
    }

    /// Ends the thread and waits for it.
    pub(crate) fn stop(self) -> Exit {
        self.signal.stop();
        self.wait()
    }

    /// Waits until the thread ends.
    pub(crate) fn wait(self) -> Exit {
        self.thread.join().unwrap_or(Exit::Failed)
    }
}

/// Starts a sentinel. When this returns it listens, and its identity is on disk.
///
/// # Errors
/// See [`StartError`].
pub(crate) fn start(options: Options) -> Result<Handle, StartError> {
    let (config, file) = with_state(&options)?;
    let signal = Signal::new()?;
    let (leaving, asked) = channel();
    if let Some(vigil) = &options.vigil {
        let signal = signal.clone();
        vigil.set_nudge_of_sentinel(Box::new(move || signal.wake()));
    }
    let driver = Driver::new(options, config, file, (signal.clone(), asked))?;
    let addresses = driver.addresses();
    let thread = std::thread::Builder::new().name("sentinel".to_owned());
    let thread = thread.spawn(move || driver.run())?;
    Ok(Handle { thread, signal, leaving, addresses })
}

/// The configuration with the remembered state laid over it, and the file to remember in.
fn with_state(options: &Options) -> Result<(Config, StateFile), StartError> {
    let (path, configured) = (&options.state, options.config.clone());
    let file_error = |error| StartError::File { path: path.clone(), error };
    if options.state_is_configuration {
        // Replacing a file needs no right to write it; whoever withheld that did not want it changed.
        access(path, Access::WRITE_OK).map_err(|error| file_error(error.into()))?;
        return Ok((configured, StateFile::shared(path.clone())));
    }
    let file = StateFile::own(path.clone(), &configured);
    let (state, then) = remembered(path)?;
    Ok((configured.overlay(state, then.as_ref()), file))
}

/// What the file at `path` holds, of a sentinel beside a server: the state, and what redis.conf said when
/// it was written, if that is known.
///
/// # Errors
/// The file cannot be read, or one of its lines is refused.
pub(crate) fn remembered(path: &Path) -> Result<(Config, Option<Config>), StartError> {
    let file_error = |error| StartError::File { path: path.to_owned(), error };
    let remembered = state::read(path).map_err(file_error)?;
    let (numbers, lines): (Vec<usize>, Vec<Line>) = remembered.lines.into_iter().unzip();
    let state = Config::parse_state(&lines).map_err(|(index, error)| StartError::State {
        path: path.to_owned(),
        line_number: numbers.get(index).copied().unwrap_or_default(),
        error,
    })?;
    // A note that cannot be read is as good as none.
    let then = remembered.configured.and_then(|lines| Config::parse_state(&lines).ok());
    Ok((state, then))
}

/// Writes that file while the sentinel rests: `state` is what it knows, `configured` what redis.conf says.
///
/// # Errors
/// What the system says.
pub(crate) fn remember(path: &Path, configured: &Config, state: &Config) -> std::io::Result<()> {
    StateFile::own(path.to_owned(), configured).write(&state.to_state())
}
