//! Starts, restarts and stops the processes of the nodes.

use super::files::{CONFIG, NodeFiles};
use super::group::Node;
use super::observe;
use super::process::Process;
use super::screen::Screen;
use base::Millis;
use rustix::process::Signal;
use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

/// The binary of this process, even if its path now refers to another file. An upgrade replaces the file while the
/// group is running, and all nodes must stay on one version until the group is rolled or restarted.
const PROGRAM: &str = "/proc/self/exe";
/// The file in a node's directory in which `--roll` writes the path of the node's next binary. The supervisor removes it
/// once it has opened that binary.
pub(super) const NEXT_BINARY: &str = "next-binary";
/// The initial restart delay, which doubles each time a node exits soon after its start. If the node was the primary,
/// the delay gives the other nodes time to elect a new one.
const BACKOFF_FIRST: Millis = Millis(2_000);
/// The maximum restart delay.
const BACKOFF_MAX: Millis = Millis(10_000);
/// The uptime after which a node's restart delay is reset.
const BACKOFF_RESET_UPTIME: Millis = Millis(30_000);
/// If a node is still running this long after SIGTERM, the supervisor pings it and sends the signal again.
const STOP_RETRY_INTERVAL: Millis = Millis(10_000);
/// A stopping node that has been unresponsive for this long is killed.
const KILL_TIMEOUT: Millis = Millis(60_000);

/// The process of a node and its restart state.
struct ManagedProcess {
    process: Option<Process>,
    /// The binary of the last `--roll`. It stays open for the same reason that [`PROGRAM`] is used.
    binary: Option<File>,
    started: Millis,
    backoff: Millis,
    restart_at: Option<Millis>,
}

/// The processes of all nodes.
pub(super) struct ProcessSet<'a> {
    nodes: &'a [Node],
    restarts: bool,
    members: Vec<ManagedProcess>,
}

impl<'a> ProcessSet<'a> {
    /// Creates the set without starting any process.
    pub(super) fn new(nodes: &'a [Node], restarts: bool) -> ProcessSet<'a> {
        ProcessSet { nodes, restarts, members: Vec::new() }
    }

    /// Starts every node that is not already running.
    ///
    /// # Errors
    /// Returns an error for the first node that cannot be started.
    pub(super) fn start(
        &mut self,
        left_behind: Vec<Option<Process>>,
        screen: &mut Screen,
    ) -> Result<(), String> {
        // The first start of a server creates this file. No sentinel can know a node of a group that has never run, or
        // that has no other node.
        let has_run = |node: &Node| node.directory.join("redoubt.id").exists();
        let is_new_group = self.nodes.len() == 1 || !self.nodes.iter().any(has_run);
        let options: &[&str] = if is_new_group { &["--new-group"] } else { &[] };
        for (index, process) in left_behind.into_iter().enumerate() {
            // An interrupted roll may have left the file; normally it does not exist.
            let _ = fs::remove_file(self.nodes[index].directory.join(NEXT_BINARY));
            let (process, how) = match process {
                Some(process) => (process, "is still running"),
                None => (self.spawn(index, options)?, "starts"),
            };
            let server = &self.nodes[index].server;
            let id = process.id();
            screen.log(&[format!("node-{index} {how} on {server} (process {id})")]);
            self.members.push(ManagedProcess {
                process: Some(process),
                binary: None,
                started: base::clock::monotonic(),
                backoff: BACKOFF_FIRST,
                restart_at: None,
            });
        }
        Ok(())
    }

    /// Returns the PID of each node, or 0 for a node that is not running.
    pub(super) fn ids(&self) -> Vec<u32> {
        let id = |member: &ManagedProcess| member.process.as_ref().map_or(0, Process::id);
        self.members.iter().map(id).collect()
    }

    fn spawn(&self, index: usize, options: &[&str]) -> Result<Process, String> {
        let cannot = |error: io::Error| format!("cannot start node-{index}: {error}");
        let directory = &self.nodes[index].directory;
        if !directory.exists() {
            return Err(format!(
                "cannot start node-{index}: {} does not exist. Restart `redoubt up` to create the node again",
                directory.display()
            ));
        }
        let log = OpenOptions::new()
            .create(true)
            .append(true)
            .open(directory.join("redoubt.log"))
            .map_err(cannot)?;
        let name = std::env::args_os().next().unwrap_or_else(|| "redoubt".into());
        // An empty root file system has neither /proc nor /dev/null.
        let binary = self.members.get(index).and_then(|member| member.binary.as_ref());
        let rolled = binary.map(|file| format!("/proc/self/fd/{}", file.as_raw_fd()));
        let program = match Path::new(rolled.as_deref().unwrap_or(PROGRAM)) {
            program if program.exists() => program.to_path_buf(),
            _ => std::path::absolute(&name).map_err(cannot)?,
        };
        let (input, _) = io::pipe().map_err(cannot)?;
        let output = log.try_clone().map_err(cannot)?;
        Command::new(program)
            .arg0(name)
            .args(["server", CONFIG])
            .args(options)
            .current_dir(directory)
            .env_remove("NOTIFY_SOCKET")
            .stdin(input)
            .stdout(output)
            .stderr(log)
            // Use a separate process group, so that Ctrl-C reaches only the supervisor.
            .process_group(0)
            .spawn()
            .map(Process::Child)
            .map_err(cannot)
    }

    /// Reaps the nodes that have exited, and restarts those whose delay has elapsed. Returns the indexes of the reaped
    /// nodes.
    pub(super) fn reap(&mut self, now: Millis, screen: &mut Screen) -> Vec<usize> {
        let mut exited = Vec::new();
        for index in 0..self.members.len() {
            let node = &mut self.members[index];
            if let Some(end) = node.process.as_mut().and_then(Process::exit_status) {
                node.process = None;
                // The wait gives sentinels time to elect a primary; a cluster's roll has already switched over.
                let is_rolled = self.nodes[index].sentinel.is_none()
                    && self.nodes[index].directory.join(NEXT_BINARY).exists();
                let exited_early = now.since(node.started) < BACKOFF_RESET_UPTIME;
                let wait = if exited_early { node.backoff } else { BACKOFF_FIRST };
                node.backoff = Millis(wait.0 * 2).min(BACKOFF_MAX);
                let wait = if is_rolled && !end.is_failure { Millis(0) } else { wait };
                let next = if self.restarts {
                    node.restart_at = Some(now + wait);
                    format!("restarting it in {} ms", wait.0)
                } else {
                    "not restarting it".to_owned()
                };
                let directory = &self.nodes[index].directory;
                let log_line = end.is_failure.then(|| last_log_line(directory)).flatten();
                let log_line = log_line.map(|log_line| format!("; last log line: {log_line}"));
                let log_line = log_line.unwrap_or_default();
                let line = format!("node-{index} exited ({}); {next}{log_line}", end.how);
                exited.push(index);
                screen.log(&[line]);
            }
            if self.members[index].restart_at.is_some_and(|at| at <= now) {
                self.restart(index, now, screen);
            }
        }
        exited
    }

    /// Restarts a node. A failure is retried later, because the other nodes are still running.
    fn restart(&mut self, index: usize, now: Millis, screen: &mut Screen) {
        if let Err(error) = self.open_next_binary(index) {
            let reason = base::reason(&error);
            screen.log(&[format!("cannot open the new binary of node-{index}: {reason}")]);
        }
        let spawned = self.spawn(index, &[]);
        let node = &mut self.members[index];
        match spawned {
            Ok(process) => {
                node.process = Some(process);
                node.started = now;
                node.restart_at = None;
            }
            Err(text) => {
                let wait = node.backoff;
                node.backoff = Millis(wait.0 * 2).min(BACKOFF_MAX);
                node.restart_at = Some(now + wait);
                screen.log(&[format!("{text}; retrying in {} ms", wait.0)]);
            }
        }
    }

    /// Switches a node to the binary that `--roll` has specified, if any.
    fn open_next_binary(&mut self, index: usize) -> io::Result<()> {
        let request = self.nodes[index].directory.join(NEXT_BINARY);
        if request.exists() {
            self.members[index].binary = Some(File::open(OsString::from_vec(fs::read(&request)?))?);
            fs::remove_file(request)?;
        }
        Ok(())
    }

    /// Stops all nodes, with node `last` after the others.
    pub(super) fn stop_all(&mut self, last: Option<usize>, screen: &mut Screen) {
        screen.log(&["stopping".to_owned()]);
        let others: Vec<usize> =
            (0..self.nodes.len()).filter(|&index| Some(index) != last).collect();
        self.stop(&others, screen);
        self.stop(last.as_slice(), screen);
        for node in self.nodes {
            if let Err(error) = NodeFiles::remove_absolute_paths(&node.directory) {
                screen.log(&[error]);
            }
        }
        screen.log(&["stopped".to_owned()]);
    }

    /// Stops `nodes`. Waits for each node as long as it responds, because killing it would lose its unsaved data.
    fn stop(&mut self, nodes: &[usize], screen: &mut Screen) {
        for &index in nodes {
            if let Some(process) = self.members.get(index).and_then(|node| node.process.as_ref()) {
                process.signal(Signal::TERM);
            }
        }
        for &index in nodes {
            let node = self.members.get_mut(index);
            let Some(mut process) = node.and_then(|node| node.process.take()) else { continue };
            let mut last_response = base::clock::monotonic();
            let mut is_reported = false;
            while process.exit_status().is_none() {
                let now = base::clock::monotonic();
                let elapsed = now.since(last_response);
                if elapsed > KILL_TIMEOUT {
                    last_response = now;
                    process.signal(Signal::KILL);
                    screen.log(&[format!("node-{index} is not responding; killing it")]);
                } else if elapsed > STOP_RETRY_INTERVAL
                    && observe::is_responsive(self.nodes[index].server_endpoint())
                {
                    last_response = now;
                    // A node whose final save failed keeps running until it is signaled again.
                    process.signal(Signal::TERM);
                    if !std::mem::replace(&mut is_reported, true) {
                        screen.log(&[format!(
                            "node-{index} is still saving its data, or the save failed; see its redoubt.log"
                        )]);
                    }
                }
                thread::sleep(Duration::from_millis(10));
            }
        }
    }
}

/// Returns the last line of a node's log, truncated to 200 bytes.
fn last_log_line(directory: &std::path::Path) -> Option<String> {
    const BYTES_MAX: usize = 200;
    /// Only the end of the log is read, because it may be large.
    const END_BYTES: u64 = 4096;
    let mut log = File::open(directory.join("redoubt.log")).ok()?;
    let len = log.metadata().ok()?.len();
    log.seek(SeekFrom::Start(len.saturating_sub(END_BYTES))).ok()?;
    let mut end = Vec::new();
    log.take(END_BYTES).read_to_end(&mut end).ok()?;
    let line = end.trim_ascii_end().rsplit(|byte| *byte == b'\n').next()?;
    let log_line = String::from_utf8_lossy(line.get(..BYTES_MAX).unwrap_or(line));
    let log_line: String = log_line.chars().filter(|character| !character.is_control()).collect();
    (!log_line.is_empty()).then_some(log_line)
}
