//! A small cluster whose nodes discover each other over the cluster bus.

use crate::support::cluster::{cluster, detect_failures};
use crate::support::server::ask;
use resp::value::Value;

#[test]
fn a_resumed_primary_does_not_acknowledge_a_write_after_it_was_replaced() {
    let nodes = cluster();
    let mut client = nodes[0].server.connect();
    assert_eq!(ask(&mut client, "set hello world"), "OK");
    assert_eq!(ask(&mut client, "wait 1 0"), "Integer(1)");
    detect_failures(&nodes);
    nodes[0].server.freeze();
    nodes[3].wait("info replication", |text| text.contains("role:master"));
    client.send(b"SET hello lost\r\n");
    nodes[0].server.signal("CONT");
    let reply = client.reply();
    assert!(matches!(reply, Value::Error(_)), "{reply:?}");
}

#[test]
fn a_reset_replica_discards_its_data() {
    let nodes = cluster();
    nodes[0].ok("set hello world");
    nodes[3].wait("dbsize", |text| text == "Integer(1)");
    nodes[3].ok("cluster reset");
    assert_eq!(nodes[3].ask("dbsize"), "Integer(0)");
    assert!(nodes[3].ask("cluster info").contains("cluster_known_nodes:1\r\n"));
    assert!(nodes[3].ask("info replication").contains("role:master"));
}

#[test]
fn redirections_follow_the_settings_at_once() {
    let nodes = cluster();
    // Slot 12182 belongs to the third node.
    let mut client = nodes[0].server.connect();
    let port = nodes[2].server.port;
    for (kind, host) in [("unknown-endpoint", ""), ("ip", "127.0.0.1")].repeat(10) {
        assert_eq!(
            ask(&mut client, &format!("config set cluster-preferred-endpoint-type {kind}")),
            "OK"
        );
        assert_eq!(ask(&mut client, "set foo bar"), format!("MOVED 12182 {host}:{port}"));
    }
}

#[test]
fn clients_get_the_announced_port_and_nodes_use_the_real_one() {
    let nodes = cluster();
    nodes[0].ok("config set cluster-announce-client-port 6380");
    nodes[1].wait("get hello", |text| text == "MOVED 866 127.0.0.1:6380");
    assert!(nodes[1].ask("cluster nodes").contains(" 127.0.0.1:6380@"));
    for line in ["cluster slots", "cluster shards"] {
        assert!(nodes[1].ask(line).contains("Integer(6380)"), "{line}");
    }
    nodes[3].wait("cluster nodes", |text| text.contains(":6380@"));
    let followed = format!("master_port:{}\r\n", nodes[0].server.port);
    assert!(nodes[3].ask("info replication").contains(&followed));
    nodes[0].ok("config set cluster-announce-client-port 0");
    nodes[1].wait("get hello", |text| text.ends_with(&format!(":{}", nodes[0].server.port)));
}
