//! Atomic slot migration under client traffic.

use crate::support::cluster::{Node, cluster, cluster_with, detect_failures, start_in, start_with};
use crate::support::server::{ask, request, wait_until};
use crate::support::transfers::{KEYS, MOVING, Writer, with_writers};
use keyspace::Slot;
use resp::value::Value;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

#[test]
fn a_target_that_dies_leaves_the_slots_on_the_source() {
    let mut nodes = cluster();
    for node in &nodes {
        node.ok("config set cluster-require-full-coverage no");
    }
    let target = nodes.remove(1);
    let id = target.ask("cluster myid");
    let moves = with_writers(&nodes, || {
        target.server.freeze();
        nodes[0].start_migration(MOVING, &id);
        nodes[0].wait_for_transfer("connecting");
        drop(target);
        nodes[0].wait_for_transfer("failed");
    });
    assert_eq!(moves, 0);
}

#[test]
fn a_node_that_starts_from_an_older_snapshot_has_no_keys_of_slots_that_have_moved() {
    let mut nodes = cluster();
    // Slot 7365.
    nodes[1].ok("set c 1");
    nodes[1].ok("save");
    let target = nodes[2].ask("cluster myid");
    nodes[1].start_migration("5461 8000", &target);
    nodes[1].wait_for_transfer("success");
    let back = start_in(nodes.remove(1).server.kill());
    back.wait("cluster info", |text| text.contains("cluster_state:ok\r\n"));
    back.wait("dbsize", |text| text == "Integer(0)");
    assert!(!back.ask("cluster nodes").contains('['), "{}", back.ask("cluster nodes"));
    back.start_migration("8001 8002", &target);
    back.wait_for_transfer("success");
    assert_eq!(nodes[1].ask("get c"), "1");
}

#[test]
fn a_source_that_starts_with_a_grant_in_its_file_serves_its_slots_once_the_target_has_refused() {
    let mut nodes = cluster();
    // Slot 7365.
    nodes[1].ok("set c 1");
    nodes[1].ok("save");
    let grant =
        format!(" granted {}:{}:9:7000-8000\n", "a".repeat(40), nodes[2].ask("cluster myid"));
    let dir = nodes.remove(1).server.kill();
    let path = dir.path().join("nodes.conf");
    fs::write(&path, fs::read_to_string(&path).unwrap().trim_end().to_owned() + &grant).unwrap();
    let back = start_in(dir);
    back.wait_for_transfer("failed");
    assert!(back.transfer().1.contains("NOTTAKEN"), "{:?}", back.transfer());
    back.wait("get c", |text| text == "1");
    let is_over = || !fs::read_to_string(&path).unwrap().contains("granted");
    wait_until(is_over, || "the file keeps the grant".to_owned());
}

#[test]
fn a_running_script_finishes_before_the_slot_of_its_undeclared_key_moves() {
    let nodes = cluster_with(&["--busy-reply-threshold", "10"]);
    let script = "repeat until redis.call('pubsub', 'numsub', ARGV[1])[2] > 0 \
                  return redis.call('incr', ARGV[1])";
    let eval = |keys: &[&str]| request(&[&["eval", script][..], keys].concat());
    let in_multi = [b"MULTI\r\n", &eval(&["0", "z"])[..], b"EXEC\r\n"].concat();
    // All of these keys are in slots of the second node.
    for (key, requests, reply) in [
        ("c", eval(&["0", "c"]), ":1\r\n"),
        ("g", eval(&["1", "k", "g"]), ":1\r\n"),
        ("z", in_multi, "+OK\r\n+QUEUED\r\n*1\r\n:1\r\n"),
    ] {
        let id = nodes[2].ask("cluster myid");
        let Slot(slot) = Slot::of(key.as_bytes());
        let mut client = nodes[1].server.connect();
        client.send(&requests);
        nodes[1].wait("config set maxmemory-samples 5", |text| text.starts_with("BUSY"));
        nodes[1].start_migration(&format!("{slot} {slot}"), &id);
        nodes[1].wait_for_transfer("replicating");
        let mut release = nodes[1].server.connect();
        release.call(&["subscribe", key]);
        client.expect(reply.as_bytes());
        nodes[1].wait_for_transfer("success");
        assert_eq!(nodes[2].ask(&format!("get {key}")), "1");
    }
}

#[test]
fn a_script_does_not_hang_on_a_slot_whose_migration_stalls() {
    let mut nodes = cluster();
    let grant =
        format!(" granted {}:{}:9:7365-7365\n", "a".repeat(40), nodes[2].ask("cluster myid"));
    nodes[2].server.freeze();
    let dir = nodes.remove(1).server.kill();
    let path = dir.path().join("nodes.conf");
    fs::write(&path, fs::read_to_string(&path).unwrap().trim_end().to_owned() + &grant).unwrap();
    let source = start_with(dir, &["--cluster-require-full-coverage", "no"]).expect("a node");
    source.wait("set k v", |text| text == "OK");
    let script = "return redis.call('incr', 'c')";
    let mut client = source.server.connect();
    // With a declared key the script fails at once, and without one after a limited wait.
    for keys in [&["1", "k"][..], &["0"]] {
        let reply = client.call(&[&["eval", script], keys].concat());
        assert!(reply.as_error().is_some_and(|text| text.contains("non local key")), "{reply:?}");
    }
    client.send(&request(&["eval", script, "0"]).repeat(10));
    source.wait("script kill", |text| text == "OK");
    let is_killed = |reply: Value| reply.as_error().is_some_and(|text| text.contains("killed"));
    assert!((0..10).any(|_| is_killed(client.reply())));
}

#[test]
fn a_cancelled_migration_leaves_no_key_behind() {
    let nodes = cluster();
    let mut client = nodes[0].server.connect();
    // Slot 866.
    assert_eq!(ask(&mut client, "set hello world"), "OK");
    let id = nodes[1].ask("cluster myid");
    nodes[1].server.freeze();
    nodes[0].start_migration(MOVING, &id);
    nodes[0].ok("cluster cancelslotmigrations");
    nodes[1].server.signal("CONT");
    nodes[0].wait_for_transfer("cancelled");
    assert_eq!(ask(&mut client, "get hello"), "world");
    nodes[1].wait("dbsize", |text| text == "Integer(0)");
}

#[test]
fn a_target_does_not_wait_for_replicas_that_cannot_be_promoted() {
    let nodes = cluster();
    // Slot 866.
    nodes[0].ok("set hello world");
    // Like a backup, this replica has no listening port. It never acknowledges an offset.
    let mut silent = TcpStream::connect(("127.0.0.1", nodes[1].server.port)).unwrap();
    silent.write_all(b"REPLCONF listening-port 0\r\nPSYNC ? -1\r\n").unwrap();
    let is_there = |text: &str| text.contains(",port=0,");
    nodes[1].wait("info replication", is_there);
    let follows = || {
        silent.write_all(b"*3\r\n$8\r\nREPLCONF\r\n$3\r\nACK\r\n$1\r\n0\r\n").unwrap();
        nodes[1].ask("info replication").contains(",state=online,")
    };
    wait_until(follows, || nodes[1].ask("info replication"));
    nodes[0].start_migration(MOVING, &nodes[1].ask("cluster myid"));
    nodes[0].wait_for_transfer("success");
}

#[test]
fn slots_stay_at_the_source_if_a_replica_of_the_target_stops_acknowledging() {
    let nodes = cluster();
    // Slot 866.
    nodes[0].ok("set hello world");
    let mut replica = stalled_replica(&nodes[1]);
    let mut acknowledge = |offset: u64| {
        replica.write_all(&request(&["REPLCONF", "ACK", &offset.to_string()])).unwrap();
    };
    // With keys and without, the replica acknowledges everything except the grant.
    for range in [MOVING, "866 866", "5000 5001"] {
        nodes[0].start_migration(range, &nodes[1].ask("cluster myid"));
        let is_granted = || {
            let offset = nodes[1].server.info("master_repl_offset");
            let is_granted =
                ["failover-granted", "failed", "success"].contains(&&*nodes[0].transfer().0);
            if !is_granted {
                acknowledge(offset);
            }
            is_granted
        };
        wait_until(is_granted, || format!("{:?}", nodes[0].transfer()));
        nodes[0].wait_for_transfer("failed");
        assert_eq!(nodes[0].transfer().1, "The target node's replicas lag behind");
        nodes[0].wait("get hello", |text| text == "world");
        nodes[1].wait("dbsize", |text| text == "Integer(0)");
    }
}

#[test]
fn values_in_tiered_storage_migrate_under_writes() {
    let nodes = cluster_with(&["--storage-provider", "flash", "tier", "--tier-offload-all", "yes"]);
    let mut writer = Writer::new(&nodes);
    writer.round("cold");
    nodes[0].start_migration(MOVING, &nodes[1].ask("cluster myid"));
    writer.round("cold");
    nodes[0].wait_for_transfer("success");
    nodes[1].wait_for_transfer("success");
    writer.round("cold");
    assert_eq!(nodes[1].server.info("tier_keys"), KEYS as u64);
}

/// Connects a replica that acknowledges the current offset of `primary`, and no later one.
fn stalled_replica(primary: &Node) -> TcpStream {
    let mut replica = TcpStream::connect(("127.0.0.1", primary.server.port)).unwrap();
    replica.write_all(b"REPLCONF listening-port 1\r\nPSYNC ? -1\r\n").unwrap();
    let is_online = || {
        let offset = primary.server.info("master_repl_offset").to_string();
        replica.write_all(&request(&["REPLCONF", "ACK", &offset])).unwrap();
        primary.ask("info replication").contains(",state=online,")
    };
    wait_until(is_online, || primary.ask("info replication"));
    replica
}

#[test]
fn a_target_revokes_the_grant_before_it_deletes_staged_keys() {
    let nodes = cluster();
    let replica = stalled_replica(&nodes[1]);
    let mut source = nodes[1].server.connect();
    let receive =
        format!("cluster receiveslots {} {} 866 866", "a".repeat(40), nodes[0].ask("cluster myid"));
    wait_until(
        || ask(&mut source, &receive) == "OK",
        || "the target refuses the import".to_owned(),
    );
    assert_eq!(ask(&mut source, "set hello world"), "OK");
    drop(source);
    let lines = BufReader::new(replica).split(b'\n').map(Result::unwrap);
    let mut before_deletion = lines.take_while(|line| line != b"DEL\r" && line != b"UNLINK\r");
    assert!(before_deletion.any(|line| line == b"GRANTSLOTS\r"));
    assert!(before_deletion.any(|line| line == b"-1\r"));
}

#[test]
fn the_successor_of_a_source_queries_the_outcome_of_its_grant() {
    let mut nodes = cluster_with(&[
        "--cluster-slot-migration-write-pause-timeout",
        "90000",
        "--enable-debug-command",
        "yes",
    ]);
    let mut client = nodes[0].server.connect();
    // Slot 866.
    assert_eq!(ask(&mut client, "set hello world"), "OK");
    assert_eq!(ask(&mut client, "wait 1 0"), "Integer(1)");
    // The source cannot send its grant while the other primaries ignore its pings.
    for node in &nodes[1..3] {
        node.ok("debug drop-cluster-packet-filter 0");
    }
    nodes[0].start_migration(MOVING, &nodes[1].ask("cluster myid"));
    let path = nodes[3].server.dir.path().join("nodes.conf");
    let config = || fs::read_to_string(&path).unwrap();
    wait_until(|| config().contains("peerGranted"), config);
    assert_eq!(nodes[0].transfer().0, "failover-granted");
    let _dir = nodes.remove(0).server.kill();
    for node in &nodes[..2] {
        node.ok("debug drop-cluster-packet-filter -1");
    }
    detect_failures(&nodes);
    nodes[2].wait_for_transfer("failed");
    assert!(nodes[2].transfer().1.contains("NOTTAKEN"), "{:?}", nodes[2].transfer());
    nodes[2].wait("get hello", |text| text == "world");
}

/// Starts a cluster whose second node has the key `c`, in slot 7365, and regards the replica of the first as electable.
fn cluster_with_key() -> Vec<Node> {
    let nodes = cluster();
    nodes[1].ok("set c 1");
    nodes[1].wait("cluster nodes", |text| !text.contains("nofailover"));
    nodes
}

#[test]
fn a_migration_waits_for_a_disconnected_replica_of_the_target() {
    let nodes = cluster_with_key();
    nodes[3].server.freeze();
    nodes[0].ask("client kill type replica");
    nodes[0].wait("info replication", |text| text.contains("connected_slaves:0"));
    nodes[1].start_migration("7365 7365", &nodes[0].ask("cluster myid"));
    nodes[1].server.wait_for_log("for a disconnected replica");
    nodes[1].ok("set c 2");
    nodes[3].server.signal("CONT");
    nodes[1].wait_for_transfer("success");
    assert_eq!(nodes[0].ask("get c"), "2");
}

#[test]
fn migrate_retains_a_key_until_the_replica_of_the_target_has_it() {
    let nodes = cluster_with_key();
    nodes[0].ok(&format!("cluster setslot 7365 importing {}", nodes[1].ask("cluster myid")));
    nodes[1].ok(&format!("cluster setslot 7365 migrating {}", nodes[0].ask("cluster myid")));
    let migrate = format!("migrate 127.0.0.1 {} c 0", nodes[0].server.port);
    nodes[3].server.freeze();
    let reply = nodes[1].ask(&format!("{migrate} 1000"));
    assert!(reply.starts_with("IOERR"), "{reply}");
    assert_eq!(nodes[1].ask("get c"), "1");
    nodes[3].server.signal("CONT");
    nodes[1].ok(&format!("{migrate} 60000 replace"));
    assert_eq!(nodes[3].dbsize(), "Integer(1)");
}
