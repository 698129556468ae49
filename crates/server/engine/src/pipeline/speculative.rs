//! Speculative execution: a call whose commands can be rolled back.
//!
//! It is used when only execution reveals which keys the commands access and how long they take. The `keyspace` crate
//! implements the undo log and documents its cost.
//!
//! On the script thread, the request of an endpoint client can be rolled back too, in case a script needs another shard. Its
//! undo logs last while the shards are reserved.

use super::call::Call;
use super::caller::AbortReason;
use super::worker::Worker;
use crate::command::CommandEntry;
use crate::keys::KeyLocation;
use crate::memory::lazyfree::LazyFree;
use keyspace::{DbId, Entry, Shard, StoredEntry};
use spec::{Group, KeyFlag, KeySpec};
use structures::ValueRef;
use values::Object;
use values::journal::COPIED_BYTES_MAX;

/// A call that can be rolled back. Dropping it commits the changes.
pub(super) struct Speculation<'c, 'a, 'n> {
    pub(super) call: &'c mut Call<'a, 'n>,
    db: DbId,
    reply_start: usize,
}

impl<'a, 'n> Call<'a, 'n> {
    /// Starts speculative execution. Must precede the first command of the call.
    pub(super) fn speculate(&mut self) -> Speculation<'_, 'a, 'n> {
        // This keeps the effects out of the log until the call finishes.
        self.worker.effects.begin_speculation();
        Speculation { db: self.session.db, reply_start: self.reply.len(), call: self }
    }
}

impl Call<'_, '_> {
    /// Adds `key`, located at `location`, to the current speculative execution. Only shards that a command
    /// accesses get an undo log. A read needs one too, because it deletes what has expired.
    ///
    /// # Errors
    /// Returns an error if another thread holds the shard, or if undoing `command` would require a copy of a
    /// large value.
    pub(super) fn add_speculative_key(
        &mut self,
        key: &[u8],
        location: KeyLocation,
        command: &CommandEntry,
    ) -> Result<(), AbortReason> {
        let db = self.session.db;
        if self.locks.shard(location.shard()).is_none() {
            // A failure shows in the lookup below. Waiting could deadlock, because the shard may be out of order.
            self.locks.extend(&[location.shard()]);
        }
        let shard = self.locks.shard(location.shard()).ok_or(AbortReason::Blocked)?;
        shard.start_undo_log();
        if !command.may_change {
            return Ok(());
        }
        let entry = shard.find(db, location.hash, key).and_then(StoredEntry::resident);
        match entry.map(Entry::value) {
            Some(ValueRef::Boxed(object))
                if is_copied(command, object) && object.heap_bytes() > COPIED_BYTES_MAX =>
            {
                Err(AbortReason::Blocked)
            }
            _ => Ok(()),
        }
    }
}

impl Call<'_, '_> {
    /// Starts the undo logs of the locked shards, if the request on the script thread may be rolled back.
    pub(super) fn start_lasting_undo_logs(&mut self, shards: &[u16]) {
        let Some(started) = &mut self.worker.undo_shards else { return };
        for &index in shards {
            if self.locks.shard(index).is_some_and(Shard::start_lasting_undo_log) {
                started.push(index);
            }
        }
    }
}

impl Worker<'_> {
    /// Lets the request that starts on the script thread be rolled back.
    pub(super) fn allow_rollback(&mut self) {
        self.effects.begin_speculation();
        self.undo_shards = Some(Vec::new());
    }

    /// Rolls back that request. Must be called without locks.
    pub(super) fn roll_back_reserved(&mut self) {
        self.end_undo_logs(|shard, discard| shard.roll_back(discard));
        self.effects.roll_back(self.node);
    }

    /// Commits the changes of that request, if there is one. Must be called without locks.
    pub(super) fn commit_reserved(&mut self) {
        self.end_undo_logs(|shard, discard| shard.commit(discard));
    }

    fn end_undo_logs(&mut self, end: impl Fn(&mut Shard, &dyn Fn(Entry))) {
        let lazyfree = self.node.memory().lazyfree();
        for index in self.undo_shards.take().into_iter().flatten() {
            end(&mut self.node.data().keyspace().lock(index), &|entry| discard(lazyfree, entry));
        }
    }
}

/// Returns whether the undo log may have to copy `object` for `command`, at a higher cost than that of the command.
fn is_copied(command: &CommandEntry, object: &Object) -> bool {
    let spec = &command.command.spec;
    if spec.group == Group::Generic {
        // RENAME and MOVE take the value out of its key. The other commands do not edit values.
        let takes = |keys: &KeySpec| {
            keys.flags.contains(&KeyFlag::ReadWrite) && keys.flags.contains(&KeyFlag::Access)
        };
        return spec.keys.iter().any(takes);
    }
    // Editing a packed collection costs as much as copying it.
    matches!(object, Object::Extension(_) | Object::Array(_) | Object::Stream(_))
        && object.journaled().is_none()
}

/// Frees an entry of the undo log. Waking the lazy free thread would cost more than freeing a copy.
fn discard(lazyfree: &LazyFree, entry: Entry) {
    let is_large =
        matches!(entry.value(), ValueRef::Boxed(object) if object.heap_bytes() > COPIED_BYTES_MAX);
    lazyfree.entry(entry, is_large);
}

impl Speculation<'_, '_, '_> {
    /// Rolls back all changes, including replies and the selected database. Statistics still count the commands.
    pub(super) fn roll_back(self) {
        let Call { worker, session, locks, reply, .. } = &mut *self.call;
        let lazyfree = worker.node.memory().lazyfree();
        locks.held().for_each(|shard| shard.roll_back(|entry| discard(lazyfree, entry)));
        worker.effects.roll_back(worker.node);
        session.db = self.db;
        reply.truncate(self.reply_start);
    }
}

impl Drop for Speculation<'_, '_, '_> {
    fn drop(&mut self) {
        let lazyfree = self.call.worker.node.memory().lazyfree();
        self.call.locks.held().for_each(|shard| shard.commit(|entry| discard(lazyfree, entry)));
    }
}
