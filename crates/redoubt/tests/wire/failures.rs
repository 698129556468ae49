//! Panics in the middle of a change: what clients, replicas and sentinels see of the node where it happened.

use crate::failover::{count_up, number};
use crate::server::{Client, Process, Server, request, wait_until};
use resp::value::Value;
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::sync::atomic::AtomicBool;
use std::thread;

const DEBUG: [&str; 4] = ["--enable-debug-command", "yes", "--repl-diskless-sync-delay", "0"];

fn ok() -> Value {
    Value::Simple("OK".into())
}

/// A primary and its replica, which is online.
fn pair() -> (Server, Server) {
    let primary = Server::start(&DEBUG);
    let port = primary.port.to_string();
    let replica = Server::start(&[&DEBUG[..], &["--replicaof", "127.0.0.1", &port]].concat());
    is_followed(&primary);
    (primary, replica)
}

/// Waits until a replica has everything.
fn is_followed(primary: &Server) {
    let mut client = primary.connect();
    assert_eq!(client.call(&["incr", "written"]).as_error(), None);
    assert_eq!(client.call(&["wait", "1", "0"]), Value::Integer(1));
}

fn section(server: &Server, name: &str) -> String {
    loop {
        let mut client = server.connect();
        client.send(&request(&["info", name]));
        // Sentinels close the connections of whom they give another role.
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

/// Waits until both hold the same.
fn agree(primary: &Server, replica: &Server) {
    wait_until(|| !has_failed(replica), || section(replica, "replication"));
    is_followed(primary);
    let digest = |server: &Server| server.connect().call(&["debug", "digest"]);
    assert_eq!(digest(primary), digest(replica));
}

/// Runs `requests` on one connection; the last of them panics behind its change of `key`.
fn panic_in(server: &Server, key: &str, requests: &[&[&str]]) {
    let mut client = server.connect();
    assert_eq!(client.call(&["debug", "panic-on-change", key]), ok());
    let replies: Vec<Value> = requests.iter().map(|words| client.call(words)).collect();
    let told = replies.last().and_then(Value::as_error).unwrap_or_default();
    assert!(told.starts_with("ERR internal error"), "{replies:?}");
}

#[test]
fn a_primary_that_panics_in_a_change_hands_its_role_over_and_comes_back_whole() {
    let (first, second) = pair();
    first.connect().call(&["hset", "hash", "a", "1"]);
    let requests: [(&str, &[&[&str]]); 3] = [
        ("hash", &[&["hset", "hash", "a", "2", "b", "2"]]),
        ("late", &[&["multi"], &["del", "hash"], &["set", "late", "v"], &["exec"]]),
        ("stream", &[&["xadd", "stream", "*", "a", "1"]]),
    ];
    let (mut from, mut to) = (&first, &second);
    for (key, requests) in requests {
        let told = thread::scope(|scope| {
            let writer = scope.spawn(|| count_up(from, &AtomicBool::new(false)));
            from.wait_for_info_that("master_repl_offset", |offset| offset > 5_000);
            panic_in(from, key, requests);
            writer.join().unwrap()
        });
        wait_until(|| is_primary(to), || section(from, "replication"));
        assert_eq!(number(&mut to.connect()), told);
        // Nothing of what panicked has happened.
        let mut client = to.connect();
        assert_eq!(client.call(&["hgetall", "hash"]), from_words(&["a", "1"]));
        assert_eq!(client.call(&["exists", "late", "stream"]), Value::Integer(0));
        agree(to, from);
        (from, to) = (to, from);
    }
}

#[test]
fn a_group_whose_nodes_all_meet_the_bug_goes_on() {
    let (first, second) = pair();
    panic_in(&first, "k", &[&["set", "k", "v"]]);
    wait_until(|| is_primary(&second), || section(&first, "replication"));
    // It has not got its data anew by then.
    first.freeze();
    panic_in(&second, "k", &[&["set", "k", "v"]]);
    first.signal("CONT");
    let accepts = || second.connect().call(&["set", "k", "w"]) == ok();
    wait_until(accepts, || section(&second, "replication"));
    agree(&second, &first);
}

#[test]
fn who_waits_for_a_key_is_answered_if_that_panics() {
    let (primary, replica) = pair();
    let mut waits = primary.connect();
    waits.send(b"BLMOVE from to LEFT LEFT 0\r\n");
    primary.wait_for_info("blocked_clients", 1);
    let mut client = primary.connect();
    assert_eq!(client.call(&["debug", "panic-on-change", "to"]), ok());
    assert_eq!(client.call(&["rpush", "from", "a"]), Value::Integer(1));
    let told = waits.reply();
    assert!(told.as_error().unwrap().starts_with("ERR internal error"), "{told:?}");
    wait_until(|| is_primary(&replica), || section(&primary, "replication"));
    assert_eq!(replica.connect().call(&["exists", "from", "to"]), Value::Integer(1));
    agree(&replica, &primary);
}

fn from_words(words: &[&str]) -> Value {
    Value::Array(words.iter().map(|word| Value::Bulk(word.as_bytes().to_vec())).collect())
}

#[test]
fn a_replica_that_panics_in_the_stream_asks_for_everything_anew() {
    let (primary, replica) = pair();
    assert_eq!(replica.connect().call(&["debug", "panic-on-change", "hash"]), ok());
    primary.connect().call(&["hset", "hash", "a", "1"]);
    wait_until(|| has_failed(&replica), || section(&replica, "server"));
    assert!(section(&replica, "replication").contains("slave_priority:0\r\n"));
    agree(&primary, &replica);
    assert!(section(&replica, "replication").contains("slave_priority:100\r\n"));
    assert_eq!(primary.info("sync_full"), 2);
}

#[test]
fn a_server_alone_takes_no_writes_until_somebody_takes_its_data_as_they_are() {
    let server = Server::start(&DEBUG);
    panic_in(&server, "k", &[&["set", "k", "v"]]);
    let mut client = server.connect();
    assert_eq!(client.call(&["ping"]), Value::Simple("PONG".into()));
    assert_eq!(client.call(&["get", "k"]), Value::Bulk(b"v".to_vec()));
    let told = client.call(&["set", "k", "w"]);
    assert!(told.as_error().unwrap().starts_with("FAILED "), "{told:?}");
    assert!(section(&server, "server").contains("redoubt_failure:set panicked\r\n"));
    assert_eq!(client.call(&["replicaof", "no", "one"]), ok());
    assert_eq!(client.call(&["set", "k", "w"]), ok());
    assert!(!has_failed(&server));
}

/// A sentinel alone, whose word counts.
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
    // The replica lacks this, and is waited for.
    panic_in(&primary, "k", &[&["incr", "written"], &["set", "k", "v"]]);
    let mut client = primary.connect();
    let aborted = || client.call(&["failover", "abort"]) == ok();
    wait_until(aborted, || section(&primary, "replication"));
    let told = primary.connect().call(&["ping"]);
    assert!(told.as_error().unwrap().starts_with("FAILED "), "{told:?}");
    replica.signal("CONT");
    wait_until(|| is_primary(&replica), || section(&replica, "replication"));
    assert_eq!(replica.connect().call(&["get", "written"]), Value::Bulk(b"2".to_vec()));
    agree(&replica, &primary);
}
