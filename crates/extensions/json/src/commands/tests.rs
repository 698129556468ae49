//! Tests of the commands. The files in `samples/` were recorded from Redis 8.8.

use crate::EXTENSION;
use testnode::{Malformed, TestNode};

/// Each sample has a DUMP payload and the reply of `JSON.GET`.
const SAMPLES: [(&[u8], &str); 2] = [
    (include_bytes!("../../samples/mixed.dump"), include_str!("../../samples/mixed.json")),
    (include_bytes!("../../samples/fp16.dump"), include_str!("../../samples/fp16.json")),
];

fn node() -> TestNode {
    TestNode::new(&commands::all(), &[&EXTENSION])
}

/// Returns a node with a packed document at `small` and a tree at `large`, both with the member `n`.
fn with_both_forms() -> TestNode {
    let mut node = node();
    node.check(r#"json.set small $ '{"n":1}'"#, "+OK\r\n");
    let padding = vec!["1000"; 5000].join(",");
    node.check(&format!(r#"json.set large $ '{{"n":1,"padding":[{padding}]}}'"#), "+OK\r\n");
    node
}

/// A line of the transcript has a command, its reply in RESP2 and, if it differs, its reply in RESP3.
#[test]
fn replies_are_those_of_redis() {
    for is_resp3 in [false, true] {
        let mut node = node();
        if is_resp3 {
            node.resp3();
        }
        for line in include_str!("../../samples/transcript.tsv").lines() {
            let columns: Vec<_> = line.split('\t').collect();
            node.table(&[(columns[0], columns[if is_resp3 { columns.len() - 1 } else { 1 }])]);
        }
        node.check_replica();
    }
}

#[test]
fn only_commands_that_return_values_accept_projections() {
    let rejected =
        "-ERR projection expressions are supported only by JSON.GET, JSON.MGET and JSON.RESP";
    with_both_forms().table(&[
        ("json.get small 'n + 1'", r#""[2]""#),
        ("json.get small 'n + 1' n", r#""{"n + 1":[2],"n":1}""#),
        ("json.mget small large none $.padding.sum()", r#"["[]", "[5000000.0]", nil]"#),
        ("json.resp small $~", r#"["n"]"#),
        ("json.set small '$.n + 1' 2", rejected),
        ("json.type small 'n + 1'", rejected),
        ("json.del large '$.padding[?@ in [1000]]'", "5000"),
    ]);
}

#[test]
fn payloads_of_redis_are_restored() {
    let mut node = node();
    for (payload, text) in SAMPLES {
        assert_eq!(node.restore("k", payload), "OK");
        let copy = node.dump("k");
        assert_eq!(node.restore("copy", &copy), "OK");
        for line in ["json.get k", "json.get copy"] {
            assert_eq!(node.show(line), format!("\"{}\"", text.trim_end()));
        }
        node.check_corrupted_with("k", &["json.get KEY $..*", "json.clear KEY $.*"]);
    }
}

#[test]
fn only_changes_are_published_and_replicated() {
    let mut node = with_both_forms();
    node.check_events("json.numincrby small $.n 1", &["json.numincrby small"]);
    node.check_events("json.mset a $ 1 large $.n 2", &["json.mset a", "json.mset large"]);
    node.check_events("json.toggle small $.n", &[]);
    node.check_log("json.set small $.n 5 nx", &[]);
    node.check_log("json.del large $.missing", &[]);
    node.check_log("json.del large $.n", &["json.del large $.n"]);
    node.check_replica();
}

/// Returns the commands that `line` logs when the key `k` holds `document`, after checking that they rebuild it.
fn logged(document: &str, line: &str) -> Vec<String> {
    let mut node = node();
    node.resp3();
    node.table(&[(&format!("json.set k $ {document}"), "OK"), ("expireat k 9000000000", "1")]);
    node.logged();
    node.line(line);
    let mut logged = node.logged();
    logged.retain(|command| !["MULTI", "EXEC"].contains(&command.as_str()));
    let mut replica = node.check_replica();
    assert_eq!(replica.show("json.get k"), node.show("json.get k"), "{line}");
    logged
}

#[test]
fn a_pop_with_a_format_is_replicated_without_it() {
    assert_eq!(logged("[[1,2]]", "json.arrpop k FORMAT EXPAND $[0] 0"), ["json.arrpop k $[0] 0"]);
    assert_eq!(logged("[1,2]", "json.arrpop k FORMAT EXPAND1 $"), ["json.arrpop k $"]);
}

/// Redis sends the option to its replicas, and so did earlier builds.
#[test]
fn a_replica_applies_a_pop_with_a_format() {
    let mut replica = node();
    replica.follow("127.0.0.1", 1);
    let mut link = replica.session_of_primary();
    replica.apply(&mut link, "json.set k $ [1,2]");
    replica.apply(&mut link, "json.arrpop k FORMAT EXPAND $");
    replica.table(&[("json.get k", r#""[1]""#)]);
}

#[test]
fn writes_that_redis_evaluates_differently_are_replicated_by_location() {
    let object = r#"'{"a":[1],"b":"x","c":true,"d":2,"e\\\"":[3,4]}'"#;
    let cases: &[(&str, &str, &[&str])] = &[
        ("[1,2,3]", "json.del k '$[?@ in [1,3]]'", &["json.del k $[2]", "json.del k $[0]"]),
        ("[1,2]", "json.forget k $[?@>0]", &["JSON.DEL k"]),
        ("[1,2]", "json.set k $[?!(@>1)] [0.1] FPHA FP16", &["json.set k $[0] [0.1] FPHA FP16"]),
        ("{}", "json.set k ($.a) 1 NX", &[r#"json.set k $["a"] 1 NX"#]),
        ("{}", "json.merge k ($.a) 1", &[r#"json.merge k $["a"] 1"#]),
        ("[1,2]", "json.mset n $ 5 k $[?@==2] 7", &["JSON.SET n $ 5", "JSON.SET k $[1] 7"]),
        (object, "json.toggle k $[?@]", &[r#"json.toggle k $["c"]"#]),
        (object, "json.numincrby k $[?@] 1", &[r#"json.numincrby k $["d"] 1"#]),
        (object, r#"json.strappend k $[?@] '"y"'"#, &[r#"json.strappend k $["b"] "y""#]),
        (object, "json.arrtrim k '$[?@ size 2]' 1 1", &[r#"json.arrtrim k $["e\\\""] 1 1"#]),
        (object, "json.arrappend k '.[?@ size 1]' 5 6", &[r#"json.arrappend k $["a"] 5 6"#]),
        (
            "[[[1]]]",
            "json.arrinsert k $..[?@] 0 9",
            &["json.arrinsert k $[0][0] 0 9", "json.arrinsert k $[0] 0 9"],
        ),
        // Redis rounds or refuses these changes to the elements of an array of numbers.
        ("[1.5,2.5]", "json.numincrby k $[0] 2047.25", &["JSON.SET k $[0] 2048.75"]),
        ("[1,[2]]", "json.clear k $[*]", &["JSON.SET k $[0] 0", "json.clear k $[1]"]),
        ("[1,2]", r#"json.merge k $[1] '{"a":null}'"#, &["JSON.SET k $[1] {}"]),
        // Redis evaluates these in the same way.
        ("[1,2]", "json.numincrby k $[*] 1", &["json.numincrby k $[*] 1"]),
        (object, "json.clear k $.*", &["json.clear k $.*"]),
        ("[1,2]", "json.mset k $[0] 3 k $[1:] 4", &["json.mset k $[0] 3 k $[1:] 4"]),
        ("[1,2]", "json.del k $[?@>5]", &[]),
    ];
    for (document, line, expected) in cases {
        assert_eq!(logged(document, line), *expected, "{line}");
    }
}

#[test]
fn the_document_is_replicated_if_its_locations_have_no_path_or_are_larger() {
    let many = format!("[{}]", vec!["1"; 20_000].join(","));
    for document in [r#"'{" a":1}'"#, &many] {
        let logged = logged(document, "json.numincrby k $[?@==1] 1");
        assert!(matches!(&logged[..], [one] if one.starts_with("RESTORE k 9000000000000 ")));
    }
}

#[test]
fn key_commands_apply_to_both_forms() {
    let mut node = with_both_forms();
    for key in ["small", "large"] {
        for (line, reply) in [
            ("type KEY", "ReJSON-RL"),
            ("get KEY", "-WRONGTYPE Operation against a key holding the wrong kind of value"),
            ("expireat KEY 9000000000", "1"),
            ("copy KEY copy replace", "1"),
            ("json.set KEY $.n 2", "OK"),
            ("json.get copy n", r#""1""#),
            ("rename KEY moved", "OK"),
            ("json.get moved n", r#""2""#),
            ("json.set moved $ 3", "OK"),
            ("expiretime moved", "9000000000"),
        ] {
            node.table(&[(&line.replace("KEY", key), reply)]);
        }
    }
}

#[test]
fn memory_usage_is_near_the_size_of_the_text() {
    let mut node = with_both_forms();
    for (key, range) in [("small", 7..100), ("large", 15_000..25_000)] {
        let bytes: usize = node.show(&format!("memory usage {key}")).parse().unwrap();
        assert!(range.contains(&bytes), "{key}: {bytes}");
    }
}

#[test]
fn a_restarted_script_applies_its_writes_once() {
    let mut node = with_both_forms();
    // The undeclared key makes the script roll back and restart.
    let script = "local n = redis.call('json.numincrby', KEYS[1], 'n', 1) \
        redis.call('publish', 'c', n) redis.call('incr', 'other') return n";
    for key in ["small", "large"] {
        node.table(&[(&format!("eval \"{script}\" 1 {key}"), r#""2""#)]);
    }
    node.check_replica();
}

#[test]
fn an_error_in_a_later_match_changes_nothing() {
    node().table(&[
        ("json.set k $ [[1,2],[],[1,2]]", "OK"),
        ("json.arrinsert k $[*] 2 0", "-ERR index out of bounds"),
        ("json.mset k $[0] 0 k $ {", "-EOF while parsing an object at line 1 column 1"),
        ("json.get k", r#""[[1,2],[],[1,2]]""#),
    ]);
}

#[test]
fn nesting_is_limited() {
    let nested = |depth: usize| format!("{}{}", "[".repeat(depth), "]".repeat(depth));
    let mut node = node();
    node.table(&[
        (
            &format!("json.set k $ {}", nested(128)),
            "-recursion limit exceeded at line 1 column 128",
        ),
        (&format!("json.set k $ {}", nested(127)), "OK"),
        (&format!("json.arrappend k $ {}", nested(127)), "-ERR recursion limit exceeded"),
        (&format!("json.set k $[0] {}", nested(127)), "-ERR recursion limit exceeded"),
        (&format!("json.merge k $[0] {}", nested(127)), "-ERR recursion limit exceeded"),
        (&format!("json.mset other $ 1 k $[0] {}", nested(127)), "-ERR recursion limit exceeded"),
        ("exists other", "0"),
    ]);
    node.check_round_trip("k");
}

#[test]
fn malformed_requests_cause_no_panic() {
    let malformed = Malformed {
        filling: &[r#"json.set j $ '{"a":[1,"x",true,[]],"b":{"a":2.5}}'"#, "set s x"],
        keys: &["j", "j", "s", "none"],
        words: &["$", "$..*", "$.a", ".a", "$.a[*]", "1", "[]", "{}", "null", "$~"],
        requests: 20,
    };
    malformed.check(&mut node(), EXTENSION.commands);
}
