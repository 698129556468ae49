//! The endpoint during failovers and slot migrations.

use crate::support::active_active::shown;
use crate::support::cluster::{Node, detect_failures};
use crate::support::endpoint::{check, cluster, connect, fill, run, scan, send};
use crate::support::server::{request, wait_until};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

fn migrate(from: &Node, to: &Node, first: u16, last: u16) {
    from.ok(&format!(
        "cluster migrateslots slotsrange {first} {last} node {}",
        to.ask("cluster myid")
    ));
    from.wait_for_transfer("success");
}

fn switch_over(old: &Node, new: &Node) {
    new.wait("info replication", |text| text.contains("master_link_status:up"));
    new.ok("cluster failover");
    old.wait("info replication", |text| text.contains("role:slave"));
}

#[test]
fn pipelines_run_once_and_in_order_through_switchovers_and_migrations() {
    let (nodes, ports) = cluster(&[]);
    let is_done = &AtomicBool::new(false);
    std::thread::scope(|scope| {
        for (writer, port) in ports.iter().enumerate() {
            scope.spawn(move || {
                let mut client = connect(*port);
                let key = format!("{{hello}}{writer}");
                let mut count = 0;
                while !is_done.load(Ordering::Relaxed) {
                    client.send(
                        &[request(&["incr", &key]), request(&["incr", "{foo}"])]
                            .concat()
                            .repeat(20),
                    );
                    for _ in 0..20 {
                        count += 1;
                        assert_eq!(
                            shown(&client.reply()),
                            count.to_string(),
                            "through node {writer}"
                        );
                        assert!(client.reply().as_integer().is_some());
                    }
                }
            });
        }
        let changes = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            switch_over(&nodes[0], &nodes[3]);
            migrate(&nodes[3], &nodes[1], 800, 900);
            migrate(&nodes[1], &nodes[2], 866, 866);
        }));
        is_done.store(true, Ordering::Relaxed);
        changes.unwrap();
    });
}

#[test]
fn a_scan_returns_every_key_through_a_switchover_and_a_migration() {
    let (nodes, ports) = cluster(&[]);
    let mut client = connect(ports[1]);
    let mut found = BTreeSet::new();
    let mut keys = fill(&mut client, "key:", 300);
    keys.extend(fill(&mut client, "{hello}", 300));
    let mut cursor = scan(&mut client, "0", 100, &mut found);
    switch_over(&nodes[0], &nodes[3]);
    cursor = scan(&mut client, &cursor, 100, &mut found);
    // One range has been visited, and one has not.
    migrate(&nodes[3], &nodes[2], 0, 2_000);
    cursor = scan(&mut client, &cursor, 100, &mut found);
    migrate(&nodes[1], &nodes[3], 6_000, 9_000);
    while cursor != "0" {
        cursor = scan(&mut client, &cursor, 100, &mut found);
    }
    assert_eq!(found, keys);
    check(&mut client, &[("dbsize", "600")]);
}

#[test]
fn a_migration_is_no_deletion_for_subscribers() {
    let (nodes, ports) = cluster(&["--notify-keyspace-events", "KA"]);
    let mut client = connect(ports[0]);
    let mut subscriber = connect(ports[0]);
    check(&mut client, &[("set {foo} 1", "OK")]);
    run(&mut subscriber, "subscribe __keyspace@0__:{foo}");
    migrate(&nodes[2], &nodes[1], 12_182, 12_182);
    nodes[2].wait("dbsize", |size| size == "Integer(0)");
    check(&mut client, &[("append {foo} 2", "2")]);
    assert_eq!(shown(&subscriber.reply()), "message __keyspace@0__:{foo} append");
}

#[test]
fn waits_and_watches_follow_their_slot() {
    let (nodes, ports) = cluster(&[]);
    let mut poppers = [connect(ports[1]), connect(ports[2])];
    for (count, popper) in (1..).zip(&mut poppers) {
        send(popper, "blpop {c}jobs 0");
        nodes[1].server.wait_for_parked(count);
    }
    let mut watchers = [connect(ports[1]), connect(ports[2])];
    for watcher in &mut watchers {
        check(watcher, &[("watch {c}", "OK")]);
    }
    migrate(&nodes[1], &nodes[0], 7_365, 7_365);
    nodes[0].server.wait_for_parked(2);
    run(&mut connect(ports[3]), "rpush {c}jobs a a");
    for (popper, watcher) in poppers.iter_mut().zip(&mut watchers) {
        assert_eq!(shown(&popper.reply()), "{c}jobs a");
        check(watcher, &[("multi", "OK"), ("set {c} 1", "QUEUED"), ("exec", "nil")]);
    }
}

#[test]
fn requests_wait_for_a_failover_and_an_unknown_write_is_not_repeated() {
    let (mut nodes, ports) = cluster(&[]);
    let [mut confirmed, mut lost, mut unknown, mut reader] = [0; 4].map(|_| connect(ports[1]));
    check(&mut confirmed, &[("set {hello}n 1", "OK"), ("wait 1 0", "1")]);
    // The replica cannot reconnect.
    nodes[3].ok("config set masteruser nobody masterauth wrong");
    nodes[0].ask("client kill type replica");
    nodes[0].server.wait_for_info("connected_slaves", 0);
    check(&mut lost, &[("set {hello}lost 1", "OK")]);
    let mut worker = connect(ports[1]);
    send(&mut worker, "brpop {hello}jobs 0");
    nodes[0].server.wait_for_info("blocked_clients", 1);
    nodes[0].ok("client pause 600000 write");
    send(&mut unknown, "incr {hello}n");
    nodes[0].server.wait_for_parked(2);
    send(&mut reader, "get {hello}n");
    drop(nodes.remove(0));
    assert_eq!(unknown.rest(), b"");
    assert_eq!(worker.rest(), b"");
    // This node's timeout determines how long its clients wait.
    detect_failures(&nodes[1..]);
    nodes[0].ok("config set cluster-node-timeout 10000");
    assert_eq!(shown(&reader.reply()), "1");
    wait_until(|| run(&mut reader, "dbsize") == "1", || "the cluster stays down".to_owned());
    check(&mut confirmed, &[("wait 0 0", "0")]);
    check(&mut lost, &[("wait 0 0", "ERR Cannot confirm a write..."), ("wait 0 0", "0")]);
}
