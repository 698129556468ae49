//! Panics in writes and protocol threads, as seen by clients, replicas and sentinels.

use crate::support::failover::{count_up, number};
use crate::support::server::{Client, Process, Server, request, wait_until};
use resp::value::Value;
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::sync::atomic::AtomicBool;
use std::thread;

const DEBUG: [&str; 4] = ["--enable-debug-command", "yes", "--repl-diskless-sync-delay", "0"];

fn ok() -> Value {
    Value::Simple("OK".into())
}

/// Starts a primary and a replica, and waits until the replica is online.
fn pair() -> (Server, Server) {
    let primary = Server::start(&DEBUG);
    let port = primary.port.to_string();
    let replica = Server::start(&[&DEBUG[..], &["--replicaof", "127.0.0.1", &port]].concat());
    wait_for_replica(&primary);
    (primary, replica)
}

/// Waits until a replica has caught up.
fn wait_for_replica(primary: &Server) {
    let mut client = primary.connect();
    assert_eq!(client.call(&["incr", "written"]).as_error(), None);
    assert_eq!(client.call(&["wait", "1", "0"]), Value::Integer(1));
}

fn section(server: &Server, name: &str) -> String {
    loop {
        let mut client = server.connect();
        client.send(&request(&["info", name]));
        // Sentinels close the client connections of a server whose role they change.
        if let Some(Value::Bulk(text)) = client.try_reply().unwrap() {
            return String::from_utf8(text).unwrap();
        }
    }
}

fn is_primary(server: &Server) -> bool {
    section(server, "replication").contains("role:master")
}

fn has_failed(server: &Server) -> bool {
    section(server, "server").contains("redoubt_failure:")
}

/// Waits until both servers have the same data.
fn agree(primary: &Server, replica: &Server) {
    wait_until(|| !has_failed(replica), || section(replica, "replication"));
    wait_for_replica(primary);
    let digest = |server: &Server| server.connect().call(&["debug", "digest"]);
    assert_eq!(digest(primary), digest(replica));
}

/// Runs `requests` on one connection. The last request panics after it has modified `key`.
fn panic_in(server: &Server, key: &str, requests: &[&[&str]]) {
    let mut client = server.connect();
    assert_eq!(client.call(&["debug", "panic-on-change", key]), ok());
    let replies: Vec<Value> = requests.iter().map(|args| client.call(args)).collect();
    let response = replies.last().and_then(Value::as_error).unwrap_or_default();
    assert!(response.starts_with("ERR internal error"), "{replies:?}");
}

#[test]
fn a_primary_that_panics_in_a_write_fails_over_and_resyncs() {
    let (first, second) = pair();
    first.connect().call(&["hset", "hash", "a", "1"]);
    let requests: [(&str, &[&[&str]]); 3] = [
        ("hash", &[&["hset", "hash", "a", "2", "b", "2"]]),
        ("late", &[&["multi"], &["del", "hash"], &["set", "late", "v"], &["exec"]]),
        ("stream", &[&["xadd", "stream", "*", "a", "1"]]),
    ];
    let (mut from, mut to) = (&first, &second);
    for (key, requests) in requests {
        let response = thread::scope(|scope| {
            let writer = scope.spawn(|| count_up(from, &AtomicBool::new(false)));
            from.wait_for_info_that("master_repl_offset", |offset| offset > 5_000);
            panic_in(from, key, requests);
            writer.join().unwrap()
        });
        wait_until(|| is_primary(to), || section(from, "replication"));
        assert_eq!(number(&mut to.connect()), response);
        // The command that panicked has had no effect.
        let mut client = to.connect();
        assert_eq!(client.call(&["hgetall", "hash"]), bulk_array(&["a", "1"]));
        assert_eq!(client.call(&["exists", "late", "stream"]), Value::Integer(0));
        agree(to, from);
        (from, to) = (to, from);
    }
}

#[test]
fn a_group_recovers_when_all_nodes_hit_the_bug() {
    let (first, second) = pair();
    panic_in(&first, "k", &[&["set", "k", "v"]]);
    wait_until(|| is_primary(&second), || section(&first, "replication"));
    // The first server has not resynced by then.
    first.freeze();
    panic_in(&second, "k", &[&["set", "k", "v"]]);
    first.signal("CONT");
    let accepts = || second.connect().call(&["set", "k", "w"]) == ok();
    wait_until(accepts, || section(&second, "replication"));
    agree(&second, &first);
}

#[test]
fn a_blocked_client_gets_a_reply_if_its_command_panics() {
    let (primary, replica) = pair();
    let mut waits = primary.connect();
    waits.send(b"BLMOVE from to LEFT LEFT 0\r\n");
    primary.wait_for_info("blocked_clients", 1);
    let mut client = primary.connect();
    assert_eq!(client.call(&["debug", "panic-on-change", "to"]), ok());
    assert_eq!(client.call(&["rpush", "from", "a"]), Value::Integer(1));
    let response = waits.reply();
    assert!(response.as_error().unwrap().starts_with("ERR internal error"), "{response:?}");
    wait_until(|| is_primary(&replica), || section(&primary, "replication"));
    assert_eq!(replica.connect().call(&["exists", "from", "to"]), Value::Integer(1));
    agree(&replica, &primary);
}

fn bulk_array(args: &[&str]) -> Value {
    Value::Array(args.iter().map(|word| Value::Bulk(word.as_bytes().to_vec())).collect())
}

#[test]
fn a_replica_that_panics_in_the_stream_requests_a_full_sync() {
    let (primary, replica) = pair();
    assert_eq!(replica.connect().call(&["debug", "panic-on-change", "hash"]), ok());
    let mut client = primary.connect();
    // The full sync ends the failure, so it must wait until that has been observed.
    client.set("repl-diskless-sync-delay", "1000");
    client.call(&["hset", "hash", "a", "1"]);
    wait_until(|| has_failed(&replica), || section(&replica, "server"));
    assert!(section(&replica, "replication").contains("slave_priority:0\r\n"));
    client.set("repl-diskless-sync-delay", "0");
    agree(&primary, &replica);
    assert!(section(&replica, "replication").contains("slave_priority:100\r\n"));
    assert_eq!(primary.info("sync_full"), 2);
}

#[test]
fn a_standalone_server_rejects_writes_until_its_data_is_accepted() {
    let server = Server::start(&DEBUG);
    panic_in(&server, "k", &[&["set", "k", "v"]]);
    let mut client = server.connect();
    assert_eq!(client.call(&["ping"]), Value::Simple("PONG".into()));
    assert_eq!(client.call(&["get", "k"]), Value::Bulk(b"v".to_vec()));
    let response = client.call(&["set", "k", "w"]);
    assert!(response.as_error().unwrap().starts_with("FAILED "), "{response:?}");
    assert!(section(&server, "server").contains("redoubt_failure:set panicked\r\n"));
    assert_eq!(client.call(&["replicaof", "no", "one"]), ok());
    assert_eq!(client.call(&["set", "k", "w"]), ok());
    assert!(!has_failed(&server));
}

/// Starts a single sentinel with a quorum of 1.
fn sentinel_of(primary: &Server, dir: &tempfile::TempDir) -> (Process, u16) {
    let port = ports::free(1).unwrap();
    let text = format!(
        "port {port}\nbind 127.0.0.1\nsentinel monitor m 127.0.0.1 {} 1\n\
         sentinel down-after-milliseconds m 500\n",
        primary.port
    );
    let path = dir.path().join("sentinel.conf");
    std::fs::write(&path, text).unwrap();
    let mut command = Command::new(Server::program());
    let child = command.arg("sentinel").arg(path).stdout(Stdio::null()).spawn();
    (Process(child.unwrap()), port)
}

#[test]
fn sentinels_elect_another_if_no_replica_could_take_over() {
    let (primary, replica) = pair();
    let dir = tempfile::tempdir().unwrap();
    let (_sentinel, port) = sentinel_of(&primary, &dir);
    let knows_replica = || {
        let Ok(stream) = TcpStream::connect(("127.0.0.1", port)) else { return false };
        let replicas = Client::new(stream).call(&["sentinel", "replicas", "m"]);
        replicas.as_array().is_some_and(|replicas| !replicas.is_empty())
    };
    wait_until(knows_replica, || "the sentinel knows no replica".to_owned());
    replica.freeze();
    // The replica does not receive this write, so the failover waits for it.
    panic_in(&primary, "k", &[&["incr", "written"], &["set", "k", "v"]]);
    let mut client = primary.connect();
    let aborted = || client.call(&["failover", "abort"]) == ok();
    wait_until(aborted, || section(&primary, "replication"));
    let response = primary.connect().call(&["ping"]);
    assert!(response.as_error().unwrap().starts_with("FAILED "), "{response:?}");
    replica.signal("CONT");
    wait_until(|| is_primary(&replica), || section(&replica, "replication"));
    assert_eq!(replica.connect().call(&["get", "written"]), Value::Bulk(b"2".to_vec()));
    agree(&replica, &primary);
}

#[test]
fn a_panic_in_a_protocol_thread_exits_the_server() {
    let free = || ports::free(1).unwrap();
    for (thread, options) in [
        ("sentinel", format!("--sentinel-port {}", free())),
        ("cluster", format!("--cluster-enabled yes --cluster-port {}", free())),
        ("quorum", "--lossless yes".to_owned()),
        ("standby", format!("--standby-of 127.0.0.1:{}", free())),
        ("region", "--region-name a".to_owned()),
        ("repl-link", String::new()),
        ("repl-replicas", String::new()),
    ] {
        let options = format!("--enable-debug-command yes --logfile log --pidfile pid {options}");
        let mut server = Server::start(&options.split_whitespace().collect::<Vec<_>>());
        let mut client = server.connect();
        client.send(&request(&["debug", "panic-thread", thread]));
        if thread == "quorum" {
            // The first change of the voters starts the thread.
            client.send(&request(&["lossless", "bootstrap", &format!("127.0.0.1:{}", free())]));
        }
        server.wait_for_file("pid", false);
        assert_eq!(server.code(), Some(1), "{thread}");
        let log = std::fs::read_to_string(server.dir.path().join("log")).unwrap();
        assert!(log.contains(&format!("a thread has failed: {thread}: panicked")), "{log}");
    }
}
