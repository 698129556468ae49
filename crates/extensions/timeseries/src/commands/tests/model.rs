//! Seeded comparisons of writes, retention, aggregation and rules with a model. All values are integers, so that the
//! order of additions does not matter.

use super::{node, run_all};
use base::random::Random;
use std::collections::BTreeMap;

type Model = BTreeMap<u64, u64>;
type Aggregate = fn(&[u64]) -> u64;

const AGGREGATORS: [(&str, Aggregate); 7] = [
    ("sum", |values| values.iter().sum()),
    ("count", |values| values.len() as u64),
    ("min", |values| *values.iter().min().unwrap()),
    ("max", |values| *values.iter().max().unwrap()),
    ("range", |values| values.iter().max().unwrap() - values.iter().min().unwrap()),
    ("first", |values| values[0]),
    ("last", |values| values[values.len() - 1]),
];

fn shown<'a>(samples: impl Iterator<Item = (&'a u64, &'a u64)>) -> String {
    let rows: Vec<_> = samples.map(|(at, value)| format!("[{at}, {value}]")).collect();
    format!("[{}]", rows.join(", "))
}

fn aggregated(model: &Model, aggregate: Aggregate, duration: u64) -> Model {
    let mut buckets = BTreeMap::<u64, Vec<u64>>::new();
    for (at, value) in model {
        buckets.entry(at - at % duration).or_default().push(*value);
    }
    buckets.into_iter().map(|(at, values)| (at, aggregate(&values))).collect()
}

#[test]
fn duplicate_policies_and_retention_match_a_model() {
    let policies = AGGREGATORS.iter().filter(|(name, _)| !["count", "range"].contains(name));
    for (seed, (policy, resolve)) in (0..).zip(policies) {
        let mut random = Random::from_seed(seed);
        let mut node = node();
        let mut model = Model::new();
        run_all(
            &mut node,
            &[&format!("ts.create a retention 60 chunk_size 48 duplicate_policy {policy}")],
        );
        let start = |model: &Model| model.keys().last().map_or(0, |last| last.saturating_sub(60));
        for step in 0..150 {
            let at = step + random.below(80);
            let value = random.below(1000);
            let reply = if at < start(&model) {
                "-ERR TSDB: Timestamp is older than retention".to_owned()
            } else {
                model.entry(at).and_modify(|old| *old = resolve(&[*old, value])).or_insert(value);
                at.to_string()
            };
            node.table(&[
                (&format!("ts.add a {at} {value}"), &reply),
                ("ts.revrange a - +", &shown(model.range(start(&model)..).rev())),
            ]);
        }
        let payload = node.dump("a");
        let mut other = node.another();
        assert_eq!(other.restore("a", &payload), "OK");
        assert_eq!(other.dump("a"), payload);
        node.check_replica();
    }
}

#[test]
fn rules_and_aggregations_match_a_model() {
    for (seed, (name, aggregate)) in (0..).zip(AGGREGATORS) {
        let mut random = Random::from_seed(seed);
        let mut node = node();
        let mut model = Model::new();
        let duration = 2 + random.below(20);
        let rule = format!("ts.createrule a b aggregation {name} {duration}");
        run_all(
            &mut node,
            &["ts.create a chunk_size 48 duplicate_policy last", "ts.create b", &rule],
        );
        for step in 0..150 {
            let at = 2 * step + random.below(40);
            let value = random.below(1000);
            if random.one_in(8) {
                let end = at + random.below(30);
                model.retain(|other, _| !(at..=end).contains(other));
                run_all(&mut node, &[&format!("ts.del a {at} {end}")]);
            } else {
                model.insert(at, value);
                run_all(&mut node, &[&format!("ts.add a {at} {value}")]);
            }
            let expected = shown(aggregated(&model, aggregate, duration).iter());
            assert_eq!(node.show("ts.range b - + latest"), expected, "{name}, step {step}");
            node.table(&[(&format!("ts.range a - + aggregation {name} {duration}"), &expected)]);
        }
        node.check_replica();
    }
}
