//! Compares random queries with a scan of all keys, under random writes.

use super::{keys_of, maintain, node_with, run, search};
use base::Millis;
use base::random::Random;
use keyspace::{DbId, StoredEntry};
use std::collections::{BTreeMap, BTreeSet};
use testnode::TestNode;

const KEYS: u64 = 60;
/// The amount by which the clock is advanced.
const STEP_S: u64 = 10_000;
pub(super) const CREATE: &str = "ft.create i prefix 1 d: schema t text nostem u text nostem g tag n numeric sortable indexmissing";
const WORDS: [&str; 6] = ["red", "reed", "green", "grey", "blue", "black"];

pub(super) type Fields = BTreeMap<String, String>;
pub(super) type Predicate = Box<dyn Fn(&Fields) -> bool>;

pub(super) fn word(random: &mut Random) -> &'static str {
    WORDS[random.below(WORDS.len() as u64) as usize]
}

fn words<'a>(fields: &'a Fields, name: &str, separator: char) -> Vec<&'a str> {
    fields.get(name).map_or(Vec::new(), |text| text.split(separator).collect())
}

pub(super) fn query(random: &mut Random, depth: u64) -> (String, Predicate) {
    let one = word(random);
    let other = word(random);
    let low = random.below(10);
    match random.below(if depth == 0 { 7 } else { 12 }) {
        0 => (
            one.into(),
            Box::new(move |fields| {
                ["t", "u"].iter().any(|name| words(fields, name, ' ').contains(&one))
            }),
        ),
        1 => {
            (format!("@u:({one})"), Box::new(move |fields| words(fields, "u", ' ').contains(&one)))
        }
        2 => (
            format!("@t:({}*)", &one[..2]),
            Box::new(move |fields| words(fields, "t", ' ').iter().any(|own| own[..2] == one[..2])),
        ),
        3 => (
            format!("@g:{{{one}|{other}}}"),
            Box::new(move |fields| {
                words(fields, "g", ',').iter().any(|tag| [one, other].contains(tag))
            }),
        ),
        4 => (
            format!("@n:[{low} ({}]", low + 3),
            Box::new(move |fields| {
                fields.get("n").is_some_and(|n| (low..low + 3).contains(&n.parse().unwrap()))
            }),
        ),
        5 => ("ismissing(@n)".into(), Box::new(|fields| !fields.contains_key("n"))),
        // As in Redis, positions continue from one field to the next, so each value ends with a word that no query has.
        6 => (
            format!("\"{one} {other}\""),
            Box::new(move |fields| {
                ["t", "u"].iter().any(|name| {
                    words(fields, name, ' ').windows(2).any(|pair| pair == [one, other])
                })
            }),
        ),
        operator => {
            let (left, holds_left) = query(random, depth - 1);
            let (right, holds_right) = query(random, depth - 1);
            match operator {
                7 | 8 => (
                    format!("({left}) ({right})"),
                    Box::new(move |fields| holds_left(fields) && holds_right(fields)),
                ),
                9 => (
                    format!("({left})|({right})"),
                    Box::new(move |fields| holds_left(fields) || holds_right(fields)),
                ),
                10 => (format!("-({left})"), Box::new(move |fields| !holds_left(fields))),
                _ => (format!("({left}) ~({right})"), holds_left),
            }
        }
    }
}

fn write(random: &mut Random) -> String {
    let mut key =
        || format!("{}:{}", if random.one_in(10) { "other" } else { "d" }, random.below(KEYS));
    let [key, target] = [(); 2].map(|()| key());
    let [first, second, third] = [(); 3].map(|()| word(random));
    let field = ["t", "u", "g", "n"][random.below(4) as usize];
    // Nothing expires between a query and its scan, only while the clock is advanced.
    let seconds = (2 * random.below(6) + 1) * STEP_S / 2;
    match random.below(14) {
        0..3 => format!("hset {key} t '{first} {second} {third} end' n {}", random.below(10)),
        3..6 => format!("hset {key} u '{first} {second} end' g {second},{third}"),
        6 => format!("hdel {key} {field}"),
        7 => format!("del {key}"),
        8 => format!("set {key} text"),
        9 => format!("copy {key} {target} replace"),
        10 => format!("rename {key} {target}"),
        11 => format!("expire {key} {seconds}"),
        12 => format!("hexpire {key} {seconds} fields 1 {field}"),
        _ => format!("hincrby {key} n 1"),
    }
}

fn disturb(node: &mut TestNode, random: &mut Random) {
    match random.below(40) {
        0 => ["flushall", CREATE].iter().for_each(|line| run(node, line)),
        1 => run(node, "swapdb 0 1"),
        // A full sync ends like this.
        2 => node.node().set_aux_data(node.node().aux_data()),
        3..10 => maintain(node),
        10..16 => base::clock::pass_unix(Millis(STEP_S * 1000)),
        16 => node.expire(),
        // The search makes the script roll back and start again.
        17..22 => {
            let script = "redis.pcall('hincrby', KEYS[1], 'n', 1) redis.call('del', KEYS[2]) return redis.call('ft.search', 'i', '*')";
            run(
                node,
                &format!("eval \"{script}\" 2 d:{} d:{}", random.below(KEYS), random.below(KEYS)),
            );
        }
        _ => {}
    }
}

/// Reads the documents of the index without deleting expired ones.
pub(super) fn documents(node: &mut TestNode) -> BTreeMap<String, Fields> {
    let now = base::clock::unix();
    let mut all = BTreeMap::new();
    node.node().data().keyspace().each_shard(|_, shard| {
        for entry in shard
            .db(DbId::ZERO)
            .into_iter()
            .flat_map(keyspace::Db::iter)
            .filter_map(StoredEntry::resident)
        {
            let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
            let is_live =
                entry.key().starts_with(b"d:") && entry.expire_at().is_none_or(|at| at > now);
            if let Some(hash) = engine::keys::view::<values::Hash>(entry).ok().filter(|_| is_live) {
                all.insert(
                    text(entry.key()),
                    hash.iter(now)
                        .map(|(name, value)| (text(&name.to_vec()), text(&value.to_vec())))
                        .collect(),
                );
            }
        }
    });
    all
}

fn expected(node: &mut TestNode, holds: &Predicate) -> BTreeSet<String> {
    documents(node).into_iter().filter(|(_, fields)| holds(fields)).map(|(key, _)| key).collect()
}

#[test]
fn queries_match_a_scan_of_the_keys() {
    let mut matches = 0;
    for seed in 0..4 {
        let mut node = node_with(&[CREATE]);
        let random = &mut Random::from_seed(seed);
        for step in 0..300 {
            disturb(&mut node, random);
            let (text, holds) = query(random, 3);
            let is_transaction = random.one_in(4);
            if is_transaction {
                run(&mut node, "multi");
            }
            for _ in 0..random.below(12) {
                node.show(&write(random));
            }
            let found = if is_transaction {
                run(
                    &mut node,
                    &format!("ft.search i '{text}' nocontent limit 0 100 dialect 2 timeout 0"),
                );
                keys_of(node.value(&[b"exec"]).as_array().unwrap().last().unwrap())
            } else {
                search(&mut node, &text, "")
            };
            let expected = expected(&mut node, &holds);
            matches += expected.len();
            assert_eq!(found.len(), expected.len(), "seed {seed}, step {step}: {text}");
            assert_eq!(BTreeSet::from_iter(found), expected, "seed {seed}, step {step}: {text}");
        }
        let mut replica = node.check_replica();
        for (text, holds) in (0..30).map(|_| query(random, 2)) {
            assert_eq!(
                BTreeSet::from_iter(search(&mut replica, &text, "")),
                expected(&mut replica, &holds),
                "seed {seed}: {text}"
            );
        }
    }
    assert!(matches > 2_000, "{matches}");
}

#[test]
fn rewriting_all_documents_does_not_grow_the_index() {
    let mut node = node_with(&[CREATE]);
    let mut sizes = Vec::new();
    for round in 0..6 {
        for number in 0..2_000 {
            run(&mut node, &format!("hset d:{number} t 'red w{round}x{number}' n {round}"));
            if number % 100 == 99 {
                maintain(&node);
            }
        }
        sizes.push(super::index(&node).statistics().bytes);
    }
    assert!(sizes[5] * 10 < sizes[0] * 12, "{sizes:?}");
    assert_eq!(search(&mut node, "red @n:[5 5] w5*", "").len(), 2_000);
}

#[test]
fn an_idle_index_shrinks() {
    let mut node = node_with(&[CREATE]);
    for number in 0..2_000 {
        run(&mut node, &format!("hset d:{number} t 'red w{number}' n {number}"));
    }
    // The first round applies the writes, and the second finds none.
    let [busy, idle] = [(); 2].map(|()| {
        maintain(&node);
        super::index(&node).statistics().bytes
    });
    assert!(idle < busy, "{idle} {busy}");
    assert_eq!(search(&mut node, "red @n:[500 1499]", "").len(), 1_000);
}
