//! Startup with the files of an earlier process.

use crate::support::cluster;
use crate::support::server::{Client, Server, wait_until};
use resp::value::Value;
use std::net::TcpStream;

/// The number of consecutive starts.
const STARTS: usize = 4;
/// The number of keys by which a replica is behind when it starts.
const KEYS_BEHIND: usize = 300;

/// Returns the options of a replica with an append-only file whose primary is on `port`.
fn options(port: &str) -> [&str; 5] {
    ["--appendonly", "yes", "--replicaof", "127.0.0.1", port]
}

fn keys(client: &mut Client<TcpStream>) -> Value {
    client.call(&["dbsize"])
}

/// Waits until the replica's append-only file contains all writes.
fn wait_for_file(client: &mut Client<TcpStream>) {
    client.call(&["set", "last", "v"]);
    let all = Value::Array(vec![Value::Integer(0), Value::Integer(1)]);
    assert_eq!(client.call(&["waitaof", "0", "1", "0"]), all);
}

#[test]
fn a_restarted_replica_continues_its_aof_and_catches_up() {
    let primary = Server::start(&["--repl-diskless-sync-delay", "0"]);
    let port = primary.port.to_string();
    let mut client = primary.connect();
    let mut replica = Server::start(&options(&port));
    for round in 0..STARTS {
        wait_for_file(&mut client);
        let dir = replica.kill();
        let alone = Server::start_in(dir, &["--appendonly", "yes"]).unwrap();
        assert_eq!(keys(&mut alone.connect()), keys(&mut client), "keys in the AOF");
        let dir = alone.kill();
        for key in 0..KEYS_BEHIND {
            client.call(&["set", &format!("{round}:{key}"), "v"]);
        }
        // The replica receives the missed writes as soon as it reconnects.
        replica = Server::start_in(dir, &options(&port)).unwrap();
        wait_for_file(&mut client);
        assert_eq!(keys(&mut replica.connect()), keys(&mut client), "keys on the replica");
        for fact in ["aof_rewrites", "aof_rewrite_in_progress", "aof_rewrite_scheduled"] {
            assert_eq!(replica.info(fact), 0, "{fact}");
        }
    }
    assert_eq!(primary.info("sync_full"), 1);
}

#[test]
fn a_replica_starts_although_a_full_sync_arrives_immediately() {
    let primary = Server::start(&["--repl-diskless-sync-delay", "0"]);
    let port = primary.port.to_string();
    let mut client = primary.connect();
    for _ in 0..STARTS {
        let replica = Server::start(&options(&port));
        wait_for_file(&mut client);
        assert_eq!(keys(&mut replica.connect()), keys(&mut client));
    }
}

#[test]
fn startup_fails_if_the_snapshot_cannot_be_opened() {
    for options in [&[][..], &["--appendonly", "yes"], &["--allow-empty-start"]] {
        let dir = tempfile::tempdir().unwrap();
        // Not even root can open a symbolic link loop.
        std::os::unix::fs::symlink("dump.rdb", dir.path().join("dump.rdb")).unwrap();
        let (_, output_text) = Server::start_in(dir, options).err().unwrap();
        assert!(
            // The text of ELOOP depends on the C library.
            output_text.contains("Cannot open the RDB file dump.rdb: ")
                && output_text.contains(&format!("(os error {})", libc::ELOOP)),
            "{output_text}"
        );
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("dump.rdb")).unwrap();
        let (_, output_text) = Server::start_in(dir, options).err().unwrap();
        assert!(
            output_text.contains("Cannot open the RDB file dump.rdb: Is a directory"),
            "{output_text}"
        );
    }
}

#[test]
fn restored_data_survives_a_kill() {
    for appends in ["yes", "no"] {
        let writer = Server::start(&["--appendonly", "yes", "--appendfsync", "always"]);
        let mut client = writer.connect();
        client.call(&["set", "old", "v"]);
        client.call(&["save"]);
        client.call(&["set", "new", "v"]);
        let options = ["--restore-to", "99999999999", "--appendonly", appends];
        let restored = Server::start_in(writer.kill(), &options).unwrap();
        assert_eq!(keys(&mut restored.connect()), Value::Integer(2));
        let names = restored.names();
        for kept in ["dump.rdb.kept-", "appendonlydir.kept-"] {
            assert!(names.iter().any(|name| name.starts_with(kept)), "{kept}: {names:?}");
        }
        let again = Server::start_in(restored.kill(), &["--appendonly", appends]).unwrap();
        assert_eq!(keys(&mut again.connect()), Value::Integer(2), "appendonly {appends}");
    }
}

/// Returns the server's time in seconds.
fn second(client: &mut Client<TcpStream>) -> String {
    let Value::Array(time) = client.call(&["time"]) else { panic!("no time") };
    String::from_utf8(time[0].as_bytes().unwrap().to_vec()).unwrap()
}

#[test]
fn replicas_receive_restored_data_immediately() {
    let appends = ["--appendonly", "yes", "--aof-timestamp-enabled", "yes"];
    for from_file in [false, true] {
        let kept = if from_file { &appends[..] } else { &[] };
        let options = [&["--repl-diskless-sync-delay", "0"], kept].concat();
        let primary = Server::start(&options);
        let port = primary.port.to_string();
        let replica = Server::start(&["--replicaof", "127.0.0.1", &port]);
        let mut client = primary.connect();
        client.call(&["set", "old", "v"]);
        client.call(&["save"]);
        let [snapshot, copy] = ["dump.rdb", "copy.rdb"].map(|name| primary.dir.path().join(name));
        std::fs::copy(&snapshot, &copy).unwrap();
        let until = second(&mut client);
        wait_until(|| second(&mut client) != until, || "the clock does not advance".to_owned());
        client.call(&["set", "new", "v"]);
        assert_eq!(client.call(&["wait", "1", "0"]), Value::Integer(1));
        let dir = primary.kill();
        let restores = ["--restore-to", &until];
        let restores = if from_file { &restores[..] } else { &[] };
        if !from_file {
            std::fs::rename(copy, snapshot).unwrap();
        }
        let options = [&options, &["--port", &port][..], restores].concat();
        let primary = Server::start_in(dir, &options).unwrap();
        let mut reader = replica.connect();
        let follows = || keys(&mut reader) == Value::Integer(1);
        wait_until(follows, || format!("the replica still has its old data: {options:?}"));
        assert_eq!(primary.info("sync_full"), 1, "the replica rejected a full sync: {options:?}");
    }
}

/// Stops a primary with `SHUTDOWN SAVE`, restarts it, and points its replica at the new port.
fn save_and_restart(primary: Server, replica: &Server) -> Server {
    let mut client = primary.connect();
    client.send(b"SHUTDOWN SAVE\r\n");
    assert!(client.rest().is_empty());
    let primary = Server::start_in(primary.kill(), &[]).unwrap();
    let port = primary.port.to_string();
    replica.connect().call(&["replicaof", "127.0.0.1", &port]);
    assert_eq!(primary.connect().call(&["wait", "1", "0"]), Value::Integer(1));
    primary
}

#[test]
fn a_key_that_expired_while_its_primary_was_down_is_deleted_on_the_replica() {
    let debug = ["--enable-debug-command", "yes", "--repl-diskless-sync-delay", "0"];
    let primary = Server::start(&debug);
    let port = primary.port.to_string();
    let replica = Server::start(&["--replicaof", "127.0.0.1", &port]);
    let mut client = primary.connect();
    client.call(&["debug", "set-active-expire", "0"]);
    client.call(&["set", "k", "5", "px", "300"]);
    client.call(&["set", "untouched", "5", "px", "300"]);
    assert_eq!(client.call(&["wait", "1", "0"]), Value::Integer(1));
    let mut reader = replica.connect();
    let are_gone = || reader.call(&["exists", "k", "untouched"]) == Value::Integer(0);
    wait_until(are_gone, || "they do not expire".to_owned());
    let primary = save_and_restart(primary, &replica);
    assert_eq!(primary.infos(["sync_full", "sync_partial_ok"]), [0, 1]);
    assert_eq!(primary.info("rdb_last_load_keys_expired"), 2);
    let mut client = primary.connect();
    assert_eq!(client.call(&["incr", "k"]), Value::Integer(1));
    assert_eq!(client.call(&["wait", "1", "0"]), Value::Integer(1));
    assert_eq!(reader.call(&["get", "k"]), Value::Bulk(b"1".to_vec()));
    assert_eq!(reader.call(&["pttl", "k"]), Value::Integer(-1));
    // Both servers remove the expired key although no client accesses it.
    for server in [&primary, &replica] {
        let has_one = || keys(&mut server.connect()) == Value::Integer(1);
        wait_until(has_one, || "the expired key was not removed".to_owned());
    }
}

#[test]
fn replicas_resync_partially_after_a_slow_shutdown_save() {
    let primary =
        Server::start(&["--repl-diskless-sync-delay", "0", "--repl-ping-replica-period", "1"]);
    let port = primary.port.to_string();
    let replica = Server::start(&["--replicaof", "127.0.0.1", &port]);
    let mut client = primary.connect();
    client.fill(25);
    assert_eq!(client.call(&["wait", "1", "0"]), Value::Integer(1));
    // The save takes longer than the interval between two pings.
    client.set("rdb-key-save-delay", "100000");
    let primary = save_and_restart(primary, &replica);
    assert_eq!(primary.infos(["sync_full", "sync_partial_ok"]), [0, 1]);
}

#[test]
fn a_replaced_cluster_primary_refuses_a_restored_snapshot() {
    for switches_over in [true, false] {
        let mut nodes = cluster::cluster();
        let replica = nodes.pop().unwrap();
        let mut primary = nodes.remove(0);
        // The slot of this key belongs to the first shard.
        primary.ok("set b backup");
        primary.ok("save");
        let snapshot = primary.server.dir.path().join("dump.rdb");
        let backup = std::fs::read(&snapshot).unwrap();
        let mut client = primary.server.connect();
        client.call(&["set", "b", "mistake"]);
        assert_eq!(client.call(&["wait", "1", "0"]), Value::Integer(1));
        client.send(if switches_over {
            b"SHUTDOWN SAVE FAILOVER\r\n"
        } else {
            b"SHUTDOWN SAVE\r\n"
        });
        assert_eq!(primary.server.code(), Some(0));
        if !switches_over {
            replica.ok("cluster failover takeover");
        }
        replica.wait("info replication", |text| text.contains("role:master"));
        let dir = primary.server.kill();
        let copy = dir.path().join("copy.rdb");
        std::fs::write(&copy, backup).unwrap();
        std::fs::rename(copy, &snapshot).unwrap();
        let (dir, output_text) = cluster::start_with(dir, &[]).err().unwrap();
        assert!(output_text.contains("would undo the restore"), "{output_text}");
        std::fs::remove_file(&snapshot).unwrap();
        let rejoined = cluster::start_in(dir);
        rejoined.wait("info replication", |text| text.contains("role:slave"));
        rejoined.server.wait_for_file("redoubt.dump.rdb.primary", false);
    }
}
