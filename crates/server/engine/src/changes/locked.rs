//! The engine's calls to the listener, and the listener's access to locked shards.

use super::{ClientAccess, LockedData, Operation, Recording, WriteCommand, WriteResult};
use crate::args::Request;
use crate::context::Context;
use crate::effects::Effects;
use crate::error::{CommandError, CommandResult};
use crate::event::SubkeyEvent;
use crate::gates;
use crate::keys::LockedShards;
use crate::node::{Node, PanicGuard};
use activeactive::journal::Transaction;
use keyspace::{DbId, DbKind, Shard};

enum Shards<'a> {
    Set(&'a mut dyn LockedShards),
    One(&'a mut Shard),
}

struct LockedEffects<'a> {
    node: &'a Node,
    shards: Shards<'a>,
    effects: &'a mut Effects,
}

impl LockedData for LockedEffects<'_> {
    fn shard(&mut self, index: u16) -> Option<(&mut Shard, &mut Transaction)> {
        let shard = match &mut self.shards {
            Shards::Set(locks) => locks.shard(index)?,
            Shards::One(shard) => shard,
        };
        Some((shard, &mut self.effects.operations))
    }

    fn log(&mut self, db: DbId, key: &[u8], command: &[&[u8]], events: &[SubkeyEvent]) {
        self.effects.push(db, command);
        if !events.is_empty() {
            self.node.data().add_changes(1);
        }
        self.effects.announce(self.node, db, key, events);
    }
}

impl LockedEffects<'_> {
    fn record_removals(&mut self) {
        let removals = std::mem::take(&mut self.effects.removals);
        if let Some(listener) = self.node.services().change_listener() {
            for removal in &removals {
                listener.record_removal(self, removal);
            }
        }
    }
}

impl Effects {
    /// Records the removals that the server has made on its own in `shard`, which is still locked.
    #[inline]
    pub(crate) fn record_removals(&mut self, node: &Node, shard: &mut Shard) {
        if !self.removals.is_empty() {
            LockedEffects { node, shards: Shards::One(shard), effects: self }.record_removals();
        }
    }

    /// Calls `action` with the shards of `locks`, and collects its effects.
    pub(crate) fn with_locked<T>(
        &mut self,
        node: &Node,
        locks: &mut dyn LockedShards,
        action: impl FnOnce(&mut dyn LockedData) -> T,
    ) -> T {
        action(&mut LockedEffects { node, shards: Shards::Set(locks), effects: self })
    }

    /// Like [`Effects::end`], for a command that may have found expired data or may have a `recording`.
    pub(crate) fn end_recorded(
        &mut self,
        node: &Node,
        locks: &mut dyn LockedShards,
        recording: Option<Box<dyn Recording>>,
        db: DbId,
        request: Request<'_>,
        result: &CommandResult,
    ) {
        LockedEffects { node, shards: Shards::Set(locks), effects: self }.record_removals();
        let Some(recording) = recording else { return self.end(node, db, request) };
        let result = match result {
            _ if self.dirty() > 0 => WriteResult::Changed,
            Ok(()) => WriteResult::Unchanged,
            Err(_) => WriteResult::Rejected,
        };
        self.end_in_batch(node, db, request, |effects, replacement| {
            let command = WriteCommand { request, replacement, result };
            effects.with_locked(node, locks, |data| recording.finish(data, command));
        });
    }
}

impl Context<'_> {
    /// Declares that the command is about to delete all keys of `db`, or of all databases.
    pub fn declare_flush(&mut self, db: Option<DbId>) {
        let is_atomic = !self.may_block();
        if let Some((recording, locks)) = self.keys.recording() {
            let node = self.node;
            let shards = Shards::Set(locks);
            recording.flush(
                &mut LockedEffects { node, shards, effects: self.effects },
                db,
                is_atomic,
            );
        }
    }

    /// Checks that a client may start `operation`.
    ///
    /// # Errors
    /// Returns the refusal of the change listener.
    pub fn check_operation(&self, operation: Operation) -> CommandResult {
        let listener =
            self.node.services().change_listener().filter(|_| !self.session.is_replaying);
        match listener.and_then(|listener| listener.refusal(operation)) {
            Some(reason) => Err(CommandError::Text(format!("ERR {reason}"))),
            None => Ok(()),
        }
    }
}

impl Node {
    /// Returns whether this is a primary with a change listener. Costs one load.
    #[inline]
    pub fn records_changes(&self) -> bool {
        self.active_gates() & gates::RECORDING != 0
    }

    /// Returns whether the change listener lets this node serve clients.
    pub(crate) fn client_access(&self) -> ClientAccess {
        self.services()
            .change_listener()
            .map_or(ClientAccess::Open, super::ChangeListener::client_access)
    }

    /// Returns whether clients cannot access data until this primary has the writes of the other primaries.
    pub fn is_catching_up(&self) -> bool {
        self.records_changes()
            && matches!(self.client_access(), ClientAccess::Delayed | ClientAccess::Refused)
    }

    /// Prepares a node that has become a primary. Requires that no command can run.
    pub fn start_recording(&self) {
        if let Some(listener) = self.services().change_listener() {
            listener.become_primary();
            self.derive_gates();
        } else {
            // The records would not reflect later writes. Without them, the keys count as new for a later listener.
            self.delete_internal_databases();
            self.clear_journal();
            self.clear_definition_records();
        }
    }

    /// Deletes all data of the change listener. Requires that no command can run.
    pub fn delete_internal_databases(&self) {
        let mut numbers = std::collections::BTreeSet::new();
        let mut freed = Vec::new();
        self.data().keyspace().each_shard(|_, shard| {
            let is_internal = |db: &DbId| matches!(db.kind(), DbKind::Internal(_));
            while let Some(db) = shard.all_dbs().map(|(db, _)| db).filter(is_internal).min() {
                numbers.insert(db);
                freed.extend(shard.clear(db));
            }
        });
        for db in numbers {
            self.role().log().append_command(db.number(), b"*1\r\n$7\r\nFLUSHDB\r\n");
        }
        if !freed.is_empty() {
            self.memory().lazyfree().databases(freed);
        }
    }

    /// Locks `shard`, calls `action` and performs the effects. Returns `None` if a script has reserved the shard.
    pub fn with_locked_shard<T>(
        &self,
        effects: &mut Effects,
        shard: u16,
        action: impl FnOnce(&mut dyn LockedData) -> Option<T>,
    ) -> Option<T> {
        let mut locked = self.data().keyspace().lock(shard);
        if self.data().reservations().holds(shard) {
            return None;
        }
        let _guard = PanicGuard::new(self, "applying the changes of another primary", true);
        effects.begin(self);
        let result =
            action(&mut LockedEffects { node: self, shards: Shards::One(&mut locked), effects });
        effects.perform(self);
        result
    }
}
