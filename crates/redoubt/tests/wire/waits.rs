//! Blocking commands: how waits end, and which clients are served or skipped.

use crate::support::server::{Server, request};
use resp::value::Value;

fn bulk(text: &str) -> Value {
    Value::Bulk(text.into())
}

#[test]
fn a_killed_client_is_not_served() {
    let server = Server::start(&[]);
    for (begin, end) in [("", ""), ("MULTI\r\n", "EXEC\r\n")] {
        let mut waiting = server.connect();
        let id = waiting.id();
        waiting.send(&request(&["blpop", "l", "0"]));
        server.wait_for_info("blocked_clients", 1);
        let mut other = server.connect();
        let requests =
            format!("{begin}CLIENT KILL ID {id}\r\nRPUSH l v\r\nLLEN l\r\n{end}DEL l\r\n");
        other.send(requests.as_bytes());
        if begin.is_empty() {
            other.expect(b":1\r\n:1\r\n:1\r\n:1\r\n");
        } else {
            other.expect(b"+OK\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n*3\r\n:1\r\n:1\r\n:1\r\n:1\r\n");
        }
        assert!(waiting.rest().is_empty());
    }
}

#[test]
fn wait_respects_client_reply() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.send(b"CLIENT REPLY OFF\r\nSET k v\r\nWAIT 1 20\r\nCLIENT REPLY ON\r\n");
    client.expect(b"+OK\r\n");
    client.send(b"CLIENT REPLY SKIP\r\nWAIT 1 20\r\nPING\r\n");
    client.expect(b"+PONG\r\n");
    client.send(b"CLIENT REPLY SKIP\r\nWAIT 1 20\r\nWAIT 1 20\r\nPING\r\n");
    client.expect(b":0\r\n+PONG\r\n");
}

#[test]
fn the_wait_of_a_client_that_is_closed_immediately_is_unregistered() {
    let options = ["--enable-debug-command", "yes", "--repl-diskless-sync-delay", "0"];
    let primary = Server::start(&options);
    let replica = Server::start(&[]);
    let port = primary.port.to_string();
    replica.connect().call(&["replicaof", "127.0.0.1", &port]);
    let mut control = primary.connect();
    control.call(&["set", "k", "v"]);
    assert_eq!(control.call(&["wait", "1", "0"]), Value::Integer(1));
    // The reply exceeds the socket buffer, but is too small to stop the server from reading the client's requests.
    control.call(&["setrange", "large", "12000000", "x"]);
    assert_eq!(control.call(&["debug", "pause-cron", "1"]), Value::Simple(b"OK".to_vec()));
    let mut closed = primary.connect();
    closed.send(&request(&["get", "large"]));
    primary.wait_for_info_that("mem_clients_normal", |bytes| bytes > 1_000_000);
    control.set("client-output-buffer-limit", "normal 20000 0 0");
    closed.send(&request(&["wait", "2", "0"]));
    primary.wait_for_info("connected_clients", 2);
    control.call(&["debug", "pause-cron", "0"]);
    // The next WAIT returns as soon as the replica has the write.
    control.call(&["set", "k", "v"]);
    assert_eq!(control.call(&["wait", "1", "0"]), Value::Integer(1));
}

#[test]
fn the_idle_timeout_skips_blocked_clients_and_monitors() {
    let server = Server::start(&[]);
    let mut control = server.connect();
    let mut monitor = server.connect();
    assert_eq!(monitor.call(&["monitor"]), Value::Simple(b"OK".to_vec()));
    control.call(&["client", "pause", "100000", "write"]);
    let mut paused = server.connect();
    paused.send(&request(&["set", "k", "v"]));
    server.wait_for_info("blocked_clients", 1);
    // This client's timeout expires after those of the others.
    let mut idle = server.connect();
    idle.set("timeout", "1");
    assert!(idle.rest().is_empty());
    let mut control = server.connect();
    control.call(&["client", "unpause"]);
    assert_eq!(paused.reply(), Value::Simple(b"OK".to_vec()));
    assert!(matches!(monitor.reply(), Value::Simple(_)));
}

#[test]
fn a_paused_client_is_not_unblocked() {
    let server = Server::start(&[]);
    let mut control = server.connect();
    control.call(&["client", "pause", "100000", "write"]);
    let mut paused = server.connect();
    let id = paused.id();
    paused.send(&request(&["set", "k", "v"]));
    server.wait_for_info("blocked_clients", 1);
    assert_eq!(control.call(&["client", "unblock", &id]), Value::Integer(0));
    control.call(&["client", "unpause"]);
    assert_eq!(paused.reply(), Value::Simple(b"OK".to_vec()));
}

#[test]
fn a_client_can_block_on_very_many_keys() {
    let server = Server::start(&[]);
    let names: Vec<String> = (0..300_000).map(|key| format!("k{}", key / 2)).collect();
    let mut args = vec!["blpop"];
    args.extend(names.iter().map(String::as_str));
    args.push("0");
    let mut waiting = server.connect();
    waiting.send(&request(&args));
    server.wait_for_info("blocked_clients", 1);
    assert_eq!(server.connect().call(&["rpush", "k149999", "v"]), Value::Integer(1));
    assert_eq!(waiting.reply(), Value::Array(vec![bulk("k149999"), bulk("v")]));
}

/// Another event loop must be notified of the earlier deadline; otherwise it would check 60 s later.
#[test]
fn a_blocked_claim_is_served_when_its_deadline_moves_earlier() {
    let server = Server::start(&[]);
    let mut others = server.connect();
    others.send(
        b"XGROUP CREATE s g 0 MKSTREAM\r\nXADD s 1-1 f v\r\nXREADGROUP GROUP g c STREAMS s >\r\n",
    );
    for _ in 0..3 {
        others.reply();
    }
    // One client on each of the two event loops.
    let mut waiting = [server.connect(), server.connect()];
    for (number, client) in waiting.iter_mut().enumerate() {
        let consumer = format!("d{number}");
        client.send(&request(&[
            "xreadgroup",
            "group",
            "g",
            &consumer,
            "block",
            "0",
            "claim",
            "60000",
            "streams",
            "s",
            ">",
        ]));
    }
    server.wait_for_info("blocked_clients", 2);
    for client in &mut waiting {
        // With this idle time, the entry can be claimed soon, but not yet.
        others.call(&["xclaim", "s", "g", "c", "0", "1-1", "idle", "59900"]);
        client.stream.set_read_timeout(Some(std::time::Duration::from_millis(20))).unwrap();
    }
    let mut served = 0;
    let mut looks = || {
        served += waiting.iter_mut().filter(|client| client.stream.peek(&mut [0]).is_ok()).count();
        served > 0
    };
    crate::support::server::wait_until(&mut looks, || "no client is served".to_owned());
}
