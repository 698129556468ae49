//! Queries whose results follow from the documentation of Redis, or from its formulas.

use super::{index, maintain, node_with, run, search};
use crate::EXTENSION;
use crate::clock::{Clock, Thread};
use crate::error::Error;
use crate::index::view::Needs;
use crate::schema::locator::JsonFormat;
use base::Millis;
use testnode::{Malformed, TestNode};

fn library() -> TestNode {
    node_with(&[
        "ft.create i schema t text u text nostem g tag n numeric sortable indexmissing p geo s geoshape flat",
        "hset a t 'The quick brown fox' u running g Red,blue n 1 p 13.4,52.5 s 'POINT(1 1)'",
        "hset b t 'brown dogs are running' g 'dark red' n 2 p 2.35,48.85 s 'POLYGON((0 0,0 9,9 9,9 0,0 0))'",
        "hset c t 'fox brown' u quick g blue",
        "hset invalid t fox n seven",
    ])
}

#[test]
fn each_kind_of_condition_selects_its_documents() {
    let mut node = library();
    for (query, options, expected) in [
        ("fox", "", "a c"),
        ("run", "", "b"),
        ("run", "verbatim", ""),
        ("@u:running", "", "a"),
        ("\"brown fox\"", "", "a"),
        ("\"dogs are running\"", "", "b"),
        ("quick fox", "slop 0", ""),
        ("fox quick", "slop 1", "a c"),
        ("(fox quick)=>{$slop: 1; $inorder: true}", "", "c"),
        ("qui* -@t:quick", "", "c"),
        ("*ogs | %fix%", "", "a b c"),
        ("w'd?g*'", "", "b"),
        ("@g:{red}", "", "a"),
        ("@g:{dark red | $tag}", "params 2 tag BLUE", "a b c"),
        ("@n:[(1 +inf]", "", "b"),
        ("@n!=1", "", "b c"),
        ("ismissing(@n)", "", "c"),
        ("@p:[13 52 100 km]", "", "a"),
        ("*", "inkeys 2 b nosuch", "b"),
        ("the", "", ""),
        // A field modifier applies to all following words only in dialect 1.
        ("@t:fox quick", "", "a c"),
        ("@t:fox quick", "dialect 1", "a"),
        ("dogs brown | fox quick", "", "a b c"),
        ("dogs -fox | quick", "dialect 1", "b"),
    ] {
        let mut keys = search(&mut node, query, options);
        keys.sort();
        assert_eq!(keys.join(" "), expected, "{query} {options}");
    }
    node.table(&[(
        "ft.search i '@s:[contains $p]' params 2 p 'POINT(5 5)' nocontent dialect 3",
        r#"[1, "b"]"#,
    )]);
}

#[test]
fn scores_follow_the_formula_of_bm25() {
    let mut node = node_with(&[
        "ft.create i schema t text",
        "hset a t 'red red green'",
        "hset b t blue",
        "hset c t 'red blue'",
    ]);
    let reply = node.value(&[b"ft.search", b"i", b"red", b"nocontent", b"withscores"]);
    let items = reply.as_array().unwrap();
    let rarity = (1.0_f64 + (3.0 - 2.0 + 0.5) / (2.0 + 0.5)).ln();
    for (at, key, frequency, length) in [(1, "a", 2.0, 3.0), (3, "c", 1.0, 2.0)] {
        let expected = rarity * frequency * 2.2 / (frequency + 1.2 * (0.25 + 0.75 * length / 2.0));
        assert_eq!(items[at].as_text().unwrap(), key);
        assert!((items[at + 1].as_text().unwrap().parse::<f64>().unwrap() - expected).abs() < 1e-6);
    }
}

#[test]
fn replies_have_the_shapes_of_redis() {
    let mut node = library();
    node.table(&[
        ("ft.search i * sortby n desc return 3 n as m limit 0 3", r#"[3, "b", ["m", "2"], "a", ["m", "1"], "c", []]"#),
        ("ft.search i dog highlight return 1 t", r#"[1, "b", ["t", "brown <b>dogs</b> are running"]]"#),
        ("ft.aggregate i * load 1 g filter exists(@n) apply @n*3 as m groupby 0 reduce sum 1 @m as sum", r#"[1, ["sum", "9"]]"#),
        ("ft.aggregate i * apply split(@g) as tag groupby 1 @tag reduce count 0 as c sortby 2 @c desc max 1", r#"[3, ["tag", "blue", "c", "2"]]"#),
        ("ft.tagvals i g", r#"["blue", "dark red", "red"]"#),
        ("ft.search nosuch *", "-SEARCH_INDEX_NOT_FOUND Index not found: nosuch"),
        ("ft.search i 'fox )'", "-SEARCH_SYNTAX Syntax error at offset 4 near )"),
        ("ft.search i @x:fox dialect 2", "-SEARCH_SYNTAX Unknown field at offset 0 near x"),
    ]);
    node.resp3();
    let expected = r#"{attributes: [], format: STRING, results: [{id: "b", extra_attributes: {"n": "2"}, values: []}], total_results: 1, warning: []}"#;
    node.table(&[("ft.search i dogs return 1 n", expected)]);
}

#[test]
fn json_paths_can_have_several_values() {
    let mut node = node_with(&[
        "ft.create i on json schema $.t[*] as t text $.n as n numeric $.ok as ok tag",
        r#"json.set a $ '{"t":["old town","hall"],"n":[1,50],"ok":true}'"#,
        r#"json.set b $ '{"t":["town hall"],"n":7,"ok":null}'"#,
        r#"json.set invalid $ '{"t":["hall"],"n":"7"}'"#,
    ]);
    assert_eq!(search(&mut node, "\"town hall\"", ""), ["b"]);
    assert_eq!(search(&mut node, "@n:[10 60] @ok:{true}", ""), ["a"]);
    run(&mut node, "json.numincrby b $.n 10");
    assert_eq!(search(&mut node, "@n:[10 60]", ""), ["a", "b"]);
    node.table(&[(
        "ft.search i old return 1 t dialect 3",
        r#"[1, "a", ["t", "["old town","hall"]"]]"#,
    )]);
}

#[test]
fn an_incomplete_result_has_a_warning() {
    let mut node = library();
    run(&mut node, "hset d t brook");
    run(&mut node, "config set search-max-prefix-expansions 1");
    assert_eq!(search(&mut node, "bro*", "").len(), 4);
    node.resp3();
    assert!(
        node.show("ft.search i bro* nocontent")
            .ends_with("total_results: 1, warning: [Max prefix expansions limit was reached]}")
    );
}

#[test]
fn a_running_query_loads_documents_as_they_were() {
    let mut node = library();
    let index = index(&node);
    let server = node.node();
    let clock = Clock::unlimited(Thread::Worker);
    let (_, loader) = index.view(server, &clock, Needs::default()).unwrap();
    let locator = index.definition().locator(b"n");
    let server = server.shared().unwrap();
    let load = |key: &[u8]| {
        loader.with(&index, server.data().keyspace(), key, &clock, |document| {
            locator.load(document, Millis(0), JsonFormat::First, &clock)
        })
    };
    for line in ["hset a n 5", "ft.search i *", "hset a n 6", "del b"] {
        run(&mut node, line);
    }
    assert_eq!([load(b"a"), load(b"b")], [Ok("1".into()), Ok("2".into())]);
    run(&mut node, "swapdb 0 1");
    assert_eq!(load(b"c"), Err(Error::Restart));
}

#[test]
fn a_cursor_returns_each_row_once() {
    let mut node = library();
    let first = node.show("ft.aggregate i * load 1 __key withcursor count 2");
    let id = first
        .strip_prefix(r#"[[3, ["__key", "a"], ["__key", "b"]], "#)
        .unwrap()
        .trim_end_matches(']');
    run(&mut node, "del c");
    let read = format!("ft.cursor read i {id}");
    node.table(&[
        (&read, r#"[[3, ["__key", "c"]], 0]"#),
        (&read, &format!("-Cursor not found, id: {id}")),
    ]);
}

#[test]
fn cursors_belong_to_their_user_and_have_a_memory_limit() {
    let mut node = library();
    let first = node.show("ft.aggregate i * withcursor count 1");
    let id = first.rsplit_once(' ').unwrap().1.trim_end_matches(']');
    for line in ["acl setuser app on nopass ~a +@all", "auth app x"] {
        run(&mut node, line);
    }
    node.table(&[(&format!("ft.cursor read i {id}"), &format!("-Cursor not found, id: {id}"))]);
    for line in ["auth default x", "config set maxmemory 100"] {
        run(&mut node, line);
    }
    assert!(
        node.show("ft.aggregate i * load * withcursor count 1").contains("quarter of maxmemory")
    );
}

#[test]
fn suggestions_are_ranked_and_saved() {
    let mut node = node_with(&[
        "ft.sugadd s Hello 1",
        "ft.sugadd s help 1 payload p",
        "ft.sugadd s Hello 5 incr",
        "ft.sugadd s world 9",
    ]);
    node.table(&[
        ("ft.sugget s he withpayloads", r#"["Hello", nil, "help", "p"]"#),
        ("ft.sugget s wurl fuzzy", r#"["world"]"#),
        ("ft.sugdel s world", "1"),
        ("ft.suglen s", "2"),
    ]);
    node.check_round_trip("s");
    node.check_replica();
    node.check_corrupted_with("s", &["ft.sugget KEY h fuzzy"]);
}

#[test]
fn deep_queries_are_rejected() {
    let mut node = library();
    let alternating = format!("{}a{}", "(".repeat(100), " b)=>{$weight: 2} c|d".repeat(100));
    for query in ["(".repeat(100_000), "-".repeat(100_000), alternating] {
        let reply = node.value(&[b"ft.search", b"i", query.as_bytes(), b"dialect", b"2"]);
        assert!(reply.as_error().unwrap().contains("stack overflow"));
    }
    assert_eq!(search(&mut node, &"fox ".repeat(10_000), "").len(), 2);
}

#[test]
fn malformed_requests_cause_no_panic() {
    let malformed = Malformed {
        filling: &["ft._createifnx i schema t text n numeric", "hset a t hello n 1"],
        keys: &["a", "none"],
        words: &[
            "i", "i", "i", "*", "t", "@n", "text", "1", "0", "load", "groupby", "sortby", "limit",
            "return", "reduce", "hel*",
        ],
        requests: 30,
    };
    let rows = EXTENSION.commands.iter().flat_map(|&command| {
        let name = command.spec.name;
        let own = command.subcommands.is_empty().then(|| (name.to_owned(), command));
        command
            .subcommands
            .iter()
            .map(move |&one| (format!("{name} {}", one.spec.name), one))
            .chain(own)
    });
    malformed.check_rows(&mut node_with(&[]), &rows.collect::<Vec<_>>());
}

#[test]
fn merges_retain_repeated_and_missing_sortable_texts() {
    let mut node = node_with(&["ft.create i schema c tag sortable n numeric sortable"]);
    for number in 0..3_000 {
        let field = ["c blue", "c red", "other none"][number % 3];
        run(&mut node, &format!("hset d:{number} {field} n {number}"));
    }
    maintain(&node);
    maintain(&node);
    let sorted = search(&mut node, "@n:[0 5]", "sortby c");
    assert_eq!(sorted, ["d:0", "d:3", "d:1", "d:4", "d:2", "d:5"]);
}
