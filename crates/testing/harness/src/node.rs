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
use std::process::Command;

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
    is_sentinel: bool,
    process: Option<Process>,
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
        Node::launch(program, directory, port, &lines, false)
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
        Node::launch(program, directory, port, &lines, true)
    }

    fn launch(
        program: &Program,
        directory: &Path,
        port: u16,
        lines: &[String],
        is_sentinel: bool,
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
            is_sentinel,
            process: None,
        };
        fs::write(node.settings(), lines.join("\n") + "\n")?;
        node.start()?;
        Ok(node)
    }

    /// Returns the path of the configuration file.
    pub fn settings(&self) -> PathBuf {
        self.directory.join(if self.is_sentinel { "sentinel.conf" } else { "redis.conf" })
    }

    /// Returns the path of the log file.
    pub fn log(&self) -> PathBuf {
        self.directory.join(if self.is_sentinel { "sentinel.log" } else { "server.log" })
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
        let command: Command = if self.is_sentinel {
            self.program.sentinel(&settings)
        } else {
            self.program.server(&settings)
        };
        self.process = Some(Process::start(command, &self.log())?);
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
