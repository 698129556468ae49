//! Keys that are sent and stored in parts.

use crate::support::active_active::{
    expect, partition, regions, run, run_all, start, synchronize_fully, wait_for,
};

#[test]
fn large_keys_are_renamed_and_deleted_next_to_concurrent_writes() {
    let servers = regions(2);
    let replica = start("b", &["--replicaof", "127.0.0.1", &servers[1].port.to_string()]);
    let fill = "for i = 1, 3000 do redis.call('rpush', 'list', i) redis.call('xadd', 'stream', i, 'f', i) \
        redis.call('hset', 'hash', i, i) redis.call('zincrby', 'scores', i, i) end";
    servers[0].connect().call(&["eval", fill, "0"]);
    synchronize_fully(&servers);
    partition(&servers);
    run_all(
        &servers[0],
        "rename list list2; rename stream stream2; copy hash hash2; unlink scores",
    );
    run_all(&servers[1], "rpush list b; hset hash2 own 1; zincrby scores 1 7");
    synchronize_fully(&servers);
    wait_for(&replica, "debug digest", &run(&servers[0], "debug digest"));
    for (line, expected) in [
        ("lrange list 0 -1", "b"),
        ("lrange list2 1023 1025", "1024 1025 1026"),
        ("xrange stream2 3000 +", "3000-0 f 3000"),
        ("hlen hash2", "3001"),
        ("zrange scores 0 -1 withscores", "7 1"),
    ] {
        expect(&servers[1], line, expected);
    }
}

#[test]
fn keys_of_several_frames_arrive_as_operations_and_in_a_full_sync() {
    let fill = "local value = string.rep('v', 1000) \
        for i = 1, 2500 do redis.call('rpush', 'list', value .. i) redis.call('hset', 'hash', i, value) \
        redis.call('hset', 'unchanged', i, value) end redis.call('expire', 'hash', 1000)";
    for (backlog_size, has_full_sync) in [("1gb", false), ("16kb", true)] {
        let servers = ["a", "b"].map(|name| start(name, &[]));
        let replica = start("b", &["--replicaof", "127.0.0.1", &servers[1].port.to_string()]);
        servers[0].connect().call(&["eval", fill, "0"]);
        synchronize_fully(&servers);
        let full_syncs = servers[1].info("region_full_syncs");
        partition(&servers);
        servers[0].connect().set("region-backlog-size", backlog_size);
        run_all(&servers[0], "rename list list2; copy hash hash2; hdel hash 1 2");
        run_all(&servers[1], "hdel hash 3; hset hash 2 own");
        if has_full_sync {
            servers[0].wait_for_info_that("region_backlog_memory_bytes", |bytes| bytes < 100_000);
        }
        synchronize_fully(&servers);
        assert_eq!(servers[1].info("region_full_syncs") > full_syncs, has_full_sync);
        wait_for(&replica, "debug digest", &run(&servers[0], "debug digest"));
        for (line, expected) in [
            ("exists list", "0"),
            ("llen list2", "2500"),
            ("hlen hash2", "2500"),
            ("hlen unchanged", "2500"),
            ("hlen hash", "2498"),
            ("hmget hash 1 2 3", "nil own nil"),
        ] {
            expect(&servers[1], line, expected);
        }
        assert!(run(&servers[1], "lindex list2 1024").ends_with("v1025"));
        assert!(run(&servers[1], "ttl hash2").parse::<i64>().unwrap() > 900);
    }
}
