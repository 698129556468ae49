//! A primary whose disk is stalled, slow or full gives up its role, if a replica has a better disk.

use crate::support::cluster::{self, cluster_with};
use crate::support::disk_failover::{WRITE, has_info, write_slowly_until_demoted};
use crate::support::groups::{detect_failures, group_with, is_primary};
use crate::support::lossless::{limit_files, say};
use crate::support::server::{Server, ask, request};
use base::poll::until;
use resp::value::Value;

const OPTIONS: &[&str] = &["--appendonly", "yes", "--enable-debug-command", "yes"];

fn counter(server: &Server) -> i64 {
    base::poll::value(|| server.status(&["get", "hello"]).parse().ok())
}

/// Stalls the disk of a primary during a write, which must end with a closed connection.
fn stall_until_disconnected(primary: &Server) {
    let mut client = primary.connect();
    assert_eq!(client.call(WRITE), Value::Integer(1));
    assert_eq!(say(primary, "debug aof-stall 1"), "OK");
    client.send(&request(WRITE));
    until(|| has_info(primary, "role:slave"));
    assert_eq!(client.rest(), b"");
}

fn promoted(replicas: &[Server]) -> &Server {
    base::poll::value(|| replicas.iter().find(|server| has_info(server, "role:master")))
}

#[test]
fn a_cluster_primary_with_a_stalled_disk_redirects_to_its_replica() {
    let nodes = cluster_with(OPTIONS);
    cluster::detect_failures(&nodes);
    stall_until_disconnected(&nodes[0].server);
    nodes[3].wait("get hello", |reply| reply == "2");
    nodes[0].ok("debug aof-stall 0");
    cluster::agree(&nodes);
}

#[test]
fn a_cluster_primary_with_a_full_disk_is_replaced() {
    let nodes = cluster_with(OPTIONS);
    cluster::detect_failures(&nodes);
    nodes[0].ok("set hello 1");
    limit_files(&nodes[0].server, Some(0));
    let mut client = nodes[0].server.connect();
    client.send(&request(WRITE));
    nodes[3].wait("get hello", |reply| ["1", "2"].contains(&reply));
}

#[test]
fn sentinels_replace_a_primary_with_a_stalled_disk() {
    let servers = group_with(OPTIONS);
    servers.iter().for_each(detect_failures);
    stall_until_disconnected(&servers[0]);
    assert_eq!(counter(promoted(&servers[1..])), 2);
}

#[test]
fn sentinels_replace_a_primary_with_a_slow_disk() {
    let servers = group_with(OPTIONS);
    detect_failures(&servers[1]);
    let acknowledged = write_slowly_until_demoted(&servers[0]);
    assert!(counter(promoted(&servers[1..])) >= acknowledged);
}

#[test]
fn a_stall_fails_only_the_ping_of_sentinels_and_only_if_a_replica_can_save() {
    let primary = Server::start(&[OPTIONS, &["--repl-diskless-sync-delay", "0"]].concat());
    let port = primary.port.to_string();
    let replica = Server::start(&[OPTIONS, &["--replicaof", "127.0.0.1", &port]].concat());
    until(|| has_info(&replica, "master_link_status:up"));
    let mut sentinel = primary.connect();
    sentinel.set("disk-failover-timeout", "1");
    assert_eq!(ask(&mut sentinel, "client setname sentinel-1-cmd"), "OK");
    assert_eq!(say(&primary, "debug aof-stall 1"), "OK");
    let mut writer = primary.connect();
    writer.send(&request(WRITE));
    until(|| ask(&mut sentinel, "ping").contains("MISCONF"));
    assert_eq!(say(&primary, "ping"), "PONG");
    assert_eq!(say(&replica, "debug aof-stall 1"), "OK");
    until(|| has_info(&replica, "disk_status:stalled") && ask(&mut sentinel, "ping") == "PONG");
    limit_files(&replica, Some(0));
    assert_eq!(say(&replica, "debug aof-stall 0"), "OK");
    until(|| has_info(&replica, "slave_priority:0") && !has_info(&primary, "disk_successor"));
    assert!(is_primary(&primary));
    assert_eq!(say(&primary, "debug aof-stall 0"), "OK");
    assert_eq!(writer.reply(), Value::Integer(1));
}
