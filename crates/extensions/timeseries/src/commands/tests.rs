//! Tests of the commands. The expected values come from Redis 8.8, the Redis documentation or a model.

mod formats;
mod join;
mod labels;
mod model;
mod tail;

use crate::EXTENSION;
use testnode::{Malformed, TestNode};

fn node() -> TestNode {
    TestNode::new(&commands::all(), &[&EXTENSION])
}

const WITH_RULE: &[&str] = &[
    "ts.create a labels host x",
    "ts.create b",
    "ts.createrule a b aggregation sum 10",
    "ts.madd a 1 1.5 a 2 2 a 11 4",
];

#[track_caller]
fn run_all(node: &mut TestNode, lines: &[&str]) {
    for line in lines {
        let reply = node.show(line);
        assert!(!reply.starts_with('-'), "{line}: {reply}");
    }
}

fn node_with_rule() -> TestNode {
    let mut node = node();
    run_all(&mut node, WITH_RULE);
    node
}

#[test]
fn replies_match_those_of_redis() {
    for section in include_str!("../../samples/replies.txt").split("\n\n") {
        let mut node = node();
        for line in section.lines().filter(|line| !line.starts_with('#')) {
            match line.split_once(" => ") {
                Some(case) => node.table(&[case]),
                None => run_all(&mut node, &[line]),
            }
        }
        node.check_replica();
    }
}

#[test]
fn a_rule_follows_writes_and_renames() {
    let mut node = node_with_rule();
    node.table(&[
        ("ts.range b - + latest", "[[0, 3.5], [10, 4]]"),
        ("rename a c", "OK"),
        ("rename b d", "OK"),
        ("ts.add c 3 1", "3"),
        ("ts.add c 20 1", "20"),
        ("ts.del c 1 1", "1"),
        ("ts.range d - +", "[[0, 3], [10, 4]]"),
        ("ts.queryindex host=x", "[\"c\"]"),
    ]);
    node.check_replica();
}

#[test]
fn a_recreated_or_copied_key_has_no_rule() {
    for lines in [&["del a", "ts.create a"][..], &["copy a c", "rename c a"]] {
        let mut node = node_with_rule();
        run_all(&mut node, lines);
        node.table(&[("ts.add a 50 1", "50"), ("ts.range b - + latest", "[[0, 3.5]]")]);
        node.check_replica();
    }
}

#[test]
fn rules_apply_in_transactions_and_scripts() {
    let mut node = node_with_rule();
    run_all(&mut node, &["multi", "ts.add a 20 1", "ts.mget filter host=x"]);
    let script = "eval \"redis.call('ts.add', 'a', 30, 2) return redis.call('ts.mget', 'filter', 'host=x')\" 1 a";
    node.table(&[
        ("exec", "[20, [[\"a\", [], [20, 1]]]]"),
        (script, "[[\"a\", [], [30, 2]]]"),
        ("ts.range b - +", "[[0, 3.5], [10, 4], [20, 1]]"),
    ]);
    node.check_events("ts.add a 40 1", &["ts.add:dest b", "ts.add a"]);
    node.check_replica();
}

#[test]
fn a_rule_does_not_depend_on_the_permissions_of_the_writer() {
    let mut node = node_with_rule();
    run_all(
        &mut node,
        &["acl setuser writer on nopass ~a +@all", "auth writer x", "ts.add a 20 1"],
    );
    assert!(node.show("ts.deleterule a b").starts_with("-NOPERM"));
    run_all(&mut node, &["acl setuser writer ~b"]);
    node.table(&[("ts.get b", "[10, 4]")]);
}

#[test]
fn a_replica_does_not_need_the_settings_of_its_primary() {
    let mut node = node();
    node.table(&[
        ("config set ts-compaction-policy max:10m:1h ts-duplicate-policy sum", "OK"),
        ("ts.add a 1 2", "1"),
        ("ts.madd a 1 3 a 10 1", "[1, 10]"),
        ("ts.range a_MAX_10 - +", "[[0, 5]]"),
        ("ts.queryindex aggregation=MAX time_bucket=10", "[\"a_MAX_10\"]"),
    ]);
    run_all(&mut node, &["ts.incrby b 1", "ts.add c * 1"]);
    node.check_replica();
}

#[test]
fn empty_buckets_are_limited() {
    node().table(&[
        ("ts.add a 0 1", "0"),
        ("ts.add a 9000000000 1", "9000000000"),
        ("config set maxmemory-request 100mb", "OK"),
        ("ts.range a - + count 2 aggregation sum 1 empty", "[[0, 1], [1, 0]]"),
        (
            "ts.range a - + aggregation sum 1 empty",
            "-ERR Cannot run the command: it needs more than 100 MB of memory. Request less data, or raise maxmemory-request",
        ),
    ]);
}

#[test]
fn malformed_requests_cause_no_panic() {
    let words = &["host=x", "avg", "twa,last", "-", "+", "nan"];
    let commands: Vec<_> =
        EXTENSION.commands.iter().copied().filter(|one| one.spec.name != "ts.read").collect();
    Malformed { filling: WITH_RULE, keys: &["a", "b", "none"], words, requests: 30 }
        .check(&mut node(), &commands);
}

#[test]
fn a_transaction_locks_the_destination_of_a_rule() {
    let mut node = node();
    run_all(&mut node, &["ts.create source", "ts.create sums"]);
    run_all(&mut node, &["ts.createrule source sums aggregation sum 10", "multi"]);
    run_all(&mut node, &["ts.add source 1 2", "ts.add source 2 3", "ts.add source 10 1"]);
    node.table(&[("exec", "[1, 2, 10]"), ("ts.range sums - +", "[[0, 5]]")]);
}
