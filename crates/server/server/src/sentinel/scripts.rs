//! Runs the user's notification and reconfiguration scripts as child processes.
//!
//! Each script is spawned from its own thread, because spawning can block on the disk. The event loop checks for exited
//! scripts on its timer. No shell is involved; the arguments are passed unchanged.

use super::Signal;
use ::sentinel::{ScriptEnd, ScriptId};
use base::thread::{self, OnPanic};
use rustix::fs::{Access, access};
use rustix::io::Errno;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, Sender, channel};

/// The exit status of the Redis child process if the script cannot be executed. The script is not retried.
const CANNOT_RUN: ScriptEnd = ScriptEnd { code: 2, signal: 0 };
/// The status that Redis reports if no child process can be created. The script is retried.
const NO_CHILD: ScriptEnd = ScriptEnd { code: 0, signal: 99 };

type Start = (ScriptId, io::Result<Child>);

/// The scripts that are starting or running.
#[derive(Debug)]
pub(super) struct Scripts {
    signal: Signal,
    starts: Receiver<Start>,
    start_to: Sender<Start>,
    running: BTreeMap<ScriptId, Child>,
    /// Scripts to kill as soon as they have started.
    doomed: BTreeSet<ScriptId>,
}

/// A script event to report to the state machine.
#[derive(Clone, Copy, Debug)]
pub(super) enum ScriptEvent {
    Started(ScriptId, u32),
    Ended(ScriptId, ScriptEnd),
}

impl Scripts {
    pub(super) fn new(signal: Signal) -> Scripts {
        let (start_to, starts) = channel();
        let running = BTreeMap::new();
        let doomed = BTreeSet::new();
        Scripts { signal, starts, start_to, running, doomed }
    }

    /// Starts a script. `arguments` contains its path and its arguments.
    pub(super) fn run(&mut self, id: ScriptId, arguments: Vec<Vec<u8>>) {
        let start_to = self.start_to.clone();
        let signal = self.signal.clone();
        let begin = move || {
            // If the driver has exited, the result is not needed.
            let _ = start_to.send((id, start(arguments)));
            signal.wake();
        };
        if let Err(error) = thread::spawn("sentinel-script", OnPanic::ExitProcess, begin) {
            let _ = self.start_to.send((id, Err(error)));
            self.signal.wake();
        }
    }

    pub(super) fn kill(&mut self, id: ScriptId) {
        match self.running.get_mut(&id) {
            // A script that has just exited needs no signal.
            Some(child) => drop(child.kill()),
            None => drop(self.doomed.insert(id)),
        }
    }

    /// Returns the events since the last call. Takes time linear in the number of running scripts.
    pub(super) fn events(&mut self) -> Vec<ScriptEvent> {
        let mut events = Vec::new();
        while let Ok((id, started)) = self.starts.try_recv() {
            match started {
                Ok(mut child) => {
                    events.push(ScriptEvent::Started(id, child.id()));
                    if self.doomed.remove(&id) {
                        drop(child.kill());
                    }
                    self.running.insert(id, child);
                }
                Err(error) => {
                    self.doomed.remove(&id);
                    tracing::warn!("Cannot run a Sentinel script: {}", base::reason(&error));
                    events.push(ScriptEvent::Ended(id, without_start(&error)));
                }
            }
        }
        self.running.retain(|&id, child| {
            let end = match child.try_wait() {
                Ok(None) => return true,
                Ok(Some(status)) => ScriptEnd {
                    code: status.code().unwrap_or(0),
                    signal: status.signal().unwrap_or(0),
                },
                Err(_) => NO_CHILD,
            };
            events.push(ScriptEvent::Ended(id, end));
            false
        });
        events
    }
}

/// Starts a thread that reaps the scripts that are still starting or running. The server may outlive its sentinel by a
/// long time, and they would otherwise remain as zombie processes.
impl Drop for Scripts {
    fn drop(&mut self) {
        let (start_to, starts) = channel();
        // Once the old sender is dropped, the old receiver disconnects after the last script has started.
        self.start_to = start_to;
        let started = std::mem::replace(&mut self.starts, starts);
        let running = std::mem::take(&mut self.running);
        let wait = move || {
            let started = started.into_iter().filter_map(|(_, child)| child.ok());
            for mut child in running.into_values().chain(started) {
                // The exit status is no longer needed.
                let _ = child.wait();
            }
        };
        if let Err(error) = thread::spawn("sentinel-script", OnPanic::ExitProcess, wait) {
            tracing::debug!("Cannot start a thread to reap running Sentinel scripts: {error}");
        }
    }
}

/// Returns the status to report for a script that could not be started. A temporary resource shortage causes a retry.
fn without_start(error: &io::Error) -> ScriptEnd {
    match Errno::from_io_error(error) {
        Some(Errno::AGAIN | Errno::NOMEM | Errno::MFILE | Errno::NFILE) => NO_CHILD,
        _ => CANNOT_RUN,
    }
}

/// Returns whether this process may execute `path`.
pub(super) fn can_run(path: &[u8]) -> bool {
    access(path, Access::EXEC_OK).is_ok()
}

fn start(arguments: Vec<Vec<u8>>) -> io::Result<Child> {
    let mut arguments = arguments.into_iter().map(OsString::from_vec);
    let script = arguments.next().ok_or(io::ErrorKind::NotFound)?;
    // A bare name refers to a file in the working directory, and is not searched in PATH.
    let path = std::path::Path::new(".").join(&script);
    Command::new(path).arg0(&script).args(arguments).stdin(Stdio::null()).spawn()
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::poll;
    use std::fs;
    use std::path::Path;

    #[test]
    fn a_script_that_outlives_the_sentinel_leaves_no_process_behind() {
        for is_known in [true, false] {
            let dir = tempfile::tempdir().unwrap();
            let [fifo, note] = ["fifo", "note"].map(|name| dir.path().join(name));
            // The script exits when the test has opened and closed the other end.
            let text = "mkfifo \"$0\" && echo $$ > \"$1\" && exec cat \"$0\"";
            let arguments = ["/bin/sh".as_ref(), "-c".as_ref(), text.as_ref(), &*fifo, &*note];
            let arguments =
                arguments.map(|word: &Path| word.as_os_str().as_encoded_bytes().to_vec());
            let mut scripts = Scripts::new(Signal::new().unwrap());
            scripts.run(ScriptId(1), arguments.into());
            if is_known {
                poll::until(|| !scripts.events().is_empty());
            }
            drop(scripts);
            let read = || fs::read_to_string(&note).unwrap_or_default();
            poll::until(|| read().ends_with('\n'));
            let process = Path::new("/proc").join(read().trim());
            assert!(process.exists());
            fs::write(&fifo, "").unwrap();
            poll::until(|| !process.exists());
        }
    }

    #[test]
    fn a_start_is_retried_after_a_resource_shortage() {
        for (error, expected) in [
            (Errno::AGAIN, NO_CHILD),
            (Errno::NOMEM, NO_CHILD),
            (Errno::MFILE, NO_CHILD),
            (Errno::NOENT, CANNOT_RUN),
            (Errno::ACCESS, CANNOT_RUN),
        ] {
            assert_eq!(without_start(&error.into()), expected, "{error}");
        }
        assert_eq!(without_start(&io::ErrorKind::NotFound.into()), CANNOT_RUN);
    }
}
