//! The limits for time and work. Memory is measured only in a server, so the wire tests cover that limit.

use super::{index, node_with, run, search};
use testnode::TestNode;

/// Returns a node, and the steps of pipelines that would each take minutes or hours on it.
fn slow_pipelines() -> (TestNode, [String; 3]) {
    let tags = "x,".repeat(5_000);
    let text = "a".repeat(100_000);
    let node =
        node_with(&["ft.create i schema n numeric", &format!("hset a n 1 tags {tags} t {text}")]);
    let lists = "apply split(@tags) as a apply @a as b apply @a as c groupby 3 @a @b @c".to_owned();
    let contains = format!("filter 0{}", "+exists(contains(@t,substr(@t,0,50000)))".repeat(2_000));
    let doubling = "groupby 0 reduce collect 4 fields 2 @n @n as n ".repeat(32);
    (node, [lists, contains, doubling])
}

#[test]
fn the_timeout_covers_every_step() {
    let (mut node, pipelines) = slow_pipelines();
    run(&mut node, "config set request-work-limit 0");
    for (first, steps) in ["sortby 1 @n", "limit 0 1", "filter 1"]
        .iter()
        .flat_map(|first| pipelines.iter().map(move |steps| (first, steps)))
    {
        let options = format!("* timeout 5 load 2 tags t {first} {}", steps.trim());
        node.resp2();
        assert!(node.show(&format!("ft.aggregate i {options}")).starts_with("-SEARCH_TIMEOUT"));
        node.resp3();
        for command in ["ft.aggregate i", "ft.profile i aggregate query"] {
            let reply = node.show(&format!("{command} {options}"));
            assert!(
                reply.contains("total_results: 0, warning: [Timeout limit was reached]"),
                "{reply}"
            );
        }
    }
}

#[test]
fn the_work_limit_covers_parsing_and_transactions_without_a_timeout() {
    let (mut node, pipelines) = slow_pipelines();
    run(&mut node, "config set request-work-limit 200000");
    let names: Vec<_> = (0..2_000).map(|number| format!("f{number}")).collect();
    let others = [
        format!("ft.search i * return 2000 {}", names.join(" ")),
        format!("ft.mget i{}", " a".repeat(100)),
    ];
    let lines = pipelines.map(|steps| format!("ft.aggregate i * load 2 tags t {}", steps.trim()));
    for line in lines.iter().chain(&others) {
        node.table(&[("multi", "OK"), (line, "QUEUED")]);
        assert!(node.show("exec").contains("request-work-limit"), "{line:.80}");
    }
}

#[test]
fn a_filter_that_is_too_expensive_for_a_key_is_an_indexing_failure() {
    let create = format!("ft.create i filter 1{} schema n numeric", "&&to_str(@t)".repeat(2_000));
    let mut node =
        node_with(&[&create, "hset a t x", &format!("hset b t {}", "x".repeat(100_000))]);
    assert_eq!(search(&mut node, "*", ""), ["a"]);
    assert_eq!(index(&node).statistics().failures, 1);
    assert!(node.show("ft.info i").contains("FILTER of the index is too expensive"));
}

#[test]
fn a_schema_that_multiplies_a_value_is_an_indexing_failure() {
    let fields: Vec<_> = (0..1_000).map(|number| format!("t as t{number} tag noindex")).collect();
    let long = "x".repeat(200_000);
    for (schema, write) in [
        (format!("schema {}", fields.join(" ")), format!("hset a t {long}")),
        (
            format!("on json schema $[0{}] as t tag noindex", ",0".repeat(1_000)),
            format!("json.set a $ '[\"{long}\"]'"),
        ),
    ] {
        let mut node = node_with(&[&format!("ft.create i {schema}"), &write]);
        assert!(node.show("ft.info i").contains("select more than 128 MB"));
    }
}
