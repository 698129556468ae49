//! A call: the commands that run for one session under one set of locks.
//!
//! The thread that holds the locks creates a call for a client's command, `EXEC`, a served waiter, the replication
//! stream, a file or the end of a migration. The commands [run](Call::run) in order, and their effects are performed as
//! a unit [at the end](Call::finish), still under the locks.

use super::worker::Worker;
use crate::args::{Args, Request};
use crate::budget::{Budget, Exceeded};
use crate::command::CommandEntry;
use crate::connections::client::ClientFlag;
use crate::connections::session::{Blocked, Session};
use crate::connections::tracking;
use crate::context::{Context, Outcome};
use crate::error::{CommandError, CommandResult};
use crate::keys::{ExpiredMembers, KeyLocation, KeyRecords, Keys, LookupEffects};
use crate::node::PanicGuard;
use keyspace::{DbId, Exclusive, LockSet, Reservation};
use resp::reply::Writer;
use spec::Flag;

/// The context in which commands are called.
pub(super) struct Call<'a, 'n> {
    /// The worker that runs the commands and collects their effects.
    pub(super) worker: &'a mut Worker<'n>,
    pub(super) session: &'a mut Session,
    pub(super) locks: &'a mut LockSet<'n>,
    /// The exclusive keyspace lock, if it is held.
    pub(super) exclusive: Option<&'a Exclusive<'a>>,
    /// Set on the script thread, where commands reserve their shards and can get exclusive access on demand.
    pub(super) program: Option<&'a Reservation<'a>>,
    /// The buffer that replies are appended to.
    pub(super) reply: &'a mut Vec<u8>,
}

impl<'n> Worker<'n> {
    /// Creates a call for `session` under `locks`.
    #[inline]
    pub(super) fn call<'a>(
        &'a mut self,
        session: &'a mut Session,
        locks: &'a mut LockSet<'n>,
        exclusive: Option<&'a Exclusive<'a>>,
        reply: &'a mut Vec<u8>,
    ) -> Call<'a, 'n> {
        // This must happen under the locks, before any read of a tracking connection is recorded.
        if session.info.tracks(tracking::flag::ON)
            && let Some(mailbox) =
                self.node.connections().loops().mailboxes().get(session.info.loop_index())
        {
            session.mail_mark = mailbox.sent();
        }
        Call { worker: self, session, locks, exclusive, program: None, reply }
    }
}

impl Call<'_, '_> {
    /// Runs the handler of `command`. `first` is the first key with its location, if known.
    pub(super) fn run(
        &mut self,
        command: &'static CommandEntry,
        request: Request<'_>,
        first: Option<(&[u8], KeyLocation)>,
    ) -> Outcome {
        let start = self.reply.len();
        let node = self.worker.node;
        let now = self.worker.now;
        let session = &mut *self.session;
        // Monitors have already seen the request of a served waiter, when it blocked.
        let is_monitored = node.connections().monitors().any() && !session.served;
        self.worker.effects.begin(node);
        // Earlier changes of the transaction are not in the log yet either.
        let changes = command.may_change || self.worker.effects.has_unlogged_changes();
        let guard = PanicGuard::new(node, &command.full_name, changes);
        let db = session.db;
        let protocol = session.protocol;
        let mut outcome = Outcome::Done;
        let budget = Budget::new(node, session, command);
        let mut cx = Context {
            node,
            session,
            keys: Keys::new(node, self.locks, db, now, first, &guard.changes),
            exclusive: self.exclusive,
            effects: &mut self.worker.effects,
            large_values: &mut self.worker.large_values,
            forward: &mut self.worker.forward,
            budget: &budget,
            reply: Writer::limited(self.reply, protocol, &budget),
            now,
            command,
            outcome: &mut outcome,
        };
        configure_lookups(&mut cx, request);
        let mut args = Args::new(request, command.name_words);
        let mut result = (command.command.run)(&mut cx, &mut args);
        let left = cx.keys.finish();
        self.collect_effects(left, db, request, &result);
        // As in Redis, the line shows the database after the command.
        if is_monitored && !matches!(outcome, Outcome::Parked) {
            self.worker.effects.feed_monitors(node, self.session, &command.command.spec, request);
        }
        // The reply writer drops what exceeds the budget, so a handler can succeed with an incomplete reply. A command
        // that lacked only the memory of the process, and has not written, may get it in a later run.
        if let Err(limit) = budget.status()
            && matches!(outcome, Outcome::Done)
        {
            let has_written = result.is_ok() && command.flags.has(Flag::Write);
            outcome = self.discard_reply(start, limit, has_written);
            if limit == Exceeded::ProcessMemory && !has_written && self.defer(command, &budget) {
                return Outcome::Parked;
            }
            result = Err(limit.into());
        }
        self.complete(command, request, &result, outcome, start)
    }

    /// Returns whether a command that has run out of memory runs again later. Otherwise counts it as refused.
    #[cold]
    fn defer(&mut self, command: &CommandEntry, budget: &Budget<'_>) -> bool {
        let session = &*self.session;
        // Only a client's own request is still in the input buffer, from which it can run again.
        let is_request = !session.executing && !session.served && session.script_us.is_none();
        // A write can run again only if it has left no change in the batch, which the second run would repeat.
        let is_repeatable = if command.flags.has(Flag::Write) {
            !self.worker.effects.has_unlogged_changes()
        } else {
            command.is_repeatable_read()
        };
        // The enclosing transaction or script may be rerun instead, as a whole.
        if is_repeatable && session.executing {
            self.worker.unmet_bytes = budget.needed_bytes();
        }
        let is_deferred =
            is_request && is_repeatable && self.worker.defer_for_memory(budget.needed_bytes());
        self.worker.node.memory().process().refused_requests.add((!is_deferred).into());
        is_deferred
    }

    /// Frees the reply that begins at `start` and has exceeded `limit`. An error would be untrue for a command that
    /// `has_written`, so its connection is closed, as for the output buffer limit.
    #[cold]
    pub(super) fn discard_reply(
        &mut self,
        start: usize,
        limit: Exceeded,
        has_written: bool,
    ) -> Outcome {
        self.reply.truncate(start);
        // The later replies of a transaction need the capacity.
        if !self.session.executing {
            self.reply.shrink_to_fit();
        }
        if has_written || limit == Exceeded::OutputBuffer {
            Outcome::Overflow
        } else {
            Outcome::Done
        }
    }

    /// Handles the result of a command whose reply begins at `start`, and accounts for the command.
    #[inline]
    fn complete(
        &mut self,
        command: &'static CommandEntry,
        request: Request<'_>,
        result: &CommandResult,
        outcome: Outcome,
        start: usize,
    ) -> Outcome {
        if self.session.info.tracks(tracking::flag::ON) {
            self.track(command, request, &outcome);
        }
        let failed = result.is_err();
        if let Err(error) = result {
            self.answer_error(start, error);
        }
        // A command that blocks on a key is counted when its wait ends.
        let keys = match &self.session.blocked {
            Some(Blocked::Keys(waiting)) => !waiting.has_run,
            _ => false,
        };
        if !(matches!(outcome, Outcome::Blocked) && (keys || self.session.served)) {
            let shared = self.worker.large_values.reply.as_ref().map_or(0, |text| text.len() + 2);
            let reply_bytes = self.reply.len().saturating_sub(start) + shared;
            self.worker.account(self.session, command, request, failed, reply_bytes);
        }
        outcome
    }

    /// Replaces the reply that begins at `start` with `error`.
    #[cold]
    fn answer_error(&mut self, start: usize, error: &CommandError) {
        self.reply.truncate(start);
        let text = error.wire();
        self.worker.node.telemetry().stats().count_error(&text);
        self.worker.stats.errors.add(1);
        Writer::new(self.reply, self.session.protocol).error(text);
    }

    /// Runs a single command and finishes the call.
    #[inline]
    pub(super) fn run_and_finish(
        &mut self,
        command: &'static CommandEntry,
        request: Request<'_>,
        first: Option<(&[u8], KeyLocation)>,
    ) -> Outcome {
        let outcome = self.run(command, request, first);
        self.finish();
        outcome
    }

    /// Records the keys that a tracking connection has read.
    #[cold]
    fn track(&mut self, command: &'static CommandEntry, request: Request<'_>, outcome: &Outcome) {
        if self.session.info.has(ClientFlag::Polls) && command.flags.has(Flag::Write) {
            return self.note_poll(command, request);
        }
        let session = &*self.session;
        if command.flags.has(Flag::ReadOnly) && !matches!(outcome, Outcome::Blocked) {
            let keys = command.keys(request).map(|(_, key)| key);
            let connections = self.worker.node.connections();
            let tracking = connections.tracking();
            let settings = self.worker.node.settings();
            tracking.note_reads(connections.clients(), &session.info, keys);
            tracking.limit(settings, connections.clients(), connections.loops());
            if self.worker.node.is_memory_critical() {
                tracking.shrink(connections.clients(), connections.loops());
            }
        }
        // CLIENT CACHING applies to the next command or transaction.
        let ends = session.queue.is_none() && !session.executing;
        if ends && !command.flags.has(Flag::KeepsCaching) {
            session.info.remove_tracking(tracking::flag::CACHING);
        }
    }

    /// Registers a poll link whose pop has found nothing. Otherwise passes on its turns for the queues that it has not reached.
    fn note_poll(&mut self, command: &'static CommandEntry, request: Request<'_>) {
        let db = self.session.db;
        let keys = command.keys(request).map(|(_, key)| key);
        if self.worker.effects.dirty() == 0 {
            let waiters = self.worker.node.connections().waiters();
            waiters.add_poller(keys.map(|key| (db, key.into())), self.session.info.id);
        } else if command.keys(request).nth(1).is_some() {
            keys.for_each(|key| self.worker.effects.waited_for(db, key));
        }
    }

    /// Collects a command's effects: first those of its lookups, then the declared ones.
    #[inline]
    fn collect_effects(
        &mut self,
        left: LookupEffects,
        db: DbId,
        request: Request<'_>,
        result: &CommandResult,
    ) {
        if left.hits > 0 {
            self.worker.stats.hits.add(left.hits);
        }
        if left.misses > 0 {
            self.worker.stats.misses.add(left.misses);
        }
        match left.noted {
            Some(noted) => self.collect_key_records(*noted, db, request, result),
            None => self.worker.effects.end(self.worker.node, db, request),
        }
    }

    #[cold]
    fn collect_key_records(
        &mut self,
        noted: KeyRecords,
        db: DbId,
        request: Request<'_>,
        result: &CommandResult,
    ) {
        let Worker { node, effects, .. } = &mut *self.worker;
        if !noted.events.is_empty() {
            effects.noted(noted.events);
        }
        for (db, key) in &noted.expired {
            effects.expired(node, *db, key);
        }
        for ExpiredMembers { db, key, kind, members, emptied } in &noted.ended {
            effects.fields_expired(node, *db, key, *kind, members, *emptied);
        }
        effects.end_recorded(node, self.locks, noted.recording, db, request, result);
        for key in noted.changed {
            effects.changed_cached(node, key, self.session.info.id);
        }
    }

    /// Performs the effects of the commands and serves the clients that they unblock.
    #[allow(clippy::inline_always, reason = "it runs for every request")]
    #[inline(always)]
    pub(super) fn finish(&mut self) {
        if self.worker.is_script_abandoned {
            return self.worker.discard_effects();
        }
        // The script thread unlocks its shards between commands.
        let locks = self.program.is_none().then_some(&*self.locks);
        if let Some(end) = self.worker.effects.perform_command(self.worker.node, locks) {
            self.session.note_write(end, self.worker.node.role().barrier().generation());
        }
        // Waiters run after the command is logged, so that a pop follows the push that has served it.
        if self.worker.effects.has_ready() {
            self.worker.serve(self.locks, self.exclusive);
        }
    }
}

/// Sets how the lookups of a command treat expired keys and access clocks. Doing this in place avoids a copy of [`Keys`].
#[inline]
fn configure_lookups(cx: &mut Context<'_>, request: Request<'_>) {
    let Context { node, session, keys, command, .. } = cx;
    if session.no_touch {
        keys.without_touching();
    }
    // Writable replicas and change listeners both turn `expires` off, so the usual write pays for only one branch.
    if !keys.expires() && command.flags.has(Flag::Write) {
        keys.ending_in_a_pause();
        if node.role().is_replica() && !session.info.primary {
            node.data().own_keys().note(session.db, command.keys(request).map(|(_, key)| key));
        } else if node.records_changes() && !session.is_replaying {
            keys.start_recording();
        }
    }
    if session.is_replaying {
        keys.replaying();
    } else if node.is_in_import_mode() && session.info.has(ClientFlag::ImportSource) {
        keys.showing_expired();
    }
}
