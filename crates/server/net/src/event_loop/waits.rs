//! Suspended connections: those that are parked, and those that wait for keys, replicas or the AOF.

use super::LoopState;
use crate::connection::Suspension;
use base::{Millis, Offset};
use engine::Session;
use engine::budget::Uncounted;
use engine::connections::blocking::Waiter;
use engine::connections::client::ClientFlag;
use engine::connections::copies::NO_FILE;
use engine::connections::mailbox::Answer;
use engine::connections::session::Blocked;
use engine::context::Outcome;
use resp::reply::Writer;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

/// The error for a client that is unblocked by CLIENT UNBLOCK with ERROR.
const UNBLOCKED: &str = "UNBLOCKED client unblocked via CLIENT UNBLOCK";
/// The error for blocked clients when a plain REPLICAOF demotes the server.
const ROLE_CHANGED: &str = "UNBLOCKED force unblock from blocking operation, instance state changed \
                            (master -> replica?)";
/// How long an event loop sleeps while clients are paused, in milliseconds. It is also woken when the pause ends.
const PAUSED_SLEEP_MS: u64 = 10;

/// Suspended connections, indexed by what resumes them, so that waiting connections cost nothing per iteration. A
/// connection that has reached its output limit for the iteration, or waits for values on disk, is in none of the lists.
#[derive(Debug, Default)]
pub(super) struct WaitLists {
    /// Connections parked on a briefly held lock. They are retried in the next iteration.
    parked: Vec<usize>,
    /// Connections parked by a pause, a full log or a migrating key. They are retried periodically.
    postponed: Vec<usize>,
    /// Connections that wait for replicas or the AOF.
    for_copies: BTreeSet<usize>,
    /// Blocked connections, ordered by the monotonic time of their next recheck.
    by_time: BTreeSet<(Millis, usize)>,
    /// The earliest time at which postponed sessions are retried.
    retry_at: Millis,
    /// Connections that wait for memory, and the time of their next poll.
    pub(super) for_memory: VecDeque<usize>,
    pub(super) poll_at: Millis,
    /// The time until which spare threads are reserved for the clients whose last command was not slow.
    pub(super) spare_reserved_until: Millis,
    /// The time until which no input is received before it is admitted.
    pub(super) reads_directly_until: Option<Millis>,
}

impl WaitLists {
    /// Returns whether any session is waiting for a briefly held lock.
    pub(super) fn any_parked(&self) -> bool {
        !self.parked.is_empty()
    }

    /// Returns the time of the next recheck or retry.
    pub(super) fn wake_at(&self) -> Option<Millis> {
        let postponed = (!self.postponed.is_empty()).then_some(self.retry_at);
        let next = self.by_time.first().map(|(at, _)| *at).into_iter().chain(postponed).min();
        if self.for_memory.is_empty() {
            return next;
        }
        Some(next.map_or(self.poll_at, |at| at.min(self.poll_at)))
    }

    /// Adds a connection to those whose demands are polled.
    pub(super) fn await_memory(&mut self, slot: usize) {
        if !self.for_memory.contains(&slot) {
            self.for_memory.push_back(slot);
        }
    }

    /// Retries the postponed sessions in this iteration, which started at `now`.
    pub(super) fn retry_now(&mut self, now: Millis) {
        self.retry_at = now;
    }

    /// Removes the blocked connection in `slot`, whose recheck was scheduled for `at`.
    fn leave(&mut self, slot: usize, at: Option<Millis>) {
        self.for_copies.remove(&slot);
        if let Some(at) = at {
            self.by_time.remove(&(at, slot));
        }
    }

    /// Like [`WaitLists::leave`], for a connection that also leaves the event loop.
    pub(super) fn forget(&mut self, slot: usize, at: Option<Millis>) {
        self.leave(slot, at);
        self.for_memory.retain(|&waiting| waiting != slot);
        self.parked.retain(|&parked| parked != slot);
        self.postponed.retain(|&postponed| postponed != slot);
    }
}

/// Takes back the session that a script has used, and turns the answers after which the request runs again into `Moved`.
fn take_answer(session: &mut Session, waiting: &Waiter, answer: Answer) -> (Answer, Outcome) {
    match answer {
        Answer::Ran(own, Outcome::Parked, _) => {
            // The script thread has returned the request because the role or the slot's owner is changing.
            *session = *own;
            (Answer::Moved, Outcome::Done)
        }
        Answer::Ran(own, outcome, reply) => {
            *session = *own;
            (Answer::Served(reply), outcome)
        }
        // A client of the endpoint continues to wait on the next primary.
        Answer::RoleChanged
            if session.info.has(ClientFlag::AllShards) && !waiting.keys.is_empty() =>
        {
            (Answer::Moved, Outcome::Done)
        }
        answer => (answer, Outcome::Done),
    }
}

impl LoopState<'_> {
    /// Suspends a connection. Its input after the last executed request is parsed again later.
    pub(super) fn hold(&mut self, slot: usize, hold: Suspension) {
        let Some(connection) = self.slots[slot].as_mut() else { return };
        connection.hold = hold;
        connection.rewind();
        let session = &connection.session;
        let for_copies = matches!(session.blocked, Some(Blocked::Replicas { .. }));
        // A client that waits for its own command to finish does not count as blocked.
        let waits = hold == Suspension::Blocked
            || matches!(&session.blocked, Some(Blocked::Keys(waiting)) if !waiting.keys.is_empty());
        session.info.set_blocked(waits || session.postponed);
        session.info.set(ClientFlag::WaitsForCopies, for_copies);
        match hold {
            Suspension::Parked if session.postponed => self.waits.postponed.push(slot),
            Suspension::Parked => self.waits.parked.push(slot),
            Suspension::Blocked => {
                if for_copies {
                    self.waits.for_copies.insert(slot);
                }
                self.schedule_recheck(slot);
            }
            Suspension::Memory => self.waits.await_memory(slot),
            Suspension::Executing
            | Suspension::Skipping
            | Suspension::Forwarding
            | Suspension::Writing
            | Suspension::Unread
            | Suspension::None => {}
        }
    }

    /// Resumes a connection.
    pub(super) fn resume(&mut self, slot: usize) {
        let Some(connection) = self.slots[slot].as_mut() else { return };
        connection.hold = Suspension::None;
        connection.session.info.set_blocked(false);
        connection.session.info.set(ClientFlag::WaitsForCopies, false);
        self.waits.leave(slot, connection.recheck_at.take());
        if !connection.queued {
            connection.queued = true;
            self.ready.push(slot);
        }
    }

    /// Retries the request of a connection, unless it no longer waits for that.
    pub(super) fn resume_if_parked(&mut self, slot: usize) {
        if self.slots[slot].as_ref().is_some_and(|one| one.hold == Suspension::Parked) {
            self.resume(slot);
        }
    }

    /// Retries parked connections, and rechecks the blocked connections that are due.
    #[inline]
    pub(super) fn retry_held(&mut self) {
        let waits = &self.waits;
        if waits.any_parked()
            || !waits.postponed.is_empty()
            || !waits.by_time.is_empty()
            || !waits.for_memory.is_empty()
        {
            self.retry_each_held();
        }
    }

    #[inline(never)]
    fn retry_each_held(&mut self) {
        if !self.waits.for_memory.is_empty() && self.now >= self.waits.poll_at {
            self.poll_demands();
        }
        let mut again = std::mem::take(&mut self.waits.parked);
        if self.now >= self.waits.retry_at && !self.waits.postponed.is_empty() {
            again.append(&mut self.waits.postponed);
            // Each of these can postpone requests for a long time, so retrying in every iteration would waste CPU time.
            // If none applies, the cause is probably over, and the next retry is not delayed.
            let is_pausing = self.node.is_paused(self.now)
                || self.node.active_gates() & engine::gates::RESUBSCRIBING != 0
                || self.node.role().is_replica()
                || self.node.is_full()
                || self.node.memory().process().is_full()
                || self.node.memory().cold_store().is_some()
                || self.node.data().reservations().any()
                || self.node.data().slots().hold_some();
            if is_pausing {
                self.waits.retry_at = self.now + Millis(PAUSED_SLEEP_MS);
            }
        }
        for slot in again {
            self.resume_if_parked(slot);
        }
        while let Some(&(at, slot)) = self.waits.by_time.first()
            && at <= self.now
        {
            self.waits.by_time.pop_first();
            let Some(connection) = self.slots[slot].as_mut() else { continue };
            connection.recheck_at = None;
            if self.deadline_of(slot).is_some_and(|at| at <= self.now) {
                self.time_out(slot);
            } else {
                self.run_again(slot);
            }
            // It may still be blocked: another thread is trying to serve it, or its deadline has changed.
            self.schedule_recheck(slot);
        }
    }

    /// Schedules the next timed recheck of a blocked connection, no earlier than the next iteration.
    pub(super) fn schedule_recheck(&mut self, slot: usize) {
        let again_at = self.again_at(slot).into_iter().chain(self.deadline_of(slot)).min();
        let Some(connection) = self.slots[slot].as_mut() else { return };
        if let Some(at) = connection.recheck_at.take() {
            self.waits.by_time.remove(&(at, slot));
        }
        if connection.hold == Suspension::Blocked
            && let Some(at) = again_at
        {
            let at = at.max(self.now + Millis(1));
            connection.recheck_at = Some(at);
            self.waits.by_time.insert((at, slot));
        }
    }

    /// Executes a blocked request again if its retry time has been reached.
    fn run_again(&mut self, slot: usize) {
        let Some(connection) = self.slots[slot].as_ref() else { return };
        if let Some(Blocked::Keys(waiting)) = &connection.session.blocked
            && waiting.again_at().is_some_and(|at| at <= self.now)
            && self.worker.try_enter()
        {
            // No slow command has the global keyspace lock. Otherwise the next recheck runs the request.
            self.worker.leave();
            let waiting = Arc::clone(waiting);
            self.worker.serve_again(&waiting);
        }
    }

    /// Returns the time at which a blocked request is executed again even without an event.
    fn again_at(&self, slot: usize) -> Option<Millis> {
        match self.slots[slot].as_ref()?.session.blocked.as_ref()? {
            Blocked::Keys(waiting) => waiting.again_at(),
            Blocked::Replicas { .. } | Blocked::Shutdown => None,
        }
    }

    /// Returns the time at which a blocked connection times out.
    fn deadline_of(&self, slot: usize) -> Option<Millis> {
        match self.slots[slot].as_ref()?.session.blocked.as_ref()? {
            Blocked::Replicas { deadline, .. } => *deadline,
            Blocked::Keys(waiting) => waiting.deadline,
            Blocked::Shutdown => None,
        }
    }

    /// Checks the conditions of the connections that wait for replicas or the AOF.
    pub(super) fn recheck_blocked(&mut self) {
        for slot in self.waits.for_copies.clone() {
            let Some(connection) = self.slots[slot].as_ref() else { continue };
            let Some(Blocked::Replicas { copies, offset, .. }) = connection.session.blocked else {
                continue;
            };
            if self.node.role().is_replica() {
                let reports = self.node.role().replication().state().reports_demotion;
                self.fail_wait(slot, reports.then_some(ROLE_CHANGED), true);
            } else if copies.need_file() && !self.node.settings().appendonly.get() {
                self.fail_wait(slot, Some(NO_FILE), false);
            } else if copies.are_there(
                self.node.role(),
                self.node.persistence().append_only(),
                offset,
            ) {
                self.reply_to_wait(slot);
            }
        }
    }

    /// Handles the timeout of a blocked connection.
    fn time_out(&mut self, slot: usize) {
        let Some(connection) = self.slots[slot].as_ref() else { return };
        let Some(Blocked::Keys(waiting)) = &connection.session.blocked else {
            return self.reply_to_wait(slot);
        };
        // If another thread is serving the client right now, its reply arrives through the mailbox.
        if waiting.claim() {
            let waiting = Arc::clone(waiting);
            self.node.connections().waiters().remove(&waiting);
            self.end_wait(slot, &waiting, Answer::TimedOut, Offset(0));
        }
    }

    /// Replies to a connection that was blocked on a key. The wait must already have been claimed.
    pub(super) fn end_wait(
        &mut self,
        slot: usize,
        waiting: &Arc<Waiter>,
        answer: Answer,
        tag: Offset,
    ) {
        let Some(connection) = self.slots[slot].as_mut() else { return };
        let session = &mut connection.session;
        match session.blocked.take() {
            // An answer to any other wait than the current one is outdated, and is ignored.
            Some(Blocked::Keys(own)) if Arc::ptr_eq(&own, waiting) => {}
            other => {
                session.blocked = other;
                return;
            }
        }
        let (answer, outcome) = take_answer(session, waiting, answer);
        let close = matches!(answer, Answer::RoleChanged);
        let line = |text: &str| format!("-{text}\r\n").into_bytes();
        let reply = match answer {
            Answer::Served(reply) | Answer::Ran(_, _, reply) => reply,
            Answer::Moved => {
                connection.unread(waiting.request.request());
                self.mark_dirty(slot);
                return self.resume(slot);
            }
            Answer::Refused(text) => {
                self.worker.count_refused(waiting, &text);
                line(&text)
            }
            Answer::TimedOut => {
                self.worker.count_unserved(session, waiting, None);
                waiting.timeout_reply()
            }
            Answer::RoleChanged if !self.node.role().replication().state().reports_demotion => {
                Vec::new()
            }
            Answer::Unblocked | Answer::RoleChanged => {
                let text = if close { ROLE_CHANGED } else { UNBLOCKED };
                self.worker.count_unserved(session, waiting, Some(text));
                line(text)
            }
        };
        // The command has written on the thread that served it. The reply barrier and WAIT must cover that write too.
        if tag > session.last_write {
            session.note_write(tag, self.node.role().barrier().generation());
        }
        let reply_bytes = reply.len();
        if session.wants_late_reply() {
            connection.append_reply(reply);
        }
        if waiting.uncounted.get().is_some() {
            // The next reply can move the buffer into one of twice the size.
            connection.uncounted = Some(Uncounted::new(self.node, 4 * reply_bytes));
        }
        super::barrier::hold_late_reply(connection, self.node, !waiting.keys.is_empty());
        connection.closing |= close;
        self.resume(slot);
        self.after(slot, &outcome);
    }

    /// Handles CLIENT UNBLOCK for a connection that waits for replicas.
    pub(super) fn unblock(&mut self, slot: usize, with_error: bool) {
        let Some(connection) = self.slots[slot].as_mut() else { return };
        if !matches!(connection.session.blocked, Some(Blocked::Replicas { .. })) {
            return;
        }
        if !with_error {
            return self.reply_to_wait(slot);
        }
        self.fail_wait(slot, Some(UNBLOCKED), false);
    }

    /// Ends a wait for replicas with an error, or without a reply if the connection is closed.
    fn fail_wait(&mut self, slot: usize, error: Option<&str>, close: bool) {
        let Some(connection) = self.slots[slot].as_mut() else { return };
        if let Some(Blocked::Replicas { copies, .. }) = connection.session.blocked.take() {
            copies.note_waiting(self.node.role().replication(), false);
        }
        connection.closing |= close;
        self.send_deferred_reply(slot, |reply| {
            if let Some(text) = error {
                reply.error(text);
            }
        });
    }

    fn reply_to_wait(&mut self, slot: usize) {
        let Some(connection) = self.slots[slot].as_mut() else { return };
        let Some(Blocked::Replicas { copies, offset, .. }) = connection.session.blocked.take()
        else {
            return;
        };
        let node = self.node;
        copies.note_waiting(node.role().replication(), false);
        self.send_deferred_reply(slot, |reply| {
            copies.reply(node.role(), node.persistence().append_only(), offset, reply);
        });
    }

    /// Replies to a connection that waited for something other than keys, and resumes it.
    fn send_deferred_reply(&mut self, slot: usize, write: impl FnOnce(&mut Writer<'_>)) {
        let Some(connection) = self.slots[slot].as_mut() else { return };
        if connection.session.wants_late_reply() {
            write(&mut Writer::new(&mut connection.output, connection.session.protocol));
        }
        self.mark_dirty(slot);
        self.resume(slot);
    }

    /// Replies to a SHUTDOWN that failed.
    pub(super) fn shutdown_failed(&mut self, slot: usize) {
        let Some(connection) = self.slots[slot].as_mut() else { return };
        if connection.session.blocked.take().is_some() {
            self.send_deferred_reply(slot, |reply| {
                reply.error("ERR Errors trying to SHUTDOWN. Check logs.");
            });
        }
    }
}
