//! Running one command.

use super::PreparedRequest;
use super::batch::lock_and_prefetch;
use super::key_checks::ExecutionPath;
use super::refusal::{admissible, is_foreign_protocol};
use super::script::ScriptRequest;
use super::worker::Worker;
use crate::args::Request;
use crate::command::{CommandEntry, Scope};
use crate::connections::session::{ReplyMode, Session};
use crate::connections::transaction;
use crate::context::Outcome;
use crate::data::reservations::ReservedBy;
use crate::error::CommandError;
use crate::gates::{self, Admission, Verdict};
use crate::memory::evict::EvictionResult;
use crate::memory::process::Room;
use keyspace::LockSet;
use resp::reply::Writer;
use spec::Flag;
use std::panic::{AssertUnwindSafe, catch_unwind};

impl Worker<'_> {
    /// Runs `request` for `session` and appends the reply to `out`. Called inside a request batch.
    ///
    /// A panic is a bug. It is caught here and returned as an error reply. If it may have left the dataset
    /// inconsistent, the node has already been marked as [failed](crate::data::failure).
    pub fn execute(
        &mut self,
        session: &mut Session,
        prepared: &PreparedRequest,
        request: Request<'_>,
        out: &mut Vec<u8>,
    ) -> Outcome {
        let start = out.len();
        if session.reply_mode == ReplyMode::SkipNext {
            session.reply_mode = ReplyMode::SkipThis;
        }
        let ran = catch_unwind(AssertUnwindSafe(|| self.dispatch(session, prepared, request, out)));
        let outcome = ran.unwrap_or_else(|panic| {
            self.recover(session);
            out.truncate(start);
            Writer::new(out, session.protocol).error(CommandError::of_panic(&*panic).wire());
            Outcome::Done
        });
        // The next steps wait for shards, so they follow `dispatch`, which has released all locks, even after a panic.
        if !self.large_values.reserved_keys.is_empty() {
            self.end_long_read();
        }
        if !self.deferred.is_empty() {
            self.serve_deferred();
        }
        if matches!(outcome, Outcome::Blocked)
            && let Some(migration) = session.leaving.take()
        {
            self.hand_off(migration);
        }
        if session.reply_mode != ReplyMode::On {
            withhold(session, prepared, &outcome, start, out);
        }
        outcome
    }

    /// Releases the keys of a [long read](crate::context::long_read). Its references have been dropped with its locks.
    #[cold]
    fn end_long_read(&mut self) {
        let keys = std::mem::take(&mut self.large_values.reserved_keys);
        let reservations = self.node.data().reservations();
        reservations.release_keys(keys.iter().map(|key| &**key));
        if reservations.take_held_back() {
            self.serve_delayed_clients();
        }
    }

    #[inline]
    fn dispatch(
        &mut self,
        session: &mut Session,
        prepared: &PreparedRequest,
        request: Request<'_>,
        out: &mut Vec<u8>,
    ) -> Outcome {
        let command = match admissible(prepared, request) {
            Ok(command) => command,
            // These errors are also sent to unauthenticated clients, as in Redis.
            Err(CommandError::UnknownCommand { name, .. }) if is_foreign_protocol(&name) => {
                tracing::warn!(
                    "Possible SECURITY ATTACK: closed the connection from {}, which sent an HTTP \
                     request (POST or Host:). A web page may be attempting cross-protocol \
                     scripting. Check which hosts can reach this port",
                    session.info.address
                );
                return Outcome::Abort;
            }
            Err(error) => return self.refuse(session, prepared.command, &error, out),
        };
        // The key's slot, and with it the shard to lock, may have changed. The retry prepares the request again.
        if prepared.is_outdated() {
            return Outcome::Parked;
        }
        self.begin_timing(command, prepared.next_is_same);
        self.update_own_gates(command);
        let case = Admission { node: self.node, session, command, request };
        let only = command.is_one_key.then_some(prepared.location.slot);
        let verdict = gates::check(case, self.own_gates, only);
        // A delayed request counts as blocked until it passes or is refused. The shared flag is written only for a
        // change.
        if matches!(verdict, Verdict::Wait) != session.postponed {
            session.postponed = !session.postponed;
            session.info.set_blocked(session.postponed);
        }
        match verdict {
            Verdict::Wait if let Some(end) = self.dismiss(session, command, out) => return end,
            Verdict::Pass => {}
            Verdict::Wait => return self.forward_or_park(session, command, request, out),
            Verdict::Refuse(error) => {
                let passed = self.forward_in_cluster(session, command, request, &error, out);
                return passed.unwrap_or_else(|| self.refuse(session, Some(command), &error, out));
            }
        }
        if let Some(queue) = &session.queue {
            if command.flags.has(Flag::RunsQueued) {
                let previous = session.info.last_command();
                let outcome = self.exec(session, command, request, out);
                // A transaction shows itself once it has its locks, but it can be refused earlier, or be parked later.
                let is_parked = matches!(outcome, Outcome::Parked);
                show_command(session, if is_parked { previous } else { command.index });
                return outcome;
            }
            if !command.flags.has(Flag::NotQueued) {
                if self.awaits_queue_room(queue, request) {
                    return Outcome::Parked;
                }
                show_command(session, command.index);
                return match transaction::enqueue(session, command, request) {
                    Ok(()) => {
                        Writer::new(out, session.protocol).simple("QUEUED");
                        Outcome::Done
                    }
                    Err(error) => self.refuse(session, Some(command), &error, out),
                };
            }
        }
        self.lock_and_run(session, command, prepared, request, out)
    }

    /// Evicts keys if needed before `command` runs, and evaluates the per-thread admission checks.
    #[allow(clippy::inline_always, reason = "it runs for every request")]
    #[inline(always)]
    pub(super) fn update_own_gates(&mut self, command: &CommandEntry) {
        self.own_gates = 0;
        if self.node.active_gates() & gates::LIMITED != 0 {
            self.apply_tier_offload_all();
            self.own_gates = match self.enforce_maxmemory() {
                EvictionResult::None => self.gates_without_memory(command),
                EvictionResult::Waiting => command.gates.0 & gates::FULL,
                EvictionResult::Enough | EvictionResult::Later => 0,
            };
        }
        if command.gates.0 & gates::FULL != 0 && self.node.is_full() {
            self.own_gates |= gates::FULL;
        }
    }

    /// Returns the checks that are active while nothing can be evicted. Redis allows some writes above `maxmemory`, which
    /// must stop at the limit of the process.
    #[cold]
    fn gates_without_memory(&self, command: &CommandEntry) -> u32 {
        gates::MEMORY
            | match self.node.room() {
                Room::Enough => 0,
                Room::Soon => gates::when(command.may_allocate(), gates::FULL),
                Room::Occupied | Room::Short(_) => gates::EXHAUSTED,
            }
    }

    /// Runs the admission checks for `request`, including the per-thread ones.
    #[inline]
    pub(super) fn check_admission(
        &self,
        session: &Session,
        command: &CommandEntry,
        request: Request<'_>,
    ) -> Verdict {
        gates::check(Admission { node: self.node, session, command, request }, self.own_gates, None)
    }

    #[inline]
    fn lock_and_run(
        &mut self,
        session: &mut Session,
        command: &'static CommandEntry,
        prepared: &PreparedRequest,
        request: Request<'_>,
        out: &mut Vec<u8>,
    ) -> Outcome {
        let keyspace = self.node.data().keyspace();
        let scope = command.scope_of(request);
        if scope == Scope::All {
            show_command(session, command.index);
            return if command.flags.has(Flag::RunsScript) {
                self.run_script(session, command, ScriptRequest { prepared, request }, out)
            } else {
                self.run_exclusive(session, command, request, out)
            };
        }
        let locks = if scope == Scope::Keys {
            if command.is_one_key {
                LockSet::one(keyspace, prepared.location.shard())
            } else {
                lock_and_prefetch(keyspace, session.db, command.keys(request).map(|(_, key)| key))
            }
        } else {
            Some(LockSet::none(keyspace))
        };
        let Some(mut locks) = locks else { return Outcome::Parked };
        let mut call = self.call(session, &mut locks, None, out);
        if let Err(obstacle) = call.prepare_keys(ExecutionPath::Single, command, request) {
            return call.handle_obstacle(obstacle, command, request);
        }
        show_command(call.session, command.index);
        let outcome = call.run_and_finish(command, request, prepared.first(request));
        // The admission check has made the reply wait for the end of the log. A completed read depends only on the
        // writes to its own shards, which cannot change while they are still locked.
        if self.node.commits_replies()
            && command.flags.has(Flag::ReadOnly)
            && matches!(outcome, Outcome::Done)
        {
            self.node.narrow_hold(&session.info, &locks);
        }
        outcome
    }

    /// Runs a command under the exclusive keyspace lock.
    pub(super) fn run_exclusive(
        &mut self,
        session: &mut Session,
        command: &'static CommandEntry,
        request: Request<'_>,
        out: &mut Vec<u8>,
    ) -> Outcome {
        let ran = self.try_with_exclusive(
            self.changes_role(session, command, request),
            |worker, exclusive| {
                // The node's state may have changed during the wait for the lock.
                match worker.check_admission(session, command, request) {
                    Verdict::Pass => {}
                    Verdict::Wait => return Outcome::Parked,
                    Verdict::Refuse(error) => {
                        return worker.refuse(session, Some(command), &error, out);
                    }
                }
                let mut locks = LockSet::all(worker.node.data().keyspace());
                let mut call = worker.call(session, &mut locks, Some(exclusive), out);
                if let Err(obstacle) = call.prepare_keys(ExecutionPath::Single, command, request) {
                    return call.handle_obstacle(obstacle, command, request);
                }
                call.run_and_finish(command, request, None)
            },
        );
        ran.unwrap_or_else(|| self.await_exclusive(session, command, request, out))
    }

    /// Handles a command that has not got exclusive access, because of a long script or a slow command.
    pub(super) fn await_exclusive(
        &mut self,
        session: &mut Session,
        command: &'static CommandEntry,
        request: Request<'_>,
        out: &mut Vec<u8>,
    ) -> Outcome {
        // Only a script causes `BUSY`. Behind a slow command, the request is simply retried.
        if self.node.data().keyspace().global_lock.is_reserved() {
            self.hold_back(ReservedBy::Script, session, command, request, out)
        } else {
            Outcome::Parked
        }
    }
}

/// Sets the last command that `CLIENT LIST` reports. A parked command is not reported, because the commands of other
/// clients can still precede it.
#[inline]
pub(super) fn show_command(session: &Session, index: usize) {
    session.info.set_last_command(index);
}

/// Discards the reply that begins at `start`, if `CLIENT REPLY` requires that.
#[cold]
fn withhold(
    session: &mut Session,
    prepared: &PreparedRequest,
    outcome: &Outcome,
    start: usize,
    out: &mut Vec<u8>,
) {
    // Subscriptions are confirmed by pushes, which are not replies.
    let pushes = prepared.command.is_some_and(|command| command.flags.has(Flag::RepliesByPush));
    let start = if pushes && session.queue.is_none() { out.len() } else { start };
    match session.reply_mode {
        ReplyMode::On => {}
        // CLIENT REPLY SKIP itself, which has just run, gets no reply either.
        ReplyMode::Off | ReplyMode::SkipNext => out.truncate(start),
        // The reply is skipped when it arrives.
        ReplyMode::SkipThis if matches!(outcome, Outcome::Blocked) => {}
        ReplyMode::SkipThis if !matches!(outcome, Outcome::Parked) => {
            out.truncate(start);
            session.reply_mode = ReplyMode::On;
        }
        // A parked request runs again, and its reply must be skipped then.
        ReplyMode::SkipThis => session.reply_mode = ReplyMode::SkipNext,
    }
}
