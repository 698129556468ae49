//! Helpers for the tests of replicated users.

use crate::support::server::{Server, ask, wait_until};
use std::io::Write;

pub const ENABLED: [&str; 4] = ["--acl-replication", "yes", "--repl-diskless-sync-delay", "0"];

pub fn start(more: &[&str]) -> Server {
    Server::start(&[&ENABLED, more].concat())
}

#[track_caller]
pub fn ok(server: &Server, line: &str) {
    assert_eq!(ask(&mut server.connect(), line), "OK", "{line}");
}

pub fn accepts(server: &Server, login: &str) -> bool {
    // A new password of `default` closes the connections that were admitted without it while it was in transit.
    let attempt = || {
        let mut client = server.connect();
        client.stream.write_all(format!("auth {login}\r\n").as_bytes()).ok()?;
        client.try_reply().unwrap()
    };
    base::poll::value(attempt).is_status("OK")
}

pub fn replicate(replica: &Server, primary: &Server) {
    ok(replica, &format!("replicaof 127.0.0.1 {}", primary.port));
    let state = || ask(&mut replica.connect(), "info replication");
    wait_until(|| state().contains("master_link_status:up"), state);
}

pub fn wait_for_same_users(first: &Server, second: &Server) {
    let list = |server: &Server| server.connect().call(&["acl", "list"]);
    wait_until(|| list(first) == list(second), || format!("{:?} {:?}", list(first), list(second)));
}
