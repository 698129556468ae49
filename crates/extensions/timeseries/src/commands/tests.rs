//! Tests of the commands. The expected values follow the Redis documentation.

use crate::EXTENSION;
use testnode::TestNode;

fn node_with_rule() -> TestNode {
    let mut node = TestNode::new(&commands::all(), &[&EXTENSION]);
    node.table(&[
        ("ts.create a labels host x", "OK"),
        ("ts.create b", "OK"),
        ("ts.createrule a b aggregation sum 10", "OK"),
        ("ts.madd a 1 1.5 a 2 2 a 11 4", "[1, 2, 11]"),
    ]);
    node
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
fn corrupted_payloads_cause_no_panic() {
    node_with_rule().check_corrupted_with("a", &["ts.add KEY 5 1", "ts.revrange KEY - +"]);
}
