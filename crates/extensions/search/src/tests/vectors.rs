//! Vector queries, compared with exact distances.

use super::{index, keys_of, maintain, node_with, run};
use crate::clock::{Clock, Thread};
use crate::index::maintenance::build;
use crate::index::view::Needs;
use crate::schema::field::FieldType;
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
        let vector = self.random.next_u64().to_le_bytes();
        let key = number.to_string();
        self.node.value(&[b"hset", key.as_bytes(), b"v", &vector, b"n", key.as_bytes()]);
        self.vectors.insert(number, vector);
    }

    /// Checks KNN and range queries among the documents below `end`.
    fn check(&mut self, end: u64) {
        let mut found = 0;
        let mut expected = 0;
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
        index
            .view(self.node.node(), &Clock::unlimited(Thread::Worker), Needs::default())
            .unwrap()
            .0
            .vectors[&1]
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
    build(case.node.node(), &[&index(&case.node)]);
    assert_eq!((case.graph_nodes(), index(&case.node).statistics().unlinked_vectors), (1_400, 100));
    case.check(u64::MAX);
}

#[test]
fn recall_is_high_with_filters_of_any_selectivity() {
    let mut case = Case::new();
    for end in [10, 30, 300, 750, 1_000, 1_499] {
        case.check(end);
    }
}

/// Returns the keys of the `count` documents that are nearest to `blob`.
fn nearest(node: &mut TestNode, count: usize, blob: &[u8]) -> Vec<String> {
    let query = format!("*=>[KNN {count} @v $q]");
    let options = "nocontent dialect 2 limit 0 100 params 2 q".split(' ');
    let words = ["ft.search", "i", &query].into_iter().chain(options).map(str::as_bytes);
    keys_of(&node.value(&words.chain([blob]).collect::<Vec<_>>()))
}

/// Returns vectors with components from -0.4 to 0.6.
fn random_vectors(count: usize, dimensions: usize) -> Vec<Vec<f32>> {
    let mut random = Random::from_seed(2);
    let mut value = |_| f32::from(random.next_u64() as u16) / 65_536.0 - 0.4;
    (0..count).map(|_| (0..dimensions).map(&mut value).collect()).collect()
}

fn blob(vector: &[f32]) -> Vec<u8> {
    vector.iter().flat_map(|value| value.to_le_bytes()).collect()
}

/// Returns a node with the vector field `field`, and a document for each vector whose key is its position.
fn node_with_vectors<'a>(field: &str, vectors: impl Iterator<Item = &'a Vec<f32>>) -> TestNode {
    let mut node = node_with(&[&format!("ft.create i schema v vector {field}")]);
    for (key, vector) in vectors.enumerate() {
        node.value(&[b"hset", key.to_string().as_bytes(), b"v", &blob(vector)]);
    }
    maintain(&node);
    node
}

#[test]
fn all_copies_of_a_repeated_vector_are_found() {
    let vectors = random_vectors(80, 16);
    let field = "hnsw 6 type float32 dim 16 distance_metric cosine";
    let mut node = node_with_vectors(field, vectors.iter().cycle().take(80 * 40));
    for (number, vector) in vectors.iter().enumerate() {
        for count in [1, 40] {
            let keys = nearest(&mut node, count, &blob(vector));
            let copies = keys.iter().filter(|key| key.parse::<usize>().unwrap() % 80 == number);
            assert_eq!(copies.count(), count, "vector {number}");
        }
    }
}

#[test]
fn recall_is_high_with_compression() {
    let all = random_vectors(320, 32);
    let (vectors, queries) = all.split_at(300);
    let dot = |one: &[f32], other: &[f32]| one.iter().zip(other).map(|(a, b)| a * b).sum::<f32>();
    for metric in ["l2", "ip", "cosine"] {
        let field = format!(
            "svs-vamana 12 type float32 dim 32 distance_metric {metric} compression lvq8 construction_window_size 40 search_window_size 50"
        );
        let mut node = node_with_vectors(&field, vectors.iter());
        let mut hits = 0;
        for query in queries {
            // The terms that are the same for all vectors are left out.
            let rank = |vector: &Vec<f32>| match metric {
                "l2" => dot(vector, vector) - 2.0 * dot(vector, query),
                "ip" => -dot(vector, query),
                _ => -dot(vector, query) / dot(vector, vector).sqrt(),
            };
            let mut ranks: Vec<_> = vectors.iter().map(rank).zip(0..300).collect();
            ranks.sort_by(|one, other| one.0.total_cmp(&other.0));
            let keys = nearest(&mut node, 10, &blob(query));
            hits += ranks[..10].iter().filter(|one| keys.contains(&one.1.to_string())).count();
        }
        assert!(hits >= 190, "{metric}: {hits} of 200");
    }
}

#[test]
fn a_compressed_vector_takes_a_byte_per_component_and_a_header() {
    for (field, compression, bytes) in [
        ("svs-vamana 6 type float32 dim 768", 0, 3_072),
        ("svs-vamana 8 compression lvq4 type float32 dim 768", 4, 784),
        ("svs-vamana 8 compression LeanVec4x8 type float16 dim 768", 0x1_0804, 784),
        ("svs-vamana 8 compression lvq8 type int8 dim 768", 8, 768),
        ("svs-vamana 8 compression lvq4x4 type float32 dim 2", 0x404, 8),
    ] {
        let mut node =
            node_with(&[&format!("ft.create i schema v vector {field} distance_metric l2")]);
        for _ in 0..2 {
            let FieldType::Vector(options) = index(&node).definition().fields[0].kind else {
                panic!("{field}")
            };
            assert_eq!(
                (options.compression, options.geometry().vector_bytes()),
                (compression, bytes),
                "{field}"
            );
            let saved = node.node().aux_data();
            run(&mut node, "ft.dropindex i");
            node.node().set_aux_data(saved);
        }
    }
}
