//! The state of the periodic work on the bus: checks of the peers, pings, gossip and probes.

use crate::wire::Summary;
use base::{Millis, NodeId};
use std::collections::VecDeque;

/// When periodic work is due, and what saves or limits it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Schedule {
    /// When this node's state or its view of another node last changed.
    pub(crate) last_change: Millis,
    pub(crate) next_check: Millis,
    pub(crate) next_random_ping: Millis,
    /// When this replica next pings its primary.
    pub(crate) next_watch: Millis,
    /// The time of the last such ping that was reported as late.
    pub(crate) late_ping: Option<Millis>,
    /// The latest summary of the current or an earlier view, from this node or another one.
    pub(crate) summary: Option<Summary>,
    /// The number of gossip entries that were sent since the last tick.
    pub(crate) gossiped: usize,
    /// The primaries whose exit is in doubt, with the time at which each is connected to again, in ascending order.
    pub(crate) probes: VecDeque<(Millis, NodeId)>,
}

impl Schedule {
    /// Makes the next tick check all peers.
    pub(crate) fn check_at_next_tick(&mut self) {
        self.next_check = Millis(0);
    }
}
