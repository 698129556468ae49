//! Helpers for the tests of memory budgets.

use crate::support::server::Server;
use std::fs;

/// Returns the highest resident memory of the server so far, or `None` if it has exited.
pub fn peak_bytes(server: &Server) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{}/status", server.pid())).ok()?;
    let kilobytes: u64 = status.split_once("VmHWM:")?.1.split_whitespace().next()?.parse().ok()?;
    Some(kilobytes << 10)
}
