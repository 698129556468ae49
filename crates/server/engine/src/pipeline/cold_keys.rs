//! Commands whose values are on disk, with tiered storage.
//!
//! Such a command is parked before it has done anything. Its event loop passes its cold keys, and those of the
//! connection's later requests in the batch, to the reader threads, and retries it when all have been read. A value may
//! be offloaded again before that, so the third attempt reads the remaining values itself.
//!
//! Only a part of `maxmemory` is loaded in advance. A transaction reads further values as it runs, and drops those
//! that it has not changed.

use super::batch::RequestBatch;
use super::call::Call;
use super::worker::Worker;
use crate::args::Request;
use crate::command::CommandEntry;
use crate::connections::mailbox::{Mailbox, Message};
use crate::connections::session::Session;
use crate::context::Outcome;
use crate::error::CommandError;
use crate::keys::{KeyLocation, restore_stub};
use crate::memory::cold_store::MemoryUse;
use crate::node::Node;
use crate::tiering::TierKey;
use keyspace::{DbId, ReadError, Shard, StoredEntry, Stub};
use std::sync::{Arc, mpsc};

/// How often a command is parked for its values.
const PARKS_MAX: u8 = 2;
/// The values that are loaded before a command runs fill at most `maxmemory` divided by this number.
const PRELOAD_SHARE: u64 = 16;
/// The size of the values that are read ahead for later requests, at most.
const READ_AHEAD_BYTES_MAX: u64 = 2 << 20;

/// Resumes a parked connection when it is dropped.
struct Resumption {
    mailbox: Arc<Mailbox>,
    client: u64,
}

impl Drop for Resumption {
    fn drop(&mut self) {
        self.mailbox.send(Message::Loaded(self.client));
    }
}

/// Returns the keys whose values `request` accesses.
fn needed_keys<'a>(
    command: &'static CommandEntry,
    request: Request<'a>,
) -> impl Iterator<Item = &'a [u8]> {
    let keys = command.keys(request);
    keys.filter_map(move |(spec, key)| command.accesses_values(spec, request).then_some(key))
}

/// Returns the database that is selected after `request`, if `db` was selected before.
fn db_after(node: &Node, command: &CommandEntry, request: Request<'_>, db: DbId) -> DbId {
    command.selected_database(request).map_or(db, |number| node.db_layout().id(number))
}

impl Worker<'_> {
    /// Offloads all values before a command, if `tier-offload-all` is set. The thread must hold no shard lock.
    #[inline]
    pub(super) fn offload_for_tests(&mut self) {
        if self.node.settings().tier_offload_all.get()
            && !std::mem::take(&mut self.reads.has_parked)
        {
            self.node.offload_all();
        }
    }

    /// Adds the cold keys of the requests of one connection in `batch`, from position `from`.
    fn read_ahead(
        &mut self,
        batch: &RequestBatch,
        from: usize,
        (slot, input): (usize, &[u8]),
        mut db: DbId,
    ) {
        let mut bytes = 0;
        for pending in batch.pending.iter().skip(from).filter(|pending| pending.slot == slot) {
            let request = batch.request(pending, input);
            let command = pending.prepared.command.filter(|command| command.fits(request.len()));
            let Some(command) = command else { continue };
            for key in needed_keys(command, request) {
                let location = KeyLocation::known(key, pending.prepared.first(request));
                let shard = self.node.data().keyspace().try_lock(location.shard());
                let Some(stub) =
                    shard.and_then(|shard| stub_of(&shard, db, location, key, self.now))
                else {
                    continue;
                };
                bytes += u64::from(stub.address.len);
                if bytes > READ_AHEAD_BYTES_MAX {
                    return;
                }
                if !self.reads.keys.iter().any(|known| known.location.hash == location.hash) {
                    self.reads.keys.push(TierKey { db, location, name: key.into() });
                }
            }
            db = db_after(self.node, command, request, db);
        }
    }

    /// Starts the reads for the request at position `at` in `batch`, which has just been parked, and for the later
    /// requests in `input`. Returns whether it waits for values, in which case [`Message::Loaded`] ends the wait.
    pub fn load_cold_keys(
        &mut self,
        session: &Session,
        batch: &RequestBatch,
        at: usize,
        input: &[u8],
    ) -> bool {
        let mailbox = self.node.connections().loops().mailboxes().get(session.info.loop_index());
        let tier = self.node.tier().filter(|_| !self.reads.keys.is_empty());
        let (Some(tier), Some(mailbox), Some(parked)) = (tier, mailbox, batch.pending.get(at))
        else {
            return false;
        };
        self.read_ahead(batch, at + 1, (parked.slot, input), session.db);
        let resumption = Resumption { mailbox: Arc::clone(mailbox), client: session.info.id };
        tier.load(std::mem::take(&mut self.reads.keys).into_iter(), resumption);
        true
    }

    /// Waits for free memory, and then loads the values that a batch of the replication stream needs, in parallel. Must
    /// be called outside a request batch.
    #[inline]
    pub fn prepare_stream_batch(&mut self, batch: &RequestBatch, input: &[u8], db: DbId) {
        self.node.await_room();
        let Some(tier) = self.node.tier() else { return };
        self.node.memory().await_free(MemoryUse::Writes);
        self.read_ahead(batch, 0, (0, input), db);
        if !self.reads.keys.is_empty() {
            let (sender, completion) = mpsc::channel::<()>();
            tier.load(self.reads.keys.drain(..), sender);
            let _disconnected = completion.recv();
        }
    }
}

impl Call<'_, '_> {
    /// Returns whether a command or transaction can run. If not, the worker holds the keys whose values it waits for.
    ///
    /// # Errors
    /// Returns the error for the client if a value cannot be read.
    pub(super) fn request_values(
        &mut self,
        command: &'static CommandEntry,
        request: Request<'_>,
    ) -> Result<bool, CommandError> {
        if self.worker.node.tier().is_none() {
            return Ok(true);
        }
        let parks = std::mem::take(&mut self.session.cold_parks);
        let keys = self.find_cold_keys(command, request, parks);
        self.worker.reads.keys = keys.map_err(|error| CommandError::unreadable(&error))?;
        let can_run = self.worker.reads.keys.is_empty();
        if !can_run {
            self.session.cold_parks = parks + 1;
            self.worker.reads.has_parked = true;
        }
        Ok(can_run)
    }

    /// Returns the cold keys of a command that has been parked `parks` times or, at the last attempt, loads their values.
    fn find_cold_keys(
        &mut self,
        command: &'static CommandEntry,
        request: Request<'_>,
        parks: u8,
    ) -> Result<Vec<TierKey>, ReadError> {
        let (node, now, mut db) = (self.worker.node, self.worker.now, self.session.db);
        let (mut bytes, bytes_max) = (0, node.settings().maxmemory.count() / PRELOAD_SHARE);
        let mut keys = Vec::new();
        for (command, request) in node.commands_of(self.session, command, request) {
            for key in needed_keys(command, request) {
                let location = KeyLocation::of(key);
                // Only a malformed request names a key that is not locked.
                let Some(shard) = self.locks.shard(location.shard()) else { continue };
                let Some(stub) = stub_of(shard, db, location, key, now) else { continue };
                if bytes > bytes_max && bytes_max > 0 {
                    // Another round of reads would only displace the values of the first.
                    return Ok(if parks > 0 { Vec::new() } else { keys });
                }
                bytes += u64::from(stub.address.len);
                if parks >= PARKS_MAX {
                    shard.load(db, location.hash, key)?;
                } else {
                    keys.push(TierKey { db, location, name: key.into() });
                }
            }
            db = db_after(node, command, request, db);
        }
        Ok(keys)
    }

    /// Runs a command of a transaction. The `tier` thread cannot offload from locked shards, so if memory is scarce, the
    /// values that the command has loaded only to read them are replaced by their stubs again.
    #[inline]
    pub(super) fn run_in_transaction(
        &mut self,
        command: &'static CommandEntry,
        request: Request<'_>,
        first: Option<(&[u8], KeyLocation)>,
    ) -> Outcome {
        let (node, db) = (self.worker.node, self.session.db);
        if node.tier().is_none() || command.may_change || self.program.is_some() {
            return self.run_any(command, request, first);
        }
        let mut cold = Vec::new();
        for key in needed_keys(command, request) {
            let location = KeyLocation::of(key);
            if let Some(shard) = self.locks.shard(location.shard())
                && let Some(value) = shard.find(db, location.hash, key).and_then(StoredEntry::cold)
            {
                cold.push(value.detach());
            }
        }
        let outcome = self.run_any(command, request, first);
        if !cold.is_empty() && node.is_memory_scarce() {
            for value in &cold {
                restore_stub(self.locks, db, value);
            }
        }
        outcome
    }
}

/// Returns the stub of `key`, unless it has expired by `now`.
fn stub_of(
    shard: &Shard,
    db: DbId,
    location: KeyLocation,
    key: &[u8],
    now: base::Millis,
) -> Option<Stub> {
    let entry = shard.find(db, location.hash, key)?;
    Some(entry.cold()?.stub()).filter(|_| entry.is_live(now))
}
