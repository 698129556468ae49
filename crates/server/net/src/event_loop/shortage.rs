//! Connections that wait for memory (`engine::memory::demand`), either to receive a request or to run it. If no room can be
//! made, the request gets an error and the connection stays open.

use super::LoopState;
use super::waits::WaitLists;
use crate::connection::{Connection, DeferredRequest, LARGE_BYTES, Suspension};
use base::Millis;
use engine::Node;
use engine::budget::Uncounted;
use engine::connections::client::ClientFlag;
use engine::memory::buffers::SMALL_BUFFER_BYTES;
use engine::memory::demand::{Demand, Supply};
use engine::memory::usage::growth_bytes;
use engine::pipeline::PendingRequest;
use spec::Flag;

/// The capacity from which the growth of an input buffer is checked.
const CHECKED_INPUT_BYTES: usize = 512 << 10;
/// The missing part of an argument from which a request is refused if no room can be made. A smaller one may free memory.
const REFUSED_ARGUMENT_BYTES: usize = 256 << 10;
/// What the driver can receive from many clients before their requests are checked.
const BURST_BYTES: usize = 16 << 20;
/// What one round of the driver can add to the process: the pages of its receive buffers, and the copies of their contents.
const ROUND_BYTES: usize = 4 << 20;
/// How long all connections are read directly after the process has lacked room for such a burst or round.
const DIRECT_READS_TIME: Millis = Millis(1_000);
/// The number of unsuccessful polls that ends a round.
const PENDING_POLLS_MAX: usize = 4;

impl Connection {
    /// Returns whether [`LoopState::admit_input`] must precede the next read.
    #[inline]
    pub(super) fn needs_admission(&self) -> bool {
        self.input.capacity() >= CHECKED_INPUT_BYTES || self.awaits_argument(LARGE_BYTES)
    }

    /// Returns the capacity for which the input buffer needs room now, or `None` if it can grow as the input arrives.
    fn capacity_to_admit(&self, node: &Node) -> Option<usize> {
        let capacity = self.needed_capacity()?;
        if node.has_ample_input_room(capacity, node.connections().clients().count()) {
            return None;
        }
        // Only the number of clients may be the risk. Beyond its first part, a buffer grows with the bytes that have arrived.
        if capacity > SMALL_BUFFER_BYTES && node.has_ample_input_room(capacity, 0) {
            return (self.input.capacity() < SMALL_BUFFER_BYTES).then_some(SMALL_BUFFER_BYTES);
        }
        Some(capacity)
    }

    /// Returns whether the input buffer grows to `capacity` without waiting for room. A forwarder's link carries the requests
    /// of many clients.
    fn never_waits(&self, capacity: usize) -> bool {
        self.is_pipeline(capacity)
            && (!self.awaits_argument(LARGE_BYTES) || self.session.info.has(ClientFlag::Forwarder))
    }

    /// Returns whether the input buffer may grow to `capacity` although the process has no room. A pipeline is throttled at about
    /// half this size, and may consist of commands that free memory.
    fn is_pipeline(&self, capacity: usize) -> bool {
        capacity <= 4 * CHECKED_INPUT_BYTES
            && !self.awaits_argument(REFUSED_ARGUMENT_BYTES)
            && self.hold != Suspension::Memory
    }

    /// Returns the size of the work that the next request of `len` bytes completes. An open transaction may never fit, so
    /// it counts only with its EXEC.
    fn received_bytes(&self, pending: &PendingRequest, len: usize) -> usize {
        let is_exec =
            pending.prepared.command.is_some_and(|command| command.flags.has(Flag::RunsQueued));
        match &self.session.queue {
            Some(queue) if is_exec => queue.len_bytes,
            Some(_) => 0,
            None => len,
        }
    }

    /// Records that the next request needs `bytes` of free memory.
    #[cold]
    pub(super) fn note_shortage(&mut self, node: &Node, pending: &PendingRequest, bytes: usize) {
        let queued = self.session.queue.as_ref().map_or(0, |queue| queue.requests.len());
        let number = self.session.info.commands() + queued as u64;
        let len = pending.end - self.consumed;
        let demand = match &self.deferred {
            // The same request has been deferred again, so it continues its earlier demand.
            Some(last) if last.number == number && last.len == len => last.demand.repeated(bytes),
            _ => Demand::for_request(bytes, self.received_bytes(pending, len)),
        };
        let command = pending.prepared.command;
        self.deferred = Some(Box::new(DeferredRequest { demand, command, len, number }));
        self.exempt_unread(node, true);
    }
}

/// Enlarges the input buffer. Its pages are written at once, so that they are measured and the client can fill them later.
fn enlarge_input(node: &Node, connection: &mut Connection, capacity: usize) {
    connection.discard_consumed();
    node.enlarge_buffer(&mut connection.input, capacity);
    connection.exempt_unread(node, true);
    let len = connection.input.len();
    connection.input.resize(capacity, u8::MAX);
    connection.input.truncate(len);
}

/// Returns the exempt memory that a connection cannot free while it waits.
fn held_bytes(connection: &Connection) -> usize {
    let bytes = connection.uncounted.as_ref().map_or(0, Uncounted::bytes);
    if connection.has_much_output() { 0 } else { bytes }
}

impl WaitLists {
    /// Records that a large request is arriving, which others may follow.
    #[cold]
    pub(super) fn note_large_input(&mut self, node: &Node, now: Millis) {
        if !node.has_ample_room(BURST_BYTES) {
            self.reads_directly_until = Some(now + DIRECT_READS_TIME);
        }
    }

    /// Records that the process is near its limit, which a pipeline could exceed before any of it is checked.
    #[cold]
    pub(super) fn note_tight_process(&mut self, node: &Node, now: Millis) {
        if node.free_bytes() < ROUND_BYTES * node.connections().loops().mailboxes().len() {
            self.reads_directly_until = Some(now + DIRECT_READS_TIME);
        }
    }
}

impl LoopState<'_> {
    /// Keeps the driver from receiving input before it is admitted, until `end` and while any connection waits for memory.
    #[cold]
    pub(super) fn update_direct_reads(&mut self, end: Millis) {
        let is_forced = self.now < end || !self.waits.for_memory.is_empty();
        self.driver.force_direct_reads(is_forced);
        self.waits.reads_directly_until = is_forced.then_some(end);
    }

    /// Prepares a large input buffer for a read, and for the `received_bytes` that cannot stay in the socket. Returns false if
    /// reading must wait; the buffer then has room only for those bytes. Must not be called during a request batch.
    #[cold]
    pub(super) fn admit_input(&mut self, slot: usize, received_bytes: usize) -> bool {
        let Some(connection) = self.slots[slot].as_deref_mut() else { return false };
        let Some(capacity) = connection.capacity_to_admit(self.node) else { return true };
        self.waits.note_large_input(self.node, self.now);
        self.driver.choose_reads(slot, connection);
        let len = connection.input.len() - connection.consumed;
        if connection.input_demand.is_none() {
            let bytes = growth_bytes(len, capacity) + self.node.input_margin_bytes();
            let is_small = self.node.has_small_room(capacity);
            let reservation = if is_small { None } else { self.node.try_reserve(bytes) };
            if is_small || reservation.is_some() || connection.never_waits(capacity) {
                enlarge_input(self.node, connection, capacity);
                return true;
            }
            connection.input_demand = Some(Box::new(Demand::new(bytes)));
            self.node.note_demand();
            self.waits.await_memory(slot);
        }
        if connection.input.capacity() - connection.input.len() < received_bytes {
            let spare_bytes = CHECKED_INPUT_BYTES.min(len / 4);
            enlarge_input(self.node, connection, len + received_bytes + spare_bytes);
        }
        self.watch_input(slot);
        false
    }

    /// Polls the demands of the waiting connections in turn.
    #[cold]
    pub(super) fn poll_demands(&mut self) {
        // The same memory must not resume several requests.
        let mut reservations = Vec::new();
        let mut pending_polls = 0;
        for _ in 0..self.waits.for_memory.len() {
            let Some(slot) = self.waits.for_memory.pop_front() else { break };
            if self.poll_request(slot, &mut reservations) || self.poll_input(slot) {
                self.waits.await_memory(slot);
                pending_polls += 1;
                if pending_polls == PENDING_POLLS_MAX {
                    break;
                }
            }
        }
        self.waits.poll_at = self.node.schedule_poll(self.now);
        self.expiry_pending |= self.node.memory().usage().is_evicting();
    }

    /// Resumes or refuses a deferred request. Returns true if it still waits.
    fn poll_request(&mut self, slot: usize, reservations: &mut Vec<Uncounted>) -> bool {
        let Some(connection) = self.slots[slot].as_deref_mut() else { return false };
        let is_waiting = connection.hold == Suspension::Memory && !connection.ends();
        let Some(deferred) = connection.deferred.as_ref().filter(|_| is_waiting) else {
            return false;
        };
        match deferred.demand.poll(self.node, held_bytes(connection)) {
            Supply::Pending => return true,
            Supply::Ready(reservation) => {
                reservations.push(reservation);
                self.resume(slot);
            }
            Supply::Refused => {
                connection.consumed += deferred.len;
                self.refuse_request(slot);
            }
        }
        false
    }

    /// Lets a connection read again once its demand has ended. Returns true if it still waits.
    fn poll_input(&mut self, slot: usize) -> bool {
        let Some(connection) = self.slots[slot].as_deref_mut() else { return false };
        let Some(demand) = connection.input_demand.take() else { return false };
        // The demand simply ends if the buffer no longer has to grow, or if no more input will be read.
        if let Some(capacity) = connection.needed_capacity()
            && !connection.ends()
            && !connection.ended
        {
            match demand.poll(self.node, held_bytes(connection)) {
                Supply::Pending => {
                    connection.input_demand = Some(demand);
                    return true;
                }
                Supply::Ready(reservation) => {
                    // More input may have arrived since the demand was made.
                    drop(reservation);
                    self.admit_input(slot, 0);
                }
                Supply::Refused => {
                    // The request may fit without the margin.
                    let len = connection.input.len() - connection.consumed;
                    let reservation = self.node.try_reserve(growth_bytes(len, capacity));
                    if reservation.is_some() || connection.is_pipeline(capacity) {
                        enlarge_input(self.node, connection, capacity);
                    } else {
                        self.refuse_input(slot);
                    }
                }
            }
        }
        self.watch_input(slot);
        false
    }

    /// Handles a connection whose input buffer cannot grow.
    fn refuse_input(&mut self, slot: usize) {
        let Some(connection) = self.slots[slot].as_deref_mut() else { return };
        match connection.hold {
            // All earlier requests have run, so the incomplete one is the next to get a reply, and can be refused in
            // order.
            Suspension::None
                if !connection.queued
                    && connection.consumed == connection.parsed
                    && !connection.parser.is_between_requests() =>
            {
                connection.deferred = None;
                connection.skipper = Some(Box::default());
                self.hold(slot, Suspension::Skipping);
                self.skip_input(slot);
            }
            // An error could only follow the replies that the client is not reading, or is waiting for.
            Suspension::Unread | Suspension::Blocked => {
                let info = &connection.session.info;
                tracing::warn!(
                    "Closing client id={} addr={}: the process has no memory for more than {} MB of its pipeline. Read the \
                     replies earlier, or raise the memory limit",
                    info.id,
                    info.address,
                    connection.input.len() >> 20
                );
                self.node.connections().clients().evicted.add(1);
                self.abort(slot);
            }
            // Earlier requests run first. The next read makes another demand.
            _ => {}
        }
    }

    /// Drops the input of a refused request, and replies once all of it has arrived.
    #[cold]
    pub(super) fn skip_input(&mut self, slot: usize) {
        let Some(connection) = self.slots[slot].as_deref_mut() else { return };
        let Some(skipper) = &mut connection.skipper else { return };
        let input = &connection.input[connection.consumed..];
        let Ok(count) = skipper.skip(input) else { return self.kill(slot) };
        connection.input = input[count..].to_vec();
        connection.consumed = 0;
        connection.parsed = 0;
        if skipper.is_done() {
            connection.skipper = None;
            self.refuse_request(slot);
        }
        self.update_unread(slot);
    }

    /// Replies with an error to the request that was just consumed, and resumes the connection.
    fn refuse_request(&mut self, slot: usize) {
        let Some(connection) = self.slots[slot].as_deref_mut() else { return };
        let command = connection.deferred.take().and_then(|deferred| deferred.command);
        let mut reply = Vec::new();
        self.worker.refuse_for_memory(&mut connection.session, command, &mut reply);
        connection.session.runs_locally = false;
        connection.append_reply(reply);
        connection.rewind();
        self.mark_dirty(slot);
        self.resume(slot);
    }
}
