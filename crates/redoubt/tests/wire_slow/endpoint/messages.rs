//! Pub/Sub, keyspace events and client-side caching on the endpoint.

use crate::support::active_active::shown;
use crate::support::endpoint::{Connection, TAGS, check, cluster, connect, run, send, words};
use crate::support::server::wait_until;

fn next(client: &mut Connection) -> String {
    shown(&client.reply())
}

#[test]
fn a_subscriber_receives_each_message_and_event_of_all_shards_once() {
    let (nodes, ports) = cluster(&["--notify-keyspace-events", "E$"]);
    let mut writer = connect(ports[1]);
    for (port, protocol) in [(ports[0], "2"), (ports[3], "3")] {
        let mut subscriber = connect(port);
        subscriber.call(&["hello", protocol]);
        check(&mut subscriber, &[("psubscribe *", "psubscribe * 1")]);
        for tag in TAGS {
            run(&mut subscriber, &format!("ssubscribe {tag}"));
        }
        for tag in TAGS {
            run(&mut writer, &format!("set {tag} 1"));
            assert_eq!(next(&mut subscriber), format!("pmessage * __keyevent@0__:set {tag}"));
            check(&mut writer, &[(&format!("spublish {tag} x"), "1")]);
            assert_eq!(next(&mut subscriber), format!("smessage {tag} x"));
            check(&mut writer, &[(&format!("publish news {tag}"), "1")]);
            assert_eq!(next(&mut subscriber), format!("pmessage * news {tag}"));
        }
        assert_eq!(words(&run(&mut writer, "pubsub shardchannels")), words(&TAGS.join(" ")));
        check(&mut writer, &[("pubsub shardnumsub {c}", "{c} 1"), ("pubsub numpat", "1")]);
        check(&mut subscriber, &[("punsubscribe", "punsubscribe * 0")]);
        run(&mut writer, "set {foo} 2");
        run(&mut writer, "spublish {foo} last");
        assert_eq!(next(&mut subscriber), "smessage {foo} last");
        drop(subscriber);
        for node in &nodes {
            node.server.wait_for_info("pubsub_clients", 0);
        }
    }
}

#[test]
fn subscriptions_of_all_nodes_are_counted() {
    let (_nodes, ports) = cluster(&[]);
    let mut subscribers: Vec<_> = ports.iter().map(|port| connect(*port)).collect();
    for subscriber in &mut subscribers {
        run(subscriber, "subscribe news");
        run(subscriber, "psubscribe n*");
    }
    let counts = [
        ("pubsub numsub news other", "news 4 other 0"),
        ("pubsub channels", "news"),
        ("pubsub numpat", "1"),
    ];
    check(&mut connect(ports[2]), &counts);
    check(&mut connect(ports[2]), &[("publish news x", "8")]);
}

#[test]
fn a_subscriber_is_disconnected_if_another_node_drops_its_messages() {
    let (nodes, ports) = cluster(&[]);
    let mut subscriber = connect(ports[1]);
    run(&mut subscriber, "ssubscribe {hello}");
    let mut owner = nodes[0].server.connect();
    owner.call(&["config", "set", "client-output-buffer-limit", "pubsub 64kb 0 0"]);
    owner.call(&["spublish", "{hello}", &"x".repeat(1 << 20)]);
    assert!(subscriber.rest().is_empty());
}

#[test]
fn events_continue_after_a_switchover() {
    let (nodes, ports) = cluster(&["--notify-keyspace-events", "E$"]);
    let mut subscriber = connect(ports[1]);
    run(&mut subscriber, "subscribe __keyevent@0__:set");
    nodes[3].ok("cluster failover");
    nodes[0].wait("info replication", |text| text.contains("role:slave"));
    for key in ["{hello}1", "{hello}2"] {
        run(&mut connect(ports[2]), &format!("set {key} 1"));
        assert_eq!(next(&mut subscriber), format!("message __keyevent@0__:set {key}"));
    }
}

#[test]
fn caches_are_invalidated_for_keys_of_all_shards() {
    let (nodes, ports) = cluster(&["--cluster-forward", "yes"]);
    let mut writer = connect(ports[2]);
    for (mut client, options) in [
        (connect(ports[3]), "on"),
        (nodes[0].server.connect(), "on optin"),
        (connect(ports[1]), "on bcast"),
    ] {
        client.call(&["hello", "3"]);
        check(&mut client, &[(&format!("client tracking {options}"), "OK")]);
        for tag in TAGS {
            run(&mut client, "client caching yes");
            check(&mut client, &[("multi", "OK"), (&format!("strlen {tag}"), "QUEUED")]);
            run(&mut client, "exec");
            run(&mut writer, &format!("append {tag} 1"));
            assert_eq!(next(&mut client), format!("invalidate {tag}"), "{options}");
        }
        nodes[2].ask("client kill type normal");
        assert_eq!(next(&mut client), "invalidate nil", "{options}");
        writer = connect(ports[0]);
    }
}

#[test]
fn invalidations_are_redirected_in_resp2() {
    let (_nodes, ports) = cluster(&[]);
    let mut client = connect(ports[0]);
    let mut listener = connect(ports[0]);
    let id = listener.id();
    run(&mut listener, "subscribe __redis__:invalidate");
    // No client of another node has that ID.
    let mut others: Vec<_> = (0..50).map(|_| connect(ports[1])).collect();
    assert!(others.iter_mut().all(|other| other.id() != id));
    check(
        &mut client,
        &[(&format!("client tracking on redirect {id}"), "OK"), ("mget {c} {foo}", "nil nil")],
    );
    for tag in ["{c}", "{foo}"] {
        run(&mut connect(ports[1]), &format!("set {tag} 1"));
        assert_eq!(next(&mut listener), format!("message __redis__:invalidate {tag}"));
    }
}

#[test]
fn a_read_of_several_streams_wakes_for_a_new_entry() {
    let (nodes, ports) = cluster(&[]);
    let mut reader = connect(ports[0]);
    let mut writer = connect(ports[1]);
    run(&mut writer, "xadd {foo} 1-1 old 1");
    send(&mut reader, "xread block 0 streams {c} {foo} $ $");
    wait_until(
        || nodes[2].server.info("tracking_total_keys") == 1,
        || "the read does not wait".to_owned(),
    );
    run(&mut writer, "xadd {foo} 2-1 new 1");
    assert_eq!(next(&mut reader), "{foo} 2-1 new 1");
}
