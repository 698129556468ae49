//! The budget of a request for memory and work.

use crate::support::budget::peak_bytes;
use crate::support::server::{Server, ask, request};
use resp::Value;
use std::thread;

const MEGABYTE: usize = 1 << 20;

#[test]
fn a_query_beyond_its_budget_fails_and_evicts_nothing() {
    let server =
        Server::start(&["--maxmemory-policy", "allkeys-lru", "--maxmemory-request", "64mb"]);
    let mut client = server.connect();
    client.fill(1_000);
    let text = format!("{}\"{}\"{}", "[".repeat(100), "x".repeat(100_000), "]".repeat(100));
    assert!(client.call(&["json.set", "j", "$", &text]).is_status("OK"));
    ask(&mut client, "ts.add t 0 1");
    ask(&mut client, "ts.add t 9000000 1");
    client.set("maxmemory", &(server.info("used_memory") + (8 << 20)).to_string());
    let before = peak_bytes(&server).unwrap();
    thread::scope(|scope| {
        let queries = scope.spawn(|| {
            for line in [
                "json.get j $..*..*",
                "json.resp j $..*..*",
                "json.del j $..*..*..*..*",
                "ts.range t - + aggregation sum 1 empty",
            ] {
                let reply = ask(&mut client, line);
                assert!(
                    reply.contains("maxmemory-request") || reply.contains("too complex"),
                    "{line}: {reply:.99}"
                );
            }
        });
        // Successive connections use both event loops, so one of them writes while a query runs.
        while !queries.is_finished() {
            assert!(!server.connect().call(&["incr", "counter"]).is_error());
            base::poll::pause();
        }
    });
    assert_eq!(server.info("evicted_keys"), 0);
    assert!(peak_bytes(&server).unwrap() - before < 256 << 20);
}

#[test]
fn commands_are_not_limited_by_maxmemory() {
    let server = Server::start(&["--maxmemory", "20mb", "--request-work-limit", "1"]);
    let mut client = server.connect();
    client.call(&["set", "k", &"x".repeat(MEGABYTE)]);
    let mget = request(&[&["mget"][..], &["k"; 80]].concat());
    assert!(client.raw(&[&*mget, b"QUIT\r\n"].concat()).len() > 80 * MEGABYTE);
    let mut client = server.connect();
    client.set("request-work-limit", "0");
    ask(&mut client, "ft.create i schema t text");
    client.call(&["hset", "h", "body", &"x".repeat(MEGABYTE)]);
    let mget = request(&[&["ft.mget", "i"][..], &["h"; 80]].concat());
    assert!(client.raw(&[&*mget, b"QUIT\r\n"].concat()).len() > 80 * MEGABYTE);
}

#[test]
fn an_executed_write_never_gets_an_error_for_its_reply() {
    let server = Server::start(&["--maxmemory-request", "2mb"]);
    let mut client = server.connect();
    let element = "x".repeat(MEGABYTE);
    client.call(&["rpush", "k", &element, &element, &element, "last"]);
    assert!(ask(&mut client, "lrange k 0 -1").contains("more than 2 MB"));
    assert_eq!(client.call(&["lpop", "k", "3"]).as_array().map(<[_]>::len), Some(3));
    client.call(&["xadd", "s", "1", "f", &element]);
    ask(&mut client, "xgroup create s g 0");
    let claim = format!("XCLAIM s g c 0 {}FORCE\r\n", "1 ".repeat(1_000));
    assert!(client.raw(claim.as_bytes()).is_empty());
    assert_eq!(server.info("client_output_buffer_limit_disconnections"), 1);
}

#[test]
fn the_output_buffer_limit_applies_only_to_replies_that_are_sent() {
    let server = Server::start(&["--client-output-buffer-limit", "normal 100kb 0 0"]);
    let mut client = server.connect();
    client.call(&["hset", "k", "f", &"x".repeat(2 * MEGABYTE)]);
    assert_eq!(
        client.call(&["eval", "return #redis.call('hgetall', 'k')", "0"]),
        Value::Integer(2)
    );
    client.send(b"CLIENT REPLY SKIP\r\nHGETALL k\r\nPING\r\n");
    client.expect(b"+PONG\r\n");
    assert_eq!(client.raw(b"HGETALL k\r\n"), b"");
}

#[test]
fn the_return_value_of_a_script_is_limited() {
    let server = Server::start(&["--maxmemory-request", "2mb"]);
    for growth in ["t[i] = s", "t = {s, t, t}"] {
        let script =
            format!("local s, t = ('x'):rep(2^16), {{}} for i = 1, 60 do {growth} end return t");
        let reply =
            server.connect().raw(&[request(&["eval", &script, "0"]), request(&["quit"])].concat());
        assert!(
            reply.starts_with(b"-ERR") && reply.ends_with(b"maxmemory-request\r\n+OK\r\n"),
            "{growth}"
        );
    }
}

#[test]
fn a_projection_matrix_must_fit_in_maxmemory() {
    let server = Server::start(&["--maxmemory", "100mb"]);
    let line = format!("vadd k reduce 8192 values 8192 {}e", "1 ".repeat(8192));
    assert!(ask(&mut server.connect(), &line).contains("OOM"));
}

#[test]
fn late_samples_for_a_huge_chunk_stop_at_the_work_limit() {
    let server = Server::start(&["--request-work-limit", "1000"]);
    let mut client = server.connect();
    ask(&mut client, "ts.create t chunk_size 1048576 duplicate_policy last");
    client.call(&["eval", "for i = 1, 21000 do redis.call('ts.add', 't', i, 1) end", "0"]);
    let reply = client.call(&["ts.madd", "t", "5", "2", "t", "6", "2"]);
    assert!(matches!(reply.as_array(), Some([Value::Integer(5), Value::Error(_)])), "{reply:?}");
}
