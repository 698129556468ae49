//! What the server does for the cluster, and what it tells the machine of itself.

use super::Shared;
use ::cluster::{Cluster, Duty, Facts, Owner, Routes, SLOTS, SlotSet};
use base::{HostPort, Millis, clock};
use engine::Node;
use keyspace::{Exclusive, Slot};

/// The slots that have keys where clients find them, and those that have some in stages.
pub(super) fn slots_with_keys(node: &Node) -> (SlotSet, SlotSet) {
    let (mut found, mut staged) = (SlotSet::default(), SlotSet::default());
    for slot in 0..SLOTS {
        let keys = node.keys_of_slot(Slot(slot));
        for (slots, count) in [(&mut found, keys.found), (&mut staged, keys.staged)] {
            if count > 0 {
                slots.insert(slot);
            }
        }
    }
    (found, staged)
}

impl Shared {
    /// Tells the machine the time, and what it has to know of the server then.
    pub(super) fn learn(&self, machine: &mut Cluster) -> Millis {
        let node = &self.node;
        let (link, history, primary) = {
            let state = node.replication.state();
            (state.link.clone(), state.history.replid, state.primary.clone())
        };
        // The server may still follow another one than it is to follow by now.
        let is_replica = primary.is_some() && primary == machine.followed();
        // A link that has come and gone since the last look has left its primary's history here.
        let is_linked = node.replication.is_link_up();
        let is_synced = is_linked || history != *self.history_before.lock();
        let last_heard = link.down_since.or(link.last_io);
        let facts = Facts {
            unix: base::clock::unix(),
            offset: node.log.end().0,
            // A replica that failed to apply the stream has no data that it could be elected with.
            silence: last_heard.filter(|_| link.ever_synced && !node.failure.is_there()),
            is_synced: is_replica && is_synced,
            is_linked: is_replica && is_linked,
            is_paused: node.pause.is_failing_over(),
        };
        let now = base::clock::monotonic();
        machine.learn(now, facts);
        now
    }

    /// As [`Shared::take_up_duty`], unless that only gives this node slots: the file is to say so first.
    pub(super) fn take_up_losses(&self, alone: &Exclusive<'_>) {
        let (before, after) = (self.node.slots.routes(), self.machine.lock().duty().routes);
        let is_mine = |routes: &Routes, slot| routes.owner(slot) == Owner::Me;
        let has_more = |one: &Routes, other: &Routes| {
            (0..SLOTS).any(|slot| is_mine(one, slot) && !is_mine(other, slot))
        };
        if has_more(&before, &after) || !has_more(&after, &before) {
            self.take_up_duty(alone);
        }
    }

    /// Tells the machine which keys a node has that is a primary now: some may have come with slots.
    pub(super) fn look_at_keys(&self) {
        if self.machine.lock().followed().is_none() {
            let (found, staged) = slots_with_keys(&self.node);
            self.machine.lock().handle_promoted(clock::monotonic(), &found, &staged);
        }
    }

    /// Has the server do what the machine says that it is to do, as far as a long program lets it; the thread does the
    /// rest.
    pub(super) fn do_duty(&self) {
        if let Some(alone) = self.node.keyspace.gate.try_exclusive() {
            self.take_up_duty(&alone);
        } else {
            self.take_up_routes();
        }
        self.wake.wake();
    }

    /// Has the server do what the machine says that it is to do now.
    pub(super) fn take_up_duty(&self, alone: &Exclusive<'_>) {
        let node = &self.node;
        if node.replication.is_replica() {
            self.look_at_keys();
        }
        let Duty { primary, holds_writes, routes } = self.machine.lock().duty();
        if holds_writes && !node.pause.is_failing_over() {
            node.pause.begin_failover();
            node.refresh();
        }
        // Who follows another has no slots of its own any more, and who follows nobody may have some.
        if primary.is_some() {
            node.change_routes(alone, routes);
            self.change_role(alone, primary);
        } else {
            self.change_role(alone, primary);
            node.change_routes(alone, routes);
        }
        if !holds_writes && node.pause.is_failing_over() {
            node.pause.end_failover();
            node.refresh();
            node.wake_loops();
        }
    }

    fn change_role(&self, alone: &Exclusive<'_>, primary: Option<HostPort>) {
        let (present, history) = {
            let state = self.node.replication.state();
            (state.primary.clone(), state.history.replid)
        };
        if present != primary {
            *self.history_before.lock() = history;
            self.node.change_role(alone, primary);
        }
    }

    /// As [`Shared::take_up_duty`] while a long program has the keyspace: only where commands go.
    pub(super) fn take_up_routes(&self) {
        let routes = self.machine.lock().duty().routes;
        self.node.set_routes(routes);
    }
}
