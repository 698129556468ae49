//! The rarely used options of queries. The expected replies follow the source of Redis 8.8.

use super::{index, node_with, run, search};
use testnode::TestNode;

fn runners() -> TestNode {
    node_with(&[
        "ft.create i noscoreidx schema t text n numeric sortable g tag",
        "ft.synupdate i 1 running jogging",
        "hset a t running n 1.0 g x",
        "hset b t runs n 2 g y",
        "hset c t jogging n 3 g x",
    ])
}

#[test]
fn expander_selects_the_derived_terms() {
    let mut node = runners();
    for (name, keys) in [
        ("default", "abc"),
        ("sbstem", "ab"),
        ("synonym", "ac"),
        ("other", "a"),
        ("default verbatim", "a"),
        ("sbstem verbatim expander default", "a"),
    ] {
        assert_eq!(
            search(&mut node, "running", &format!("expander {name} sortby n")).concat(),
            keys
        );
    }
}

#[test]
fn replies_have_the_requested_parts() {
    let mut node = runners();
    // The IDs are assigned in the order in which the documents are first indexed.
    assert_eq!(search(&mut node, "*", "").len(), 3);
    run(&mut node, "ft.create j schema m numeric sortable");
    run(&mut node, "hset a m 9007199254740993");
    run(&mut node, "hset b m 1700000000.123456");
    for (line, expected) in [
        (
            "ft.search j * return 1 m sortby m desc limit 0 2",
            "[3, a, [m, 9007199254740993], b, [m, 1700000000.123456]]",
        ),
        ("ft.search i '@n:[1 1]' return 1 n", "[1, a, [n, 1]]"),
        ("ft.search i * nocontent sortby n limit 0 2 dialect 4", "[3, a, b]"),
        ("ft.search i * nocontent sortby n limit 0 2 dialect 4 withoutcount", "[2, a, b]"),
        ("ft.search i * nocontent sortby n limit 0 2 dialect 4 withcount", "[3, a, b]"),
        ("ft.search i * limit 0 0 withoutcount", "[3]"),
        ("ft.search i @g:{y} nocontent withrawids", "[1, b, 2]"),
        ("ft.aggregate i * withsortkeys sortby 2 @n desc max 1", "[3, #3, [n, 3]]"),
        (
            "ft.aggregate i * groupby 1 @g reduce hll 1 @n as h groupby 0 reduce hll_sum 1 @h as d",
            "[1, [d, 3]]",
        ),
        (
            "ft.spellcheck i 'runs runz' fullscoreinfo",
            "[3, [TERM, runs, term exists in index], [TERM, runz, [[1, runs]]]]",
        ),
    ] {
        assert_eq!(node.show(line).replace('"', ""), expected, "{line}");
    }
}

#[test]
fn the_number_of_groups_is_limited() {
    let mut node = runners();
    run(&mut node, "config set search-max-aggregate-groups 2");
    run(&mut node, "ft.aggregate i * groupby 1 @g");
    assert!(node.show("ft.aggregate i * groupby 1 @n").contains("MAX_AGGREGATE_GROUPS limit of 2"));
}

#[test]
fn a_missing_field_makes_only_its_own_condition_of_a_filter_false() {
    let create = "ft.create i filter '@a==1 || !(@b>1)' schema n numeric";
    let mut node = node_with(&[create, "hset x a 1", "hset y b 1", "hset z b 2", "hset w a 2"]);
    assert_eq!(search(&mut node, "*", ""), ["x", "y", "w"]);
}

#[test]
fn a_batch_of_deletions_fails_once_its_index_or_database_is_replaced() {
    let recreate =
        ["ft.dropindex i", "ft.create i noscoreidx schema t text n numeric sortable g tag"];
    for lines in [&recreate[..], &recreate[..1], &["swapdb 0 1", "swapdb 0 1"]] {
        let mut node = runners();
        let digest = crate::purge::digest(&index(&node).definition());
        let generation = index(&node).generation();
        let batch = format!("ft._purge 0 i 1 {} {generation}", digest.escape_ascii());
        assert_eq!(node.show(&batch), "1");
        for line in lines {
            run(&mut node, line);
        }
        assert!(node.show(&batch).starts_with("-SEARCH_INDEX_DROPPED_BG"), "{lines:?}");
        assert_eq!(node.show("dbsize"), "2");
    }
}
