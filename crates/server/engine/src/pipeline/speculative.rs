//! Speculative execution: a call whose commands can be rolled back.
//!
//! It is used when only execution reveals which keys the commands access and how long they take. The `keyspace` crate
//! implements the undo log and documents its cost.

use super::call::Call;
use super::caller::AbortReason;
use crate::keys::KeyLocation;
use keyspace::{Entry, Shard};
use structures::ValueRef;
use values::Object;

/// The maximum size of an entry that is copied to the undo log, in bytes.
const COPIED_BYTES_MAX: usize = 16 << 10;

/// A call that can be rolled back. Dropping it commits the changes.
pub(super) struct Speculation<'c, 'a, 'n> {
    pub(super) call: &'c mut Call<'a, 'n>,
    db: u32,
    reply_start: usize,
}

impl<'a, 'n> Call<'a, 'n> {
    /// Starts speculative execution. Must precede the first command of the call.
    pub(super) fn speculate(&mut self) -> Speculation<'_, 'a, 'n> {
        self.locks.held().for_each(Shard::start_undo_log);
        // This keeps the effects out of the log until the call finishes.
        self.worker.effects.begin_transaction();
        Speculation { db: self.session.db, reply_start: self.reply.len(), call: self }
    }
}

impl Call<'_, '_> {
    /// Adds `key`, located at `location`, to the current speculative execution.
    ///
    /// # Errors
    /// Returns an error if another thread holds the shard, or if the command `changes` a value that is expensive to
    /// copy.
    pub(super) fn add_speculative_key(
        &mut self,
        key: &[u8],
        location: KeyLocation,
        changes: bool,
    ) -> Result<(), AbortReason> {
        let db = self.session.db;
        if self.locks.shard(location.shard()).is_none() {
            if !self.locks.extend(&[location.shard()]) {
                return Err(AbortReason::Blocked);
            }
            self.locks.shard(location.shard()).into_iter().for_each(Shard::start_undo_log);
        }
        if !changes {
            return Ok(());
        }
        let shard = self.locks.shard(location.shard());
        let entry = shard.and_then(|shard| shard.find(db, location.hash, key));
        if entry.is_some_and(is_large) { Err(AbortReason::Irreversible) } else { Ok(()) }
    }
}

fn is_large(entry: &Entry) -> bool {
    match entry.value() {
        // The undo log shares the value, and the first edit clones it.
        ValueRef::Boxed(Object::Extension(value)) => value.heap_bytes() > COPIED_BYTES_MAX,
        ValueRef::Boxed(_) => true,
        _ => entry.allocated_bytes() > COPIED_BYTES_MAX,
    }
}

impl Speculation<'_, '_, '_> {
    /// Rolls back all changes, including replies and the selected database. Statistics still count the commands.
    pub(super) fn roll_back(self) {
        let Call { worker, session, locks, reply, .. } = &mut *self.call;
        let lazyfree = &worker.node.memory().lazyfree;
        locks.held().for_each(|shard| shard.roll_back(|entry| lazyfree.entry(entry, true)));
        worker.effects.roll_back(worker.node);
        session.db = self.db;
        reply.truncate(self.reply_start);
    }
}

impl Drop for Speculation<'_, '_, '_> {
    fn drop(&mut self) {
        self.call.locks.held().for_each(Shard::commit);
    }
}
