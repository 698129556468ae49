//! The one function that changes the role. It checks that the change is legal, applies it to the log, the history and the
//! replication link, and derives the admission checks.
//!
//! The duty changes only with exclusive access, so a command that was admitted on a primary never runs on a replica.

use super::state::{Actor, Event, LocalRole, RoleError, State};
use crate::connections::mailbox::Answer;
use crate::connections::maintenance::Notice;
use crate::node::Node;
use crate::services::SaveIdentityError;
use crate::users::readiness::Stage;
use base::{Millis, Offset};
use keyspace::Exclusive;
use oplog::Mode;
use psync::replica::Requester;
use std::sync::Arc;

impl Node {
    /// Gives the node `role` on behalf of `actor`, and restarts its replication link.
    ///
    /// # Errors
    /// Returns the reason why the role is unchanged.
    pub fn change_role(
        &self,
        exclusive: &Exclusive<'_>,
        role: impl Into<LocalRole>,
        actor: Actor,
    ) -> Result<(), RoleError> {
        let role = role.into();
        self.check_role_change(role.clone(), actor)?;
        self.transition(Some(exclusive), &Event::Assign(role, actor))
    }

    /// Checks that `actor` controls the role.
    ///
    /// # Errors
    /// Returns the error that [`Node::change_role`] would return for any role.
    pub fn check_actor(&self, actor: Actor) -> Result<(), RoleError> {
        self.role().state().authorize(actor, self.data().slots().is_on())
    }

    /// Checks a role change without making it.
    ///
    /// # Errors
    /// Returns the error that [`Node::change_role`] would return.
    pub fn check_role_change(&self, role: LocalRole, actor: Actor) -> Result<(), RoleError> {
        // The cluster checks this before it claims slots, and CLUSTER RESET discards the data.
        if role == LocalRole::Primary && actor != Actor::Cluster && self.is_non_voter() {
            return Err(RoleError::Unelected);
        }
        self.role().state().next(&Event::Assign(role, actor), self.data().slots().is_on()).map(drop)
    }

    /// Makes the epoch of this replica's promotion durable. A caller that can decline the promotion calls this first.
    ///
    /// # Errors
    /// Returns an error if the identity file cannot be written.
    pub fn prepare_promotion(&self, _exclusive: &Exclusive<'_>) -> Result<(), SaveIdentityError> {
        if self.role().has_own_history() { self.save_next_epoch() } else { Ok(()) }
    }

    fn save_next_epoch(&self) -> Result<(), SaveIdentityError> {
        let present = self.role().identity();
        let promoted = psync::Identity { epoch: present.epoch.saturating_add(1), ..present };
        self.services().replication().map_or(Ok(()), |service| service.save_identity(promoted))
    }

    /// Creates a staging node with the same duty, for a script that works on copies of this node's keys.
    pub fn for_copies(&self) -> Node {
        let node = self.staging_node();
        if self.role().is_replica() {
            node.apply_event(None, &Event::Follow(self.role().upstream()));
        }
        node
    }

    /// Applies an event that the caller has made sure is legal.
    pub(super) fn apply_event(&self, exclusive: Option<&Exclusive<'_>>, event: &Event) {
        let result = self.transition(exclusive, event);
        base::invariant!(result.is_ok(), "{event:?} in the role {:?}", self.role().state());
    }

    fn transition(
        &self,
        exclusive: Option<&Exclusive<'_>>,
        event: &Event,
    ) -> Result<(), RoleError> {
        let role = self.role();
        let is_clustered = self.data().slots().is_on();
        let before = role.state();
        let after = before.next(event, is_clustered)?;
        // A staging node has no link, no history and no clients.
        let relinks = !self.is_staging()
            && (before.duty != after.duty || matches!(event, Event::Assign(..) | Event::Follow(_)));
        if relinks {
            base::invariant!(exclusive.is_some(), "{event:?} without exclusive access");
            // Before the update, so that no thread sees the new duty with the old log mode or history.
            self.leave_duty(&before, &after, event);
        }
        // An event that needs no exclusive access may have intervened. It affects neither the duty nor what is legal.
        role.update(|state| state.next(event, is_clustered))?;
        self.derive_gates();
        // After the admission checks, because the clients and drivers that this wakes act on them at once.
        if relinks {
            self.enter_duty(&before, &after);
        }
        Ok(())
    }

    /// Makes the changes that must precede the new duty, which threads also read without the keyspace lock.
    fn leave_duty(&self, before: &State, after: &State, event: &Event) {
        let role = self.role();
        let (requester, reports_demotion) = match event {
            Event::Assign(_, Actor::Administrator { reports_demotion }) => {
                (Requester::User, *reports_demotion)
            }
            Event::Assign(_, Actor::Startup) => (Requester::Startup, false),
            // The driver has compared the positions. Epochs do not order the primaries of different regions.
            Event::Source(_) => (Requester::User, false),
            _ => (Requester::Failover, false),
        };
        role.replication.reset_link(requester);
        if before.is_replica() != after.is_replica() {
            // An extension was granted for the previous term as the primary.
            role.fence.extend_lease(base::clock::monotonic(), Millis(0));
            // After a demotion, replies to earlier writes must still wait, but the new stream must not delay any.
            role.barrier.set_ceiling(after.is_replica().then(|| role.log.end()));
            role.replication.state().reports_demotion = reports_demotion;
        }
        if before.is_replica() && !after.is_replica() {
            self.branch_history();
        }
        role.log.set_mode(if after.is_replica() { Mode::Proxy } else { Mode::Originate });
        self.settings().replicaof.set(after.local_primary().map(Arc::new));
        // Forwarding belongs to the previous change of the role. A switchover starts it again after this transition.
        role.pause.forward_writes_until(Millis(0));
    }

    /// Starts the history and the epoch of a promoted replica.
    fn branch_history(&self) {
        // The epoch is saved before it is used, so that a restart cannot return to the previous one.
        if let Err(error) = self.save_next_epoch() {
            // The group has no other primary, and the replication thread retries the save.
            tracing::error!("{error}. Promoting this node anyway");
        }
        self.role().start_epoch();
        if !self.data().slots().is_on() {
            self.advance_users(Stage::Ready);
        }
    }

    /// Announces the new duty to clients and drivers.
    fn enter_duty(&self, before: &State, after: &State) {
        match (before.is_replica(), after.is_replica()) {
            (true, false) => self.start_recording(),
            (false, true) => {
                self.end_waits();
                // A switchover notifies clients itself, once there is a new primary.
                if let Some(primary) =
                    after.local_primary().filter(|_| !self.role().pause.is_failing_over())
                {
                    self.notify_clients(Notice::Moving(&primary));
                }
            }
            _ => {}
        }
        if let Some(process) = self.services().process() {
            process.role_changed(&after.local_role());
        }
        if let Some(replication) = self.services().replication() {
            replication.follow(after.upstream());
        }
        if let Some(standby) = self.services().standby() {
            standby.wake();
        }
        self.connections().loops().wake();
    }

    /// Unblocks all blocked clients because this node has become a replica.
    fn end_waits(&self) {
        for waiting in self.connections().waiters().all() {
            // If the claim fails, another thread is already replying to the client.
            if waiting.claim() {
                self.connections().waiters().remove(&waiting);
                self.connections().loops().answer(waiting, Answer::RoleChanged, Offset(0));
            }
        }
    }
}
