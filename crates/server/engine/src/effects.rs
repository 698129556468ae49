//! Command effects, which a handler declares and this module performs in a fixed order.
//!
//! While the shard locks are still held, expired keys and then the command's own changes are appended to the
//! replication log as one batch. As in Redis, a batch of several commands is wrapped in `MULTI` and `EXEC`. Events are
//! published next. Watched keys and snapshot scans were already handled by the shard at the time of the change. By
//! default, a write is logged verbatim; a handler whose effect depends on time, randomness or state logs a
//! deterministic command instead.

mod message;
pub(crate) mod notification;
mod propagation;

pub use self::message::Message;
use self::notification::Notification;
use self::propagation::Propagation;
use crate::args::Request;
use crate::changes::Removal;
use crate::connections::blocking::DbKey;
use crate::connections::mailbox::Urgency;
use crate::connections::tracking::Invalidation;
pub use crate::event::Event;
use crate::event::SubkeyEvent;
use crate::node::{Node, PanicGuard};
use crate::role::last_writes::Written;
use crate::telemetry::access_flags;
use activeactive::journal::Transaction;
use base::Offset;
use keyspace::DbId;
use oplog::{Batch, Framing};
use scripting::Targets;
use std::collections::VecDeque;
use values::Kind;

/// The buffer capacity retained for the next command, in bytes.
const REPLACED_BYTES_RETAINED: usize = 64 << 10;
/// The capacities retained for commands and events.
const REPLACED_COMMANDS_RETAINED: usize = 1 << 10;
const EVENTS_RETAINED: usize = 1 << 10;

/// How a write command is logged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Logging {
    #[default]
    Verbatim,
    Replacement,
    Suppressed,
}

/// Encoded commands to log instead of the running command. The buffers are reused.
#[derive(Debug, Default)]
struct Replacement {
    bytes: Vec<u8>,
    /// The database and end position of each command.
    commands: Vec<(DbId, usize)>,
}

impl Replacement {
    fn add(&mut self, db: DbId, words: &[&[u8]]) {
        resp::command_into(&mut self.bytes, words);
        self.commands.push((db, self.bytes.len()));
    }

    #[inline]
    fn clear(&mut self) {
        if !self.commands.is_empty() {
            self.bytes.clear();
            self.bytes.shrink_to(REPLACED_BYTES_RETAINED);
            self.commands.clear();
            self.commands.shrink_to(REPLACED_COMMANDS_RETAINED);
        }
    }

    /// Returns the database and bytes of the command if there is exactly one.
    fn single(&self) -> Option<(DbId, &[u8])> {
        let [(db, _)] = self.commands[..] else { return None };
        Some((db, &self.bytes))
    }

    fn join(&self, batch: &mut Batch) {
        let mut start = 0;
        for &(db, end) in &self.commands {
            batch.encoded(db.number(), &self.bytes[start..end]);
            start = end;
        }
    }
}

/// The effects of the running command or of its transaction.
#[derive(Debug, Default)]
#[allow(clippy::struct_excessive_bools, reason = "independent facts, each named")]
pub struct Effects {
    batch: Batch,
    batched: usize,
    /// The end of the log after the running command, if it was appended without a batch.
    appended: Option<Offset>,
    dirty: u64,
    logging: Logging,
    replaced: Replacement,
    listening: bool,
    events: Vec<Notification>,
    /// The index of the running command's first event.
    events_begin: usize,
    /// The messages that wait for the log entry, each with the number of events that precede it.
    messages: Vec<(usize, message::Deferred)>,
    is_speculative: bool,
    in_transaction: bool,
    propagation: Propagation,
    /// A connection was blocked on a key when the command started.
    has_waiters: bool,
    /// Keys that changed while connections were blocked.
    ready: VecDeque<DbKey>,
    all_ready: bool,
    /// Tracked keys whose invalidation messages are pending.
    cached: Vec<Invalidation>,
    /// An invalidation of all keys is pending.
    all_cached: bool,
    /// The removals that the change listener has yet to record.
    pub(crate) removals: Vec<Removal>,
    /// The recorded changes, which enter the journal when the batch enters the log.
    pub(crate) operations: Transaction,
}

impl Effects {
    /// Declares that `key` of database `db` has changed.
    #[inline]
    pub fn changed(&mut self, db: DbId, key: &[u8], event: Event) {
        self.dirty += 1;
        self.notify(db, key, event);
    }

    /// Declares `changes` changes of `key` with a single event.
    pub fn changed_by(&mut self, db: DbId, key: &[u8], event: Event, changes: usize) {
        self.dirty += changes as u64;
        self.waited_for(db, key);
        self.notify(db, key, event);
    }

    /// Declares that a value's bytes changed but its meaning did not. No event is published.
    pub fn changed_silently(&mut self) {
        self.dirty += 1;
    }

    /// Marks `key` as ready, so that its waiters are served.
    #[inline]
    pub fn waited_for(&mut self, db: DbId, key: &[u8]) {
        if self.has_waiters {
            self.ready.push_back((db, key.into()));
        }
    }

    /// Returns whether keys with waiters may have changed.
    #[inline]
    pub(crate) fn has_ready(&self) -> bool {
        self.all_ready || !self.ready.is_empty()
    }

    /// Returns the next changed key that has waiters.
    pub(crate) fn next_ready(&mut self, node: &Node) -> Option<DbKey> {
        if std::mem::take(&mut self.all_ready) {
            self.ready.extend(node.connections().waiters().keys());
        }
        while let Some(key) = self.ready.pop_front() {
            if node.connections().waiters().has_key(&key) {
                return Some(key);
            }
        }
        None
    }

    /// Declares an event without counting a change.
    #[inline]
    pub fn notify(&mut self, db: DbId, key: &[u8], event: Event) {
        self.waited_for(db, key);
        if self.listening {
            self.events.push(Notification::new(db, event, key));
        }
    }

    /// Declares several events without counting a change.
    pub fn notify_all(&mut self, db: DbId, key: &[u8], events: &[Event]) {
        for &event in events {
            self.notify(db, key, event);
        }
    }

    /// Names the `fields` that the command's latest event on a hash concerns.
    #[inline]
    pub fn name_fields<'a>(&mut self, node: &Node, fields: impl IntoIterator<Item = &'a [u8]>) {
        if self.listening && node.notifies_subkeys() {
            let mut own = self.events.iter_mut().skip(self.events_begin);
            if let Some(latest) = own.rfind(|one| one.event.is_of_hash()) {
                latest.subkeys.extend(fields.into_iter().map(Box::from));
            }
        }
    }

    /// Returns whether the current transaction has changes that are not in the log yet.
    #[inline]
    pub(crate) fn has_unlogged_changes(&self) -> bool {
        self.batched > 0
    }

    /// Declares a change that affects a whole database (`FLUSHDB`, `SWAPDB`).
    pub fn changed_database(&mut self, changes: u64) {
        self.dirty += changes.max(1);
        self.all_ready |= self.has_waiters;
        self.all_cached = true;
    }

    /// Leaves the waiters of the changed keys blocked.
    pub(crate) fn nothing_ready(&mut self) {
        self.ready.clear();
    }

    /// Marks all keys with waiters as ready.
    pub(crate) fn everything_ready(&mut self) {
        self.all_ready = true;
    }

    /// Logs `words` instead of the original command. May be called more than once. The replacements join the batch when
    /// the command finishes, after the keys that it found expired.
    pub fn log_instead(&mut self, db: DbId, words: &[&[u8]]) {
        self.logging = Logging::Replacement;
        self.replaced.add(db, words);
    }

    /// Logs nothing.
    pub fn log_nothing(&mut self) {
        self.logging = Logging::Suppressed;
        self.replaced.clear();
    }

    /// Logs the command verbatim even though no key changed (`PUBLISH`).
    pub fn log_anyway(&mut self, db: DbId, request: Request<'_>) {
        self.logging = Logging::Replacement;
        self.replaced.add(db, &request.arguments());
    }

    /// Returns the number of changes declared since [`Effects::begin`].
    pub fn dirty(&self) -> u64 {
        self.dirty
    }

    /// Logs `words` before the running command.
    pub(crate) fn push(&mut self, db: DbId, words: &[&[u8]]) {
        self.batch.command(db.number(), words);
        self.batched += 1;
    }

    /// Performs the effects declared so far, before the node's role changes in the middle of a transaction. They
    /// happened under the old role and belong to the old replication history.
    pub fn perform_early(&mut self, node: &Node) {
        self.perform(node);
    }

    /// Starts a command.
    #[inline]
    pub(crate) fn begin(&mut self, node: &Node) {
        self.dirty = 0;
        self.logging = Logging::Verbatim;
        self.replaced.clear();
        self.listening = node.notifies();
        self.has_waiters = node.connections().waiters().any();
        self.events_begin = self.events.len();
    }

    /// Starts a transaction, whose effects form one batch.
    pub(crate) fn begin_transaction(&mut self) {
        self.in_transaction = true;
    }

    /// Starts a transaction that may be rolled back.
    pub(crate) fn begin_speculation(&mut self) {
        (self.in_transaction, self.is_speculative) = (true, true);
    }

    /// Discards the effects declared since the last [`Effects::perform`]. Invalidation messages are still sent, because
    /// their keys have already been removed from the tracking table.
    pub(crate) fn roll_back(&mut self, node: &Node) {
        self.batch.begin();
        self.batched = 0;
        (self.in_transaction, self.is_speculative) = (false, false);
        self.propagation = Propagation::default();
        self.events.clear();
        self.messages.clear();
        self.ready.clear();
        self.all_ready = false;
        node.abort_operations(&mut self.operations);
        self.send_invalidations(node);
    }

    /// Merges the events of the command's lookups, such as key misses and new keys, with those that it has declared.
    #[cold]
    pub(crate) fn noted(&mut self, noted: Vec<Notification>) {
        let begin = self.events_begin.min(self.events.len());
        self.events.extend(noted);
        self.events[begin..].sort_by_key(|one| one.sequence);
    }

    /// Records the removal of an expired key, ordered before the effects of the command that found it.
    pub(crate) fn expired(&mut self, node: &Node, db: DbId, key: &[u8]) {
        node.telemetry().stats().expired_keys.add(1);
        node.data().add_changes(1);
        let verb: &[u8] =
            if node.settings().lazyfree_lazy_expire.get() { b"UNLINK" } else { b"DEL" };
        self.delete(node, db, &[verb, key], Event::Expired);
    }

    /// Records the removal of expired hash fields or set or sorted set members, and of the key if it was `emptied`. The
    /// removal is ordered before the effects of the command that found them.
    pub fn fields_expired(
        &mut self,
        node: &Node,
        db: DbId,
        key: &[u8],
        kind: Kind,
        fields: &[Vec<u8>],
        emptied: bool,
    ) {
        node.data().add_changes(fields.len() as u64);
        node.telemetry().stats().expired_subkeys.add(fields.len() as u64);
        let (verb, event): (&[u8], Event) = match kind {
            Kind::Set => (b"SREM", Event::SetRemove),
            Kind::SortedSet => (b"ZREM", Event::SortedSetRemove),
            _ => (b"HDEL", Event::HashExpired),
        };
        let mut words: Vec<&[u8]> = vec![verb, key];
        words.extend(fields.iter().map(Vec::as_slice));
        self.push(db, &words);
        if node.records_changes() {
            let members = Some((kind, fields.to_vec()));
            self.removals.push(Removal { db, key: key.into(), members, is_deleted: emptied });
        }
        self.mark_ready_after_removal(node, db, key);
        if node.telemetry().access_flags().enabled() & access_flags::CHANGES != 0 {
            self.changed_cached(node, key.into(), 0);
        }
        if node.notifies() {
            let at = self.events_begin.min(self.events.len());
            let mut expired = Notification::new(db, event, key);
            if event.is_of_hash() && node.notifies_subkeys() {
                expired.subkeys.extend(fields.iter().map(|field| field[..].into()));
            }
            self.events.insert(at, expired);
            if emptied {
                self.events.insert(at + 1, Notification::new(db, Event::Delete, key));
            }
            self.events_begin = at + 1 + usize::from(emptied);
        }
    }

    /// Like [`Effects::waited_for`], for a shard that was locked after `begin`: a client may have blocked in between.
    fn mark_ready_after_removal(&mut self, node: &Node, db: DbId, key: &[u8]) {
        self.has_waiters |= node.connections().waiters().any();
        self.waited_for(db, key);
    }

    /// Records a deletion by the server itself. It is logged as `words`, whose last element is the key.
    pub(crate) fn delete(&mut self, node: &Node, db: DbId, words: &[&[u8]; 2], event: Event) {
        self.push(db, words);
        // The keys of a lost slot live on in another node of the cluster.
        let is_gone = event != Event::Delete;
        if node.records_changes() && is_gone {
            self.removals.push(Removal {
                db,
                key: words[1].into(),
                members: None,
                is_deleted: true,
            });
        }
        self.mark_ready_after_removal(node, db, words[1]);
        if node.telemetry().access_flags().enabled() & access_flags::CHANGES != 0 {
            self.changed_cached(node, words[1].into(), 0);
        }
        if node.notifies() && is_gone {
            let at = self.events_begin.min(self.events.len());
            self.events.insert(at, Notification::new(db, event, words[1]));
            self.events_begin = at + 1;
        }
    }

    /// Notifies subscribers, blocked clients and caching clients of `events`.
    pub(crate) fn announce(&mut self, node: &Node, db: DbId, key: &[u8], events: &[SubkeyEvent]) {
        for SubkeyEvent { event, subkeys } in events {
            self.notify(db, key, *event);
            self.name_fields(node, subkeys.iter().map(|subkey| &**subkey));
        }
        if !events.is_empty()
            && node.telemetry().access_flags().enabled() & access_flags::CHANGES != 0
        {
            self.changed_cached(node, key.into(), 0);
        }
    }

    /// Queues the invalidation of `key`, which client `by` changed. The key's shard must be locked.
    pub(crate) fn changed_cached(&mut self, node: &Node, key: Box<[u8]>, by: u64) {
        self.cached.extend(node.connections().tracking().change(key, by));
    }

    /// Sends the pending invalidation messages while the locks are still held.
    #[inline]
    pub(crate) fn send_invalidations(&mut self, node: &Node) {
        if !self.cached.is_empty() {
            node.connections().invalidate_keys(&self.cached);
            self.cached.clear();
        }
        if std::mem::take(&mut self.all_cached) {
            node.connections().invalidate_caches(Urgency::AfterCommit);
        }
    }

    /// Finishes a command and adds its change to the batch. In the common case of a single, already encoded command,
    /// appends it directly to the log.
    #[inline]
    pub(crate) fn end(&mut self, node: &Node, db: DbId, request: Request<'_>) {
        self.count_changes(node, request);
        if self.in_transaction {
            return self.join_transaction(node, db, request);
        }
        if !node.originates() {
            return;
        }
        // A command that has changed nothing, or has suppressed its entry, logs nothing itself.
        let encoded = match self.logging {
            Logging::Verbatim if self.dirty > 0 => request.canonical().map(|bytes| (db, bytes)),
            Logging::Replacement => self.replaced.single(),
            _ => return,
        };
        // The batch may already have deletions of expired keys, which must precede the command in the log.
        match encoded.filter(|_| self.batched == 0) {
            Some((db, bytes)) => {
                self.appended = Some(node.role().log().append_command(db.number(), bytes));
            }
            None => self.join(db, request),
        }
    }

    /// Like [`Effects::end`], and then calls `follow`, which can add to the batch. It gets the command's replacement.
    pub(crate) fn end_in_batch(
        &mut self,
        node: &Node,
        db: DbId,
        request: Request<'_>,
        follow: impl FnOnce(&mut Effects, Option<&[u8]>),
    ) {
        self.count_changes(node, request);
        self.join_transaction(node, db, request);
        let replaced = std::mem::take(&mut self.replaced);
        follow(self, (self.logging != Logging::Verbatim).then_some(&replaced.bytes));
        self.replaced = replaced;
    }

    #[inline]
    fn count_changes(&self, node: &Node, request: Request<'_>) {
        if self.dirty > 0 {
            node.data().add_changes(self.dirty);
            if node.telemetry().access_flags().enabled() & access_flags::PANICS != 0 {
                node.panic_if_requested(request);
            }
        }
    }

    /// Adds the finished command's change to the batch.
    fn join(&mut self, db: DbId, request: Request<'_>) {
        match self.logging {
            Logging::Verbatim
                if let Some(bytes) = request.canonical().filter(|_| self.dirty > 0) =>
            {
                self.batch.encoded(db.number(), bytes);
                self.batched += 1;
            }
            Logging::Verbatim if self.dirty > 0 => {
                self.batch.start_command(Some(db.number()), request.len());
                (0..request.len()).for_each(|at| self.batch.argument(request.argument(at)));
                self.batched += 1;
            }
            Logging::Replacement => {
                self.batched += self.replaced.commands.len();
                self.replaced.join(&mut self.batch);
            }
            _ => {}
        }
    }

    /// Finishes a command of a transaction or script, whose propagation targets may be restricted.
    fn join_transaction(&mut self, node: &Node, db: DbId, request: Request<'_>) {
        let mark =
            if node.originates() { self.propagation.mark(&mut self.batch, db) } else { None };
        self.join(db, request);
        if let Some((targets, mark)) = mark {
            self.propagation.part(&mut self.batch, targets, mark);
            self.batched = self.batch.commands();
        }
    }

    /// Restricts the propagation targets of subsequent commands until the script finishes.
    pub(crate) fn restrict_targets(&mut self, targets: Targets) {
        self.propagation.choose(targets);
    }

    /// Propagates subsequent commands to all targets.
    pub(crate) fn reset_targets(&mut self) {
        self.propagation.choose_all();
    }

    /// Makes room for `bytes` in the batch of a transaction.
    pub(crate) fn reserve_batch(&mut self, bytes: usize) {
        self.batch.reserve(bytes);
    }

    /// Returns the number of pending log bytes.
    pub(crate) fn logged_bytes(&self) -> usize {
        self.batch.bytes().len()
    }

    /// Appends the batch to the log, publishes events and sends invalidation messages. The locks must still be held.
    /// Returns the end of the log if anything was appended.
    ///
    /// Outside a transaction, the commands in the batch are independent: they are the server's own deletions, or
    /// expired keys found by a command such as `SCAN`.
    #[inline]
    pub(crate) fn perform(&mut self, node: &Node) -> Option<Offset> {
        self.perform_in(node, Written::Anywhere)
    }

    /// Like [`Effects::perform`], for effects that are limited to the shards of `written`.
    #[inline]
    pub(crate) fn perform_in(&mut self, node: &Node, written: Written<'_, '_>) -> Option<Offset> {
        let end = self.log_and_publish(node, self.in_transaction, written);
        self.send_invalidations(node);
        end
    }

    /// Like [`Effects::perform`], but the effects are atomic for log readers: several commands are wrapped in `MULTI`
    /// and `EXEC`. `locks` has every shard that was changed, if it is given.
    #[inline]
    pub(crate) fn perform_command(
        &mut self,
        node: &Node,
        locks: Option<&keyspace::LockSet<'_>>,
    ) -> Option<Offset> {
        let end =
            self.log_and_publish(node, true, locks.map_or(Written::Anywhere, Written::Locked));
        self.send_invalidations(node);
        end
    }

    /// Performs all effects except invalidation messages. If `one` is set, the batch is logged atomically.
    #[inline]
    pub(crate) fn log_and_publish(
        &mut self,
        node: &Node,
        one: bool,
        written: Written<'_, '_>,
    ) -> Option<Offset> {
        let mut end = self.appended.take();
        if self.batched > 0 {
            let _guard = PanicGuard::new(node, "appending to the replication log", true);
            // The records of a change listener must reach a replica together with the writes that they describe.
            let framed = (one || !self.operations.is_empty()) && self.batched > 1;
            if node.originates() {
                self.batch.finish(if framed { Framing::Transaction } else { Framing::Plain });
                end = Some(match self.propagation.take_detours() {
                    Some(detours) => node.role().log().append_with_overrides(&self.batch, detours),
                    None => node.role().log().append(&self.batch),
                });
            }
            self.batch.begin();
            self.batched = 0;
        }
        // After the append, so that the journal never has an operation that is not in the log.
        if !self.operations.is_empty() {
            node.commit_operations(&mut self.operations);
        }
        // While the shards are still locked, so that any read that sees the write also waits for its commit.
        if let Some(end) = end.filter(|_| node.commits_replies()) {
            node.record_write(end, written);
        }
        (self.in_transaction, self.is_speculative) = (false, false);
        // Last, because a voter holds a message until the end of the log, as of its arrival, is committed.
        if !self.events.is_empty() || !self.messages.is_empty() {
            self.publish(node);
        }
        end
    }

    fn publish(&mut self, node: &Node) {
        let mut messages = std::mem::take(&mut self.messages).into_iter().peekable();
        for (at, notification) in self.events.drain(..).enumerate() {
            while let Some((_, message)) = messages.next_if(|(events, _)| *events <= at) {
                message.send(node);
            }
            node.notify_keyspace(&notification);
        }
        for (_, message) in messages {
            message.send(node);
        }
        self.events.shrink_to(EVENTS_RETAINED);
    }
}
