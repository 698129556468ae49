//! The process of a node: either a child of the supervisor, or an orphan that a killed `up` has left running.
//!
//! An orphan is adopted only if the process in the PID file runs in the node's directory, and the server on the node's
//! port is that process and has the node ID stored in the directory. The process is held by a descriptor (`pidfd_open`)
//! from the first check on, so another process that reuses its PID is never mistaken for it or signaled.

use super::observe::{self, Endpoint};
use base::Millis;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, PidfdFlags, Signal, kill_process, pidfd_open, pidfd_send_signal};
use std::fs;
use std::io::ErrorKind;
use std::os::fd::OwnedFd;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Child, ExitStatus};
use std::thread;
use std::time::Duration;

/// How long an orphan may take to reply, because it may still be starting.
const ADOPT_TIMEOUT: Millis = Millis(10_000);
/// The interval between queries to an orphan.
const POLL_INTERVAL_MS: u64 = 50;

/// A process that is running, or whose exit has not been observed yet.
#[derive(Debug)]
pub(super) enum Process {
    Child(Child),
    Orphan { id: Pid, handle: OwnedFd },
}

impl Process {
    /// Returns the process that runs in `directory` and serves at `server`, if there is one.
    ///
    /// # Errors
    /// Returns an error if a process runs in the directory but does not respond, because it can be neither adopted nor
    /// ignored.
    pub(super) fn left_behind(
        directory: &Path,
        server: Endpoint<'_>,
    ) -> Result<Option<Process>, String> {
        let pid_file = fs::read_to_string(directory.join("redoubt.pid")).unwrap_or_default();
        let Some(id) = pid_file.trim().parse().ok().and_then(Pid::from_raw) else {
            return Ok(None);
        };
        let Ok(handle) = pidfd_open(id, PidfdFlags::empty()) else { return Ok(None) };
        let is_node = match fs::read_link(format!("/proc/{id}/cwd")) {
            Ok(cwd) => cwd == directory,
            // An exiting process loses its directory before its last thread closes the ports, so it is awaited below.
            Err(error) if Path::new(&format!("/proc/{id}")).exists() => {
                error.kind() == ErrorKind::NotFound
            }
            // Either /proc hides the processes of other users, or there is no /proc.
            Err(_) => !Path::new("/proc/self").exists(),
        };
        if !is_node {
            return Ok(None);
        }
        let mut process = Process::Orphan { id, handle };
        let identity = fs::read_to_string(directory.join("redoubt.id")).unwrap_or_default();
        let since = base::clock::monotonic();
        while process.exit_status().is_none() {
            let about = observe::server_identity(server);
            if about.is_some_and(|(serving, node)| {
                serving == id.to_string()
                    && identity.lines().any(|line| line == format!("node {node}"))
            }) {
                return Ok(Some(process));
            }
            if base::clock::monotonic().since(since) > ADOPT_TIMEOUT {
                return Err(format!(
                    "process {id} is running in {} but does not respond on {}; stop it first: kill {id}",
                    directory.display(),
                    server.address
                ));
            }
            // There is no event to wait for, so poll.
            thread::sleep(Duration::from_millis(POLL_INTERVAL_MS));
        }
        Ok(None)
    }

    /// Returns the PID.
    pub(super) fn id(&self) -> u32 {
        match self {
            Process::Child(child) => child.id(),
            Process::Orphan { id, .. } => id.as_raw_nonzero().get().unsigned_abs(),
        }
    }

    /// Returns the exit status if the process has exited.
    pub(super) fn exit_status(&mut self) -> Option<ProcessExit> {
        match self {
            Process::Child(child) => child.try_wait().ok().flatten().map(ProcessExit::new),
            Process::Orphan { handle, .. } => {
                let mut end = [PollFd::new(handle, PollFlags::IN)];
                let found = poll(&mut end, Some(&Timespec { tv_sec: 0, tv_nsec: 0 }));
                // Only the parent can obtain the exit status.
                found
                    .is_ok_and(|found| found > 0)
                    .then(|| ProcessExit { how: "cause unknown".to_owned(), is_failure: false })
            }
        }
    }

    /// Sends `signal` to the process. Errors are ignored, because it may already have exited.
    pub(super) fn signal(&self, signal: Signal) {
        let _ = match self {
            Process::Child(child) => kill_process(Pid::from_child(child), signal),
            Process::Orphan { handle, .. } => pidfd_send_signal(handle, signal),
        };
    }
}

/// The exit status of a process.
#[derive(Debug)]
pub(super) struct ProcessExit {
    /// A description of the status for the log.
    pub(super) how: String,
    /// Whether the process exited with a non-zero code.
    pub(super) is_failure: bool,
}

impl ProcessExit {
    fn new(status: ExitStatus) -> ProcessExit {
        let how = match (status.code(), status.signal()) {
            (Some(code), _) => format!("exit code {code}"),
            (None, Some(signal)) => format!("signal {signal}"),
            (None, None) => "unknown".to_owned(),
        };
        ProcessExit { how, is_failure: status.code().is_some_and(|code| code != 0) }
    }
}
