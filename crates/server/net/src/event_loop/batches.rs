//! Phases 2 and 3 of an iteration: parses the requests of all ready connections into batches and executes them.

use super::slow_command::may_be_slow;
use super::{LoopState, leaving, probation};
use crate::connection::{Connection, ITERATION_OUTPUT_BYTES, LARGE_BYTES, Suspension};
use crate::pool::Pool;
use engine::CommandEntry;
use engine::connections::mailbox::Message;
use engine::connections::session::{Blocked, ReplyMode};
use engine::connections::tracking::flag;
use engine::context::Outcome;
use engine::gates::{CLIENTS, LIMITED};
use engine::memory::usage::balance;
use engine::pipeline::{PendingRequest, RequestBatch, UNRESERVED_REQUEST_BYTES, Worker};
use resp::reply::Writer;
use resp::request::{Limits, Progress};

/// The maximum number of request batches per iteration, so that a connection with a lot of input does not delay writes
/// and other connections.
const BATCHES_MAX: usize = 64;
/// Near the limit of the process, replies are sent whenever the requests have allocated this much.
const UNSENT_BYTES_MAX: i64 = 1 << 20;

impl LoopState<'_> {
    /// Phases 2 and 3: fills request batches from the ready connections and executes them, until no input is left or
    /// the limit per iteration is reached.
    #[inline(never)]
    pub(super) fn run_batches(&mut self) {
        let balance_max =
            self.node.memory().process().is_tight().then(|| balance() + UNSENT_BYTES_MAX);
        for _ in 0..BATCHES_MAX {
            self.batch.clear();
            if self.ready.is_empty() {
                return;
            }
            let mut at = 0;
            while at < self.ready.len() && !self.batch.is_full() {
                let slot = self.ready[at];
                if self.parse(slot) {
                    self.ready.swap_remove(at);
                    if let Some(connection) = self.slots[slot].as_mut() {
                        connection.queued = false;
                    }
                } else {
                    at += 1;
                }
            }
            if self.batch.pending.is_empty() {
                return;
            }
            self.run_batch(balance_max);
            // If the process has come near its limit during the batch, the next iteration has a bound.
            if self.node.memory().process().is_tight()
                && balance_max.is_none_or(|most| balance() > most)
            {
                break;
            }
        }
        // The remaining input waits for the next iteration, which starts with a different connection.
        if !self.ready.is_empty() {
            self.ready.rotate_left(1);
        }
    }

    /// Parses as many requests as fit into the batch. Returns true if the connection has nothing more to parse in this
    /// iteration.
    fn parse(&mut self, slot: usize) -> bool {
        let Some(connection) = self.slots[slot].as_mut() else { return true };
        let waits = connection.hold != Suspension::None || connection.is_stalled;
        if connection.dead || connection.closing || waits {
            return true;
        }
        let limits = request_limits(self.node.settings(), &connection.session);
        while !self.batch.is_full() {
            if connection.parse_held || connection.fault.is_some() {
                // Parsing resumes after the parsed requests have executed.
                return false;
            }
            let start = connection.parsed;
            let input = connection.input.get(start..).unwrap_or_default();
            match connection.parser.parse(input, &limits, &mut self.arguments) {
                Ok(Progress::Complete { consumed }) => {
                    connection.parsed = start + consumed;
                    if connection.is_on_probation
                        && !probation::admits(connection, &self.arguments, start)
                    {
                        return self.reject_on_probation(slot, start);
                    }
                    let table = self.node.table();
                    let arguments = &self.arguments;
                    let db = connection.session.db;
                    let end = connection.parsed;
                    self.batch.push(slot, db, arguments, &connection.input, start..end, table);
                    let last = self.batch.pending.last();
                    connection.parse_held = last
                        .and_then(|pending| pending.prepared.command)
                        .is_some_and(CommandEntry::ends_batch);
                }
                Ok(Progress::Empty { consumed }) => {
                    connection.parsed = start + consumed;
                    if !connection.skip_empty(start) {
                        self.batch.extend_last(slot, connection.parsed);
                    }
                }
                Ok(Progress::Incomplete { .. }) => {
                    if !connection.ended {
                        self.await_input(slot);
                        return true;
                    }
                    if self.batch.holds(slot) {
                        // Execute its requests first, then parse the connection again.
                        return false;
                    }
                    // The input has ended, but the connection closes only after the replies to its forwarded requests.
                    if connection.is_pipelining() {
                        self.hold(slot, Suspension::Forwarding);
                        return true;
                    }
                    connection.closing = true;
                    self.mark_dirty(slot);
                    return true;
                }
                Err(error) => {
                    connection.fault = Some(error.message());
                    // The error follows the replies to the requests in the batch, so `run_batch` sends it.
                    if self.batch.holds(slot) {
                        return false;
                    }
                    self.fail_protocol(slot);
                    return true;
                }
            }
        }
        false
    }

    /// Prepares for more input, after the last complete request has been parsed.
    #[inline]
    fn await_input(&mut self, slot: usize) {
        let Some(connection) = self.slots[slot].as_mut() else { return };
        if connection.parsed < connection.input.len() {
            connection.keeps_input = true;
            connection.publish(self.node.connections().clients());
            self.driver.choose_reads(slot, connection);
        }
        if !connection.interest.0 {
            // Reading was throttled; the write phase enables it again.
            self.mark_dirty(slot);
        }
    }

    fn fail_protocol(&mut self, slot: usize) {
        let Some(connection) = self.slots[slot].as_mut() else { return };
        // The error must follow the replies to the forwarded requests. Parsing finds it again once they have arrived.
        if connection.is_pipelining() {
            return self.hold(slot, Suspension::Forwarding);
        }
        let Some(message) = connection.fault.take().filter(|_| !connection.closing) else { return };
        let info = &connection.session.info;
        tracing::debug!(
            "Protocol error ({}) from client: id={} addr={}",
            String::from_utf8_lossy(&message),
            info.id,
            info.address
        );
        if connection.session.reply_mode != ReplyMode::Off {
            let text = [b"ERR ", &message[..]].concat();
            Writer::new(&mut connection.output, connection.session.protocol).error(text);
        }
        connection.closing = true;
        connection.consumed = connection.input.len();
        connection.parsed = connection.consumed;
        self.mark_dirty(slot);
    }

    /// Executes the batch, or its requests until the thread's allocation balance exceeds `balance_max`.
    fn run_batch(&mut self, balance_max: Option<i64>) {
        let batch = std::mem::take(&mut self.batch);
        let executed =
            if self.worker.try_enter() { self.run_requests(&batch, balance_max) } else { 0 };
        // A spare thread has the connections now, and parses the rest of the batch again.
        if self.is_replaced {
            return;
        }
        self.worker.stats().requests.add(executed as u64);
        for at in executed..batch.pending.len() {
            self.run_health_check(&batch, at);
        }
        self.worker.leave();
        let mut faulty = Vec::new();
        for pending in &batch.pending {
            if let Some(connection) = self.slots[pending.slot].as_mut()
                && connection.fault.is_some()
                && connection.hold == Suspension::None
            {
                faulty.push(pending.slot);
            }
        }
        for slot in faulty {
            self.fail_protocol(slot);
        }
        self.batch = batch;
    }

    /// Runs the requests of `batch`, and returns how many it has handled before a slow command locked this thread out.
    #[inline]
    fn run_requests(&mut self, batch: &RequestBatch, balance_max: Option<i64>) -> usize {
        let is_recording = self.node.records_changes();
        let keyspace = self.node.data().keyspace();
        let mut requests = batch.pending.iter().enumerate();
        while let Some((at, pending)) = requests.next() {
            if is_recording {
                batch.prefetch_recorded(at, self.node);
            }
            batch.prefetch(at, keyspace);
            let Some(connection) = self.slots[pending.slot].as_mut() else { continue };
            if !is_runnable(connection, pending) {
                continue;
            }
            if connection.forwarding.is_some() {
                self.run_or_forward(batch, at);
                if self.is_replaced {
                    break;
                }
            } else if may_be_slow(connection, pending) {
                let last = self.run_monitored(batch, at);
                if self.is_replaced {
                    break;
                }
                requests.by_ref().take(last - at).for_each(drop);
            } else {
                let (outcome, reply_at) =
                    execute(&mut self.worker, connection, &mut self.pool, batch, pending);
                self.conclude(batch, at, &outcome, reply_at);
            }
            if balance_max.is_some_and(|most| balance() > most) {
                self.await_write(&batch.pending[batch.pending.len() - requests.len()..]);
                return batch.pending.len();
            }
            // Another thread waits for exclusive access, which it gets only once this one has left the global lock.
            if keyspace.global_lock.is_closed() {
                self.worker.leave();
                if !self.worker.try_enter() {
                    break;
                }
            }
        }
        batch.pending.len() - requests.len()
    }

    /// Leaves `requests` to be parsed again after the write phase.
    #[cold]
    fn await_write(&mut self, requests: &[PendingRequest]) {
        for &PendingRequest { slot, .. } in requests {
            if self.slots[slot].as_ref().is_some_and(|one| one.hold == Suspension::None) {
                self.hold(slot, Suspension::Writing);
                self.mark_dirty(slot);
            }
        }
    }

    /// Suspends the connection of request `at`, which has not run.
    #[inline(never)]
    fn park(&mut self, batch: &RequestBatch, at: usize) {
        let pending = &batch.pending[at];
        let Some(connection) = self.slots[pending.slot].as_mut() else { return };
        let is_loading =
            self.worker.load_cold_keys(&connection.session, batch, at, &connection.input);
        if self.node.active_gates() & LIMITED != 0 {
            connection.compact(&mut self.pool);
        }
        if let Some(bytes) = self.worker.take_shortage() {
            connection.note_shortage(self.node, pending, bytes);
            self.hold(pending.slot, Suspension::Memory);
        } else if is_loading {
            // The connection joins no retry list: `Message::Loaded` resumes it when its values are in memory.
            connection.hold = Suspension::Parked;
            connection.rewind();
        } else {
            self.hold(pending.slot, Suspension::Parked);
        }
    }

    /// Handles the result of [`execute`] for request `at` of `batch`.
    #[allow(clippy::inline_always, reason = "it runs for every request")]
    #[inline(always)]
    pub(super) fn conclude(
        &mut self,
        batch: &RequestBatch,
        at: usize,
        outcome: &Outcome,
        reply_at: usize,
    ) {
        let slot = batch.pending[at].slot;
        let Some(connection) = self.slots[slot].as_mut() else { return };
        let session = &connection.session;
        let caches = session.info.tracks(flag::ON);
        let subscribes = !session.subscriptions.is_empty() || caches;
        if matches!(outcome, Outcome::Parked) {
            return self.park(batch, at);
        }
        connection.parse_held = false;
        if matches!(outcome, Outcome::Done) && is_unremarkable(connection) {
            self.mark_dirty(slot);
        } else {
            self.after(slot, outcome);
        }
        if subscribes && self.mailbox().has_mail() {
            // Messages that the client sent to itself precede its next reply.
            self.reply_at = caches.then_some((slot, reply_at));
            self.take_mail();
            self.reply_at = None;
        }
    }

    /// Handles the outcome of a connection's command.
    pub(super) fn after(&mut self, slot: usize, outcome: &Outcome) {
        match outcome {
            Outcome::Abort => return self.kill(slot),
            Outcome::Overflow => return self.close_for_output(slot),
            Outcome::Blocked if self.worker.forward.is_some() => self.start_job(slot),
            _ => {}
        }
        let Some(mut connection) = self.slots[slot].as_mut() else { return };
        let waits_for_key = matches!(connection.session.blocked, Some(Blocked::Keys(_)));
        let is_executing = matches!(
            &connection.session.blocked,
            Some(Blocked::Keys(waiting)) if self.node.table().is_executing(waiting)
        );
        if matches!(outcome, Outcome::Blocked)
            && let Some(Blocked::Replicas { copies, offset, .. }) = connection.session.blocked
        {
            // Count the waiter now, because closing the connection decrements the count.
            copies.note_waiting(self.node.role().replication(), true);
            if copies.need_file() {
                persist::append_only::request_sync(self.node, offset);
            }
        }
        let has_much_output = connection.has_much_output();
        if has_much_output {
            if connection.exceeds_output_limit(self.node.settings(), self.now) {
                return self.close_for_output(slot);
            }
            if self.node.active_gates() & CLIENTS != 0 {
                connection.publish(self.node.connections().clients());
                // Evict clients before the next request evicts a key.
                self.limit_clients();
                match self.slots[slot].as_mut() {
                    Some(same) if !same.dead => connection = same,
                    _ => return,
                }
            }
        }
        let info = &connection.session.info;
        // The connection closes after this reply if the command requires that (QUIT), if the client has been killed, or
        // if a switchover is moving the client and this reply is a safe point to disconnect it.
        let close = matches!(outcome, Outcome::Close)
            || info.is_ending()
                && (info.is_closing()
                    || matches!(outcome, Outcome::Done)
                        && leaving::is_served(connection, self.node, self.now));
        let is_output_full = connection.output.len() > ITERATION_OUTPUT_BYTES;
        let is_running = connection.hold == Suspension::None;
        if close {
            info.mark_closing();
            connection.closing = true;
        }
        self.mark_dirty(slot);
        match outcome {
            Outcome::Blocked if is_executing => self.hold(slot, Suspension::Executing),
            Outcome::Blocked => {
                if !waits_for_key {
                    // The condition may have been met before the client was registered as waiting.
                    self.mailbox().send(Message::Recheck);
                }
                self.hold(slot, Suspension::Blocked);
            }
            Outcome::Detach => {
                self.hold(slot, Suspension::Blocked);
                self.detaching.push(slot);
            }
            _ if is_output_full && is_running => self.hold(slot, Suspension::Writing),
            _ => {}
        }
        if has_much_output {
            self.account_unread(slot);
        }
    }
}

/// Returns whether [`LoopState::after`] would only schedule the reply of a command that is done.
#[inline]
fn is_unremarkable(connection: &Connection) -> bool {
    !connection.has_much_output()
        && connection.output.len() <= ITERATION_OUTPUT_BYTES
        && !connection.session.info.is_ending()
}

/// Returns whether `pending` is still the next request of its connection. A connection that was suspended, even briefly,
/// restarts parsing after its last executed request.
#[inline]
pub(super) fn is_runnable(connection: &Connection, pending: &PendingRequest) -> bool {
    connection.hold == Suspension::None && connection.parsed >= pending.end && !connection.ends()
}

/// Executes a request of `connection`, and consumes it unless it is parked. Also returns the offset of its reply in the
/// output buffer.
#[allow(clippy::inline_always, reason = "it runs for every request")]
#[inline(always)]
pub(super) fn execute(
    worker: &mut Worker<'_>,
    connection: &mut Connection,
    pool: &mut Pool,
    batch: &RequestBatch,
    pending: &PendingRequest,
) -> (Outcome, usize) {
    if connection.output.capacity() == 0 {
        connection.output = pool.take(crate::connection::READ_BYTES);
    }
    let reply_at = connection.output.len();
    let outcome = if pending.end < connection.consumed + LARGE_BYTES {
        let Connection { session, output, input, .. } = connection;
        let outcome =
            worker.execute(session, &pending.prepared, batch.request(pending, input), output);
        if !matches!(outcome, Outcome::Parked) {
            connection.consumed = pending.end;
        }
        outcome
    } else {
        execute_large(worker, connection, batch, pending)
    };
    if let Some(contents) = worker.large_values.reply.take() {
        connection.append_shared(contents);
    }
    (outcome, reply_at)
}

/// Like [`execute`], for a request whose buffer may become a value, and whose copies may not fit into memory.
#[inline(never)]
fn execute_large(
    worker: &mut Worker<'_>,
    connection: &mut Connection,
    batch: &RequestBatch,
    pending: &PendingRequest,
) -> Outcome {
    let lent = connection.lend_input(pending.end);
    worker.large_values.request.clone_from(&lent);
    let Connection { session, output, input, consumed, .. } = connection;
    let request = batch.request(pending, lent.as_deref().unwrap_or(input));
    let outcome = if pending.end - *consumed > UNRESERVED_REQUEST_BYTES {
        worker.execute_large(session, &pending.prepared, request, output)
    } else {
        worker.execute(session, &pending.prepared, request, output)
    };
    if !matches!(outcome, Outcome::Parked) {
        *consumed = pending.end;
    }
    if let Some(lent) = lent {
        worker.large_values.request = None;
        connection.restore_input(worker.node(), lent);
    }
    outcome
}

#[inline]
fn request_limits(settings: &conf::Settings, session: &engine::Session) -> Limits {
    Limits {
        authenticated: session.info.login.is_authenticated(),
        bulk_bytes_max: usize::try_from(settings.proto_max_bulk_len.get()).unwrap_or(usize::MAX),
    }
}
