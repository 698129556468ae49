//! A region that has lost data must not destroy confirmed data in the others.

use crate::support::active_active::{
    attempt, connect, expect, partition, regions, run, run_all, shown, start, start_in,
    synchronize, synchronize_fully, wait_for,
};
use crate::support::server::{Process, Server, request, wait_until};
use crate::support::{backup, cluster};
use std::fs;
use tempfile::TempDir;

const TIMEOUT: &str = "--region-catch-up-timeout";
const LOADING: &str = "LOADING Redis is loading the dataset in memory";

fn peer(name: &str, server: &Server) -> String {
    format!("{name}=127.0.0.1:{}", server.port)
}

/// Starts a region that lists `first` and never stops waiting. `first` does not have its new address yet.
fn start_waiting(dir: TempDir, name: &str, first: &Server) -> Server {
    start_in(dir, name, &[TIMEOUT, "9999", "--region-peers", &peer("a", first)])
}

/// Runs `before` and `after` in two regions. Returns the first, and a snapshot of the second from between the two.
fn lose_writes(before: &str, after: &str) -> (Server, TempDir) {
    let mut servers = regions(2);
    run_all(&servers[0], before);
    synchronize_fully(&servers);
    expect(&servers[1], "save", "OK");
    run_all(&servers[0], after);
    synchronize_fully(&servers);
    partition(&servers);
    (servers.remove(0), servers.remove(0).kill())
}

#[test]
fn a_restarted_region_neither_serves_nor_evicts_until_it_has_caught_up() {
    let (first, dir) = lose_writes(
        "setbit bits 1 1; bf.add filter a",
        "setbit bits 2 1; bf.add filter b; set lock a",
    );
    let second = start_waiting(dir, "b", &first);
    run(&second, "config set maxmemory-policy allkeys-random maxmemory 1");
    for line in ["setbit bits 3 1", "get bits", "flushall", "eval return 0", "keys *"] {
        assert_eq!(attempt(&second, line), LOADING, "{line}");
    }
    let mut client = second.connect();
    client.call(&["multi"]);
    assert_eq!(shown(&client.call(&["del", "bits"])), LOADING);
    assert_eq!(second.infos(["region_catching_up", "evicted_keys"]), [1, 0]);
    run(&second, "config set maxmemory 0");
    // Sentinels and replicas are served.
    assert_eq!(attempt(&second, "ping"), "PONG");
    assert_eq!(attempt(&second, "publish __sentinel__:hello text"), "0");
    let replica = start("b", &["--replicaof", "127.0.0.1", &second.port.to_string()]);
    wait_for(&replica, "info replication", "master_link_status:up");
    let servers = [first, second];
    connect(&servers);
    run_all(&servers[1], "setbit bits 3 1; bf.add filter c; set lock b nx");
    synchronize(&servers);
    expect(&servers[0], "bitcount bits", "3");
    expect(&servers[0], "bf.mexists filter a b c", "1 1 1");
    expect(&servers[0], "get lock", "a");
}

#[test]
fn the_timeout_and_the_override_end_the_wait() {
    let first = start("a", &[]);
    for timeout in ["0", "1"] {
        let second = start_waiting(tempfile::tempdir().unwrap(), "b", &first);
        assert_eq!(second.info("region_catching_up"), 1);
        second.connect().set("region-catch-up-timeout", timeout);
        expect(&second, "set key value", "OK");
    }
}

#[test]
fn writes_that_a_stale_region_accepts_are_concurrent_with_those_that_it_has_lost() {
    let (first, dir) = lose_writes(
        "mset text old doomed old; set session s ex 5000; hset hash f old; sadd set a; incrby reset 4; pfadd seen a",
        "mset text lost doomed new; expire session 9000; hset hash f new; sadd set b; incrby reset 3; pfadd seen b; \
         incrby count 5; hincrby counts f 6",
    );
    let servers = [first, start_in(dir, "b", &[])];
    run_all(&servers[1], "pexpire session 1");
    wait_for(&servers[1], "exists session", "0");
    run_all(
        &servers[1],
        "expire session 9000; set text latest; del doomed set; hdel hash f; sadd set c; set reset 0; pfadd seen c; \
         set count 0 nx; hsetnx counts f 0; set brief 1; del brief",
    );
    synchronize(&servers);
    for server in &servers {
        expect(server, "mget session text doomed reset count brief", "s latest new 3 5 nil");
        assert!(run(server, "ttl session").parse::<i64>().unwrap() > 5000);
        expect(server, "hget hash f", "new");
        expect(server, "hget counts f", "6");
        expect(server, "sort set alpha", "a b c");
        expect(server, "pfcount seen", "3");
    }
    run(&servers[1], "flushall");
    synchronize(&servers);
    expect(&servers[0], "dbsize", "0");
}

#[test]
fn a_snapshot_from_before_the_first_contact_overwrites_nothing() {
    let plain = Server::start(&[]);
    run_all(&plain, "set text old ex 5000; set count 5; hset hash f old own 1; save");
    let mut servers = regions(2);
    run_all(&servers[0], "set text new; incrby count 7; hset hash f new");
    synchronize_fully(&servers);
    servers[1] = start_in(plain.kill(), "b", &[]);
    run(&servers[1], "incr count");
    synchronize(&servers);
    expect(&servers[0], "mget text count", "new 8");
    expect(&servers[0], "ttl text", "-1");
    expect(&servers[0], "hmget hash f own", "new 1");
}

#[test]
fn two_empty_regions_wait_for_the_third() {
    let mut servers = regions(3);
    run(&servers[0], "setbit bits 0 1");
    synchronize_fully(&servers);
    partition(&servers);
    for (own, name) in [(1, "b"), (2, "c")] {
        servers[own] = start_waiting(tempfile::tempdir().unwrap(), name, &servers[0]);
    }
    for (own, other, name) in [(1, 2, "c"), (2, 1, "b")] {
        let peers = [peer("a", &servers[0]), peer(name, &servers[other])];
        servers[own].connect().set("region-peers", &peers.join(" "));
    }
    expect(&servers[2], "region wait 1 0", "1");
    assert_eq!(attempt(&servers[1], "setbit bits 1 1"), LOADING);
    connect(&servers);
    run(&servers[1], "setbit bits 1 1");
    wait_for(&servers[0], "bitcount bits", "2");
}

#[test]
fn regions_that_restart_together_serve_the_newest_data() {
    let (first, dir) = lose_writes("set key old", "set key new");
    expect(&first, "save", "OK");
    let second = start_waiting(dir, "b", &first);
    let first =
        start_in(first.kill(), "a", &[TIMEOUT, "9999", "--region-peers", &peer("b", &second)]);
    let servers = [first, second];
    connect(&servers);
    expect(&servers[1], "get key", "new");
    expect(&servers[0], "get key", "new");
}

#[test]
fn a_promoted_stale_replica_catches_up_first() {
    let (first, dir) = lose_writes("set key a", "append key b");
    let unusable = Server::start(&["--requirepass", "secret"]);
    let port = unusable.port.to_string();
    let listed = peer("a", &first);
    let options = [TIMEOUT, "9999", "--region-peers", &listed, "--replicaof", "127.0.0.1", &port];
    let servers = [first, start_in(dir, "b", &options)];
    expect(&servers[1], "get key", "a");
    expect(&servers[1], "replicaof no one", "OK");
    assert_eq!(servers[1].info("region_catching_up"), 1);
    connect(&servers);
    expect(&servers[1], "append key c", "3");
    wait_for(&servers[0], "get key", "abc");
}

#[test]
fn an_empty_cluster_node_waits_once_it_has_slots() {
    let start = |options: &[&str]| {
        cluster::start_with(tempfile::tempdir().unwrap(), options).ok().unwrap().server
    };
    let assign_slots = |server: &Server| {
        expect(server, "cluster addslotsrange 0 16383", "OK");
        wait_for(server, "cluster info", "cluster_state:ok");
    };
    let first = start(&["--region-name", "a"]);
    assign_slots(&first);
    expect(&first, "set key a", "OK");
    let second =
        start(&["--region-name", "b", TIMEOUT, "9999", "--region-peers", &peer("a", &first)]);
    expect(&second, "flushall", "OK");
    assign_slots(&second);
    assert_eq!(attempt(&second, "append key b"), LOADING);
    assert_eq!(attempt(&second, "dbsize"), "0");
    let servers = [first, second];
    connect(&servers);
    expect(&servers[1], "append key b", "2");
}

#[test]
fn discarded_writes_are_confirmed_without_another_write() {
    let plain = Server::start(&[]);
    run_all(&plain, "set key old; save");
    let mut servers = regions(2);
    run(&servers[0], "set key new");
    synchronize_fully(&servers);
    servers[1] = start_in(plain.kill(), "b", &[]);
    synchronize_fully(&servers);
    expect(&servers[1], "get key", "new");
}

#[test]
fn a_backup_waits_until_the_region_has_caught_up() {
    for has_replica in [false, true] {
        let first = start("a", &[]);
        run(&first, "set key value");
        let second = start_waiting(tempfile::tempdir().unwrap(), "b", &first);
        let port = second.port.to_string();
        let replica = has_replica.then(|| start("b", &["--replicaof", "127.0.0.1", &port]));
        if let Some(replica) = &replica {
            wait_for(replica, "info replication", "master_link_status:up");
            wait_for(&second, "info replication", "state=online");
        }
        let store = tempfile::tempdir().unwrap();
        let log = tempfile::NamedTempFile::new().unwrap();
        let output = || log.as_file().try_clone().unwrap();
        let mut command =
            backup::command(&["run", &format!("127.0.0.1:{port}"), "--once"], store.path());
        let mut process = Process(command.stdout(output()).stderr(output()).spawn().unwrap());
        let logged = || fs::read_to_string(&log).unwrap();
        wait_until(|| logged().contains("is catching up"), logged);
        let servers = [first, second];
        connect(&servers);
        assert!(process.0.wait().unwrap().success(), "{}", logged());
        let verified = backup::backup(&["verify"], store.path());
        assert!(verified.contains(" 1 key"), "{verified}");
    }
}

#[test]
fn a_stale_region_repeats_its_edits_and_pops_on_the_confirmed_values() {
    let (first, dir) = lose_writes(
        "setbit bits 1 1; bf.add filter a; ts.add series 1 1; rpush jobs 1 2 3",
        "setbit bits 2 1; bf.add filter b; ts.add series 2 2; rpush jobs 4",
    );
    let servers = [first, start_in(dir, "b", &[])];
    run_all(&servers[1], "setbit bits 3 1; setbit bits 4 1; bf.add filter c; ts.add series 3 3");
    expect(&servers[1], "lpop jobs 2", "1 2");
    let mut client = servers[1].connect();
    synchronize_fully(&servers);
    for server in &servers {
        expect(server, "bitcount bits", "4");
        expect(server, "bf.mexists filter a b c", "1 1 1");
        expect(server, "ts.range series - +", "1 1 2 2 3 3");
        expect(server, "lrange jobs 0 -1", "3 4");
    }
    assert_eq!(shown(&client.call(&["region", "wait", "1", "0"])), "1");
}

#[test]
fn no_wait_confirms_a_deletion_that_a_full_sync_has_undone() {
    let (first, dir) = lose_writes("set key old", "set key new");
    let servers = [first, start_in(dir, "b", &[])];
    let mut client = servers[1].connect();
    assert_eq!(shown(&client.call(&["del", "key"])), "1");
    client.send(&request(&["region", "wait", "1", "0"]));
    wait_for(&servers[1], "client list", "cmd=region|wait");
    connect(&servers);
    assert_eq!(client.rest(), b"");
    expect(&servers[1], "get key", "new");
}

#[test]
fn a_wrong_clock_does_not_outlast_its_correction() {
    let wrong = start("b", &["--debug-clock-offset", "7200000"]);
    partition(std::slice::from_ref(&wrong));
    wrong.connect().set("region-catch-up-timeout", "0");
    run_all(&wrong, "set early 1; save");
    let servers = [start("a", &[]), start_in(wrong.kill(), "b", &[])];
    synchronize(&servers);
    partition(&servers);
    // A clock that is ahead advances only by counting writes.
    for (first, second) in [(0, 1), (1, 0)] {
        let busy = "for i = 1, 50000 do redis.call('set', 'other', i) end";
        servers[first].connect().call(&["eval", busy, "0"]);
        run(&servers[first], &format!("set key{first} first"));
        run(&servers[second], &format!("set key{first} second"));
    }
    synchronize(&servers);
    expect(&servers[0], "mget key0 key1 early", "second second 1");
}
