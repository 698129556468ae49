//! The processes of a group that `redoubt up` runs.

use super::{NODES, Options};
use crate::failure::{During, Failure, Outcome};
use crate::process::Process;
use crate::program::Program;
use std::fs;
use std::path::{Path, PathBuf};

/// Reads the process ID from `redoubt.pid` of the node that is configured with `port`.
///
/// # Errors
/// Returns an error if no node has that port, or its PID file cannot be read.
pub fn pid_of(directory: &Path, port: u16) -> Outcome<i32> {
    let text = fs::read_to_string(directory_of(directory, port)?.join("redoubt.pid"))?;
    text.trim().parse().during(|| "redoubt.pid".to_owned())
}

/// Returns the directory of the node that is configured with `port`.
fn directory_of(group: &Path, port: u16) -> Outcome<PathBuf> {
    let lines = [format!("port {port}"), format!("tls-port {port}")];
    for entry in fs::read_dir(group)? {
        let node = entry?.path();
        let settings = fs::read_to_string(node.join("redoubt.conf")).unwrap_or_default();
        if settings.lines().any(|found| lines.iter().any(|line| found.trim() == line)) {
            return Ok(node);
        }
    }
    Err(Failure::new(format!("no node in {} has port {port}", group.display())))
}

/// Starts `redoubt up`.
pub(super) fn start(
    program: &Program,
    directory: &Path,
    port: u16,
    sentinel_port: u16,
    options: &Options,
) -> Outcome<Process> {
    let mut command = program.command();
    command.arg("up").arg("--dir").arg(directory);
    command.args(["--port", &port.to_string(), "--sentinel-port", &sentinel_port.to_string()]);
    command.args(["--nodes", &NODES.to_string()]);
    command.args(["--down-after", &options.down_after_ms.to_string()]);
    command.args(["--failover-timeout", &options.failover_timeout_ms.to_string()]);
    if !options.restart {
        command.arg("--no-restart");
    }
    if options.is_lossless {
        command.arg("--lossless");
    }
    let log = directory.with_extension("log");
    Ok(Process::start(command, &log)?.with_graceful_stop())
}

/// Starts the node that is configured with `port`, in place of a supervisor that does not restart nodes.
pub(super) fn start_node(program: &Program, group: &Path, port: u16) -> Outcome<Process> {
    let mut command = program.command();
    let directory = directory_of(group, port)?;
    command.args(["server", "redoubt.conf"]).current_dir(&directory);
    Process::start(command, &directory.join("redoubt.log"))
}
