//! What the agent's threads tell each other.
//!
//! Each part has one writer; all are read at any time.

use super::files::Mounted;
use super::passwords::Passwords;
use super::seen::Seen;
use super::settings::Values;
use crate::facts::{Report, Role};
use base::Millis;
use base::lock::{Mutex, Rank};
use std::sync::Arc;

/// A server that has been silent for this long fails the liveness probe.
const SILENCE_MAX: Millis = Millis(30_000);

/// What has become of the server's process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Process {
    /// It is not clear yet what it is to be.
    #[default]
    Waits,
    /// It runs, and may still load its data.
    Runs,
    /// It runs, but has stopped answering.
    Hangs,
    /// It has ended, and is started again after a while.
    Rests,
}

/// What a server was started with.
#[derive(Clone, Debug, Default)]
pub(super) struct Started {
    /// What was mounted then.
    pub(super) mounted: Arc<Mounted>,
    /// How it and its group log in.
    pub(super) passwords: Passwords,
    /// The name of this pod in DNS.
    pub(super) host: String,
    /// A sentinel without data.
    pub(super) is_witness: bool,
    /// It had no data.
    pub(super) is_empty: bool,
    /// It starts with forwarding enabled.
    pub(super) was_primary: bool,
    /// Its settings.
    pub(super) values: Values,
    /// Tells it from earlier starts.
    pub(super) number: u64,
}

/// The state of the agent.
#[derive(Debug, Default)]
struct State {
    process: Process,
    is_empty: bool,
    started: Arc<Started>,
    passwords: Passwords,
    seen: Seen,
    needs_restart: Vec<String>,
    refused: Vec<String>,
    renewed: Option<Millis>,
    is_alone: bool,
    /// When the running server last answered.
    answered: Option<Millis>,
    /// When the pod was labelled as a replica, if that is its current label.
    labelled_replica: Option<Millis>,
    has_stale_name: bool,
    problem: Option<String>,
}

/// Where it is told.
#[derive(Debug)]
pub(super) struct Board(Mutex<State>);

impl Default for Board {
    fn default() -> Board {
        Board(Mutex::new(Rank::Leaf, State::default()))
    }
}

impl Board {
    /// The supervisor has started a server.
    pub(super) fn start(&self, started: Started) {
        let mut state = self.0.lock();
        (state.process, state.answered, state.problem) = (Process::Runs, None, None);
        state.is_empty = started.is_empty;
        state.passwords = started.passwords.clone();
        state.started = Arc::new(started);
    }

    /// The server has ended.
    pub(super) fn rest(&self) {
        let mut state = self.0.lock();
        (state.process, state.seen) = (Process::Rests, Seen::default());
    }

    /// No server can be started yet; `is_empty` says whether there are data for one.
    pub(super) fn wait(&self, is_empty: bool, reason: &str) {
        let mut state = self.0.lock();
        (state.process, state.is_empty) = (Process::Waits, is_empty);
        state.problem = Some(reason.to_owned());
    }

    /// What runs; `None` if nothing does.
    pub(super) fn running(&self) -> Option<Arc<Started>> {
        let state = self.0.lock();
        (state.process == Process::Runs).then(|| Arc::clone(&state.started))
    }

    /// How servers are logged in to at this moment.
    pub(super) fn passwords(&self) -> Passwords {
        self.0.lock().passwords.clone()
    }

    pub(super) fn set_passwords(&self, passwords: Passwords) {
        self.0.lock().passwords = passwords;
    }

    /// The watcher has looked at the server.
    pub(super) fn see(&self, seen: Seen) {
        let mut state = self.0.lock();
        if state.process == Process::Runs {
            if seen.answers {
                state.answered = Some(base::clock::monotonic());
            }
            state.seen = seen;
        }
    }

    pub(super) fn seen(&self) -> Seen {
        self.0.lock().seen.clone()
    }

    /// What could not be applied to the running server.
    pub(super) fn complain(&self, needs_restart: Vec<String>, refused: Vec<String>) {
        let mut state = self.0.lock();
        (state.needs_restart, state.refused) = (needs_restart, refused);
    }

    pub(super) fn set_stale_name(&self, is_stale: bool) {
        self.0.lock().has_stale_name = is_stale;
    }

    /// Records the result of labelling the pod.
    pub(super) fn set_label(&self, is_primary: bool, error: Option<String>) {
        let mut state = self.0.lock();
        let since = state.labelled_replica.unwrap_or_else(base::clock::monotonic);
        if is_primary {
            state.labelled_replica = None;
        } else if error.is_none() {
            state.labelled_replica = Some(since);
        }
        state.problem = error;
    }

    /// When the pod was labelled as a replica, if that is its current label.
    pub(super) fn labelled_replica(&self) -> Option<Millis> {
        self.0.lock().labelled_replica
    }

    /// The lease was written, or read as this pod's own.
    pub(super) fn renew(&self, now: Millis) {
        self.0.lock().renewed = Some(now);
    }

    pub(super) fn renewed(&self) -> Option<Millis> {
        self.0.lock().renewed
    }

    /// Whether the others could by now have elected another primary.
    pub(super) fn set_alone(&self, is_alone: bool) {
        self.0.lock().is_alone = is_alone;
    }

    pub(super) fn is_alone(&self) -> bool {
        self.0.lock().is_alone
    }

    /// What is told of all that, and whether the process runs.
    pub(super) fn report(&self) -> (Process, Report) {
        let state = self.0.lock();
        let Seen { role, epoch, offset, is_in_sync, lag, .. } = state.seen;
        let report = Report {
            role: if role == Role::Unknown && state.started.is_witness && state.seen.answers {
                Role::Witness
            } else {
                role
            },
            is_waiting: state.process == Process::Waits,
            is_empty: state.is_empty,
            epoch,
            primary: state.seen.primary.clone(),
            offset,
            has_data: state.seen.was_in_sync,
            is_in_sync,
            lag,
            needs_restart: state.needs_restart.clone(),
            refused: state.refused.clone(),
            version: state.seen.version.clone(),
            wants_password: (state.started.number > 0).then(|| !state.passwords.wanted.is_empty()),
            has_stale_name: state.has_stale_name,
            problem: state.problem.clone(),
        };
        let is_silent = |at: Millis| base::clock::monotonic().since(at) > SILENCE_MAX;
        let hangs = state.process == Process::Runs && state.answered.is_some_and(is_silent);
        (if hangs { Process::Hangs } else { state.process }, report)
    }
}
