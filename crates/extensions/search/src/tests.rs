//! Tests that run commands on a node without sockets or background threads.

mod catalog;
mod limits;
mod nesting;
mod options;
mod pauses;
mod permissions;
mod queries;
mod random;
mod segments;
mod vectors;

use crate::EXTENSION;
use crate::index::Index;
use crate::index::maintenance::{Activity, advance_scans};
use crate::state::State;
use keyspace::DbId;
use resp::Value;
use std::sync::Arc;
use testnode::TestNode;

/// Returns a node that has run `lines`.
fn node_with(lines: &[&str]) -> TestNode {
    let mut node = TestNode::new(&commands::all(), &[&json::EXTENSION, &EXTENSION]);
    run(&mut node, "config set search-timeout 0");
    for line in lines {
        run(&mut node, line);
    }
    node
}

#[track_caller]
fn run(node: &mut TestNode, line: &str) {
    let reply = node.show(line);
    assert!(!reply.starts_with('-'), "{line}: {reply}");
}

fn index(node: &TestNode) -> Arc<Index> {
    State::of(node.node()).unwrap().index(DbId::ZERO, b"i").unwrap()
}

/// Does the work of the indexer thread.
fn maintain(node: &TestNode) {
    let round = |index| {
        advance_scans(node.node(), [&index].into_iter());
        index.maintain(node.node(), &|| ())
    };
    while round(index(node)) == Activity::Work {}
}

/// Returns the keys of a RESP2 reply with NOCONTENT.
#[track_caller]
fn keys_of(reply: &Value) -> Vec<String> {
    let items = reply.as_array().unwrap_or_else(|| panic!("{reply:?}"));
    items[1..].iter().map(|key| key.as_text().unwrap().into_owned()).collect()
}

/// Returns the keys that match `query` in the index `i`, in the order of the reply. `options` are separated by spaces.
#[track_caller]
fn search(node: &mut TestNode, query: &str, options: &str) -> Vec<String> {
    let words = [
        "ft.search",
        "i",
        query,
        "nocontent",
        "timeout",
        "0",
        "limit",
        "0",
        "100000",
        "dialect",
        "2",
    ];
    let words: Vec<_> =
        words.into_iter().chain(options.split_whitespace()).map(str::as_bytes).collect();
    keys_of(&node.value(&words))
}

#[test]
fn the_indexer_visits_an_idle_index_only_after_a_change() {
    let mut node = node_with(&[
        "ft.create i prefix 1 a schema t text",
        "ft.create j prefix 1 b schema t text",
    ]);
    let mut indexer = crate::indexer::Indexer::new();
    for (line, documents) in [("hset a1 t x", 1), ("hset a2 t y", 2), ("del a1", 1)] {
        while indexer.round(node.node()) != Activity::Idle {}
        assert!(indexer.active.is_empty());
        run(&mut node, line);
        indexer.round(node.node());
        assert_eq!((indexer.active.len(), index(&node).statistics().documents), (1, documents));
    }
}
