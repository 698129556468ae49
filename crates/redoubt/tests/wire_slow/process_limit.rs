//! The responses to the limit of the process. `cargo xtask memory` tests them against the kernel.

use crate::support::server::{Server, ask, request};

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

#[test]
fn a_command_that_would_allocate_beyond_the_limit_changes_nothing() {
    let server = start("--maxmemory 80mb");
    let mut client = server.connect();
    let fill = "for i = 1, 1000 do
                  local member = string.rep('x', 4000) .. ARGV[1] .. ':' .. i
                  redis.call('zadd', 'members', i, member)
                end";
    for part in 0..14 {
        assert_eq!(client.call(&["eval", fill, "0", &part.to_string()]).as_error(), None);
    }
    for line in [
        "setrange new 400000000 x",
        "setbit new 4000000000 1",
        "bitfield new set u8 4000000000 1",
        "copy members new",
        "zunionstore new 1 members",
        "zinterstore new 1 members",
        "zrangestore new members 0 -1",
        "sort members alpha store new",
    ] {
        assert!(ask(&mut client, line).starts_with("OOM "), "{line}");
    }
    assert_eq!(ask(&mut client, "dbsize"), "Integer(1)");
    assert_eq!(ask(&mut client, "zrangestore new members 0 9"), "Integer(10)");
}

#[test]
fn the_writes_of_a_script_stop_at_the_limit() {
    let server = start("");
    let mut client = server.connect();
    let fill = "for i = 1, 10000 do redis.call('set', i, string.rep('x', 20000)) end";
    let reply = client.call(&["eval", fill, "0"]);
    assert!(reply.as_error().is_some_and(|error| error.contains("OOM")), "{reply:?}");
    assert!(server.info("used_memory_peak") < 96 * MEGABYTE);
}

#[test]
fn a_limit_without_its_unit_is_refused() {
    let server = start("");
    let reply = server.connect().call(&["config", "set", "maxmemory-process", "512"]);
    assert!(reply.as_error().is_some_and(|error| error.contains("at least 16mb")), "{reply:?}");
}

#[test]
fn a_large_document_is_saved_without_a_copy() {
    let server = start("");
    let mut client = server.connect();
    let item = format!(r#"{{"text":"{}\n","list":[1,2.5,null]}}"#, "x".repeat(10_000));
    ask(&mut client, "json.set document $ []");
    for _ in 0..2_000 {
        assert_eq!(client.call(&["json.arrappend", "document", "$", &item]).as_error(), None);
    }
    assert_eq!(ask(&mut client, "save"), "OK");
    let peak = server.info("used_memory_peak");
    assert!(peak < server.info("used_memory") + 10 * MEGABYTE, "{peak} bytes");
    let restarted = Server::start_in(server.kill(), &[]).unwrap();
    let text = restarted.connect().call(&["json.get", "document"]);
    assert!(text.as_bytes() == Some(format!("[{}]", vec![item; 2_000].join(",")).as_bytes()));
}
