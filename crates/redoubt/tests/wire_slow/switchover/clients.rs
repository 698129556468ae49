//! Publishers, subscribers and readers during a switchover, and reads after forwarded writes.

use super::{INCREMENT, reconfigure, rest, switch_over};
use crate::support::cluster::{agree, cluster, primaries, sharded, start_with};
use crate::support::failover::{SCALE, pair, pose_as_sentinel, role};
use crate::support::server::{Client, Server, ask, request, wait_until};
use std::net::TcpStream;

/// Returns a connection that has run `line`.
fn connect(server: &Server, line: &str) -> Client<TcpStream> {
    let mut client = server.connect();
    ask(&mut client, line);
    client
}

fn next_message(subscriber: &mut Client<TcpStream>) -> String {
    subscriber.reply().as_array().unwrap().last().unwrap().as_text().unwrap().into_owned()
}

#[test]
fn a_connection_is_closed_after_any_reply_or_at_the_deadline() {
    let (old, new) = pair(&[]);
    let _sentinel = pose_as_sentinel(&old);
    let _subscriber = connect(&new, "subscribe room");
    let cases: [(&[&str], &str); 4] = [
        (&["get", "k"], "$1\r\nv\r\n"),
        (&["ping"], "+PONG\r\n"),
        (&["publish", "room", "hello"], ":1\r\n"),
        (&["eval", INCREMENT, "1", "n"], ":1\r\n"),
    ];
    let clients = cases.map(|_| connect(&old, "ping"));
    let mut blocked = connect(&old, "ping");
    switch_over(&old);
    reconfigure(&old, new.port);
    blocked.send(b"XREAD BLOCK 0 STREAMS events $\r\n");
    for (mut client, (arguments, reply)) in clients.into_iter().zip(cases) {
        client.send(&request(arguments));
        assert_eq!(rest(&mut client), reply, "{arguments:?}");
    }
    old.connect().set(SCALE, "1");
    assert_eq!(rest(&mut blocked), "");
}

#[test]
fn messages_wait_for_the_subscribers_of_the_old_primary() {
    let (old, new) = pair(&[]);
    let _sentinels = [&old, &new].map(pose_as_sentinel);
    let subscribers = ["subscribe room"; 3].map(|line| connect(&old, line));
    switch_over(&old);
    drop(subscribers);
    let mut publishers = [
        (&old, "PUBLISH room a\r\n", ":3\r\n"),
        (&old, "MULTI\r\nPUBLISH room b\r\nEXEC\r\n", "+OK\r\n+QUEUED\r\n*1\r\n:3\r\n"),
        (&new, "PUBLISH room c\r\n", ":3\r\n"),
    ]
    .map(|(server, requests, replies)| {
        let mut publisher = server.connect();
        publisher.send(requests.as_bytes());
        (publisher, replies)
    });
    let mut script = old.connect();
    script.send(b"EVAL return(redis.call(ARGV[1],ARGV[2],1)) 0 PUBLISH room\r\n");
    new.wait_for_parked(publishers.len() + 1);
    assert_eq!(ask(&mut old.connect(), "set k w"), "OK");
    assert_eq!(ask(&mut new.connect(), "publish __sentinel__:hello x"), "Integer(1)");
    assert_eq!(ask(&mut new.connect(), "publish other x"), "Integer(0)");
    // New subscribers cannot be told from those that return.
    drop(["subscribe room"; 3].map(|line| connect(&new, line)));
    let subscribed = || ask(&mut new.connect(), "pubsub numsub room");
    wait_until(|| subscribed().contains("Integer(0)"), subscribed);
    let _subscribers = ["subscribe room"; 3].map(|line| connect(&new, line));
    new.connect().set(SCALE, "1");
    for (publisher, replies) in &mut publishers {
        publisher.expect(replies.as_bytes());
    }
    script.expect(b":3\r\n");
}

#[test]
fn a_switchback_continues_the_delay_of_messages() {
    let (first, second) = pair(&[]);
    let _sentinels = [&first, &second].map(pose_as_sentinel);
    let subscriber = connect(&first, "subscribe room");
    switch_over(&first);
    drop(subscriber);
    second.wait_for_info("connected_slaves", 1);
    let mut client = connect(&second, "set k w");
    assert_eq!(ask(&mut client, "wait 1 0"), "Integer(1)");
    switch_over(&second);
    let mut publisher = first.connect();
    publisher.send(b"PUBLISH room a\r\n");
    first.wait_for_parked(1);
    let _subscriber = connect(&first, "subscribe room");
    first.connect().set(SCALE, "1");
    publisher.expect(b":1\r\n");
}

#[test]
fn a_shutdown_waits_for_the_reply_to_a_delayed_message() {
    let (mut old, new) = pair(&[]);
    let _sentinels = [&old, &new].map(pose_as_sentinel);
    let _subscriber = connect(&old, "subscribe room");
    let mut publisher = connect(&old, "ping");
    switch_over(&old);
    publisher.send(b"PUBLISH room a\r\n");
    new.wait_for_parked(1);
    old.signal("TERM");
    new.connect().set(SCALE, "1");
    publisher.expect(b":0\r\n");
    assert_eq!(old.code(), Some(0));
}

#[test]
fn without_sentinels_a_publisher_stays_and_reaches_all_subscribers() {
    let (old, new) = pair(&[]);
    let mut subscribers = [&old, &new].map(|server| connect(server, "subscribe room"));
    let mut publisher = connect(&old, "ping");
    switch_over(&old);
    publisher.send(b"PUBLISH room a\r\nPUBLISH room b\r\nPUBLISH room c\r\n");
    publisher.expect(b":1\r\n:1\r\n:1\r\n");
    for subscriber in &mut subscribers {
        assert_eq!([(); 3].map(|()| next_message(subscriber)), ["a", "b", "c"]);
    }
    assert!(ask(&mut publisher, "set k w").starts_with("READONLY"));
}

#[test]
fn all_nodes_delay_messages_for_the_subscribers_of_a_node_that_shuts_down() {
    for (leaving, command) in [(0, "shutdown failover"), (3, "shutdown")] {
        let mut nodes = sharded(&[&[0, 3], &[1, 4], &[2]], &["--debug-switchover-scale", "1000"]);
        let mut old = nodes.remove(leaving).server;
        let mut subscribers = ["subscribe room", "psubscribe r*"].map(|line| connect(&old, line));
        nodes[1].ask("publish room before");
        old.connect().send(format!("{command}\r\n").as_bytes());
        for subscriber in &mut subscribers {
            assert_eq!(next_message(subscriber), "before");
            assert_eq!(rest(subscriber), "");
        }
        assert_eq!(old.code(), Some(0));
        let mut publishers: Vec<_> = nodes.iter().map(|node| node.server.connect()).collect();
        for (publisher, node) in publishers.iter_mut().zip(&nodes) {
            publisher.send(b"PUBLISH room after\r\n");
            node.server.wait_for_parked(1);
        }
        let subscribers = [(1, "subscribe room"), (2, "psubscribe r*")]
            .map(|(at, line)| connect(&nodes[at].server, line));
        for node in &nodes {
            node.server.connect().set(SCALE, "1");
        }
        for mut subscriber in subscribers {
            assert_eq!([(); 4].map(|()| next_message(&mut subscriber)), ["after"; 4], "{command}");
        }
    }
}

#[test]
fn a_restarted_node_delays_messages_for_its_former_subscribers() {
    let mut nodes = primaries(2, &[]);
    let stopped = nodes.remove(0).server.kill();
    let restarted = start_with(stopped, &["--debug-switchover-scale", "1000"]).unwrap();
    let mut publisher = restarted.server.connect();
    publisher.send(b"PUBLISH room after\r\n");
    restarted.server.wait_for_parked(1);
    agree([&restarted, &nodes[0]]);
    let mut subscriber = connect(&nodes[0].server, "subscribe room");
    restarted.server.connect().set(SCALE, "1");
    assert_eq!(next_message(&mut subscriber), "after");
}

#[test]
fn subscribers_of_a_cluster_stay_connected() {
    let nodes = cluster();
    let old = &nodes[0].server;
    let new = &nodes[3].server;
    let mut subscribers = [old, new].map(|server| connect(server, "subscribe room"));
    let mut shard_subscriber = connect(old, "ssubscribe hello");
    let mut publisher = connect(old, "ping");
    nodes[3].ok("cluster failover");
    wait_until(|| role(old) == "slave", || "the role stays".to_owned());
    ask(&mut publisher, "publish room a");
    assert_eq!(subscribers.each_mut().map(next_message), ["a", "a"]);
    connect(new, "spublish hello b");
    assert_eq!(next_message(&mut shard_subscriber), "b");
}

#[test]
fn a_client_reads_its_forwarded_writes_while_the_replica_lags() {
    let (primary, replica) = pair(&["--replica-forward", "yes"]);
    let mut admin = connect(&primary, "acl setuser default -psync -sync");
    ask(&mut admin, "client kill type replica");
    primary.wait_for_info("connected_slaves", 0);
    let mut client = connect(&replica, "mset k w other x");
    assert_eq!(ask(&mut client, "get k"), "w");
    assert_eq!(ask(&mut client, "dbsize"), "Integer(2)");
    assert_eq!(ask(&mut replica.connect(), "get k"), "v");
    client.send(b"SCAN 0 MATCH other COUNT 100000\r\n");
    replica.wait_for_parked(1);
    ask(&mut admin, "acl setuser default +@all");
    client.expect(b"*2\r\n$1\r\n0\r\n*1\r\n$5\r\nother\r\n");
    drop(primary);
    assert_eq!(ask(&mut client, "get k"), "w");
}
