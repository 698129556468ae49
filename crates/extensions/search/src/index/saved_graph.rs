//! Vector graphs in snapshots. They are a cache: a load reuses the nodes whose vectors it finds, and links the other
//! vectors anew, so a saved graph does not have to match the instant of the snapshot.
//!
//! ```text
//! node    hash of the vector (8 bytes), number of layers (1), layer*
//! layer   number of links (2), link (4)*
//! ```
//!
//! Numbers are little-endian. Links are reciprocal, so only those to earlier nodes are saved.

use super::vectors::{SavedNode, hash};
use crate::arguments::Bytes;
use hnsw::{Graph, LEVEL_MAX, NodeId};

const NODES_PER_CHUNK: u32 = 16_384;

/// Passes the encoded nodes to `write`, in chunks.
pub(super) fn encode(graph: &Graph, mut write: impl FnMut(&[u8])) {
    for first in (0..graph.len()).step_by(NODES_PER_CHUNK as usize) {
        let mut out = Vec::new();
        for node in first..graph.len().min(first + NODES_PER_CHUNK) {
            out.extend(hash(graph.vector(node).bytes()).to_le_bytes());
            out.push(graph.level(node) as u8 + 1);
            for layer in 0..=graph.level(node) {
                let earlier = || graph.links(node, layer).iter().filter(|&&link| link < node);
                out.extend((earlier().count() as u16).to_le_bytes());
                out.extend(earlier().flat_map(|link| link.to_le_bytes()));
            }
        }
        write(&out);
    }
}

/// Returns the nodes, or `None` if the data is malformed.
pub(super) fn decode(chunks: &[Bytes]) -> Option<Vec<SavedNode>> {
    fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
        rest.split_off(..N)?.first_chunk().copied()
    }
    let mut nodes = Vec::new();
    for chunk in chunks {
        let rest = &mut &chunk[..];
        while !rest.is_empty() {
            let hash = u64::from_le_bytes(take(rest)?);
            let [layers] = take(rest)
                .filter(|[layers]| (1..=LEVEL_MAX + 1).contains(&usize::from(*layers)))?;
            let mut layer = || {
                (0..u16::from_le_bytes(take(rest)?))
                    .map(|_| take(rest).map(NodeId::from_le_bytes))
                    .collect()
            };
            nodes.push((hash, (0..layers).map(|_| layer()).collect::<Option<_>>()?));
        }
    }
    Some(nodes)
}
