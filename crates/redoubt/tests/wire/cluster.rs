//! The basic cases of clusters.

use crate::support::cluster::{ENABLED, agree, cluster, detect_failures, primaries, start_in};
use crate::support::server::{Server, ask};
use resp::value::Value;

#[test]
fn a_replica_replaces_its_dead_primary_and_has_its_data() {
    let mut nodes = cluster();
    // Slot 866 belongs to the first node.
    let mut client = nodes[0].server.connect();
    assert_eq!(ask(&mut client, "set hello world"), "OK");
    assert_eq!(ask(&mut client, "wait 1 0"), "Integer(1)");
    let dir = nodes.remove(0).server.kill();
    detect_failures(&nodes);
    let successor = &nodes[2];
    successor.wait("role", |text| text.contains("master") || text.contains("109, 97, 115"));
    successor.wait("cluster info", |text| text.contains("cluster_state:ok\r\n"));
    assert_eq!(successor.ask("get hello"), "world");
    let back = start_in(dir);
    back.wait("info replication", |text| {
        text.contains("role:slave") && text.contains("master_link_status:up")
    });
    agree(nodes.iter().chain([&back]));
}

#[test]
fn a_manual_failover_loses_no_data() {
    let nodes = cluster();
    nodes[0].ok("set hello world");
    nodes[3].ok("cluster failover");
    nodes[3].wait("info replication", |text| text.contains("role:master"));
    nodes[0].wait("info replication", |text| {
        text.contains("role:slave") && text.contains("master_link_status:up")
    });
    nodes[3].wait("cluster info", |text| text.contains("cluster_state:ok\r\n"));
    assert_eq!(nodes[3].ask("get hello"), "world");
    nodes[3].ok("set hello again");
}

#[test]
fn a_message_published_on_one_node_is_received_on_another() {
    let nodes = cluster();
    let mut subscriber = nodes[1].server.connect();
    subscriber.call(&["subscribe", "news"]);
    assert_eq!(nodes[2].server.connect().call(&["publish", "news", "hi"]), Value::Integer(0));
    let message = subscriber.reply();
    assert_eq!(message.as_array().unwrap()[2].as_text().unwrap(), "hi");
}

#[test]
fn a_node_keeps_its_id_and_rejects_a_damaged_file() {
    let node = start_in(tempfile::tempdir().unwrap());
    let id = node.ask("cluster myid");
    let node = start_in(node.server.kill());
    assert_eq!(node.ask("cluster myid"), id);
    let mut dir = node.server.kill();
    let path = dir.path().join("nodes.conf");
    for damaged in ["\n\n", ""] {
        std::fs::write(&path, damaged).unwrap();
        let output_text;
        (dir, output_text) = Server::start_in(dir, ENABLED).map(drop).unwrap_err();
        assert!(
            output_text.contains("Cannot start: corrupted cluster config file."),
            "{output_text}"
        );
    }
    std::fs::remove_file(&path).unwrap();
    assert_ne!(start_in(dir).ask("cluster myid"), id);
}

#[test]
fn a_node_starts_with_an_empty_nodes_file() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("nodes.conf"), "").unwrap();
    assert_eq!(start_in(dir).ask("cluster myid").len(), 40);
}

#[test]
fn slots_select_hot_keys_and_their_removal_takes_the_cluster_down_at_once() {
    let nodes = primaries(1, &[]);
    let node = &nodes[0];
    // The slots of the keys are 866 and 12182.
    node.ok("hotkeys start metrics 1 net slots 1 866");
    node.ok("set hello 1");
    node.ok("set foo 1");
    let mut client = node.server.connect();
    let report = client.call(&["hotkeys", "get"]);
    let ranked = report.as_array().unwrap()[0].as_array().unwrap().last().unwrap();
    let keys: Vec<_> = ranked.as_array().unwrap().iter().step_by(2).collect();
    assert_eq!(keys, [&Value::Bulk(b"hello".to_vec())]);

    node.ok("cluster delslotsrange 0 9");
    assert!(node.ask("cluster info").contains("cluster_state:fail"));
    node.ok("cluster addslotsrange 0 9");
    assert!(node.ask("cluster info").contains("cluster_state:ok"));
}
