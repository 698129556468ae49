//! The start of the transfer of `MIGRATE`, and its second run after the transfer.

use super::worker::Worker;
use crate::args::Request;
use crate::connections::blocking::Wait;
use crate::connections::mailbox::Answer;
use crate::connections::session::{Blocked, Session};
use crate::context::{Context, Outcome};
use crate::data::migration::{Delivery, Migration, SerializedKey, Target};
use crate::error::CommandError;
use crate::gates::{FENCED, PAUSED, PAUSED_WRITES};
use crate::keys::KeyLocation;
use base::Offset;
use keyspace::LockSet;
use smallvec::SmallVec;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

/// How often a finished transfer checks whether clients are still paused.
const PAUSED_SLEEP: Duration = Duration::from_millis(10);
/// The error if the node became a replica during the transfer; its primary now controls the keys.
const ROLE_CHANGED: &str = "UNBLOCKED force unblock from blocking operation, instance state changed \
                            (master -> replica?)";

impl Context<'_> {
    /// Blocks the connection until `serialized_keys` have been sent to `target`. The command must have locked their keys. The
    /// handler must not write a reply; it runs again with the result of the transfer.
    pub fn hand_off(
        &mut self,
        request: Request<'_>,
        target: Target,
        serialized_keys: Vec<SerializedKey>,
    ) {
        *self.outcome = Outcome::Blocked;
        let waiting = self.session.wait(self.command.index, request, Wait::for_itself());
        // Reserved under the command's locks. A write before the second run would be deleted without reaching the
        // target.
        if !target.copy {
            self.node
                .data()
                .reservations()
                .reserve_keys(serialized_keys.iter().map(|serialized| &*serialized.key));
        }
        self.session.blocked = Some(Blocked::Keys(Arc::clone(&waiting)));
        let began_us = base::clock::monotonic_us();
        let as_primary = !self.node.role().is_replica();
        let migration = Migration { target, serialized_keys, waiting, began_us, as_primary };
        self.session.leaving = Some(Box::new(migration));
    }
}

impl<'n> Worker<'n> {
    /// Passes a migration to the server. Must be called without locks.
    #[cold]
    pub(super) fn hand_off(&mut self, migration: Box<Migration>) {
        let refused = match self.node.services().process() {
            Some(process) => process.migrate(migration).err(),
            None => Some(migration),
        };
        if let Some(migration) = refused {
            let text = "IOERR error or timeout connecting to the client";
            self.finish_migration(&migration, Delivery::failed(text));
        }
    }

    /// Finishes a migration: deletes the keys that the target accepted and replies. Called inside a request batch,
    /// which it leaves while waiting for shards or for a pause to end.
    pub fn finish_migration(&mut self, migration: &Migration, delivery: Delivery) {
        let mut session = Session::for_waiter(&migration.waiting);
        let mut reply = Vec::new();
        let ran = catch_unwind(AssertUnwindSafe(|| {
            self.conclude(migration, delivery, &mut session, &mut reply)
        }));
        let tag = ran.unwrap_or_else(|_| {
            self.recover(&mut session);
            self.release(migration);
            reply = CommandError::Internal.reply();
            Offset(0)
        });
        if !self.deferred.is_empty() {
            self.serve_deferred();
        }
        // If the claim fails, the connection has closed. The keys had to be deleted all the same.
        if migration.waiting.claim() {
            self.node.connections().loops().answer(
                Arc::clone(&migration.waiting),
                Answer::Served(reply),
                tag,
            );
        }
        self.node.connections().loops().wake();
    }

    fn conclude(
        &mut self,
        migration: &Migration,
        mut delivery: Delivery,
        session: &mut Session,
        reply: &mut Vec<u8>,
    ) -> Offset {
        let (command, request) = self.request_of(&migration.waiting);
        let mut shards: SmallVec<[u16; 8]> =
            command.keys(request).map(|(_, key)| KeyLocation::of(key).shard()).collect();
        let mut locks = self.lock_unpaused(&mut shards);
        if migration.as_primary && self.node.role().is_replica() {
            delivery = Delivery::failed(ROLE_CHANGED);
        }
        session.delivered = Some(Box::new(delivery));
        self.clock_us = migration.began_us;
        let mut call = self.call(session, &mut locks, None, reply);
        call.run(command, request, None);
        // The keys are released under their locks and after their deletion, so no delayed command finds them on this
        // node.
        call.worker.release(migration);
        if call.worker.node.data().reservations().take_held_back() {
            call.worker.effects.everything_ready();
        }
        call.finish();
        session.last_write
    }

    /// Clears the moving marks of the keys. `COPY` sets no marks, so any that exist belong to another migration.
    fn release(&self, migration: &Migration) {
        if !migration.target.copy {
            self.node.data().reservations().release_keys(names(&migration.serialized_keys));
        }
    }

    /// Locks `shards` at a time when writes are not paused.
    fn lock_unpaused(&mut self, shards: &mut SmallVec<[u16; 8]>) -> LockSet<'n> {
        let node = self.node;
        loop {
            let paused = node.active_gates() & (PAUSED | PAUSED_WRITES | FENCED) != 0;
            if !paused && let Some(locks) = LockSet::keys(node.data().keyspace(), shards) {
                return locks;
            }
            self.leave();
            // The thread waits outside its batch, because ending a pause may need exclusive access.
            if paused {
                std::thread::park_timeout(PAUSED_SLEEP);
            } else {
                std::thread::yield_now();
            }
            self.enter();
        }
    }
}

fn names(serialized_keys: &[SerializedKey]) -> impl Iterator<Item = &[u8]> {
    serialized_keys.iter().map(|serialized| &*serialized.key)
}
