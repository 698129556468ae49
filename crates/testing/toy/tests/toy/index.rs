//! Compares the index with a full scan after random changes of every kind.

use crate::server::{Server, eventually, text};
use base::random::Random;
use std::collections::BTreeSet;

const DATABASES: u64 = 3;

/// Overwrites a small hash, and then changes a large value. That rolls the speculative run back, and the script runs
/// again on the script thread.
const ROLLED_BACK: &str = "redis.call('del', KEYS[1]) redis.call('hset', KEYS[1], 'label', ARGV[1]) \
     if redis.call('toy.append', KEYS[2], '') < 20000 then \
     redis.call('toy.append', KEYS[2], string.rep('x', 20000)) end \
     redis.call('toy.append', KEYS[2], '')";
/// Runs speculatively to its end.
const COMMITTED: &str = "redis.call('del', KEYS[1]) redis.call('hset', KEYS[1], 'label', 'first') \
     redis.call('hset', KEYS[1], 'label', ARGV[1])";

/// Runs one random command. Errors such as WRONGTYPE are part of the test.
fn random_command(server: &mut Server, random: &mut Random) {
    let mut key = || format!("{}:{}", ["in", "in", "out"][index(random, 3)], random.below(20));
    let [key, other] = [(); 2].map(|()| key());
    let db = random.below(DATABASES);
    let other_db = random.below(DATABASES);
    let label = ["red", "green", "7"][index(random, 3)];
    let line = match random.below(100) {
        0..20 => format!("toy.append {key} {label}"),
        20..35 => format!("hset {key} label {label}"),
        35..38 => format!("hset {key} padding {}", "x".repeat(300)),
        38..41 => format!("hdel {key} label"),
        41..44 => format!("hincrby {key} label 1"),
        44..48 => format!("hpexpire {key} 1 fields 1 label"),
        48..53 => format!("pexpire {key} 1"),
        53..56 => format!("expire {key} 1000"),
        56..60 => format!("set {key} string"),
        60..65 => format!("unlink {key} {other}"),
        65..70 => format!("rename {key} {other}"),
        70..75 => format!("copy {key} {other} db {db} replace"),
        75..79 => format!("move {key} {db}"),
        79..85 => format!("select {db}"),
        85..87 => format!("swapdb {db} {other_db}"),
        87 if random.one_in(2) => ["flushdb", "flushdb async", "flushall"][index(random, 3)].into(),
        kind => {
            let script = if kind % 2 == 0 { ROLLED_BACK } else { COMMITTED };
            let reply = server.client.call(&["eval", script, "2", &key, "out:boxed", label]);
            return assert_eq!(text(&reply.unwrap()), "nil");
        }
    };
    let reply = server.run(&line);
    assert!(!reply.starts_with("ERR unknown") && !reply.starts_with("ERR syntax"), "{reply}");
}

fn index(random: &mut Random, len: u64) -> usize {
    usize::try_from(random.below(len)).unwrap()
}

/// Returns what the index must contain, from reading every key.
fn full_scan(server: &mut Server) -> BTreeSet<String> {
    let mut postings = BTreeSet::new();
    for db in 0..DATABASES {
        server.run(&format!("select {db}"));
        for key in server.run("keys in:*").split_terminator(',') {
            let label = match server.run(&format!("type {key}")).as_str() {
                "toy-label" => server.run(&format!("toy.get {key}")),
                "hash" => server.run(&format!("hget {key} label")),
                _ => continue,
            };
            if label != "nil" {
                postings.insert(format!("{db} {key} {label} 1"));
            }
        }
    }
    postings
}

/// Waits until the index equals a full scan, and returns it. They differ only until expired data has been deleted.
fn checked_index(server: &mut Server) -> BTreeSet<String> {
    eventually(|| {
        let scanned = full_scan(server);
        let indexed: BTreeSet<String> =
            server.run("toy.postings").split_terminator(',').map(str::to_owned).collect();
        let extra = &indexed - &scanned;
        let missing = &scanned - &indexed;
        let error = format!("port {}: the index has {extra:?} and lacks {missing:?}", server.port);
        if indexed == scanned { Ok(scanned) } else { Err(error) }
    })
}

/// Waits until both indexes equal their full scans and each other. Returns their size.
fn check_both(primary: &mut Server, replica: &mut Server) -> usize {
    replica.wait_for_info("master_link_status:up");
    eventually(|| {
        let expected = checked_index(primary);
        let found = checked_index(replica);
        if expected == found { Ok(found.len()) } else { Err(format!("{expected:?} {found:?}")) }
    })
}

#[test]
fn the_index_equals_a_full_scan_on_a_primary_and_its_replica() {
    let mut primary = Server::start("");
    let mut replica = Server::start("");
    let mut random = Random::from_seed(39);
    let mut postings = 0;
    primary.check(&[("toy.create in:", "OK")]);
    // A full sync must replace both the keys and the definition.
    replica.check(&[("toy.create out:", "OK"), ("toy.append in:stale red", "3")]);
    for round in 0..12 {
        if round % 4 == 0 {
            replica.check(&[("replicaof no one", "OK")]);
            (0..50).for_each(|_| random_command(&mut replica, &mut random));
            replica.check(&[(&format!("replicaof 127.0.0.1 {}", primary.port), "OK")]);
        }
        (0..300).for_each(|_| random_command(&mut primary, &mut random));
        postings += check_both(&mut primary, &mut replica);
        // A reload drops expired keys without telling the replica, so it follows the check, when none is left.
        if round % 4 == 2 {
            primary.check(&[("debug reload", "OK")]);
        }
    }
    assert!(postings > 100, "only {postings} postings were compared");
    assert!(primary.info("sync_full") >= 3 && primary.info("expired_keys") > 0);
}

#[test]
fn the_index_follows_eviction() {
    let mut server = Server::start("maxmemory-policy allkeys-random\n");
    server.check(&[("toy.create in:", "OK")]);
    let before = server.info("used_memory");
    let padding = "x".repeat(20_000);
    for number in 0..300 {
        server.run(&format!("hset in:{number} label red padding {padding}"));
    }
    let limit = before.midpoint(server.info("used_memory"));
    server.check(&[(&format!("config set maxmemory {limit}"), "OK")]);
    eventually(|| match server.info("evicted_keys") {
        0 => Err("no key was evicted".to_owned()),
        _ => Ok(()),
    });
    server.check(&[("config set maxmemory 0", "OK")]);
    let left = i64::try_from(checked_index(&mut server).len()).unwrap();
    assert_eq!(left + server.info("evicted_keys"), 300);
}
