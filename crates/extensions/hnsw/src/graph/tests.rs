//! Tests of the graph against exact scans and its invariants.

use super::*;
use crate::{AffineSpace, Element, ExactSpace, Metric, Quantization, Space};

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
    let mut graph = Graph::new(space, 4);
    let mut random = Sequence(2);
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
    let query = random.vector(space_of(&graph));
    let mut filter = |node: NodeId| node < 5;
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

/// Inserts `vectors` in batches that are each prepared on one graph. Equal vectors share a node.
fn insert_batches(graph: &mut Graph, vectors: &[Vector], random: &mut Sequence) -> Vec<NodeId> {
    let mut nodes = Vec::new();
    for batch in vectors.chunks(48) {
        let prepare = |vector: &Vector| graph.prepare(vector.clone(), random.next(), 40);
        for insertion in batch.iter().map(prepare).collect::<Vec<_>>() {
            nodes.push(graph.find_equal(&insertion).unwrap_or_else(|| graph.commit(insertion)));
        }
    }
    check(graph);
    nodes
}

#[test]
fn the_nodes_of_a_batch_are_linked_to_each_other() {
    let space = ExactSpace { dimensions: 1, element: Element::Uint8, metric: Metric::L2 };
    let vectors: Vec<_> = (0..200).map(|value| space.encode(&[value]).unwrap()).collect();
    let mut graph = Graph::new(space, 4);
    insert_batches(&mut graph, &vectors, &mut Sequence(4));
    assert!((1..200).all(|node| graph.links(node, 0).contains(&(node - 1))));
}

#[test]
fn repeated_vectors_share_a_node() {
    let space = Space { dimensions: 16, quantization: Quantization::None };
    let mut random = Sequence(5);
    let distinct: Vec<_> = (0..80).map(|_| random.vector(space)).collect();
    let vectors: Vec<_> = (0..1_600).map(|_| distinct[random.below(80) as usize].clone()).collect();
    let mut graph = Graph::new(space, 16);
    let nodes = insert_batches(&mut graph, &vectors, &mut random);
    assert_eq!(graph.len(), 80);
    for (vector, node) in vectors.iter().zip(nodes).take(200) {
        assert_eq!(graph.search(vector.view(), 10)[0].node(), node);
    }
}

#[test]
fn recall_is_high_with_filters_of_any_selectivity() {
    let mut random = Sequence(6);
    let graph = build(Quantization::Q8, 600, &mut random);
    for period in [1, 2, 10, 60] {
        let mut filter = |node: NodeId| node.is_multiple_of(period);
        let mut hits = 0;
        for _ in 0..10 {
            let query = random.vector(space_of(&graph));
            let found = graph.search_filtered(query.view(), 40, usize::MAX, &mut filter);
            hits += graph
                .scan(query.view(), 10, &mut filter)
                .iter()
                .filter(|one| found.contains(one))
                .count();
        }
        assert!(hits >= 95, "1 in {period}: {hits}%");
    }
}

#[test]
fn recall_is_high_with_compression() {
    for metric in [Metric::L2, Metric::InnerProduct, Metric::Cosine] {
        let exact = ExactSpace { dimensions: 32, element: Element::Float32, metric };
        let mut random = Sequence(7);
        let mut value =
            |_| (f32::from(u16::try_from(random.below(10_000)).unwrap()) / 1e4 - 0.4).to_le_bytes();
        let blobs: Vec<Vec<u8>> =
            (0..420).map(|_| (0..32).flat_map(&mut value).collect()).collect();
        let originals: Vec<_> = blobs.iter().map(|blob| exact.encode(blob).unwrap()).collect();
        let vectors: Vec<_> =
            blobs.iter().map(|blob| AffineSpace(exact).encode(blob).unwrap()).collect();
        let mut graph = Graph::new(Geometry::Affine(AffineSpace(exact)), 16);
        insert_batches(&mut graph, &vectors[..400], &mut random);
        let hits = (400..420).map(|query| {
            let distance =
                |node: usize| exact.distance(originals[query].view(), originals[node].view());
            let mut distances: Vec<_> = (0..400).map(distance).collect();
            distances.sort_by(f64::total_cmp);
            let found = graph.search(vectors[query].view(), 60);
            found[..10].iter().filter(|hit| distance(hit.node() as usize) <= distances[9]).count()
        });
        let percent = hits.sum::<usize>() / 2;
        assert!(percent >= 95, "{metric:?}: {percent}%");
    }
}

#[test]
fn saved_links_restore_a_graph_and_impossible_ones_are_skipped() {
    let saved = build(Quantization::Q8, 200, &mut Sequence(8));
    let levels = (0..200).map(|node| saved.level(node));
    let mut graph = Graph::with_vectors(saved.space, saved.m, saved.vectors.clone(), levels);
    for (node, target, layer) in [(0, 0, 0), (0, 200, 0), (200, 0, 0), (0, 1, usize::MAX)] {
        graph.restore_link(node, target, layer);
    }
    let lists =
        || (0..200).flat_map(|node| (0..=saved.level(node)).map(move |layer| (node, layer)));
    // Each link is offered twice, once from each end.
    for (node, layer) in lists() {
        for &target in saved.links(node, layer) {
            graph.restore_link(node, target, layer);
        }
    }
    for (node, layer) in lists() {
        let links = graph.links(node, layer);
        let expected = saved.links(node, layer);
        assert!(links.len() == expected.len() && expected.iter().all(|link| links.contains(link)));
    }
    assert_eq!(graph.entry, saved.entry);
    // Node 0 has fewer slots than there are other nodes.
    (1..200).for_each(|target| graph.restore_link(0, target, 0));
    check(&graph);
}
