//! Deep input is rejected or works, and flat input of any length works.

use super::{node_with, run, search};
use crate::catalog::Catalog;
use crate::state::State;
use geoshape::Shape;
use testnode::TestNode;

fn numbers() -> TestNode {
    node_with(&[
        "ft.create i schema n numeric t text g tag",
        "hset a n 1999 t w1999 g 1999",
        "hset b n -1",
    ])
}

fn list(item: &str, separator: &str) -> String {
    let items = (0..2_000).map(|number| item.replace('#', &number.to_string()));
    items.collect::<Vec<_>>().join(separator)
}

#[test]
fn a_filter_with_long_nested_sums_is_evaluated_replicated_and_loaded() {
    let wrap = |inner, level: usize| format!("({inner}{})", "+1".repeat(250 - 2 * level));
    let sum = (1..=120).rev().fold("@n".to_owned(), wrap);
    let create = format!("ft.create i filter {sum}==15481 schema n numeric");
    let mut node = node_with(&[&create, "hset a n 1", "hset b n 2"]);
    assert_eq!(search(&mut node.check_replica(), "*", ""), ["a"]);
    node.node().set_aux_data(node.node().aux_data());
    assert_eq!(search(&mut node, "*", ""), ["a"]);
    let encoded = State::of(node.node()).unwrap().catalog.lock().encode();
    assert_eq!(Catalog::default().apply_encoded(&encoded), Ok(()));
}

#[test]
fn flat_lists_of_alternatives_work() {
    let mut node = numbers();
    let filter = list("@n==#", "||");
    run(&mut node, &format!("ft.create j filter {filter} schema n numeric"));
    node.table(&[
        ("ft.search j * nocontent", r#"[1, "a"]"#),
        (&format!("ft.aggregate i * filter {filter}"), r#"[1, ["n", "1999"]]"#),
    ]);
    let tags = format!("@g:{{{}}}", list("#", "|"));
    for query in [list("w#", "|"), list("(@t:w#)", "|"), list("(@n:[# #] @g:{#})", "|"), tags] {
        for dialect in ["dialect 1", "dialect 2"] {
            assert_eq!(search(&mut node, &query, dialect), ["a"]);
        }
    }
}

#[test]
fn repeated_conditions_do_not_deepen_a_query() {
    let mut node = numbers();
    run(&mut node, "ft.alter i schema add v vector flat 6 type int8 dim 1 distance_metric l2");
    run(&mut node, "hset a v x");
    let options = "filter n 0 inf inkeys 1 a ".repeat(5_000) + "params 2 q x";
    for query in ["*", "*=>[KNN 1 @v $q]", "w1999=>[KNN 1 @v $q]"] {
        assert_eq!(search(&mut node, query, &options), ["a"]);
    }
}

#[test]
fn expressions_work_up_to_their_depth_limit() {
    let mut node = numbers();
    for (open, close, levels) in
        [("(", "+1)", 127), ("!", "", 127), ("-", "", 127), ("abs(", "*1)", 127), ("1^", "", 255)]
    {
        let line = |levels| {
            format!("ft.aggregate i * apply {}@n{} as x", open.repeat(levels), close.repeat(levels))
        };
        run(&mut node, &line(levels));
        for deeper in [levels + 1, 20_000] {
            assert!(node.show(&line(deeper)).contains("more than 256 levels"), "{open}");
        }
    }
}

#[test]
fn reducers_cannot_nest_values_without_a_limit() {
    let mut node = numbers();
    let line = |reducer: &str, steps| {
        format!("ft.aggregate i *{}", format!(" groupby 0 reduce {reducer} as n").repeat(steps))
    };
    for reducer in ["collect 3 fields 1 @n", "random_sample 2 @n 1"] {
        run(&mut node, &line(reducer, 32));
        assert!(node.show(&line(reducer, 4_000)).contains("limited to 32 GROUPBY steps"));
    }
    node.table(&[(&line("tolist 1 @n", 4_000), r#"[1, ["n", ["1999", "-1"]]]"#)]);
}

#[test]
fn deep_shapes_are_rejected() {
    for head in ["", "POINT", "POLYGON"] {
        for part in ["(", " ", "GEOMETRYCOLLECTION("] {
            let text = format!("{head}{})", part.repeat(50_000));
            assert!(Shape::parse(text.as_bytes(), false).is_err());
        }
    }
}
