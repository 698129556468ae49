//! Regions at their memory limit.

use crate::support::active_active::{
    expect, partition, run, shown, start, synchronize, synchronize_fully, wait_for,
};
use crate::support::cluster;
use crate::support::server::{FEW_LOOPS, Server, wait_until};

fn frequency(server: &Server, key: &str) -> u32 {
    run(server, &format!("object freq {key}")).parse().unwrap()
}

#[test]
fn reads_in_another_region_raise_the_frequency_and_its_writes_retain_it() {
    let options =
        "--maxmemory 1gb --maxmemory-policy allkeys-lfu --lfu-log-factor 0 --lfu-decay-time 0";
    let options: Vec<_> = options.split(' ').collect();
    let servers = ["a", "b"].map(|name| start(name, &options));
    let [writer, reader] = &servers;
    run(writer, "mset hot 1 cold 1");
    synchronize(&servers);
    let cold = frequency(writer, "cold");
    let changes = writer.info("rdb_changes_since_last_save");
    let hits = writer.info("keyspace_hits");
    let mut watcher = writer.connect();
    watcher.call(&["watch", "hot"]);
    // OBJECT FREQ counts as a hit.
    let mut queries = 0;
    let is_hot = || {
        queries += 1;
        run(reader, &format!("mget{}", " hot".repeat(50)));
        frequency(writer, "hot") == 255
    };
    wait_until(is_hot, || frequency(writer, "hot").to_string());
    watcher.call(&["multi"]);
    watcher.call(&["ping"]);
    assert_eq!(shown(&watcher.call(&["exec"])), "PONG");
    assert_eq!(writer.info("rdb_changes_since_last_save"), changes);
    assert_eq!(writer.info("keyspace_hits"), hits + queries);
    assert_eq!(frequency(writer, "cold"), cold);

    run(writer, "set hot 2");
    expect(writer, "region wait 1 0", "1");
    assert_eq!(frequency(reader, "hot"), 255);
}

#[test]
fn a_write_that_arrives_late_counts_as_an_access_at_its_own_time() {
    let servers = ["a", "b"].map(|name| start(name, &[]));
    synchronize(&servers);
    partition(&servers);
    run(&servers[0], "set text 1");
    run(&servers[0], "hset hash field 1");
    let idle_s = |server, key| run(server, &format!("object idletime {key}")).parse::<u64>();
    wait_until(|| idle_s(&servers[0], "hash").is_ok_and(|idle_s| idle_s >= 3), String::new);
    synchronize(&servers);
    for key in ["text", "hash"] {
        assert!(idle_s(&servers[1], key).unwrap() >= 2, "{key}");
    }
}

#[test]
fn deleted_and_expired_keys_do_not_fill_the_memory_during_a_partition() {
    let servers = [start("a", &[])];
    let server = &servers[0];
    partition(&servers);
    server.connect().set("region-catch-up-timeout", "0");
    let strings = "for i = 1, 5000 do redis.call('set', i, 1) redis.call('del', i) end";
    server.connect().call(&["eval", strings, "0"]);
    run(server, "set session 1 px 100");
    wait_for(server, "dbsize", "0");
    run(server, "set last 1");
    // Another set of peers causes a sweep, after which the number of records is exact.
    server.connect().set("region-peers", "other=127.0.0.1:1");
    server.wait_for_info_that("region_records", |records| (1..100).contains(&records));
}

#[test]
fn a_region_that_cannot_evict_stops_merging_above_its_limit() {
    let servers = [start("a", &[]), start("b", &FEW_LOOPS)];
    synchronize(&servers);
    let limit = servers[1].info("used_memory") + (2 << 20);
    servers[1].connect().set("maxmemory", &limit.to_string());
    let mut client = servers[0].connect();
    let value = "x".repeat(100_000);
    for key in 0..400 {
        client.call(&["set", &key.to_string(), &value]);
    }
    wait_for(&servers[0], "info region", "the peer is out of memory");
    expect(&servers[0], "region wait 1 100", "0");
    let keys: u64 = run(&servers[1], "dbsize").parse().unwrap();
    assert!(keys < 200, "{keys} keys");
    servers[1].connect().set("maxmemory", "0");
    synchronize(&servers);
    expect(&servers[1], "dbsize", "400");
}

#[test]
fn full_caches_evict_mostly_the_same_keys_after_a_partition() {
    const KEYS: u64 = 3_000;
    let servers =
        ["a", "b", "c"].map(|name| start(name, &["--maxmemory-policy", "allkeys-random"]));
    for (region, server) in servers.iter().enumerate() {
        let fill = "for i = 1, ARGV[2] do redis.call('set', ARGV[1] .. ':' .. i, string.rep('x', 4000)) end";
        server.connect().call(&["eval", fill, "0", &region.to_string(), &KEYS.to_string()]);
    }
    // Each region now has to evict two thirds of the same keys, before it receives the evictions of the others.
    synchronize_fully(&servers);
    partition(&servers);
    for server in &servers {
        let limit = server.info("used_memory") - 2 * KEYS * 4_096;
        server.connect().set("maxmemory", &limit.to_string());
        server.wait_for_info_that("evicted_keys", |count| count > KEYS);
    }
    synchronize(&servers);
    // With independent choices, a ninth of the capacity would remain.
    let keys: u64 = run(&servers[0], "dbsize").parse().unwrap();
    assert!(keys > KEYS / 3, "{keys} keys remain");
}

#[test]
fn a_region_without_clients_evicts_for_the_writes_that_it_receives() {
    let servers = [start("a", &[]), start("b", &["--maxmemory-policy", "allkeys-lru"])];
    synchronize(&servers);
    let limit = servers[1].info("used_memory") + (1 << 20);
    servers[1].connect().set("maxmemory", &limit.to_string());
    let fill = "for i = 1, 200 do redis.call('set', i, string.rep('x', 100000)) end";
    servers[0].connect().call(&["eval", fill, "0"]);
    let keys = || run(&servers[0], "dbsize").parse::<u64>().unwrap();
    wait_until(|| keys() < 50, || keys().to_string());
}

#[test]
fn a_cluster_node_evicts_only_from_the_slots_that_it_serves() {
    let nodes =
        cluster::primaries(1, &["--region-name", "a", "--cluster-require-full-coverage", "no"]);
    let node = &nodes[0];
    // The tags are in the slots 3300 and 7365.
    node.ok("mset {b}1 x {b}2 x");
    node.ok("mset {c}1 x {c}2 x");
    node.ok("cluster delslots 3300");
    node.ok("config set maxmemory-policy allkeys-random maxmemory 1");
    let is_evicted = || {
        node.ask("set {c}3 x").contains("OOM")
            && run(&node.server, "cluster countkeysinslot 7365") == "0"
    };
    wait_until(is_evicted, || node.ask("info memory"));
    expect(&node.server, "cluster countkeysinslot 3300", "2");
}
