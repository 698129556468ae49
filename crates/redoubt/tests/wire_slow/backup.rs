//! `redoubt backup`: restores of the latest state and point-in-time restores.

use crate::support::backup::{backup, command, digest, start_in, wait_until_stored};
use crate::support::server::{Process, Server, wait_until};
use resp::value::Value;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Stdio;

#[test]
fn every_change_is_stored_and_any_second_can_be_restored() {
    let server = Server::start(&["--repl-diskless-sync-delay", "0"]);
    let store = tempfile::tempdir().unwrap();
    let address = format!("127.0.0.1:{}", server.port);
    let run = || {
        Process(command(&["run", &address], store.path()).stdout(Stdio::null()).spawn().unwrap())
    };
    let mut client = server.connect();
    let mut write_and_wait = |args: &[&str]| {
        client.call(args);
        wait_until_stored(&mut client);
        assert_eq!(client.call(&["wait", "1", "1"]), Value::Integer(0), "a backup is no replica");
    };
    let mut backup_process = run();
    write_and_wait(&["set", "k", "before"]);
    backup_process.0.kill().unwrap();
    backup_process.0.wait().unwrap();
    // The next run resumes where the killed one stopped.
    let backup_process = run();
    write_and_wait(&["set", "other", "v"]);
    let before = base::clock::unix().0 / 1000 + 1;
    wait_until(|| base::clock::unix().0 / 1000 > before + 1, String::new);
    write_and_wait(&["flushall"]);
    write_and_wait(&["set", "k", "after"]);
    assert_eq!(server.info("sync_full"), 1);
    drop((backup_process, server.kill()));
    let get = |until: &[&str]| {
        let files = tempfile::tempdir().unwrap();
        let args = [&["restore", files.path().to_str().unwrap()], until].concat();
        backup(&args, store.path());
        let server = start_in(files);
        let mut client = server.connect();
        ["k", "other"].map(|key| client.call(&["get", key]).as_text().map(String::from))
    };
    assert_eq!(get(&[]), [Some("after".to_owned()), None]);
    let then = [Some("before".to_owned()), Some("v".to_owned())];
    assert_eq!(get(&["--to", &before.to_string()]), then);
}

#[test]
fn a_one_time_backup_fails_if_no_server_is_readable() {
    let closed = Server::start(&["--requirepass", "secret"]);
    let unused_port = ports::free(1).unwrap();
    let store = tempfile::tempdir().unwrap();
    for (port, reason) in [(unused_port, "Connection refused"), (closed.port, "NOAUTH")] {
        let address = format!("127.0.0.1:{port}");
        let args = ["run", &address, "--once", "--wait", "1s"];
        let output = command(&args, store.path()).output().unwrap();
        let output_text = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(1), "{output_text}");
        let last = output_text.lines().last().unwrap();
        assert!(last.starts_with("redoubt backup: there is no new backup: "), "{output_text}");
        assert!(last.contains(&address) && last.contains(reason), "{output_text}");
    }
}

/// Returns the recovery point in seconds, from the metrics at `port`.
fn recovery_point_s(port: u16) -> Option<u64> {
    timestamp_metric_s(port, "kept")
}

/// Returns a timestamp metric from the endpoint at `port`.
fn timestamp_metric_s(port: u16, name: &str) -> Option<u64> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).ok()?;
    stream.write_all(b"GET /metrics HTTP/1.1\r\nConnection: close\r\n\r\n").ok()?;
    let mut page = String::new();
    stream.read_to_string(&mut page).ok()?;
    let name = format!("redoubt_backup_{name}_timestamp_seconds ");
    let value = page.lines().find_map(|line| line.strip_prefix(name.as_str()))?;
    value.split('.').next()?.parse().ok()
}

#[test]
fn the_recovery_point_is_exported_to_prometheus() {
    let server = Server::start(&["--repl-diskless-sync-delay", "0"]);
    let store = tempfile::tempdir().unwrap();
    let address = format!("127.0.0.1:{}", server.port);
    let port = ports::free(1).unwrap();
    let args = ["run", &address, "--listen", &port.to_string()];
    let run = || Process(command(&args, store.path()).stdout(Stdio::null()).spawn().unwrap());
    let backup_process = run();
    let now_s = base::clock::unix().0 / 1000;
    wait_until(|| recovery_point_s(port) >= Some(now_s), || "there is no snapshot".to_owned());
    let mut client = server.connect();
    let changed = || {
        client.call(&["incr", "k"]);
        recovery_point_s(port) > Some(now_s + 1)
    };
    wait_until(changed, || "changes are not backed up".to_owned());
    assert_eq!(timestamp_metric_s(port, "verified"), Some(0));
    backup(&["verify"], store.path());
    drop(backup_process);
    let _backup = run();
    let is_reported = || timestamp_metric_s(port, "verified") > Some(now_s);
    wait_until(is_reported, || "the verification is not reported".to_owned());
}

#[test]
fn missed_writes_are_stored_before_the_recovery_point_advances() {
    const KEYS: usize = 2_000;
    let server = Server::start(&["--repl-diskless-sync-delay", "0", "--repl-backlog-size", "64mb"]);
    let store = tempfile::tempdir().unwrap();
    let address = format!("127.0.0.1:{}", server.port);
    let port = ports::free(1).unwrap();
    let args = ["run", &address, "--listen", &port.to_string()];
    let backup_process =
        Process(command(&args, store.path()).stdout(Stdio::null()).spawn().unwrap());
    let now_s = || base::clock::unix().0 / 1000;
    let began_s = now_s();
    wait_until(|| recovery_point_s(port) > Some(began_s), || "there is no snapshot".to_owned());
    backup_process.signal("STOP");
    let mut client = server.connect();
    assert_eq!(client.call(&["client", "kill", "type", "replica"]), Value::Integer(1));
    let value = "v".repeat(10_000);
    for key in 0..KEYS {
        client.call(&["set", &key.to_string(), &value]);
    }
    let written_s = now_s();
    wait_until(|| now_s() > written_s + 1, || "the clock does not advance".to_owned());
    backup_process.signal("CONT");
    wait_until(
        || recovery_point_s(port) > Some(written_s),
        || "the backup does not resume".to_owned(),
    );
    drop(backup_process);
    let verified = backup(&["verify"], store.path());
    assert!(verified.contains(&format!("{KEYS} keys")), "{verified}");
}

#[test]
fn a_restore_into_a_running_group_reaches_its_replicas() {
    let options = ["--repl-diskless-sync-delay", "0", "--enable-debug-command", "yes"];
    let source = Server::start(&options);
    let mut client = source.connect();
    client.fill(1000);
    client.call(&["pexpireat", "1", "99999999999999"]);
    client.call(&["select", "3"]);
    client.call(&["xadd", "s", "1-1", "f", "v"]);
    let library = "#!lua name=l\nredis.register_function('one', function() return 1 end)";
    client.call(&["function", "load", library]);
    let store = tempfile::tempdir().unwrap();
    backup(&["run", &format!("127.0.0.1:{}", source.port), "--once"], store.path());

    let primary = Server::start(&options);
    let replica = Server::start(&options);
    let port = primary.port.to_string();
    replica.connect().call(&["replicaof", "127.0.0.1", &port]);
    replica.wait_for_info("master_sync_in_progress", 0);
    let mut client = primary.connect();
    client.call(&["set", "stays", "v"]);
    client.call(&["set", "2", "wrong"]);
    let address = format!("127.0.0.1:{port}");
    let output_text = backup(&["restore", &address], store.path());
    assert!(
        output_text.starts_with(&format!("{address}: restored 1001 keys, as of ")),
        "{output_text}"
    );
    assert_eq!(client.call(&["get", "stays"]).as_text().unwrap(), "v");
    backup(&["restore", &address, "--flush"], store.path());
    assert_eq!(digest(&primary), digest(&source));
    assert_eq!(client.call(&["fcall", "one", "0"]), Value::Integer(1));
    wait_until(|| digest(&replica) == digest(&source), || "the replica has other data".to_owned());
}

#[test]
fn shard_backups_are_restored_into_a_cluster_of_another_size() {
    let shards = ["a", "b"].map(|name| {
        let server = Server::start(&["--repl-diskless-sync-delay", "0"]);
        let mut client = server.connect();
        for number in 0..100 {
            client.call(&["set", &format!("{name}:{number}"), name]);
        }
        let store = tempfile::tempdir().unwrap();
        backup(&["run", &format!("127.0.0.1:{}", server.port), "--once"], store.path());
        store
    });
    let nodes = crate::support::cluster::cluster();
    for store in &shards {
        // The other nodes are discovered from any node.
        let address = format!("127.0.0.1:{}", nodes[3].server.port);
        assert!(backup(&["restore", &address], store.path()).contains(" restored 100 keys, "));
    }
    let count = |node: &crate::support::cluster::Node| match node.server.connect().call(&["dbsize"])
    {
        Value::Integer(count) => count,
        other => panic!("{other:?}"),
    };
    let counts: Vec<_> = nodes[..3].iter().map(count).collect();
    assert!(
        counts.iter().sum::<i64>() == 200 && counts.iter().all(|count| *count > 30),
        "{counts:?}"
    );
    wait_until(|| count(&nodes[3]) == counts[0], || "the replica has other keys".to_owned());
}

#[test]
fn one_backup_covers_a_cluster_and_tracks_slot_migrations() {
    const KEYS: usize = 300;
    let nodes = crate::support::cluster::cluster();
    // The node forwards commands to the owners of their keys.
    nodes[1].ok("config set cluster-forward yes");
    let mut client = nodes[1].server.connect();
    let mut write = |value: &str| {
        for key in 0..KEYS {
            assert_eq!(
                client.call(&["set", &format!("k{key}"), value]),
                Value::Simple("OK".into())
            );
        }
    };
    let moved = |from: usize, to: usize, range: &str| {
        let id = nodes[to].ask("cluster myid");
        nodes[from].ok(&format!("cluster migrateslots slotsrange {range} node {id}"));
        let has_come = |text: &str| {
            let own = text.lines().find(|line| line.starts_with(&id)).unwrap();
            own.split(' ').any(|slots| slots == range.replace(' ', "-"))
        };
        nodes[to].wait("cluster nodes", has_come);
    };
    let store = tempfile::tempdir().unwrap();
    let port = ports::free(1).unwrap();
    let replica = format!("127.0.0.1:{}", nodes[3].server.port);
    let args = ["run", &replica, "--listen", &format!("127.0.0.1:{port}")];
    let run = || Process(command(&args, store.path()).stdout(Stdio::null()).spawn().unwrap());
    let wait_for_all = || {
        let now_s = base::clock::unix().0 / 1000;
        wait_until(
            || recovery_point_s(port) > Some(now_s),
            || "changes are not backed up".to_owned(),
        );
        now_s
    };
    write("first");
    let mut backup_process = run();
    wait_for_all();
    write("second");
    moved(0, 1, "0 2000");
    wait_for_all();
    // All writes are backed up before this second starts, and none is made until it is over.
    let then = wait_for_all();
    // By then the store records that it is complete beyond that second.
    wait_until(
        || recovery_point_s(port) > Some(then + 3),
        || "changes are not backed up".to_owned(),
    );
    backup_process.0.kill().unwrap();
    backup_process.0.wait().unwrap();
    // No backup is running during these migrations.
    moved(1, 2, "0 1000");
    moved(2, 0, "12000 13000");
    write("third");
    backup_process = run();
    wait_for_all();
    nodes[3].ok("cluster failover");
    nodes[3].wait("info replication", |text| text.contains("role:master"));
    write("last");
    moved(3, 2, "3000 4000");
    wait_for_all();
    drop(backup_process);

    check_cluster(store.path(), then, KEYS);
}

/// Restores the cluster's backup and checks all `keys`: their last values, and their second values as of `then`.
fn check_cluster(store: &Path, then: u64, keys: usize) {
    let target = Server::start(&[]);
    let address = format!("127.0.0.1:{}", target.port);
    let mut client = target.connect();
    for (until, value) in [(&[][..], "last"), (&["--to", &then.to_string()], "second")] {
        let output_text = backup(&[&["restore", &address, "--flush"], until].concat(), store);
        assert!(output_text.contains(&format!(" restored {keys} keys, ")), "{output_text}");
        assert_eq!(client.call(&["dbsize"]), Value::Integer(i64::try_from(keys).unwrap()));
        for key in 0..keys {
            let found = client.call(&["get", &format!("k{key}")]);
            assert_eq!(found.as_text().as_deref(), Some(value), "k{key}");
        }
    }
    let verified = backup(&["verify"], store);
    assert_eq!(verified.matches(" can be restored up to ").count(), 3, "{verified}");
    // A restore to files handles one shard at a time.
    let files = tempfile::tempdir().unwrap();
    let args = ["restore", files.path().to_str().unwrap()];
    let refused = String::from_utf8(command(&args, store).output().unwrap().stderr);
    let shard = refused.unwrap().lines().last().unwrap().trim().to_owned();
    backup(&args, Path::new(&shard));
    assert!(files.path().join("appendonlydir").is_dir());
}
