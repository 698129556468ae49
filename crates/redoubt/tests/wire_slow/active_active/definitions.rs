//! `region-definitions`: function libraries and index definitions reach all regions.

use crate::support::active_active::{
    connect, expect, partition, regions, run, shown, start, start_in, wait_for,
};
use crate::support::cluster;
use crate::support::server::{Server, wait_until};

const ENABLED: [&str; 4] = ["--region-definitions", "yes", "--region-catch-up-timeout", "0"];

/// Loads `library`, whose `function` returns `result`, without replacing a library unless `options` specifies it.
fn load(server: &Server, options: &[&str], library: &str, function: &str, result: &str) {
    let code = format!(
        "#!lua name={library}\nredis.register_function{{function_name='{function}', \
         callback=function() return '{result}' end, flags={{'no-writes'}}}}"
    );
    let command = [&["function", "load"], options, &[&code]].concat();
    assert_eq!(shown(&server.connect().call(&command)), library);
}

#[track_caller]
fn wait_for_indexes(server: &Server, expected: &str) {
    wait_until(|| run(server, "ft._list") == expected, || run(server, "ft._list"));
}

#[test]
fn definitions_converge_after_a_partition_and_restarts() {
    let mut servers = regions(2);
    let replica = start("b", &["--replicaof", "127.0.0.1", &servers[1].port.to_string()]);
    for (server, own) in servers.iter().zip(["a", "b"]) {
        // With SKIPINITIALSCAN, only a rebuilt index has this key.
        run(server, &format!("hset old:{own} tag x"));
        expect(server, "ft.create equal prefix 1 old: skipinitialscan schema tag tag", "OK");
        expect(server, &format!("ft.create {own} prefix 1 {own}: schema tag tag"), "OK");
        load(server, &[], "shared", "version", own);
        run(server, "config set region-definitions yes region-catch-up-timeout 0");
    }
    connect(&servers);
    for server in servers.iter().chain([&replica]) {
        wait_for_indexes(server, "a b equal");
        wait_for(server, "fcall_ro version 0", "b");
    }
    for (server, own) in servers.iter().zip(["old:a", "old:b"]) {
        assert!(!run(server, "ft.search equal * nocontent").contains(own));
    }
    load(&servers[0], &["replace"], "shared", "version", "saved");
    run(&servers[0], "hset a:1 tag x");
    expect(&servers[0], "save", "OK");
    wait_for(&replica, "fcall_ro version 0", "saved");
    wait_for(&servers[1], "ft.search a @tag:{x} nocontent", "1 a:1");

    partition(&servers);
    for line in ["ft.dropindex a dd", "ft.aliasadd current b", "ft.dictadd terms one"] {
        run(&servers[0], line);
    }
    for line in ["hset a:2 tag x", "ft.aliasadd orphan a", "ft.alter b schema add size numeric"] {
        run(&servers[1], line);
    }
    load(&servers[1], &["replace"], "shared", "version", "latest");
    load(&servers[0], &[], "first", "contested", "first");
    load(&servers[1], &[], "second", "contested", "second");
    connect(&servers);
    let check = |server: &Server| {
        wait_for_indexes(server, "b equal");
        wait_for(server, "ft.info current", "size");
        wait_for(server, "ft.dictdump terms", "one");
        wait_for(server, "fcall_ro version 0", "latest");
        wait_for(server, "fcall_ro contested 0", "first");
    };
    for server in servers.iter().chain([&replica]) {
        check(server);
        wait_for(server, "exists a:1", "0");
        wait_for(server, "hget a:2 tag", "x");
    }
    for server in &servers {
        server.wait_for_info("region_definition_errors", 1);
    }
    expect(&servers[0], "function delete second", "OK");
    servers[1].wait_for_info("region_definition_errors", 0);

    // The first region returns with its old snapshot and then empty, and the second one has a new primary.
    servers[1] = replica;
    run(&servers[1], "config set region-definitions yes region-catch-up-timeout 0");
    expect(&servers[1], "replicaof no one", "OK");
    for is_empty in [false, true] {
        let dir = servers.remove(0).kill();
        let dir = if is_empty { tempfile::tempdir().unwrap() } else { dir };
        servers.insert(0, start_in(dir, "a", &ENABLED));
        connect(&servers);
        servers.iter().for_each(check);
    }
}

#[test]
fn definitions_reach_all_shards_and_the_append_only_file() {
    let nodes = cluster::primaries(2, &[&["--region-name", "a"], &ENABLED[..]].concat());
    let options = [&["--appendonly", "yes", "--databases", "1"], &ENABLED[..]].concat();
    let single = start("b", &options);
    single.connect().set("region-peers", &format!("a=127.0.0.1:{}", nodes[1].server.port));
    for node in &nodes {
        node.server.connect().set("region-peers", &format!("b=127.0.0.1:{}", single.port));
    }
    expect(&single, "ft.create one schema tag tag", "OK");
    load(&single, &[], "remote", "remote", "b");
    expect(&nodes[1].server, "ft.create two schema tag tag", "OK");
    load(&nodes[1].server, &[], "local", "own", "a");
    for server in [&single, &nodes[0].server, &nodes[1].server] {
        wait_for_indexes(server, "one two");
        wait_for(server, "function stats", "libraries_count 2");
    }
    // A cluster client sends the command to each shard.
    load(&nodes[0].server, &[], "local", "own", "a");
    expect(&nodes[1].server, "function delete remote", "OK");
    expect(&single, "ft.dropindex two", "OK");
    for server in [&single, &nodes[0].server, &nodes[1].server] {
        wait_for_indexes(server, "one");
        wait_for(server, "function stats", "libraries_count 1");
    }
    expect(&nodes[0].server, "function delete remote", "OK");
    // The reply to a write waits for the file.
    expect(&single, "set key value", "OK");
    let single = start_in(single.kill(), "b", &options);
    expect(&single, "ft._list", "one");
    expect(&single, "fcall_ro own 0", "a");
    expect(&single, "fcall_ro remote 0", "ERR Function not found");
}
