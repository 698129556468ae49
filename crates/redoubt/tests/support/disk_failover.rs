//! Helpers for the tests of failovers after disk faults.

use crate::support::lossless::say;
use crate::support::server::{Server, request};
use base::poll::until;
use resp::value::Value;

/// The key belongs to the first shard of a cluster.
pub const WRITE: &[&str] = &["incr", "hello"];

pub fn has_info(server: &Server, text: &str) -> bool {
    server.status(&["info"]).contains(text)
}

/// Slows down the disk of a primary and writes until it is a replica. Returns the last acknowledged value.
pub fn write_slowly_until_demoted(primary: &Server) -> i64 {
    assert_eq!(say(primary, "debug aof-flush-sleep 1000000"), "OK");
    let mut acknowledged = 0;
    until(|| {
        let mut client = primary.connect();
        client.send(&request(WRITE));
        if let Ok(Some(Value::Integer(value))) = client.try_reply() {
            acknowledged = value;
        }
        has_info(primary, "role:slave")
    });
    acknowledged
}
