//! A deployment of each mode passes every check while clients write, and is then broken.

use super::{Report, address, fill, replica_of, run};
use crate::support::doctor::{QUIET, doctor, start};
use crate::support::server::{Server, ask, wait_until};
use crate::support::{active_active, cluster, lossless};
use harness::topology::Topology;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

/// Writes that return a key to an earlier value, and keys and fields that expire at once.
const TRAFFIC: [&str; 7] = [
    "set {b}lock 1",
    "incr {b}counter",
    "lpush {b}queue job",
    "set {b}brief v px 3",
    "hsetex {b}fields px 3 fields 1 f v",
    "rpop {b}queue",
    "del {b}lock",
];

/// Runs `doctor` while a client writes to `primary`, and checks that `replica` passes everything.
#[track_caller]
fn assert_healthy(primary: &Server, replica: &Server, args: &[&str]) {
    fill(primary, "{b}");
    let is_done = AtomicBool::new(false);
    let report = thread::scope(|scope| {
        scope.spawn(|| {
            let mut client = primary.connect();
            for line in TRAFFIC.iter().cycle().take_while(|_| !is_done.load(Ordering::Relaxed)) {
                ask(&mut client, line);
                base::poll::pause();
            }
        });
        let output = doctor(&[&["--json"], args].concat());
        is_done.store(true, Ordering::Relaxed);
        output
    });
    let (code, text) = report;
    let report = Report::parse(code, &text);
    assert!(report.names().is_empty() && report.0["complete"] == true, "{}", report.0);
    assert_eq!(report.results(replica), ["passed"; 5], "{}", report.0);
}

#[test]
fn a_group_whose_sentinels_have_their_own_password() {
    let sentinels = [(); 3].map(|()| ports::free(1).unwrap().to_string());
    let options = |index: usize| {
        [
            "--sentinel-port",
            &sentinels[index],
            "--sentinel-requirepass",
            "other",
            "--repl-diskless-sync-delay",
            "0",
        ]
    };
    let primary = start(&options(0));
    let [first, second] = [1, 2].map(|index| replica_of(&primary, &options(index)));
    Topology::group([primary.port, first.port, second.port]).agree().unwrap();
    let sentinel = |port: &str, line: &str| {
        let mut client =
            crate::support::server::Client::connect("127.0.0.1", port.parse().unwrap());
        ask(&mut client, "auth other");
        active_active::shown(&client.call(&line.split(' ').collect::<Vec<_>>()))
    };
    for port in &sentinels {
        sentinel(port, &format!("sentinel monitor g 127.0.0.1 {} 2", primary.port));
    }
    for port in &sentinels {
        let is_ready = || {
            sentinel(port, "sentinel master g").contains("num-slaves 2 num-other-sentinels 2")
                && sentinel(port, "sentinel ckquorum g").starts_with("OK 3")
        };
        wait_until(is_ready, || sentinel(port, "sentinel master g"));
    }
    let start_address = format!("127.0.0.1:{}", sentinels[0]);
    let login = ["--sentinel-password", "other", &start_address];
    assert_healthy(&primary, &first, &login);
    let denied = Report::of(&[&start_address]);
    assert_eq!(denied.names(), ["no-access"]);
    assert!(denied.0.to_string().contains("--sentinel-password"), "{}", denied.0);

    drop(second);
    run(&first, "config set replica-priority 0");
    let report = Report::of(&login);
    assert_eq!(report.names(), ["nobody-to-promote", "sentinel-lost", "server-lost"]);
    let command = r#"REDISCLI_AUTH=\"$REDOUBT_SENTINEL_AUTH\" redoubt cli"#;
    assert!(report.0.to_string().contains(command), "{}", report.0);
}

#[test]
fn a_cluster() {
    let nodes = cluster::sharded(&[&[0, 1], &[2, 3], &[4, 5]], &QUIET);
    let [primary, replica, other, _] = [0, 1, 2, 3].map(|index| &nodes[index].server);
    assert_healthy(primary, replica, &[&address(other)]);
    run(replica, "config set replica-read-only no; flushall");
    run(other, &format!("cluster setslot 8000 migrating {}", run(primary, "cluster myid")));
    let expected = ["replica-data-differs", "slots-between-nodes", "writable-replica"];
    assert_eq!(Report::of(&[&address(other)]).names(), expected);
}

#[test]
fn a_cluster_that_cannot_elect_a_replica() {
    let nodes = cluster::sharded(&[&[0, 1], &[2, 3]], &QUIET);
    nodes[1].ok("config set cluster-replica-no-failover yes");
    let report = Report::of(&[&address(&nodes[0].server)]);
    assert_eq!(report.names(), ["nobody-to-promote", "too-few-primaries"]);
}

#[test]
fn a_cluster_without_a_majority() {
    let mut nodes = cluster::primaries(2, &QUIET);
    // The remaining primary is no majority, so it never marks the other one as failed.
    nodes.pop();
    nodes[0].ok("config set cluster-node-timeout 500");
    nodes[0].wait("get hello", |reply| reply.contains("CLUSTERDOWN"));
    assert_eq!(Report::of(&[&address(&nodes[0].server)]).names(), ["cluster-down", "node-lost"]);
}

#[test]
fn a_lossless_group() {
    let options = [
        &lossless::TIMEOUTS[..],
        &["--lossless", "yes", "--replica-forward", "yes", "--repl-diskless-sync-delay", "0"],
    ]
    .concat();
    let servers = [(); 3].map(|()| start(&options));
    let [primary, first, second] = &servers;
    run(primary, &format!("lossless bootstrap {} {}", address(first), address(second)));
    let group = Topology::group(servers.iter().map(|server| server.port));
    Topology { is_lossless: true, ..group }.agree().unwrap();
    assert_healthy(primary, first, &[&address(second)]);
    // The keys are read from the voter itself, although it forwards the reads of other clients.
    assert!(run(first, "info commandstats").contains("cmdstat_pexpiretime"));
    run(first, "config set notify-keyspace-events Ex");
    assert_eq!(Report::of(&[&address(second)]).names(), ["replica-settings-differ"]);
}

#[test]
fn a_passive_region() {
    let [active, passive] = [(); 2].map(|()| start(&["--repl-diskless-sync-delay", "0"]));
    let (from, to) = (address(&active), address(&passive));
    let replicated =
        Command::new(Server::program()).args(["region", "replicate", &to, &from]).output();
    assert!(replicated.unwrap().status.success());
    // A passive region may have its own users.
    run(&passive, "acl setuser local on nopass");
    assert_healthy(&active, &passive, &[&to]);
    run(&active, "acl setuser app on nopass");
    assert_eq!(Report::of(&[&from]).names(), ["replica-users-differ"]);
    drop(active);
    wait_until(|| run(&passive, "info replication").contains("standby_last_error"), String::new);
    let report = Report::of(&[&to]);
    assert_eq!(report.names(), ["region-link-down"]);
    assert_eq!(report.results(&passive), ["failed", "skipped", "skipped", "skipped", "skipped"]);
}

#[test]
fn active_regions() {
    let start_region = |name| start(&["--region-name", name, "--repl-diskless-sync-delay", "0"]);
    let one = start_region("a");
    let other = start_region("b");
    let replica = replica_of(&other, &["--region-name", "b"]);
    run(&one, &format!("config set region-peers b={}", address(&other)));
    run(&other, &format!("config set region-peers a={}", address(&one)));
    for server in [&one, &other] {
        active_active::wait_for(server, "info region", "link=up");
        active_active::run(server, "get key");
    }
    active_active::wait_for(&replica, "info replication", "master_link_status:up");
    assert_healthy(&other, &replica, &[&address(&one), &address(&other)]);
}

#[test]
fn checks_that_are_not_permitted_are_listed() {
    let user =
        ["--user", "viewer", "on", "nopass", "+info", "+ping", "--repl-diskless-sync-delay", "0"];
    let primary = start(&user);
    run(&primary, "set key value");
    let replica = replica_of(&primary, &user);
    active_active::wait_for(&replica, "info replication", "master_link_status:up");
    let (code, report) = doctor(&["--user", "viewer", "--password", "any", &address(&replica)]);
    assert_eq!(code, Some(0), "{report}");
    for part in [
        "  data      not checked: ",
        "  users     not checked: ",
        "CONFIG GET * failed: NOPERM",
        "but 9 checks were not possible",
    ] {
        assert!(report.contains(part), "{part}: {report}");
    }
}
