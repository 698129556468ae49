//! Tests the commands that unlock their shards for a [long read](engine::context::long_read).

use crate::harness::Server;
use engine::context::long_read::is_long_read;
use keyspace::{DbId, Keyspace};

const ELEMENTS: usize = 21_000;
const READS: [&str; 17] = [
    "hgetall hash",
    "hvals hash",
    "smembers set",
    "sunion small missing set set",
    "sinter set set",
    "sdiff set small missing",
    "sunion set hash",
    "sintercard 1 set",
    "lrange list 1 -2",
    "sort list desc",
    "sort_ro set alpha limit 5 3",
    "zrevrange sorted 0 -1 withscores",
    "zunion 3 sorted set missing",
    "zdiff 2 sorted small",
    "xrevrange stream + -",
    "dump list",
    "lcs text text len",
];

fn filled() -> Server {
    assert!(is_long_read(ELEMENTS - 2));
    let mut server = Server::new();
    let script = format!(
        "for i = 1, {ELEMENTS} do
            redis.call('hset', 'hash', i, i) redis.call('sadd', 'set', i) redis.call('rpush', 'list', i)
            redis.call('zadd', 'sorted', i, i) redis.call('xadd', 'stream', i, 'f', i)
        end"
    );
    server.run(&[b"eval", script.as_bytes(), b"0"]);
    server.line("sadd small 1 2 x");
    server.line("setrange text 1500 x");
    server
}

/// Returns the reply to `line` with its lines sorted, and the hits and misses that it has counted.
fn observe(server: &mut Server, line: &str) -> (Vec<String>, u64, u64) {
    server.line("config resetstat");
    let mut lines: Vec<String> = server.line(line).lines().map(str::to_owned).collect();
    lines.sort();
    (lines, server.stats().hits.get(), server.stats().misses.get())
}

#[test]
fn replies_and_statistics_equal_those_under_a_lock() {
    let mut server = filled();
    let unlocked = READS.map(|line| observe(&mut server, line));
    assert!(!server.node().data().reservations().any());
    // The reads of a tracking client retain their locks.
    server.check("client tracking on", "+OK\r\n");
    for (line, unlocked) in READS.iter().zip(unlocked) {
        assert!(observe(&mut server, line) == unlocked, "{line}");
    }
}

#[test]
fn results_are_stored_and_expired_elements_are_removed_in_the_keyspace() {
    let mut server = filled();
    let all = format!(":{ELEMENTS}\r\n");
    for line in ["sunionstore to set", "zunionstore to 1 sorted", "sort list store to"] {
        server.check(line, &all);
        server.check("del to", ":1\r\n");
    }
    server.check("pexpiremember set 1 100", ":1\r\n");
    server.line("smembers set");
    base::clock::pass(base::Millis(200));
    assert!(server.line("sunion set small").starts_with(&format!("*{}\r\n", ELEMENTS + 1)));
    assert!(server.logged().iter().any(|line| line.to_lowercase().starts_with("srem set 1")));
}

#[test]
fn a_shared_value_does_not_see_later_changes() {
    let mut server = filled();
    server.node().settings().enable_debug_command.set(conf::ProtectedAction::Yes);
    let keyspace = server.node().data().keyspace();
    for (key, change) in [
        ("hash", "hset hash 1 x"),
        ("set", "srem set 1"),
        ("list", "lset list 10000 x"),
        ("sorted", "zincrby sorted 1 5"),
        ("stream", "xdel stream 10000"),
    ] {
        let digest = format!("debug digest-value {key}");
        let before = server.line(&digest);
        let shard = || keyspace.lock(Keyspace::shard_of(key.as_bytes()));
        let hash = Keyspace::hash(key.as_bytes());
        let shared = shard().share(DbId::ZERO, hash, key.as_bytes()).expect("a collection");
        server.line(change);
        assert_ne!(server.line(&digest), before, "{change}");
        shard().insert(DbId::ZERO, hash, shared);
        assert_eq!(server.line(&digest), before, "{change}");
    }
}
