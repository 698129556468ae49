//! The worker: one thread's handle to the engine, with its state and its request batches.
//!
//! A thread is inside a request batch between `enter` and `leave`. During that time, the node's role, pause and loading
//! state do not change.

use super::account::Timing;
use super::debugger::Debugger;
use crate::connections::blocking::{DbKey, Waiter};
use crate::connections::session::Session;
use crate::effects::Effects;
use crate::error::CommandError;
use crate::forwarding::Forward;
use crate::large_values::LargeValues;
use crate::memory::evict::Evictor;
use crate::node::Node;
use crate::scripts::interpreter::Interpreter;
use crate::telemetry::stats::LoopStats;
use crate::tiering::worker_reads::WorkerReads;
use base::Millis;
use keyspace::{Exclusive, ReaderSlot};
use std::collections::VecDeque;
use std::sync::Arc;

/// One thread's handle to the engine.
#[derive(Debug)]
pub struct Worker<'n> {
    pub(super) node: &'n Node,
    pub(super) reader_slot: ReaderSlot<'n>,
    pub(crate) effects: Effects,
    /// The large values of the running command.
    pub large_values: LargeValues,
    /// The request that the last command has left for its event loop to forward, with [`Outcome::Blocked`](crate::outcome::Outcome::Blocked).
    pub forward: Option<Box<Forward>>,
    /// Waiters that could not be served under the locks of the command that made their key ready.
    pub(super) deferred: VecDeque<(DbKey, Arc<Waiter>)>,
    pub(super) stats: Arc<LoopStats>,
    /// A buffer for the discarded replies of stream commands.
    pub(super) unsent_reply: Vec<u8>,
    /// A buffer for the replies of the commands that a script calls.
    pub(super) script_reply: Vec<u8>,
    /// This thread runs a script that reserves the shards that it accesses.
    pub(super) holds_reservations: bool,
    /// That script was aborted after a write, so its effects must not reach the log.
    pub(super) is_script_abandoned: bool,
    /// If the request on the script thread may be rolled back, the shards that have an undo log.
    pub(super) undo_shards: Option<Vec<u16>>,
    /// The error of a script for which that request must be rolled back.
    pub(super) not_local: Option<CommandError>,
    /// The interpreter for scripts and functions.
    pub(super) interpreter: Interpreter,
    /// The debugging session on this thread, if any.
    pub(super) debugger: Option<Box<Debugger>>,
    pub(crate) evictor: Evictor,
    pub(super) reads: WorkerReads,
    /// The per-thread admission checks that are active for the running command.
    pub(super) own_gates: u32,
    /// Whether requests can [wait for memory](super::deferral), and what the last one waits for.
    pub(super) defers: bool,
    pub(super) shortage_bytes: Option<usize>,
    /// The free memory for lack of which a part of the running script or transaction has failed, or 0.
    pub(super) unmet_bytes: usize,
    pub(super) now: Millis,
    pub(super) timing: Timing,
    pub(super) clock_us: u64,
    /// A Unix time, and the monotonic microseconds at which it was read.
    pub(super) read: (Millis, u64),
}

impl<'n> Worker<'n> {
    /// Creates a worker for `node`. Returns `None` if all worker slots are in use.
    pub fn new(node: &'n Node) -> Option<Worker<'n>> {
        Worker::with_stats(node, || node.telemetry().stats().add_loop(node.table().all().len()))
    }

    /// Like [`Worker::new`], with counters that may have been used before.
    pub fn with_stats(
        node: &'n Node,
        stats: impl FnOnce() -> Arc<LoopStats>,
    ) -> Option<Worker<'n>> {
        let reads = WorkerReads::new(node.settings());
        let mut effects = Effects::default();
        effects.begin(node);
        let read = (base::clock::unix(), base::clock::monotonic_us());
        Some(Worker {
            node,
            reader_slot: node.data().keyspace().global_lock.reader_slot()?,
            effects,
            large_values: LargeValues::default(),
            forward: None,
            deferred: VecDeque::new(),
            stats: stats(),
            unsent_reply: Vec::new(),
            script_reply: Vec::new(),
            holds_reservations: false,
            is_script_abandoned: false,
            undo_shards: None,
            not_local: None,
            interpreter: Interpreter::default(),
            debugger: None,
            evictor: Evictor::default(),
            reads,
            own_gates: 0,
            defers: false,
            shortage_bytes: None,
            unmet_bytes: 0,
            now: read.0,
            timing: Timing::default(),
            clock_us: read.1,
            read,
        })
    }

    /// Returns the node.
    pub fn node(&self) -> &'n Node {
        self.node
    }

    /// Returns this thread's counters.
    pub fn stats(&self) -> &LoopStats {
        &self.stats
    }

    /// Starts a request batch. The node's role, pause and loading state do not change until `leave`.
    #[inline]
    pub fn enter(&mut self) {
        self.reader_slot.enter();
        self.start_clock();
    }

    /// Like [`Worker::enter`], but returns false instead of waiting for a slow command.
    #[allow(clippy::inline_always, reason = "it runs for every batch")]
    #[inline(always)]
    pub fn try_enter(&mut self) -> bool {
        let has_entered = self.reader_slot.enter_unless(|| self.node.has_slow_command());
        self.start_clock();
        has_entered
    }

    /// Starts the timing of a batch.
    #[inline]
    pub(super) fn start_clock(&mut self) {
        self.read_clock();
        self.clock_us = self.read.1;
    }

    /// Updates the cached time.
    #[inline]
    fn read_clock(&mut self) {
        self.read = (base::clock::unix(), base::clock::monotonic_us());
        self.now = self.read.0;
    }

    /// Ends a request batch.
    #[inline]
    pub fn leave(&mut self) {
        self.end_timing();
        self.reader_slot.leave();
    }

    /// Returns whether this thread is inside a request batch.
    #[cfg(test)]
    pub(super) fn is_inside(&self) -> bool {
        self.reader_slot.is_inside()
    }

    /// Yields to a thread that waits for exclusive access. Called between two commands of a batch.
    #[inline]
    pub fn give_way(&mut self) {
        if self.node.data().keyspace().global_lock.is_closed() {
            self.leave();
            self.enter();
        }
    }

    /// Runs `action` under the exclusive keyspace lock. The thread briefly leaves its batch, so earlier admission
    /// checks no longer hold. Waits for a long-running script to finish.
    pub(super) fn exclusive<T>(
        &mut self,
        action: impl FnOnce(&mut Self, &Exclusive<'_>) -> T,
    ) -> T {
        self.leave();
        let exclusive = self.node.data().keyspace().global_lock.exclusive();
        self.act_exclusively(exclusive, action)
    }

    /// Like [`Worker::exclusive`], for a thread that must not block. Returns `None` while a long script runs and, unless the
    /// action `is_urgent`, while a slow command does.
    pub(super) fn try_with_exclusive<T>(
        &mut self,
        is_urgent: bool,
        action: impl FnOnce(&mut Self, &Exclusive<'_>) -> T,
    ) -> Option<T> {
        self.leave();
        let exclusive = if is_urgent {
            self.node.data().keyspace().global_lock.try_exclusive()
        } else {
            self.node.exclusive_when_quick()
        };
        let Some(exclusive) = exclusive else {
            self.reader_slot.enter();
            return None;
        };
        Some(self.act_exclusively(exclusive, action))
    }

    fn act_exclusively<T>(
        &mut self,
        exclusive: Exclusive<'_>,
        action: impl FnOnce(&mut Self, &Exclusive<'_>) -> T,
    ) -> T {
        // The wait for the lock may have been long.
        self.read_clock();
        let result = action(self, &exclusive);
        drop(exclusive);
        self.reader_slot.enter();
        result
    }

    /// Discards the unlogged effects after a panic.
    pub(super) fn forget_effects(&mut self) {
        if self.effects.has_unlogged_changes() {
            // The changes stay in the dataset but never reach the log, so the replicas and the AOF would diverge.
            self.node.fail("a script panicked after writing");
        }
        self.node.data().failure().panics.add(1);
        self.discard_effects();
    }

    /// Discards the unlogged effects. If they include changes, the node must have failed.
    #[cold]
    pub(super) fn discard_effects(&mut self) {
        self.node.abort_operations(&mut self.effects.operations);
        self.effects = Effects::default();
        self.effects.begin(self.node);
    }

    /// Resets the worker after a panic, so that it is inside a request batch with no pending effects.
    pub(super) fn recover(&mut self, session: &mut Session) {
        self.forget_effects();
        self.large_values.reply = None;
        session.executing = false;
        self.end_script();
        // The panic may have occurred under exclusive access, outside the batch.
        self.leave();
        self.enter();
    }
}
