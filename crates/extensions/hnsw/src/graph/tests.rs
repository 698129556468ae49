//! Tests of the graph against exact scans and its invariants.

use super::*;
use crate::{Quantization, Space};

struct Sequence(u64);

impl Sequence {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        self.0 >> 32
    }

    fn below(&mut self, bound: u32) -> u32 {
        u32::try_from(self.next()).unwrap() % bound
    }

    fn vector(&mut self, space: Space) -> Vector {
        let mut value = |_| f32::from(u8::try_from(self.below(256)).unwrap()) - 127.5;
        space.encode(&(0..space.dimensions).map(&mut value).collect::<Vec<_>>())
    }
}

fn space_of(graph: &Graph) -> Space {
    let crate::Geometry::Quantized(space) = graph.space else {
        unreachable!("a test graph is quantized")
    };
    space
}

fn build(quantization: Quantization, len: usize, random: &mut Sequence) -> Graph {
    let space = Space { dimensions: 36, quantization };
    let mut graph = Graph::new(space, 16);
    for _ in 0..len {
        graph.insert(random.vector(space), random.next(), 60);
    }
    graph
}

/// Checks the invariants by loading the graph again.
fn check(graph: &Graph) {
    let mut loader = Loader::new(Graph::new(graph.space, graph.m));
    for node in 0..graph.len() {
        let labels = |layer| graph.links(node, layer).iter().map(|&link| link.into()).collect();
        let layers: Vec<Vec<u64>> = (0..=graph.level(node)).map(labels).collect();
        let layers: Vec<_> = layers.iter().map(Vec::as_slice).collect();
        loader.push(node.into(), &Vector(graph.vector(node).0.to_vec()), &layers).unwrap();
    }
    let loaded = loader.finish().unwrap();
    assert_eq!((loaded.entry, loaded.upper_lists), (graph.entry, graph.upper_lists));
    assert!((0..graph.len()).all(|node| loaded.links(node, 0) == graph.links(node, 0)));
}

/// Returns how many of the 10 nearest nodes are found, in percent.
fn recall(graph: &Graph, random: &mut Sequence) -> usize {
    let hits = (0..20).map(|_| {
        let query = random.vector(space_of(graph));
        let bound = graph.scan(query.view(), 10, &mut |_| true)[9].distance();
        graph.search(query.view(), 60)[..10].iter().filter(|hit| hit.distance() <= bound).count()
    });
    hits.sum::<usize>() / 2
}

#[test]
fn recall_survives_removal_and_a_clone_is_unaffected() {
    for quantization in [Quantization::None, Quantization::Q8, Quantization::Binary] {
        let mut random = Sequence(1);
        let mut graph = build(quantization, 600, &mut random);
        let snapshot = graph.clone();
        for _ in 0..450 {
            graph.swap_remove(random.below(graph.len()));
        }
        for graph in [&graph, &snapshot] {
            check(graph);
            assert!(recall(graph, &mut random) >= 95, "{quantization:?}");
        }
        while !graph.is_empty() {
            graph.swap_remove(graph.entry);
        }
        assert_eq!(graph.heap_bytes(), 0);
    }
}

#[test]
fn equal_vectors_are_all_reachable() {
    let space = Space { dimensions: 2, quantization: Quantization::Q8 };
    let (mut graph, mut random) = (Graph::new(space, 4), Sequence(2));
    let vector = space.encode(&[1.0, 2.0]);
    for _ in 0..200 {
        graph.insert(vector.clone(), random.next(), 10);
    }
    check(&graph);
    assert_eq!(graph.search(vector.view(), 500).len(), 200);
}

#[test]
fn a_filtered_search_equals_a_filtered_scan() {
    let mut random = Sequence(3);
    let graph = build(Quantization::Q8, 200, &mut random);
    let (query, mut filter) = (random.vector(space_of(&graph)), |node: NodeId| node < 5);
    let hits = graph.search_filtered(query.view(), 10, 1000, &mut filter);
    assert_eq!(hits.len(), 5);
    assert_eq!(hits, graph.scan(query.view(), 10, &mut filter));
}

#[test]
fn invalid_links_are_rejected() {
    let space = Space { dimensions: 1, quantization: Quantization::None };
    let cases: [[&[u64]; 2]; 4] = [[&[2], &[]], [&[1], &[]], [&[3], &[]], [&[2, 2], &[1, 1]]];
    for case in cases {
        let mut loader = Loader::new(Graph::new(space, 4));
        for (label, links) in (1..).zip(case) {
            loader.push(label, &space.encode(&[1.0]), &[links]).unwrap();
        }
        assert_eq!(loader.finish().err(), Some(InvalidGraph::Link), "{case:?}");
    }
}

#[test]
fn distances_follow_the_angle() {
    for quantization in [Quantization::None, Quantization::Q8, Quantization::Binary] {
        let space = Space { dimensions: 70, quantization };
        let ones = space.encode(&[1.0; 70]);
        for (negative, expected) in [(0, 0.0), (35, 1.0), (70, 2.0)] {
            let mut values = [3.0; 70];
            values[..negative].fill(-3.0);
            let distance = space.distance(ones.view(), space.encode(&values).view());
            assert!((distance - expected).abs() < 1e-4, "{quantization:?}: {distance}");
        }
    }
}
