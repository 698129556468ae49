//! Lists and streams that are larger than memory, and hashes with expiring fields, with tiered storage.

use crate::support::server::{Server, ask, request, wait_until};
use crate::support::tier::{
    ALL_COLD, MAXMEMORY, SMALL_MEMORY, compare, corrupt, each_key, options, start, value,
};
use resp::value::Value;

/// The number of values that need 5 times `maxmemory`.
const COUNT: usize = 10_500;

fn append(server: &Server, make: impl Fn(usize, &str) -> Vec<u8>) {
    each_key(
        server,
        0..COUNT,
        |at| make(at, &value(at, 0)),
        |_, reply| assert_eq!(reply.as_error(), None),
    );
}

fn fill_stream(server: &Server) {
    append(server, |at, value| request(&["xadd", "log", &format!("{}-0", at + 1), "data", value]));
}

fn fill_list(server: &Server) {
    append(server, |_, value| request(&["rpush", "queue", value]));
}

/// Reads and acknowledges the whole stream in a new group.
fn consume(server: &Server, group: &str) {
    assert_eq!(ask(&mut server.connect(), &format!("xgroup create log {group} 0")), "OK");
    let read =
        |_| request(&["xreadgroup", "group", group, "worker", "count", "1", "streams", "log", ">"]);
    each_key(server, 0..COUNT, read, |at, reply| {
        let part = |value: &Value, at: usize| value.as_array().unwrap()[at].clone();
        let data = [0, 1, 0, 1, 1].iter().fold(reply, |value, &at| part(&value, at));
        assert!(data.as_bytes() == Some(value(at, 0).as_bytes()), "entry {at}");
    });
    let acknowledge = |at: usize| request(&["xack", "log", group, &format!("{}-0", at + 1)]);
    each_key(server, 0..COUNT, acknowledge, |_, reply| assert_eq!(reply.as_integer(), Some(1)));
}

#[track_caller]
fn assert_within_memory(server: &Server) {
    let peak = server.info("used_memory_peak");
    assert!(peak < MAXMEMORY * 5 / 2, "{peak} bytes");
}

fn digest(server: &Server) -> String {
    ask(&mut server.connect(), "debug digest")
}

#[test]
fn a_stream_of_five_times_maxmemory_is_consumed_saved_and_replicated() {
    let primary = start(SMALL_MEMORY);
    let replica = start(SMALL_MEMORY);
    fill_stream(&primary);
    assert_eq!(ask(&mut replica.connect(), &format!("replicaof 127.0.0.1 {}", primary.port)), "OK");
    consume(&primary, "first");
    let mut client = primary.connect();
    ask(&mut client, "incr last");
    assert_eq!(ask(&mut client, "wait 1 0"), "Integer(1)");
    assert_eq!(ask(&mut client, "save"), "OK");
    let expected = digest(&primary);
    assert_eq!(digest(&replica), expected);
    assert_within_memory(&primary);
    assert_within_memory(&replica);
    let restarted = Server::start_in(primary.kill(), &options(SMALL_MEMORY)).unwrap();
    assert_eq!(digest(&restarted), expected);
    consume(&restarted, "second");
    assert_within_memory(&restarted);
    ask(&mut restarted.connect(), "xtrim log maxlen 1");
    restarted.wait_for_info("tier_live_bytes", 0);
}

#[test]
fn a_queue_of_five_times_maxmemory_survives_a_rewrite_and_a_kill() {
    let settings = format!(
        "{SMALL_MEMORY} --appendonly yes --aof-use-rdb-preamble no --auto-aof-rewrite-min-size 40mb"
    );
    let server = start(&settings);
    fill_list(&server);
    server.wait_for_info_that("aof_rewrites", |count| count > 0);
    server.wait_for_info("aof_rewrite_in_progress", 0);
    assert_within_memory(&server);
    let server = Server::start_in(server.kill(), &options(&settings)).unwrap();
    assert_eq!(ask(&mut server.connect(), "rename queue renamed"), "OK");
    each_key(
        &server,
        0..COUNT,
        |_| request(&["lpop", "renamed"]),
        |at, reply| {
            assert!(reply.as_bytes() == Some(value(at, 0).as_bytes()), "element {at}");
        },
    );
    assert_within_memory(&server);
    server.wait_for_info("tier_live_bytes", 0);
}

#[test]
fn a_request_for_more_than_the_process_can_hold_changes_nothing() {
    let server = start(&format!("{SMALL_MEMORY} --maxmemory-process 80mb"));
    fill_list(&server);
    fill_stream(&server);
    let mut client = server.connect();
    ask(&mut client, "xgroup create log group 0");
    for line in [
        "lrange queue 0 -1",
        "lpop queue 100000",
        "lmpop 1 queue right count 100000",
        "sort queue alpha limit 0 1",
        "dump queue",
        "dump log",
        "xrange log - +",
        "xread streams log 0",
        "xreadgroup group group worker noack streams log >",
    ] {
        assert!(ask(&mut client, line).starts_with("OOM "), "{line}");
    }
    assert_eq!(ask(&mut client, "llen queue"), format!("Integer({COUNT})"));
    assert!(ask(&mut client, "xreadgroup group group worker count 1 streams log >").len() > 8_000);
    assert!(server.info("memory_refused_requests") >= 9);
}

#[test]
fn commands_return_the_same_replies_for_cold_chunks() {
    let small = "--list-max-listpack-size 3 --stream-node-max-entries 3";
    let servers = [start(&format!("{ALL_COLD} {small}")), start(small)];
    let mut clients = servers.each_ref().map(Server::connect);
    for at in 1..=60 {
        compare(&mut clients, &format!("rpush l e{}; xadd s {at}-0 f v{at}", at % 7));
    }
    assert_eq!(servers[0].info("tier_keys"), 0);
    assert!(servers[0].info("tier_segments") > 0);
    compare(
        &mut clients,
        "lindex l 30; lset l 31 x; linsert l before x y; lpos l e3 count 0; lrem l -3 e2; copy l m; ltrim l 5 -6
         lmove l m left right; rpop l 20; sort m alpha; lrange l 0 -1; lrange m 0 -1
         xdel s 20-0 21-0 22-0 59-0 60-0 58-0; xadd s 61-0 f v; xrevrange s 40 10; copy s t; xtrim s minid 17
         xgroup create s g 0; xreadgroup group g c count 9 streams s >; xack s g 17-0 18-0; xtrim s maxlen 5 acked
         xautoclaim s g d 0 0 justid; xsetid t 70-0; xtrim t maxlen ~ 10; xrange s - +; xrange t - +; debug digest",
    );
    // The script is rolled back when it turns out to need every shard, and runs again.
    let script = "redis.call('xtrim', 's', 'maxlen', 20); redis.call('xdel', 's', '45-0'); redis.call('lrem', 'm', 0, 'e4')
                  return #redis.call('keys', '*')";
    for client in &mut clients {
        assert_eq!(client.call(&["eval", script, "2", "s", "m"]).as_integer(), Some(4));
    }
    compare(&mut clients, "xrange s - +; lrange m 0 -1; debug reload; debug digest");
}

#[test]
fn a_corrupt_chunk_fails_its_command_and_the_snapshot() {
    let server = start(&format!("{ALL_COLD} --list-max-listpack-size 1"));
    let mut client = server.connect();
    ask(&mut client, "rpush list first vulnerable last");
    ask(&mut client, "ping");
    wait_until(|| corrupt(&server, b"vulnerable") > 0, || "the chunk is not on disk".to_owned());
    assert!(client.call(&["lindex", "list", "1"]).as_error().unwrap().starts_with("IOERR"));
    assert!(client.call(&["save"]).as_error().is_some());
    assert_eq!(client.call(&["lindex", "list", "0"]).as_bytes(), Some(&b"first"[..]));
}

#[test]
fn the_fields_of_a_cold_hash_expire() {
    let server = start(ALL_COLD);
    let mut client = server.connect();
    let many = (0..600).map(|at| format!("f{at} v")).collect::<Vec<_>>().join(" ");
    for line in ["hset small a 1 b 2", &format!("hset large a 1 {many}"), "hset emptied a 1"] {
        ask(&mut client, line);
    }
    ask(&mut client, "debug set-active-expire 0");
    for key in ["small", "large", "emptied"] {
        ask(&mut client, &format!("hpexpire {key} 50 fields 1 a"));
    }
    server.wait_for_info("tier_keys", 3);
    ask(&mut client, "debug set-active-expire 1");
    let has_expired = || ask(&mut client, "info stats").contains("expired_subkeys:3");
    wait_until(has_expired, || "the fields do not expire".to_owned());
    let lengths = ["hlen small", "hlen large", "dbsize"].map(|line| ask(&mut client, line));
    assert_eq!(lengths, ["Integer(1)", "Integer(600)", "Integer(2)"]);
}

#[test]
fn hashes_whose_fields_expired_during_a_restart_load_within_memory() {
    let settings = format!("{SMALL_MEMORY} --appendonly yes --appendfsync always");
    let server = start(&settings);
    ask(&mut server.connect(), "debug set-active-expire 0");
    append(&server, |at, value| {
        let script = "redis.call('hset', KEYS[1], 'short', 1, 'long', ARGV[1])
                      redis.call('hpexpire', KEYS[1], 20, 'fields', 1, 'short')";
        request(&["eval", script, "1", &at.to_string(), value])
    });
    let server = Server::start_in(server.kill(), &options(&settings)).unwrap();
    let mut client = server.connect();
    let expected = format!("expired_subkeys:{COUNT}");
    base::poll::until(|| ask(&mut client, "info stats").contains(&expected));
    assert_within_memory(&server);
}

#[test]
fn a_queue_that_fills_the_disk_refuses_writes_and_can_be_drained() {
    let server = start("--storage-provider flash tier 16mb --maxmemory 16mb");
    let mut client = server.connect();
    let is_rejected = |at: &usize| {
        let reply = client.call(&["rpush", "queue", &value(*at, 0)]);
        reply.as_error().is_some_and(|error| error.starts_with("OOM"))
    };
    let stored = (0..COUNT).find(is_rejected).expect("an OOM error");
    assert!(ask(&mut client, "info tier").contains("tier_status:disk_full"));
    let pop = |_| request(&["lpop", "queue"]);
    each_key(&server, 0..stored, pop, |at, reply| {
        assert!(reply.as_bytes() == Some(value(at, 0).as_bytes()), "element {at}");
    });
    base::poll::until(|| ask(&mut client, "set key value") == "OK");
}
