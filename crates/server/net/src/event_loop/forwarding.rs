//! Connects the clients of an event loop to its [forwarder](crate::forwarding).

use super::LoopState;
use super::accept::FULL;
use super::batches::execute;
use super::slow_command::may_be_slow;
use crate::connection::{Connection, READ_BYTES, Suspension};
use crate::forwarding::{Client, Forwarder, Progress};
use base::Offset;
use engine::connections::client::ClientFlag;
use engine::connections::mailbox::Answer;
use engine::context::Outcome;
use engine::forwarding::{Forward, Reply, Step};
use engine::pipeline::RequestBatch;
use spec::Flag;
use std::io;

impl LoopState<'_> {
    fn start_forwarder(&mut self) -> io::Result<()> {
        if self.forwarder.is_none() {
            let forwarder = Forwarder::new(&self.threads.node, self.now)?;
            self.driver.watch_links(forwarder.descriptor())?;
            self.forwarder = Some(Box::new(forwarder));
        }
        Ok(())
    }

    /// Runs request `at` of `batch` for a connection that forwards, sends it, or lets it wait for the earlier ones.
    #[inline(never)]
    pub(super) fn run_or_forward(&mut self, batch: &RequestBatch, at: usize) {
        let pending = &batch.pending[at];
        let node = self.node;
        let slot = pending.slot;
        if self.start_forwarder().is_err() {
            if let Some(connection) = self.slots[slot].as_ref().filter(|one| one.unsent() == 0) {
                // Best effort: the peer may be gone.
                let _ = connection.socket.write(FULL.as_bytes());
            }
            return self.kill(slot);
        }
        let (Some(connection), Some(forwarder)) =
            (self.slots[slot].as_deref_mut(), self.forwarder.as_deref_mut())
        else {
            return;
        };
        let may_be_slow = may_be_slow(connection, pending);
        let Connection { forwarding: Some(state), session, input, .. } = connection else { return };
        let client = &mut Client { slot, state, session };
        // `Some(true)` means sent to another node, `Some(false)` that it runs on this one, and `None` that it waits for
        // the earlier replies. An unknown command waits too, so that its error stays in order.
        let is_sent = match pending.prepared.command {
            Some(command) => forwarder.pipeline(
                node,
                client,
                command,
                batch.request(pending, input),
                pending.prepared.location.slot,
                may_be_slow,
            ),
            None => (!client.state.is_pipelining()).then_some(false),
        };
        match is_sent {
            Some(true) => connection.consumed = pending.end,
            Some(false) if client.state.holds_output() => self.run_behind(batch, at),
            Some(false) => self.run_in_front(batch, at),
            None => self.hold(slot, Suspension::Forwarding),
        }
    }

    /// Runs a command with keys on this node, while earlier requests have no reply.
    fn run_behind(&mut self, batch: &RequestBatch, at: usize) {
        let pending = &batch.pending[at];
        let Some(connection) = self.slots[pending.slot].as_deref_mut() else { return };
        let swap_buffers = |connection: &mut Connection| {
            if let Some(state) = &mut connection.forwarding {
                std::mem::swap(&mut connection.output, state.held_output());
            }
        };
        swap_buffers(connection);
        // Only the output buffer can refer to a value of the keyspace.
        self.worker.large_values.is_reply_taken = false;
        let (outcome, _) = execute(&mut self.worker, connection, &mut self.pool, batch, pending);
        self.worker.large_values.is_reply_taken = true;
        swap_buffers(connection);
        self.conclude(batch, at, &outcome, 0);
    }

    /// Runs any command on this node, and then brings the client's links up to date.
    fn run_in_front(&mut self, batch: &RequestBatch, at: usize) {
        let pending = &batch.pending[at];
        let node = self.node;
        let Some(connection) = self.slots[pending.slot].as_deref_mut() else { return };
        let pushes = |connection: &Connection| {
            let session = &connection.session;
            (session.subscriptions.len_bytes, session.info.tracking(), session.prefixes_bytes)
        };
        let before = pushes(connection);
        // The links cannot deliver anything to a connection that is on another thread.
        let is_movable = connection.forwarding.as_ref().is_some_and(|state| state.is_movable());
        let (outcome, reply_at) = if is_movable && may_be_slow(connection, pending) {
            let Some(run) = self.execute_monitored(batch, at) else { return };
            (run.outcome, run.reply_at)
        } else {
            // See `Forwarder::pipeline`.
            let is_exec =
                pending.prepared.command.is_some_and(|command| command.flags.has(Flag::RunsQueued));
            connection.session.is_forwarded_next |=
                is_exec && connection.session.info.has(ClientFlag::AllShards);
            let executed = execute(&mut self.worker, connection, &mut self.pool, batch, pending);
            connection.session.is_forwarded_next = false;
            executed
        };
        let (Some(connection), Some(forwarder)) =
            (self.slots[pending.slot].as_deref_mut(), self.forwarder.as_deref_mut())
        else {
            return;
        };
        // The flag applies to one request, so it survives only if that is parked and will run again.
        connection.session.runs_locally &= matches!(outcome, Outcome::Parked);
        let has_changed = pushes(connection) != before;
        if let Connection { forwarding: Some(state), session, input, output, .. } = connection
            && matches!(outcome, Outcome::Done)
        {
            let client = &mut Client { slot: pending.slot, state, session };
            forwarder.rest(node, client);
            if has_changed {
                let has_subscribed = pending
                    .prepared
                    .command
                    .is_some_and(|command| command.flags.has(Flag::RepliesByPush));
                forwarder.update_mirrors(
                    node,
                    client,
                    has_subscribed.then(|| batch.request(pending, input)),
                );
            }
            // The other nodes have yet to confirm the change. A client that had the reply earlier could miss their
            // messages.
            if client.state.holds_output() {
                client.state.held_output().extend(output.drain(reply_at.min(output.len())..));
            }
        }
        self.conclude(batch, at, &outcome, reply_at);
    }

    /// Brings the links of a client up to date after its slow command.
    pub(super) fn resume_forwarding(&mut self, slot: usize, outcome: &Outcome) {
        if let Some(Connection { forwarding: Some(state), session, .. }) =
            self.slots[slot].as_deref_mut()
            && let Some(forwarder) = &mut self.forwarder
        {
            session.runs_locally &= matches!(outcome, Outcome::Parked);
            forwarder.remove_client(slot, state);
            if matches!(outcome, Outcome::Done) {
                let client = &mut Client { slot, state, session };
                forwarder.rest(self.node, client);
                forwarder.update_mirrors(self.node, client, None);
            }
        }
    }

    /// Starts the request that the connection's last command has left to be forwarded.
    #[cold]
    pub(super) fn start_job(&mut self, slot: usize) {
        let Some(forward) = self.worker.forward.take() else { return };
        if let Err(error) = self.start_forwarder() {
            let error = Reply::error(&format!("IOERR Failed to forward the command: {error}"));
            if forward.waiting.claim() {
                self.node.connections().loops().answer(
                    forward.waiting,
                    Answer::Served(error.0),
                    Offset(0),
                );
            }
        } else if let (Some(connection), Some(forwarder)) =
            (self.slots[slot].as_mut(), &mut self.forwarder)
        {
            forwarder.start_job(
                self.node,
                slot,
                connection.forwarding.get_or_insert_default(),
                forward,
            );
        }
    }

    /// Has a connection advanced in this iteration.
    pub(super) fn touch_forwarding(&mut self, slot: usize) {
        let state = self.slots[slot].as_mut().and_then(|connection| connection.forwarding.as_mut());
        if let (Some(state), Some(forwarder)) = (state, &mut self.forwarder) {
            forwarder.touch(slot, state);
        }
    }

    /// Advances the clients whose calls have made progress, or whose timer is due.
    #[inline]
    pub(super) fn advance_forwarding(&mut self) {
        while let Some(slot) =
            self.forwarder.as_mut().and_then(|forwarder| forwarder.next_touched())
        {
            self.advance_client(slot);
        }
    }

    /// Starts the jobs of this iteration, and writes once per link.
    #[inline]
    pub(super) fn flush_forwarding(&mut self) {
        if self.forwarder.is_some() {
            self.advance_forwarding();
            self.forwarder
                .iter_mut()
                .for_each(|forwarder| forwarder.flush(self.node, &mut self.slots));
        }
    }

    #[inline(never)]
    fn advance_client(&mut self, slot: usize) {
        let connection = self
            .slots
            .get_mut(slot)
            .and_then(Option::as_deref_mut)
            .filter(|connection| !connection.dead);
        let (Some(connection), Some(forwarder)) = (connection, self.forwarder.as_deref_mut())
        else {
            return;
        };
        let Connection { forwarding: Some(state), session, output, .. } = connection else {
            return;
        };
        if output.capacity() == 0 && state.is_pipelining() {
            *output = self.pool.take(READ_BYTES);
        }
        let len = output.len();
        let progress = forwarder.advance(self.node, &mut Client { slot, state, session }, output);
        let has_output = output.len() > len;
        match progress {
            Progress::Finished(forward, step) => return self.finish_job(slot, &forward, step),
            Progress::Close => connection.closing = true,
            Progress::Idle if connection.hold == Suspension::Forwarding => self.resume(slot),
            // The write phase closes the connection now that no reply is outstanding.
            Progress::Idle if connection.closing || connection.ended => {}
            Progress::Idle | Progress::Waiting if has_output => {}
            Progress::Idle | Progress::Waiting => return,
        }
        self.after(slot, &Outcome::Done);
    }

    fn finish_job(&mut self, slot: usize, forward: &Forward, step: Step) {
        let Some(connection) = self.slots[slot].as_deref_mut() else { return };
        let held = connection
            .forwarding
            .as_mut()
            .map(|state| std::mem::take(state.held_output()))
            .unwrap_or_default();
        let answer = match step {
            Step::Done(reply) => {
                forward.finish(self.node, &mut connection.session, &reply);
                Answer::Served(reply.0)
            }
            Step::RunLocally => {
                connection.session.runs_locally = true;
                Answer::Moved
            }
            Step::Restart => Answer::Moved,
            _ => {
                connection.closing = true;
                Answer::Served(Vec::new())
            }
        };
        if forward.waiting.claim() {
            self.end_wait(slot, &forward.waiting, answer, Offset(0));
        }
        // The output that was held during the job follows the job's reply.
        if let Some(connection) = self.slots[slot].as_mut() {
            connection.output.extend_from_slice(&held);
        }
        self.mark_dirty(slot);
        // Its links may be free now.
        self.touch_forwarding(slot);
    }
}
