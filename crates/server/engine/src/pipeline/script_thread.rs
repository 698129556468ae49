//! The script thread, which runs long scripts outside the event loops.
//!
//! A script or function first runs [speculatively](super::speculative) on its client's event loop. If it runs for more than
//! [`SPECULATION_US_MAX`], or does something that cannot be undone, it is rolled back and its request is passed to the script
//! thread ([`crate::scripts::long_scripts`]). So is an `EXEC` that contains a script. The connection blocks as if on a key, and
//! its event loop continues.
//!
//! On the script thread, a script may run indefinitely and holds no locks between commands. Each command locks its
//! shards as usual and [reserves](crate::data::reservations) them until the script has finished and its effects are in the log. No
//! client sees partial results, and the log order is a valid serial order. A command that needs the entire keyspace
//! reserves all shards. The global keyspace lock is also reserved, so no other thread can get exclusive access.
//!
//! A command that needs a reserved shard is parked or, once the script has exceeded `busy-reply-threshold`, rejected
//! with `BUSY`.

use super::call::Call;
use super::key_checks::ExecutionPath;
use super::worker::Worker;
use crate::args::Request;
use crate::command::{CommandEntry, Scope};
use crate::connections::blocking::{Wait, Waiter};
use crate::connections::client::ClientFlag;
use crate::connections::mailbox::Answer;
use crate::connections::session::{Blocked, Session};
use crate::context::Outcome;
use crate::data::reservations::ReservedBy;
use crate::error::CommandError;
use crate::gates::Verdict;
use crate::keys::KeyLocation;
use crate::memory::cold_store::MemoryUse;
use crate::node::Node;
use crate::process::placement::{Slices, place};
use crate::scripts::long_scripts::ScriptJob;
use base::thread::OnPanic;
use keyspace::{LockSet, Reservation, SHARD_COUNT};
use smallvec::SmallVec;
use spec::Flag;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::{self, Thread};
use std::time::Duration;

/// How long a script may occupy its event loop, in microseconds.
pub(super) const SPECULATION_US_MAX: u64 = 2_000;
/// The polling interval for conditions that have no wake-up.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// How long the next script waits, so that clients delayed by the previous one run first.
const GIVE_WAY: Duration = Duration::from_micros(100);

/// Starts the script thread.
pub(super) fn start(node: &Node) -> io::Result<Thread> {
    let node = node.shared().ok_or(io::ErrorKind::NotFound)?;
    let body = move || {
        place(&[&node.settings().server_cpulist]);
        node.services().take_slices(Slices::Background);
        let Some(mut worker) = Worker::new(&node) else {
            return tracing::error!(
                "Cannot start the script thread: all worker slots are in use. This is a bug; please report it."
            );
        };
        loop {
            if let Some(job) = node.scripts().long_scripts().next() {
                let activity = &node.connections().loops().slow_commands().script;
                activity.track(base::clock::monotonic(), || worker.run_script_job(job));
            } else {
                worker.tidy_programs();
                thread::park();
            }
        }
    };
    let started = base::thread::spawn("script", OnPanic::ExitProcess, body)?;
    Ok(started.thread().clone())
}

impl<'n> Worker<'n> {
    /// Handles a command that conflicts with a reservation. It receives `BUSY` if a script has run for too long, and is
    /// parked otherwise. A role change, which Sentinel depends on, kills a long script that has only read.
    #[cold]
    pub(super) fn hold_back(
        &mut self,
        reserved_by: ReservedBy,
        session: &mut Session,
        command: &'static CommandEntry,
        request: Request<'_>,
        out: &mut Vec<u8>,
    ) -> Outcome {
        // A role change that stops the script waits for its end instead of failing with `BUSY`.
        let is_killed = reserved_by == ReservedBy::Script
            && self.changes_role(session, command, request)
            && self.make_way(session, command, request);
        if reserved_by == ReservedBy::Script
            && !is_killed
            && let Some(busy) = self.node.scripts().long_scripts().refusal()
        {
            return self.refuse(session, Some(command), &busy, out);
        }
        self.node.data().reservations().note_held_back();
        session.postponed = true;
        session.info.set_blocked(true);
        Outcome::Parked
    }

    /// Makes way for a role change, and returns whether the script will stop. One that has written stops only if another
    /// node takes over, because its changes cannot be undone.
    fn make_way(
        &self,
        session: &Session,
        command: &'static CommandEntry,
        request: Request<'_>,
    ) -> bool {
        let role = self.node.role();
        let is_failover = if role.is_voter() {
            // With arguments, the command may still be refused. `in_sync` includes this node, so a successor needs 2.
            command.full_name == "failover"
                && request.len() == 1
                && role.lossless().status().in_sync > 1
        } else {
            // A sentinel that sends anything but `REPLICAOF NO ONE` demotes this node, so another one is the primary.
            let is_promotion = |(command, request): (&CommandEntry, Request<'_>)| {
                command.flags.has(Flag::ChangesRole)
                    && request.len() == 3
                    && request.argument(1).eq_ignore_ascii_case(b"no")
            };
            session.info.is_sentinel()
                && !self.node.commands_of(session, command, request).any(is_promotion)
        };
        let scripts = self.node.scripts().long_scripts();
        if is_failover && !role.is_replica() { scripts.abandon() } else { scripts.make_way() }
    }

    /// Prepares the keys of a request, and passes it to the script thread.
    #[cold]
    pub(super) fn start_on_script_thread(
        &mut self,
        session: &mut Session,
        command: &'static CommandEntry,
        request: Request<'_>,
        out: &mut Vec<u8>,
    ) -> Outcome {
        let mut locks = LockSet::none(self.node.data().keyspace());
        let mut call = self.call(session, &mut locks, None, out);
        if let Err(obstacle) = call.prepare_keys(ExecutionPath::Handoff, command, request) {
            return call.handle_obstacle(obstacle, command, request);
        }
        drop(locks);
        self.send_to_script_thread(session, command, request, out)
    }

    /// Passes a request whose keys have been prepared to the script thread.
    #[cold]
    pub(super) fn send_to_script_thread(
        &mut self,
        session: &mut Session,
        command: &'static CommandEntry,
        request: Request<'_>,
        out: &mut Vec<u8>,
    ) -> Outcome {
        if let Some(busy) = self.node.scripts().long_scripts().refusal() {
            return self.refuse(session, Some(command), &busy, out);
        }
        let waiting = session.wait(command.index, request, Wait::for_itself());
        // `lend` leaves a placeholder, and only that is blocked. The real session returns with the reply.
        let own = Box::new(session.lend());
        session.blocked = Some(Blocked::Keys(Arc::clone(&waiting)));
        match self
            .node
            .scripts()
            .long_scripts()
            .send(ScriptJob { waiting, session: own }, || start(self.node))
        {
            Ok(()) => Outcome::Blocked,
            Err(job) => {
                *session = *job.session;
                self.refuse(session, Some(command), &CommandError::Internal, out)
            }
        }
    }

    /// Runs a request from an event loop and replies to it. Called outside a request batch.
    pub(crate) fn run_script_job(&mut self, job: ScriptJob) {
        let ScriptJob { waiting, mut session } = job;
        let (command, request) = self.request_of(&waiting);
        let mut reply = Vec::new();
        self.enter();
        let run = || self.run_on_script_thread(&mut session, command, request, &mut reply);
        let mut outcome = catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|_| {
            self.recover(&mut session);
            reply = CommandError::Internal.reply();
            Outcome::Done
        });
        if std::mem::take(&mut self.is_script_abandoned) {
            // The reply of a transaction would report writes that are not in the log.
            reply.clear();
            outcome = Outcome::Abort;
        }
        if !self.deferred.is_empty() {
            self.serve_deferred();
        }
        self.leave();
        // The reply may wait for the AOF and the replicas, and no event loop flushes the log for this thread.
        self.node.flush_log();
        self.reply_to_script_job(&waiting, session, outcome, reply);
        if self.resume_delayed_clients() {
            thread::park_timeout(GIVE_WAY);
        }
        self.node.scripts().long_scripts().give_way();
    }

    fn reply_to_script_job(
        &self,
        waiting: &Arc<Waiter>,
        mut session: Box<Session>,
        outcome: Outcome,
        reply: Vec<u8>,
    ) {
        session.runs_locally = false;
        if waiting.claim() {
            let tag = session.last_write;
            self.node.connections().loops().answer(
                Arc::clone(waiting),
                Answer::Ran(session, outcome, reply),
                tag,
            );
        } else {
            // The connection has closed, and its event loop could clean up only the placeholder.
            self.node.end_session(&mut session);
        }
    }

    /// Replies `BUSY` to all queued requests, which have waited long enough.
    #[cold]
    pub(super) fn reject_script_jobs(&mut self) {
        while let Some(busy) = self.node.scripts().long_scripts().refusal()
            && let Some(ScriptJob { waiting, mut session }) =
                self.node.scripts().long_scripts().next()
        {
            let mut reply = Vec::new();
            let (command, _) = self.request_of(&waiting);
            let outcome = self.refuse(&mut session, Some(command), &busy, &mut reply);
            self.reply_to_script_job(&waiting, session, outcome, reply);
        }
    }

    /// Rejects a request, or returns it to its event loop if that will forward it.
    pub(super) fn refuse_on_script_thread(
        &mut self,
        session: &mut Session,
        command: &'static CommandEntry,
        error: &CommandError,
        out: &mut Vec<u8>,
    ) -> Outcome {
        if matches!(error, CommandError::Redirect(_))
            && self.debugger.is_none()
            && self.node.forwards_in_cluster(&session.info)
        {
            // A forwarded request is retried with delays, and for a limited time.
            session.is_forwarded_next = session.info.has(ClientFlag::AllShards);
            return Outcome::Parked;
        }
        self.refuse(session, Some(command), error, out)
    }

    pub(super) fn run_on_script_thread(
        &mut self,
        session: &mut Session,
        command: &'static CommandEntry,
        request: Request<'_>,
        out: &mut Vec<u8>,
    ) -> Outcome {
        loop {
            let reservation = self.reserve();
            // The node's state may have changed during the wait.
            self.update_own_gates(command);
            let verdict = match self.check_admission(session, command, request) {
                Verdict::Pass if command.flags.has(Flag::RunsQueued) => {
                    self.exec_refusal(session).map_or(Verdict::Pass, Verdict::Refuse)
                }
                verdict => verdict,
            };
            match verdict {
                Verdict::Pass => {
                    return self.run_with_reservations(&reservation, session, out, |call| {
                        if call.worker.is_debugging_synchronously() {
                            call.reserve_all_shards(&reservation);
                        }
                        if let Err(obstacle) =
                            call.prepare_keys(ExecutionPath::ScriptThread, command, request)
                        {
                            return call.handle_obstacle(obstacle, command, request);
                        }
                        call.run_prepared(command, request)
                    });
                }
                Verdict::Refuse(error) => {
                    return self.refuse_on_script_thread(session, command, &error, out);
                }
                // Only the event loop can forward or redirect a request to the new primary.
                Verdict::Wait if self.debugger.is_none() && self.node.is_changing_role() => {
                    return Outcome::Parked;
                }
                Verdict::Wait => {
                    // Ending the pause may need exclusive access, which the reservation and the batch would both
                    // prevent.
                    drop(reservation);
                    self.leave();
                    thread::park_timeout(POLL_INTERVAL);
                    self.enter();
                }
            }
        }
    }

    /// Reserves the global keyspace lock, leaving the request batch while it waits.
    pub(super) fn reserve(&mut self) -> Reservation<'n> {
        self.leave();
        let reservation = self.node.data().keyspace().global_lock.reserve();
        self.enter();
        reservation
    }

    /// Runs `action` with a call whose commands reserve the shards that they access, then releases the shards. The
    /// global keyspace lock must be reserved.
    pub(super) fn run_with_reservations<T>(
        &mut self,
        reservation: &Reservation<'_>,
        session: &mut Session,
        out: &mut Vec<u8>,
        action: impl FnOnce(&mut Call<'_, 'n>) -> T,
    ) -> T {
        self.holds_reservations = true;
        let mut locks = LockSet::none(self.node.data().keyspace());
        let mut call = self.call(session, &mut locks, None, out);
        call.program = Some(reservation);
        let result = action(&mut call);
        // `end_script` locks each shard that has an undo log.
        drop(locks);
        self.end_script();
        result
    }

    /// Releases the reservations of the script that ran on this thread, if any. Its effects must be in the log.
    pub(super) fn end_script(&mut self) {
        // Before the release, so that no write of another client enters an undo log.
        self.commit_reserved();
        self.not_local = None;
        if std::mem::take(&mut self.holds_reservations) {
            self.node.data().reservations().release_shards();
        }
    }

    /// Waits while the script is suspended. Leaves the request batch so that other threads are not blocked.
    pub(super) fn wait_while_halted(&mut self) {
        while self.node.scripts().long_scripts().is_halted() {
            self.reader_slot.leave();
            thread::park_timeout(POLL_INTERVAL);
            self.reader_slot.enter();
        }
    }

    /// Resumes the clients that were delayed by the released reservations. Returns whether there were any.
    pub(super) fn resume_delayed_clients(&mut self) -> bool {
        if !self.node.data().reservations().take_held_back() {
            return false;
        }
        self.enter();
        self.serve_delayed_clients();
        self.leave();
        true
    }

    /// Retries all blocked and parked requests. Must be called inside a request batch, without locks.
    pub(super) fn serve_delayed_clients(&mut self) {
        self.effects.begin(self.node);
        self.effects.everything_ready();
        self.serve_removal_waiters();
        self.node.connections().loops().wake();
    }
}

impl Call<'_, '_> {
    /// Runs a script or a transaction on the script thread, once its keys are prepared.
    fn run_prepared(&mut self, command: &'static CommandEntry, request: Request<'_>) -> Outcome {
        if self.session.info.has(ClientFlag::AllShards) {
            // A script of an endpoint client may reach a key of another node. It then sets `not_local`, and is rolled
            // back so that it can be forwarded or refused without partial effects.
            self.worker.allow_rollback();
        }
        if command.flags.has(Flag::RunsQueued) {
            return self.exec(command, request);
        }
        let outcome = self.run_any(command, request, None);
        if let Some(error) = self.worker.not_local.take() {
            self.worker.roll_back_reserved();
            return self.worker.refuse_on_script_thread(self.session, command, &error, self.reply);
        }
        self.finish();
        outcome
    }

    /// Like [`Call::run`], but takes its own locks on the script thread.
    #[inline]
    pub(super) fn run_next(
        &mut self,
        command: &'static CommandEntry,
        request: Request<'_>,
        first: Option<(&[u8], KeyLocation)>,
    ) -> Outcome {
        match self.program {
            Some(program) => self.run_reserving(program, command, request, first),
            None => self.run(command, request, first),
        }
    }

    /// Runs a command of a script. The shards that it accesses stay reserved until the script finishes.
    fn run_reserving(
        &mut self,
        program: &Reservation<'_>,
        command: &'static CommandEntry,
        request: Request<'_>,
        first: Option<(&[u8], KeyLocation)>,
    ) -> Outcome {
        if command.scope_of(request) == Scope::All {
            // The shards of its keys need their undo logs.
            self.reserve_key_shards(command, request);
            self.unlock_shards();
            self.reserve_all_shards(program);
            return self.run_exclusive(program, command, request);
        }
        if command.flags.has(Flag::EntersShards) {
            self.reserve_all_shards(program);
        }
        self.reserve_key_shards(command, request);
        let outcome = match self.await_values(command, request) {
            Ok(()) => self.run(command, request, first),
            Err(limit) => {
                self.worker.refuse(self.session, Some(command), &limit.into(), self.reply)
            }
        };
        self.unlock_shards();
        // A script can load or create values faster than they are offloaded.
        self.worker.node.memory().await_free(MemoryUse::Reads);
        outcome
    }

    /// Locks and reserves the shards of the command's keys.
    pub(super) fn reserve_key_shards(&mut self, command: &CommandEntry, request: Request<'_>) {
        let reservations = self.worker.node.data().reservations();
        let keys = || command.keys(request).map(|(_, key)| key);
        let shards = keys().map(|key| KeyLocation::of(key).shard()).collect();
        self.take(shards, || reservations.holds_any_key(keys()));
        let db = Some(self.session.db);
        let mut linked = self.worker.node.linked_shards(self.locks, db, command, request);
        if !linked.is_empty() {
            // The reservations prevent changes of the links while the shards are unlocked.
            linked.extend(keys().map(|key| KeyLocation::of(key).shard()));
            self.unlock_shards();
            self.take(linked, || false);
        }
    }

    /// Unlocks the script's shards, which stay reserved.
    pub(super) fn unlock_shards(&mut self) {
        *self.locks = LockSet::none(self.worker.node.data().keyspace());
    }

    /// Locks and reserves `shards`, once none of the command's keys is being migrated.
    pub(super) fn take(&mut self, mut shards: SmallVec<[u16; 8]>, moves: impl Fn() -> bool) {
        let node = self.worker.node;
        loop {
            // MIGRATE and long reads reserve their keys under the same locks, so `moves` is exact only while those are
            // held.
            match LockSet::keys(node.data().keyspace(), &mut shards) {
                Some(locks) if !moves() => {
                    shards.iter().for_each(|&shard| node.data().reservations().take(shard));
                    *self.locks = locks;
                    return self.start_lasting_undo_logs(&shards);
                }
                // The migrating thread needs the key's lock.
                Some(locks) => {
                    drop(locks);
                    thread::park_timeout(POLL_INTERVAL);
                }
                // Shard locks are held only briefly.
                None => thread::yield_now(),
            }
        }
    }

    /// Reserves all shards and waits for running key migrations. No new ones can start.
    fn reserve_all_shards(&mut self, program: &Reservation<'_>) {
        let node = self.worker.node;
        if !node.data().reservations().holds_all() {
            self.worker.reader_slot.leave();
            // Exclusive access replaces the locks of all shards: no command is between its reservation check and its
            // end.
            let exclusive = program.exclusive();
            (0..SHARD_COUNT).for_each(|shard| node.data().reservations().take(shard));
            drop(exclusive);
            self.worker.reader_slot.enter();
        }
        while node.data().reservations().any_keys() {
            thread::park_timeout(POLL_INTERVAL);
        }
    }

    /// Runs a command with exclusive access. The time remains the script's start time.
    fn run_exclusive(
        &mut self,
        program: &Reservation<'_>,
        command: &'static CommandEntry,
        request: Request<'_>,
    ) -> Outcome {
        self.worker.reader_slot.leave();
        let exclusive = program.exclusive();
        let mut locks = LockSet::all(self.worker.node.data().keyspace());
        let mut call = Call {
            worker: &mut *self.worker,
            session: &mut *self.session,
            locks: &mut locks,
            exclusive: Some(&exclusive),
            program: None,
            reply: &mut *self.reply,
        };
        let outcome = call.run(command, request, None);
        drop(locks);
        drop(exclusive);
        self.worker.reader_slot.enter();
        outcome
    }
}
