//! Applies the role and routes that the cluster state machine requires, and reports the server's state to it.

use super::shared::Shared;
use ::cluster::{Cluster, DesiredRole, Facts, Owner, Position, Routes, SLOTS, SlotSet};
use base::{Millis, clock};
use engine::Node;
use engine::role::replication::LinkState;
use engine::role::{Actor, LocalRole};
use keyspace::{Exclusive, Slot};

/// Returns the slots that have keys visible to clients, and the slots that have keys in staging databases.
pub(super) fn slots_with_keys(node: &Node) -> (SlotSet, SlotSet) {
    let mut found = SlotSet::default();
    let mut staged = SlotSet::default();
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
    /// Passes the current time and the server's state to the state machine.
    pub(super) fn learn(&self, machine: &mut Cluster) -> Millis {
        let node = &self.node;
        let (link, position, primary) = {
            let state = node.role().replication().state();
            let history = state.history();
            let position = Position {
                group: Some(state.group()),
                epoch: state.epoch(),
                replid: Some(history.replid),
                previous_replid: history.second_offset.map(|_| history.replid2),
                branch_offset: history.second_offset,
                is_from_scratch: history.second_offset.is_none() && !state.link.ever_synced,
                offset: node.role().log().end(),
            };
            (state.link.clone(), position, node.role().local_primary())
        };
        // The server may still be replicating from its previous primary.
        let is_replica = primary.is_some() && primary == machine.followed();
        // A link that went up and down since the last check has left the primary's replication history on this node.
        let is_linked = node.role().replication().is_link_up();
        let is_synced = is_linked || position.replid != Some(*self.history_before.lock());
        let last_contact = if node.role().has_idle_link() {
            Some(clock::monotonic())
        } else if link.state == LinkState::Connected {
            link.last_io
        } else {
            // Every connection attempt renews `last_io`.
            link.down_since
        };
        let facts = Facts {
            unix: base::clock::unix(),
            position,
            silence: last_contact,
            // A replica that failed to apply the stream must not be elected with its data.
            is_unfit: node.persistence().disk_health().prevents_promotion(clock::monotonic())
                || node.data().failure().has_failed(),
            is_synced: is_replica && is_synced,
            is_linked: is_replica && is_linked,
            has_primary_lost_data: is_replica && link.has_primary_lost_data,
            is_non_voter: node.is_non_voter(),
            is_paused: node.role().pause().is_failing_over(),
        };
        let now = base::clock::monotonic();
        machine.update_facts(now, facts);
        now
    }

    /// Like [`Shared::apply_role`], but does nothing if this node would only gain slots. A gain must be saved first.
    pub(super) fn apply_slot_losses(&self, exclusive: &Exclusive<'_>) {
        let before = self.node.data().slots().routes();
        let after = self.machine.lock().desired_role().routes;
        let is_mine = |routes: &Routes, slot| routes.owner(slot) == Owner::Me;
        let has_more = |one: &Routes, other: &Routes| {
            (0..SLOTS).any(|slot| is_mine(one, slot) && !is_mine(other, slot))
        };
        if has_more(&before, &after) || !has_more(&after, &before) {
            self.apply_role(exclusive);
        }
    }

    /// Reports to the state machine which slots of a promoted node have keys. Some may have arrived in a slot
    /// migration.
    pub(super) fn report_keys(&self) {
        if !self.node.role().has_logged_slots() && self.machine.lock().is_primary() {
            let (found, staged) = slots_with_keys(&self.node);
            self.machine.lock().handle_promoted(clock::monotonic(), &found, &staged);
        }
    }

    /// Acquires exclusive access for [`Shared::apply_role`], unless a long script runs. New routes alone also wait for slow
    /// commands, because [`Shared::apply_routes`] covers them meanwhile.
    pub(super) fn exclusive_for_role(&self) -> Option<Exclusive<'_>> {
        let node = &self.node;
        let machine = self.machine.lock();
        let role = if machine.is_primary() {
            LocalRole::Primary
        } else {
            LocalRole::Replica(machine.followed())
        };
        let holds_writes = machine.holds_writes();
        drop(machine);
        let is_unchanged = node.check_actor(Actor::Cluster).is_ok()
            && node.role().local() == role
            && node.role().pause().is_failing_over() == holds_writes;
        if is_unchanged {
            node.exclusive_when_quick()
        } else {
            node.data().keyspace().global_lock.try_exclusive()
        }
    }

    /// Applies the desired role and routes as far as a long-running script allows. The bus thread applies the rest.
    pub(super) fn try_apply_role(&self) {
        if let Some(exclusive) = self.exclusive_for_role() {
            self.apply_role(&exclusive);
        } else {
            self.apply_routes();
        }
        self.wake.wake();
    }

    /// Applies the role and routes that the state machine currently requires.
    pub(super) fn apply_role(&self, exclusive: &Exclusive<'_>) {
        let node = &self.node;
        if node.role().is_replica() {
            self.report_keys();
        }
        let DesiredRole { is_primary, primary, holds_writes, routes } =
            self.machine.lock().desired_role();
        if node.check_actor(Actor::Cluster).is_err() {
            // The bus only reports the role.
            node.log_slot_change(&routes);
            return node.change_routes(exclusive, routes);
        }
        if holds_writes && !node.role().pause().is_failing_over() {
            node.pause_for_failover(exclusive, true);
        }
        // The order matters: a replica owns no slots, and only a primary may own any.
        if is_primary {
            self.change_role(exclusive, LocalRole::Primary);
            node.log_slot_change(&routes);
            node.change_routes(exclusive, routes);
        } else {
            node.change_routes(exclusive, routes);
            self.change_role(exclusive, LocalRole::Replica(primary));
        }
        if !holds_writes && node.role().pause().is_failing_over() {
            node.pause_for_failover(exclusive, false);
        }
    }

    fn change_role(&self, exclusive: &Exclusive<'_>, role: LocalRole) {
        if self.node.role().local() == role {
            return;
        }
        let history = self.node.role().replication().state().history().replid;
        *self.history_before.lock() = history;
        if let Err(error) = self.node.change_role(exclusive, role, Actor::Cluster) {
            tracing::error!("Cannot take the role that the cluster has assigned: {error}");
        }
    }

    /// Like [`Shared::apply_role`], but applies only the routes. Used while a long-running script holds the keyspace
    /// lock.
    pub(super) fn apply_routes(&self) {
        if self.node.check_actor(Actor::Cluster).is_err() {
            // The holder of the lock may be logging a change of slots, and older routes must not overwrite its own.
            return;
        }
        let machine = self.machine.lock();
        let routes = machine.desired_role().routes;
        self.node.log_slot_change(&routes);
        self.node.set_routes(routes, machine);
    }
}
