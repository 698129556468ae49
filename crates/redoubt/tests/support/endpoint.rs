//! Helpers for the tests of the endpoint of a cluster.

use crate::support::active_active::shown;
use crate::support::cluster::{Node, sharded};
use crate::support::server::{Client, Server, request};
use std::collections::BTreeSet;
use std::net::TcpStream;

/// Hash tags in the slots of the three shards: 866, 7365 and 12182.
pub const TAGS: [&str; 3] = ["{hello}", "{c}", "{foo}"];

pub type Connection = Client<TcpStream>;

/// Opens the endpoint of `server`, and returns its port.
pub fn open_endpoint(server: &Server) -> u16 {
    let port = ports::free(1).unwrap();
    server.connect().set("endpoint-port", &port.to_string());
    port
}

pub fn connect(port: u16) -> Connection {
    Client::connect("127.0.0.1", port)
}

/// Starts three primaries and a replica of the first, and returns them with the ports of their endpoints.
pub fn cluster(more: &[&str]) -> (Vec<Node>, Vec<u16>) {
    let nodes = sharded(&[&[0, 3], &[1], &[2]], more);
    let ports = nodes.iter().map(|node| open_endpoint(&node.server)).collect();
    (nodes, ports)
}

pub fn send(client: &mut Connection, line: &str) {
    client.send(&request(&line.split(' ').collect::<Vec<_>>()));
}

pub fn run(client: &mut Connection, line: &str) -> String {
    send(client, line);
    shown(&client.reply())
}

/// Checks the reply to each command. An expected text that ends with `...` is a prefix.
#[track_caller]
pub fn check(client: &mut Connection, steps: &[(&str, &str)]) {
    for (line, expected) in steps {
        let reply = run(client, line);
        let is_expected = expected
            .strip_suffix("...")
            .map_or(reply == *expected, |start| reply.starts_with(start));
        assert!(is_expected, "{line}: {reply}, expected {expected}");
    }
}

pub fn words(text: &str) -> BTreeSet<String> {
    text.split_whitespace().map(str::to_owned).collect()
}

/// Stores `count` keys in a pipeline, and returns their names.
pub fn fill(client: &mut Connection, prefix: &str, count: usize) -> BTreeSet<String> {
    let keys: BTreeSet<String> = (0..count).map(|number| format!("{prefix}{number}")).collect();
    client.send(&keys.iter().flat_map(|key| request(&["set", key, "v"])).collect::<Vec<_>>());
    assert!(keys.iter().all(|_| client.reply().is_status("OK")));
    keys
}

/// Runs one call of SCAN, adds its keys to `found`, and returns the next cursor.
pub fn scan(
    client: &mut Connection,
    cursor: &str,
    count: usize,
    found: &mut BTreeSet<String>,
) -> String {
    let page = run(client, &format!("scan {cursor} count {count}"));
    let (cursor, keys) = page.split_once(' ').unwrap_or((&page, ""));
    assert!(cursor.parse::<u64>().is_ok_and(|cursor| cursor < 1 << 53), "{page}");
    found.extend(words(keys));
    cursor.to_owned()
}

/// Runs a compare-and-set of `key` through `client`, with and without a concurrent write by `other`.
pub fn check_watch(client: &mut Connection, other: &mut Connection, key: &str) {
    let watch = format!("watch {key}");
    let set = format!("set {key} 9");
    for (between, expected) in [(None, "OK"), (Some(set.as_str()), "nil"), (None, "OK")] {
        check(client, &[(&watch, "OK")]);
        between.map(|line| run(other, line));
        check(client, &[("multi", "OK"), (&set, "QUEUED"), ("exec", expected)]);
    }
    check(client, &[(&watch, "OK"), ("unwatch", "OK")]);
    run(other, &set);
    check(
        client,
        &[(&watch, "OK"), ("multi", "OK"), (&set, "QUEUED"), ("exec", "OK"), (&watch, "OK")],
    );
    run(other, &set);
    check(client, &[("multi", "OK"), ("ping", "QUEUED"), ("exec", "nil")]);
}
