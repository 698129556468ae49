//! Clients that do not read their replies, at `maxmemory` and at the limit of the process.

use crate::support::server::{Client, Server, ask, request};
use std::net::TcpStream;

const MEGABYTE: u64 = 1 << 20;
/// The size of a value, which is too small for replies to share it with the keyspace.
const VALUE_BYTES: usize = 20_000;
const KEYS: usize = 1_000;

/// Starts a cache of 32 MB with 20 MB of data.
fn cache(process_limit: &str) -> (Server, Client<TcpStream>) {
    let limits = ["--maxmemory", "32mb", "--maxmemory-process", process_limit];
    let others = ["--maxmemory-policy", "allkeys-lru", "--enable-debug-command", "yes"];
    // The tests approach the limit closely, so the process has no room for further event loops.
    let server = Server::start(&[&limits[..], &others, &["--io-threads", "2"]].concat());
    let mut client = server.connect();
    let value = "x".repeat(VALUE_BYTES);
    for key in 0..KEYS {
        assert!(client.call(&["set", &key.to_string(), &value]).is_status("OK"));
    }
    (server, client)
}

/// Returns a pipeline that reads every key 5 times, and then sets the key `done`.
fn reads() -> Vec<u8> {
    let gets = (0..5 * KEYS).flat_map(|number| request(&["get", &(number % KEYS).to_string()]));
    gets.chain(request(&["set", "done", "1"])).collect()
}

fn expect_values(job: &mut Client<TcpStream>) {
    for _ in 0..5 * KEYS {
        assert_eq!(job.reply().as_bytes().map(<[u8]>::len), Some(VALUE_BYTES));
    }
    assert!(job.reply().is_status("OK"));
}

#[test]
fn unread_replies_evict_no_key() {
    let (server, mut client) = cache("0");
    let mut job = server.connect();
    job.send(&reads());
    base::poll::until(|| client.call(&["exists", "done"]).as_integer() == Some(1));
    assert!(server.info("used_memory") > 64 * MEGABYTE);
    assert!(client.call(&["set", "other", "1"]).is_status("OK"));
    expect_values(&mut job);
    assert_eq!(server.info("evicted_keys"), 0);
    // The exemption has ended with the replies.
    for key in KEYS..2 * KEYS {
        client.call(&["set", &key.to_string(), &"x".repeat(VALUE_BYTES)]);
    }
    assert!(server.info("evicted_keys") > 0);
}

#[test]
fn near_the_process_limit_a_client_waits_until_it_reads() {
    let (server, mut client) = cache("96mb");
    let mut job = server.connect();
    job.send(&reads());
    // The larger of the two counts. Huge pages raise the resident memory above the allocated memory.
    let usage = || server.infos(["used_memory", "used_memory_process"]);
    base::poll::until(|| usage().iter().any(|&bytes| bytes > 82 * MEGABYTE));
    assert_eq!(client.call(&["exists", "done"]).as_integer(), Some(0));
    expect_values(&mut job);
    assert_eq!(server.infos(["evicted_keys", "evicted_clients"]), [0, 0]);
}

#[test]
fn a_waiting_client_can_finish_sending_its_pipeline() {
    let (server, mut client) = cache("512mb");
    // Without housekeeping, the input buffer stays large for as long as it holds an incomplete request.
    assert_eq!(ask(&mut client, "debug pause-cron 1"), "OK");
    let mut job = server.connect();
    let padding = "k".repeat(1_000);
    // The reads cause 480 MB of replies. The requests after them exceed the buffers of both sockets, and the room below
    // `maxmemory`.
    let gets = request(&["get", "0"]).repeat(24_000);
    job.send(&[gets, request(&["exists", &padding]).repeat(12_000), b"*1\r\n".to_vec()].concat());
    for _ in 0..24_000 {
        assert!(job.reply().as_bytes().is_some());
    }
    job.expect(&b":0\r\n".repeat(12_000));
    assert_eq!(server.infos(["evicted_keys", "evicted_clients"]), [0, 0]);
}

#[test]
fn at_the_process_limit_stalled_subscribers_are_disconnected() {
    let (server, mut client) = cache("64mb");
    client.set("client-output-buffer-limit", "pubsub 0 0 0");
    let subscribe = |_| {
        let mut subscriber = server.connect();
        ask(&mut subscriber, "subscribe events");
        subscriber
    };
    let _subscribers: Vec<_> = (0..4).map(subscribe).collect();
    let message = "x".repeat(VALUE_BYTES);
    for _ in 0..4_000 {
        assert!(client.call(&["publish", "events", &message]).as_integer().is_some());
    }
    assert_eq!(server.infos(["evicted_keys", "evicted_clients"]), [0, 4]);
}
