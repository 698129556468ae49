//! Helpers for the tests of passive regions.

use crate::support::server::{Server, ask, wait_until};
use std::process::Command;

pub const OPTIONS: &[&str] = &["--repl-diskless-sync-delay", "0"];

pub fn address(server: &Server) -> String {
    format!("127.0.0.1:{}", server.port)
}

pub fn query(server: &Server, line: &str) -> String {
    ask(&mut server.connect(), line)
}

#[track_caller]
pub fn wait(server: &Server, line: &str, part: &str) {
    wait_until(
        || query(server, line).contains(part),
        || format!("{line}: {}", query(server, line)),
    );
}

/// Runs `redoubt` with `words` and the addresses of `servers`. Returns its output, as an error if it fails.
pub fn run(words: &str, servers: &[&Server]) -> Result<String, String> {
    let mut command = Command::new(Server::program());
    command.args(words.split(' ')).args(servers.iter().map(|server| address(server)));
    let output = command.output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    if output.status.success() { Ok(text) } else { Err(text) }
}

#[track_caller]
pub fn assert_refused(words: &str, servers: &[&Server], part: &str) {
    let error = run(words, servers).unwrap_err();
    assert!(error.contains(part), "{error}");
}

/// Returns an active server with the key `k`, and a passive one.
pub fn pair() -> (Server, Server) {
    let berlin = Server::start(OPTIONS);
    let paris = Server::start(OPTIONS);
    assert_eq!(query(&berlin, "set k 1"), "OK");
    run("region replicate", &[&paris, &berlin]).unwrap();
    (berlin, paris)
}
