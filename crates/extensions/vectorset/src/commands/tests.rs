//! Tests of the commands. The expected replies and the samples are those of Redis 8.8.

use crate::EXTENSION;
use testnode::{Malformed, TestNode};

const SAMPLES: [(&str, &[u8]); 3] = [
    ("q8", include_bytes!("../../samples/q8.dump")),
    ("bin", include_bytes!("../../samples/bin.dump")),
    ("reduced", include_bytes!("../../samples/reduced.dump")),
];

/// Returns a node with the sets that Redis saved.
fn restored() -> TestNode {
    let mut node = TestNode::new(&commands::all(), &[&EXTENSION]);
    for (key, payload) in SAMPLES {
        assert_eq!(node.restore(key, payload), "OK");
    }
    node
}

/// Returns a node that has run the commands from which Redis built the samples.
fn rebuilt() -> TestNode {
    let mut node = TestNode::new(&commands::all(), &[&EXTENSION]);
    for (start, options) in [("q8", ""), ("bin", "bin"), ("reduced reduce 2", "noquant m 4")] {
        for i in 0..12 {
            let vector = format!("values 3 {} {} {}", i - 5, i * 7 % 5 - 2, 1 + i % 3);
            let json = if i % 2 == 1 { format!("setattr '{{\"n\":{i}}}'") } else { String::new() };
            node.check(&format!("vadd {start} {vector} e{i} cas {options} {json}"), ":1\r\n");
        }
    }
    node
}

#[test]
fn restored_and_rebuilt_sets_reply_as_redis_does() {
    for mut node in [restored(), rebuilt()] {
        node.table(&[
            ("vemb q8 e3", r#"["-2", "-1.0078740119934082", "1.0078740119934082"]"#),
            ("vemb bin e3", r#"["-1", "-1", "1"]"#),
            (
                "vsim q8 values 3 1 2 3 count 2 withscores",
                r#"["e7", "0.962909996509552", "e4", "0.8831767439842224"]"#,
            ),
            ("vsim q8 values 3 1 2 3 epsilon 0.1 truth", r#"["e7"]"#),
            ("vsim reduced values 3 1 2 3 count 3", r#"["e7", "e9", "e4"]"#),
            ("vsim q8 ele e1 filter .n>6", r#"["e7", "e11", "e9"]"#),
            ("vrange q8 (e1 [e2", r#"["e10", "e11", "e2"]"#),
            ("vrange q8 - + 1", r#"["e0"]"#),
            ("vdim reduced", "2"),
            ("vcard bin", "12"),
            ("vgetattr q8 e2", "nil"),
        ]);
        node.resp3();
        node.table(&[
            ("vismember q8 e1", "true"),
            ("vsim q8 values 3 1 2 3 count 1 withscores", r#"{"e7": ,0.962909996509552}"#),
            ("vsim q8 ele e4 count 1 withattribs", r#"{"e4": nil}"#),
        ]);
        for (key, _) in SAMPLES {
            node.check_round_trip(key);
        }
    }
}

#[test]
fn invalid_requests_change_nothing() {
    let mut node = restored();
    let before = node.dump("q8");
    node.table(&[
        ("vadd q8 values 2 1 2 x", "-ERR Vector dimension mismatch - got 2 but set has 3"),
        ("vadd q8 values 3 1 2 nan x", "-ERR invalid vector specification"),
        (
            "vadd q8 values 3 1 2 3 x bin",
            "-ERR asked quantization mismatch with existing vector set",
        ),
        ("vadd q8 values 3 1 2 3 x m 8", "-ERR asked M value mismatch with existing vector set"),
        ("vadd q8 values 3 1 2 3 x ef", "-ERR invalid option after element"),
        ("vsim q8 ele x", "-ERR element not found in set"),
        ("vsim q8 ele e1 filter '1 +'", "-ERR syntax error in FILTER expression near: 1 +"),
        ("vrange q8 + -", "-ERR '-' can only be used as first argument, '+' only as second"),
        ("vdim none", "-ERR key does not exist"),
    ]);
    assert_eq!(node.dump("q8"), before);
}

#[test]
fn a_replica_builds_the_same_graph() {
    let mut node = rebuilt();
    // An update retains the attributes, and is replicated although it adds nothing.
    node.check_log("vadd q8 values 3 9 9 9 e1", &["vadd q8 values 3 9 9 9 e1"]);
    node.check("vgetattr q8 e1", "$7\r\n{\"n\":1}\r\n");
    node.check_log("vrem q8 none", &[]);
    node.table(&[("vrem q8 e0", "1"), ("vsetattr q8 e3 ''", "1"), ("copy q8 copy", "1")]);
    assert!(node.logged().last().unwrap().starts_with("RESTORE copy 0 "));
    for i in 0..12 {
        node.check(&format!("vrem bin e{i}"), ":1\r\n");
    }
    node.table(&[("exists bin", "0"), ("vrem copy e5", "1"), ("vismember q8 e5", "1")]);
    node.check_replica();
}

#[test]
fn a_transaction_or_script_retains_its_lock_after_a_search() {
    restored().table(&[
        ("multi", "OK"),
        ("vsim q8 ele e1 count 1", "QUEUED"),
        ("vadd q8 values 3 7 7 7 x cas", "QUEUED"),
        ("exec", r#"[["e1"], 1]"#),
        (r#"eval "redis.call('vsim', KEYS[1], 'ele', 'e1') return redis.call('vcard', KEYS[1])" 1 q8"#, "13"),
    ]);
}

#[test]
fn random_elements_are_distinct_unless_the_count_is_negative() {
    let mut node = restored();
    let names = |reply: String| {
        let mut names: Vec<_> = reply.lines().filter(|line| line.starts_with('e')).collect();
        names.sort_unstable();
        names.join(" ")
    };
    assert_eq!(names(node.line("vrandmember q8 99")), names(node.line("vrange q8 - +")));
    assert!(node.line("vrandmember q8 -30").starts_with("*30\r\n"));
}

#[test]
fn corrupted_payloads_cause_no_panic() {
    let mut node = restored();
    let lines = ["vsim KEY ele e1", "vrem KEY e2", "vadd KEY values 3 1 2 3 e4", "vrandmember KEY"];
    for (key, _) in SAMPLES {
        node.check_corrupted_with(key, &lines);
    }
}

#[test]
fn malformed_requests_cause_no_panic() {
    let malformed = Malformed {
        filling: &["vadd v values 1 1 a"],
        keys: &["v", "none"],
        words: &["a", "1", "-", "+", "[a", ".n"],
        requests: 30,
    };
    malformed.check(&mut TestNode::new(&commands::all(), &[&EXTENSION]), EXTENSION.commands);
}

#[test]
fn a_filter_counts_toward_the_work_limit() {
    let mut node = TestNode::new(&commands::all(), &[&EXTENSION]);
    let add = format!(r#"vadd v values 1 1 a setattr '{{"t":"{}","n":1}}'"#, "x".repeat(10_000));
    node.table(&[
        (&add, "1"),
        ("config set request-work-limit 100000", "OK"),
        ("vsim v ele a filter .n", r#"["a"]"#),
    ]);
    let reply = node.show(&format!("vsim v ele a filter .n{}", "+.n".repeat(10_000)));
    assert!(reply.contains("request-work-limit"), "{reply}");
}
