//! Helpers for the tests of `FAILOVER`.

use crate::support::server::{Client, Server, request, wait_until};
use resp::value::Value;
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};

pub fn ok() -> Value {
    Value::Simple("OK".into())
}

pub fn role(server: &Server) -> String {
    let Value::Array(args) = server.connect().call(&["role"]) else { panic!("ROLE") };
    String::from_utf8(args[0].as_bytes().unwrap().to_vec()).unwrap()
}

pub fn state(server: &Server) -> String {
    let Value::Bulk(text) = server.connect().call(&["info", "replication"]) else { panic!("INFO") };
    let text = String::from_utf8(text).unwrap();
    let state = text.lines().find_map(|line| line.strip_prefix("master_failover_state:"));
    state.unwrap().to_owned()
}

pub fn wait_for_state(server: &Server, expected: &str) {
    wait_until(|| state(server) == expected, || format!("{} is not {expected}", state(server)));
}

/// Starts a primary and a replica, and waits until the replica is online.
pub fn pair(of_replica: &[&str]) -> (Server, Server) {
    let primary = Server::start(&["--repl-diskless-sync-delay", "0"]);
    let port = primary.port.to_string();
    let options = [&["--replicaof", "127.0.0.1", &port], of_replica].concat();
    let replica = Server::start(&options);
    let mut client = primary.connect();
    client.call(&["set", "k", "v"]);
    assert_eq!(client.call(&["wait", "1", "0"]), Value::Integer(1));
    (primary, replica)
}

/// The setting that extends the periods after a switchover, and the wait for the replication of a forwarded write.
pub const SCALE: &str = "debug-switchover-scale";

/// Subscribes like a sentinel, so that the server forwards writes after a switchover. No period of the switchover expires
/// until the test sets [`SCALE`] back to 1.
pub fn pose_as_sentinel(server: &Server) -> Client<TcpStream> {
    let mut client = server.connect();
    client.set(SCALE, "1000");
    client.call(&["subscribe", "__sentinel__:hello"]);
    client
}

/// Increments a counter until the server reports that it is no longer the primary, the connection closes, or `is_over`
/// is set. Returns the last acknowledged value.
pub fn count_up(server: &Server, is_over: &AtomicBool) -> i64 {
    let mut client = server.connect();
    let mut acknowledged = number(&mut client);
    while !is_over.load(Ordering::Relaxed) {
        client.send(&request(&["incr", "n"]));
        match client.try_reply().unwrap() {
            Some(Value::Integer(number)) => acknowledged = number,
            Some(Value::Error(text)) => {
                assert!(text.starts_with(b"READONLY"), "{}", String::from_utf8_lossy(&text));
                break;
            }
            Some(other) => panic!("{other:?}"),
            None => break,
        }
    }
    acknowledged
}

pub fn number(client: &mut Client<TcpStream>) -> i64 {
    match client.call(&["get", "n"]) {
        Value::Bulk(text) => String::from_utf8(text).unwrap().parse().unwrap(),
        Value::Null => 0,
        other => panic!("{other:?}"),
    }
}
