//! Helpers for the tests of lossless mode.

use crate::support::server::{Server, ask, request, wait_until};
use harness::topology::Topology;
use resp::value::Value;
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::thread;
use tempfile::TempDir;

/// The election timeout is long enough that a busy host causes no election. A closed connection still does.
pub const TIMEOUTS: [&str; 2] = ["--lossless-election-timeout", "20000"];

pub fn say(server: &Server, line: &str) -> String {
    ask(&mut server.connect(), line)
}

/// Returns a field of `LOSSLESS STATUS`.
pub fn field(server: &Server, name: &str) -> String {
    let status = server.status(&["lossless", "status"]);
    let prefix = format!("lossless_{name}:");
    status.lines().find_map(|line| line.strip_prefix(&prefix)).unwrap_or_default().to_owned()
}

pub fn wait_for(server: &Server, name: &str, value: &str) {
    wait_until(
        || field(server, name) == value,
        || format!("{name} is not {value}: {}", say(server, "lossless status")),
    );
}

/// Waits until one of the servers is a primary that can commit, and returns its index.
pub fn elected<'a>(servers: impl Iterator<Item = &'a Server>) -> usize {
    let servers: Vec<&Server> = servers.collect();
    let leads =
        |server: &Server| field(server, "state") == "primary" && field(server, "has_quorum") == "1";
    let mut found = None;
    let search = || {
        found = servers.iter().copied().position(leads);
        found.is_some()
    };
    wait_until(search, || "no primary is elected".to_owned());
    found.unwrap()
}

pub fn address(server: &Server) -> String {
    format!("127.0.0.1:{}", server.port)
}

pub fn start(options: &[&str]) -> Server {
    Server::start(&[&TIMEOUTS, options].concat())
}

pub fn restart(dir: TempDir, port: u16, options: &[&str]) -> Server {
    let port = port.to_string();
    let started = Server::start_in(dir, &[&TIMEOUTS, &["--port", &port][..], options].concat());
    started.unwrap_or_else(|(_, output)| panic!("{output}"))
}

pub fn bootstrap(servers: &[Server]) {
    let others: Vec<String> = servers[1..].iter().map(address).collect();
    assert_eq!(say(&servers[0], &format!("lossless bootstrap {}", others.join(" "))), "OK");
}

/// Starts a group whose first server is the primary.
pub fn group(count: usize) -> Vec<Server> {
    let servers: Vec<Server> = (0..count)
        .map(|_| start(&["--lossless", "yes", "--enable-debug-command", "yes"]))
        .collect();
    bootstrap(&servers);
    let group = Topology::group(servers.iter().map(|server| server.port));
    Topology { is_lossless: true, ..group }.agree().unwrap();
    servers
}

#[track_caller]
pub fn assert_refused(server: &Server, line: &str, expected: &str) {
    let reply = say(server, line);
    assert!(reply.contains(expected), "{line}: {reply}");
}

/// Limits the size of the files that `server` writes, which then fail as on a full disk.
pub fn limit_files(server: &Server, bytes: Option<u64>) {
    let pid = Pid::from_raw(server.pid().cast_signed());
    prlimit(pid, Resource::Fsize, Rlimit { current: bytes, maximum: None }).unwrap();
}

/// Increments a counter on `server` while `change` runs, and returns the last value. Every reply must be the next number.
pub fn count_during(server: &Server, change: impl FnOnce()) -> i64 {
    let is_over = AtomicBool::new(false);
    let count = AtomicI64::new(0);
    thread::scope(|scope| {
        scope.spawn(|| {
            let mut client = server.connect();
            while !is_over.load(Ordering::Relaxed) {
                client.send(&request(&["incr", "n"]));
                // A former primary disconnects its clients between two requests.
                let Ok(Some(reply)) = client.try_reply() else { return };
                assert_eq!(reply, Value::Integer(count.fetch_add(1, Ordering::Relaxed) + 1));
            }
        });
        wait_until(|| count.load(Ordering::Relaxed) > 0, || "no write has succeeded".to_owned());
        let changed = std::panic::catch_unwind(std::panic::AssertUnwindSafe(change));
        is_over.store(true, Ordering::Relaxed);
        changed.unwrap();
    });
    count.into_inner()
}
