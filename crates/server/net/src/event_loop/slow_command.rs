//! Commands that may be slow, which run while a [spare thread](super::spare) monitors the event loop.
//!
//! The running thread retains only the connection of the command. If the spare thread takes over, the slot of that
//! connection stays reserved, and its messages are deferred until it returns. While all spare threads are in use, further
//! such commands are parked, so the event loop always serves quick commands and health checks.

use super::LoopState;
use super::absence::{DeferredMail, FinishedCommand};
use super::batches::{execute, is_runnable};
use super::spare::{Operation, Unmonitored};
use crate::connection::{Connection, Suspension};
use base::Millis;
use engine::connections::mailbox::{Message, Push};
use engine::connections::slow_commands::SlowRun;
use engine::connections::tracking::flag;
use engine::context::Outcome;
use engine::pipeline::{PendingRequest, RequestBatch};
use std::time::Duration;

/// A connection is closed if more pushes than this arrive during its command. It is the default limit of a subscriber.
const DEFERRED_BYTES_MAX: usize = 32 << 20;
/// After a slow command, its client waits for a tenth of its duration, up to this time.
const HEAD_START_MAX: Duration = Duration::from_millis(6);
/// How long the next free spare thread is reserved after a client has found none. It exceeds the interval of the retries.
const SPARE_RESERVATION: Millis = Millis(50);

/// The result of consecutive requests of one connection.
pub(super) struct Run {
    /// The index of the last request in its batch.
    last: usize,
    pub(super) outcome: Outcome,
    /// The offset of the last reply in the output buffer.
    pub(super) reply_at: usize,
}

/// Returns whether the next request of `connection` may run or wait for long.
#[inline]
pub(super) fn may_be_slow(connection: &Connection, pending: &PendingRequest) -> bool {
    let bytes = pending.end.wrapping_sub(connection.consumed);
    pending.prepared.command.is_some_and(|command| bytes > command.quick_bytes_max)
}

/// Returns whether the event loop has nothing to do between a successful command of `connection` and the next one.
fn can_continue(connection: &Connection) -> bool {
    let session = &connection.session;
    connection.forwarding.is_none()
        && !connection.has_much_output()
        && session.subscriptions.is_empty()
        && !session.info.tracks(flag::ON)
        && !session.info.is_ending()
}

impl LoopState<'_> {
    /// Runs request `at` of `batch`, and possibly the following ones. Returns the index of the last one.
    #[inline(never)]
    pub(super) fn run_monitored(&mut self, batch: &RequestBatch, at: usize) -> usize {
        let Some(Run { last, outcome, reply_at }) = self.execute_monitored(batch, at) else {
            return at;
        };
        if last > at {
            // The last request may be parked.
            self.mark_dirty(batch.pending[at].slot);
        }
        self.conclude(batch, last, &outcome, reply_at);
        last
    }

    /// Executes requests from `at` on. Returns `None` if they wait for a spare thread, or this thread was replaced.
    pub(super) fn execute_monitored(&mut self, batch: &RequestBatch, at: usize) -> Option<Run> {
        let slot = batch.pending[at].slot;
        let began = self.now;
        // A connection must be in its slot when the rest of its stalled send returns.
        let must_wait = self.slots[slot].as_deref().is_none_or(|connection| {
            connection.stalled_send.is_some()
                || connection.slow_run.as_deref().is_some_and(|last| self.gives_way(*last))
        });
        let Some(mut connection) = self.slots[slot].take_if(|_| !must_wait) else {
            self.hold(slot, Suspension::Parked);
            return None;
        };
        let ticket =
            self.begin_operation(Operation::Command { slot, client: connection.session.info.id });
        if ticket == Err(Unmonitored::AllSparesBusy) {
            if connection.slow_run.is_none() {
                self.waits.spare_reserved_until = began + SPARE_RESERVATION;
            }
            self.slots[slot] = Some(connection);
            self.hold(slot, Suspension::Parked);
            return None;
        }
        connection.slow_run = None;
        let run = self.execute_run(&mut connection, batch, at);
        // Unless a spare thread has taken over, the event loop continues here. Otherwise this thread only has to return
        // the connection, and must not use the other state of the event loop.
        let Some(stall) = ticket.ok().and_then(|ticket| self.end_operation(ticket)) else {
            self.slots[slot] = Some(connection);
            return Some(run);
        };
        if matches!(run.outcome, Outcome::Parked) {
            self.worker.load_cold_keys(&connection.session, batch, run.last, &connection.input);
        }
        self.worker.leave();
        let shortage = self.worker.take_shortage();
        if let Some(bytes) = shortage {
            connection.note_shortage(self.node, &batch.pending[run.last], bytes);
        }
        let is_deferred = shortage.is_some();
        // The requests that have waited for this command run before the next one of its client.
        self.node.connections().loops().wake();
        let ended = base::clock::monotonic();
        let duration = ended.since(began);
        // A parked request has only waited, perhaps for exclusive access itself.
        if !matches!(run.outcome, Outcome::Parked) {
            connection.slow_run = Some(Box::new(SlowRun { ended, duration }));
        }
        std::thread::sleep((Duration::from_millis(duration.0) / 10).min(HEAD_START_MAX));
        let forward = self.worker.forward.take();
        self.end_stall(
            stall,
            Some(FinishedCommand { slot, connection, outcome: run.outcome, forward, is_deferred }),
        );
        None
    }

    /// Returns whether a client whose `last` command was slow lets other work go first. Otherwise a few such clients could
    /// occupy the spare threads forever.
    #[cold]
    fn gives_way(&self, last: SlowRun) -> bool {
        self.now < self.waits.spare_reserved_until
            || self.node.connections().loops().slow_commands().delays_client(last, self.now)
    }

    /// Executes the pipelined requests of one connection, which share the cost of the monitoring.
    fn execute_run(
        &mut self,
        connection: &mut Connection,
        batch: &RequestBatch,
        first: usize,
    ) -> Run {
        let keyspace = self.node.data().keyspace();
        let mut last = first;
        loop {
            let pending = &batch.pending[last];
            let (outcome, reply_at) =
                execute(&mut self.worker, connection, &mut self.pool, batch, pending);
            let is_next =
                |next: &PendingRequest| next.slot == pending.slot && is_runnable(connection, next);
            let continues = matches!(outcome, Outcome::Done)
                && batch.pending.get(last + 1).is_some_and(is_next)
                && can_continue(connection)
                && !keyspace.global_lock.is_closed();
            if !continues {
                return Run { last, outcome, reply_at };
            }
            last += 1;
            batch.prefetch(last, keyspace);
        }
    }

    /// Handles request `at` of `batch` while a slow command keeps this thread out of the global keyspace lock.
    #[cold]
    pub(super) fn run_health_check(&mut self, batch: &RequestBatch, at: usize) {
        let pending = &batch.pending[at];
        let connection = self.slots[pending.slot].as_deref_mut();
        let Some(connection) = connection.filter(|one| is_runnable(one, pending)) else { return };
        if connection.forwarding.as_ref().is_some_and(|state| !state.is_movable()) {
            return self.hold(pending.slot, Suspension::Parked);
        }
        let Connection { session, input, output, .. } = connection;
        let request = batch.request(pending, input);
        match self.worker.execute_health_check(session, &pending.prepared, request, output) {
            Outcome::Parked => self.hold(pending.slot, Suspension::Parked),
            outcome => {
                connection.consumed = pending.end;
                self.after(pending.slot, &outcome);
            }
        }
    }

    /// Starts the saves and rewrites that are due, which waits for the running commands of all threads.
    pub(super) fn start_snapshots(&mut self) {
        let threads = self.threads;
        let is_due = persist::is_snapshot_due(self.node);
        let ticket = is_due.then(|| self.begin_operation(Operation::Snapshot));
        // No thread could take over during the wait. The snapshot is still due in the next round of housekeeping.
        if ticket == Some(Err(Unmonitored::AllSparesBusy)) {
            return;
        }
        persist::tick(&threads.node);
        if let Some(stall) =
            ticket.and_then(Result::ok).and_then(|ticket| self.end_operation(ticket))
        {
            self.end_stall(stall, None);
        }
    }

    /// Continues without the connection in `slot`, and without the rest of its request batch.
    pub(super) fn leave_command_behind(&mut self, slot: usize, client: u64) {
        self.deferred_mail.push(DeferredMail { slot, client, messages: Vec::new(), push_bytes: 0 });
        self.ready.retain(|&ready| ready != slot);
        self.dirty.retain(|&dirty| dirty != slot);
        for other in 0..self.slots.len() {
            // The replaced thread has the batch, so requests that were parsed into it but have not run are parsed
            // again.
            if let Some(connection) = &mut self.slots[other]
                && connection.hold == Suspension::None
                && (connection.parsed > connection.consumed || connection.fault.is_some())
            {
                connection.rewind();
                self.resume(other);
            }
        }
    }

    /// Returns the connection of a slow command to its slot.
    pub(super) fn finish_command(&mut self, command: FinishedCommand) {
        let FinishedCommand { slot, mut connection, outcome, forward, is_deferred } = command;
        connection.rewind();
        connection.input_demand = None;
        // The lists of the event loop no longer contain the slot, so the flags that stand for them are cleared.
        connection.queued = false;
        connection.dirty = false;
        connection.session.info.touch(self.now);
        self.slots[slot] = Some(connection);
        self.register(slot);
        self.resume(slot);
        self.resume_forwarding(slot, &outcome);
        self.worker.forward = forward;
        self.after(slot, &outcome);
        if is_deferred {
            self.hold(slot, Suspension::Memory);
        }
        let Some(at) = self.deferred_mail.iter().position(|mail| mail.slot == slot) else { return };
        let mail = self.deferred_mail.swap_remove(at);
        if mail.push_bytes > DEFERRED_BYTES_MAX {
            self.close_for_output(slot);
        }
        for message in mail.messages {
            match message {
                // It has passed the reply barrier, and precedes the pushes in the mailbox.
                Message::Push(push) => self.deliver(&push, u64::MAX),
                other => self.mailbox().send(other),
            }
        }
    }

    /// Returns `message`, unless it waits for the end of its recipient's slow command.
    #[inline]
    pub(super) fn defer_message(&mut self, message: Message) -> Option<Message> {
        let mut deferred = self.deferred_mail.iter_mut();
        let Some(mail) = deferred.find(|mail| Some(mail.client) == message.recipient()) else {
            return Some(message);
        };
        mail.messages.push(message);
        None
    }

    /// Retains `push` until the connection returns to `slot`.
    #[cold]
    pub(super) fn defer_push(&mut self, slot: usize, push: &Push) {
        let Some(mail) = self.deferred_mail.iter_mut().find(|mail| mail.slot == slot) else {
            return;
        };
        mail.push_bytes += size_of::<Message>() + push.resp3.len();
        // Beyond the limit the push is dropped, and `finish_command` closes the connection.
        if mail.push_bytes <= DEFERRED_BYTES_MAX {
            mail.messages.push(Message::Push(Push { clients: vec![mail.client], ..push.clone() }));
        }
    }
}
