//! Applies the [patches](activeactive::patch) and journal updates of the replication stream.

use super::key::StoredKey;
use crate::context::Context;
use crate::error::{CommandError, CommandResult};
use crate::journal::FileSpool;
use crate::keys::KeyLocation;
use activeactive::codec::{Codec, Malformed};
use activeactive::journal::Update;
use activeactive::patch::{self, Step};
use keyspace::DbKind;

fn apply(key: &mut StoredKey<'_>, patch: &[u8]) -> Result<(), Malformed> {
    patch::read(patch, |step| {
        // A node that missed the start of the journal, as under an earlier release, needs a full sync.
        if matches!(step, Step::Writes(..) | Step::Seen(_) | Step::Operations(_))
            && !key.node.journal().is_in_use()
        {
            return Err(Malformed);
        }
        key.perform(step);
        Ok(())
    })
}

impl Context<'_> {
    /// Applies a patch from the replication stream, a file or a slot migration to `key`.
    ///
    /// # Errors
    /// Returns an error if the patch is malformed or a cold value cannot be read.
    pub fn apply_patch(&mut self, key: &[u8], patch: &[u8]) -> CommandResult {
        let node = self.node;
        let db = self.keys.db;
        let location = KeyLocation::of(key);
        let shard = self.keys.shard_at(location.shard()).ok_or(CommandError::Internal)?;
        let mut stored = StoredKey::new(node, shard, db, key, location);
        stored.load().map_err(|error| CommandError::unreadable(&error))?;
        let applied = apply(&mut stored, patch);
        let (_, events) = stored.finish();
        self.effects.changed_silently();
        self.effects.announce(node, db, key, &events);
        if node.is_staging() && db.kind() == DbKind::Client {
            // No other thread moves the backlog of a file that is being loaded to disk.
            let mut spool = FileSpool::new(node);
            let limits = spool.limits();
            node.journal().trim(&mut spool, limits, None);
        }
        applied.map_err(|_| CommandError::text("ERR Cannot apply the patch: it is malformed"))
    }

    /// Applies an update of the journal from the replication stream or a file. An empty one clears the journal.
    ///
    /// # Errors
    /// Returns an error if the update is malformed.
    pub fn apply_journal_update(&mut self, bytes: &[u8]) -> CommandResult {
        let node = self.node;
        let journal = self.node.journal();
        if bytes.is_empty() {
            journal.clear();
        } else {
            let update = Update::decode(bytes);
            journal.update(
                &update.map_err(|_| {
                    CommandError::text("ERR Cannot apply the update: it is malformed")
                })?,
            );
        }
        node.derive_gates();
        // No other thread sweeps the records of a file that is being loaded.
        if node.is_staging() {
            let marks = journal.marks();
            for index in journal.due_partitions() {
                node.sweep_records(index, &mut node.data().keyspace().lock(index), &marks, 0);
            }
        }
        Ok(())
    }
}
