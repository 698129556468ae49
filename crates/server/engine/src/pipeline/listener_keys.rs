//! Access to keys for the thread of a change listener. Its changes reach replicas and the append-only
//! file, wake blocked clients and publish events, like those of a command.

use super::prepare;
use super::refusal::admissible;
use super::worker::Worker;
use crate::args::OwnedRequest;
use crate::changes::LockedData;
use crate::connections::session::Session;
use crate::effects::Message;
use crate::gates::{FAILED, FENCED, LOADING, PAUSED, PAUSED_WRITES};
use crate::keys::KeyLocation;
use crate::node::PanicGuard;
use keyspace::{DbId, LockSet};
use smallvec::SmallVec;
use spec::Flag;

/// The keys that a change listener has locked.
#[derive(Debug)]
pub struct ListenerKeys<'a, 'n> {
    worker: &'a mut Worker<'n>,
    session: &'a mut Session,
    locks: &'a mut LockSet<'n>,
}

impl ListenerKeys<'_, '_> {
    /// Returns the node.
    pub fn node(&self) -> &crate::Node {
        self.worker.node
    }

    /// Calls `action` with the locked shards.
    pub fn with_data<T>(&mut self, action: impl FnOnce(&mut dyn LockedData) -> T) -> T {
        self.worker.effects.with_locked(self.worker.node, self.locks, action)
    }

    /// Prepares for writes to `keys`.
    pub fn prefetch(&mut self, keys: &[(DbId, KeyLocation)]) {
        self.worker.node.prefetch_recorded(self.locks, keys);
    }

    /// Runs a write command of another primary that edits `key`, as a replica would. Returns whether it succeeded.
    pub fn run(&mut self, db: DbId, key: &[u8], request: &OwnedRequest) -> bool {
        let request = request.request();
        let mut reply = Vec::new();
        let prepared = prepare(self.worker.node.table(), request);
        let Ok(command) = admissible(&prepared, request) else { return false };
        if command.edited_key(request) != Some(key) {
            return false;
        }
        (self.session.db, self.session.is_replaying) = (db, true);
        self.worker.call(self.session, self.locks, None, &mut reply).run(command, request, None);
        !reply.starts_with(b"-")
    }

    /// Publishes a message of another primary.
    pub fn publish(&mut self, message: Message<'_>) {
        let Worker { node, effects, .. } = &mut *self.worker;
        effects.publish_locally(node, message);
        // In a cluster, replicas receive the message over the cluster bus.
        if !node.settings().cluster_enabled.get() {
            let verb: &[u8] = if message.is_sharded { b"SPUBLISH" } else { b"PUBLISH" };
            effects.push(DbId::ZERO, &[verb, message.channel, message.payload]);
        }
    }
}

impl<'n> Worker<'n> {
    /// Calls `action` with the keys of `shards` as one transaction, outside a request batch. It may run `commands`. The
    /// node's role and slots do not change meanwhile. Returns `None` if a shard is not available, or if `writes` is set and
    /// this is not a primary that accepts writes.
    pub fn with_listener_keys<T>(
        &mut self,
        session: &mut Session,
        shards: &mut SmallVec<[u16; 8]>,
        commands: &[(DbId, OwnedRequest)],
        writes: bool,
        action: impl FnOnce(&mut ListenerKeys<'_, 'n>) -> Option<T>,
    ) -> Option<T> {
        let node = self.node;
        self.enter();
        let is_open = if writes {
            self.may_log() && !node.has_full_buffers()
        } else {
            node.active_gates() & (LOADING | FAILED) == 0
        };
        let result = is_open.then(|| self.lock_for_listener(shards, commands)).flatten().and_then(
            |mut locks| {
                let _guard = PanicGuard::new(node, "applying the changes of another primary", true);
                self.effects.begin(node);
                self.effects.begin_transaction();
                let result = action(&mut ListenerKeys { worker: self, session, locks: &mut locks });
                self.effects.perform(node);
                result
            },
        );
        // Clients must not see the data yet. `serve_all_waiters` serves them once the node has caught up.
        if node.is_catching_up() {
            self.effects.nothing_ready();
        }
        self.serve_removal_waiters();
        self.leave();
        result
    }

    /// Serves the blocked clients that were left waiting while the node was catching up.
    pub fn serve_all_waiters(&mut self) {
        self.enter();
        self.effects.begin(self.node);
        self.effects.everything_ready();
        self.serve_removal_waiters();
        self.leave();
    }

    /// Calls `action` outside a request batch if this is a primary that may extend its log. If `is_exclusive` is set, no
    /// command runs meanwhile.
    pub fn while_primary<T>(
        &mut self,
        is_exclusive: bool,
        action: impl FnOnce() -> Option<T>,
    ) -> Option<T> {
        self.enter();
        let result = if is_exclusive {
            self.try_with_exclusive(false, |worker, _| worker.may_log().then(action)).flatten()
        } else {
            self.may_log().then(action)
        };
        self.leave();
        result.flatten()
    }

    pub(crate) fn may_log(&self) -> bool {
        self.node.records_changes()
            && self.node.active_gates() & (LOADING | FAILED | PAUSED | PAUSED_WRITES | FENCED) == 0
    }

    fn lock_for_listener(
        &self,
        shards: &mut SmallVec<[u16; 8]>,
        commands: &[(DbId, OwnedRequest)],
    ) -> Option<LockSet<'n>> {
        let data = self.node.data();
        let mut locks = LockSet::none(self.node.data().keyspace());
        if let [shard] = shards[..] {
            locks = LockSet::wait_for_one(data.keyspace(), shard);
        } else {
            shards.sort_unstable();
            shards.dedup();
            shards.iter().for_each(|shard| data.keyspace().prefetch_shard(*shard));
            locks.replace(shards);
        }
        for (db, request) in commands {
            let command = self.node.table().resolve(request.request());
            let linked = command
                .filter(|one| one.flags.has(Flag::FollowsLinks))
                .map(|one| (one, request.request()));
            self.node.lock_links(&mut locks, Some(*db), linked).ok()?;
        }
        // Only under the locks is this check exact.
        (!shards.iter().any(|shard| data.reservations().holds(*shard))).then_some(locks)
    }
}
