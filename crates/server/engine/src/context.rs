//! The context passed to command handlers.

pub mod long_read;
mod reserve;
mod strings;

use crate::args::Request;
use crate::budget::Budget;
use crate::command::CommandEntry;
use crate::connections::blocking::{Wait, Waiter};
use crate::connections::client::ClientFlag;
use crate::connections::session::{Blocked, Session};
use crate::connections::tracking;
use crate::effects::{Effects, Event};
use crate::error::CommandError;
use crate::forwarding::Forward;
use crate::keys::Keys;
use crate::large_values::LargeValues;
use crate::node::Node;
pub use crate::outcome::Outcome;
use base::Millis;
use keyspace::Exclusive;
use resp::reply::Writer;
use std::sync::Arc;

/// The context of one running command.
///
/// A handler parses its arguments, operates on `keys`, declares `effects` and writes one reply, in this order. It never
/// takes locks, replicates, publishes or wakes clients.
pub struct Context<'a> {
    /// The node.
    pub node: &'a Node,
    /// The connection.
    pub session: &'a mut Session,
    /// The command's declared keys, in the session's database.
    pub keys: Keys<'a>,
    /// The exclusive keyspace lock, if the command or its transaction holds it.
    pub exclusive: Option<&'a Exclusive<'a>>,
    /// The effects that the command has declared.
    pub effects: &'a mut Effects,
    pub(crate) large_values: &'a mut LargeValues,
    /// See [`crate::pipeline::Worker::forward`].
    pub(crate) forward: &'a mut Option<Box<Forward>>,
    /// The memory and work that the command may use.
    pub budget: &'a Budget<'a>,
    /// The reply writer, which is limited by the budget.
    pub reply: Writer<'a>,
    /// The Unix time at which the command started.
    pub now: Millis,
    /// The running command.
    pub command: &'static CommandEntry,
    /// The action that the event loop takes on the connection afterwards.
    pub outcome: &'a mut Outcome,
}

impl Context<'_> {
    /// Returns whether the command may block. It may not in a transaction, in the replication stream or on a poll link.
    pub fn may_block(&self) -> bool {
        !self.session.executing
            && !self.session.info.primary
            && !self.session.info.has(ClientFlag::Polls)
    }

    /// Unlocks the key of a single-key command, which continues on a counted reference to its value. Returns whether it
    /// did. The handler must not have changed anything, and must not access keys until [`Context::relock_key`].
    ///
    /// The lock is retained in transactions, scripts and replayed streams, whose later commands need it; for tracking
    /// clients, whose reads are recorded under it; and for writes that could not take it again.
    pub fn unlock_key(&mut self) -> bool {
        let needs_lock =
            self.needs_lock() || self.command.may_change && self.node.data().reservations().any();
        if !needs_lock {
            self.keys.release_one();
        }
        !needs_lock
    }

    /// Returns whether the kind of call requires its shards to stay locked, whatever the command is.
    fn needs_lock(&self) -> bool {
        !self.may_block()
            || self.session.is_replaying
            || self.session.info.tracks(tracking::flag::ON)
    }

    /// Locks `key` again after [`Context::unlock_key`]. Its value may have changed. If this returns false, the request
    /// is parked and runs again from the start, so the handler must return without a reply.
    pub fn relock_key(&mut self, key: &[u8]) -> bool {
        // The key may have been reserved while it was unlocked. The retry makes the exact check.
        let is_locked = self.keys.try_relock(key) && !self.node.data().reservations().any();
        if !is_locked {
            *self.outcome = Outcome::Parked;
        }
        is_locked
    }

    /// Locks `shards`, which must be in ascending order, for a read-only command with `Flag::EntersShards`. They replace
    /// the locks of an earlier call. Returns false if a script has reserved one of them: the request is then parked and
    /// runs again from the start, so the handler must return without a reply.
    ///
    /// # Errors
    /// Returns BUSY if that script has run for too long.
    pub fn lock_shards(&mut self, shards: &[u16]) -> Result<bool, CommandError> {
        self.keys.replace_locks(shards);
        let reservations = self.node.data().reservations();
        let is_reserved = || shards.iter().any(|&shard| reservations.holds(shard));
        // A transaction has exclusive access, and a script has reserved all shards itself.
        if !self.may_block() || !reservations.holds_back(is_reserved) {
            return Ok(true);
        }
        self.unlock_shards();
        if let Some(busy) = self.node.scripts().long_scripts().refusal() {
            return Err(busy);
        }
        self.postpone();
        Ok(false)
    }

    /// Parks the request until the event loops are woken. It then runs again from the start, so the handler must return
    /// without a reply.
    pub fn postpone(&mut self) {
        self.session.postponed = true;
        self.session.info.set_blocked(true);
        *self.outcome = Outcome::Parked;
    }

    /// Releases the locks of [`Context::lock_shards`].
    pub fn unlock_shards(&mut self) {
        self.keys.replace_locks(&[]);
    }

    /// Declares `changes` changes of `key` with the notification `event`, followed by a deletion event if `has_gone`.
    pub fn changed(&mut self, key: &[u8], event: Event, changes: usize, has_gone: bool) {
        self.effects.changed_by(self.keys.db, key, event, changes);
        if has_gone {
            self.effects.notify(self.keys.db, key, Event::Delete);
        }
    }

    /// Deletes `key`, for example because the result to store there is empty. Returns whether it existed.
    pub fn delete(&mut self, key: &[u8]) -> bool {
        let Some(entry) = self.keys.discard(key) else { return false };
        self.node
            .memory()
            .lazyfree()
            .entry(entry, self.node.settings().lazyfree_lazy_server_del.get());
        self.effects.changed(self.keys.db, key, Event::Delete);
        true
    }

    /// Blocks the connection on keys that the command has locked. The handler must not write a reply.
    pub fn block(&mut self, request: Request<'_>, wait: Wait<'_>) {
        *self.outcome = Outcome::Blocked;
        // A served request that blocks again is still registered, and retains its position in the queues.
        if self.session.served {
            self.session.again_in = wait.again_in;
            return;
        }
        let waiting = self.session.wait(self.command.index, request, wait);
        self.node.connections().waiters().add(&waiting);
        self.session.blocked = Some(Blocked::Keys(waiting));
    }

    /// Defers the reply to the thread that claims the returned waiter and calls `Loops::answer`. The handler must not
    /// write a reply.
    pub fn answer_later(&mut self, request: Request<'_>) -> Arc<Waiter> {
        *self.outcome = Outcome::Blocked;
        let waiting = self.session.wait_for_answer(self.command.index, request);
        self.session.blocked = Some(Blocked::Keys(Arc::clone(&waiting)));
        waiting
    }
}
