//! The basic cases of the endpoint of a cluster.

use crate::support::endpoint::{
    TAGS, check, check_watch, cluster, connect, fill, run, scan, words,
};
use crate::support::server::wait_until;
use std::collections::BTreeSet;

#[test]
fn commands_without_keys_cover_all_shards_through_any_node() {
    let (nodes, ports) = cluster(&[]);
    for (flush, port) in [("flushall", ports[1]), ("flushdb async", ports[3])] {
        let mut client = connect(port);
        let mut keys = fill(&mut client, "price:", 100);
        keys.extend(fill(&mut client, "{c}:", 50));
        assert_eq!(words(&run(&mut client, "keys *")), keys);
        let mut found = BTreeSet::new();
        let mut cursor = "0".to_owned();
        let mut calls = 0;
        while calls == 0 || cursor != "0" {
            (cursor, calls) = (scan(&mut client, &cursor, 7, &mut found), calls + 1);
        }
        assert!(found == keys && calls > 10, "{calls} calls: {found:?}");
        assert_eq!(scan(&mut client, "0", 1_000, &mut found), "0");
        assert!(keys.contains(&run(&mut client, "randomkey")));
        check(
            &mut client,
            &[("expire price:1 100", "1"), ("dbsize", "150"), ("scan x", "ERR invalid cursor")],
        );
        assert!(run(&mut client, "info").contains("# Keyspace\r\ndb0:keys=150,expires=1,"));
        // Cluster-aware clients and tools still get the reply of one node.
        assert_ne!(nodes[1].ask("dbsize"), "Integer(150)");
        check(&mut client, &[(flush, "OK"), ("dbsize", "0"), ("randomkey", "nil")]);
        assert!(nodes[..3].iter().all(|node| node.ask("dbsize") == "Integer(0)"));
    }
}

#[test]
fn every_node_appears_as_a_standalone_primary() {
    let (nodes, ports) = cluster(&[]);
    let mut client = connect(ports[3]);
    let info = run(&mut client, "info");
    for field in ["redis_mode:standalone", "role:master", "cluster_enabled:0", "connected_slaves:0"]
    {
        assert!(info.contains(field), "{field}: {info}");
    }
    assert!(run(&mut client, "hello 2").contains("mode standalone role master"));
    check(
        &mut client,
        &[
            ("xreadgroup group g c count 1 streams s", "ERR Unbalanced..."),
            ("lmpop 0 k left", "ERR numkeys..."),
        ],
    );
    let single_node = "ERR 'bgsave' applies to a single node...";
    check(
        &mut client,
        &[("role", "master..."), ("bgsave", single_node), ("psync ? -1", "ERR 'psync' applies...")],
    );
    check(&mut client, &[("cluster slots", "ERR This instance has cluster support disabled")]);
    check(
        &mut client,
        &[
            ("config set port 1", "ERR CONFIG SET on the endpoint..."),
            ("config set timeout 77", "OK"),
        ],
    );
    check(&mut client, &[("acl setuser app on nopass", "OK"), ("client setname mine", "OK")]);
    for node in &nodes {
        assert_eq!(run(&mut node.server.connect(), "config get timeout"), "timeout 77");
        assert_eq!(run(&mut node.server.connect(), "acl users"), "app default");
    }
    assert_eq!(run(&mut connect(ports[1]), "client list").matches("name=mine").count(), 1);
}

#[test]
fn watch_guards_a_transaction_on_any_shard() {
    let (nodes, ports) = cluster(&["--cluster-forward", "yes"]);
    for mut client in [connect(ports[3]), nodes[0].server.connect()] {
        for tag in TAGS {
            check_watch(&mut client, &mut connect(ports[1]), tag);
        }
        let error = "EXECABORT Transaction discarded because of: CROSSSLOT...";
        check(
            &mut client,
            &[("watch {c}", "OK"), ("multi", "OK"), ("set {hello} 1", "QUEUED"), ("exec", error)],
        );
    }
    let mut client = connect(ports[0]);
    check(&mut client, &[("watch {c}", "OK")]);
    nodes[1].ask("client kill type normal");
    wait_until(|| nodes[1].server.info("watching_clients") == 0, || "the link stays".to_owned());
    check(
        &mut client,
        &[("get {c}", "9"), ("multi", "OK"), ("set {c} 1", "QUEUED"), ("exec", "nil")],
    );
}
