//! The event loop: its state and the phases of an iteration.
//!
//! An iteration reads input ([`input`]), processes the mailbox ([`mail`]), resumes waiting connections ([`waits`]),
//! parses and executes request batches ([`batches`]), sends forwarded requests ([`forwarding`]), appends to the AOF ([`spare`]), writes once per connection
//! ([`output`]), does housekeeping, and frees closed connections ([`disconnect`]).
//!
//! Invariant: a connection belongs to one event loop at a time ([`moves`]) and has one index in its `slots`. The
//! per-iteration lists contain these indexes. A killed connection keeps its slot until the end of the iteration.

mod absence;
mod accept;
mod append;
mod barrier;
mod batches;
mod disconnect;
mod forwarding;
mod handle;
mod handshakes;
mod input;
mod leaving;
mod mail;
mod moves;
mod output;
mod probation;
mod shortage;
mod slow_command;
mod spare;
mod unread;
mod waits;

pub use handle::{EventLoop, LoopHandle, Loops, make_loops};

use crate::connection::{Connection, Suspension};
use crate::driver::{Driver, Event, SendCompletion};
use crate::forwarding::Forwarder;
use crate::listener::Listener;
use crate::output_queue::Chunk;
use crate::pool::Pool;
use absence::DeferredMail;
use base::{Millis, Offset};
use engine::Node;
use engine::data::expiry::Expirer;
use engine::debug_switches::DebugSwitch;
use engine::gates::LIMITED;
use engine::pipeline::{RequestBatch, Worker};
use engine::role::barrier::Hold;
use handshakes::HandshakePool;
use moves::Balance;
use resp::request::Arguments;
use spare::{Exit, LoopThreads};
use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use waits::WaitLists;

/// Milliseconds between two rounds of housekeeping.
const CRON_MS: u64 = 100;
/// Milliseconds between two attempts of a parked request while a slow command runs.
const SLOW_RETRY_MS: u64 = 2;
/// Milliseconds between two steps of expiration while no request arrives.
const EXPIRY_PAUSE_MS: u64 = 1;

impl EventLoop {
    /// Runs the event loop until it is stopped. Calls `on_start` once it has the resources that it needs.
    ///
    /// # Errors
    /// Returns errors of the driver itself. An error on one connection closes only that connection.
    pub fn run(self, node: &Arc<Node>, on_start: impl FnOnce()) -> io::Result<()> {
        spare::run(self, node, on_start)
    }
}

impl<'n> LoopState<'n> {
    /// Creates the state of the calling thread, without connections or listeners.
    fn new(
        threads: &'n Arc<LoopThreads>,
        mut worker: Worker<'n>,
        driver: Box<dyn Driver>,
    ) -> LoopState<'n> {
        let home = &threads.home;
        let node = &threads.node;
        worker.large_values.is_reply_taken = true;
        worker.enable_deferral();
        let loops = home.handles.len();
        LoopState {
            threads,
            node,
            worker,
            driver,
            seen_log_end: Offset(0),
            expirer: Expirer::new(home.index, loops),
            expiry_pending: false,
            eviction_pending: false,
            home,
            listeners: Vec::new(),
            slots: Vec::new(),
            free: Vec::new(),
            by_id: ahash::HashMap::default(),
            pool: Pool::default(),
            ready: Vec::new(),
            waits: WaitLists::default(),
            detaching: Vec::new(),
            dirty: Vec::new(),
            dead: Vec::new(),
            probation: VecDeque::new(),
            suspended_listeners: Vec::new(),
            batch: RequestBatch::default(),
            reply_at: None,
            held_pushes: VecDeque::new(),
            held_push_bytes: 0,
            arguments: Arguments::new(),
            now: base::clock::monotonic(),
            ended: Millis(0),
            accept_delayed_until: base::clock::monotonic() + Millis(CRON_MS),
            cron_at: Millis(0),
            sweep: 0..0,
            next_home: 0,
            balance: Balance::new(home),
            handshakes: None,
            forwarder: None,
            deferred_mail: Vec::new(),
            is_replaced: false,
        }
    }
}

/// The state of a running event loop. A field that must survive a change of thread also belongs in `spare::Handover`.
struct LoopState<'n> {
    threads: &'n Arc<LoopThreads>,
    node: &'n Node,
    worker: Worker<'n>,
    driver: Box<dyn Driver>,
    home: &'n EventLoop,
    /// The end of the log when this event loop last considered an inline write.
    seen_log_end: Offset,
    listeners: Vec<Arc<Listener>>,
    expirer: Expirer,
    expiry_pending: bool,
    eviction_pending: bool,
    slots: Vec<Option<Box<Connection>>>,
    free: Vec<usize>,
    by_id: ahash::HashMap<u64, usize>,
    pool: Pool,
    /// Connections with input to parse in this iteration.
    ready: Vec<usize>,
    waits: WaitLists,
    /// Connections that are leaving the event loop, for example to become replicas.
    detaching: Vec<usize>,
    /// Connections with output to write in this iteration.
    dirty: Vec<usize>,
    /// Connections to free at the end of the iteration.
    dead: Vec<usize>,
    /// The client IDs and deadlines of the connections beyond `maxclients`, oldest first.
    probation: VecDeque<(u64, Millis)>,
    /// Listeners that are suspended because `accept` ran out of resources. They are resumed periodically.
    suspended_listeners: Vec<usize>,
    batch: RequestBatch,
    /// The connection whose command has just executed, and the offset of its reply in the output buffer.
    reply_at: Option<(usize, usize)>,
    /// The messages that the reply barrier holds, oldest first.
    held_pushes: VecDeque<(Hold, barrier::Held)>,
    held_push_bytes: usize,
    arguments: Arguments,
    /// The monotonic time at the start of the iteration.
    now: Millis,
    /// The time at which the last iteration ended.
    ended: Millis,
    /// The time until which this event loop accepts no connections while data is loading.
    accept_delayed_until: Millis,
    cron_at: Millis,
    /// The slots that the current round of housekeeping visits.
    sweep: Range<usize>,
    next_home: usize,
    balance: Balance,
    /// The TLS handshake threads, started on the first TLS connection. Only the listening event loop has them.
    handshakes: Option<HandshakePool>,
    /// The links to other nodes, from the first forwarded request on.
    forwarder: Option<Box<Forwarder>>,
    /// The messages for connections whose slow command runs on another thread. Their slots are empty, but not free.
    deferred_mail: Vec<DeferredMail>,
    /// A spare thread has taken the connections over, so this one must leave the event loop.
    is_replaced: bool,
}

impl LoopState<'_> {
    fn run(&mut self) -> io::Result<Exit> {
        self.change_listeners();
        while !self.home.handle().stopping.load(Ordering::Acquire) {
            let sleep_ms = self.sleep_ms();
            let wait = |has_mail| self.driver.wait(if has_mail { 0 } else { sleep_ms });
            self.home.mailbox.sleep(wait)?;
            let began_us = base::clock::monotonic_us();
            let measures = self.node.debug().is_on(DebugSwitch::MeasureCpu);
            let began_cpu_us = measures.then(base::clock::thread_cpu_us);
            let last_iteration = std::mem::replace(&mut self.now, Millis(began_us / 1000));
            // This precedes all commands, because another node may have become the primary while this process was
            // paused.
            self.node.check_fence(last_iteration, self.now);
            let before = self.worker.stats().processed.get();
            if let Some(forwarder) = &mut self.forwarder {
                forwarder.begin_iteration(self.node, self.now);
            }
            while let Some(event) = self.driver.next_event() {
                self.take_event(event);
            }
            self.take_sent();
            if self.home.mailbox.has_mail() {
                self.take_mail();
            }
            if self.balance.has_moves() {
                self.move_busy_connections();
            }
            self.retry_held();
            self.pool.set_tight(self.node.active_gates() & LIMITED != 0);
            self.advance_forwarding();
            self.run_batches();
            if self.is_replaced {
                return Ok(Exit::Replaced);
            }
            // A command that detaches its connection may also have finished on a replaced thread, outside any batch.
            self.detach_all();
            // The commands may have sent messages to clients of this event loop, which then go out in the same
            // iteration.
            if self.home.mailbox.has_mail() {
                self.take_mail();
            }
            self.flush_forwarding();
            // This enforces the limit for the buffers that reading and running the requests have published.
            self.limit_clients();
            self.protect_process();
            // The reply barrier holds replies until their writes are in the AOF, so appending first saves them an
            // iteration.
            if self.node.settings().appendonly.get() && self.append_log().is_break() {
                return Ok(Exit::Replaced);
            }
            self.write_all();
            // Most connections publish their memory only after their write, so the total may have risen again. Clients
            // are evicted before `cron` evicts keys, and before the event loop sleeps.
            self.limit_clients();
            if self.now >= self.cron_at || self.expiry_pending || self.eviction_pending {
                let began_us = base::clock::monotonic_us();
                self.cron();
                if self.is_replaced {
                    return Ok(Exit::Replaced);
                }
                self.worker
                    .stats()
                    .cron_us
                    .add(base::clock::monotonic_us().saturating_sub(began_us));
                // Expiry and eviction may have added to the log, and housekeeping may have produced output.
                self.write_all();
            }
            self.free_dead();
            self.flush()?;
            self.home.mailbox.mark_delivered();
            self.record_iteration(began_us, began_cpu_us, before);
        }
        self.close_all();
        Ok(Exit::Stopped)
    }

    /// Submits the operations queued in this iteration, and handles those that complete immediately.
    fn flush(&mut self) -> io::Result<()> {
        self.driver.flush()?;
        while self.take_sent() {
            self.write_all();
            self.free_dead();
            self.driver.flush()?;
        }
        Ok(())
    }

    /// Handles completed sends. Returns true if a connection now needs to be written or closed.
    fn take_sent(&mut self) -> bool {
        let mut has_more = false;
        while let Some(SendCompletion { slot, bytes, result, .. }) = self.driver.next_sent() {
            if let Chunk::Owned(mut bytes) = bytes {
                self.pool.give(&mut bytes);
            }
            let Some(connection) = self.slots.get_mut(slot).and_then(Option::as_mut) else {
                continue;
            };
            connection.in_flight = 0;
            if result.is_err() {
                // The peer can no longer receive the output.
                connection.drop_output();
                self.end(slot);
                has_more = true;
            } else if connection.unsent() > 0
                || connection.closing
                || connection.ended
                // The write phase resumes a client that has read its replies, and this send may have been the last.
                || connection.hold == Suspension::Unread
            {
                self.mark_dirty(slot);
                has_more = true;
            }
        }
        has_more
    }

    /// Records the duration of an iteration, its CPU time if that is measured, and its number of commands.
    fn record_iteration(&mut self, began_us: u64, began_cpu_us: Option<u64>, commands_before: u64) {
        let ended_us = base::clock::monotonic_us();
        self.ended = Millis(ended_us / 1000);
        let stats = self.worker.stats();
        let spent = ended_us.saturating_sub(began_us);
        let commands = stats.processed.get().saturating_sub(commands_before);
        let cpu =
            began_cpu_us.map_or(0, |began| base::clock::thread_cpu_us().saturating_sub(began));
        stats.record_iteration(spent, cpu, commands);
    }

    /// Returns how long to wait for events. Uses the time at which the last iteration ended.
    fn sleep_ms(&self) -> u64 {
        if !self.ready.is_empty() || self.eviction_pending {
            0
        } else if self.waits.any_parked() {
            if self.node.has_slow_command() {
                return SLOW_RETRY_MS;
            }
            // Shards are locked for only microseconds, and the holder may need this CPU.
            std::thread::yield_now();
            0
        } else if self.expiry_pending {
            EXPIRY_PAUSE_MS
        } else {
            let mut until = self.waits.wake_at().map_or(CRON_MS, |at| at.since(self.ended).0 + 1);
            if let Some(at) = self.forwarder.as_ref().and_then(|forwarder| forwarder.wake_at()) {
                until = until.min(at.since(self.ended).0);
            }
            until.min(self.cron_at.since(self.ended).0 + 1).min(CRON_MS)
        }
    }

    fn take_event(&mut self, event: Event) {
        match event {
            Event::Wake => {
                let handle = &self.home.handle();
                let mut counter = [0; 8];
                // An empty counter means that this wake-up was merged with an earlier one.
                let _ = rustix::io::read(&handle.wake, &mut counter);
                // The counter is cleared before the queues are taken. In the other order, a connection that is added in
                // between would lose its wake-up.
                let accepted = std::mem::take(&mut *handle.inbox.lock());
                for accepted in accepted {
                    self.adopt(accepted);
                }
                self.take_arrivals();
                self.take_ended_stalls();
                self.change_listeners();
            }
            Event::Links => {
                if let Some(forwarder) = &mut self.forwarder {
                    forwarder.receive(self.node, &mut self.slots);
                }
            }
            Event::Accept(at) => self.accept(at),
            Event::Ready { slot, readable, writable, gone } => {
                if writable {
                    self.mark_dirty(slot);
                }
                if readable {
                    self.read(slot, gone);
                }
            }
            Event::Received { slot, buffer, len } => {
                self.receive(slot, buffer, len);
                self.driver.recycle(buffer);
            }
            Event::End { slot } => self.end(slot),
        }
    }

    fn cron(&mut self) {
        // A slow command keeps this thread out of the keyspace. The flags are cleared so that the event loop sleeps
        // until the retry instead of spinning; the next steps set them again.
        if !self.worker.try_enter() {
            self.expiry_pending = false;
            self.eviction_pending = false;
            self.cron_at = self.now + Millis(SLOW_RETRY_MS);
            return;
        }
        self.expiry_pending = self.expirer.step(&mut self.worker);
        self.eviction_pending = self.worker.evict_step();
        self.worker.leave();
        if self.now < self.cron_at {
            return;
        }
        self.cron_at = self.now + Millis(CRON_MS);
        self.change_listeners();
        self.listen();
        self.trim_probation();
        self.node.update_thread_cache(self.now.0 * 1000);
        self.sweep = disconnect::next_sweep(&self.sweep, self.slots.len());
        self.rebalance();
        // While a script blocks all clients, a running event loop is no evidence that the node serves them.
        if !self.node.is_blocked_by_script() {
            self.home.mailbox.note_served(self.now);
        }
        if self.node.debug().is_on(DebugSwitch::PauseCron) {
            return;
        }
        if self.home.index == 0 {
            engine::cron::tick(&self.threads.node);
            self.start_snapshots();
            if self.is_replaced {
                return;
            }
        }
        if let Some(handshakes) = &self.handshakes {
            handshakes.abort_timed_out(self.now);
        }
        if let Some(forwarder) = &mut self.forwarder {
            forwarder.check_links(self.node, &mut self.slots);
        }
        self.worker.tidy_programs();
        self.close_idle();
    }

    /// Returns the slot of the client with this ID, if it belongs to this event loop.
    fn slot_of(&self, id: u64) -> Option<usize> {
        self.by_id.get(&id).copied()
    }
}
