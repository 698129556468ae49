//! Helpers for the tests of the permissions of forwarded commands.

use crate::support::failover::SCALE;
use crate::support::server::{Client, Server, ask, wait_until};
use std::net::TcpStream;

/// Returns a connection that is authenticated as `user`, whose password is `pw`.
pub fn login(server: &Server, user: &str) -> Client<TcpStream> {
    let mut client = server.connect();
    assert_eq!(ask(&mut client, &format!("auth {user} pw")), "OK");
    client
}

/// Waits until a replica is connected to its primary.
pub fn link_up(replica: &Server) {
    let mut client = replica.connect();
    let is_up = || ask(&mut client, "info replication").contains("master_link_status:up");
    wait_until(is_up, || "the replica does not connect".to_owned());
}

/// Starts a replica and waits for its sync.
pub fn replica_of(primary: &Server, options: &[&str]) -> Server {
    let port = primary.port.to_string();
    let common = ["--replicaof", "127.0.0.1", &port, "--repl-diskless-sync-delay", "0"];
    let replica = Server::start(&[&common, options].concat());
    link_up(&replica);
    replica
}

/// Starts a replica that forwards writes, and whose clients read them afterwards even on a busy host.
pub fn forwarding_replica_of(primary: &Server) -> Server {
    replica_of(primary, &["--replica-forward", "yes", &format!("--{SCALE}"), "1000"])
}
