//! A command that is slow for as long as a test requires, without using a CPU.

use crate::support::server::{Client, Server, request, wait_until};
use std::net::TcpStream;

/// Starts a `SAVE` that has exclusive access for `seconds`, on a server with one key.
pub fn start_slow_save(server: &Server, client: &mut Client<TcpStream>, seconds: u64) {
    client.set("rdb-key-save-delay", &(seconds * 1_000_000).to_string());
    client.send(&request(&["save"]));
    let has_started = || server.names().iter().any(|name| name.starts_with("temp-"));
    wait_until(has_started, || "the save has not started".to_owned());
}
