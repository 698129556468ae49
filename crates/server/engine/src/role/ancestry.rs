//! The node's replication history, epoch and group, and every operation that changes them. They decide which node may
//! erase the data of another.
//!
//! Invariants:
//! - Files set the history and the group only at startup. Afterwards only a primary's stream or snapshot does, and only
//!   on a replica.
//! - Within a group, the epoch never decreases.
//! - A history does not end before the offset at which it started.
//! - The log and the history are replaced under one lock, so its holder never combines an ID with a foreign offset.

use super::Role;
use base::random::Random;
use base::{Offset, RunId, invariant};
use keyspace::Exclusive;
use psync::{Ancestors, History, OFFSET_MAX, PeerIdentity};

/// The origin of the node's data.
#[derive(Debug)]
pub(super) struct Ancestry {
    history: History,
    /// The earlier histories that this process has seen, or has inherited in a full sync.
    ancestors: Ancestors,
    epoch: u64,
    /// `None` until replication has started.
    group: Option<RunId>,
}

impl Ancestry {
    pub(super) fn new(replid: RunId) -> Ancestry {
        Ancestry {
            history: History::new(replid),
            ancestors: Ancestors::default(),
            epoch: 0,
            group: None,
        }
    }

    pub(super) fn history(&self) -> History {
        self.history
    }

    pub(super) fn epoch(&self) -> u64 {
        self.epoch
    }

    pub(super) fn group(&self) -> RunId {
        self.group.unwrap_or(RunId::zero())
    }

    fn set_epoch(&mut self, group: RunId, epoch: u64) {
        invariant!(
            self.group != Some(group) || epoch >= self.epoch,
            "the epoch decreases from {} to {epoch}",
            self.epoch
        );
        self.group = Some(group);
        self.epoch = epoch;
    }

    /// Makes the node with the ID `node` a member of the group of `primary`, whose data it has.
    fn join(&mut self, node: RunId, primary: Option<PeerIdentity>) {
        let own = psync::Identity { group: self.group(), node, epoch: self.epoch };
        let joined = own.joined(primary);
        self.set_epoch(joined.group, joined.epoch);
    }

    /// Returns the history, so that the caller can end it at `end`.
    fn ending_at(&mut self, end: Offset) -> &mut History {
        // A file can specify an offset so high that the log wraps around.
        let start = self.history.second_offset.filter(|&start| start < OFFSET_MAX);
        invariant!(start <= Some(end), "a history that started at {start:?} ends at {end}");
        self.ancestors.record(self.history.replid, end);
        &mut self.history
    }

    /// Switches to a history that does not continue the current one.
    fn reset(&mut self, history: History) {
        self.history = history;
        self.ancestors = Ancestors::default();
    }
}

impl Role {
    /// Returns the known histories of the data, including the current one up to the end of the log.
    pub fn ancestors(&self) -> Ancestors {
        let ancestry = &self.replication.state().ancestry;
        let mut ancestors = ancestry.ancestors.clone();
        ancestors.record(ancestry.history.replid, self.log.end());
        ancestors
    }

    /// Takes over the ancestors of the snapshot that has just replaced the history.
    pub fn inherit_ancestors(&self, _exclusive: &Exclusive<'_>, ancestors: Ancestors) {
        self.replication.state().ancestry.ancestors = ancestors;
    }

    /// Continues the log from the position of the file that was loaded at startup.
    pub fn load_history(&self, _exclusive: &Exclusive<'_>, replid: RunId, offset: Offset) {
        let mut state = self.replication.state();
        invariant!(state.ancestry.group.is_none(), "a file replaces the history after startup");
        state.ancestry.reset(History::new(replid));
        state.link.ever_synced = true;
        self.log.reset(offset);
    }

    /// Takes the group and the epoch from the identity file, when replication starts.
    pub fn load_identity(&self, group: RunId, epoch: u64) {
        let ancestry = &mut self.replication.state().ancestry;
        invariant!(ancestry.group.is_none(), "a file replaces the group after startup");
        ancestry.set_epoch(group, ancestry.epoch.max(epoch));
    }

    /// Starts a new history at the end of the log, because the loaded file may be missing later writes of the old one.
    pub fn restart_history(&self) {
        let ancestry = &mut self.replication.state().ancestry;
        let end = self.log.end();
        ancestry.ending_at(end).reload(end, new_replid());
    }

    /// Continues the history under the ID `replid` after a partial resync, and joins the group of `primary`. The groups differ if
    /// both nodes have replicated from Redis, or this one has started from a copy of the data files.
    pub fn continue_history(
        &self,
        _exclusive: &Exclusive<'_>,
        replid: RunId,
        primary: Option<PeerIdentity>,
    ) {
        invariant!(self.is_replica(), "a primary continues the history {replid} of another node");
        let mut state = self.replication.state();
        let end = self.log.end();
        state.ancestry.join(self.node_id, primary);
        state.ancestry.ending_at(end).continue_as(end, replid);
        state.link.ever_synced = true;
    }

    /// Replaces the log and the history by those of a snapshot at `offset` of `replid`, and joins the group of `primary`.
    /// Calls `on_reset` before any other thread can read the new history.
    pub fn replace_history(
        &self,
        _exclusive: &Exclusive<'_>,
        replid: RunId,
        offset: Offset,
        primary: Option<PeerIdentity>,
        on_reset: impl FnOnce(),
    ) {
        invariant!(self.is_replica(), "a snapshot of {replid} replaces the history of a primary");
        let mut state = self.replication.state();
        state.ancestry.join(self.node_id, primary);
        state.ancestry.reset(History::new(replid));
        state.link.ever_synced = true;
        self.log.reset(offset);
        on_reset();
    }

    /// Records that the group has reached `epoch`. A lower epoch has no effect, because a promotion may have intervened.
    pub fn observe_epoch(&self, epoch: u64) {
        let ancestry = &mut self.replication.state().ancestry;
        ancestry.epoch = ancestry.epoch.max(epoch);
    }

    /// Starts a history that no replica can resume, because the data may differ from the log.
    pub(crate) fn abandon_history(&self, _exclusive: &Exclusive<'_>) {
        // A history without a predecessor would look like that of a node that lost its data.
        let mut history = History::new(new_replid());
        history.shift(self.log.end(), new_replid());
        self.replication.state().ancestry.reset(history);
    }

    /// Returns to the ID under which the log was last written, and forgets the other one.
    pub(super) fn revert_to_written_history(&self) {
        let ancestry = &mut self.replication.state().ancestry;
        ancestry.history = History::new(ancestry.history.resumable(self.log.end()));
    }

    /// Starts the history and the epoch of a replica that is being promoted.
    pub(super) fn start_epoch(&self) {
        invariant!(self.is_replica(), "a primary is promoted");
        let ancestry = &mut self.replication.state().ancestry;
        let end = self.log.end();
        ancestry.ending_at(end).shift(end, new_replid());
        ancestry.epoch = ancestry.epoch.saturating_add(1);
    }
}

fn new_replid() -> RunId {
    RunId::generate(&mut Random::from_system())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::Node;
    use std::panic::{AssertUnwindSafe, catch_unwind};
    use std::sync::Arc;

    /// Checks that `operation` violates an invariant on a primary that has started at offset 100 of epoch 5.
    fn check(expected: &str, operation: impl FnOnce(&Role, &Exclusive<'_>)) {
        let node = Node::new(Arc::default(), &[], 1);
        let role = node.role();
        let exclusive = node.data().keyspace().global_lock.exclusive();
        role.load_history(&exclusive, new_replid(), Offset(100));
        role.load_identity(RunId::zero(), 5);
        role.restart_history();
        let payload = catch_unwind(AssertUnwindSafe(|| operation(role, &exclusive))).unwrap_err();
        let message = base::invariant::violation(&*payload).unwrap();
        assert!(message.contains(expected), "{message}");
    }

    #[test]
    fn illegal_operations_violate_an_invariant() {
        let id = new_replid();
        check("history after startup", |role, lock| role.load_history(lock, id, Offset(0)));
        check("group after startup", |role, _| role.load_identity(id, 9));
        check("a primary continues", |role, lock| role.continue_history(lock, id, None));
        check("of a primary", |role, lock| role.replace_history(lock, id, Offset(0), None, || {}));
        check("a primary is promoted", |role, _| role.start_epoch());
        check("from 5 to 4", |role, _| {
            role.replication.state().ancestry.set_epoch(RunId::zero(), 4);
        });
        check("ends at 99", |role, _| {
            role.log.reset(Offset(99));
            role.restart_history();
        });
    }
}
