//! Compares ranking, grouping and cursors with a scan of the keys, on merged segments whose posting lists have many blocks.

use super::random::{CREATE, Fields, documents, query, word};
use super::{index, keys_of, maintain, node_with, run, search};
use base::random::Random;
use resp::Value;
use std::collections::BTreeMap;
use testnode::TestNode;

const KEYS: u64 = 1_500;

fn write(node: &mut TestNode, random: &mut Random) {
    let key = format!("d:{}", random.below(KEYS));
    let text: Vec<_> = (0..=random.below(6)).map(|_| word(random)).collect();
    let number = if random.one_in(8) { String::new() } else { format!("n {}", random.below(14)) };
    run(node, &format!("del {key}"));
    if !random.one_in(10) {
        run(
            node,
            &format!(
                "hset {key} t '{} end' u '{} end' g {} {number}",
                text.join(" "),
                word(random),
                word(random)
            ),
        );
    }
}

/// Returns a node with merged segments, deleted documents and a growing segment, and its documents.
fn corpus(random: &mut Random) -> (TestNode, BTreeMap<String, Fields>) {
    let mut node = node_with(&[CREATE]);
    for count in [2_000, 300, 40] {
        (0..count).for_each(|_| write(&mut node, random));
        (0..2).for_each(|_| maintain(&node));
    }
    (0..30).for_each(|_| write(&mut node, random));
    let all = documents(&mut node);
    (node, all)
}

fn call(node: &mut TestNode, command: &str, query: &str, options: &str) -> Value {
    let words = [command, "i", query, "dialect", "2"].into_iter().chain(options.split_whitespace());
    node.value(&words.map(str::as_bytes).collect::<Vec<_>>())
}

/// Returns the values of each row of a RESP2 page.
fn rows_of(page: &Value) -> Vec<Vec<String>> {
    let text = |value: &Value| value.as_text().unwrap_or_default().into_owned();
    let values =
        |row: &Value| row.as_array().unwrap().iter().skip(1).step_by(2).map(text).collect();
    page.as_array().unwrap_or_else(|| panic!("{page:?}"))[1..].iter().map(values).collect()
}

fn number(fields: &Fields) -> Option<i64> {
    fields.get("n").map(|text| text.parse().unwrap())
}

#[test]
fn the_first_rows_are_those_of_the_complete_order() {
    let random = &mut Random::from_seed(1);
    let (mut node, all) = corpus(random);
    for (text, holds) in (0..40).map(|_| query(random, 2)) {
        let count = all.values().filter(|fields| holds(fields)).count();
        for order in ["", "sortby n", "sortby n desc", "sortby g desc"] {
            let complete = search(&mut node, &text, order);
            assert_eq!(complete.len(), count, "{text}");
            assert!(complete.iter().all(|key| holds(&all[key])), "{text}");
            let sign = if order.ends_with("desc") { -1 } else { 1 };
            let rank = |key: &String| number(&all[key]).map_or(i64::MAX, |value| sign * value);
            assert!(
                !order.starts_with("sortby n") || complete.is_sorted_by_key(rank),
                "{text} {order}"
            );
            assert!(
                order != "sortby g desc"
                    || complete.iter().rev().is_sorted_by_key(|key| &all[key]["g"]),
                "{text}"
            );
            let first: Vec<_> = complete.into_iter().skip(3).take(7).collect();
            for (option, total) in [("withcount", count), ("withoutcount", first.len())] {
                let reply = call(
                    &mut node,
                    "ft.search",
                    &text,
                    &format!("nocontent limit 3 7 {order} {option}"),
                );
                assert_eq!(keys_of(&reply), first, "{text} {order} {option}");
                assert_eq!(reply.as_array().unwrap()[0].as_integer(), i64::try_from(total).ok());
            }
        }
    }
}

#[test]
fn groups_from_columns_and_from_rows_match_a_scan() {
    let random = &mut Random::from_seed(2);
    let (mut node, all) = corpus(random);
    for (text, holds) in (0..25).map(|_| query(random, 1)) {
        let mut groups = BTreeMap::<&str, Vec<i64>>::new();
        for fields in all.values().filter(|fields| holds(fields)) {
            number(fields).inspect(|&value| groups.entry(&fields["g"]).or_default().push(value));
        }
        let row = |(tag, values): (&&str, &Vec<i64>)| {
            let count = values.len();
            let sum = values.iter().sum::<i64>();
            vec![
                tag.to_string(),
                count.to_string(),
                sum.to_string(),
                values.iter().max().unwrap().to_string(),
            ]
        };
        let expected: Vec<_> = groups.iter().map(row).collect();
        // A step before GROUPBY needs rows.
        for first in ["", "filter 1"] {
            let steps = format!(
                "{first} groupby 1 @g reduce count 0 reduce sum 1 @n reduce max 1 @n sortby 1 @g"
            );
            let reply = call(&mut node, "ft.aggregate", &format!("({text}) @n:[0 99]"), &steps);
            assert_eq!(rows_of(&reply), expected, "{text} {first}");
        }
    }
}

#[test]
fn a_cursor_returns_its_snapshot_while_keys_change_and_segments_merge() {
    let random = &mut Random::from_seed(3);
    let (mut node, _) = corpus(random);
    for steps in ["", "filter exists(@__key)", "sortby 1 @__key max 9999"] {
        let all = documents(&mut node);
        let text = "@g:{red}";
        let matches = all.iter().filter(|(_, fields)| fields["g"] == "red");
        let expected: Vec<_> =
            matches.map(|(key, fields)| vec![key.clone(), fields["t"].clone()]).collect();
        let mut reply = call(
            &mut node,
            "ft.aggregate",
            text,
            &format!("load 2 __key t {steps} withcursor count 20"),
        );
        let mut rows = Vec::new();
        while let [page, id] = reply.as_array().unwrap() {
            rows.extend(rows_of(page));
            let Some(id @ 1..) = id.as_integer() else { break };
            (0..15).for_each(|_| write(&mut node, random));
            maintain(&node);
            reply = node.value(&[b"ft.cursor", b"read", b"i", id.to_string().as_bytes()]);
        }
        rows.sort();
        assert!(expected.len() > 50);
        assert_eq!(rows, expected, "{text} {steps}");
    }
}

#[test]
fn existing_fields_and_synonyms_do_not_wait_for_the_scan_of_a_new_field() {
    let (mut node, all) = corpus(&mut Random::from_seed(4));
    let count = |tag: &str| all.values().filter(|fields| fields["g"] == tag).count();
    let with_red = search(&mut node, "@t:red", "").len();
    run(&mut node, "ft.synupdate i colors red crimson");
    assert_eq!(index(&node).scan_progress(), None);
    run(&mut node, "ft.alter i schema add g as h tag");
    assert_eq!(search(&mut node, "@g:{red}", "").len(), count("red"));
    assert_eq!(search(&mut node, "@t:crimson", "").len(), with_red);
    assert!(index(&node).scan_progress().is_some());
    assert_eq!(search(&mut node, "@h:{blue}", "").len(), count("blue"));
}
