//! Active-active replication between real servers. A partition is a period in which a region lists no reachable peers.

mod absence;
mod backlog;
mod backups;
mod conflicts;
mod declarations;
mod definitions;
mod eviction;
mod failovers;
mod keydb;
mod large_keys;
mod random_conflicts;
mod refusals;
mod restarts;
mod topologies;

use crate::support::active_active::{
    NAMES, expect, partition, regions, run, run_all, shown, start, start_in, synchronize,
    synchronize_fully, wait_for,
};
use crate::support::server::{FEW_LOOPS, Process, Server};
use std::process::Stdio;

#[test]
fn five_regions_converge() {
    let servers = regions(5);
    for (server, name) in servers.iter().zip(NAMES) {
        run(server, "incr count");
        run(server, &format!("rpush order {name}"));
        run(server, "xadd log * n 1");
    }
    synchronize_fully(&servers);
    for server in &servers {
        expect(server, "get count", "5");
        expect(server, "lrange order 0 -1", "a b c d e");
        expect(server, "dbsize", "3");
        assert_eq!(run(server, "info keyspace").matches("keys=").count(), 1);
    }
}

#[test]
fn a_region_that_restarts_with_older_data_or_none_catches_up() {
    let mut servers = regions(2);
    for line in
        ["set doomed 1", "sadd tags old", "incrby count 10", "rpush queue 1", "set hash string"]
    {
        run(&servers[0], line);
    }
    synchronize_fully(&servers);
    expect(&servers[1], "save", "OK");
    for line in
        ["del doomed hash", "hset hash f v", "sadd tags newer", "incrby count 5", "rpush queue 2"]
    {
        run(&servers[1], line);
    }
    synchronize_fully(&servers);
    for (is_empty, count, tags) in [(false, "16", "3"), (true, "17", "4")] {
        let dir = servers.pop().unwrap().kill();
        servers.push(start_in(if is_empty { tempfile::tempdir().unwrap() } else { dir }, "b", &[]));
        expect(&servers[1], "exists doomed", if is_empty { "0" } else { "1" });
        // These writes precede the full sync.
        for line in ["incr count", &format!("sadd tags {count}"), &format!("rpush queue {count}")] {
            run(&servers[1], line);
        }
        synchronize_fully(&servers);
        assert_eq!(servers[1].info("region_full_syncs"), 1);
        for server in &servers {
            expect(server, "exists doomed", "0");
            expect(server, "get count", count);
            expect(server, "scard tags", tags);
            expect(server, "hget hash f", "v");
        }
    }
    expect(&servers[0], "lrange queue 0 -1", "1 2 16 17");
}

#[test]
fn existing_keys_of_a_new_region_count_as_its_writes() {
    let mut servers = regions(2);
    run(&servers[0], "sadd tags a");
    synchronize_fully(&servers);
    let plain = Server::start(&[]);
    for line in
        ["sadd tags c", "rpush list 1 2", r#"json.set doc $ {"x":1}"#, "set own v ex 1000", "save"]
    {
        run(&plain, line);
    }
    servers.push(start_in(plain.kill(), "c", &[]));
    synchronize_fully(&servers);
    expect(&servers[1], "sort tags alpha", "a c");
    expect(&servers[1], "lrange list 0 -1", "1 2");
    expect(&servers[1], "json.get doc", r#"{"x":1}"#);
    assert_eq!(run(&servers[1], "pexpiretime own"), run(&servers[2], "pexpiretime own"));
}

#[test]
fn flushes_and_evictions_delete_in_every_region() {
    let servers = regions(2);
    run(&servers[0], "incrby count 5");
    run(&servers[0], "rpush list a");
    synchronize(&servers);
    partition(&servers);
    expect(&servers[0], "flushall", "OK");
    run(&servers[1], "incr count");
    synchronize_fully(&servers);
    expect(&servers[1], "keys *", "count");
    expect(&servers[1], "get count", "1");
    run(&servers[0], "config set maxmemory-policy allkeys-random maxmemory 1");
    wait_for(&servers[1], "dbsize", "0");
}

#[test]
fn a_flush_removes_what_its_region_has_seen_and_outlasts_a_failover() {
    let mut servers = regions(2);
    let replica = start("a", &["--replicaof", "127.0.0.1", &servers[0].port.to_string()]);
    servers[0].connect().fill(2_000);
    run_all(&servers[0], "rpush list a; hset hash old 1; incrby count 5");
    let mut other = servers[0].connect();
    other.call(&["select", "1"]);
    other.call(&["set", "spared", "1"]);
    synchronize_fully(&servers);
    partition(&servers);
    run_all(&servers[1], "rpush list b; hset hash new 1; incr count; set own 1");
    run_all(&servers[0], "sadd recent a; flushdb; set later 1");
    wait_for(&replica, "get later", "1");
    servers[0] = replica;
    expect(&servers[0], "replicaof no one", "OK");
    synchronize_fully(&servers);
    for server in &servers {
        expect(server, "dbsize", "5");
        expect(server, "mget count own later", "1 1 1");
        expect(server, "lrange list 0 -1", "b");
        expect(server, "hkeys hash", "new");
        assert!(run(server, "info keyspace").contains("db1:keys=1,"));
        assert_eq!(server.info("region_full_syncs"), 0);
    }
}

#[test]
fn a_region_that_has_run_without_its_name_does_not_double_its_lists() {
    let mut servers = regions(2);
    run_all(&servers[0], "rpush list a b a; lpush list c");
    synchronize_fully(&servers);
    expect(&servers[1], "save", "OK");
    let plain = Server::start_in(servers.remove(1).kill(), &[]).ok().unwrap();
    run_all(&plain, "rpush list own; save");
    servers.push(start_in(plain.kill(), "b", &[]));
    synchronize_fully(&servers);
    expect(&servers[0], "sort_ro list alpha", "a a b c own");
}

#[test]
fn regions_that_start_from_the_same_snapshot_do_not_multiply_its_data() {
    let start_with_copy = |name: &str| {
        let plain = Server::start(&[]);
        for line in ["rpush list 1 2 1", "incrby count 5", "xadd log 1-1 f v", "save"] {
            run(&plain, line);
        }
        start_in(plain.kill(), name, &[])
    };
    let servers = [start_with_copy("a"), start_with_copy("b")];
    run(&servers[1], "rpush list 3");
    synchronize(&servers);
    expect(&servers[0], "lrange list 0 -1", "1 2 1 3");
    expect(&servers[0], "get count", "5");
    expect(&servers[0], "xlen log", "1");
}

#[test]
fn a_region_that_receives_the_deletion_of_an_expired_key_reports_an_expiry() {
    let servers = regions(2);
    run(&servers[1], "debug set-active-expire 0");
    run(&servers[1], "config set notify-keyspace-events Exg");
    let mut subscriber = servers[1].connect();
    subscriber.call(&["subscribe", "__keyevent@0__:expired"]);
    subscriber.call(&["subscribe", "__keyevent@0__:del"]);
    run(&servers[0], "debug set-active-expire 0");
    run(&servers[0], "set session v px 1");
    synchronize(&servers);
    run(&servers[0], "debug set-active-expire 1");
    assert_eq!(shown(&subscriber.reply()), "message __keyevent@0__:expired session");
}

#[test]
fn evictions_do_not_cause_more_evictions() {
    let servers = [start("a", &FEW_LOOPS), start("b", &[])];
    // Only the first region evicts, so only its records and buffers matter.
    let mut client = servers[0].connect();
    let value = "v".repeat(10_000);
    for key in 0..600 {
        client.call(&["set", &key.to_string(), &value]);
    }
    synchronize_fully(&servers);
    let limit = servers[0].info("used_memory") - 1_500_000;
    client.set("maxmemory-policy", "allkeys-lru");
    client.set("maxmemory", &limit.to_string());
    servers[0].wait_for_info_that("evicted_keys", |count| count > 0);
    synchronize_fully(&servers);
    let remaining: u64 = run(&servers[1], "dbsize").parse().unwrap();
    assert!(remaining > 200, "{remaining} keys remain");
}

#[test]
fn a_backup_of_one_region_is_restored_into_all() {
    let servers = regions(2);
    for line in ["incrby count 2", "rpush list a", "hset hash a 1", r#"json.set doc $ {"x":1}"#] {
        run(&servers[0], line);
    }
    synchronize_fully(&servers);
    let store = tempfile::tempdir().unwrap();
    let address = |server: &Server| format!("127.0.0.1:{}", server.port);
    let mut command =
        crate::support::backup::command(&["run", &address(&servers[0])], store.path());
    let process = Process(command.stdout(Stdio::null()).spawn().unwrap());
    let mut client = servers[0].connect();
    let mut write_and_wait = |value: &str| {
        client.call(&["set", "text", value]);
        crate::support::backup::wait_until_stored(&mut client);
    };
    write_and_wait("early");
    // The log has these writes as patches.
    for line in ["incrby count 3", "rpush list b", "hset hash b 2", "xadd log 1-1 f v"] {
        run(&servers[1], line);
    }
    synchronize(&servers);
    write_and_wait("late");
    drop(process);
    let digest = run(&servers[0], "debug digest");
    for line in ["del hash log doc", "incr count", "lpop list", "set text wrong"] {
        run(&servers[0], line);
    }
    synchronize(&servers);
    let plain = Server::start(&["--enable-debug-command", "yes"]);
    for target in [&servers[1], &plain] {
        crate::support::backup::backup(&["restore", &address(target)], store.path());
    }
    synchronize(&servers);
    for server in servers.iter().chain([&plain]) {
        expect(server, "mget count text", "5 late");
        expect(server, "lrange list 0 -1", "a b");
        expect(server, "debug digest", &digest);
    }
    // The restored values merge like any others.
    for server in &servers {
        run(server, "incr count");
    }
    synchronize(&servers);
    expect(&servers[0], "get count", "7");
}

#[test]
fn a_pattern_finds_the_settings_of_regions() {
    let server = start("a", &[]);
    assert!(run(&server, "config get region*").contains("region-name a region-peers"));
    assert!(!run(&server, "config get re*").contains("region-name"));
}
