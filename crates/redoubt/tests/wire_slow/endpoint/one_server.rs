//! Behavior that an application expects of a single server: order, statistics, settings that last, and idle workers.

use crate::support::active_active::{self, shown};
use crate::support::cluster::{agree, primaries, start_with};
use crate::support::endpoint::{TAGS, check, cluster, connect, open_endpoint, run, send};
use crate::support::server::{request, wait_until};
use client::info;

#[test]
fn a_push_waits_for_an_earlier_write_to_another_shard() {
    let (nodes, ports) = cluster(&[]);
    nodes[2].ok("client pause 60000 write");
    let mut client = connect(ports[0]);
    client.send(
        &[request(&["set", "{foo}", "data"]), request(&["lpush", "{hello}", "job"])].concat(),
    );
    nodes[2].wait("info clients", |text| text.contains("blocked_clients:1\r\n"));
    assert_eq!(nodes[0].ask("llen {hello}"), "Integer(0)");
    nodes[2].ok("client unpause");
    assert_eq!([shown(&client.reply()), shown(&client.reply())], ["OK", "1"]);
}

#[test]
fn info_adds_up_the_shards() {
    let (_nodes, ports) = cluster(&["--maxmemory", "100000000"]);
    let mut client = connect(ports[3]);
    for tag in TAGS {
        check(&mut client, &[(&format!("get {tag}"), "nil")]);
    }
    let text = run(&mut client, "info all");
    assert_eq!(info::number(&text, "keyspace_misses"), Some(3), "{text}");
    assert_eq!(info::number(&text, "maxmemory"), Some(300_000_000), "{text}");
    assert!(text.contains("cmdstat_get:calls=3,"), "{text}");
}

#[test]
fn a_suspended_node_does_not_hold_up_publish() {
    let (nodes, ports) = cluster(&["--cluster-node-timeout", "120000"]);
    let mut subscriber = connect(ports[1]);
    check(&mut subscriber, &[("subscribe news", "subscribe news 1")]);
    nodes[3].server.freeze();
    // The client would time out before the node does.
    let mut client = connect(ports[0]);
    for _ in 0..100 {
        assert!(client.call(&["publish", "news", "x"]).as_integer().is_some());
        assert_eq!(shown(&subscriber.reply()), "message news x");
    }
}

#[test]
fn settings_and_users_reach_nodes_that_restart_or_join() {
    let (mut nodes, ports) = cluster(&["--user", "old", "on", "nopass"]);
    check(
        &mut connect(ports[0]),
        &[
            ("config set timeout 77 maxmemory-samples 7", "OK"),
            ("acl setuser app on >secret ~app:* +get", "OK"),
            ("acl deluser old", "1"),
        ],
    );
    let user = nodes[0].ask("acl getuser app");
    // The administrator has edited one of the settings of the node.
    let options = ["--user", "old", "on", "nopass", "--maxmemory-samples", "9"];
    let restarted = start_with(nodes.remove(3).server.kill(), &options).expect("a node");
    let new = start_with(tempfile::tempdir().unwrap(), &[]).expect("a node");
    new.meet(&nodes[0]);
    agree(nodes.iter().chain([&restarted, &new]));
    for (node, samples) in [(&restarted, "maxmemory-samples 9"), (&new, "maxmemory-samples 7")] {
        node.wait("acl getuser app", |text| text == user);
        let mut client = node.server.connect();
        wait_until(|| run(&mut client, "acl users") == "app default", || node.ask("acl users"));
        check(
            &mut client,
            &[("config get timeout", "timeout 77"), ("config get maxmemory-samples", samples)],
        );
    }
}

#[test]
fn a_job_wakes_one_of_many_idle_workers() {
    const WORKERS: i64 = 30;
    let (nodes, ports) = cluster(&[]);
    let attempts = || {
        let calls = |text: &str| {
            info::column(info::field(text, "cmdstat_brpop")?, "calls")?.parse::<i64>().ok()
        };
        nodes.iter().filter_map(|node| calls(&node.ask("info commandstats"))).sum::<i64>()
    };
    let mut workers: Vec<_> = (0..WORKERS).map(|_| connect(ports[3])).collect();
    for worker in &mut workers {
        send(worker, "brpop {hello} {foo} 0");
    }
    wait_until(|| attempts() >= 2 * WORKERS, || attempts().to_string());
    let before = attempts();
    for _ in 0..WORKERS {
        assert_eq!(nodes[2].ask("lpush {foo} job"), "Integer(1)");
        nodes[2].wait("exists {foo}", |text| text == "Integer(0)");
    }
    assert!(workers.iter_mut().all(|worker| shown(&worker.reply()) == "{foo} job"));
    // Waking all of them for each job would take 15 times as many. A slow host adds renewals.
    assert!(attempts() - before < 8 * WORKERS, "{} attempts", attempts() - before);
}

#[test]
fn a_push_in_another_region_wakes_a_worker() {
    let start = |name| primaries(1, &["--region-name", name]).remove(0).server;
    let servers = [start("a"), start("b")];
    active_active::connect(&servers);
    let mut worker = connect(open_endpoint(&servers[1]));
    // The timeout ends before the worker would try its queues again by itself.
    send(&mut worker, "blpop a b 8");
    wait_until(
        || active_active::run(&servers[1], "info commandstats").contains("cmdstat_blpop:calls=2"),
        String::new,
    );
    active_active::expect(&servers[0], "rpush b job", "1");
    assert_eq!(shown(&worker.reply()), "b job");
}
