//! The driver of lossless mode: the vote file and the `quorum` thread.
//!
//! The thread owns the state machine and the connections to the other voters, so a busy event loop delays no heartbeat
//! and no vote. It starts when the server first needs it. Acknowledgments of the log do not pass through it: the
//! replication threads and the AOF writer advance the commit offset themselves (`engine::role::barrier`).

mod driver;
mod error;
mod host;
mod links;
mod preserve;
mod watermark;

pub(crate) use error::StartError;
pub(crate) use preserve::preserve_log;

use ::sentinel::Election;
use base::lock::{Mutex, Rank};
use base::thread::{self, OnPanic};
use base::{HostPort, Offset, RunId};
use conf::Settings;
use driver::Driver;
use engine::Node;
use engine::connections::blocking::Waiter;
use engine::process::placement::Slices;
use engine::role::fence::Fence;
use engine::services::{LosslessRequest, LosslessService};
use net::wake::Wake;
use quorum::{Marker, VoteFile};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Weak};
use std::{fs, io};
use transport::Socket;
use watermark::WatermarkFile;

/// The vote file, as found at startup.
#[derive(Clone, Debug)]
pub(crate) struct StartupState {
    path: PathBuf,
    file: VoteFile,
    watermark: Arc<WatermarkFile>,
}

impl StartupState {
    /// Reads the vote file next to the identity file. In lossless mode, applies the settings that it implies, and
    /// restricts the embedded sentinel to reporting.
    ///
    /// # Errors
    /// Returns an error if the file is unreadable or a setting contradicts the mode.
    pub(crate) fn read(
        settings: &Settings,
        identity: Option<&Path>,
        fence: &Fence,
    ) -> Result<StartupState, StartError> {
        let path = identity.unwrap_or("./redoubt.id".as_ref()).with_extension("vote");
        let watermark = Arc::new(WatermarkFile::read(path.with_extension("watermark"))?);
        let file = match fs::read(&path) {
            Ok(bytes) => {
                VoteFile::parse(&bytes).ok_or_else(|| StartError::DamagedVote(path.clone()))?
            }
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(StartError::Unreadable(path, error));
            }
            Err(_) if watermark.initial().ballot.is_some() => {
                tracing::warn!(
                    "This server was a voter, but {} is missing. It rejects commands until LOSSLESS ADD on the primary adds it again",
                    path.display()
                );
                settings.lossless.set(true);
                VoteFile::New
            }
            Err(_) => VoteFile::Absent,
        };
        if matches!(file, VoteFile::Disabled(_)) {
            tracing::warn!(
                "Completing LOSSLESS DISABLE because {} exists: this server ignores 'lossless' and 'replicaof' in its configuration. Run CONFIG REWRITE",
                path.display()
            );
            settings.lossless.set(false);
            settings.replicaof.set(None);
            // The data is in the append-only file, which the configuration may enable only through `lossless`.
            settings.imply_lossless();
        } else if file != VoteFile::Absent && !settings.lossless.get() {
            tracing::warn!(
                "Starting in lossless mode because {} exists. LOSSLESS DISABLE ends it",
                path.display()
            );
            settings.lossless.set(true);
        }
        if settings.lossless.get() {
            settings.check_lossless().map_err(StartError::Settings)?;
            conf::Mode::check(|mode| settings.enables(mode)).map_err(StartError::Modes)?;
            settings.imply_lossless();
            fence.report_election(Some(Election::default()));
        }
        Ok(StartupState { path, file, watermark })
    }

    /// Returns whether the server was a voter when it stopped. Its group then decides its role.
    pub(crate) fn is_voter(&self) -> bool {
        matches!(self.file, VoteFile::Voter(_))
    }

    /// Returns whether the state machine has work as soon as the server runs.
    pub(crate) fn is_active(&self) -> bool {
        matches!(self.file, VoteFile::Voter(_) | VoteFile::Disabled(_))
    }

    /// Returns the primary to replicate from, which for a former voter is none. Elections do not update
    /// `replicaof`, and the server that it names could replace the only copy of the data.
    pub(crate) fn source(&self, configured: HostPort) -> Option<HostPort> {
        if self.file != VoteFile::New {
            return Some(configured);
        }
        tracing::warn!(
            "Not replicating from {configured}, because this server was a voter of a lossless group. Run LOSSLESS ADD on the primary, or REPLICAOF here"
        );
        None
    }

    /// Refuses to start a voter with restored data, or with a `shortened` file in the middle of its log. Replication
    /// would repair neither.
    pub(crate) fn check_data(
        &self,
        is_restored: bool,
        shortened: Option<&str>,
    ) -> Result<(), StartError> {
        match shortened {
            _ if !self.is_voter() => Ok(()),
            Some(name) => Err(StartError::ShortenedFile(name.to_owned())),
            None if is_restored => Err(StartError::Restored(self.path.clone())),
            None => Ok(()),
        }
    }
}

/// A message to the thread.
enum Message {
    Request(LosslessRequest, Option<Arc<Waiter>>),
    Voter(Socket, Vec<u8>),
}

struct Service {
    node: Weak<Node>,
    watermark: Arc<WatermarkFile>,
    sender: Sender<Message>,
    wake: Arc<Wake>,
    /// The state of the thread, until it starts.
    idle: Mutex<Option<(Driver, Receiver<Message>)>>,
}

/// Applies the node's membership after its data is loaded. `cluster_id` is its ID in its cluster. A member takes part in
/// elections after the first [`LosslessService::wake`].
///
/// # Errors
/// Returns an error if the vote file cannot be written.
pub(crate) fn start(
    node: &Arc<Node>,
    state: StartupState,
    cluster_id: Option<RunId>,
) -> Result<(), StartError> {
    let wake = Arc::new(Wake::new().map_err(StartError::Waker)?);
    let watermark = Arc::clone(&state.watermark);
    if watermark.initial().ballot.is_none() {
        watermark.record_vote(&state.file);
    }
    let driver = Driver::start(node, state, cluster_id, &wake)?;
    let (sender, receiver) = channel();
    let idle = Mutex::new(Rank::Leaf, Some((driver, receiver)));
    node.services().set_lossless(Box::new(Service {
        node: Arc::downgrade(node),
        watermark,
        sender,
        wake,
        idle,
    }));
    Ok(())
}

impl Service {
    fn send(&self, message: Message) {
        // The receiver is gone only if the thread has failed, and the server is exiting.
        let _ = self.sender.send(message);
        self.wake();
    }
}

impl LosslessService for Service {
    fn submit(&self, request: LosslessRequest, waiter: Option<Arc<Waiter>>) {
        self.send(Message::Request(request, waiter));
    }

    fn adopt_voter(&self, socket: Socket, unread: Vec<u8>) {
        self.send(Message::Voter(socket, unread));
    }

    fn record_synced(&self, marker: &Marker, end: Offset) {
        if let Some(node) = self.node.upgrade() {
            self.watermark.record_log(&node, marker, end);
        }
    }

    fn retain_committed(&self, marker: &Marker) -> io::Result<()> {
        self.node.upgrade().map_or(Ok(()), |node| self.watermark.retain_committed(&node, marker))
    }

    fn wake(&self) {
        let idle = self.idle.lock().take();
        if let Some((driver, messages)) = idle {
            spawn(driver, messages);
        }
        self.wake.wake();
    }
}

fn spawn(driver: Driver, messages: Receiver<Message>) {
    thread::require(thread::spawn("quorum", OnPanic::ExitProcess, move || {
        net::take_slices(Slices::Short);
        driver.run(&messages);
    }));
}
