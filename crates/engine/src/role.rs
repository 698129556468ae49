//! The node's role. Three questions have answers of their own:
//!
//! - Does it follow a primary ([`Replication::is_replica`])? Then clients are told so, and may not write.
//! - Do commands emit effects ([`Node::originates`])? Not at a replica, nor where data are built aside
//!   ([`Node::aside`]): whoever sent the commands has told of their effects.
//! - Does it take out by itself what has expired or must make room ([`Node::expires`])? Not while the log must stand
//!   still either.
//!
//! [`Replication::is_replica`]: crate::replication::Replication::is_replica

use crate::client::{Class, ClientInfo};
use crate::gates;
use crate::mailbox::Answer;
use crate::maintenance::Notice;
use crate::node::Node;
use crate::vigil::ASLEEP_MIN;
use base::random::Random;
use base::{HostPort, Millis, Offset, RunId};
use keyspace::Exclusive;
use oplog::Mode;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The circumstances of a role change. The default is a change that the node or its cluster has decided on.
#[derive(Clone, Copy, Debug, Default)]
pub struct RoleChange {
    /// An operator has requested the change, so the data may be replaced by an older primary's.
    pub is_meant: bool,
    /// Blocked clients receive `UNBLOCKED` before their connections are closed. Celery and RQ workers exit on that
    /// error but reconnect after a plain close, so no switchover sets this.
    pub reports_demotion: bool,
}

impl Node {
    /// Whether commands emit effects. One load.
    #[inline]
    pub fn originates(&self) -> bool {
        self.shut_gates() & gates::MUTE == 0
    }

    /// Whether keys are taken out that have expired or must make room: not while writes are paused or refused, data is
    /// loaded, or it is unsure who the primary is, since then the log must stand still. One load.
    #[inline]
    pub fn expires(&self) -> bool {
        const STILL: u32 = gates::MUTE
            | gates::PAUSED
            | gates::PAUSED_WRITES
            | gates::LOADING
            | gates::FAILED
            | gates::UNSURE;
        self.shut_gates() & STILL == 0
    }

    /// Changes the role, with the whole keyspace alone: follow `primary`, or become one.
    pub fn change_role(&self, alone: &Exclusive<'_>, primary: Option<HostPort>) {
        self.take_order(alone, primary, RoleChange::default());
    }

    /// Makes the epoch of this replica's promotion durable. A caller that can decline the promotion calls this first.
    ///
    /// # Errors
    /// A message that names the file and the cause.
    pub fn prepare_promotion(&self, _alone: &Exclusive<'_>) -> Result<(), String> {
        let present = self.identity();
        let promoted = psync::Identity { epoch: present.epoch + 1, ..present };
        self.services().map_or(Ok(()), |services| services.save_identity(promoted))
    }

    /// As [`Node::change_role`], for REPLICAOF.
    pub fn take_order(&self, alone: &Exclusive<'_>, primary: Option<HostPort>, change: RoleChange) {
        let was_replica = self.replication.is_replica();
        if primary.is_some() != was_replica {
            self.barrier.set_ceiling(primary.is_some().then(|| self.log.end()));
            // Before the role, which event loops read without the keyspace lock.
            self.replication.state().reports_demotion = change.reports_demotion;
        }
        if primary.is_none() && was_replica {
            if let Err(error) = self.prepare_promotion(alone) {
                // The group has no other primary, and the replication thread retries the save.
                tracing::error!("{error}. Promoting this node anyway");
            }
            let fresh = RunId::generate(&mut Random::from_system());
            let mut state = self.replication.state();
            state.history.shift(self.log.end(), fresh);
            state.epoch += 1;
            drop(state);
            self.log.force_select();
        }
        self.log.set_mode(if primary.is_some() { Mode::Proxy } else { Mode::Originate });
        self.settings.replicaof.set(primary.clone().map(Arc::new));
        self.replication.set_primary(primary.clone());
        self.pause.settle_until(Millis(0));
        self.replication.state().is_meant = change.is_meant;
        self.refresh();
        if self.replication.is_replica() && !was_replica {
            self.end_waits();
        }
        // FAILOVER tells them itself, once there is a new primary.
        let is_over = !was_replica && !self.pause.is_failing_over();
        if let Some(primary) = primary.as_ref().filter(|_| is_over) {
            self.tell_clients(Notice::Moving(primary));
        }
        if let Some(services) = self.services() {
            services.follow(primary);
        }
        self.wake_loops();
    }

    /// Whether a write that has to wait may end up running on another node: a switchover is in progress or complete.
    pub(crate) fn is_changing_role(&self) -> bool {
        self.pause.is_failing_over() || self.replication.is_replica()
    }

    /// Tells clients that have asked for it what becomes of this node's role. Those of a cluster know several primaries,
    /// and are sent from one to the other.
    pub(crate) fn tell_clients(&self, notice: Notice<'_>) {
        if !self.slots.is_on() {
            self.maintenance.tell(&self.clients, &self.loops, &self.settings, notice);
        }
    }

    /// Whether a client that is to be closed may be served once more: it could not know the new primary before.
    pub fn relieves(&self, client: &ClientInfo) -> bool {
        // Sentinel may learn of the promotion before this node does.
        let is_demoted = self.pause.is_settling(base::clock::monotonic())
            || self.pause.is_failing_over() && self.replication.is_replica();
        // A parked EXEC is flagged as blocked, but still gets a reply (`pipeline/switchover.rs`).
        let is_blocked =
            client.blocked.load(Ordering::Relaxed) && client.watching.load(Ordering::Relaxed) == 0;
        is_demoted && client.class() == Class::Normal && !is_blocked
    }

    /// Keeps `vigil` with the sentinel that has it.
    pub fn keep_vigil(self: &Arc<Node>) {
        let node = Arc::downgrade(self);
        self.vigil.set_nudge(Box::new(move || {
            if let Some(node) = node.upgrade() {
                node.refresh();
                node.wake_loops();
            }
        }));
    }

    /// A loop turns at `now`, and did so last at `before`: it may have slept. Before it runs any command.
    #[inline]
    pub fn loop_turns(&self, before: Millis, now: Millis) {
        if now.since(before) > ASLEEP_MIN {
            self.loop_woke(now);
        }
    }

    #[cold]
    fn loop_woke(&self, now: Millis) {
        if !self.replication.is_replica() && self.vigil.begin(now) {
            let until = if self.settings.cluster_enabled.get() {
                "it has heard most primaries of the cluster"
            } else {
                "its sentinel has heard the others"
            };
            tracing::warn!("The process has slept: clients wait until {until}");
            self.refresh();
        }
    }

    /// Answers everybody who waits for a key that this is a replica now.
    fn end_waits(&self) {
        for waiting in self.waiters.all() {
            if waiting.claim() {
                self.waiters.remove(&waiting);
                self.answer(waiting, Answer::RoleChanged, Offset(0));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pause::Extent;
    use conf::Settings;

    #[test]
    fn each_question_has_an_answer_of_its_own() {
        let node = Node::new(Arc::new(Settings::default()), None, &[], &[], 1, None);
        let answers =
            |node: &Node| (node.replication.is_replica(), node.originates(), node.expires());
        assert_eq!(answers(&node), (false, true, true), "a primary");
        assert_eq!(answers(&node.aside()), (false, false, false), "data that are built aside");
        node.pause.begin(Millis(u64::MAX), Extent::Writes);
        node.refresh();
        assert_eq!(answers(&node), (false, true, false), "a primary whose log stands still");
        let primary = HostPort::new("127.0.0.1", 1);
        node.change_role(&node.keyspace.gate.exclusive(), Some(primary));
        assert_eq!(answers(&node), (true, false, false), "a replica");
    }
}
