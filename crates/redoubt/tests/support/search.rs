//! Helpers for the tests of search.

use crate::support::cluster::{Node, cluster};
use crate::support::server::{Client, Server, ask, request};
use resp::value::Value;
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

/// Runs a space-separated command, and returns the strings and numbers of its reply.
pub fn flat(client: &mut Client<TcpStream>, line: &str) -> String {
    fn texts(value: &Value) -> Vec<String> {
        match value {
            Value::Array(items) => items.iter().flat_map(texts).collect(),
            Value::Integer(number) => vec![number.to_string()],
            other => {
                vec![other.as_text().or_else(|| other.as_error()).unwrap_or_default().into_owned()]
            }
        }
    }
    texts(&client.call(&line.split(' ').collect::<Vec<_>>())).join(" ")
}

/// Writes documents with a group, a number and a vector of 4 bytes.
pub fn fill(client: &mut Client<TcpStream>, count: usize) {
    for n in 0..count {
        let key = format!("d:{n}");
        let group = format!("g{}", n % 7);
        let vector = format!("{:04}", n * 37 % 10_000);
        client.send(&request(&["hset", &key, "g", &group, "n", &n.to_string(), "v", &vector]));
    }
    (0..count).for_each(|_| assert_eq!(client.reply(), Value::Integer(3)));
}

pub const CREATE: &str = "ft.create i prefix 1 d: schema g tag n numeric v vector hnsw 8 type uint8 dim 4 distance_metric l2 ef_construction 20";

/// Runs `action` while `background` is repeated on another thread.
pub fn during(mut background: impl FnMut() + Send, action: impl FnOnce()) {
    struct Stop<'a>(&'a AtomicBool);
    impl Drop for Stop<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        let _stop = Stop(&is_done);
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                background();
            }
        });
        action();
    });
}

pub const QUERIES: [&str; 5] = [
    "ft.search i @g:{g1|g2} sortby n desc limit 5 20 return 1 g",
    "ft.search i @g:{g3}=>[KNN\t1\t@v\t$q\tAS\td] params 2 q 0111 return 1 d dialect 2",
    "ft.aggregate i @n:[10\t250] groupby 1 @g reduce count 0 reduce avg 1 n reduce quantile 2 n 0.5 sortby 1 @g",
    "ft.aggregate i * filter @n%50==0 sortby 2 @n desc limit 1 3",
    "ft.tagvals i g",
];

/// Returns a cluster with an index, and the replies of a single server with the same documents.
pub fn indexed_cluster() -> (Vec<Node>, Vec<String>) {
    let nodes = cluster();
    let single = Server::start(&["--search-timeout", "0"]);
    for node in &nodes {
        node.ok("config set cluster-forward yes search-timeout 0");
    }
    for mut client in [nodes[1].server.connect(), single.connect()] {
        assert_eq!(ask(&mut client, CREATE), "OK");
        fill(&mut client, 300);
    }
    (nodes, QUERIES.iter().map(|query| flat(&mut single.connect(), query)).collect())
}
