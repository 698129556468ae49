//! Regions that are replication groups or clusters.

use crate::support::active_active::{
    UNREACHABLE, expect, run, start, synchronize, synchronize_fully, wait_for,
};
use crate::support::cluster::{self, Node};
use crate::support::server::wait_until;

#[test]
fn a_promoted_replica_sends_what_its_primary_has_not() {
    let primary = start("a", &[]);
    let replica = start("a", &["--replicaof", "127.0.0.1", &primary.port.to_string()]);
    let mut servers = vec![primary, start("b", &[])];
    run(&servers[1], "rpush list b");
    run(&servers[0], "mset count 1 doomed 1");
    synchronize_fully(&servers);
    crate::support::active_active::partition(&servers);
    for line in ["incr count", "del doomed", "rpush list a"] {
        run(&servers[0], line);
    }
    run(&servers[1], "incr count");
    wait_for(&replica, "lrange list 0 -1", "b a");
    servers[0] = replica;
    expect(&servers[0], "replicaof no one", "OK");
    run(&servers[0], "incr count");
    synchronize_fully(&servers);
    expect(&servers[1], "mget count doomed", "4 nil");
    expect(&servers[1], "lrange list 0 -1", "b a");
    assert_eq!(servers[0].info("region_full_syncs"), 0);
}

#[test]
fn the_address_of_a_replica_leads_to_its_primary() {
    let servers = [start("a", &[]), start("b", &[])];
    let replica = start("b", &["--replicaof", "127.0.0.1", &servers[1].port.to_string()]);
    servers[0].connect().set("region-peers", &format!("b=127.0.0.1:{}", replica.port));
    for server in [&servers[1], &replica] {
        server.connect().set("region-peers", &format!("a=127.0.0.1:{}", servers[0].port));
    }
    run(&servers[0], "set key value");
    wait_for(&replica, "get key", "value");
    synchronize(&servers);
}

#[test]
fn the_successor_of_a_primary_that_hangs_is_accepted() {
    let servers = [start("a", &[]), start("b", &[])];
    let replica = start("a", &["--replicaof", "127.0.0.1", &servers[0].port.to_string()]);
    let both = format!("a=127.0.0.1:{},127.0.0.1:{}", servers[0].port, replica.port);
    servers[1].connect().set("region-peers", &both);
    for server in [&servers[0], &replica] {
        server.connect().set("region-peers", &format!("b=127.0.0.1:{}", servers[1].port));
    }
    run(&servers[1], "incr count");
    wait_for(&replica, "get count", "1");
    servers[0].freeze();
    expect(&replica, "replicaof no one", "OK");
    run(&replica, "incr count");
    wait_for(&servers[1], "get count", "2");
}

#[test]
fn a_connection_that_does_not_lead_to_a_primary_is_replaced() {
    let absent = ports::free(1).unwrap().to_string();
    let replica = start(
        "b",
        &["--replicaof", "127.0.0.1", &absent, "--region-peers", &format!("a=127.0.0.1:{absent}")],
    );
    let _server = start("a", &["--region-peers", &format!("b=127.0.0.1:{}", replica.port)]);
    let link = || {
        let list = run(&replica, "client list");
        let line = list.lines().find(|line| line.contains("cmd=region|sync"))?;
        line.split(' ').next().map(str::to_owned)
    };
    let mut ids = std::collections::BTreeSet::new();
    let has_reconnected = || {
        ids.extend(link());
        ids.len() > 1
    };
    wait_until(has_reconnected, || run(&replica, "client list"));
}

/// Runs `line` on the node that serves its key.
fn routed(nodes: &[Node], line: &str) -> String {
    let mut reply = String::new();
    let is_served = |reply: &str| {
        !["MOVED", "CLUSTERDOWN", "TRYAGAIN"].iter().any(|code| reply.starts_with(code))
    };
    let mut attempt = || {
        nodes.iter().any(|node| {
            reply = run(&node.server, line);
            is_served(&reply)
        })
    };
    wait_until(&mut attempt, || format!("no node serves {line}"));
    reply
}

#[test]
fn clusters_with_different_shards_converge_while_slots_move_and_primaries_change() {
    const KEYS: usize = 30;
    let large = cluster::cluster_with(&["--region-name", "a"]);
    let small =
        [cluster::start_with(tempfile::tempdir().unwrap(), &["--region-name", "b"]).ok().unwrap()];
    small[0].ok("cluster addslotsrange 0 16383");
    let list = |nodes: &[Node], name: &str, port: u16| {
        let peers = format!("{name}=127.0.0.1:{port}");
        for node in nodes {
            node.server.connect().set("region-peers", &peers);
        }
    };
    let write = |round: usize| {
        for (nodes, key) in [&large[..], &small]
            .into_iter()
            .flat_map(|nodes| (0..KEYS).map(move |key| (nodes, key)))
        {
            routed(nodes, &format!("incr count:{key}"));
            routed(nodes, &format!("rpush list:{key} {round}"));
        }
    };
    let converge = |rounds: usize| {
        list(&large, "b", small[0].server.port);
        list(&small, "a", large[1].server.port);
        for (nodes, key) in [&large[..], &small]
            .into_iter()
            .flat_map(|nodes| (0..KEYS).map(move |key| (nodes, key)))
        {
            for line in [format!("get count:{key}"), format!("llen list:{key}")] {
                let is_exact = || routed(nodes, &line) == (2 * rounds).to_string();
                wait_until(is_exact, || {
                    format!("{line}: {} after {rounds} rounds", routed(nodes, &line))
                });
            }
        }
    };
    write(1);
    converge(1);
    small[0].server.wait_for_info("region_records", 0);
    // The slots move with writes that the other region has not received.
    list(&large, UNREACHABLE, 1);
    list(&small, UNREACHABLE, 1);
    write(2);
    let target = large[0].ask("cluster myid");
    large[2].ok(&format!("cluster migrateslots slotsrange 10923 14000 node {target}"));
    large[0].wait("cluster nodes", |text| {
        text.lines().any(|line| line.contains("myself") && line.contains("10923-14000"))
    });
    write(3);
    large[3].ok("cluster failover");
    large[3].wait("info replication", |text| text.contains("role:master"));
    write(4);
    converge(4);
    assert!(large.iter().chain(&small).all(|node| node.server.info("region_full_syncs") == 0));
    assert!(
        routed(&large, "migrate 127.0.0.1 1 count:1 0 10")
            .contains("not allowed with active-active")
    );
}
