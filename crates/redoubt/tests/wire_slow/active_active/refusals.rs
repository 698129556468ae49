//! Misconfigurations of active-active replication: each is reported with its cause, and loses no data.

use crate::support::active_active::{
    connect, expect, regions, run, start, synchronize_fully, wait_for,
};
use crate::support::cluster;
use crate::support::server::{Server, wait_until};
use std::process::Command;

#[test]
fn a_misconfigured_peer_is_refused_with_the_cause() {
    let server = start("a", &[]);
    run(&server, "set own 1");
    let listed = format!("a=127.0.0.1:{}", server.port);
    let lists = ["--region-peers", &listed, "--region-catch-up-timeout", "0"];
    let with = |name: &str, more: &[&str]| start(name, &[&lists, more].concat());
    for (peer, cause) in [
        (start("a", &[]), "duplicate region name"),
        (with("c", &[]), "belongs to region 'c'"),
        (start("b", &[]), "does not list 'a'"),
        (with("b", &["--debug-clock-offset", "3600000"]), "s behind the peer's"),
        (with("b", &["--databases", "4"]), "the peer has 4 databases"),
        (
            Server::start(&["--active-replica", "yes"]),
            "only one of the two servers has a region-name",
        ),
        (Server::start(&[]), "active-active replication is disabled"),
        (Server::start(&["--rename-command", "region", ""]), "KeyDB and Redis cannot be peers"),
    ] {
        run(&peer, "set other 1");
        server.connect().set("region-peers", &format!("b=127.0.0.1:{}", peer.port));
        wait_for(&server, "region status", cause);
        expect(&server, "keys *", "own");
        expect(&peer, "keys *", "other");
    }
    let peer = with("b", &["--requirepass", "secret"]);
    server.connect().set("region-peers", &format!("b=127.0.0.1:{}", peer.port));
    wait_for(&server, "info region", "rejected the login");
}

#[test]
fn a_second_primary_with_the_name_of_a_region_is_refused() {
    let servers = regions(2);
    let copy = start("a", &[]);
    run(&servers[0], "mset shared original own 1");
    run(&copy, "mset shared copy stray 1");
    let list = |server: &Server, name: &str, other: &Server| {
        server.connect().set("region-peers", &format!("{name}=127.0.0.1:{}", other.port));
    };
    // The copy comes first, while the real region sends nothing.
    list(&servers[1], "a", &servers[0]);
    list(&copy, "b", &servers[1]);
    wait_for(&copy, "info region", "no other region has this region-name");
    synchronize_fully(&servers);
    wait_for(&copy, "info region", "duplicate region name: another primary named 'a'");
    run(&servers[0], "incr own");
    synchronize_fully(&servers);
    expect(&servers[1], "mget shared own stray", "original 2 nil");
    expect(&copy, "mget shared own stray", "copy nil 1");
}

#[test]
fn two_listed_primaries_with_one_name_are_reported_and_retain_their_writes() {
    let twins = [start("a", &[]), start("a", &[])];
    let other = start("b", &[]);
    other
        .connect()
        .set("region-peers", &format!("a=127.0.0.1:{},127.0.0.1:{}", twins[0].port, twins[1].port));
    for (twin, key) in twins.iter().zip(["first", "second"]) {
        run(twin, &format!("set {key} 1"));
        twin.connect().set("region-peers", &format!("b=127.0.0.1:{}", other.port));
    }
    let status = || twins.iter().map(|twin| run(twin, "info region")).collect::<String>();
    wait_until(
        || status().contains("duplicate region name") && status().contains("link=up"),
        status,
    );
    expect(&twins[0], "get first", "1");
    expect(&twins[1], "get second", "1");
}

#[test]
fn two_deployments_do_not_overwrite_each_other() {
    let mut first = regions(2);
    let mut second = regions(2);
    for (servers, key) in [(&first, "first"), (&second, "second")] {
        run(&servers[0], &format!("set {key} 1"));
        synchronize_fully(servers);
    }
    let crossed = [first.remove(0), second.remove(1)];
    connect(&crossed);
    for (server, key) in crossed.iter().zip(["first", "second"]) {
        wait_for(server, "info region", "another active-active deployment");
        expect(server, "keys *", key);
    }
}

#[test]
fn regions_that_have_split_do_not_overwrite_each_other() {
    let servers = regions(4);
    run(&servers[0], "set common 1");
    synchronize_fully(&servers);
    for (own, other, name) in [(0, 1, "b"), (1, 0, "a"), (2, 3, "d"), (3, 2, "c")] {
        servers[own]
            .connect()
            .set("region-peers", &format!("{name}=127.0.0.1:{}", servers[other].port));
    }
    for (pair, key) in servers.chunks(2).zip(["first", "second"]) {
        for server in pair {
            wait_until(|| !run(server, "info region").contains("region_peer1"), String::new);
        }
        run(&pair[0], &format!("set {key} 1"));
        expect(&pair[0], "region wait 1 0", "1");
        for server in pair {
            server.wait_for_info("region_records", 0);
        }
    }
    connect(&servers);
    for (pair, keys) in servers.chunks(2).zip(["1 1 nil", "1 nil 1"]) {
        for server in pair {
            wait_for(server, "info region", "split from this one");
            expect(server, "mget common first second", keys);
        }
    }
}

#[test]
fn contradictory_settings_are_refused() {
    for (options, cause) in [
        (&["--region-peers", "b=h:1"][..], "requires region-name"),
        (&["--region-name", "a", "--region-peers", "a=h:1"], "own region-name"),
        (&["--region-name", "a", "--region-peers", "h:1"], "all regions have a name"),
        (&["--active-replica", "yes", "--cluster-enabled", "yes"], "single servers"),
    ] {
        let (_, text) = Server::start_in(tempfile::tempdir().unwrap(), options).err().unwrap();
        assert!(text.contains(cause), "{text}");
    }
    assert!(
        run(&Server::start(&[]), "config set region-peers b=h:1").contains("requires region-name")
    );
}

#[test]
fn what_cannot_be_replicated_is_refused() {
    let server = start("a", &[]);
    assert!(run(&server, "swapdb 0 1").contains("not allowed with active-active"));
    expect(&server, "select 536870912", "ERR DB index is out of range");
    expect(&server, "region frame 1 garbage", "ERR malformed request");
    expect(&server, "region sync 2 garbage", "ERR malformed request");
    expect(&server, "region sync 3 garbage", "ERR malformed request");
    assert!(
        run(&server, "region sync 1 garbage").contains("when all regions run the same release")
    );
    expect(&server, "region wait 1 1", "0");
    let mut replica = server.connect();
    replica.call(&["replconf", "listening-port", "6380"]);
    assert!(
        crate::support::active_active::shown(&replica.call(&["psync", "?", "-1"]))
            .contains("Only Redoubt servers")
    );
}

#[test]
fn a_cluster_starts_no_key_by_key_migration_that_it_cannot_finish() {
    let nodes = cluster::primaries(2, &["--region-name", "a"]);
    let [source, target] = [0, 1].map(|index| run(&nodes[index].server, "cluster myid"));
    // The key is in slot 3300.
    nodes[0].ok("set b 1");
    let refusal = nodes[0].ask(&format!("cluster setslot 3300 migrating {target}"));
    assert!(refusal.contains("Use CLUSTER MIGRATESLOTS"), "{refusal}");

    // Without this permission, an atomic migration fails, after which other clusters fall back to MIGRATE.
    nodes[0].ok("acl setuser default -cluster|migrateslots");
    let address = format!("127.0.0.1:{}", nodes[0].server.port);
    let reshard = Command::new(Server::program())
        .args(["cli", "--cluster", "reshard", &address, "--cluster-yes", "--cluster-slots", "3"])
        .args(["--cluster-from", &source, "--cluster-to", &target])
        .output()
        .unwrap();
    let output = String::from_utf8_lossy(&reshard.stdout);
    assert!(!reshard.status.success() && output.contains("only atomic migration"), "{output}");
    nodes[0].ok(&format!("cluster setslot 0 migrating {target}"));
}
