//! Child processes that are killed when the task exits.
//!
//! Each child has its own process group. The registered groups are killed on return, panic, Ctrl-C and SIGTERM. Only
//! SIGKILL of the task itself leaves them running. A child of [`Process::attached`] is the exception: it stays in the
//! group of its parent.

use crate::failure::Outcome;
use crate::{run, wait};
use base::lock::{Mutex, Rank};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, ExitStatus, Stdio};
use std::{process, thread};

/// The timeout for children to exit when the task receives a signal.
const INTERRUPT_MS: u64 = 5_000;
/// The timeout for all threads of a process to stop after SIGSTOP.
const STOP_MS: u64 = 60_000;
/// The timeout for a process to exit after SIGTERM.
const END_MS: u64 = 15_000;

static GROUPS: Mutex<BTreeSet<i32>> = Mutex::new(Rank::Leaf, BTreeSet::new());

/// Installs a handler that kills all children on SIGINT, SIGTERM and SIGHUP.
///
/// # Errors
/// Returns an error if the handler cannot be installed.
pub fn guard() -> Outcome {
    let mut signals = Signals::new([SIGINT, SIGTERM, SIGHUP])?;
    thread::spawn(move || {
        if let Some(signal) = signals.forever().next() {
            // SIGTERM comes first, because `redoubt up` has to stop its own children.
            for last in [Signal::TERM, Signal::KILL] {
                GROUPS.lock().iter().for_each(|&group| signal_group(group, last));
                let alive = || GROUPS.lock().iter().any(|&group| is_alive(group));
                let _ = wait::until("child processes to exit", INTERRUPT_MS, || {
                    (!alive()).then_some(())
                });
            }
            process::exit(128 + signal);
        }
    });
    Ok(())
}

/// A running child process.
pub struct Process {
    child: Child,
    id: i32,
    /// Whether the child leads a process group, which then has the same ID.
    has_own_group: bool,
    stops_gracefully: bool,
}

impl Process {
    /// Starts `command` with its output appended to the file `log`.
    ///
    /// # Errors
    /// Returns an error if the process cannot be started.
    pub fn start(command: Command, log: &Path) -> Outcome<Process> {
        Process::spawn(logged(command, log)?)
    }

    /// Starts `command` with pipes for standard input and output. Standard error goes to `log`.
    ///
    /// # Errors
    /// Returns an error if the process cannot be started.
    pub fn piped(mut command: Command, log: &Path) -> Outcome<Process> {
        let errors = File::options().create(true).append(true).open(log)?;
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(errors);
        Process::spawn(command)
    }

    /// Starts `command` without changing its standard streams.
    ///
    /// # Errors
    /// Returns an error if the process cannot be started.
    pub fn spawn(mut command: Command) -> Outcome<Process> {
        command.process_group(0);
        let mut process = Process::spawn_attached(command)?;
        process.has_own_group = true;
        GROUPS.lock().insert(process.id);
        Ok(process)
    }

    /// Like [`Process::start`], in the caller's process group. A test binary has no [`guard`], so its children exit
    /// after an interrupt only if they receive the signal too.
    ///
    /// # Errors
    /// Returns an error if the process cannot be started.
    pub fn attached(command: Command, log: &Path) -> Outcome<Process> {
        Process::spawn_attached(logged(command, log)?)
    }

    fn spawn_attached(mut command: Command) -> Outcome<Process> {
        let child = command.spawn().map_err(|error| run::not_started(&command, &error))?;
        let id = i32::try_from(child.id()).unwrap_or(i32::MAX);
        Ok(Process { child, id, has_own_group: false, stops_gracefully: false })
    }

    /// Makes `drop` send SIGTERM before SIGKILL, for a process that has to stop its own children.
    pub fn with_graceful_stop(mut self) -> Process {
        self.stops_gracefully = true;
        self
    }

    /// Returns the process ID.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Takes the pipe to standard input. Dropping the pipe signals end of file.
    pub fn input(&mut self) -> Option<ChildStdin> {
        self.child.stdin.take()
    }

    /// Takes the pipe from standard output.
    pub fn output(&mut self) -> Option<ChildStdout> {
        self.child.stdout.take()
    }

    /// Returns the exit status if the process has exited.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().ok().flatten()
    }

    /// Waits until the process exits.
    ///
    /// # Errors
    /// Returns an error if the process does not exit within `limit_ms`.
    pub fn wait(&mut self, limit_ms: u64) -> Outcome<ExitStatus> {
        wait::until("a process to exit", limit_ms, || self.ended())
    }

    /// Sends `signal` if the process is still running.
    pub fn signal(&mut self, signal: Signal) {
        if self.ended().is_none() {
            signal_process(self.id, signal);
        }
    }

    /// Sends SIGTERM and waits until the process exits.
    ///
    /// # Errors
    /// Returns an error if the process does not exit in time.
    pub fn terminate(&mut self) -> Outcome<ExitStatus> {
        self.signal(Signal::TERM);
        self.wait(END_MS)
    }

    /// Sends SIGKILL and waits until the process exits.
    pub fn kill(&mut self) {
        self.signal(Signal::KILL);
        let _ = self.child.wait();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if self.stops_gracefully {
            let _ = self.terminate();
        }
        if self.has_own_group {
            signal_group(self.id, Signal::KILL);
        }
        let _ = self.child.kill();
        let _ = self.child.wait();
        GROUPS.lock().remove(&self.id);
    }
}

/// Sends `signal` to the process `id`, and returns whether it exists. After SIGSTOP, waits until all its threads have
/// stopped.
pub fn signal_process(id: i32, signal: Signal) -> bool {
    let is_sent = Pid::from_raw(id).is_some_and(|pid| kill_process(pid, signal).is_ok());
    if is_sent && signal == Signal::STOP {
        // On a busy host, threads keep running briefly and would reply to requests that should stay queued.
        let _ = wait::closely("a process to stop", STOP_MS, || is_stopped(id).then_some(()));
    }
    is_sent
}

/// Returns `command` without input, and with its output appended to the file `log`.
fn logged(mut command: Command, log: &Path) -> Outcome<Command> {
    let output = File::options().create(true).append(true).open(log)?;
    command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output);
    Ok(command)
}

fn is_stopped(id: i32) -> bool {
    let mut threads = fs::read_dir(format!("/proc/{id}/task")).into_iter().flatten().flatten();
    threads.all(|thread| state(&thread.path()).is_none_or(|state| "TZ".contains(state)))
}

/// Returns the state character of a process or thread, given its directory in `/proc`.
fn state(directory: &Path) -> Option<char> {
    let stat = fs::read_to_string(directory.join("stat")).ok()?;
    stat.rsplit(')').next()?.trim_start().chars().next()
}

/// Returns whether the process `id` exists and is not a zombie.
pub fn is_alive(id: i32) -> bool {
    state(Path::new(&format!("/proc/{id}"))).is_some_and(|state| state != 'Z')
}

fn signal_group(group: i32, signal: Signal) {
    if let Some(pid) = Pid::from_raw(group) {
        let _ = kill_process_group(pid, signal);
    }
}
