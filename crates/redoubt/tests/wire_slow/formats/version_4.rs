//! The samples of format version 4. `samples-v4/README.md` lists the commands that wrote them.

use super::samples::{HOST, check_data, copy, reserve, start, start_at, wait_for_primary};
use crate::support::active_active::{expect, run, shown, synchronize_fully, wait_for};
use crate::support::server::{Client, Server};
use std::fs;
use std::net::TcpStream;

#[test]
fn the_snapshot_and_the_append_only_file_of_a_replica_load() {
    for append_only in ["yes", "no"] {
        let dir = copy(4, "group/7343");
        if append_only == "yes" {
            fs::remove_file(dir.path().join("dump.rdb")).unwrap();
        }
        let server = start(dir, &format!("--acl-replication yes --appendonly {append_only}"));
        check_data(&server);
        expect(&server, "acl users", "base default tail");
    }
}

#[test]
fn a_sentinel_group_resumes_its_roles_and_its_history() {
    let _ports = reserve(7340);
    let servers = [7342, 7341, 7343].map(|port| {
        let fence = "--fence-isolated-primary yes --acl-replication yes";
        let follow = if port == 7342 { String::new() } else { format!("--replicaof {HOST} 7342") };
        start_at(4, "group", port, &format!("{fence} --sentinel-port {} {follow}", port + 100))
    });
    let mut sentinel = Client::new(TcpStream::connect((HOST, 7441)).unwrap());
    let state = shown(&sentinel.call(&["sentinel", "master", "g"]));
    for part in ["port 7342", "config-epoch 1", "num-slaves 2", "num-other-sentinels 2"] {
        assert!(state.contains(part), "{state}");
    }
    servers.iter().for_each(check_data);
    expect(&servers[0], "set k new", "OK");
    for server in &servers {
        wait_for(server, "get k", "new");
    }
    assert_eq!(servers[0].info("sync_full"), 0);
}

fn start_node(sample: &str, port: u16, more: &str) -> Server {
    let address = format!("--cluster-announce-ip {HOST} --cluster-port {}", port + 100);
    start_at(4, sample, port, &format!("--cluster-enabled yes {address} {more}"))
}

fn check_migrated_slot(source: &[Server], target: &[Server]) {
    wait_for_primary(source, "get bar", "stayed");
    wait_for_primary(target, "get hello", "moved");
    for server in source {
        wait_for(server, "get hello", "MOVED 866");
    }
}

#[test]
fn a_cluster_serves_a_migrated_slot() {
    let _ports = reserve(7350);
    let nodes = [7351, 7352, 7353].map(|port| start_node("cluster", port, ""));
    check_migrated_slot(&nodes[..2], &nodes[2..]);
}

#[test]
fn a_lossless_cluster_with_watermarks_and_slot_versions_serves_a_migrated_slot() {
    let _ports = reserve(7360);
    let start = |port| start_node("lossless-cluster", port, "--lossless yes");
    check_migrated_slot(&[7361, 7362, 7363].map(start), &[7364, 7365, 7366].map(start));
}

#[test]
fn a_passive_region_resumes_replication() {
    let _ports = reserve(7370);
    let [active, passive] = [7372, 7371].map(|port| start_at(4, "passive", port, ""));
    assert!(run(&passive, "del list").starts_with("READONLY"));
    assert_eq!(passive.info("standby_generation"), 2);
    expect(&active, "rpush list new", "3");
    wait_for(&passive, "lrange list 0 -1", "base tail new");
}

#[test]
fn active_regions_exchange_the_operations_in_their_journals() {
    let servers = [("a", "yes"), ("b", "no")].map(|(name, append_only)| {
        let common = "--region-definitions yes --enable-debug-command yes";
        let options = format!("{common} --region-name {name} --appendonly {append_only}");
        start(copy(4, &format!("active/{name}")), &options)
    });
    synchronize_fully(&servers);
    for server in &servers {
        expect(server, "mget count doomed", "13 nil");
        expect(server, "lrange list 0 -1", "1 2 3");
        expect(server, "smembers set", "new");
        expect(server, "json.get doc", r#"{"x":1,"y":2}"#);
        wait_for(server, "ft._list", "index");
    }
}
