//! Daemonization and the PID file.
//!
//! The server does not fork. It starts a detached copy of itself with a marker in the environment, and the first
//! process exits. Any output for the terminal has been written by then.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The environment variable that marks the daemon process.
const MARK: &str = "REDOUBT_DAEMON";

/// Returns whether this process is the daemon, and if so makes it the leader of a new session.
pub(crate) fn is_daemon() -> bool {
    let marked = std::env::var_os(MARK).is_some();
    if marked {
        // This fails only if the process is already a session leader.
        let _ = rustix::process::setsid();
    }
    marked
}

/// Starts the daemon. `input` is its configuration, if that was read from standard input.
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
        .stderr(Stdio::null())
        .spawn()?;
    match (daemon.stdin.take(), input) {
        (Some(mut pipe), Some(input)) => pipe.write_all(input.as_bytes()),
        _ => Ok(()),
    }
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
