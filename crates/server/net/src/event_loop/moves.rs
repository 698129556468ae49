//! Moves connections between event loops, as the [`Balancer`](crate::balancer::Balancer) decides.
//!
//! A connection moves between two commands, while it waits for nothing and no message for it is queued. Its buffers and
//! session move with it, so the client notices nothing.

use super::LoopState;
use super::handle::EventLoop;
use crate::balancer::{Order, PERIOD, Usage};
use crate::connection::{Connection, Suspension};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The maximum number of connections that leave at once.
const MOVES_MAX: usize = 128;

/// One event loop's part in balancing.
#[derive(Debug)]
pub(super) struct Balance {
    /// The number of active event loops at the last report.
    active: usize,
    /// The clocks and the command counter at the last report.
    totals: Usage,
    /// The number of busy connections that have yet to leave.
    surplus: usize,
    /// The event loop to which they move.
    target: usize,
}

impl Balance {
    pub(super) fn new(home: &EventLoop) -> Balance {
        Balance {
            active: home.balancer.lock().active(),
            totals: Usage::default(),
            surplus: 0,
            target: 0,
        }
    }

    pub(super) fn has_moves(&self) -> bool {
        self.surplus > 0
    }
}

/// `holds_pushes` is set if the reply barrier holds Pub/Sub messages, which only this event loop can deliver.
fn is_movable(connection: &Connection, holds_pushes: bool) -> bool {
    // Nothing that stays in this event loop may refer to the connection: a wait list, the driver's send, the probation
    // queue, a link to another node or a held message.
    connection.hold == Suspension::None
        && connection.input_demand.is_none()
        && connection.in_flight == 0
        && connection.held.is_none()
        && !(connection.ends() || connection.ended || connection.is_on_probation)
        && !connection.session.monitors
        && connection.forwarding.as_ref().is_none_or(|state| state.is_movable())
        && (!holds_pushes || connection.session.subscriptions.is_empty())
}

impl LoopState<'_> {
    /// Returns the number of event loops that get connections. They have the lowest indexes.
    pub(super) fn active_loops(&self) -> usize {
        let uses_all = self.node.settings().io_threads_always_active.get();
        if uses_all { self.home.handles.len() } else { self.balance.active }
    }

    /// Reports this event loop's usage, and plans its moves. Called every 100 ms.
    pub(super) fn rebalance(&mut self) {
        self.balance.surplus = 0;
        if self.home.handles.len() > 1 && !self.node.settings().io_threads_always_active.get() {
            let order = self.report_usage();
            // This event loop is no longer active, so all its connections leave, including the idle ones.
            if self.home.index >= self.balance.active {
                self.balance.target = self.home.index % self.balance.active;
                self.balance.surplus = self.by_id.len();
                self.move_some(self.sweep.clone());
            } else if let Some(order) = order {
                let times =
                    self.slots.iter().flatten().map(|one| one.session.info.last_interaction());
                let busy = times.filter(|&at| self.now.since(at) <= PERIOD).count();
                (self.balance.target, self.balance.surplus) = (order.target, order.share_of(busy));
            }
        }
        self.home.mailbox.set_vacant(self.by_id.is_empty());
    }

    fn report_usage(&mut self) -> Option<Order> {
        let totals = Usage {
            elapsed_us: base::clock::monotonic_us(),
            cpu_us: base::clock::thread_cpu_us(),
            commands: self.worker.stats().processed.get(),
        };
        let before = std::mem::replace(&mut self.balance.totals, totals);
        // The first report of a thread has no interval.
        let usage = if before.elapsed_us == 0 { Usage::default() } else { totals.since(before) };
        let mut balancer = self.home.balancer.lock();
        let order = balancer.report(self.now, self.home.index, usage);
        self.balance.active = balancer.active();
        order
    }

    /// Moves connections that have just received a request or a message.
    #[cold]
    pub(super) fn move_busy_connections(&mut self) {
        self.move_some([&self.ready[..], &self.dirty[..]].concat());
    }

    fn move_some(&mut self, candidates: impl IntoIterator<Item = usize>) {
        let holds_pushes = !self.held_pushes.is_empty();
        let movable = candidates.into_iter().filter(|&slot| {
            self.slots[slot].as_deref().is_some_and(|one| is_movable(one, holds_pushes))
        });
        let slots: Vec<usize> = movable.take(self.balance.surplus.min(MOVES_MAX)).collect();
        self.balance.surplus -= slots.len();
        for slot in slots {
            self.move_out(slot, self.balance.target);
        }
    }

    fn move_out(&mut self, slot: usize, target: usize) {
        // A connection can be a candidate twice.
        let Some(mut connection) = self.take_out(slot) else { return };
        let info = Arc::clone(&connection.session.info);
        let input_len = connection.input.len();
        self.driver.release(slot, &mut connection);
        if let count @ 1.. = connection.input.len() - input_len {
            self.worker.stats().bytes_in.add(count as u64);
            info.record_received(count, self.now);
        }
        // The mark counts the messages of this event loop.
        connection.session.mail_mark = 0;
        let connections = self.node.connections();
        let subscriptions = connection.session.subscriptions.clone();
        let mut connection = Some(*connection);
        let mut transfer = |index: usize| {
            if let Some(connection) = connection.take() {
                let handle = &self.home.handles[index];
                handle.mailbox.connections.fetch_add(1, Ordering::Relaxed);
                handle.arrivals.lock().push(connection);
                handle.wake();
            }
        };
        connections
            .pubsub()
            .reroute(connections.loops(), &info, &subscriptions, target, || transfer(target));
        // If a message has just been queued for the connection, it returns to this event loop.
        transfer(self.home.index);
    }

    /// Adopts the connections that have moved to this event loop.
    pub(super) fn take_arrivals(&mut self) {
        let arrivals = std::mem::take(&mut *self.home.handle().arrivals.lock());
        for mut connection in arrivals {
            let slot = self.allocate_slot();
            // The connection may bring input that the driver will not report again.
            connection.queued = true;
            self.ready.push(slot);
            if connection.dirty {
                self.dirty.push(slot);
            }
            self.by_id.insert(connection.session.info.id, slot);
            self.slots[slot] = Some(Box::new(connection));
            self.register(slot);
        }
    }
}
