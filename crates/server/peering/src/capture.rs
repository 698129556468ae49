//! Turns the [changes](engine::changes) that write commands declare into writes of elements.
//!
//! The previous state of a key and of its declared elements is noted while the handler runs. The differences are
//! recorded afterwards, unless the command was rejected.

mod edits;
mod key_changes;
mod lists;
mod recorder;

pub(crate) use edits::parse as parse_commands;
pub(crate) use recorder::record_removal;

use activeactive::Key;
use edits::LoggedCommands;
use engine::Node;
use engine::active_active::{LockedKeys, StoredKey};
use engine::changes::{
    Change, LockedData, Recording, Target, WriteAccess, WriteCommand, WriteResult,
};
use key_changes::KeyChanges;
use keyspace::DbId;
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::sync::Arc;

type KeyName = (DbId, SmallVec<[u8; 32]>);

/// The changes of the running command.
#[derive(Debug)]
pub(crate) struct CommandChanges {
    node: Arc<Node>,
    /// Most commands change one key, which needs no map.
    first: Option<(KeyName, KeyChanges)>,
    others: BTreeMap<KeyName, KeyChanges>,
}

impl CommandChanges {
    pub(crate) fn new(node: Arc<Node>) -> CommandChanges {
        CommandChanges { node, first: None, others: BTreeMap::new() }
    }

    fn with_key(&mut self, target: Target<'_>, note: impl FnOnce(&mut KeyChanges, &StoredKey<'_>)) {
        let Target { shard, db, key: name, location } = target;
        StoredKey::inspect(&self.node, shard, db, name, location, |key| {
            let (id, first) = self
                .first
                .get_or_insert_with(|| ((db, name.into()), KeyChanges::new(key, location)));
            if id.0 == db && *id.1 == *name {
                note(first, key);
            } else {
                note(
                    self.others
                        .entry((db, name.into()))
                        .or_insert_with(|| KeyChanges::new(key, location)),
                    key,
                );
            }
        });
    }
}

impl Recording for CommandChanges {
    fn access(&mut self, target: Target<'_>, access: WriteAccess) {
        self.with_key(target, |noted, _| noted.access(access));
    }

    fn declare(&mut self, target: Target<'_>, changes: &mut dyn Iterator<Item = Change<'_>>) {
        self.with_key(target, |noted, key| {
            changes.for_each(|change| noted.declare(key, change));
        });
    }

    fn flush(&mut self, data: &mut dyn LockedData, db: Option<DbId>, is_atomic: bool) {
        recorder::flush(&mut LockedKeys::new(&self.node, data), db, is_atomic);
    }

    fn finish(mut self: Box<Self>, data: &mut dyn LockedData, command: WriteCommand<'_>) {
        if command.result == WriteResult::Rejected {
            return;
        }
        let is_dirty = command.result == WriteResult::Changed;
        let mut keys = LockedKeys::new(&self.node, data);
        let mut logged = LoggedCommands::new(&self.node, command);
        let mut record =
            |(db, name): &KeyName, changes: &mut KeyChanges, logged: &mut LoggedCommands<'_>| {
                keys.with_located_key(*db, name, changes.location, |key| {
                    let writes = changes
                        .writes(key, is_dirty, |is_in_place| logged.edit_of(name, is_in_place));
                    if !writes.is_empty() {
                        key.originate(&writes);
                    }
                });
            };
        let Some((name, first)) = &mut self.first else { return };
        if self.others.is_empty() {
            return record(name, first, &mut logged);
        }
        let mut all: Vec<_> = [(&*name, first)].into_iter().chain(&mut self.others).collect();
        // The edit of a linked key follows the edit that causes it.
        all.sort_by_cached_key(|((_, name), changes)| changes.may_be_edit() && !logged.names(name));
        for (name, changes) in all {
            record(name, changes, &mut logged);
        }
    }
}
