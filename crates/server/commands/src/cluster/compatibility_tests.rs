//! Tests how a standalone server counts requests that a cluster would reject. The expected numbers come from the
//! documentation and tests of Redis 8.

use crate::harness::Server;

/// Runs the requests and returns the counter from INFO. Arguments are separated by `|` if a request contains one,
/// otherwise by spaces.
fn count_after(server: &mut Server, requests: &[&str]) -> Option<u64> {
    for request in requests {
        let words = request.split(if request.contains('|') { '|' } else { ' ' });
        let (reply, _) = server.run(&words.map(str::as_bytes).collect::<Vec<_>>());
        assert!(!reply.starts_with(b"-"), "{request}: {}", String::from_utf8_lossy(&reply));
    }
    let info = server.line("info stats");
    info.lines().find_map(|line| line.strip_prefix("cluster_incompatible_ops:")?.parse().ok())
}

#[test]
fn a_request_that_a_cluster_would_refuse_counts_once() {
    let rows: &[(&[&str], u64)] = &[
        (&["set a 1", "mset {a}1 1 {a}2 2", "select 0", "copy a {a}3", "ping"], 0),
        (&["mset a 1 b 2", "del a b"], 2),
        (&["select 1", "get a"], 1),
        (&["swapdb 0 1", "move a 1", "copy a {a}1 db 1"], 3),
        (&["sort a by {a}w* get # get {a}v*", "sort a by nosort"], 0),
        (&["sort a by w* get v*"], 1),
        (&["ssubscribe a b", "reset"], 1),
        (&["multi", "set a 1", "get {a}1", "exec"], 0),
        (&["multi", "set a 1", "get b", "exec"], 1),
        (&["multi", "mget a b", "mget a b", "select 1", "exec"], 1),
        (&["multi", "mget a b", "discard"], 0),
        (&["eval|#!lua flags=no-cluster\nreturn 1|0"], 1),
        (&["eval|#!lua\nredis.call('mget', KEYS[1], KEYS[2])|2|a|b"], 1),
        (&["eval|redis.call('mget', 'a', 'b') redis.call('mget', 'a', 'b')|0"], 1),
        (&["eval|#!lua\nredis.call('get', 'b')|1|a"], 1),
        (&["eval|#!lua flags=allow-cross-slot-keys\nredis.call('get', 'b')|1|a"], 0),
        (&["eval|redis.call('get', 'b')|1|a"], 0),
        // The script restarts when it needs the entire keyspace.
        (&["eval|redis.call('mget', 'a', 'b') redis.call('flushall')|0"], 1),
    ];
    for (requests, expected) in rows {
        let mut server = Server::new();
        server.check("config set cluster-compatibility-sample-ratio 100", "+OK\r\n");
        assert_eq!(count_after(&mut server, requests), Some(*expected), "{requests:?}");
    }
}

#[test]
fn the_sample_ratio_controls_the_count() {
    let mut server = Server::new();
    assert_eq!(count_after(&mut server, &["mget a b", "select 1"]), None);
    server.check("config set cluster-compatibility-sample-ratio 30", "+OK\r\n");
    assert_eq!(count_after(&mut server, &["mget a b"; 100]), Some(30));
    assert_eq!(count_after(&mut server, &["config resetstat"]), Some(0));
}
