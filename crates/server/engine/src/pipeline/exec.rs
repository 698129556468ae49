//! `EXEC`: runs the queued commands under one lock set, or on the [script thread](super::script_thread) if they include a
//! script.

use super::call::Call;
use super::deferral::{UNRESERVED_REQUEST_BYTES, batch_write_bytes};
use super::key_checks::ExecutionPath;
use super::prepare;
use super::run::show_command;
use super::worker::Worker;
use crate::args::Request;
use crate::budget::{Budget, Exceeded};
use crate::command::CommandEntry;
use crate::connections::session::{Queue, Session, WatchedKeys};
use crate::connections::tracking;
use crate::connections::transaction;
use crate::context::Outcome;
use crate::data::slots::named_in;
use crate::error::CommandError;
use crate::gates::{self, Verdict};
use crate::keys::KeyLocation;
use crate::memory::pressure::Overdraft;
use acl::{Context, Denial};
use keyspace::LockSet;
use resp::reply::Writer;
use spec::Flag;

/// The least free memory that a transaction needs, in bytes.
struct Shortage(usize);

impl Worker<'_> {
    pub(super) fn exec(
        &mut self,
        session: &mut Session,
        command: &'static CommandEntry,
        request: Request<'_>,
        out: &mut Vec<u8>,
    ) -> Outcome {
        let Some(queue) = &session.queue else { return Outcome::Done };
        if queue.broken {
            self.account(session, command, Request::new(&[], &[]), true, 0);
            return self.answer_refusal(session, Some(command), &CommandError::ExecAbort, out);
        }
        if let Some(outcome) = self.forward_if_requested(session, command, request, out) {
            return outcome;
        }
        if let Some(error) = self.exec_refusal(session) {
            return self.refuse(session, Some(command), &error, out);
        }
        if self.awaits_rerun(session) {
            return Outcome::Parked;
        }
        let Some(queue) = &session.queue else { return Outcome::Done };
        // The commands check the memory as they run, so the room is not retained.
        if queue.len_bytes > UNRESERVED_REQUEST_BYTES
            && gates::runs_any(self.node, session, command, |queued| {
                queued.may_allocate() || queued.flags.has(Flag::RunsScript)
            })
            && self.reserve_or_defer(batch_write_bytes(self.node, queue.len_bytes)).is_none()
        {
            return Outcome::Parked;
        }
        if queue.runs_script {
            return self.start_on_script_thread(session, command, request, out);
        }
        let keyspace = self.node.data().keyspace();
        let transaction::LockPlan { all, mut shards, follows_links } =
            transaction::lock_plan(self.node, queue, session.watched.as_deref());
        let path = ExecutionPath::Transaction { follows_links };
        if all {
            let ran = self.try_with_exclusive(
                self.changes_role(session, command, request),
                |worker, exclusive| {
                    // The node's state may have changed during the wait for the lock.
                    let refusal = match worker.check_admission(session, command, request) {
                        Verdict::Pass => worker.exec_refusal(session),
                        Verdict::Wait => return Outcome::Parked,
                        Verdict::Refuse(error) => Some(error),
                    };
                    if let Some(error) = refusal {
                        return worker.refuse(session, Some(command), &error, out);
                    }
                    let mut locks = LockSet::all(keyspace);
                    worker
                        .call(session, &mut locks, Some(exclusive), out)
                        .prepare_and_exec(path, command, request)
                },
            );
            return ran.unwrap_or_else(|| self.await_exclusive(session, command, request, out));
        }
        let Some(mut locks) = LockSet::keys(keyspace, &mut shards) else { return Outcome::Parked };
        self.call(session, &mut locks, None, out).prepare_and_exec(path, command, request)
    }

    /// Returns the error that prevents the queued commands from running; the node's state may have changed since they
    /// were queued. All commands are checked up front, so that a transaction runs completely or not at all.
    pub(super) fn exec_refusal(&mut self, session: &mut Session) -> Option<CommandError> {
        // With the queue in the session, the checks would treat each command as one that is being queued.
        let queue = session.queue.take()?;
        session.executing = true;
        let refusal = queue.requests.iter().find_map(|owned| {
            let request = owned.request();
            let queued = self.node.table().resolve(request)?;
            match self.check_admission(session, queued, request) {
                Verdict::Refuse(error) => Some(error),
                // Delays were decided for `EXEC` as a whole, so only refusals matter.
                Verdict::Pass | Verdict::Wait => self.refuse_script(session, queued, request),
            }
        });
        session.executing = false;
        session.queue = Some(queue);
        refusal
    }
}

impl Call<'_, '_> {
    fn prepare_and_exec(
        &mut self,
        path: ExecutionPath,
        command: &'static CommandEntry,
        request: Request<'_>,
    ) -> Outcome {
        match self.prepare_keys(path, command, request) {
            Ok(()) => self.exec(command, request),
            Err(obstacle) => self.handle_obstacle(obstacle, command, request),
        }
    }

    /// Runs the transaction, whose keys have been prepared.
    pub(super) fn exec(&mut self, command: &'static CommandEntry, request: Request<'_>) -> Outcome {
        show_command(self.session, command.index);
        let nothing = Request::new(&[], &[]);
        let start = self.reply.len();
        let began_us = self.worker.clock_us;
        let asks_until = self.session.asks_until;
        let db = self.session.db;
        let queue = transaction::take_queue(self.session).unwrap_or_default();
        // ASKING before MULTI also applies to the scripts in the transaction.
        self.session.asks_until = asks_until;
        let watched = self.session.watched.take();
        let ran = if watched.as_deref().is_some_and(|watched| self.end_watch(watched)) {
            Writer::new(self.reply, self.session.protocol).null_array();
            Ok(Outcome::Done)
        } else {
            self.run_queued(command, &queue)
        };
        if let Some(error) = self.worker.not_local.take() {
            self.worker.roll_back_reserved();
            self.reply.truncate(start);
            self.session.select(db);
            return self.repeat_or_refuse(command, queue, watched.is_some(), &error);
        }
        let outcome = match ran {
            Ok(outcome) => outcome,
            Err(Shortage(bytes)) => {
                self.discard_reply(start, Exceeded::ProcessMemory, false);
                // The reads may have deleted expired keys.
                self.finish();
                return self.rerun_or_refuse(command, queue, watched, bytes);
            }
        };
        self.session.rerun_bytes = 0;
        if self.worker.node.connections().monitors().any() {
            self.worker.feed_exec(self.session, request.argument(0));
        }
        self.session.asks_until = 0;
        let node = self.worker.node;
        if node.examines_for_cluster() {
            node.examine(self.session, named_in(node, &queue.requests));
        }
        // The duration of EXEC includes its commands.
        self.worker.clock_us = began_us;
        self.worker.account(self.session, command, nothing, false, 0);
        if self.worker.node.telemetry().counts_slots() {
            let (slot, sent) = self.worker.node.slot_of_all(&queue.requests);
            let spent = self.worker.clock_us.saturating_sub(began_us);
            self.worker.note_slot(self.session, slot, spent, sent, self.reply.len() - start);
        }
        self.finish();
        outcome
    }

    /// Handles a transaction that was rolled back, because one of its scripts has failed with `error`.
    #[cold]
    fn repeat_or_refuse(
        &mut self,
        command: &'static CommandEntry,
        queue: Box<Queue>,
        was_watching: bool,
        error: &CommandError,
    ) -> Outcome {
        self.session.asks_until = 0;
        if was_watching && matches!(error, CommandError::Redirect(_)) {
            // The keys are no longer watched, so the client has to start again.
            Writer::new(self.reply, self.session.protocol).null_array();
            return Outcome::Done;
        }
        transaction::restore_queue(self.session, queue);
        self.worker.refuse_on_script_thread(self.session, command, error, self.reply)
    }

    /// Calls `action` while the shards of the watched keys are locked.
    fn with_watched<T>(
        &mut self,
        watched: &WatchedKeys,
        action: impl FnOnce(&mut LockSet<'_>) -> T,
    ) -> T {
        if self.program.is_none() {
            return action(self.locks);
        }
        let shards = watched.keys.iter().map(|(_, key)| KeyLocation::of(key).shard()).collect();
        self.take(shards, || false);
        let result = action(self.locks);
        self.unlock_shards();
        result
    }

    /// Unwatches the keys, and returns whether one of them has changed.
    fn end_watch(&mut self, watched: &WatchedKeys) -> bool {
        self.session.info.set_watching(0);
        self.with_watched(watched, |locks| {
            let dirty = is_dirty(watched, locks);
            for (db, key) in &watched.keys {
                if let Some(shard) = locks.shard(KeyLocation::of(key).shard()) {
                    shard.unwatch(*db, key, &watched.flag);
                }
            }
            dirty
        })
    }

    /// Handles a transaction that has run out of memory before its first change.
    #[cold]
    fn rerun_or_refuse(
        &mut self,
        command: &'static CommandEntry,
        queue: Box<Queue>,
        watched: Option<Box<WatchedKeys>>,
        needed_bytes: usize,
    ) -> Outcome {
        if !self.worker.plan_rerun(self.session, needed_bytes) {
            let error = Exceeded::ProcessMemory.into();
            return self.worker.refuse(self.session, Some(command), &error, self.reply);
        }
        transaction::restore_queue(self.session, queue);
        if let Some(watched) = watched {
            // The shards have been locked or reserved since the keys were found unchanged, so no change is missed.
            let now = self.worker.now;
            self.with_watched(&watched, |locks| {
                for (db, key) in &watched.keys {
                    if let Some(shard) = locks.shard(KeyLocation::of(key).shard()) {
                        shard.watch(*db, key, &watched.flag, now);
                    }
                }
            });
            self.session.info.set_watching(u32::try_from(watched.keys.len()).unwrap_or(u32::MAX));
            self.session.watched = Some(watched);
        }
        Outcome::Parked
    }

    /// Runs the commands, and writes their replies.
    ///
    /// # Errors
    /// Stops if memory runs out while nothing has changed. A later command might delete what a failed read should return.
    fn run_queued(
        &mut self,
        command: &'static CommandEntry,
        queue: &Queue,
    ) -> Result<Outcome, Shortage> {
        let start = self.reply.len();
        let budget = Budget::new(self.worker.node, self.session, command);
        Writer::new(self.reply, self.session.protocol).array(queue.requests.len());
        self.worker.effects.begin_transaction();
        if queue.writes && queue.len_bytes > UNRESERVED_REQUEST_BYTES {
            self.worker.effects.reserve_batch(queue.len_bytes + queue.len_bytes / 16);
        }
        self.session.executing = true;
        let mut outcome = Outcome::Done;
        let mut overdraft = Overdraft::default();
        let mut has_only_read = true;
        self.worker.unmet_bytes = 0;
        for owned in &queue.requests {
            // Release the shards that the previous command locked, so that the next one can lock them.
            self.locks.release();
            let request = owned.request();
            let prepared = prepare(self.worker.node.table(), request);
            let Some(queued) = prepared.command else { continue };
            let one = if self.is_still_permitted(queued, request)
                && self.has_memory_for(queued, &mut overdraft)
            {
                self.run_in_transaction(queued, request, prepared.first(request))
            } else {
                Outcome::Done
            };
            if matches!(one, Outcome::Close | Outcome::Abort | Outcome::Overflow) {
                outcome = one;
            }
            if self.worker.not_local.is_some() {
                break;
            }
            // This precedes the update below: the command that has run out of memory has changed nothing, even if it is
            // a write.
            if has_only_read && self.worker.unmet_bytes > 0 {
                self.session.executing = false;
                return Err(Shortage(self.worker.unmet_bytes));
            }
            // After any other command, the transaction can no longer run again, and must complete.
            has_only_read &= queued.is_repeatable_read();
            match budget.check_replies(self.reply, start) {
                Ok(()) => {}
                Err(Exceeded::ProcessMemory) if has_only_read => {
                    self.session.executing = false;
                    return Err(Shortage(budget.needed_bytes()));
                }
                // The transaction still completes, but its reply is too large to send.
                Err(limit) => outcome = self.discard_reply(start, limit, true),
            }
        }
        self.session.executing = false;
        self.session.info.remove_tracking(tracking::flag::CACHING);
        Ok(outcome)
    }

    /// Returns whether the process can survive a queued command. If not, writes the error as its reply.
    #[inline]
    fn has_memory_for(
        &mut self,
        command: &'static CommandEntry,
        overdraft: &mut Overdraft,
    ) -> bool {
        // A replayed transaction must apply whatever its primary has run.
        let is_refused = command.may_allocate()
            && !self.session.is_replaying
            && overdraft.is_exceeded(self.worker.node);
        if is_refused {
            self.worker.refuse(
                self.session,
                Some(command),
                &Exceeded::ProcessMemory.into(),
                self.reply,
            );
        }
        !is_refused
    }

    /// Returns whether the user may still run a queued command. If not, writes the error as its reply.
    #[inline]
    fn is_still_permitted(&mut self, command: &'static CommandEntry, request: Request<'_>) -> bool {
        if self.session.info.login.is_free() {
            return true;
        }
        let accounts = self.worker.node.connections().accounts();
        let acl_request = command.acl_request(request, self.worker.node, self.session.db);
        let permitted = accounts.permit(self.session, acl_request, Context::Multi);
        let Err(denial) = permitted else { return true };
        let reason = match denial {
            Denial::Command => "no permission to execute the command or subcommand",
            Denial::Key(_) => "no permission to touch the specified keys",
            Denial::Channel(_) => "no permission to access one of the channels used as arguments",
            Denial::Database(_) => "no permission to access the database",
        };
        let text = format!(
            "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC \
             call. This command is no longer allowed for the following reason: {reason}"
        );
        self.worker.refuse(self.session, Some(command), &CommandError::Text(text), self.reply);
        false
    }
}

/// Returns whether a watched key has changed or expired since it was watched.
fn is_dirty(watched: &WatchedKeys, locks: &mut LockSet<'_>) -> bool {
    let now = base::clock::unix();
    watched.flag.is_dirty()
        || watched.keys.iter().any(|(db, key)| {
            let shard = locks.shard(KeyLocation::of(key).shard());
            shard.is_some_and(|shard| shard.has_expired_watched(*db, key, &watched.flag, now))
        })
}
