//! The user's scripts as processes.
//!
//! Each is started by a thread of its own, because that may take as long as the disk that the script is
//! on; the loop looks at its timer whether one has ended. No shell is involved: the words are given to the
//! program as they are.

use super::Signal;
use ::sentinel::{ScriptEnd, ScriptId};
use rustix::fs::{Access, access};
use rustix::io::Errno;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;

/// What stock's child exits with if the script cannot be run: it is not tried again.
const CANNOT_RUN: ScriptEnd = ScriptEnd { code: 2, signal: 0 };
/// What stock reports if there is no child: it is tried again.
const NO_CHILD: ScriptEnd = ScriptEnd { code: 0, signal: 99 };

type Start = (ScriptId, io::Result<Child>);

/// The scripts that are being started or run.
#[derive(Debug)]
pub(super) struct Scripts {
    signal: Signal,
    starts: Receiver<Start>,
    start_to: Sender<Start>,
    running: BTreeMap<ScriptId, Child>,
    /// To be killed as soon as they have started.
    doomed: BTreeSet<ScriptId>,
}

/// Something to tell the machine.
#[derive(Clone, Copy, Debug)]
pub(super) enum News {
    Started(ScriptId, u32),
    Ended(ScriptId, ScriptEnd),
}

impl Scripts {
    pub(super) fn new(signal: Signal) -> Scripts {
        let (start_to, starts) = channel();
        let (running, doomed) = (BTreeMap::new(), BTreeSet::new());
        Scripts { signal, starts, start_to, running, doomed }
    }

    /// Starts a script; `words` are its path and its arguments.
    pub(super) fn run(&mut self, id: ScriptId, words: Vec<Vec<u8>>) {
        let (start_to, signal) = (self.start_to.clone(), self.signal.clone());
        let begin = move || {
            // The driver is gone only when nobody wants to know.
            let _ = start_to.send((id, start(words)));
            signal.wake();
        };
        if let Err(error) = thread::Builder::new().name("sentinel-script".to_owned()).spawn(begin) {
            let _ = self.start_to.send((id, Err(error)));
            self.signal.wake();
        }
    }

    pub(super) fn kill(&mut self, id: ScriptId) {
        match self.running.get_mut(&id) {
            // One that has ended just now needs no signal.
            Some(child) => drop(child.kill()),
            None => drop(self.doomed.insert(id)),
        }
    }

    /// What has happened since the last call. O(scripts that run).
    pub(super) fn news(&mut self) -> Vec<News> {
        let mut news = Vec::new();
        while let Ok((id, started)) = self.starts.try_recv() {
            match started {
                Ok(mut child) => {
                    news.push(News::Started(id, child.id()));
                    if self.doomed.remove(&id) {
                        drop(child.kill());
                    }
                    self.running.insert(id, child);
                }
                Err(error) => {
                    self.doomed.remove(&id);
                    tracing::warn!("A script cannot be run: {}", base::reason(&error));
                    news.push(News::Ended(id, without_start(&error)));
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
            news.push(News::Ended(id, end));
            false
        });
        news
    }
}

/// The server may go on for long without its sentinel: a thread waits for scripts that still run, or are being
/// started, so that none of them stays in the list of processes for good.
impl Drop for Scripts {
    fn drop(&mut self) {
        let (start_to, starts) = channel();
        // With the old sender gone, the old receiver ends when the last start is through.
        self.start_to = start_to;
        let started = std::mem::replace(&mut self.starts, starts);
        let running = std::mem::take(&mut self.running);
        let wait = move || {
            let started = started.into_iter().filter_map(|(_, child)| child.ok());
            for mut child in running.into_values().chain(started) {
                // There is nobody to tell how it ended.
                let _ = child.wait();
            }
        };
        if let Err(error) = thread::Builder::new().name("sentinel-script".to_owned()).spawn(wait) {
            tracing::debug!("Nobody waits for scripts that still run: {error}");
        }
    }
}

/// What to report of a script that could not be started: a lack that may pass is no fault of the script.
fn without_start(error: &io::Error) -> ScriptEnd {
    match Errno::from_io_error(error) {
        Some(Errno::AGAIN | Errno::NOMEM | Errno::MFILE | Errno::NFILE) => NO_CHILD,
        _ => CANNOT_RUN,
    }
}

/// Whether there is something at `path` that this process may run.
pub(super) fn can_run(path: &[u8]) -> bool {
    access(path, Access::EXEC_OK).is_ok()
}

fn start(words: Vec<Vec<u8>>) -> io::Result<Child> {
    let mut words = words.into_iter().map(OsString::from_vec);
    let script = words.next().ok_or(io::ErrorKind::NotFound)?;
    // A name alone is a file in the working directory, not a program on the PATH.
    let path = std::path::Path::new(".").join(&script);
    Command::new(path).arg0(&script).args(words).stdin(Stdio::null()).spawn()
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{Millis, clock};
    use std::fs;
    use std::path::Path;

    const WITHIN: Millis = Millis(10_000);

    fn wait_until(what: &str, mut done: impl FnMut() -> bool) {
        let began = clock::monotonic();
        while !done() {
            assert!(clock::monotonic().since(began) < WITHIN, "{what}");
            thread::yield_now();
        }
    }

    #[test]
    fn a_script_that_outlives_the_sentinel_leaves_no_process_behind() {
        for is_known in [true, false] {
            let dir = tempfile::tempdir().unwrap();
            let [fifo, note] = ["fifo", "note"].map(|name| dir.path().join(name));
            // It ends when the test has opened and closed the other end.
            let text = "mkfifo \"$0\" && echo $$ > \"$1\" && exec cat \"$0\"";
            let words = ["/bin/sh".as_ref(), "-c".as_ref(), text.as_ref(), &*fifo, &*note];
            let words = words.map(|word: &Path| word.as_os_str().as_encoded_bytes().to_vec());
            let mut scripts = Scripts::new(Signal::new().unwrap());
            scripts.run(ScriptId(1), words.into());
            if is_known {
                wait_until("it starts", || !scripts.news().is_empty());
            }
            drop(scripts);
            let read = || fs::read_to_string(&note).unwrap_or_default();
            wait_until("it runs", || read().ends_with('\n'));
            let process = Path::new("/proc").join(read().trim());
            assert!(process.exists());
            fs::write(&fifo, "").unwrap();
            wait_until("it is gone", || !process.exists());
        }
    }

    #[test]
    fn a_start_that_lacked_something_is_tried_again() {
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
