//! Finds the local process that serves an address.
//!
//! The PID that a server reports refers to an unrelated process if the server runs in a container or on another host.
//! The drill therefore opens a connection and accepts the process only if it holds the other end.

use base::HostPort;
use rustix::process::{Pid, Signal, kill_process};
use std::fs;
use std::net::TcpStream;
use std::thread;
use std::time::Duration;

/// The number of checks for whether the server has accepted the connection, and their interval.
const POLLS_MAX: usize = 50;
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The columns of `/proc/PID/net/tcp`.
const LOCAL: usize = 1;
const REMOTE: usize = 2;
const INODE: usize = 9;

/// A verified server process.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Process(Pid);

impl Process {
    /// Returns the process with PID `id` if it serves `at`.
    pub(crate) fn serving(at: &HostPort, id: &str) -> Result<Process, String> {
        let elsewhere =
            || format!("cannot kill or pause {at}: its process does not run on this host");
        let pid = id.parse().ok().and_then(Pid::from_raw).ok_or_else(elsewhere)?;
        let stream = TcpStream::connect((at.host.as_str(), at.port));
        let stream = stream.map_err(|error| format!("{at}: {error}"))?;
        let client_port = stream.local_addr().map_err(|error| format!("{at}: {error}"))?.port();
        for _ in 0..POLLS_MAX {
            if holds(id, at.port, client_port) {
                return Ok(Process(pid));
            }
            thread::sleep(POLL_INTERVAL);
        }
        Err(elsewhere())
    }

    pub(crate) fn signal(self, signal: Signal) -> Result<(), String> {
        kill_process(self.0, signal).map_err(|error| format!("cannot signal the server: {error}"))
    }
}

/// Returns whether process `id` holds a socket with these ports.
fn holds(id: &str, local: u16, remote: u16) -> bool {
    let files = ["tcp", "tcp6"].map(|name| fs::read_to_string(format!("/proc/{id}/net/{name}")));
    let inodes: Vec<String> =
        files.iter().flatten().flat_map(|text| inodes(text, local, remote)).collect();
    let open = fs::read_dir(format!("/proc/{id}/fd")).into_iter().flatten().flatten();
    let mut links = open.filter_map(|entry| fs::read_link(entry.path()).ok());
    links.any(|link| inodes.iter().any(|inode| link.as_os_str() == inode.as_str()))
}

/// Returns the sockets with these ports in a kernel socket table, named as in `/proc/PID/fd`.
fn inodes(table: &str, local: u16, remote: u16) -> impl Iterator<Item = String> {
    let port = |column: Option<&&str>| u16::from_str_radix(column?.rsplit_once(':')?.1, 16).ok();
    table.lines().filter_map(move |line| {
        let columns: Vec<&str> = line.split_whitespace().collect();
        let fits =
            port(columns.get(LOCAL)) == Some(local) && port(columns.get(REMOTE)) == Some(remote);
        fits.then(|| columns.get(INODE).map(|inode| format!("socket:[{inode}]")))?
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    #[test]
    fn only_the_serving_process_is_accepted() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let at = HostPort::new("127.0.0.1", listener.local_addr().unwrap().port());
        let accepting = thread::spawn(move || [listener.accept(), listener.accept()]);
        let own = std::process::id().to_string();
        assert!(Process::serving(&at, &own).is_ok());
        let mut other = std::process::Command::new("sleep").arg("60").spawn().unwrap();
        let message = Process::serving(&at, &other.id().to_string()).unwrap_err();
        assert!(message.contains("does not run on this host"), "{message}");
        other.kill().unwrap();
        other.wait().unwrap();
        drop(accepting.join());
    }
}
