//! `WAITAOF`: local and replica durability, over real replication links.

use crate::support::server::{Client, Server, request};
use resp::value::Value;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::Duration;

fn counts(local: i64, replicas: i64) -> Value {
    Value::Array(vec![Value::Integer(local), Value::Integer(replicas)])
}

fn append(client: &mut Client<TcpStream>) {
    assert!(matches!(client.call(&["append", "k", "v"]), Value::Integer(_)));
}

#[test]
fn waitaof_waits_for_the_local_file() {
    let server = Server::start(&["--appendonly", "yes", "--appendfsync", "no"]);
    let mut client = server.connect();
    append(&mut client);
    assert_eq!(client.call(&["waitaof", "1", "0", "50"]), counts(0, 0));
    // A client that is blocked when the policy changes is unblocked by the next fsync.
    client.send(&request(&["waitaof", "1", "0", "0"]));
    server.wait_for_info("blocked_clients", 1);
    server.connect().set("appendfsync", "everysec");
    append(&mut server.connect());
    assert_eq!(client.reply(), counts(1, 0));
    server.connect().set("appendfsync", "always");
    append(&mut client);
    assert_eq!(client.call(&["waitaof", "1", "0", "0"]), counts(1, 0));
    // Disabling the append-only file unblocks the clients that wait for it.
    server.connect().set("appendfsync", "no");
    append(&mut client);
    client.send(&request(&["waitaof", "1", "0", "0"]));
    server.wait_for_info("blocked_clients", 1);
    server.connect().set("appendonly", "no");
    let text = "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.";
    assert_eq!(client.reply(), Value::Error(text.into()));
}

#[test]
fn an_aof_enabled_during_a_save_waits_for_the_save() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    append(&mut client);
    server.connect().set("rdb-key-save-delay", "100000000");
    client.call(&["bgsave"]);
    server.connect().set("appendonly", "yes");
    assert_eq!(server.info("aof_rewrite_scheduled"), 1);
    append(&mut client);
    client.send(&request(&["waitaof", "1", "0", "0"]));
    server.wait_for_info("blocked_clients", 1);
    server.connect().set("rdb-key-save-delay", "0");
    assert_eq!(client.reply(), counts(1, 0));
    assert_eq!(server.info("aof_rewrite_in_progress"), 0);
    assert_eq!(server.info("aof_rewrite_scheduled"), 0);
}

#[test]
fn a_replica_reports_its_durable_offset() {
    let primary = Server::start(&["--appendonly", "yes", "--appendfsync", "always"]);
    let replica = Server::start(&["--appendonly", "yes", "--appendfsync", "no"]);
    let mut client = primary.connect();
    append(&mut client);
    let port = primary.port.to_string();
    replica.connect().call(&["replicaof", "127.0.0.1", &port]);
    // A full sync recreates the replica's append-only file with a durable base.
    assert_eq!(client.call(&["waitaof", "1", "1", "0"]), counts(1, 1));
    append(&mut client);
    assert_eq!(client.call(&["wait", "1", "0"]), Value::Integer(1));
    assert_eq!(client.call(&["waitaof", "0", "1", "50"]), counts(1, 0));
    replica.connect().set("appendfsync", "everysec");
    append(&mut client);
    assert_eq!(client.call(&["waitaof", "1", "1", "0"]), counts(1, 1));
    // Without an append-only file, the replica reports no new offsets. Writes that reached the old file while it was
    // closing may still count.
    replica.connect().set("appendonly", "no");
    let without = |client: &mut Client<TcpStream>| {
        append(client);
        assert_eq!(client.call(&["wait", "1", "0"]), Value::Integer(1));
        client.call(&["waitaof", "1", "1", "50"]) == counts(1, 0)
    };
    base::poll::until(|| without(&mut client));
    assert!(without(&mut client));
}

#[test]
fn waitaof_requests_a_sync_from_replicas_and_wait_does_not() {
    let primary = Server::start(&["--repl-diskless-sync-delay", "0"]);
    let mut replica = TcpStream::connect(("127.0.0.1", primary.port)).unwrap();
    replica.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    replica.write_all(b"PSYNC ? -1\r\n").unwrap();
    let mut lines = BufReader::new(replica).split(b'\n').map(Result::unwrap);
    lines.find(|line| line.starts_with(b"$"));
    for (wait, argument) in
        [(&["wait", "1", "0"][..], "*\r"), (&["waitaof", "0", "1", "0"], "FSYNC\r")]
    {
        let mut client = primary.connect();
        append(&mut client);
        lines.find(|line| line.eq_ignore_ascii_case(b"append\r"));
        client.send(&request(wait));
        lines.find(|line| line == b"GETACK\r");
        assert_eq!(lines.nth(1).unwrap(), argument.as_bytes());
    }
}

#[test]
fn a_stalled_write_blocks_only_its_reply() {
    let server = Server::start(&[
        "--appendonly",
        "yes",
        "--enable-debug-command",
        "yes",
        "--io-threads",
        "1",
    ]);
    let [mut writer, mut reader, mut blocked, mut leaving] = [(); 4].map(|()| server.connect());
    blocked.send(&request(&["blpop", "list", "0"]));
    server.wait_for_info("blocked_clients", 1);
    leaving.call(&["ping"]);
    reader.call(&["debug", "aof-stall", "1"]);
    writer.send(b"INCR n\r\nINC");
    base::poll::until(|| reader.call(&["exists", "n"]) == Value::Integer(1));
    assert_eq!(server.connect().call(&["ping"]), Value::Simple(b"PONG".to_vec()));
    leaving.send(b"QUIT\r\n");
    assert_eq!(leaving.rest(), b"+OK\r\n");
    assert!(server.info("aof_buffer_length") > 0);
    reader.call(&["debug", "aof-stall", "0"]);
    assert_eq!(writer.reply(), Value::Integer(1));
    writer.send(b"R n\r\n");
    assert_eq!(writer.reply(), Value::Integer(2));
    writer.call(&["rpush", "list", "element"]);
    assert!(matches!(blocked.reply(), Value::Array(_)));
}

#[test]
fn demotion_unblocks_waiting_clients() {
    let server = Server::start(&[]);
    for wait in [&["wait", "1", "0"][..], &["waitaof", "0", "1", "0"]] {
        let mut client = server.connect();
        append(&mut client);
        client.send(&request(wait));
        server.wait_for_info("blocked_clients", 1);
        let mut other = server.connect();
        other.call(&["replicaof", "127.0.0.1", "1"]);
        let text = "UNBLOCKED force unblock from blocking operation, instance state changed \
                    (master -> replica?)";
        assert_eq!(client.reply(), Value::Error(text.into()));
        assert!(client.rest().is_empty());
        other.call(&["replicaof", "no", "one"]);
    }
}

/// Starts a server with `appendfsync always` and a slow fsync, so that a premature reply is detectable.
fn slow_disk(options: &[&str]) -> Server {
    let always =
        ["--appendonly", "yes", "--appendfsync", "always", "--enable-debug-command", "yes"];
    let server = Server::start(&[&always, options].concat());
    let slow = server.connect().call(&["debug", "aof-flush-sleep", "200000"]);
    assert_eq!(slow, Value::Simple(b"OK".to_vec()));
    server
}

#[test]
fn an_unblocked_client_gets_its_reply_only_after_the_fsync() {
    let server = slow_disk(&["--io-threads", "1"]);
    for _ in 0..3 {
        let mut writer = server.connect();
        let mut waiting = server.connect();
        writer.call(&["ping"]);
        waiting.call(&["ping"]);
        writer.send(&request(&["append", "k", "v"]));
        waiting.send(&request(&["blpop", "l", "0"]));
        // This connection is accepted after the requests above, during their fsync.
        let mut feeding = server.connect();
        feeding.send(&request(&["rpush", "l", "element"]));
        let element =
            Value::Array(vec![Value::Bulk(b"l".to_vec()), Value::Bulk(b"element".to_vec())]);
        assert_eq!(waiting.reply(), element);
        assert_eq!(waiting.call(&["waitaof", "1", "0", "1"]), counts(1, 0));
    }
}

#[test]
fn a_half_closed_client_gets_its_held_replies() {
    let server = slow_disk(&[]);
    let mut client = server.connect();
    client.send(&request(&["set", "a", "1"]));
    client.end_sending();
    assert_eq!(client.rest(), b"+OK\r\n");
    let mut client = server.connect();
    client.send(b"SET a 1\r\nQUIT\r\n");
    client.end_sending();
    assert_eq!(client.rest(), b"+OK\r\n+OK\r\n");
    for waits in ["WAIT 1 10000", "BLPOP l 10000"] {
        let mut client = server.connect();
        client.send(format!("SET a 1\r\n{waits}\r\n").as_bytes());
        client.end_sending();
        assert_eq!(client.rest(), b"+OK\r\n");
    }
    assert_eq!(server.connect().call(&["rpush", "l", "v"]), Value::Integer(1));
    assert_eq!(server.connect().call(&["llen", "l"]), Value::Integer(1));
    // This exceeds one read, so the rest waits until the first part is durable.
    let mut client = server.connect();
    client.send(&b"INCR n\r\n".repeat(20_000));
    client.end_sending();
    let replies = client.rest();
    assert!(replies.ends_with(b"\r\n:20000\r\n"), "{} bytes", replies.len());
    server.wait_for_info("connected_clients", 1);
}
