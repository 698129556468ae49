//! Removes connections from the event loop when the peer disconnects, the server closes them, or they become replicas
//! or script debugging sessions.

use super::{LoopState, barrier, leaving};
use crate::connection::{Connection, Suspension};
use crate::listener::Listeners;
use engine::Session;
use engine::connections::client::ClientFlag;
use engine::connections::session::Blocked;
use engine::connections::session::LosslessLink;
use engine::role::barrier::Release;
use std::ops::Range;
use std::os::fd::AsFd;

/// How long the reply to a write waits while AOF writes fail. The connection is then closed, because it is unknown
/// whether the write will be durable.
const REFUSED_MS: u64 = 10_000;
/// The number of housekeeping rounds within which each connection is visited.
const SWEEP_ROUNDS: usize = 10;
/// Up to this many slots are visited in every round.
const SWEEP_SLOTS_MIN: usize = 512;

/// Returns the slots, out of `count`, that housekeeping visits after those in `last`.
pub(super) fn next_sweep(last: &Range<usize>, count: usize) -> Range<usize> {
    let len = count.div_ceil(SWEEP_ROUNDS).max(SWEEP_SLOTS_MIN);
    let start = if len < count && last.end < count { last.end } else { 0 };
    start..count.min(start + len)
}

impl LoopState<'_> {
    /// Handles the end of a connection's input. As in Redis, requests already read are still executed, unless clients
    /// are paused.
    pub(super) fn end(&mut self, slot: usize) {
        let Some(connection) = self.slots[slot].as_mut() else { return };
        // The peer may have closed only its sending side, so first deliver the replies that are held by the reply
        // barrier or did not fit into the socket.
        let has_replies = connection.dirty || connection.unsent() > 0;
        if !has_replies && !self.is_left_to_run(slot) {
            return self.kill(slot);
        }
        let Some(connection) = self.slots[slot].as_mut() else { return };
        connection.ended = true;
        let wants_write = connection.interest.1;
        let hold = connection.hold;
        // A blocked pop must not take an element for a client that is gone, but a running command is not canceled.
        if hold != Suspension::Executing {
            self.stop_waiting(slot);
        }
        self.watch(slot, wants_write);
        if matches!(hold, Suspension::Writing | Suspension::Unread) && !has_replies {
            // The output that the connection was waiting to write has been discarded.
            self.resume(slot);
        }
    }

    /// Returns whether a connection whose input has ended still has requests to execute.
    pub(super) fn is_left_to_run(&self, slot: usize) -> bool {
        self.slots[slot].as_ref().is_some_and(|connection| match connection.hold {
            _ if connection.is_pipelining() => true,
            Suspension::None => connection.queued && !connection.closing,
            Suspension::Parked => !self.node.is_paused(self.now),
            Suspension::Writing | Suspension::Unread | Suspension::Memory => !connection.closing,
            Suspension::Executing | Suspension::Forwarding => true,
            Suspension::Blocked | Suspension::Skipping => false,
        })
    }

    /// Cancels a connection's wait for keys, so that it consumes no more elements.
    fn stop_waiting(&mut self, slot: usize) {
        if let Some(connection) = self.slots[slot].as_ref()
            && let Some(Blocked::Keys(waiting)) = &connection.session.blocked
            && waiting.abandon()
        {
            self.node.connections().waiters().remove(waiting);
        }
    }

    /// Closes a connection at the end of the iteration.
    pub(super) fn kill(&mut self, slot: usize) {
        if let Some(connection) = self.slots.get_mut(slot).and_then(Option::as_mut)
            && !connection.dead
        {
            connection.dead = true;
            self.node.connections().clients().set_memory(&connection.session.info, 0);
            self.dead.push(slot);
            self.stop_waiting(slot);
        }
    }

    /// Closes a connection for CLIENT KILL.
    pub(super) fn close_on_demand(&mut self, slot: usize, after_replies: bool) {
        let Some(connection) = self.slots[slot].as_mut() else { return };
        if after_replies {
            connection.closing = true;
            self.mark_dirty(slot);
        } else {
            self.abort(slot);
        }
    }

    /// Closes a connection, and frees its output at once.
    pub(super) fn abort(&mut self, slot: usize) {
        self.kill(slot);
        let Some(connection) = self.slots[slot].as_mut() else { return };
        if connection.has_much_output() && self.node.memory().process().is_tight() {
            connection.reset_on_close();
        }
        connection.drop_output();
    }

    /// Returns whether the reply barrier has held the replies of `slot` for too long while AOF writes fail.
    fn has_aof_wait_expired(&mut self, slot: usize) -> bool {
        let Some(connection) = self.slots[slot].as_mut() else { return false };
        if !connection.dirty || !self.node.persistence().append_only().refuses() {
            connection.held_since = None;
            return false;
        }
        let since = *connection.held_since.get_or_insert(self.now);
        self.now.since(since).0 > REFUSED_MS
    }

    /// Enforces the timeouts and limits of the connections in the current sweep, and trims their buffers.
    pub(super) fn close_idle(&mut self) {
        let mut swept = self.slots[self.sweep.clone()].iter().flatten();
        // A switchover waits for all connections that it has marked.
        let is_draining = swept.any(|connection| connection.session.info.is_leaving());
        let slots = if is_draining { 0..self.slots.len() } else { self.sweep.clone() };
        let timeout_ms = self.node.settings().timeout.get().unsigned_abs() * 1000;
        let socket_bytes_max = self.node.socket_bytes_max();
        for slot in slots {
            self.account_unread(slot);
            let Some(connection) = self.slots[slot].as_mut() else { continue };
            if connection.reads_directly {
                self.driver.choose_reads(slot, connection);
            }
            connection.limit_socket(socket_bytes_max);
            connection.tidy(&mut self.pool, self.now);
            connection.publish(self.node.connections().clients());
            let session = &connection.session;
            let last = session.info.last_interaction();
            // `timeout` does not apply to a client that waits for the server, for messages, or that carries forwarded
            // requests.
            let exempt = session.blocked.is_some()
                || connection.held.is_some()
                || connection.is_pipelining()
                || session.info.has(ClientFlag::Forwarder)
                || session.postponed
                || connection.hold == Suspension::Memory
                || connection.input_demand.is_some()
                || session.monitors
                || !session.subscriptions.is_empty();
            let idle_ms = self.now.since(last).0;
            let idle = !exempt && timeout_ms > 0 && idle_ms > timeout_ms
                || leaving::has_expired(connection, self.node, self.now);
            if idle {
                tracing::debug!("Closing idle client");
            }
            let over = connection.exceeds_output_limit(self.node.settings(), self.now);
            let id = connection.session.info.id;
            if over {
                self.close_for_output(slot);
            } else if self.has_aof_wait_expired(slot) {
                tracing::warn!("Closing client id={id}: cannot append its write to the AOF");
                self.kill(slot);
            } else if idle {
                self.kill(slot);
            }
        }
    }

    #[inline]
    pub(super) fn free_dead(&mut self) {
        if !self.dead.is_empty() {
            self.free_each_dead();
        }
    }

    #[inline(never)]
    fn free_each_dead(&mut self) {
        for slot in std::mem::take(&mut self.dead) {
            if let Some(connection) = self.take_out(slot) {
                self.driver.forget(slot, connection.socket.as_fd());
                self.end_session(connection);
            }
        }
    }

    /// Removes a connection from the event loop. Its socket stays open and registered with the driver.
    pub(super) fn take_out(&mut self, slot: usize) -> Option<Box<Connection>> {
        let mut connection = self.slots.get_mut(slot)?.take()?;
        if let (Some(state), Some(forwarder)) = (&mut connection.forwarding, &mut self.forwarder) {
            forwarder.remove_client(slot, state);
        }
        self.by_id.remove(&connection.session.info.id);
        self.waits.forget(slot, connection.recheck_at);
        self.ready.retain(|&ready| ready != slot);
        self.dirty.retain(|&dirty| dirty != slot);
        self.free.push(slot);
        self.forget_connection();
        Some(connection)
    }

    fn end_session(&mut self, mut connection: Box<Connection>) {
        if connection.needs_shutdown {
            connection.socket.end();
        }
        let session = &mut connection.session;
        match session.blocked.take() {
            // If `abandon` fails, the wait was claimed earlier, and the holder of that claim removes the waiter.
            Some(Blocked::Keys(waiting)) if waiting.abandon() => {
                self.node.connections().waiters().remove(&waiting);
            }
            Some(Blocked::Replicas { copies, .. }) => {
                copies.note_waiting(self.node.role().replication(), false);
            }
            Some(Blocked::Keys(_) | Blocked::Shutdown) | None => {}
        }
        self.node.end_session(session);
        self.node.connections().clients().set_memory(&session.info, 0);
        self.node.connections().clients().remove(session.info.id);
        self.pool.give(&mut connection.input);
        self.pool.give(&mut connection.output);
    }

    pub(super) fn close_all(&mut self) {
        self.home.handle().listening.lock().wanted = Listeners::default();
        self.listeners.clear();
        self.take_arrivals();
        self.handshakes = None;
        // Submit the queued sends first. Errors are ignored, because the output is lost either way.
        let _ = self.driver.wait(0);
        self.take_sent();
        for slot in 0..self.slots.len() {
            if let Some(mut connection) = self.slots[slot].take() {
                // Send as much of the remaining output as the socket accepts, if the reply barrier allows it.
                let may_send = barrier::release_now(&mut connection, self.node) == Release::Send;
                // A direct write would overtake the bytes that the driver is still sending.
                if connection.in_flight == 0 && may_send {
                    let _ = connection.write();
                }
                if matches!(connection.session.blocked, Some(Blocked::Shutdown)) {
                    // The exit closes this socket together with the file locks, so its client can then start a server.
                    std::mem::forget(connection);
                } else {
                    self.end_session(connection);
                }
            }
        }
    }

    /// Transfers detached connections to their new owners: replicas to the replication driver, slot migrations to the
    /// cluster driver, and debugging sessions to the script debugger.
    #[inline]
    pub(super) fn detach_all(&mut self) {
        if !self.detaching.is_empty() {
            self.detach_each();
        }
    }

    #[inline(never)]
    fn detach_each(&mut self) {
        for slot in std::mem::take(&mut self.detaching) {
            // `Outcome::Detach` has suspended the connection without a wait. It leaves only if that is still its state.
            let wanted = self.slots[slot].as_ref().is_some_and(|connection| {
                connection.hold == Suspension::Blocked
                    && connection.session.blocked.is_none()
                    && leaves(&connection.session)
            });
            if !wanted {
                continue;
            }
            let Some(mut connection) = self.take_out(slot) else { continue };
            self.driver.release(slot, &mut connection);
            connection.limit_socket(None);
            // A handshake does not wait for the propagation limits, but must not reveal uncommitted data.
            // Output of the new owner could also overtake a send that a stalled thread still holds.
            if connection.stalled_send.is_some()
                || connection.session.info.held_tenure().is_some()
                    && barrier::release_now(&mut connection, self.node) != Release::Send
            {
                self.end_session(connection);
                continue;
            }
            // The replies that precede PSYNC are small, so the socket accepts them.
            let _ = connection.write();
            let unread = connection.input.get(connection.consumed..).unwrap_or_default().to_vec();
            self.node.end_session(&mut connection.session);
            let Connection { socket, mut session, .. } = *connection;
            let id = session.info.id;
            session.info.set_blocked(false);
            self.node.connections().clients().set_memory(&session.info, 0);
            let services = self.node.services();
            if let Some(lossless) =
                services.lossless().filter(|_| session.lossless_link == Some(LosslessLink::Voter))
            {
                self.node.connections().clients().remove(id);
                lossless.adopt_voter(socket, unread);
                continue;
            }
            if let Some(cluster) = services.cluster().filter(|_| session.migration_link.is_some()) {
                cluster.adopt_migration(Box::new(session), socket, unread);
                continue;
            }
            let handshake = session.replica.take_if(|handshake| !handshake.request.is_empty());
            match (handshake, services.replication(), services.process()) {
                (Some(handshake), Some(replication), _) => {
                    session.info.mark_replica();
                    replication.adopt_replica(id, *handshake, socket, unread);
                }
                (None, _, Some(process)) => process.debug_script(Box::new(session), socket, unread),
                _ => self.node.connections().clients().remove(id),
            }
        }
    }
}

/// Returns whether a command of the session has requested that its connection be detached.
fn leaves(session: &Session) -> bool {
    session.replica.as_ref().is_some_and(|facts| !facts.request.is_empty())
        || session.migration_link.is_some()
        || session.lossless_link == Some(LosslessLink::Voter)
        || session.debug.as_ref().is_some_and(|follow| follow.request.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sweep_visits_a_tenth_of_many_connections() {
        assert_eq!(next_sweep(&(0..5), 9), 0..9);
        assert_eq!(next_sweep(&(0..1000), 10_000), 1000..2000);
        assert_eq!(next_sweep(&(0..9500), 10_000), 9500..10_000);
        assert_eq!(next_sweep(&(9500..10_000), 10_000), 0..1000);
    }
}
