//! The responses to the limit of the process. `cargo xtask memory` tests them against the kernel.

use crate::server::{Server, ask, request};

const MEGABYTE: u64 = 1 << 20;

fn start(options: &str) -> Server {
    let common = "--maxmemory-process 96mb --enable-debug-command yes";
    Server::start(&common.split(' ').chain(options.split_whitespace()).collect::<Vec<_>>())
}

/// Writes up to 200 MB, and returns the first error.
fn overfill(server: &Server) -> Option<String> {
    let (mut client, value) = (server.connect(), "x".repeat(20_000));
    (0..10_000).find_map(|key| {
        Some(client.call(&["set", &key.to_string(), &value]).as_error()?.into_owned())
    })
}

#[test]
fn without_maxmemory_writes_are_refused_at_the_limit() {
    let server = start("--maxmemory-policy allkeys-lru");
    let mut client = server.connect();
    assert!(overfill(&server).is_some_and(|error| error.starts_with("OOM")));
    assert!(server.info("used_memory_process") < 96 * MEGABYTE);
    assert_eq!(server.info("evicted_keys"), 0);
    assert_eq!(ask(&mut client, "flushall sync"), "OK");
    base::poll::until(|| ask(&mut client, "set key value") == "OK");
}

#[test]
fn a_maxmemory_above_the_limit_is_lowered() {
    let server = start("--maxmemory 1gb --maxmemory-policy allkeys-lru");
    assert_eq!(overfill(&server), None);
    assert_eq!(server.info("maxmemory_effective"), 87 * MEGABYTE);
    assert!(server.info("used_memory_process") < 96 * MEGABYTE);
}

#[test]
fn a_script_gets_the_free_memory_and_evicts_no_key() {
    let server = start("--maxmemory 32mb --maxmemory-policy allkeys-lru");
    let (mut client, mut other) = (server.connect(), server.connect());
    ask(&mut client, "debug populate 1000 key 20000");
    let hold = "local all = {} for i = 1, ARGV[1] do all[i] = string.rep('x', 2^20) .. i end";
    let reply = client.call(&["eval", hold, "0", "200"]);
    assert!(reply.as_error().is_some_and(|error| error.contains("not enough memory")), "{reply:?}");
    client.send(&request(&["eval", &format!("{hold} while true do end"), "0", "18"]));
    server.wait_for_info_that("used_memory", |bytes| bytes > 38 * MEGABYTE);
    assert_eq!(ask(&mut other, "set other 1"), "OK");
    base::poll::until(|| ask(&mut other, "script kill") == "OK");
    assert!(client.reply().as_error().is_some());
    assert_eq!(ask(&mut other, "set other 2"), "OK");
    assert_eq!(server.info("evicted_keys"), 0);
}

#[test]
fn a_client_whose_request_exceeds_the_limit_is_disconnected() {
    let server = start("--maxmemory 32mb");
    let mut client = server.connect();
    client.send(b"*3\r\n$3\r\nset\r\n$3\r\nkey\r\n$200000000\r\n");
    let mut stream = client.stream;
    let part = vec![b'x'; 1 << 20];
    assert!((0..190).any(|_| std::io::Write::write_all(&mut stream, &part).is_err()));
    server.wait_for_info("evicted_clients", 1);
}
