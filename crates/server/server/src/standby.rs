//! The driver of active-passive replication between regions: the state file and the `standby` thread.
//!
//! The thread starts when the node first has a region state, and acts only on a primary or standby primary. It finds
//! the source ([`follower`]), passes the state to the local replicas ([`replicas`]), and fences the formerly active
//! region after a promotion ([`fencer`]). It never waits for another server ([`calls`]).

mod calls;
mod discovery;
mod fencer;
mod follower;
mod replicas;

use ::standby::{ActivePassiveState, PEERS_MAX, ParseError, parse_addresses};
use base::thread::OnPanic;
use engine::Node;
use engine::services::StandbyService;
use fencer::Fencer;
use follower::Follower;
use replicas::Replicas;
use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock, Weak};
use std::thread::{self, Thread};
use std::time::Duration;

/// An error that prevents a server from determining the state of its region.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StartError {
    #[error("Cannot use standby-of: {0}")]
    Peers(ParseError),
    #[error("Cannot use standby-of: it has more than {PEERS_MAX} addresses")]
    TooManyPeers,
    #[error("Cannot read {}: {}", .0.display(), base::reason(.1))]
    Unreadable(PathBuf, io::Error),
    #[error("Cannot read {}: {}", .0.display(), .1)]
    Damaged(PathBuf, ParseError),
    #[error("Cannot start with {}: {}", .0.display(), .1)]
    Modes(PathBuf, conf::Conflict),
}

/// The maximum sleep time.
const SLEEP_MAX: Duration = Duration::from_millis(250);
/// The maximum sleep time of a standby primary, which delays its slot claims.
const STANDBY_SLEEP_MAX: Duration = Duration::from_millis(50);

struct Service {
    node: Weak<Node>,
    path: PathBuf,
    thread: OnceLock<Thread>,
}

/// Loads the region state from `path`, or takes it from `standby-of` if there is no file. Called before data is loaded.
///
/// # Errors
/// Returns an error if the file or the setting is invalid.
pub(crate) fn prepare(node: &Arc<Node>, path: PathBuf) -> Result<(), StartError> {
    let peers = parse_addresses(&node.settings().standby_of.string()).map_err(StartError::Peers)?;
    if peers.len() > PEERS_MAX {
        return Err(StartError::TooManyPeers);
    }
    let state = match fs::read_to_string(&path) {
        Ok(text) => ActivePassiveState::parse(&text)
            .map_err(|error| StartError::Damaged(path.clone(), error))?,
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            return Err(StartError::Unreadable(path, error));
        }
        Err(_) if peers.is_empty() => ActivePassiveState::default(),
        Err(_) => ActivePassiveState::default().demoted(peers, false),
    };
    if state.is_regional() {
        tracing::info!("This region is {} (generation {})", state.mode(), state.highest);
    }
    node.restore_region(state).map_err(|conflict| StartError::Modes(path.clone(), conflict))?;
    let service = Service { node: Arc::downgrade(node), path, thread: OnceLock::new() };
    node.services().set_standby(Box::new(service));
    Ok(())
}

impl StandbyService for Service {
    fn save(&self, state: &ActivePassiveState) -> io::Result<()> {
        let text = state.to_string();
        let overwrite = || {
            let file = fs::File::options().write(true).open(&self.path)?;
            persist::sector::overwrite(&file, &text)
        };
        // A full disk must not prevent a promotion. The new primary then switches over to a replica that can save.
        let saved = crate::state_file::replace(&self.path, &text).or_else(|error| {
            let is_full =
                matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
            if is_full && overwrite().is_ok() { Ok(()) } else { Err(error) }
        });
        saved.map_err(|error| {
            io::Error::other(format!("{}: {}", self.path.display(), base::reason(&error)))
        })
    }

    fn wake(&self) {
        let Some(node) = self.node.upgrade().filter(|node| node.role().standby().is_regional())
        else {
            return;
        };
        self.thread.get_or_init(|| spawn(node)).unpark();
    }
}

fn spawn(node: Arc<Node>) -> Thread {
    base::thread::require(base::thread::spawn("standby", OnPanic::ExitProcess, move || run(&node)))
        .thread()
        .clone()
}

fn run(node: &Arc<Node>) {
    let mut follower = None;
    let mut fencer = None;
    let mut replicas = None;
    loop {
        let state = node.role().standby().state();
        let is_primary = node.role().leads_region() && !node.data().is_loading();
        let is_standby = is_primary && state.is_passive;
        follower = follower.filter(|one: &Follower| is_standby && one.peers() == state.peers);
        fencer = fencer.filter(|one: &Fencer| is_primary && *one.state() == state);
        replicas = replicas.filter(|_| is_primary);
        if is_primary {
            replicas.get_or_insert_with(|| Replicas::new(node)).poll(&state);
        }
        if is_standby {
            follower.get_or_insert_with(|| Follower::new(node, &state.peers)).poll();
        } else if is_primary {
            fencer.get_or_insert_with(|| Fencer::new(node, &state)).poll();
        }
        base::thread::panic_if_requested();
        thread::park_timeout(if is_standby { STANDBY_SLEEP_MAX } else { SLEEP_MAX });
    }
}
