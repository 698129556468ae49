//! Helpers for the tests of `redoubt up`.

use crate::support::server::{Client, Process, Server, send_signal, wait_until};
use resp::value::Value;
use rustix::process::Signal;
use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// The maximum number of start attempts, because another process may bind a port first.
const STARTS_MAX: usize = 20;
/// The default number of nodes in these tests.
pub const NODES: u16 = 2;
/// A `--down-after` within which a primary starts on a busy host too.
const NO_FAILOVER_MS: &str = "30000";
/// The offset of the first sentinel port from the first server port.
pub const SENTINEL_OFFSET: u16 = 4;

/// Returns the first port for the next group.
pub fn next_port() -> u16 {
    ports::free(2 * SENTINEL_OFFSET).unwrap()
}

/// A group that is stopped when it is dropped.
pub struct Up {
    pub supervisor: Process,
    pub port: u16,
    pub host: &'static str,
    pub password: &'static str,
    pub dir: TempDir,
}

impl Up {
    /// Starts a group with its own copy of the binary, and waits until it is ready.
    pub fn start() -> Up {
        Up::start_with(&["--nodes", "2"], |_| ())
    }

    /// Starts a group with `options`, after calling `prepare` on its directory. A test that expects a failover sets
    /// `--down-after`.
    pub fn start_with(options: &[&str], prepare: impl Fn(&Path)) -> Up {
        let mut options = options.to_vec();
        if !options.contains(&"--down-after") {
            options.extend(["--down-after", NO_FAILOVER_MS]);
        }
        for _ in 0..STARTS_MAX {
            // `TMPDIR` may be mounted with `noexec`.
            let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
            let program = dir.path().join("redoubt");
            // A link avoids writing the large binary, which stalls the fsyncs of other tests.
            if fs::hard_link(Server::program(), &program).is_err() {
                // Copy in a subprocess: otherwise another test's child could inherit the file while it is open for writing.
                let copied = Command::new("cp").arg(Server::program()).arg(&program).status();
                assert!(copied.unwrap().success());
            }
            prepare(dir.path());
            let port = next_port();
            let supervisor = Up::run(dir.path(), port, &options);
            let mut up = Up { supervisor, port, host: "127.0.0.1", password: "", dir };
            if up.becomes_ready() {
                return up;
            }
            assert!(up.output_text().contains("cannot listen on port"), "{}", up.output_text());
        }
        panic!("no ports are free");
    }

    pub fn run(dir: &Path, port: u16, options: &[&str]) -> Process {
        let output = fs::File::create(dir.join("output")).unwrap();
        let supervisor = Command::new(dir.join("redoubt"))
            .args(["up", "--dir", "group", "--port", &port.to_string()])
            .args(["--sentinel-port", &(port + SENTINEL_OFFSET).to_string()])
            .args(options)
            .current_dir(dir)
            // In most tests, no service manager listens on this socket.
            .env("NOTIFY_SOCKET", dir.join("notify"))
            .stdout(output.try_clone().unwrap())
            .stderr(output)
            .spawn();
        Process(supervisor.unwrap())
    }

    /// Waits until the group is ready. Returns false if the supervisor exits instead.
    pub fn becomes_ready(&mut self) -> bool {
        let path = self.dir.path().join("output");
        let output = || fs::read_to_string(&path).unwrap();
        let is_ready = || output().contains(" ready: primary ");
        wait_until(|| is_ready() || self.supervisor.0.try_wait().unwrap().is_some(), output);
        is_ready()
    }

    /// Kills the supervisor, which leaves its nodes running.
    pub fn kill_supervisor(&mut self) {
        self.supervisor.0.kill().unwrap();
        self.supervisor.0.wait().unwrap();
    }

    /// Restarts the supervisor in the same directory.
    pub fn restart(&mut self, options: &[&str]) {
        self.supervisor = Up::run(self.dir.path(), self.port, options);
        assert!(self.becomes_ready(), "{}", self.output_text());
    }

    /// Restarts the supervisor, which must exit with one line that contains `expected`.
    pub fn refuses(&mut self, options: &[&str], expected: &str) {
        self.supervisor = Up::run(self.dir.path(), self.port, options);
        assert!(!self.becomes_ready());
        let output_text = self.output_text();
        assert!(
            output_text.contains(expected) && output_text.lines().count() == 1,
            "{output_text}"
        );
    }

    /// Stops the supervisor as Ctrl-C does, and checks that all nodes have stopped.
    pub fn stop(&mut self) {
        self.supervisor.signal("INT");
        self.ends();
    }

    pub fn ends(&mut self) {
        assert!(self.supervisor.0.wait().unwrap().success(), "{}", self.output_text());
        for index in 0..NODES {
            TcpStream::connect((self.host, self.port + index)).unwrap_err();
        }
    }

    /// Returns the supervisor's output so far.
    pub fn output_text(&self) -> String {
        fs::read_to_string(self.dir.path().join("output")).unwrap()
    }

    pub fn node(&self, index: u16) -> PathBuf {
        self.dir.path().join(format!("group/node-{index}"))
    }

    /// Sends a command to a node's server and returns the reply.
    pub fn ask(&self, index: u16, args: &[&str]) -> Value {
        self.ask_at(self.port + index, args)
    }

    pub fn ask_at(&self, port: u16, args: &[&str]) -> Value {
        let mut client = Client::new(TcpStream::connect((self.host, port)).unwrap());
        if !self.password.is_empty() {
            assert!(client.call(&["auth", self.password]).is_status("OK"));
        }
        client.call(args)
    }

    /// Checks that every node has these settings.
    pub fn check_settings(&self, settings: &[(&str, &str)]) {
        for index in 0..NODES {
            for (name, value) in settings {
                let response = self.ask(index, &["config", "get", name]);
                assert_eq!(response.as_array().unwrap()[1].as_text().unwrap(), *value, "{name}");
            }
        }
    }

    /// Returns the port of the primary according to the first sentinel.
    pub fn primary(&self) -> u16 {
        let request = ["sentinel", "get-master-addr-by-name", "mymaster"];
        let reply = self.ask_at(self.port + SENTINEL_OFFSET, &request);
        let reply = reply.as_array().unwrap_or_else(|| panic!("{reply:?}"));
        assert_eq!(reply[0].as_text().unwrap(), self.host);
        reply[1].as_text().unwrap().parse().unwrap()
    }

    /// Returns the PID of a running node.
    pub fn process(&self, index: u16) -> String {
        let Value::Bulk(text) = self.ask(index, &["info", "server"]) else { panic!("INFO") };
        let text = String::from_utf8(text).unwrap();
        let process = text.lines().find_map(|line| line.strip_prefix("process_id:"));
        process.unwrap().to_owned()
    }

    /// Kills a node. Its port is free when this returns.
    pub fn kill(&self, index: u16) {
        let process = self.process(index);
        send_signal(&process, Signal::KILL).unwrap();
        let has_ended = || {
            let stat = fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
            stat.rsplit_once(") ").is_none_or(|(_, state)| state.starts_with('Z'))
        };
        wait_until(has_ended, || format!("node-{index} does not exit"));
    }

    /// Waits until the supervisor reports that a killed node is serving again.
    pub fn wait_for_restart(&self, index: u16) {
        let again = || self.output_text().matches(&format!("node-{index} serves")).count() > 1;
        wait_until(again, || format!("node-{index} is not restarted: {}", self.output_text()));
    }

    /// Returns the path and contents of every file of the group.
    pub fn files(&self) -> Vec<(PathBuf, Vec<u8>)> {
        let entries =
            |directory: &Path| fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
        let group = self.dir.path().join("group");
        let (directories, mut files): (Vec<_>, Vec<_>) =
            entries(&group).partition(|path| path.is_dir());
        files.extend(directories.iter().flat_map(|directory| entries(directory)));
        files.into_iter().map(|path| (path.clone(), fs::read(path).unwrap())).collect()
    }
}

impl Drop for Up {
    fn drop(&mut self) {
        if self.supervisor.0.try_wait().is_ok_and(|ended| ended.is_none()) {
            self.supervisor.signal("TERM");
            let _ = self.supervisor.0.wait();
        }
        // Kill the nodes that a failed test has left running.
        for directory in (0..3).map(|index| self.node(index)) {
            let process = fs::read_to_string(directory.join("redoubt.pid")).unwrap_or_default();
            let works_in = fs::read_link(format!("/proc/{}/cwd", process.trim()));
            if works_in.is_ok_and(|works_in| Some(works_in) == directory.canonicalize().ok()) {
                let _ = send_signal(&process, Signal::KILL);
            }
        }
    }
}

impl Up {
    /// Waits until every node replicates from the current primary.
    pub fn wait_for_replication(&self) {
        let set = || self.ask_at(self.primary(), &["set", "new", "1"]).is_status("OK");
        wait_until(set, || "the primary rejects writes".to_owned());
        let copied =
            || (0..NODES).all(|index| self.ask(index, &["get", "new"]).as_bytes() == Some(b"1"));
        wait_until(copied, || {
            format!("the replicas do not receive the write: {}", self.output_text())
        });
    }
}
