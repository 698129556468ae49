//! Rebuilds a graph from saved, untrusted nodes without computing any distance.

use super::{Graph, LEVEL_MAX, NodeId};
use crate::Vector;
use std::collections::{HashMap, HashSet};

/// The reason why saved nodes are not a graph.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidGraph {
    /// A node has no layers, too many layers, or the label of another node.
    #[error("invalid or duplicate graph node")]
    Node,
    /// A link is repeated, is not reciprocal, or does not lead to another node.
    #[error("invalid graph link")]
    Link,
}

/// Collects saved nodes, which refer to each other by arbitrary labels.
#[derive(Debug)]
pub struct Loader {
    graph: Graph,
    nodes: HashMap<u64, NodeId>,
    /// For each layer, the source node and the target label of its links.
    links: [Vec<(NodeId, u64)>; LEVEL_MAX + 1],
}

impl Loader {
    /// Starts loading into `graph`, which must be empty.
    pub fn new(graph: Graph) -> Loader {
        Loader { graph, nodes: HashMap::new(), links: Default::default() }
    }

    /// Appends a node. `layers` has the labels of its neighbors, from layer 0 upwards.
    ///
    /// # Errors
    /// Returns `Node` if the label is in use or the number of layers is invalid.
    pub fn push(
        &mut self,
        label: u64,
        vector: &Vector,
        layers: &[&[u64]],
    ) -> Result<NodeId, InvalidGraph> {
        if !(1..=LEVEL_MAX + 1).contains(&layers.len()) || self.nodes.contains_key(&label) {
            return Err(InvalidGraph::Node);
        }
        let node = self.graph.push_node(vector, layers.len() - 1);
        self.nodes.insert(label, node);
        for (links, labels) in self.links.iter_mut().zip(layers) {
            links.extend(labels.iter().map(|&target| (node, target)));
        }
        Ok(node)
    }

    /// Validates the links and returns the graph. Links beyond a node's capacity are dropped in both directions.
    ///
    /// # Errors
    /// Returns `Link` if a link is invalid.
    pub fn finish(self) -> Result<Graph, InvalidGraph> {
        let Loader { mut graph, nodes, links } = self;
        for (layer, labeled) in links.into_iter().enumerate() {
            let resolve =
                |(from, label)| Some((from, *nodes.get(&label).filter(|&&to| to != from)?));
            let links: Option<Vec<(NodeId, NodeId)>> = labeled.into_iter().map(resolve).collect();
            let links = links.ok_or(InvalidGraph::Link)?;
            if !are_reciprocal(&links) {
                return Err(InvalidGraph::Link);
            }
            let lists = links.chunk_by(|one, other| one.0 == other.0);
            let excess = lists.flat_map(|list| list.iter().skip(graph.links_max(layer)));
            let dropped: HashSet<_> =
                excess.flat_map(|&(from, to)| [(from, to), (to, from)]).collect();
            for &(from, to) in links.iter().filter(|link| !dropped.contains(link)) {
                graph.push_link(from, to, layer);
            }
        }
        Ok(graph)
    }
}

/// Returns whether each link occurs exactly once in each direction.
fn are_reciprocal(links: &[(NodeId, NodeId)]) -> bool {
    let (mut forward, mut backward): (Vec<_>, Vec<_>) =
        links.iter().copied().partition(|(from, to)| from < to);
    for link in &mut backward {
        *link = (link.1, link.0);
    }
    forward.sort_unstable();
    backward.sort_unstable();
    forward == backward && forward.is_sorted_by(|one, next| one < next)
}
