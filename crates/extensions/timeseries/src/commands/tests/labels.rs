//! Tests of the label index, and of the commands that use it.

use super::{node, run_all};
use base::random::Random;
use std::collections::BTreeMap;
use testnode::TestNode;

fn node_with_labels() -> TestNode {
    let mut node = node();
    run_all(
        &mut node,
        &["ts.add a 1 1 labels room x kind t", "ts.add b 9 nan labels room y floor 2"],
    );
    node
}

#[test]
fn labels_and_their_values_are_listed() {
    node_with_labels().table(&[
        ("ts.querylabels labels", r#"["floor", "kind", "room"]"#),
        ("ts.querylabels labels filter room=x", r#"["kind", "room"]"#),
        ("ts.querylabels values room", r#"["x", "y"]"#),
        ("ts.querylabels values kind filter room=y", "[]"),
        ("ts.querylabels names", "-ERR TSDB: unknown subtype, must be one of LABELS|VALUES"),
        ("ts.querylabels labels room=x", "-ERR TSDB: unknown argument, expected FILTER"),
        ("ts.querylabels labels filter", "-ERR TSDB: FILTER given with no filter expressions"),
        ("select 1", "OK"),
        ("ts.querylabels labels", "[]"),
    ]);
}

#[test]
fn empty_series_can_be_excluded() {
    let only_b = r#"[["b", [], [[9, NaN]]]]"#;
    node_with_labels().table(&[
        ("ts.mrange 5 + filter room=(x,y)", r#"[["a", [], []], ["b", [], [[9, NaN]]]]"#),
        ("ts.mrange 5 + excludeempty filter room=(x,y)", only_b),
        ("ts.mrevrange 5 + filter room=(x,y) excludeempty", only_b),
        (
            "ts.mrange - + filter room=x groupby room reduce max excludeempty",
            "-ERR TSDB: EXCLUDEEMPTY is not allowed with GROUPBY",
        ),
    ]);
}

#[test]
fn key_permissions_apply() {
    let mut node = node_with_labels();
    run_all(&mut node, &["acl setuser reader on nopass ~a +@all", "auth reader x"]);
    assert!(node.show("ts.mget filter room=(x,y)").starts_with("-NOPERM"));
    assert!(node.show("ts.mrange - + filter room=y").starts_with("-NOPERM"));
    node.table(&[
        ("ts.mget filter room=x", r#"[["a", [], [1, 1]]]"#),
        ("ts.queryindex room=(x,y)", r#"["a", "b"]"#),
        ("ts.querylabels values room", r#"["x"]"#),
    ]);
}

#[test]
fn the_index_matches_a_model() {
    for seed in 0..3 {
        let mut random = Random::from_seed(seed);
        let mut node = node();
        // The label of each series, by database and key.
        let mut model = BTreeMap::new();
        let mut db = 0;
        for _ in 0..60 {
            let [key, other, value] = [5, 5, 2].map(|bound| random.below(bound));
            let old = model.get(&(db, key)).copied();
            let line = match (random.below(8), old) {
                (0, _) => {
                    db = 1 - db;
                    format!("select {db}")
                }
                (1, _) => {
                    model = model
                        .into_iter()
                        .map(|((db, key), label)| ((1 - db, key), label))
                        .collect();
                    "swapdb 0 1".to_owned()
                }
                (_, None) | (2, _) => {
                    model.insert((db, key), value);
                    format!(
                        "ts.{} {key} labels l {value}",
                        if old.is_some() { "alter" } else { "create" }
                    )
                }
                (3 | 4, Some(label)) => {
                    model.remove(&(db, key));
                    model.insert((db, other), label);
                    format!("rename {key} {other}")
                }
                (5, Some(label)) => {
                    model.insert((1 - db, other), label);
                    format!("copy {key} {other} db {} replace", 1 - db)
                }
                (choice, _) => {
                    model.remove(&(db, key));
                    if choice == 6 { format!("pexpireat {key} 1") } else { format!("del {key}") }
                }
            };
            run_all(&mut node, &[&line]);
            let matching =
                model.iter().filter(|((other, _), label)| *other == db && **label == value);
            let keys: Vec<_> = matching.map(|((_, key), _)| format!("\"{key}\"")).collect();
            node.table(&[(&format!("ts.queryindex l={value}"), &format!("[{}]", keys.join(", ")))]);
        }
    }
}
