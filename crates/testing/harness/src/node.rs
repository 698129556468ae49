//! A server or sentinel under test, with its directory, configuration and process.

use crate::certificates;
use crate::failure::{During, Outcome};
use crate::process::Process;
use crate::program::Program;
use crate::wait;
use crate::wire::{ValueExt, Wire};
use client::tls::Connector;
use rustix::process::Signal;
use std::fs;
use std::path::{Path, PathBuf};

/// The timeout for a server to reply after starting. It allows for a busy disk.
pub const START_MS: u64 = 60_000;
/// The number of log lines that are shown when a server fails to start.
const LAST_LINES: usize = 5;
/// The reply timeout.
pub const REPLY_MS: u64 = 5_000;

/// A server or a sentinel.
pub struct Node {
    /// The port that the node listens on.
    pub port: u16,
    /// The directory of the node's data, configuration and log.
    pub directory: PathBuf,
    /// The password that the node requires.
    pub password: Option<String>,
    /// The connector, if the port uses TLS.
    tls: Option<Connector>,
    program: Program,
    invocation: Invocation,
    process: Option<Process>,
}

/// How a node is started.
enum Invocation {
    /// As a server, with a configuration file.
    Server,
    /// As a sentinel, with a configuration file.
    Sentinel,
    /// With a complete command line, and with a log that can be outside of the node's directory.
    CommandLine { arguments: Vec<String>, log: PathBuf },
}

impl Node {
    /// Changes the program of the next start.
    pub fn set_program(&mut self, program: &Program) {
        self.program.clone_from(program);
    }

    /// Starts a server in `directory` with `settings` in addition to the test defaults.
    ///
    /// # Errors
    /// Returns an error if the server does not reply in time.
    pub fn server(
        program: &Program,
        directory: &Path,
        port: u16,
        settings: &[String],
    ) -> Outcome<Node> {
        let mut lines = vec![
            format!("port {port}"),
            "bind 127.0.0.1".to_owned(),
            format!("dir {}", directory.display()),
            "save \"\"".to_owned(),
            "repl-diskless-sync-delay 0".to_owned(),
        ];
        if program.has_fast_failover && settings.iter().any(|line| line == "cluster-enabled yes") {
            lines.push("cluster-fast-failover yes".to_owned());
        }
        lines.extend_from_slice(settings);
        Node::launch(program, directory, port, &lines, Invocation::Server)
    }

    /// Starts a sentinel in `directory` with `settings`.
    ///
    /// # Errors
    /// Returns an error if the sentinel does not reply in time.
    pub fn sentinel(
        program: &Program,
        directory: &Path,
        port: u16,
        settings: &[String],
    ) -> Outcome<Node> {
        let mut lines = vec![
            format!("port {port}"),
            "bind 127.0.0.1".to_owned(),
            format!("dir {}", directory.display()),
        ];
        lines.extend_from_slice(settings);
        Node::launch(program, directory, port, &lines, Invocation::Sentinel)
    }

    /// Starts `program` with exactly `arguments` in `directory`, without waiting for it to reply.
    ///
    /// This is for the wire tests. They check which files a server creates, so the harness creates none in
    /// `directory`, and the process is [attached](Process::attached) to the test.
    ///
    /// # Errors
    /// Returns an error if the program cannot be started.
    pub fn with_arguments(
        program: &Program,
        directory: &Path,
        port: u16,
        arguments: Vec<String>,
        log: &Path,
    ) -> Outcome<Node> {
        let mut node = Node {
            port,
            directory: directory.to_path_buf(),
            password: None,
            tls: None,
            program: program.clone(),
            invocation: Invocation::CommandLine { arguments, log: log.to_path_buf() },
            process: None,
        };
        node.launch_only()?;
        Ok(node)
    }

    fn launch(
        program: &Program,
        directory: &Path,
        port: u16,
        lines: &[String],
        invocation: Invocation,
    ) -> Outcome<Node> {
        fs::create_dir_all(directory)?;
        let setting = |name: &str| lines.iter().find_map(|line| line.strip_prefix(name));
        let has_tls = setting("tls-port ") == Some(&port.to_string());
        let certificates = setting("tls-ca-cert-file ").and_then(|file| Path::new(file).parent());
        let certificates = certificates.filter(|_| has_tls);
        let mut node = Node {
            port,
            directory: directory.to_path_buf(),
            password: setting("requirepass ").map(str::to_owned),
            tls: certificates.map(|path| certificates::connector(path, "redis")).transpose()?,
            program: program.clone(),
            invocation,
            process: None,
        };
        fs::write(node.settings(), lines.join("\n") + "\n")?;
        node.start()?;
        Ok(node)
    }

    /// Returns the path of the configuration file.
    pub fn settings(&self) -> PathBuf {
        let is_sentinel = matches!(self.invocation, Invocation::Sentinel);
        self.directory.join(if is_sentinel { "sentinel.conf" } else { "redis.conf" })
    }

    /// Returns the path of the log file.
    pub fn log(&self) -> PathBuf {
        match &self.invocation {
            Invocation::Server => self.directory.join("server.log"),
            Invocation::Sentinel => self.directory.join("sentinel.log"),
            Invocation::CommandLine { log, .. } => log.clone(),
        }
    }

    /// Starts the node with its existing configuration and waits until it replies.
    ///
    /// # Errors
    /// Returns an error if the node does not reply in time.
    pub fn start(&mut self) -> Outcome {
        self.launch_only()?;
        wait::until("a reply to PING", START_MS, || self.query(&["PING"]).ok())
            .map(drop)
            .during(|| format!("port {}, whose log ends: {}", self.port, self.last_lines()))
    }

    fn last_lines(&self) -> String {
        let log = fs::read_to_string(self.log()).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(LAST_LINES)..].join(" / ")
    }

    /// Starts the node without waiting for it to reply.
    ///
    /// # Errors
    /// Returns an error if the program cannot be started.
    pub fn launch_only(&mut self) -> Outcome {
        let settings = self.settings();
        let log = self.log();
        self.process = Some(match &self.invocation {
            Invocation::Server => Process::start(self.program.server(&settings), &log)?,
            Invocation::Sentinel => Process::start(self.program.sentinel(&settings), &log)?,
            Invocation::CommandLine { arguments, .. } => {
                let mut command = self.program.command();
                command.args(arguments).current_dir(&self.directory);
                Process::attached(command, &log)?
            }
        });
        Ok(())
    }

    /// Opens a new connection.
    ///
    /// # Errors
    /// Returns an error if the connection fails.
    pub fn wire(&self) -> Outcome<Wire> {
        Wire::open_over(self.port, REPLY_MS, self.password.as_deref(), self.tls.as_ref())
    }

    /// Sends one command over a new connection and returns the reply as text.
    ///
    /// # Errors
    /// Returns an error if the connection fails or the reply is an error.
    pub fn query(&self, arguments: &[&str]) -> Outcome<String> {
        Ok(self.wire()?.ok(arguments)?.text())
    }

    /// Returns a field of INFO, or an empty string if the node does not reply.
    pub fn info(&self, section: &str, name: &str) -> String {
        self.wire().and_then(|mut wire| wire.info(section, name)).unwrap_or_default()
    }

    /// Returns the node's process, unless it was killed.
    pub fn process(&mut self) -> Option<&mut Process> {
        self.process.as_mut()
    }

    /// Returns the process ID, unless the node was killed.
    pub fn process_id(&self) -> Option<u32> {
        self.process.as_ref().map(Process::id)
    }

    /// Sends `signal` if the node is running.
    pub fn signal(&mut self, signal: Signal) {
        if let Some(process) = &mut self.process {
            process.signal(signal);
        }
    }

    /// Kills the node with SIGKILL.
    pub fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.kill();
        }
    }

    /// Makes the node a replica of the server at `port` and waits until the link is up.
    ///
    /// # Errors
    /// Returns an error if the link does not come up in time.
    pub fn follow(&self, port: u16) -> Outcome {
        self.query(&["REPLICAOF", "127.0.0.1", &port.to_string()])?;
        self.linked()
    }

    /// Waits until the node's replication link is up.
    ///
    /// # Errors
    /// Returns an error if the link does not come up in time.
    pub fn linked(&self) -> Outcome {
        wait::until("a replica's link", 30_000, || {
            (self.info("replication", "master_link_status") == "up").then_some(())
        })
        .during(|| format!("port {}", self.port))
    }
}
