//! A server process with the toy extension, and a connection to it.

use client::{Address, Client};
use resp::Value;
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use tempfile::TempDir;

/// The timeout for every wait; only a failing test reaches it.
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// Polls `attempt` until it succeeds, and panics with its last error after the timeout.
pub fn eventually<T>(mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let mut last_error = String::new();
    let probe = || attempt().map_err(|error| last_error = error).ok();
    let outcome = harness::wait::until("a condition", TIMEOUT.as_secs() * 1000, probe);
    outcome.unwrap_or_else(|failure| panic!("{failure}: {last_error}"))
}

/// Formats a reply as text, with the elements of an array separated by commas.
pub fn text(reply: &Value) -> String {
    match reply {
        Value::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(","),
        Value::Integer(number) => number.to_string(),
        Value::Null => "nil".to_owned(),
        other => other.as_error().or_else(|| other.as_text()).unwrap().into_owned(),
    }
}

/// A process that is killed when it is dropped.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub struct Server {
    _process: Process,
    pub port: u16,
    pub client: Client,
    pub dir: TempDir,
}

impl Server {
    /// Starts a server whose configuration file contains `config`.
    pub fn start(config: &str) -> Server {
        let dir = tempfile::tempdir().unwrap();
        let common = "save \"\"\nenable-debug-command yes\nrepl-diskless-sync-delay 0\n";
        std::fs::write(dir.path().join("toy.conf"), [common, config].concat()).unwrap();
        Server::start_in(dir)
    }

    fn start_in(dir: TempDir) -> Server {
        let port = ports::free(1).unwrap();
        let child = Command::new(env!("CARGO_BIN_EXE_toy-server"))
            .args(["toy.conf", "--bind", "127.0.0.1", "--port", &port.to_string()])
            .current_dir(dir.path())
            .stdout(Stdio::null())
            .spawn();
        let process = Process(child.unwrap());
        let client = eventually(|| {
            let address = Address::tcp("127.0.0.1", port);
            let mut client = Client::connect(&address, TIMEOUT).map_err(|e| e.to_string())?;
            let reply = text(&client.call(&["ping"]).map_err(|e| e.to_string())?);
            if reply == "PONG" { Ok(client) } else { Err(reply) }
        });
        Server { _process: process, port, client, dir }
    }

    /// Kills the process and starts another one on its files.
    pub fn restart(self) -> Server {
        let Server { _process: process, dir, .. } = self;
        drop(process);
        Server::start_in(dir)
    }

    /// Runs a command whose arguments are separated by spaces.
    pub fn run(&mut self, line: &str) -> String {
        text(&self.client.call(&line.split(' ').collect::<Vec<_>>()).unwrap())
    }

    /// Runs each command and checks its reply.
    #[track_caller]
    pub fn check(&mut self, steps: &[(&str, &str)]) {
        for (line, expected) in steps {
            assert_eq!(self.run(line), *expected, "{line}");
        }
    }

    /// Returns a numeric INFO field.
    pub fn info(&mut self, name: &str) -> i64 {
        client::info::number(&self.run("info everything"), name).unwrap()
    }

    /// Waits until a line of INFO is `expected`.
    pub fn wait_for_info(&mut self, expected: &str) {
        eventually(|| {
            let info = self.run("info everything");
            if info.lines().any(|line| line == expected) { Ok(()) } else { Err(info) }
        });
    }
}
