//! Starts servers from copies of the directories in `samples-vN`.

use crate::support::active_active::{expect, run, shown};
use crate::support::server::{Server, wait_until};
use std::fs;
use std::net::TcpListener;
use std::process::Command;
use tempfile::TempDir;

const SAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/wire/samples");
/// The loopback address that is stored in the samples of several servers.
pub(super) const HOST: &str = "127.54.0.1";

pub(super) fn copy(version: u8, sample: &str) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let source = format!("{SAMPLES}-v{version}/{sample}/.");
    assert!(Command::new("cp").args(["-r", &source]).arg(dir.path()).status().unwrap().success());
    dir
}

pub(super) fn start(dir: TempDir, options: &str) -> Server {
    let options: Vec<&str> = options.split(' ').collect();
    Server::start_in(dir, &options).unwrap_or_else(|(_, output)| panic!("{output}"))
}

/// Starts a server of `sample` at its original address.
pub(super) fn start_at(version: u8, sample: &str, port: u16, options: &str) -> Server {
    let address = format!("--bind {HOST} --replica-announce-ip {HOST} --port {port}");
    let common = "--appendonly yes --repl-diskless-sync-delay 0";
    start(
        copy(version, &format!("{sample}/{port}")),
        format!("{address} {common} {options}").trim_end(),
    )
}

/// Excludes concurrent test runs from the ports after `port`.
pub(super) fn reserve(port: u16) -> TcpListener {
    let mut listener = None;
    let is_bound = || {
        listener = TcpListener::bind((HOST, port)).ok();
        listener.is_some()
    };
    wait_until(is_bound, || format!("{HOST}:{port} is in use"));
    listener.unwrap()
}

/// Runs the queries of `commands.txt`.
pub(super) fn check_data(server: &Server) {
    let commands = fs::read_to_string(format!("{SAMPLES}-v3/commands.txt")).unwrap();
    let commands = commands.replace('%', "base") + &commands.replace('%', "tail");
    let lines = commands.lines().filter(|line| !line.starts_with('#'));
    for (query, expected) in lines.filter_map(|line| line.split_once(" => ")) {
        let arguments: Vec<String> = query.split(' ').map(|one| one.replace('~', " ")).collect();
        let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
        let reply = || shown(&server.connect().call(&arguments));
        let matches = |reply: String| {
            reply == expected
                || expected.contains('*') && expected.split('*').all(|part| reply.contains(part))
        };
        // Indexes are built in the background.
        wait_until(|| matches(reply()), || format!("{query}: {}", reply()));
    }
    expect(server, "dbsize", "34");
}

/// Waits until one of `voters` returns `expected`.
pub(super) fn wait_for_primary(voters: &[Server], line: &str, expected: &str) {
    let replies = || voters.iter().map(|voter| run(voter, line)).collect::<Vec<_>>();
    wait_until(
        || replies().iter().any(|reply| reply == expected),
        || format!("{line}: {:?}", replies()),
    );
}
