//! Defers a request for which the process has no memory. It has changed nothing, so its event loop parks it, polls a
//! [demand](crate::memory::demand), and then runs it again or refuses it.

use super::PreparedRequest;
use super::worker::Worker;
use crate::args::Request;
use crate::budget::{Exceeded, Uncounted};
use crate::command::CommandEntry;
use crate::connections::session::{ReplyMode, Session};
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
            () if session.queue.is_some() => len,
            // The script thread and Lua each get a copy.
            () if command.flags.has(Flag::RunsScript) => len + stored_bytes,
            () if command.may_allocate() && self.stores_buffer(command, request) => logged_bytes,
            () if command.may_allocate() => stored_bytes + logged_bytes,
            // A message is an effect, and is then encoded for both protocols.
            () if command.flags.has(Flag::MayReplicate) => 3 * len + logged_bytes,
            () => 0,
        }
    }

    /// Reserves `bytes`. Returns `None` if the caller must park the request.
    pub(super) fn reserve_or_defer(&mut self, bytes: usize) -> Option<Uncounted> {
        if bytes <= self.node.levels().unreserved() || !self.defers {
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
