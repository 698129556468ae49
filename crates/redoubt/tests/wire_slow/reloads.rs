//! Full syncs of a replica that has no memory for both datasets.

use crate::support::server::{Server, ask, wait_until};

const KEYS: u64 = 1_500;
const MAXMEMORY: u64 = 24 << 20;
/// A value of `key-load-delay` with which a load does not end.
const STALLED: &str = "1000000";

/// Starts a server with 15 MB of keys that start with `prefix`.
fn filled(prefix: &str, options: &str) -> Server {
    let server = Server::start(&arguments(options));
    assert_eq!(ask(&mut server.connect(), &format!("debug populate {KEYS} {prefix} 10000")), "OK");
    server
}

fn arguments(options: &str) -> Vec<&str> {
    // The sizes leave no room for the memory of further event loops.
    let common = "--io-threads 2 --maxmemory 24mb --enable-debug-command yes --repl-diskless-sync-delay 0 --rdbcompression no";
    common.split(' ').chain(options.split_whitespace()).collect()
}

fn follow(replica: &Server, primary: &Server) {
    assert_eq!(ask(&mut replica.connect(), &format!("replicaof 127.0.0.1 {}", primary.port)), "OK");
}

/// Returns a replica that has dropped its keys, and is loading those of `primary` until `key-load-delay` is reset.
fn reloading(primary: &Server, options: &str) -> Server {
    let replica = filled("old", options);
    assert_eq!(ask(&mut replica.connect(), "save"), "OK");
    replica.connect().set("key-load-delay", STALLED);
    follow(&replica, primary);
    replica.wait_for_info("loading", 1);
    replica
}

#[track_caller]
fn assert_in_sync(replica: &Server, primary: &Server) {
    let mut client = primary.connect();
    ask(&mut client, "incr last");
    assert_eq!(ask(&mut client, "wait 1 0"), "Integer(1)");
    assert_eq!(ask(&mut replica.connect(), "debug digest"), ask(&mut client, "debug digest"));
    assert_eq!(replica.info("slave_priority"), 100);
}

#[test]
fn the_old_keys_are_dropped_before_the_new_ones_are_loaded() {
    let primary = filled("new", "");
    let replica = reloading(&primary, "--appendonly yes");
    replica.wait_for_info_that("used_memory", |bytes| bytes < MAXMEMORY / 2);
    replica.connect().set("key-load-delay", "0");
    assert_in_sync(&replica, &primary);
    assert!(replica.info("used_memory_peak") < MAXMEMORY * 9 / 8);
    assert_eq!(primary.info("sync_full"), 1);
    let mut client = primary.connect();
    ask(&mut client, "incr last");
    assert_eq!(
        client.call(&["waitaof", "0", "1", "0"]).as_array().unwrap()[1].as_integer(),
        Some(1)
    );
    let restarted = Server::start_in(replica.kill(), &arguments("--appendonly yes")).unwrap();
    assert_eq!(ask(&mut restarted.connect(), "debug digest"), ask(&mut client, "debug digest"));
}

#[test]
fn with_swapdb_only_the_limit_of_the_process_drops_the_old_keys() {
    let primary = filled("new", "");
    let replica = filled("old", "--repl-diskless-load swapdb");
    replica.connect().set("key-load-delay", "100");
    follow(&replica, &primary);
    let has_new_keys = || match ask(&mut replica.connect(), "exists new:0").as_str() {
        "Integer(0)" => false,
        reply => reply == "Integer(1)" || panic!("{reply}"),
    };
    wait_until(has_new_keys, || "the sync does not end".to_owned());
    reloading(&primary, "--repl-diskless-load swapdb --maxmemory-process 32mb");
}

#[test]
fn a_failed_transfer_leaves_the_old_keys() {
    let primary = filled("new", "");
    let replica = filled("old", "");
    primary.connect().set("rdb-key-save-delay", "20000");
    follow(&replica, &primary);
    replica.wait_for_info("master_sync_in_progress", 1);
    replica.wait_for_info_that("master_sync_read_bytes", |bytes| bytes > 0);
    primary.kill();
    replica.wait_for_info("master_sync_in_progress", 0);
    assert_eq!(ask(&mut replica.connect(), "exists old:0 old:1499 new:0"), "Integer(2)");
}

#[test]
fn a_replica_without_keys_serves_and_saves_nothing() {
    let primary = filled("new", "");
    let mut replica = reloading(&primary, "--shutdown-on-sigterm save");
    for line in ["get old:0", "replicaof no one", "save", "bgrewriteaof", "psync ? -1"] {
        let reply = ask(&mut replica.connect(), line);
        assert!(reply.starts_with("LOADING"), "{line}: {reply}");
    }
    assert_eq!(replica.info("slave_priority"), 0);
    replica.signal("TERM");
    assert_eq!(replica.code(), Some(0));
    let restarted = Server::start_in(replica.kill(), &arguments("")).unwrap();
    assert_eq!(ask(&mut restarted.connect(), "exists old:0 old:1499 new:0"), "Integer(2)");
}

#[test]
fn after_losing_the_link_the_replica_loads_the_file_and_resumes() {
    let primary = filled("new", "--repl-timeout 3600");
    let replica = reloading(&primary, "");
    assert_eq!(ask(&mut primary.connect(), "client kill type replica"), "Integer(1)");
    replica.wait_for_info("master_sync_in_progress", 0);
    ask(&mut primary.connect(), "set meanwhile 1");
    replica.connect().set("key-load-delay", "0");
    assert_in_sync(&replica, &primary);
    assert_eq!(primary.infos(["sync_full", "sync_partial_ok"]), [1, 1]);
}

#[test]
fn a_replica_whose_primary_has_failed_can_be_promoted_after_the_load() {
    let primary = filled("new", "");
    let replica = reloading(&primary, "");
    let digest = ask(&mut primary.connect(), "debug digest");
    primary.kill();
    let mut client = replica.connect();
    client.set("key-load-delay", "0");
    wait_until(|| ask(&mut client, "replicaof no one") == "OK", || "no promotion".to_owned());
    assert_eq!(ask(&mut client, "debug digest"), digest);
}
