//! The facts about all nodes that messages and ticks need. They are derived once per change, because the cost of a message
//! must not grow with the cluster.

use crate::node::{Health, Node};
use base::NodeId;
use std::num::NonZeroU64;

/// An odd constant with evenly mixed bits: 2^64 divided by the golden ratio.
const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

/// This node's view of all nodes, including itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct View {
    /// The number of primaries with slots.
    pub(crate) voters: usize,
    /// The number of those that are neither suspect nor failed.
    pub(crate) healthy_voters: usize,
    /// The number of slots whose owner has not failed.
    pub(crate) served_slots: usize,
    /// Whether any node is suspect.
    pub(crate) has_suspects: bool,
    /// The hash of the IDs and FAIL states, for [`Summary`](crate::wire::Summary).
    pub(crate) digest: NonZeroU64,
    /// The node that pings all others for the summary: the first healthy voter that supports it.
    pub(crate) monitor: Option<NodeId>,
    /// Whether a healthy voter refuses an epoch once it has seen a higher one, even in the election of another shard.
    pub(crate) needs_serial_elections: bool,
}

impl View {
    /// Derives the view of the node `own`. O(nodes).
    pub(crate) fn of<'a>(nodes: impl Iterator<Item = &'a Node>, own: NodeId) -> View {
        let mut view = View {
            voters: 0,
            healthy_voters: 0,
            served_slots: 0,
            has_suspects: false,
            digest: NonZeroU64::MIN,
            monitor: None,
            needs_serial_elections: false,
        };
        let mut digest: u64 = 0;
        for node in nodes {
            digest = digest.wrapping_add(hash(node));
            view.voters += usize::from(node.is_voter());
            if !node.has_failed() {
                view.served_slots += node.slots.len();
            }
            if node.health == Health::Suspect {
                view.has_suspects = true;
            } else if node.health == Health::Fine && node.is_voter() {
                view.healthy_voters += 1;
                if node.knows_brief || node.id == own {
                    view.monitor = Some(view.monitor.map_or(node.id, |id| id.min(node.id)));
                } else {
                    view.needs_serial_elections = true;
                }
            }
        }
        View { digest: NonZeroU64::MIN | digest, ..view }
    }
}

/// Hashes the ID and the FAIL state of a node. This is part of the protocol.
fn hash(node: &Node) -> u64 {
    let (words, _) = node.id.as_str().as_bytes().as_chunks();
    words.iter().fold(u64::from(node.has_failed()), |hash, &word| {
        (hash ^ u64::from_le_bytes(word)).wrapping_mul(MULTIPLIER).rotate_left(32)
    })
}
