//! Connects each embedded sentinel to its server's fence, and checks that an isolated primary stops writing.

use crate::event::Event;
use crate::machine::Machine;
use crate::mutation::Mutation;
use crate::setup::NODES;
use crate::world::World;
use base::Millis;

impl World {
    /// Passes the evidence of a node's sentinel to its fence, as the sentinel's thread does after each iteration.
    pub(crate) fn update_fence(&mut self, node: usize) {
        let now = self.time_at(node);
        self.simulation.set_time(now);
        let here = &mut self.nodes[node];
        let (Some(Machine::Redoubt(sentinel)), Some(server)) = (&mut here.sentinel, &here.server)
        else {
            return;
        };
        let fence = &server.node().role().fence;
        if self.mutation != Some(Mutation::IgnoreLease) {
            fence.set_lease(now, sentinel.renew_lease(now));
        }
        if fence.take_recheck_request() {
            sentinel.reconfirm_primaries(now);
        }
        if sentinel.is_superseded(now) {
            fence.extend_block(now);
        }
        if sentinel.is_primary_confirmed(now) {
            fence.confirm(now);
        }
        if server.mailbox.has_mail() {
            self.queue.plan(self.now, Event::Wake { node, life: here.life });
        }
    }

    /// Records whether each node is cut off from both others, after the network has changed.
    pub(crate) fn note_isolation(&mut self) {
        for node in 0..NODES {
            let mut others = (0..NODES).filter(|&other| other != node);
            let is_isolated = others.all(|other| self.network.is_blocked(node, other));
            let since = &mut self.nodes[node].isolated_since;
            *since = is_isolated.then(|| since.unwrap_or(self.now));
        }
    }

    /// Checks that a node that has just run a write has a lease, if it needs one.
    pub(crate) fn check_lease(&mut self, node: usize) {
        let here = &self.nodes[node];
        // A sentinel starts with a lease, and needs none until it has discovered the others.
        let needs_lease = self.setup.keeps_leases
            && self.setup.redis != Some(node)
            && !self.ledger.deaths.contains(&node);
        let Some(since) = here.isolated_since.filter(|_| needs_lease) else { return };
        let span = self.now.since(since);
        if span > Millis(self.setup.down_after * 6 / 10) {
            self.violate(format!("node {node} writes after {span} ms of isolation"));
        }
    }
}
