//! The state that the agent's threads share.
//!
//! Each field has one writer, and any thread can read it at any time.

use super::files::MountedFiles;
use super::observation::Observation;
use super::passwords::Passwords;
use super::settings::Values;
use crate::facts::{Facts, Report, Role};
use base::Millis;
use base::lock::{Mutex, Rank};
use std::sync::Arc;

/// A server that has been unresponsive for this long fails the liveness probe.
const SILENCE_MAX: Millis = Millis(30_000);

/// The state of the server process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Process {
    /// The server has not been started, because its role is not known yet.
    #[default]
    Waiting,
    /// The server is running, and may still be loading its data.
    Running,
    /// The server is running but has stopped responding.
    Hung,
    /// The server has exited, and will be restarted after a backoff.
    Exited,
}

/// The configuration that a server was started with.
#[derive(Clone, Debug, Default)]
pub(super) struct ServerStart {
    /// The mounted files at startup.
    pub(super) mounted: Arc<MountedFiles>,
    /// The passwords of the server and its group.
    pub(super) passwords: Passwords,
    /// The DNS name of this pod.
    pub(super) host: String,
    /// A sentinel without data.
    pub(super) is_witness: bool,
    /// The server had no data.
    pub(super) is_empty: bool,
    /// The server starts with forwarding enabled.
    pub(super) was_primary: bool,
    /// The server's settings.
    pub(super) values: Values,
    /// The sequence number of this start.
    pub(super) number: u64,
}

/// The state of the agent.
#[derive(Debug, Default)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
struct State {
    process: Process,
    is_empty: bool,
    started: Arc<ServerStart>,
    /// The latest group configuration. Its members and policies change while the server runs.
    facts: Arc<Facts>,
    passwords: Passwords,
    observed: Observation,
    generation: Option<i64>,
    needs_restart: Vec<String>,
    refused: Vec<String>,
    /// Why mounted files are not in effect, apart from single settings.
    refused_files: Vec<String>,
    /// When the running server last responded.
    last_reply: Option<Millis>,
    /// When the pod was labelled as a replica, if that is its current label.
    labelled_replica: Option<Millis>,
    /// The primary's Service may route clients to this pod.
    is_routed: bool,
    has_stale_name: bool,
    problem: Option<String>,
    /// While the process is waiting: whether it waits for the previous primary.
    awaits_primary: bool,
}

/// The agent's state, shared between threads.
#[derive(Debug)]
pub(super) struct SharedState(Mutex<State>);

impl Default for SharedState {
    fn default() -> SharedState {
        SharedState(Mutex::new(Rank::Leaf, State::default()))
    }
}

impl SharedState {
    /// Records that the supervisor has started a server.
    pub(super) fn start(&self, started: ServerStart) {
        let mut state = self.0.lock();
        (state.process, state.last_reply, state.problem) = (Process::Running, None, None);
        state.is_empty = started.is_empty;
        state.passwords = started.passwords.clone();
        state.facts = Arc::new(started.mounted.facts.clone());
        state.started = Arc::new(started);
    }

    /// Records that the server has exited.
    pub(super) fn rest(&self) {
        let mut state = self.0.lock();
        (state.process, state.observed) = (Process::Exited, Observation::default());
    }

    /// Records that the server cannot be started yet. `is_empty` specifies whether the data directory is empty.
    pub(super) fn wait(&self, is_empty: bool, awaits_primary: bool, reason: &str) {
        let mut state = self.0.lock();
        state.awaits_primary = awaits_primary;
        (state.process, state.is_empty) = (Process::Waiting, is_empty);
        state.problem = Some(reason.to_owned());
    }

    /// Returns the startup configuration of the running server, or `None` if no server is running.
    pub(super) fn running(&self) -> Option<Arc<ServerStart>> {
        let state = self.0.lock();
        (state.process == Process::Running).then(|| Arc::clone(&state.started))
    }

    /// Returns the latest group configuration.
    pub(super) fn facts(&self) -> Arc<Facts> {
        Arc::clone(&self.0.lock().facts)
    }

    pub(super) fn set_facts(&self, facts: Facts) {
        self.0.lock().facts = Arc::new(facts);
    }

    /// Returns the current passwords.
    pub(super) fn passwords(&self) -> Passwords {
        self.0.lock().passwords.clone()
    }

    pub(super) fn set_passwords(&self, passwords: Passwords) {
        self.0.lock().passwords = passwords;
    }

    /// Records the watcher's latest observation of the server.
    pub(super) fn see(&self, observed: Observation) {
        let mut state = self.0.lock();
        if state.process == Process::Running {
            if observed.responds {
                state.last_reply = Some(base::clock::monotonic());
            }
            state.observed = observed;
        }
    }

    pub(super) fn observed(&self) -> Observation {
        self.0.lock().observed.clone()
    }

    /// Records the settings that could not be applied to the running server.
    pub(super) fn set_unapplied(&self, needs_restart: Vec<String>, refused: Vec<String>) {
        let mut state = self.0.lock();
        (state.needs_restart, state.refused) = (needs_restart, refused);
    }

    /// Records the generation of the configuration that has been applied.
    pub(super) fn set_generation(&self, generation: Option<i64>) {
        self.0.lock().generation = generation;
    }

    /// Records why mounted files are not in effect, and logs new causes.
    pub(super) fn set_refused_files(&self, causes: &[String]) {
        let known = std::mem::replace(&mut self.0.lock().refused_files, causes.to_vec());
        for cause in causes.iter().filter(|cause| !known.contains(cause)) {
            super::log(&format!("cannot apply the configuration change: {cause}"));
        }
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

    /// Returns when the pod was labelled as a replica, if that is its current label.
    pub(super) fn labelled_replica(&self) -> Option<Millis> {
        self.0.lock().labelled_replica
    }

    /// Records whether the primary's Service may route clients to this pod.
    pub(super) fn set_routed(&self, is_routed: bool) {
        self.0.lock().is_routed = is_routed;
    }

    /// Returns whether the primary's Service may route clients to this pod.
    pub(super) fn is_routed(&self) -> bool {
        self.0.lock().is_routed
    }

    /// Returns the state of the process and the pod's status report.
    pub(super) fn report(&self) -> (Process, Report) {
        let oom_kills = super::oom::kills();
        let state = self.0.lock();
        let Observation { role, epoch, offset, is_in_sync, lag, .. } = state.observed;
        let report = Report {
            role: if role == Role::Unknown && state.started.is_witness && state.observed.responds {
                Role::Witness
            } else {
                role
            },
            is_waiting: state.process == Process::Waiting,
            awaits_primary: state.process == Process::Waiting && state.awaits_primary,
            is_empty: state.is_empty,
            epoch,
            primary: state.observed.primary.clone(),
            offset,
            has_data: state.observed.was_in_sync,
            is_in_sync,
            lag,
            generation: state.generation,
            needs_restart: state.needs_restart.clone(),
            refused: [&state.refused[..], &state.refused_files].concat(),
            version: state.observed.version.clone(),
            can_bridge: true,
            can_wait_for_nodes: true,
            is_unsaved: state.observed.is_unsaved,
            obstacles: state.observed.obstacles.clone(),
            wants_password: (state.started.number > 0).then(|| !state.passwords.desired.is_empty()),
            is_password_pending: state.passwords.toggles_auth(),
            has_stale_name: state.has_stale_name,
            is_standby: state.observed.is_standby,
            standby_error: state.observed.standby_error.clone(),
            region_links: state.observed.region_links.clone(),
            oom_kills,
            problem: state.problem.clone(),
            lossless_info: state.observed.lossless_info.clone(),
        };
        let is_silent = |at: Millis| base::clock::monotonic().since(at) > SILENCE_MAX;
        let hangs = state.process == Process::Running && state.last_reply.is_some_and(is_silent);
        (if hangs { Process::Hung } else { state.process }, report)
    }
}
