//! Accounts for the replies that clients have not read, and responds to memory pressure (`engine::memory::pressure`).

use super::LoopState;
use crate::connection::{Connection, ITERATION_OUTPUT_BYTES, Suspension};
use engine::connections::client::ClientFlag;
use engine::gates::LIMITED;
use engine::memory::pressure::Pressure;

/// The cause of an eviction that protects the process.
const PROCESS_IS_FULL: &str = "its buffers are among the largest, and the process has reached its memory limit. Read the \
                               replies earlier, or lower maxmemory";

impl LoopState<'_> {
    /// Disconnects the largest clients if the process requires that, whatever their memory is for.
    #[inline]
    pub(super) fn protect_process(&mut self) {
        if let Some(pressure) = self.node.watch_memory() {
            self.waits.note_tight_process(self.node, self.now);
            if let Pressure::Critical(client_bytes_max) = pressure {
                self.relieve_process(client_bytes_max);
            }
        }
        if let Some(end) = self.waits.reads_directly_until {
            self.update_direct_reads(end);
        }
    }

    /// Evicts clients until they use at most `bytes_max`. `CLIENT NO-EVICT` must not get the process killed.
    fn relieve_process(&mut self, bytes_max: usize) {
        self.evict_clients(bytes_max, bytes_max, PROCESS_IS_FULL);
    }

    /// Exempts the unread replies of a connection from `maxmemory`, and suspends or resumes it as the memory of the process
    /// requires. May close any connection, including this one.
    #[inline]
    pub(super) fn account_unread(&mut self, slot: usize) {
        if self.slots[slot].as_deref().is_some_and(Connection::may_have_unread) {
            self.update_unread(slot);
        }
    }

    /// Like [`LoopState::account_unread`], for a connection that is known to have a large buffer.
    #[inline(never)]
    pub(super) fn update_unread(&mut self, slot: usize) {
        let Some(connection) = self.slots[slot].as_mut().filter(|one| !one.dead) else { return };
        let is_limited = self.node.active_gates() & LIMITED != 0;
        // A large input buffer is normally retained for the next request, but not if memory is short.
        if connection.input.is_empty()
            && connection.has_much_input()
            && !self.node.has_ample_room(connection.input.capacity())
        {
            connection.input = Vec::new();
        }
        connection.exempt_unread(self.node, is_limited);
        let pressure =
            if is_limited && (connection.has_much_output() || connection.has_much_input()) {
                connection.publish(self.node.connections().clients());
                self.node.memory_pressure()
            } else {
                Pressure::Low
            };
        // The replies for all clients of a forwarder's link must not add up to its output buffer limit.
        let is_link = connection.session.info.has(ClientFlag::Forwarder);
        let must_wait =
            (is_link || pressure != Pressure::Low) && connection.unsent() > ITERATION_OUTPUT_BYTES;
        match connection.hold {
            Suspension::None | Suspension::Writing if must_wait => {
                self.node.memory().process().client_pauses.add(u64::from(!is_link));
                self.hold(slot, Suspension::Unread);
            }
            Suspension::Unread if !must_wait => self.resume(slot),
            _ => {}
        }
        if let Pressure::Critical(client_bytes_max) = pressure {
            self.relieve_process(client_bytes_max);
        }
    }
}
