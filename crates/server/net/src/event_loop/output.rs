//! Phase 4 of an iteration: one write per connection, of the replies that pass the reply barrier. Also closes
//! connections that exceed their output limits.

use super::{LoopState, barrier};
use crate::connection::{Connection, Suspension};
use engine::connections::mailbox::Message;
use engine::gates::CLIENTS;
use engine::role::barrier::Release;
use engine::telemetry::stats::LoopStats;
use std::os::fd::AsFd;

impl LoopState<'_> {
    /// Marks a connection as having output to write in this iteration.
    pub(super) fn mark_dirty(&mut self, slot: usize) {
        if let Some(connection) = self.slots.get_mut(slot).and_then(Option::as_mut)
            && !connection.dirty
        {
            connection.dirty = true;
            self.dirty.push(slot);
        }
    }

    /// Phase 4: writes once per connection. Replies that cannot pass the reply barrier yet are held, and the thread
    /// that advances the barrier wakes the event loop.
    pub(super) fn write_all(&mut self) {
        self.node.flush_log();
        // The end of the log and the time are taken after the commands have run, so they cover all that the replies
        // reveal.
        let end = self.node.hold_for_reads();
        if !self.held_pushes.is_empty() {
            self.release_pushes();
        }
        let mut dirty = std::mem::take(&mut self.dirty);
        for slot in dirty.drain(..) {
            let Some(connection) = self.slots[slot].as_mut() else { continue };
            match barrier::release(connection, self.node, end.as_ref(), self.now) {
                Release::Send => {}
                Release::Wait => {
                    self.dirty.push(slot);
                    continue;
                }
                Release::Drop => {
                    self.kill(slot);
                    continue;
                }
            }
            connection.dirty = false;
            if connection.resume_after_barrier() {
                connection.queued = true;
                self.ready.push(slot);
            }
            if connection.dead {
                continue;
            }
            let is_corked = connection.cork_last_reply();
            // New output must not overtake the send that a stalled thread still holds.
            let result = if connection.unsent() == 0 || connection.stalled_send.is_some() {
                Ok(0)
            } else {
                self.driver.send(slot, connection)
            };
            let Ok(count) = result else {
                // The peer can no longer receive the output.
                connection.drop_output();
                self.end(slot);
                continue;
            };
            if count > 0 {
                count_write(self.worker.stats(), connection, count as u64);
            }
            let blocked = connection.unsent() > 0;
            let hold = connection.hold;
            let may_be_over = connection.ended && !blocked;
            if connection.closing && !blocked && !connection.is_pipelining() {
                if is_corked {
                    connection.socket.end();
                }
                self.kill(slot);
                continue;
            }
            // A suspended connection whose input has ended is not parsed again, so it is closed here once it has
            // nothing left to send or to run.
            if hold == Suspension::Writing {
                self.resume(slot);
            } else if may_be_over && hold != Suspension::None && !self.is_left_to_run(slot) {
                self.kill(slot);
                continue;
            }
            self.finish_write(slot, blocked);
        }
        if self.dirty.is_empty() {
            // Reuse the allocation in the next iteration.
            self.dirty = dirty;
        }
    }

    /// Enforces the output limit of a connection that stays open, and publishes its state. It is `blocked` if output remains.
    #[inline]
    fn finish_write(&mut self, slot: usize, blocked: bool) {
        let Some(connection) = self.slots[slot].as_mut() else { return };
        if blocked {
            connection.queue_output();
        }
        if blocked && connection.exceeds_output_limit(self.node.settings(), self.now) {
            self.close_for_output(slot);
            return;
        }
        connection.rest(&mut self.pool);
        connection.session.info.touch(self.now);
        connection.publish(self.node.connections().clients());
        if connection.may_have_unread() {
            self.account_unread(slot);
        }
        self.watch(slot, blocked);
    }

    /// Updates the events that the driver reports for a connection: input, unless it has ended or is throttled, and
    /// writability if `wants_write` is set.
    #[allow(clippy::inline_always, reason = "a call costs each request about 25 instructions")]
    #[inline(always)]
    pub(super) fn watch(&mut self, slot: usize, wants_write: bool) {
        let Some(connection) = self.slots[slot].as_mut() else { return };
        let interest = (!connection.ended && !connection.is_input_throttled(), wants_write);
        if connection.interest == interest {
            return;
        }
        connection.interest = interest;
        let fd = connection.socket.as_fd();
        if self.driver.watch(slot, fd, interest.0, interest.1).is_err() {
            self.kill(slot);
        }
    }

    /// Closes a connection that has exceeded its output buffer limits.
    pub(super) fn close_for_output(&mut self, slot: usize) {
        let Some(connection) = self.slots[slot].as_ref() else { return };
        let info = &connection.session.info;
        tracing::warn!(
            "Client id={} addr={} closed for overcoming of output buffer limits. It reads too \
             slowly; see client-output-buffer-limit",
            info.id,
            info.address
        );
        self.node.telemetry().stats().output_buffer_limit_disconnections.add(1);
        // Remove the client from the list immediately.
        self.node.connections().clients().remove(info.id);
        self.kill(slot);
    }

    /// Evicts clients, largest first, while their total memory exceeds the limit.
    #[inline]
    pub(super) fn limit_clients(&mut self) {
        if self.node.active_gates() & CLIENTS != 0
            && let Some(limit) = self.node.clients_limit()
        {
            self.evict_clients(limit, usize::MAX, "clients use more memory than maxmemory-clients");
        }
    }

    /// Evicts clients, largest first, until the others use at most `limit` bytes. `CLIENT NO-EVICT` protects up to `exempt_limit` bytes.
    #[inline(never)]
    pub(super) fn evict_clients(&mut self, limit: usize, exempt_limit: usize, cause: &str) {
        if self.node.connections().clients().memory() <= limit {
            return;
        }
        for client in self.node.connections().clients().evict(limit, exempt_limit) {
            tracing::info!("Evicting client: id={} addr={}: {cause}", client.id, client.address);
            match self.slot_of(client.id) {
                Some(slot) => self.abort(slot),
                None => {
                    self.node.connections().loops().send(&client, Message::Close(client.id, false));
                }
            }
        }
    }
}

/// Adds a write of `bytes` to the statistics of the event loop and of the client.
#[inline]
fn count_write(stats: &LoopStats, connection: &Connection, bytes: u64) {
    stats.writes.add(1);
    stats.bytes_out.add(bytes);
    connection.session.info.record_sent(bytes);
}
