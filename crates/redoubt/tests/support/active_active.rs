//! Helpers for the tests of active-active regions.

use crate::support::server::{Server, wait_until};
use resp::value::Value;
use tempfile::TempDir;

pub const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];
pub const UNREACHABLE: &str = "unreachable";

/// Formats a reply: the items of an array are separated by spaces.
pub fn shown(value: &Value) -> String {
    match value {
        Value::Integer(number) => number.to_string(),
        Value::Null => "nil".to_owned(),
        Value::Array(items) | Value::Push(items) => {
            items.iter().map(shown).collect::<Vec<_>>().join(" ")
        }
        other => other.as_error().or(other.as_text()).unwrap_or_default().into_owned(),
    }
}

pub fn attempt(server: &Server, line: &str) -> String {
    shown(&server.connect().call(&line.split(' ').collect::<Vec<_>>()))
}

/// Runs a command, and repeats it while the server is catching up.
pub fn run(server: &Server, line: &str) -> String {
    let mut reply = String::new();
    let is_served = || {
        reply = attempt(server, line);
        !reply.starts_with("LOADING")
    };
    wait_until(is_served, || format!("{line}: LOADING"));
    reply
}

/// Runs commands that are separated by semicolons.
#[track_caller]
pub fn run_all(server: &Server, lines: &str) {
    for line in lines.split("; ") {
        assert!(!run(server, line).starts_with("ERR"), "{line}");
    }
}

#[track_caller]
pub fn expect(server: &Server, line: &str, expected: &str) {
    assert_eq!(run(server, line), expected, "{line}");
}

#[track_caller]
pub fn wait_for(server: &Server, line: &str, expected: &str) {
    wait_until(
        || run(server, line).contains(expected),
        || format!("{line}: {}", run(server, line)),
    );
}

pub fn start_in(dir: TempDir, name: &str, more: &[&str]) -> Server {
    let options =
        ["--region-name", name, "--enable-debug-command", "yes", "--repl-diskless-sync-delay", "0"];
    Server::start_in(dir, &[&options, more].concat()).unwrap_or_else(|(_, text)| panic!("{text}"))
}

pub fn start(name: &str, more: &[&str]) -> Server {
    start_in(tempfile::tempdir().unwrap(), name, more)
}

/// Starts `count` regions of one server each, which do not list each other yet.
pub fn regions(count: usize) -> Vec<Server> {
    NAMES[..count].iter().map(|name| start(name, &[])).collect()
}

/// Makes each server list all the others.
pub fn connect(servers: &[Server]) {
    for (own, server) in servers.iter().enumerate() {
        let others = servers.iter().zip(NAMES).enumerate().filter(|(index, _)| *index != own);
        let peers: Vec<_> =
            others.map(|(_, (other, name))| format!("{name}=127.0.0.1:{}", other.port)).collect();
        server.connect().set("region-peers", &peers.join(" "));
    }
}

/// Makes each server list only a region that it cannot reach, and waits until its links are closed.
pub fn partition(servers: &[Server]) {
    for server in servers {
        server.connect().set("region-peers", &format!("{UNREACHABLE}=127.0.0.1:1"));
    }
    for server in servers {
        wait_for(server, "info region", &format!("name={UNREACHABLE}"));
    }
}

/// Connects the servers, and waits until they have each other's writes and equal data.
pub fn synchronize(servers: &[Server]) {
    connect(servers);
    let others = (servers.len() - 1).to_string();
    for server in servers {
        expect(server, &format!("region wait {others} 0"), &others);
    }
    let digests = || servers.iter().map(|server| run(server, "debug digest")).collect::<Vec<_>>();
    wait_until(
        || digests().windows(2).all(|pair| pair[0] == pair[1]),
        || format!("{:?}", digests()),
    );
}

/// Synchronizes the servers, and waits until they have deleted their records.
pub fn synchronize_fully(servers: &[Server]) {
    synchronize(servers);
    // The number is published periodically. In the first pass, it is up to date only on the servers that have written.
    for server in servers.iter().chain(servers) {
        server.wait_for_info("region_records", 0);
    }
}
