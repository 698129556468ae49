//! The nodes' processes: started, started again when they die, and stopped.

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

/// The program that this process runs, whatever lies under its name by now: an upgrade replaces that
/// while the group runs, and its nodes stay of one version until the group is rolled or started again.
const PROGRAM: &str = "/proc/self/exe";
/// The file in a node's directory in which `--roll` writes the path of the node's next binary. The supervisor removes it
/// once it has opened that binary.
pub(super) const NEXT_BINARY: &str = "next-binary";
/// The first wait before a restart; doubled each time a node dies young. In that time the others elect a
/// new primary, if it was that.
const BACKOFF_FIRST: Millis = Millis(2_000);
/// The longest wait before a restart.
const BACKOFF_MAX: Millis = Millis(10_000);
/// A node that has lived so long starts with the first wait again.
const LIVED: Millis = Millis(30_000);
/// A node that still runs so long after it was told to stop is asked whether it lives, and told again.
const STOP_USUAL: Millis = Millis(10_000);
/// One that has been silent for so long is killed.
const SILENT_MAX: Millis = Millis(60_000);

/// The process of a node, and when it is started again.
struct Member {
    process: Option<Process>,
    /// The binary of the last `--roll`. It stays open for the same reason that [`PROGRAM`] is used.
    binary: Option<File>,
    started: Millis,
    backoff: Millis,
    restart_at: Option<Millis>,
}

/// The processes of all nodes.
pub(super) struct Crew<'a> {
    nodes: &'a [Node],
    restarts: bool,
    members: Vec<Member>,
}

impl<'a> Crew<'a> {
    /// Nobody runs yet.
    pub(super) fn new(nodes: &'a [Node], restarts: bool) -> Crew<'a> {
        Crew { nodes, restarts, members: Vec::new() }
    }

    /// Starts every node that does not run already.
    ///
    /// # Errors
    /// One line about the first that cannot be started.
    pub(super) fn start(
        &mut self,
        left_behind: Vec<Option<Process>>,
        screen: &mut Screen,
    ) -> Result<(), String> {
        for (index, process) in left_behind.into_iter().enumerate() {
            // An interrupted roll may have left the file; normally it does not exist.
            let _ = fs::remove_file(self.nodes[index].folder.join(NEXT_BINARY));
            let (process, how) = match process {
                Some(process) => (process, "still runs"),
                None => (self.spawn(index)?, "starts"),
            };
            let (server, id) = (&self.nodes[index].server, process.id());
            screen.tell(&[format!("node-{index} {how} on {server} (process {id})")]);
            self.members.push(Member {
                process: Some(process),
                binary: None,
                started: base::clock::monotonic(),
                backoff: BACKOFF_FIRST,
                restart_at: None,
            });
        }
        Ok(())
    }

    /// The number of each process, 0 for a node that does not run.
    pub(super) fn ids(&self) -> Vec<u32> {
        let id = |member: &Member| member.process.as_ref().map_or(0, Process::id);
        self.members.iter().map(id).collect()
    }

    fn spawn(&self, index: usize) -> Result<Process, String> {
        let cannot = |error: io::Error| format!("cannot start node-{index}: {error}");
        let folder = &self.nodes[index].folder;
        let log = OpenOptions::new()
            .create(true)
            .append(true)
            .open(folder.join("redoubt.log"))
            .map_err(cannot)?;
        let name = std::env::args_os().next().unwrap_or_else(|| "redoubt".into());
        // In an empty root folder there is neither /proc nor /dev/null.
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
            .current_dir(folder)
            .env_remove("NOTIFY_SOCKET")
            .stdin(input)
            .stdout(output)
            .stderr(log)
            // A group of its own, so that Ctrl-C reaches the supervisor alone.
            .process_group(0)
            .spawn()
            .map(Process::Child)
            .map_err(cannot)
    }

    /// Takes note of nodes that have ended, and restarts those whose time has come. Gives those that have ended.
    pub(super) fn reap(&mut self, now: Millis, screen: &mut Screen) -> Vec<usize> {
        let mut gone = Vec::new();
        for index in 0..self.members.len() {
            let node = &mut self.members[index];
            if let Some(end) = node.process.as_mut().and_then(Process::ended) {
                node.process = None;
                // The wait gives sentinels time to elect a primary; a cluster's roll has already switched over.
                let is_rolled = self.nodes[index].sentinel.is_none()
                    && self.nodes[index].folder.join(NEXT_BINARY).exists();
                let young = now.since(node.started) < LIVED;
                let wait = if young { node.backoff } else { BACKOFF_FIRST };
                node.backoff = Millis(wait.0 * 2).min(BACKOFF_MAX);
                let wait = if is_rolled && !end.is_failure { Millis(0) } else { wait };
                let next = if self.restarts {
                    node.restart_at = Some(now + wait);
                    format!("restarting it in {} ms", wait.0)
                } else {
                    "it is not restarted".to_owned()
                };
                let folder = &self.nodes[index].folder;
                let words = end.is_failure.then(|| last_words(folder)).flatten();
                let words = words.map(|words| format!("; its log ends with: {words}"));
                let words = words.unwrap_or_default();
                let line = format!("node-{index} ended ({}); {next}{words}", end.how);
                gone.push(index);
                screen.tell(&[line]);
            }
            if self.members[index].restart_at.is_some_and(|at| at <= now) {
                self.restart(index, now, screen);
            }
        }
        gone
    }

    /// Starts a node again; if that cannot be done now, it is tried later, for the others run.
    fn restart(&mut self, index: usize, now: Millis, screen: &mut Screen) {
        if let Err(error) = self.open_next_binary(index) {
            let reason = base::reason(&error);
            screen.tell(&[format!("cannot open the new binary of node-{index}: {reason}")]);
        }
        let spawned = self.spawn(index);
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
                screen.tell(&[format!("{text}; trying again in {} ms", wait.0)]);
            }
        }
    }

    /// Switches a node to the binary that `--roll` has specified, if any.
    fn open_next_binary(&mut self, index: usize) -> io::Result<()> {
        let request = self.nodes[index].folder.join(NEXT_BINARY);
        if request.exists() {
            self.members[index].binary = Some(File::open(OsString::from_vec(fs::read(&request)?))?);
            fs::remove_file(request)?;
        }
        Ok(())
    }

    /// Stops all nodes, the node `last` after the others.
    pub(super) fn stop_all(&mut self, last: Option<usize>, screen: &mut Screen) {
        screen.tell(&["stopping".to_owned()]);
        let others: Vec<usize> =
            (0..self.nodes.len()).filter(|&index| Some(index) != last).collect();
        self.stop(&others, screen);
        self.stop(last.as_slice(), screen);
        for node in self.nodes {
            if let Err(error) = NodeFiles::forget_place(&node.folder) {
                screen.tell(&[error]);
            }
        }
        screen.tell(&["stopped".to_owned()]);
    }

    /// Waits for each as long as it answers: what it has not saved would be lost with it.
    fn stop(&mut self, nodes: &[usize], screen: &mut Screen) {
        for &index in nodes {
            if let Some(process) = self.members.get(index).and_then(|node| node.process.as_ref()) {
                process.signal(Signal::TERM);
            }
        }
        for &index in nodes {
            let node = self.members.get_mut(index);
            let Some(mut process) = node.and_then(|node| node.process.take()) else { continue };
            let (mut heard, mut is_told) = (base::clock::monotonic(), false);
            while process.ended().is_none() {
                let now = base::clock::monotonic();
                let silence = now.since(heard);
                if silence > SILENT_MAX {
                    heard = now;
                    process.signal(Signal::KILL);
                    screen.tell(&[format!("node-{index} does not answer and is killed")]);
                } else if silence > STOP_USUAL && observe::lives(self.nodes[index].server_door()) {
                    heard = now;
                    // A node whose last save has failed stays until it is told again.
                    process.signal(Signal::TERM);
                    if !std::mem::replace(&mut is_told, true) {
                        screen.tell(&[format!(
                            "node-{index} still saves its data, or cannot: see its redoubt.log"
                        )]);
                    }
                }
                thread::sleep(Duration::from_millis(10));
            }
        }
    }
}

/// The last line of a node's log, as much of it as fits a line.
fn last_words(folder: &std::path::Path) -> Option<String> {
    const BYTES_MAX: usize = 200;
    /// The log may be large.
    const END_BYTES: u64 = 4096;
    let mut log = File::open(folder.join("redoubt.log")).ok()?;
    let len = log.metadata().ok()?.len();
    log.seek(SeekFrom::Start(len.saturating_sub(END_BYTES))).ok()?;
    let mut end = Vec::new();
    log.take(END_BYTES).read_to_end(&mut end).ok()?;
    let line = end.trim_ascii_end().rsplit(|byte| *byte == b'\n').next()?;
    let words = String::from_utf8_lossy(line.get(..BYTES_MAX).unwrap_or(line));
    let words: String = words.chars().filter(|letter| !letter.is_control()).collect();
    (!words.is_empty()).then_some(words)
}
