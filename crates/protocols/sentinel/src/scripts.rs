//! Queues and retries user scripts. The driver runs them.
//!
//! A `notification-script` is called for every warning-level event of its group, with the event's name and text. A
//! `client-reconfig-script` is called when the group's primary changes:
//!
//! ```text
//! <group> <leader|observer> start <from-ip> <from-port> <to-ip> <to-port>
//! ```
//!
//! The limits are those of Redis. A script that exits with code 1 or is terminated by a signal, including after a
//! timeout, is retried after `script-retry-delay`, which doubles each time. Any other exit code is final.

use crate::action::{Action, Level, Reply, ScriptId};
use crate::machine::Sentinel;
use base::{HostPort, Millis};

/// The maximum number of queued and running scripts. When the queue is full, the oldest waiting script is dropped.
pub const QUEUE_MAX: usize = 256;
/// The maximum number of scripts that run concurrently.
pub const RUNNING_MAX: usize = 16;
/// The maximum number of attempts per call.
pub const RUNS_MAX: u32 = 10;
/// The exit code that requests a retry.
const CODE_RETRY: i32 = 1;

/// The exit status of a script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScriptEnd {
    /// The exit code, or 0 if a signal terminated the script.
    pub code: i32,
    /// The signal; 0 if there was none.
    pub signal: i32,
}

/// A call of a script.
#[derive(Debug)]
pub(crate) struct Job {
    /// The path of the script, then its arguments.
    argv: Vec<Vec<u8>>,
    runs: u32,
    phase: Phase,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    /// Waiting until this time.
    Waiting(Millis),
    Running {
        id: ScriptId,
        since: Millis,
        /// The process ID, or 0 until the driver reports it.
        process: u32,
        is_killed: bool,
    },
}

/// This sentinel's role in the failover that a script reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Caller {
    Leader,
    Observer,
}

impl Job {
    fn is_running(&self) -> bool {
        matches!(self.phase, Phase::Running { .. })
    }

    fn runs_as(&self, script: ScriptId) -> bool {
        matches!(self.phase, Phase::Running { id, .. } if id == script)
    }

    fn path(&self) -> String {
        let path = self.argv.first().map(|path| String::from_utf8_lossy(path).into_owned());
        path.unwrap_or_default()
    }
}

impl Sentinel {
    /// Calls the notification script of a group, if it has one.
    pub(crate) fn notify(&mut self, group: &str, event: &str, text: &str) {
        let script = self.groups.get(group).map(|group| &group.settings.notification_script);
        if let Some(script) = script.filter(|script| !script.is_empty()).cloned() {
            self.call_script(vec![script, event.into(), text.into()]);
        }
    }

    /// Calls the group's `client-reconfig-script`, if it has one and the address has changed.
    pub(crate) fn reconfigure_clients(
        &mut self,
        group: &str,
        caller: Caller,
        from: &HostPort,
        to: &HostPort,
    ) {
        let script = self.groups.get(group).map(|group| &group.settings.client_reconfig_script);
        let script = script.filter(|script| !script.is_empty() && from != to);
        let Some(script) = script.cloned() else { return };
        let caller = if caller == Caller::Leader { "leader" } else { "observer" };
        let from_port = from.port.to_string();
        let to_port = to.port.to_string();
        let argv = [group, caller, "start", &from.host, &from_port, &to.host, &to_port];
        let argv = argv.iter().map(|word| word.as_bytes().to_vec());
        self.call_script(std::iter::once(script).chain(argv).collect());
    }

    fn call_script(&mut self, argv: Vec<Vec<u8>>) {
        if self.scripts.len() >= QUEUE_MAX
            && let Some(oldest) = self.scripts.iter().position(|job| !job.is_running())
        {
            self.scripts.remove(oldest);
        }
        self.scripts.push_back(Job { argv, runs: 0, phase: Phase::Waiting(Millis(0)) });
    }

    /// Starts the scripts that are due and kills those that have timed out.
    pub(crate) fn supervise_scripts(&mut self, now: Millis) {
        let mut running = self.running_scripts();
        for at in 0..self.scripts.len() {
            let id = ScriptId(self.fresh_number());
            let Some(job) = self.scripts.get_mut(at) else { return };
            match &mut job.phase {
                Phase::Waiting(until) if now >= *until && running < RUNNING_MAX => {
                    running += 1;
                    job.runs += 1;
                    job.phase = Phase::Running { id, since: now, process: 0, is_killed: false };
                    self.actions.push_back(Action::RunScript(id, job.argv.clone()));
                }
                Phase::Running { id, since, process, is_killed }
                    if !*is_killed && now.since(*since) > self.periods.script_max_runtime =>
                {
                    *is_killed = true;
                    let id = *id;
                    let process = *process;
                    let text = format!("{} {process}", job.path());
                    self.actions.push_back(Action::KillScript(id));
                    self.emit(Level::Warning, "-script-timeout", text);
                }
                _ => {}
            }
        }
    }

    /// Records the process ID of a started script.
    pub fn handle_script_started(&mut self, script: ScriptId, started: u32) {
        let job = self.scripts.iter_mut().find(|job| job.runs_as(script));
        if let Some(Phase::Running { process, .. }) = job.map(|job| &mut job.phase) {
            *process = started;
            self.emit(Level::Debug, "+script-child", started.to_string());
        }
    }

    /// Handles a script that has exited or could not be started.
    pub fn handle_script_ended(&mut self, now: Millis, script: ScriptId, end: ScriptEnd) {
        let Some(at) = self.scripts.iter().position(|job| job.runs_as(script)) else { return };
        let Some(job) = self.scripts.get_mut(at) else { return };
        let ScriptEnd { code, signal } = end;
        let process = if let Phase::Running { process, .. } = job.phase { process } else { 0 };
        let path = job.path();
        let is_repeated = (signal != 0 || code == CODE_RETRY) && job.runs < RUNS_MAX;
        if is_repeated {
            let delay = self.periods.script_retry_delay.0;
            let delay = delay.saturating_mul(1 << job.runs.saturating_sub(1));
            job.phase = Phase::Waiting(now + Millis(delay));
        } else {
            self.scripts.remove(at);
        }
        self.emit(Level::Debug, "-script-child", format!("{process} {code} {signal}"));
        if !is_repeated && (signal != 0 || code != 0) {
            self.emit(Level::Warning, "-script-error", format!("{path} {signal} {code}"));
        }
    }

    pub(crate) fn running_scripts(&self) -> usize {
        self.scripts.iter().filter(|job| job.is_running()).count()
    }

    /// Returns the reply to `SENTINEL PENDING-SCRIPTS`.
    pub(crate) fn pending_scripts(&self, now: Millis) -> Reply {
        let row = |job: &Job| {
            let (state, process, time) = match job.phase {
                Phase::Waiting(until) => ("scheduled", 0, ("run-delay", until.since(now))),
                Phase::Running { since, process, .. } => {
                    ("running", process, ("run-time", now.since(since)))
                }
            };
            let argv = job.argv.iter().map(Reply::bulk).collect();
            Reply::Map(vec![
                (Reply::bulk("argv"), Reply::Array(argv)),
                (Reply::bulk("flags"), Reply::bulk(state)),
                (Reply::bulk("pid"), Reply::bulk(process.to_string())),
                (Reply::bulk(time.0), Reply::bulk(time.1.to_string())),
                (Reply::bulk("retry-num"), Reply::bulk(job.runs.to_string())),
            ])
        };
        Reply::Array(self.scripts.iter().map(row).collect())
    }
}
