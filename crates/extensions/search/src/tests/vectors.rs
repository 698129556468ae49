//! Vector queries, compared with exact distances.

use super::{index, keys_of, maintain, node_with, run};
use crate::clock::{Clock, Thread};
use base::random::Random;
use std::collections::BTreeMap;
use testnode::TestNode;

type Vector = [u8; 8];

struct Case {
    node: TestNode,
    random: Random,
    vectors: BTreeMap<u64, Vector>,
}

impl Case {
    fn new() -> Case {
        let node = node_with(&[
            "ft.create i schema n numeric v vector hnsw 10 type uint8 dim 8 distance_metric l2 m 8 ef_construction 40",
        ]);
        let mut case = Case { node, random: Random::from_seed(1), vectors: BTreeMap::new() };
        (0..1_500).for_each(|number| case.write(number));
        maintain(&case.node);
        case
    }

    fn write(&mut self, number: u64) {
        let (vector, key) = (self.random.next_u64().to_le_bytes(), number.to_string());
        self.node.value(&[b"hset", key.as_bytes(), b"v", &vector, b"n", key.as_bytes()]);
        self.vectors.insert(number, vector);
    }

    /// Checks KNN and range queries among the documents below `end`.
    fn check(&mut self, end: u64) {
        let (mut found, mut expected) = (0, 0);
        for _ in 0..10 {
            let query = self.random.next_u64().to_le_bytes();
            let distance = |vector: &Vector| {
                vector
                    .iter()
                    .zip(query)
                    .map(|(&one, other)| u32::from(one.abs_diff(other)).pow(2))
                    .sum::<u32>()
            };
            let mut nearest: Vec<_> = self
                .vectors
                .range(..end)
                .map(|(number, vector)| (distance(vector), number.to_string()))
                .collect();
            nearest.sort();
            nearest.truncate(10);
            let filter = if end == u64::MAX { "*".to_owned() } else { format!("@n:[0 ({end}]") };
            let range =
                format!("{} @v:[VECTOR_RANGE {} $q]", filter.trim_matches('*'), nearest[9].0);
            for text in [format!("{filter}=>[KNN 10 @v $q EF_RUNTIME 30]"), range] {
                let keys = keys_of(&self.node.value(&[
                    b"ft.search",
                    b"i",
                    text.as_bytes(),
                    b"params",
                    b"2",
                    b"q",
                    &query,
                    b"nocontent",
                    b"dialect",
                    b"2",
                    b"timeout",
                    b"0",
                ]));
                assert!(
                    keys.iter().all(|key| self
                        .vectors
                        .range(..end)
                        .any(|(number, _)| number.to_string() == *key)),
                    "{text}"
                );
                found += nearest.iter().filter(|one| keys.contains(&one.1)).count();
                expected += nearest.len();
            }
        }
        assert!(found * 100 >= expected * 95, "{found} of {expected} below {end}");
    }

    fn graph_nodes(&self) -> usize {
        let index = index(&self.node);
        index.view(self.node.node(), &Clock::unlimited(Thread::Worker), 0).unwrap().0.vectors[&1]
            .nodes()
    }
}

#[test]
fn the_nearest_documents_are_found_while_vectors_change() {
    let mut case = Case::new();
    assert_eq!(case.graph_nodes(), 1_500);
    for number in 0..500 {
        run(&mut case.node, &format!("del {}", 3 * number));
        case.vectors.remove(&(3 * number));
        case.write(3 * number + 1);
    }
    for _ in 0..2 {
        for end in [u64::MAX, 1_400, 100] {
            case.check(end);
        }
        maintain(&case.node);
        assert_eq!(case.graph_nodes(), 1_000);
    }
}

#[test]
fn a_write_that_retains_the_vector_retains_its_node() {
    let mut case = Case::new();
    run(&mut case.node, "hset 7 n 8");
    assert_eq!(case.graph_nodes(), 1_500);
    assert_eq!(index(&case.node).statistics().unlinked_vectors, 0);
}

#[test]
fn a_load_reuses_the_saved_graph() {
    let mut case = Case::new();
    let saved = case.node.node().aux_data();
    (0..100).for_each(|number| case.write(number));
    case.node.node().set_aux_data(saved);
    index(&case.node).build(case.node.node());
    assert_eq!((case.graph_nodes(), index(&case.node).statistics().unlinked_vectors), (1_400, 100));
    case.check(u64::MAX);
}
