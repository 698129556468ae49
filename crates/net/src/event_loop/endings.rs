//! How connections leave the loop: their peer goes, they are closed, they become replicas, or follow a script.

use super::Running;
use crate::connection::{Connection, Hold};
use crate::listener::Listeners;
use base::Millis;
use engine::Session;
use engine::session::Blocked;
use std::os::fd::AsFd;
use std::sync::atomic::Ordering;

/// How long a reply to a write waits for a disk that refuses it. Then its connection is closed: whether the write
/// will last nobody knows.
const REFUSED_MS: u64 = 10_000;
/// A connection that is to leave, and has said nothing for so long, has nothing on its way.
const LEAVING_MS: u64 = 100;
/// The same limit between WATCH and EXEC, where client libraries cannot reconnect transparently.
const LEAVING_WATCHER_MS: u64 = 5_000;

impl Running<'_> {
    /// The peer is gone. As in stock, what was read before is still run, unless clients are paused.
    pub(super) fn end(&mut self, slot: usize) {
        let Some(connection) = self.slots[slot].as_mut() else { return };
        // Replies that the barrier holds back come first, and those for which the socket has no room: the peer
        // may have ended only its own half.
        let has_replies = connection.dirty || connection.unsent() > 0;
        if !has_replies && !self.is_left_to_run(slot) {
            return self.kill(slot);
        }
        let Some(connection) = self.slots[slot].as_mut() else { return };
        connection.ended = true;
        let (wants_write, hold) = (connection.interest.1, connection.hold);
        if hold != Hold::Executing {
            self.stop_waiting(slot);
        }
        self.watch(slot, wants_write);
        if hold == Hold::Writing && !has_replies {
            // What it waited to have written has been given up.
            self.go_on(slot);
        }
    }

    /// Whether what a connection whose peer has gone has sent is still to be run.
    pub(super) fn is_left_to_run(&self, slot: usize) -> bool {
        self.slots[slot].as_ref().is_some_and(|connection| match connection.hold {
            Hold::None => connection.queued && !connection.closing,
            Hold::Parked => !self.node.pause.is_running(self.now),
            Hold::Writing => !connection.closing,
            Hold::Executing => true,
            Hold::Blocked => false,
        })
    }

    /// A connection that waits for keys takes nothing more.
    fn stop_waiting(&mut self, slot: usize) {
        if let Some(connection) = self.slots[slot].as_ref()
            && let Some(Blocked::Keys(waiting)) = &connection.session.blocked
            && waiting.abandon()
        {
            self.node.waiters.remove(waiting);
        }
    }

    /// Ends a connection at the end of the turn.
    pub(super) fn kill(&mut self, slot: usize) {
        if let Some(connection) = self.slots.get_mut(slot).and_then(Option::as_mut)
            && !connection.dead
        {
            connection.dead = true;
            self.node.clients.set_memory(&connection.session.info, 0);
            self.dead.push(slot);
            self.stop_waiting(slot);
        }
    }

    /// Closes a connection as CLIENT KILL asks.
    pub(super) fn close_on_demand(&mut self, slot: usize, gently: bool) {
        let Some(connection) = self.slots[slot].as_mut() else { return };
        if gently {
            connection.closing = true;
            self.mark_dirty(slot);
        } else {
            self.kill(slot);
        }
    }

    /// Whether the replies that the barrier holds back from `slot` have waited for too long.
    fn waits_in_vain(&mut self, slot: usize) -> bool {
        let Some(connection) = self.slots[slot].as_mut() else { return false };
        if !connection.dirty || !self.node.append_only.refuses() {
            connection.held_since = None;
            return false;
        }
        let since = *connection.held_since.get_or_insert(self.now);
        self.now.since(since).0 > REFUSED_MS
    }

    pub(super) fn close_idle(&mut self) {
        let timeout_ms = self.node.settings.timeout.get().unsigned_abs() * 1000;
        for slot in 0..self.slots.len() {
            let Some(connection) = self.slots[slot].as_mut() else { continue };
            connection.tidy(&mut self.pool, self.now);
            connection.publish(&self.node.clients);
            let session = &connection.session;
            let last = Millis(session.info.last_interaction.load(Ordering::Relaxed));
            let exempt = session.blocked.is_some()
                || connection.held_in.is_some()
                || session.postponed
                || session.monitors
                || !session.subscriptions.is_empty();
            let idle_ms = self.now.since(last).0;
            let leaving_ms =
                if session.watched.is_some() { LEAVING_WATCHER_MS } else { LEAVING_MS };
            let leaves = session.info.leaves.load(Ordering::Relaxed) && idle_ms > leaving_ms;
            let idle = !exempt && (leaves || timeout_ms > 0 && idle_ms > timeout_ms);
            if idle {
                tracing::debug!("Closing idle client");
            }
            let over = connection.exceeds_output_limit(&self.node.settings, self.now);
            let id = connection.session.info.id;
            if over {
                self.close_for_output(slot);
            } else if self.waits_in_vain(slot) {
                tracing::warn!("Closing client whose write the disk does not take: id={id}");
                self.kill(slot);
            } else if idle {
                self.kill(slot);
            }
        }
    }

    pub(super) fn free_dead(&mut self) {
        for slot in std::mem::take(&mut self.dead) {
            if let Some(connection) = self.take_out(slot) {
                self.driver.forget(slot, connection.socket.as_fd());
                self.end_session(connection);
            }
        }
    }

    /// Takes a connection out of the loop, its socket still open and known to the driver.
    fn take_out(&mut self, slot: usize) -> Option<Box<Connection>> {
        let connection = self.slots.get_mut(slot)?.take()?;
        self.by_id.remove(&connection.session.info.id);
        self.waits.forget(slot, connection.look_at);
        self.ready.retain(|&ready| ready != slot);
        self.dirty.retain(|&dirty| dirty != slot);
        self.free.push(slot);
        self.forget_connection();
        Some(connection)
    }

    fn end_session(&mut self, mut connection: Box<Connection>) {
        let session = &mut connection.session;
        match session.blocked.take() {
            Some(Blocked::Keys(waiting)) if waiting.abandon() => self.node.waiters.remove(&waiting),
            Some(Blocked::Replicas { .. }) => self.node.replication.note_waiting(false),
            Some(Blocked::Keys(_) | Blocked::Shutdown) | None => {}
        }
        self.node.end_session(session);
        self.node.clients.set_memory(&session.info, 0);
        self.node.clients.remove(session.info.id);
        self.pool.give(&mut connection.input);
        self.pool.give(&mut connection.output);
    }

    pub(super) fn close_all(&mut self) {
        self.home.handle().listening.lock().wanted = Listeners::default();
        self.listeners.clear();
        self.greeters = None;
        // What the driver has begun comes first; what fails now is lost either way.
        let _ = self.driver.wait(0);
        self.take_sent();
        let now = base::clock::monotonic();
        for slot in 0..self.slots.len() {
            if let Some(mut connection) = self.slots[slot].take() {
                // What is left is sent as far as the socket takes it, and the barrier lets it.
                let tag = Self::tag_of(&mut connection, self.node);
                let may_send = !self.node.must_hold(tag, now)
                    && connection.held_in.is_none_or(|held| held == self.node.barrier.generation());
                if connection.in_flight == 0 && may_send {
                    let _ = connection.write();
                }
                self.end_session(connection);
            }
        }
    }

    /// Gives connections away: those that have become replicas to the replication driver, others to whoever runs the
    /// script that they follow.
    pub(super) fn detach_all(&mut self) {
        for slot in std::mem::take(&mut self.detaching) {
            let wanted = self.slots[slot].as_ref().is_some_and(|connection| {
                connection.hold == Hold::Blocked
                    && connection.session.blocked.is_none()
                    && leaves(&connection.session)
            });
            if !wanted {
                continue;
            }
            let Some(mut connection) = self.take_out(slot) else { continue };
            self.driver.release(slot, &mut connection);
            // What was answered before PSYNC is small; the socket takes it.
            let _ = connection.write();
            let unread = connection.input.get(connection.consumed..).unwrap_or_default().to_vec();
            self.node.end_session(&mut connection.session);
            let Connection { socket, mut session, .. } = *connection;
            let id = session.info.id;
            session.info.blocked.store(false, Ordering::Relaxed);
            self.node.clients.set_memory(&session.info, 0);
            let Some(services) = self.node.services() else {
                self.node.clients.remove(id);
                continue;
            };
            if let Some(facts) = session.replica.take_if(|facts| !facts.request.is_empty()) {
                session.info.replica.store(true, Ordering::Relaxed);
                services.adopt_replica(id, *facts, socket, unread);
            } else {
                services.follow_script(Box::new(session), socket, unread);
            }
        }
    }
}

/// Whether a command of the session has asked for its connection to leave.
fn leaves(session: &Session) -> bool {
    session.replica.as_ref().is_some_and(|facts| !facts.request.is_empty())
        || session.follow.as_ref().is_some_and(|follow| follow.request.is_some())
}
