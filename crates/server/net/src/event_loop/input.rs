//! Phase 1 of an iteration: reads the input of connections.

use super::LoopState;
use crate::connection::{LARGE_BYTES, READ_BYTES, Suspension, TIGHT_INPUT_BYTES};
use std::os::fd::AsFd;
use transport::Read;

/// The number of ready connections beyond which their buffers are compacted, if memory is short.
const POOLED_READY_MAX: usize = 256;

impl LoopState<'_> {
    /// Handles bytes that the driver has received.
    pub(super) fn receive(&mut self, slot: usize, buffer: u16, len: usize) {
        let Some(mut connection) = self.slots.get_mut(slot).and_then(Option::as_mut) else {
            return;
        };
        if connection.closing {
            // Discard the input of a closing connection.
            if connection.unsent() == 0 && !connection.is_pipelining() {
                self.kill(slot);
            }
            return;
        }
        // A whole request can arrive before it is parsed.
        if connection.input.len() >= LARGE_BYTES {
            self.waits.note_large_input(self.node, self.now);
        }
        if connection.needs_admission() {
            let is_admitted = self.admit_input(slot, len);
            let Some(same) = self.slots[slot].as_mut() else { return };
            connection = same;
            if !is_admitted {
                // These bytes have left the socket and cannot wait there. `admit_input` has made room for them, whereas
                // `append_input` could grow the buffer by more.
                connection.input.extend_from_slice(self.driver.bytes(buffer, len));
                return self.after_read(slot, &Read::Some(len));
            }
        }
        let taken = connection.append_input(self.driver.bytes(buffer, len), &mut self.pool);
        self.after_read(slot, &taken);
    }

    /// Reads from a connection. `gone` means that it can no longer be written to.
    pub(super) fn read(&mut self, slot: usize, gone: bool) {
        let Some(mut connection) = self.slots.get_mut(slot).and_then(Option::as_mut) else {
            return;
        };
        if connection.ended {
            if gone {
                // The peer can no longer receive the output.
                connection.drop_output();
                connection.interest = (false, false);
                self.driver.ignore(slot, connection.socket.as_fd());
                self.end(slot);
            }
            return;
        }
        // A second read before the requests have run would double the buffer. The driver reports the socket again.
        let is_early = connection.queued && connection.is_process_tight;
        // A socket that has hung up is read regardless, because epoll reports a hang-up even with input disabled.
        if !gone && !connection.closing && (is_early || connection.is_input_throttled()) {
            return self.watch_input(slot);
        }
        if connection.closing {
            // Drain the input of a closing connection, so that epoll stops reporting it.
            let end = connection.socket.read(&mut Vec::with_capacity(4096));
            if connection.unsent() == 0 && !connection.is_pipelining() {
                self.kill(slot);
            } else if matches!(end, Ok(Read::End)) {
                self.end(slot);
            }
            return;
        }
        if connection.needs_admission() {
            let is_admitted = self.admit_input(slot, 0);
            match self.slots[slot].as_mut() {
                Some(same) if is_admitted => connection = same,
                _ if gone => return self.end(slot),
                _ => return,
            }
        }
        let result = connection.read(&mut self.pool);
        self.after_read(slot, &result);
    }

    /// Stops or resumes the reads of a connection, according to whether it is throttled.
    pub(super) fn watch_input(&mut self, slot: usize) {
        if let Some(connection) = self.slots[slot].as_deref().filter(|one| !one.dead) {
            self.watch(slot, connection.interest.1);
        }
    }

    pub(super) fn after_read(&mut self, slot: usize, result: &Read) {
        let Some(connection) = self.slots.get_mut(slot).and_then(Option::as_mut) else { return };
        let stats = self.worker.stats();
        stats.reads.add(1);
        match *result {
            Read::Some(count) => {
                stats.bytes_in.add(count as u64);
                let info = &connection.session.info;
                info.record_received(count, self.now);
                let limit = self.node.settings().client_query_buffer_limit.get().unsigned_abs();
                let len = connection.input.len() - connection.consumed;
                if len as u64 > limit {
                    self.node.telemetry().stats().query_buffer_limit_disconnections.add(1);
                    tracing::warn!(
                        "Disconnecting client id={} addr={}: its unprocessed input exceeds the \
                         query buffer limit (client-query-buffer-limit)",
                        info.id,
                        info.address
                    );
                    return self.kill(slot);
                }
                if len > TIGHT_INPUT_BYTES {
                    connection.is_process_tight = self.node.memory().process().is_tight();
                }
                let is_large = connection.uncounted.is_some() || connection.has_much_input();
                if connection.hold == Suspension::None && !connection.queued {
                    connection.queued = true;
                    self.ready.push(slot);
                    if self.ready.len() > POOLED_READY_MAX
                        && !self.node.has_ample_room(self.ready.len() * READ_BYTES)
                    {
                        connection.compact(&mut self.pool);
                    }
                } else if connection.hold == Suspension::Skipping {
                    self.skip_input(slot);
                } else if connection.is_input_throttled() {
                    self.watch_input(slot);
                }
                if is_large {
                    self.update_unread(slot);
                }
            }
            Read::Nothing => {}
            Read::End => self.end(slot),
        }
    }
}
