//! The setups of `KeyDB`: servers with `active-replica` that name each other with `replicaof`.

use crate::support::active_active::{expect, run, wait_for};
use crate::support::server::{Server, wait_until};
use std::process::Command;
use tempfile::TempDir;

fn free_ports<const N: usize>() -> [u16; N] {
    std::array::from_fn(|_| ports::free(1).unwrap())
}

/// Starts a server on `port` that lists the servers on the ports in `listed`.
fn start_in(dir: TempDir, port: u16, listed: &[u16], more: &str) -> Server {
    let list = listed.iter().map(|port| format!("--replicaof 127.0.0.1 {port}"));
    let list = list.collect::<Vec<_>>().join(" ");
    let line = format!("--active-replica yes --port {port} {more} {list}");
    let options: Vec<_> = line.split_whitespace().collect();
    Server::start_in(dir, &options).unwrap_or_else(|(_, text)| panic!("{text}"))
}

fn start(port: u16, listed: &[u16], more: &str) -> Server {
    start_in(tempfile::tempdir().unwrap(), port, listed, more)
}

/// Increments a counter on each server, and waits until all have `total` and have deleted their records.
fn check_group(servers: &[Server], total: usize) {
    let others = servers.len() - 1;
    for server in servers {
        run(server, "incr count");
        run(server, "set brief 1 px 1");
    }
    for server in servers {
        expect(server, &format!("region wait {others} 0"), &others.to_string());
    }
    for server in servers {
        expect(server, "get count", &total.to_string());
        server.wait_for_info("region_peers", others as u64);
        wait_until(|| run(server, "dbsize") == "1", || run(server, "info region"));
        server.wait_for_info("region_records", 0);
    }
}

#[test]
fn the_role_is_reported_as_in_keydb_on_request() {
    let ports: [u16; 2] = free_ports();
    let server = start(ports[0], &ports[1..], "--active-replica-info-role yes");
    // A load balancer must not select a server that replies LOADING.
    assert!(run(&server, "info replication").contains("role:master\r\n"));
    let peer = start(ports[1], &ports[..1], "");
    wait_for(&server, "info replication", "role:active-replica\r\n");
    run(&peer, "get key");
    assert!(run(&peer, "info replication").contains("role:master\r\n"));
    assert!(run(&server, "role").starts_with("master"));
    let address = format!("127.0.0.1:{}", server.port);
    let doctor = Command::new(Server::program()).args(["doctor", "--json", &address]).output();
    let report = String::from_utf8(doctor.unwrap().stdout).unwrap();
    assert!(report.contains(r#""role":"primary""#), "{report}");
}

#[test]
fn five_servers_share_one_list_and_a_sixth_is_refused() {
    let ports: [u16; 5] = free_ports();
    let servers = ports.map(|port| start(port, &ports, "--multi-master yes"));
    for server in &servers {
        wait_until(
            || run(server, "info region").matches("link=up").count() == 4,
            || run(server, "info region"),
        );
    }
    let sixth = start(ports::free(1).unwrap(), &ports[..1], "");
    let refusal = run(&servers[0], &format!("replicaof 127.0.0.1 {}", sixth.port));
    assert!(refusal.contains("at most 4 other regions"), "{refusal}");
    for server in [&sixth, &servers[0]] {
        wait_for(server, "info region", "more than 5 servers");
    }
    expect(&sixth, "replicaof no one", "OK");
    check_group(&servers, 5);
}

#[test]
fn a_ring_retains_a_stopped_server_while_it_is_listed() {
    let ports: [u16; 4] = free_ports();
    let member = |at: usize| start(ports[at], &[ports[(at + 1) % 4]], "--repl-timeout 1");
    let mut servers: Vec<_> = (0..4).map(member).collect();
    check_group(&servers, 4);
    // The server returns without its data and with another run ID.
    servers.pop();
    servers.push(member(3));
    expect(&servers[3], "get count", "4");
    servers.pop();
    run(&servers[0], "incr count");
    let silence = |seconds| format!("last_io_seconds={seconds},");
    let has_waited = || (2..60).any(|at| run(&servers[0], "info region").contains(&silence(at)));
    wait_until(has_waited, || run(&servers[0], "info region"));
    assert_eq!(servers[0].info("region_peers"), 3);
    expect(&servers[2], &format!("replicaof 127.0.0.1 {}", ports[0]), "OK");
    for server in &servers {
        server.wait_for_info("region_peers", 2);
    }
    check_group(&servers, 8);
}

#[test]
fn a_one_sided_pair_replicates_until_one_side_detaches() {
    let ports: [u16; 2] = free_ports();
    let pair = [start(ports[0], &[], ""), start(ports[1], &ports[..1], "")];
    check_group(&pair, 2);
    expect(&pair[0], "replicaof no one", "OK");
    pair[0].wait_for_info("region_peers", 0);
    wait_for(&pair[1], "info region", "it needs replicaof with this address");
    run(&pair[1], "incr count");
    expect(&pair[1], "region wait 1 300", "0");
    expect(&pair[0], "get count", "2");
    expect(&pair[0], "config set active-replica-detached no", "OK");
    wait_for(&pair[0], "get count", "3");
    // The unlisted peer is down while the server restarts.
    let [first, second] = pair;
    drop(second);
    let first = start_in(first.kill(), ports[0], &[], "");
    wait_for(&first, "info region", &format!("addr=127.0.0.1:{},link=down", ports[1]));
}

#[test]
fn without_discovery_only_listed_servers_are_peers() {
    let ports: [u16; 2] = free_ports();
    let own = format!("--active-replica-discovery no --replicaof localhost {}", ports[0]);
    let closed = start(ports[0], &[], &own);
    let other = start(ports[1], &ports[..1], "");
    wait_for(&other, "info region", "it needs replicaof with this address");
    expect(&closed, "set key 1", "OK");
    closed.wait_for_info("region_peers", 0);
}
