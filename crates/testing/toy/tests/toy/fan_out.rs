//! Cluster-wide queries: every key is returned exactly once, or the query fails.

use crate::server::{Server, eventually};

/// Keys in the slots 866, 7365 and 12182, in the order in which TOY.KEYS returns them.
const KEYS: &str = "foo,hello,{c}";

/// Starts three primaries with one key each, and a replica of the first. All of them require a password.
fn cluster() -> Vec<Server> {
    let start = |_| {
        let bus = ports::free(1).unwrap();
        (Server::start(&format!("cluster-enabled yes\ncluster-port {bus}\nmasterauth pw\n")), bus)
    };
    let (mut nodes, buses): (Vec<Server>, Vec<u16>) = (0..4).map(start).unzip();
    for (at, range) in ["0 5460", "5461 10922", "10923 16383"].iter().enumerate() {
        nodes[at].check(&[
            (&format!("cluster addslotsrange {range}"), "OK"),
            (&format!("cluster set-config-epoch {}", at + 1), "OK"),
        ]);
    }
    let meet = format!("cluster meet 127.0.0.1 {} {}", nodes[0].port, buses[0]);
    nodes[1..].iter_mut().for_each(|node| node.check(&[(&meet, "OK")]));
    for node in &mut nodes {
        node.check(&[("config set requirepass pw", "OK"), ("auth pw", "OK")]);
        for line in ["cluster_known_nodes:4", "cluster_state:ok"] {
            wait_for(node, "cluster info", line);
        }
    }
    let replicate = format!("cluster replicate {}", nodes[0].run("cluster myid"));
    wait_for(&mut nodes[3], &replicate, "OK");
    nodes[3].wait_for_info("master_link_status:up");
    for (node, key) in nodes.iter_mut().zip(["hello", "{c}", "foo"]) {
        node.check(&[("toy.create ", "OK"), (&format!("toy.append {key} x"), "1")]);
    }
    nodes
}

fn wait_for(node: &mut Server, line: &str, expected: &str) {
    eventually(|| {
        let reply = node.run(line);
        if reply.contains(expected) { Ok(()) } else { Err(reply) }
    });
}

/// Checks that the first reply other than an error is complete, on every node.
fn check_all(nodes: &mut [Server]) {
    for node in nodes {
        let reply = eventually(|| {
            let reply = node.run("toy.keys");
            let is_error = reply.starts_with(|first: char| first.is_ascii_uppercase());
            if is_error { Err(reply) } else { Ok(reply) }
        });
        assert_eq!(reply, KEYS);
    }
}

#[test]
fn any_node_covers_all_shards_with_the_rules_of_the_user() {
    let mut nodes = cluster();
    check_all(&mut nodes);
    nodes[1].check(&[("multi", "OK"), ("toy.keys", "QUEUED")]);
    assert!(nodes[1].run("exec").starts_with("ERR Can not run multi sharded command"));
    // The other nodes do not have this user.
    nodes[1].check(&[
        ("acl setuser app on >secret +@toy ~h*", "OK"),
        ("auth app secret", "OK"),
        ("toy.keys", "ERR toy.keys requires access to all keys"),
    ]);
}

#[test]
fn keys_are_covered_once_during_migrations_and_after_a_failover() {
    let mut nodes = cluster();
    let ids: Vec<String> = nodes.iter_mut().map(|node| node.run("cluster myid")).collect();
    nodes[2]
        .check(&[(&format!("cluster migrateslots slotsrange 12182 12182 node {}", ids[1]), "OK")]);
    eventually(|| {
        check_all(&mut nodes);
        let count = nodes[2].run("cluster countkeysinslot 12182");
        if count == "0" { Ok(()) } else { Err(count) }
    });
    check_all(&mut nodes);

    // A query fails if a slot stays open.
    nodes[1].check(&[(&format!("cluster setslot 7365 migrating {}", ids[2]), "OK")]);
    assert!(nodes[0].run("toy.keys").starts_with("TRYAGAIN"));
    nodes[1].check(&[("cluster setslot 7365 stable", "OK")]);

    wait_for(&mut nodes[3], "info keyspace", "db0:keys=1,");
    drop(nodes.remove(0));
    nodes[2].check(&[("cluster failover takeover", "OK")]);
    check_all(&mut nodes);
}
