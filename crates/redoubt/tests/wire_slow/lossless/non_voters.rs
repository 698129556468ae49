//! Replicas of a lossless group that are not voters.

use crate::support::lossless::{
    assert_refused, elected, field, group, restart, say, start, wait_for,
};
use crate::support::server::{Client, Server, ask, wait_until};
use std::net::TcpStream;

const REFUSAL: &str = "it is not a voter of its lossless group";

fn replica_of(primary: &Server, options: &[&str]) -> Server {
    let port = primary.port.to_string();
    let replica = start(
        &[&["--repl-diskless-sync-delay", "0", "--replicaof", "127.0.0.1", &port], options]
            .concat(),
    );
    let info = || say(&replica, "info replication");
    wait_until(|| info().contains("master_link_status:up"), info);
    replica
}

#[test]
fn a_non_voter_is_promoted_only_after_it_is_detached() {
    let servers = group(3);
    let replica = replica_of(&servers[0], &[]);
    let chained = replica_of(&replica, &[]);
    for one in [&replica, &chained] {
        assert_refused(one, "replicaof no one", REFUSAL);
        assert_eq!(one.info("slave_priority"), 0);
    }
    assert_refused(
        &servers[0],
        &format!("failover to 127.0.0.1 {}", replica.port),
        "is not a replica",
    );
    assert_refused(&servers[1], "lossless detach", "not allowed in lossless mode");
    for line in ["lossless detach", "replicaof no one", "set k v"] {
        assert_eq!(say(&replica, line), "OK");
    }
    chained.wait_for_info("slave_priority", 100);
}

#[test]
fn a_non_voter_remembers_the_mode_in_its_snapshot() {
    let servers = group(3);
    let replica = replica_of(&servers[0], &[]);
    let primary = servers[0].port.to_string();
    assert_eq!(say(&replica, "save"), "OK");
    drop(servers);
    let port = replica.port;
    let dir = replica.kill();
    assert_refused(
        &restart(dir, port, &["--replicaof", "127.0.0.1", &primary]),
        "replicaof no one",
        REFUSAL,
    );
}

#[test]
fn a_removed_voter_is_promotable_once_its_group_has_left_the_mode() {
    let servers = group(3);
    assert_eq!(say(&servers[0], &format!("lossless remove {}", field(&servers[2], "id"))), "OK");
    wait_for(&servers[2], "state", "new");
    assert_eq!(say(&servers[2], "lossless disable"), "OK");
    assert_refused(&servers[2], "replicaof no one", REFUSAL);
    assert_eq!(say(&servers[0], "lossless disable"), "OK");
    servers[1..].iter().for_each(|replica| replica.wait_for_info("slave_priority", 100));
}

#[test]
fn the_sentinel_of_a_non_voter_reports_each_elected_primary_and_redirects_its_server() {
    let mut servers = group(3);
    let port = ports::free(1).unwrap();
    let replica =
        replica_of(&servers[0], &["--sentinel-port", &port.to_string(), "--replica-priority", "1"]);
    let mut sentinel = Client::new(TcpStream::connect(("127.0.0.1", port)).unwrap());
    assert_eq!(
        ask(&mut sentinel, &format!("sentinel monitor g 127.0.0.1 {} 1", servers[0].port)),
        "OK"
    );
    assert_eq!(ask(&mut sentinel, "sentinel debug info-period 100"), "OK");
    wait_until(
        || ask(&mut sentinel, "info sentinel").contains("slaves=3"),
        || "no replicas".to_owned(),
    );
    wait_until(|| ask(&mut sentinel, "sentinel failover g") == "OK", || "no switchover".to_owned());
    let second = 1 + elected(servers[1..].iter());
    replica.wait_for_info("master_port", servers[second].port.into());
    drop(servers.remove(second));
    replica.wait_for_info("master_port", servers[elected(servers.iter())].port.into());
}

#[test]
fn a_group_is_not_created_under_sentinels_that_cannot_follow_elections() {
    let servers = [(); 3].map(|()| crate::support::lossless::start(&[]));
    let mut sentinel = servers[0].connect();
    sentinel.call(&["client", "setname", "sentinel-01234567-cmd"]);
    crate::support::lossless::assert_refused(
        &servers[0],
        "lossless bootstrap h:1 h:2",
        "cannot follow elections",
    );
    sentinel.call(&["client", "setinfo", "lib-name", "redoubt-sentinel"]);
    crate::support::lossless::bootstrap(&servers);
}
