//! Commands whose values are on disk, with tiered storage.
//!
//! Such a command is parked before it has done anything. Its event loop passes its cold keys, and those of the
//! connection's later requests in the batch, to the reader threads, and retries it when all have been read. A value may
//! be offloaded again before that, so the third attempt reads the remaining values itself.
//!
//! Only a part of `maxmemory` is loaded in advance. A transaction reads further values as it runs, and drops those
//! that it has not changed.
//!
//! If that would take too much memory or time, the request gets the first of these that is possible:
//!
//! 1. A [lease](crate::tiering::lease) loads all its values in advance, and they displace others.
//! 2. A transaction runs on the script thread, where values can move to disk between its commands. So does a script.
//! 3. It reads the values itself if the process has room for them, and otherwise fails before it has changed anything.

use super::PreparedRequest;
use super::batch::RequestBatch;
use super::call::Call;
use super::key_checks::{ExecutionPath, Obstacle};
use super::worker::Worker;
use crate::args::Request;
use crate::budget::Exceeded;
use crate::command::CommandEntry;
use crate::connections::mailbox::{Mailbox, Message};
use crate::connections::session::Session;
use crate::context::Outcome;
use crate::error::CommandError;
use crate::keys::{KeyLocation, restore_stub};
use crate::memory::cold_store::MemoryUse;
use crate::node::Node;
use crate::tiering::demand::{ColdSize, Demand, needed_keys};
use crate::tiering::lease::Lease;
use crate::tiering::{Status, TierKey};
use keyspace::{DbId, StoredEntry};
use spec::Flag;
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

/// Returns the database that is selected after `request`, if `db` was selected before.
fn db_after(node: &Node, command: &CommandEntry, request: Request<'_>, db: DbId) -> DbId {
    command.selected_database(request).map_or(db, |number| node.db_layout().id(number))
}

impl Worker<'_> {
    /// Offloads all values before a command, if `tier-offload-all` is set. The thread must hold no shard lock.
    #[inline]
    pub(super) fn apply_tier_offload_all(&mut self) {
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
        slot: usize,
        input: &[u8],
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
                let Some(size) =
                    shard.and_then(|shard| ColdSize::of(&shard, db, location, key, self.now))
                else {
                    continue;
                };
                bytes += size.disk_bytes;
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
        let lease = self.reads.lease.take();
        let tier = self.node.tier().filter(|_| lease.is_some() || !self.reads.keys.is_empty());
        let (Some(tier), Some(mailbox), Some(parked)) = (tier, mailbox, batch.pending.get(at))
        else {
            return false;
        };
        let resumption = Resumption { mailbox: Arc::clone(mailbox), client: session.info.id };
        if let Some(lease) = lease {
            tier.lease(lease, resumption);
        } else {
            self.read_ahead(batch, at + 1, parked.slot, input, session.db);
            tier.load(std::mem::take(&mut self.reads.keys).into_iter(), resumption);
        }
        true
    }

    /// Waits for free memory, and then loads the values that a batch of the replication stream needs, in parallel. Must
    /// be called outside a request batch.
    #[inline]
    pub fn prepare_stream_batch(&mut self, batch: &RequestBatch, input: &[u8], db: DbId) {
        self.node.await_room();
        let Some(tier) = self.node.tier() else { return };
        self.node.memory().await_free(MemoryUse::Writes);
        self.read_ahead(batch, 0, 0, input, db);
        if !self.reads.keys.is_empty() {
            tier.load_and_wait(self.reads.keys.drain(..));
        }
    }

    /// Returns whether replicated `requests`, which start in `db`, may read their cold values under their locks.
    pub(super) fn may_read_under_locks(
        &self,
        mut db: DbId,
        requests: &[(Request<'_>, PreparedRequest)],
    ) -> bool {
        let mut demand = Demand::default();
        for (request, prepared) in requests {
            if let Some(command) = prepared.command.filter(|command| command.fits(request.len())) {
                demand.add_unlocked(self.node, db, command, *request);
                db = db_after(self.node, command, *request, db);
            }
        }
        demand.is_small(self.node)
    }
}

impl Call<'_, '_> {
    /// Checks that the values of a command or transaction are in memory, or that it may read them itself.
    ///
    /// # Errors
    /// Returns `Pending` if the worker holds the keys or the lease that the request waits for, and otherwise why it cannot run here.
    pub(super) fn request_values(
        &mut self,
        path: ExecutionPath,
        command: &'static CommandEntry,
        request: Request<'_>,
    ) -> Result<(), Obstacle> {
        let node = self.worker.node;
        let Some(tier) = node.tier() else { return Ok(()) };
        let demand = self.demand(command, request);
        if path == ExecutionPath::SpeculativeCall {
            // The script then restarts on the script thread.
            return if demand.is_small(node) { Ok(()) } else { Err(Obstacle::Pending) };
        }
        let parks = std::mem::take(&mut self.session.cold_parks);
        let had_lease = self.session.cold_lease.take().is_some_and(|lease| lease.end());
        self.worker.reads.keys.clear();
        if demand.is_small(node) {
            return self.preload(demand, parks);
        }
        // A script may not use all its keys, and makes room for each of its commands.
        if path == ExecutionPath::Handoff || command.flags.has(Flag::RunsScript) {
            return Ok(());
        }
        let keys = self.all_needed_keys(command, request);
        // A lease is tried only once, and only if offloading can make room for it or the process has that room already.
        let may_find_room = tier.can_free() || demand.peak_bytes() <= node.free_bytes();
        if !had_lease && may_find_room && demand.fits_together(node, self.resident_bytes(&keys)) {
            let (lease, pending) = Lease::new(keys, demand.total_bytes);
            self.session.cold_lease = Some(Box::new(lease));
            self.worker.reads.lease = Some(pending);
            return Err(self.park(parks));
        }
        let is_transaction = matches!(path, ExecutionPath::Transaction { .. });
        if is_transaction && tier.status() == Status::Ok && !had_lease && demand.fits_in_turn(node)
        {
            return Err(Obstacle::Oversized);
        }
        // After a lease has failed, the status does not show yet that offloading cannot help.
        let is_stuck = had_lease || tier.status() != Status::Ok;
        if node.has_room_for(demand.unpaced_bytes()) {
            Ok(())
        } else if is_stuck && self.worker.defer_for_memory(demand.unpaced_bytes()) {
            // Defragmentation may still free memory, and a cache can evict.
            Err(Obstacle::Pending)
        } else {
            Err(Obstacle::Refused(Exceeded::ProcessMemory.into()))
        }
    }

    /// Makes room for the cold values of a command whose shards are locked and reserved. May unlock them while it waits.
    ///
    /// # Errors
    /// Returns an error if the process has no room, unless the command is replayed.
    pub(super) fn await_values(
        &mut self,
        command: &'static CommandEntry,
        request: Request<'_>,
    ) -> Result<(), Exceeded> {
        let node = self.worker.node;
        let Some(tier) = node.tier() else { return Ok(()) };
        let mut demand = self.demand(command, request);
        if !demand.is_small(node) && (demand.fits_in_turn(node) || self.session.is_replaying) {
            // The `tier` thread and the readers need these shards. The reservations keep other commands out meanwhile.
            self.unlock_shards();
            let (_lease, pending) =
                Lease::new(self.all_needed_keys(command, request), demand.total_bytes);
            let (sender, completion) = mpsc::channel::<()>();
            tier.lease(pending, sender);
            // Nothing is ever sent: the sender is dropped when the values have been loaded.
            let _disconnected = completion.recv();
            self.reserve_key_shards(command, request);
            demand = self.demand(command, request);
        }
        let may_run = self.session.is_replaying
            || demand.is_small(node)
            || node.has_room_for(demand.unpaced_bytes());
        if may_run { Ok(()) } else { Err(Exceeded::ProcessMemory) }
    }

    /// Returns the cold values of a command or transaction.
    fn demand(&mut self, command: &'static CommandEntry, request: Request<'_>) -> Demand {
        let node = self.worker.node;
        // A replayed command also accesses expired keys.
        let now = if self.session.is_replaying { base::Millis(0) } else { self.worker.now };
        let mut db = self.session.db;
        let mut demand = Demand::default();
        for (command, request) in node.commands_of(self.session, command, request) {
            // Only a malformed request names a key that is not locked.
            demand.add(db, command, request, |location, key| {
                ColdSize::of(self.locks.shard(location.shard())?, db, location, key, now)
            });
            db = db_after(node, command, request, db);
        }
        demand
    }

    /// Returns the keys whose values a command or transaction accesses, including those in memory.
    fn all_needed_keys(
        &self,
        command: &'static CommandEntry,
        request: Request<'_>,
    ) -> Vec<TierKey> {
        let node = self.worker.node;
        let mut db = self.session.db;
        let mut keys = Vec::new();
        for (command, request) in node.commands_of(self.session, command, request) {
            keys.extend(needed_keys(command, request).map(|key| (db, key)));
            db = db_after(node, command, request, db);
        }
        // Several readers would otherwise load the same value.
        keys.sort_unstable();
        keys.dedup();
        keys.into_iter().map(|(db, key)| TierKey::new(db, key)).collect()
    }

    fn resident_bytes(&mut self, keys: &[TierKey]) -> u64 {
        let bytes_of = |key: &TierKey| {
            let entry = key.find(self.locks.shard(key.location.shard())?)?.resident()?;
            Some(crate::keys::memory_bytes(entry) as u64)
        };
        keys.iter().filter_map(bytes_of).sum()
    }

    /// Requests the first values of a command that has been parked `parks` times or, at the last attempt, loads them.
    fn preload(&mut self, demand: Demand, parks: u8) -> Result<(), Obstacle> {
        let bytes_max = self.worker.node.settings().maxmemory.count() / PRELOAD_SHARE;
        let mut bytes = 0;
        let mut keys = Vec::new();
        for (key, size) in demand.values {
            if bytes > bytes_max && bytes_max > 0 {
                // Another round of reads would only displace the values of the first.
                if parks > 0 {
                    return Ok(());
                }
                break;
            }
            bytes += size.disk_bytes;
            if parks < PARKS_MAX {
                keys.push(key);
            } else if let Some(shard) = self.locks.shard(key.location.shard()) {
                let loaded = shard.load(key.db, key.location.hash, &key.name);
                loaded.map_err(|error| Obstacle::Refused(CommandError::unreadable(&error)))?;
            }
        }
        if keys.is_empty() {
            return Ok(());
        }
        self.worker.reads.keys = keys;
        Err(self.park(parks))
    }

    fn park(&mut self, parks: u8) -> Obstacle {
        self.session.cold_parks = parks.saturating_add(1);
        self.worker.reads.has_parked = true;
        Obstacle::Pending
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
        let node = self.worker.node;
        let db = self.session.db;
        // The stub of a changed value would be outdated. The script thread unlocks its shards after each command
        // anyway.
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
