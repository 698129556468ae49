//! Defers a request for which the process has no memory. It has changed nothing, so its event loop parks it, polls a
//! [demand](crate::memory::demand), and then runs it again or refuses it.
//!
//! Only running a script or transaction reveals what it needs. If it runs out of memory before its first change, it is
//! *rerun* from its start, each time with more room.

use super::PreparedRequest;
use super::worker::Worker;
use crate::args::{OwnedRequest, Request};
use crate::budget::{Exceeded, Uncounted};
use crate::command::CommandEntry;
use crate::connections::session::{Queue, ReplyMode, Session};
use crate::context::Outcome;
use crate::large_values::SharedBytes;
use crate::node::Node;
use spec::{Flag, Group};

/// The size up to which a request or transaction runs without a reservation.
pub const UNRESERVED_REQUEST_BYTES: usize = 1 << 20;
/// The typical memory of a stored argument in addition to its bytes.
const ARGUMENT_BYTES: usize = 32;

/// Returns how often the bytes of a write are copied for the log: into its effects, and from there into the log.
pub(super) fn log_copies(node: &Node) -> usize {
    if node.role().log().backlog().is_some() || node.settings().appendonly.get() { 2 } else { 0 }
}

/// Returns the memory with which a transaction or script can store `bytes` and log them. Its batch is buffered even if the log
/// has no reader, and the allocator rounds a value up by at most a quarter.
pub(super) fn batch_write_bytes(node: &Node, bytes: usize) -> usize {
    bytes + bytes / 4 + bytes * log_copies(node).max(1)
}

impl CommandEntry {
    /// Returns whether the command is a read that can run twice. A subcommand without keys may advance a cursor.
    pub(super) fn is_repeatable_read(&self) -> bool {
        self.flags.has(Flag::ReadOnly) && (self.name_words == 1 || self.is_one_key)
    }
}

impl Worker<'_> {
    /// Declares that the owner calls [`Worker::take_shortage`] after every parked request.
    pub fn enable_deferral(&mut self) {
        self.defers = true;
    }

    /// Returns the memory that the request that was just parked waits for, if that is the reason.
    pub fn take_shortage(&mut self) -> Option<usize> {
        self.shortage_bytes.take()
    }

    /// Returns whether the request can wait until `bytes` are free. If so, the caller must park it.
    pub(crate) fn defer_for_memory(&mut self, bytes: usize) -> bool {
        self.shortage_bytes = self.defers.then_some(bytes);
        self.defers
    }

    /// Returns whether a script or transaction that has changed nothing runs again once the process has more than
    /// `needed_bytes` free. If so, the caller must park it.
    #[cold]
    pub(super) fn plan_rerun(&mut self, session: &mut Session, needed_bytes: usize) -> bool {
        let bytes = self.node.rerun_bytes(needed_bytes, session.rerun_bytes);
        let bytes = bytes.filter(|_| self.debugger.is_none());
        session.rerun_bytes = bytes.unwrap_or(0);
        bytes.is_some()
    }

    /// Returns whether a script or transaction must be parked until the room for its rerun is free.
    #[inline]
    pub(super) fn awaits_rerun(&mut self, session: &Session) -> bool {
        // The request checks the memory as it runs, so the reservation is not retained.
        session.rerun_bytes > 0 && self.reserve_or_defer(session.rerun_bytes).is_none()
    }

    /// Like [`Worker::execute`], but first reserves the memory for the copies of the request.
    #[cold]
    pub fn execute_large(
        &mut self,
        session: &mut Session,
        prepared: &PreparedRequest,
        request: Request<'_>,
        out: &mut Vec<u8>,
    ) -> Outcome {
        let bytes =
            prepared.command.map_or(0, |command| self.copied_bytes(session, command, request));
        let Some(_reservation) = self.reserve_or_defer(bytes) else { return Outcome::Parked };
        self.execute(session, prepared, request, out)
    }

    fn copied_bytes(
        &self,
        session: &Session,
        command: &CommandEntry,
        request: Request<'_>,
    ) -> usize {
        let len = usize::try_from(request.encoded_bytes()).unwrap_or(usize::MAX);
        let logged_bytes = len * log_copies(self.node);
        let stored_bytes = len + request.len() * ARGUMENT_BYTES;
        match () {
            () if session.queue.as_ref().is_some_and(|queue| queue.broken) => 0,
            () if session.queue.is_some() => len,
            // The script thread and Lua each get a copy.
            () if command.flags.has(Flag::RunsScript) && command.flags.has(Flag::ReadOnly) => {
                len + stored_bytes + len / 4
            }
            // A script that has started to store its arguments cannot wait. Its batch is copied as it grows.
            () if command.flags.has(Flag::RunsScript) => {
                2 * len + stored_bytes + len / 4 + batch_write_bytes(self.node, len)
            }
            () if command.may_allocate() && self.stores_buffer(command, request) => logged_bytes,
            () if command.may_allocate() => stored_bytes + logged_bytes,
            // A message is an effect, and is then encoded for both protocols.
            () if command.flags.has(Flag::MayReplicate) => 3 * len + logged_bytes,
            () => 0,
        }
    }

    /// Returns whether `request` must be parked before it joins `queue`. Short requests add up, so the room is checked in steps.
    #[inline]
    pub(super) fn awaits_queue_room(&mut self, queue: &Queue, request: Request<'_>) -> bool {
        // A small queue is not worth a measurement, and a broken one stores nothing more.
        if queue.len_bytes < UNRESERVED_REQUEST_BYTES / 4 || queue.broken {
            return false;
        }
        let step_bytes = self.node.levels().unreserved();
        let len = usize::try_from(request.encoded_bytes()).unwrap_or(usize::MAX);
        let ends_step =
            queue.len_bytes % step_bytes + len + size_of::<OwnedRequest>() >= step_bytes;
        ends_step && self.reserve_or_defer(len + 2 * step_bytes).is_none()
    }

    /// Reserves `bytes`. Returns `None` if the caller must park the request.
    pub(super) fn reserve_or_defer(&mut self, bytes: usize) -> Option<Uncounted> {
        // A worker whose owner cannot park requests runs them without a reservation.
        if !self.node.needs_reservation(bytes) || !self.defers {
            return Some(Uncounted::new(self.node, 0));
        }
        let reservation = self.node.try_reserve(bytes);
        if reservation.is_none() {
            self.defer_for_memory(bytes);
        }
        reservation
    }

    /// Replies to a request for which no room could be made. `command` is unknown if the request was not received.
    pub fn refuse_for_memory(
        &mut self,
        session: &mut Session,
        command: Option<&'static CommandEntry>,
        out: &mut Vec<u8>,
    ) {
        let start = out.len();
        self.node.memory().process().refused_requests.add(1);
        self.refuse(session, command, &Exceeded::ProcessMemory.into(), out);
        if session.reply_mode != ReplyMode::On {
            out.truncate(start);
        }
        if session.reply_mode == ReplyMode::SkipNext {
            session.reply_mode = ReplyMode::On;
        }
    }

    /// Returns whether the buffer of the request becomes the value, without a copy.
    fn stores_buffer(&self, command: &CommandEntry, request: Request<'_>) -> bool {
        let Some(buffer) = &self.large_values.request else { return false };
        command.is_one_key
            && matches!(command.command.spec.group, Group::String)
            && (2..request.len())
                .any(|at| SharedBytes::within(buffer, request.argument(at)).is_some())
    }
}
