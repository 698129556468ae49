//! Daemonization and the PID file.
//!
//! The server does not fork. It starts a detached copy of itself with a marker in the environment. The first process
//! relays the daemon's standard error until the daemon closes it, which it does once it listens, and then exits. The next
//! command of a script can therefore connect. As in Redis, the exit code is 0 even if the daemon fails.

use base::thread::{self, OnPanic};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc::channel;
use std::time::Duration;

/// The environment variable that marks the daemon process.
const MARK: &str = "REDOUBT_DAEMON";
/// How long the first process waits for the daemon to listen.
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns whether this process is the daemon, and if so makes it the leader of a new session.
pub(crate) fn is_daemon() -> bool {
    let marked = std::env::var_os(MARK).is_some();
    if marked {
        // This fails only if the process is already a session leader.
        let _ = rustix::process::setsid();
    }
    marked
}

/// Lets the process that started this daemon exit. Does nothing in the foreground.
pub(crate) fn release_starter() {
    if std::env::var_os(MARK).is_some() {
        // Otherwise that process exits after its timeout.
        let null = File::options().write(true).open("/dev/null");
        let _ = null.map(|null| rustix::stdio::dup2_stderr(&null));
    }
}

/// Starts the daemon, and waits for [`release_starter`]. `input` is its configuration, if that was read from standard input.
///
/// # Errors
/// Returns an error if the process cannot be started or `input` cannot be written to it.
pub(crate) fn spawn(input: Option<&str>) -> io::Result<()> {
    let mut arguments = std::env::args_os();
    let name = arguments.next().unwrap_or_else(|| "redoubt".into());
    let mut command = Command::new(std::env::current_exe()?);
    std::os::unix::process::CommandExt::arg0(&mut command, name);
    let mut daemon = command
        .args(arguments)
        .env(MARK, "1")
        .stdin(if input.is_some() { Stdio::piped() } else { Stdio::null() })
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()?;
    if let (Some(mut pipe), Some(input)) = (daemon.stdin.take(), input) {
        pipe.write_all(input.as_bytes())?;
    }
    let errors = daemon.stderr.take();
    let (relayed, ended) = channel();
    thread::spawn("relay", OnPanic::ExitThread, move || {
        relayed.send(errors.map(|mut errors| io::copy(&mut errors, &mut io::stderr())))
    })?;
    let _ = ended.recv_timeout(START_TIMEOUT);
    Ok(())
}

/// A PID file, which is removed when dropped.
#[derive(Debug)]
pub(crate) struct PidFile(PathBuf);

impl PidFile {
    /// Writes the process ID to `path`.
    ///
    /// # Errors
    /// Returns an error if the file cannot be written.
    pub(crate) fn create(path: &Path) -> io::Result<PidFile> {
        fs::write(path, format!("{}\n", std::process::id()))?;
        Ok(PidFile(path.to_owned()))
    }
}

impl Drop for PidFile {
    fn drop(&mut self) {
        // The file may already have been removed.
        let _ = fs::remove_file(&self.0);
    }
}
