//! The spare threads, which continue an event loop while its thread is in a slow command or a stalled AOF write.
//!
//! Neither can be interrupted. During such an [`Operation`], the running thread therefore leaves its connections in a
//! [`Handover`]. If the first spare thread finds the same operation in progress at consecutive checks, that is a *stall*:
//! it takes the connections, and runs the event loop with a new driver. When the operation returns, its thread passes
//! what it has retained to the event loop, and becomes a spare.
//!
//! Invariants: an operation is monitored only while the driver is replaceable. A replaced thread receives nothing more
//! through its driver.

use super::LoopState;
use super::absence::{DeferredMail, FinishedCommand};
use super::handle::EventLoop;
use super::handshakes::HandshakePool;
use super::waits::WaitLists;
use crate::connection::Connection;
use crate::driver::{self, Driver, SendCompletion};
use crate::forwarding::Forwarder;
use crate::listener::Listener;
use base::Millis;
use base::lock::{Mutex, Rank};
use base::thread::OnPanic;
use engine::Node;
use engine::connections::loops::SPARE_THREADS_MAX;
use engine::pipeline::Worker;
use engine::process::placement::Slices;
use engine::role::barrier::Hold;
use std::collections::VecDeque;
use std::io;
use std::mem::{swap, take};
use std::num::NonZeroU64;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::thread::{self, Thread};
use std::time::Duration;

/// The interval between the spare thread's checks while only the AOF is written. A takeover does not help the writers.
const CHECK_INTERVAL: Duration = Duration::from_millis(25);
/// The interval while clients send commands that may be slow.
const COMMAND_CHECK_INTERVAL: Duration = Duration::from_millis(2);
/// The number of checks for which that interval outlasts a command, so that the next one need not wake the spare thread.
const COMMAND_CHECKS: u32 = 25;
/// The duration that a command may take in addition for each connection, which a takeover has to register again.
const DELAY_PER_CONNECTION: Duration = Duration::from_micros(4);
/// The upper limit of that duration.
const CONNECTIONS_DELAY_MAX: Duration = Duration::from_millis(50);
/// The delay after a takeover has failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The reason why a thread no longer runs its event loop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Exit {
    Stopped,
    /// A spare thread has taken over.
    Replaced,
}

/// Work that may block the thread of an event loop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    AofWrite,
    /// The start of a save or rewrite.
    Snapshot,
    /// A command of the connection that belongs in `slot`.
    Command {
        slot: usize,
        client: u64,
    },
}

/// One occurrence of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Ticket {
    number: NonZeroU64,
    operation: Operation,
}

/// The reason why no thread can take over during an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unmonitored {
    /// The other threads run slow commands.
    AllSparesBusy,
    /// The driver holds input, or no thread can be started.
    Unavailable,
}

/// What a replaced thread returns to the event loop.
struct EndedStall {
    number: NonZeroU64,
    command: Option<FinishedCommand>,
    sends: Vec<SendCompletion>,
}

/// The state that the threads of an event loop share.
pub(super) struct LoopThreads {
    pub(super) home: EventLoop,
    pub(super) node: Arc<Node>,
    state: Mutex<SharedState>,
}

#[derive(Default)]
struct SharedState {
    /// The threads that are ready to take over. Only the first one checks for stalls.
    spares: VecDeque<Thread>,
    /// The number of attempts to start a spare thread. Each starts when it is first needed.
    starts: usize,
    /// Whether the first spare thread sleeps until the next operation.
    is_spare_parked: bool,
    /// The number of checks that it still makes at the interval for commands.
    command_checks: u32,
    /// The number of operations that have started.
    operations: u64,
    /// The operation in progress, during which `handover` contains the connections.
    current: Option<Ticket>,
    ended_stalls: Vec<EndedStall>,
    has_stopped: bool,
    handover: Handover,
}

/// The fields of [`LoopState`] that a new thread cannot recreate.
#[derive(Default)]
struct Handover {
    listeners: Vec<Arc<Listener>>,
    handshakes: Option<HandshakePool>,
    forwarder: Option<Box<Forwarder>>,
    slots: Vec<Option<Box<Connection>>>,
    free: Vec<usize>,
    by_id: ahash::HashMap<u64, usize>,
    ready: Vec<usize>,
    waits: WaitLists,
    detaching: Vec<usize>,
    dirty: Vec<usize>,
    dead: Vec<usize>,
    probation: VecDeque<(u64, Millis)>,
    held_pushes: VecDeque<(Hold, super::barrier::Held)>,
    held_push_bytes: usize,
    deferred_mail: Vec<DeferredMail>,
    /// The next iteration compares this time with its own, to detect a pause of the process.
    now: Millis,
}

impl Handover {
    fn swap_with(&mut self, state: &mut LoopState<'_>) {
        swap(&mut self.listeners, &mut state.listeners);
        swap(&mut self.handshakes, &mut state.handshakes);
        swap(&mut self.forwarder, &mut state.forwarder);
        swap(&mut self.slots, &mut state.slots);
        swap(&mut self.free, &mut state.free);
        swap(&mut self.by_id, &mut state.by_id);
        swap(&mut self.ready, &mut state.ready);
        swap(&mut self.waits, &mut state.waits);
        swap(&mut self.detaching, &mut state.detaching);
        swap(&mut self.dirty, &mut state.dirty);
        swap(&mut self.dead, &mut state.dead);
        swap(&mut self.probation, &mut state.probation);
        swap(&mut self.held_pushes, &mut state.held_pushes);
        swap(&mut self.held_push_bytes, &mut state.held_push_bytes);
        swap(&mut self.deferred_mail, &mut state.deferred_mail);
        swap(&mut self.now, &mut state.now);
    }
}

impl SharedState {
    /// Returns the time after which `operation` has stalled, counted from the check that first finds it.
    fn stall_delay(&self, operation: Operation) -> Duration {
        if operation == Operation::AofWrite {
            return CHECK_INTERVAL;
        }
        let connections = u32::try_from(self.handover.by_id.len()).unwrap_or(u32::MAX);
        (DELAY_PER_CONNECTION * connections).min(CONNECTIONS_DELAY_MAX).max(COMMAND_CHECK_INTERVAL)
    }
}

/// Runs the event loop `home`, and returns when it has stopped on any thread.
pub(super) fn run(home: EventLoop, node: &Arc<Node>, on_start: impl FnOnce()) -> io::Result<()> {
    let state = Mutex::new(Rank::Leaf, SharedState::default());
    let threads = Arc::new(LoopThreads { home, node: Arc::clone(node), state });
    let driver = threads.open_driver(threads.home.index == 0)?;
    node.connections().loops().note_multiplexer(driver.name());
    let state = LoopState::new(&threads, threads.new_worker()?, driver);
    on_start();
    threads.alternate(Some(state))
}

/// Records that the driver of `connection` was replaced in the stall `number`.
fn leave_driver(connection: &mut Connection, number: NonZeroU64) {
    connection.needs_shutdown = true;
    // With TLS, the bytes in flight are in the connection's own TLS layer, and move with it.
    if connection.in_flight > 0 && !connection.socket.is_encrypted() {
        // After repeated takeovers, the send is still with the thread of the first stall, so that number stays.
        connection.stalled_send.get_or_insert(number);
    }
}

impl LoopThreads {
    fn new_worker(&self) -> io::Result<Worker<'_>> {
        let worker = Worker::new(&self.node).ok_or_else(|| {
            io::Error::other("cannot start the event loop: all worker slots are in use")
        })?;
        worker.stats().loop_index.get_or_init(|| self.home.index);
        Ok(worker)
    }

    fn open_driver(&self, logs_fallback: bool) -> io::Result<Box<dyn Driver>> {
        let mut driver = driver::open(&self.node, logs_fallback)?;
        driver.watch_wake(self.home.handle().wake.as_fd())?;
        Ok(driver)
    }

    /// Runs the event loop and acts as its spare in turns, until it has stopped.
    fn alternate<'n>(self: &'n Arc<Self>, mut next: Option<LoopState<'n>>) -> io::Result<()> {
        while let Some(mut running) = next {
            if running.run()? == Exit::Stopped {
                drop(running);
                let mut state = self.state.lock();
                state.has_stopped = true;
                state.spares.iter().for_each(Thread::unpark);
                break;
            }
            next = self.await_takeover(Some(running.into_worker()))?;
        }
        Ok(())
    }

    /// Starts a spare thread, which inherits the CPU affinity of this one.
    #[cold]
    fn start_spare(self: &Arc<Self>) -> Option<Thread> {
        let threads = Arc::clone(self);
        let name = format!("loop-{}-spare", self.home.index);
        let body = move || {
            crate::take_slices(Slices::Short);
            if let Err(error) =
                threads.await_takeover(None).and_then(|first| threads.alternate(first))
            {
                base::thread::fail(&error.to_string());
            }
        };
        let started = base::thread::spawn(&name, OnPanic::ExitProcess, body).inspect_err(|error| {
            tracing::warn!(
                "Cannot start the thread {name}: {error}. A slow command will delay other clients"
            );
        });
        Some(started.ok()?.thread().clone())
    }

    /// Waits until an operation stalls. Returns `None` when the event loop has stopped.
    fn await_stall(&self) -> Option<Ticket> {
        let own = thread::current().id();
        let mut seen = None;
        // The time since the latest operation was found, without pauses of the entire process.
        let mut slept = Duration::ZERO;
        loop {
            let mut state = self.state.lock();
            if state.has_stopped {
                return None;
            }
            let mut interval = None;
            if state.spares.front().is_some_and(|first| first.id() == own) {
                // If another operation has started since the last check, the event loop is making progress, and the
                // time restarts.
                let is_unchanged = seen.replace(state.operations) == Some(state.operations);
                if !is_unchanged {
                    slept = Duration::ZERO;
                }
                if state.current.is_some_and(|ticket| slept >= state.stall_delay(ticket.operation))
                {
                    return state.current;
                }
                // The thread checks often after a recent command, rarely while there are only AOF writes, and otherwise
                // sleeps until `begin_operation` wakes it.
                state.command_checks = state.command_checks.saturating_sub(1);
                if state.command_checks > 0 {
                    interval = Some(COMMAND_CHECK_INTERVAL);
                } else if !is_unchanged || state.current.is_some() {
                    interval = Some(CHECK_INTERVAL);
                }
                state.is_spare_parked = interval.is_none();
            }
            drop(state);
            let Some(interval) = interval else {
                thread::park();
                continue;
            };
            let began_us = base::clock::monotonic_us();
            thread::park_timeout(interval);
            let elapsed_us = base::clock::monotonic_us().saturating_sub(began_us);
            slept += Duration::from_micros(elapsed_us).min(interval);
        }
    }

    /// Acts as a spare until this thread has taken over. Returns `None` when the event loop has stopped.
    fn await_takeover<'n>(
        self: &'n Arc<Self>,
        mut worker: Option<Worker<'n>>,
    ) -> io::Result<Option<LoopState<'n>>> {
        while let Some(stall) = self.await_stall() {
            let driver = match self.open_driver(false) {
                Ok(driver) => driver,
                Err(error) => {
                    let index = self.home.index;
                    tracing::warn!("Cannot continue event loop {index} on a spare thread: {error}");
                    thread::sleep(RETRY_INTERVAL);
                    continue;
                }
            };
            let mut running =
                LoopState::new(self, worker.map_or_else(|| self.new_worker(), Ok)?, driver);
            // The operation may have ended while the driver was opened, so `take_over` checks it again under the lock.
            if running.take_over(stall) {
                return Ok(Some(running));
            }
            worker = Some(running.into_worker());
        }
        Ok(None)
    }
}

impl<'n> LoopState<'n> {
    /// Drops the driver. A thread retains its worker, which has its counters and its scripts.
    fn into_worker(self) -> Worker<'n> {
        self.worker
    }

    /// Leaves the connections to the spare threads until [`LoopState::end_operation`].
    pub(super) fn begin_operation(&mut self, operation: Operation) -> Result<Ticket, Unmonitored> {
        let threads = self.threads;
        let is_replaceable = self.driver.is_replaceable();
        let mut state = threads.state.lock();
        if state.spares.is_empty() && state.starts < SPARE_THREADS_MAX {
            state.starts += 1;
            drop(state);
            let spare = threads.start_spare();
            state = threads.state.lock();
            state.spares.extend(spare);
            state.is_spare_parked = true;
        }
        // With a detached slow command, the caller can wait for its thread to become a spare again. Otherwise none may
        // ever come, so the caller must proceed without one.
        if state.spares.is_empty() && self.node.connections().loops().slow_commands().any_detached()
        {
            return Err(Unmonitored::AllSparesBusy);
        }
        if state.spares.is_empty() || !is_replaceable {
            return Err(Unmonitored::Unavailable);
        }
        let ticket = Ticket { number: NonZeroU64::MIN.saturating_add(state.operations), operation };
        state.operations += 1;
        state.current = Some(ticket);
        state.handover.swap_with(self);
        let mut wakes_spare = take(&mut state.is_spare_parked);
        // A spare thread that sleeps for the long interval is woken too, so that it changes to the short one.
        if operation != Operation::AofWrite {
            wakes_spare |= std::mem::replace(&mut state.command_checks, COMMAND_CHECKS) == 0;
        }
        let parked = wakes_spare.then(|| state.spares.front().cloned()).flatten();
        drop(state);
        if let Some(spare) = parked {
            spare.unpark();
        }
        Ok(ticket)
    }

    /// Takes the connections back. If a spare thread has them, returns `ticket` for [`LoopState::end_stall`] instead.
    pub(super) fn end_operation(&mut self, ticket: Ticket) -> Option<Ticket> {
        let mut state = self.threads.state.lock();
        // This thread and `take_over` both try to clear `current` under the lock, and the one that does gets the
        // connections.
        if state.current.take_if(|current| current.number == ticket.number).is_none() {
            return Some(ticket);
        }
        state.handover.swap_with(self);
        None
    }

    /// Takes the connections, and returns true, if the operation of `stall` is still in progress. Nothing is logged,
    /// because the log file may be on a stalled disk.
    fn take_over(&mut self, stall: Ticket) -> bool {
        let mut state = self.threads.state.lock();
        if state.current.take_if(|current| *current == stall).is_none() {
            return false;
        }
        state.spares.pop_front();
        // The next spare thread sleeps without a timeout, so the next operation has to wake it.
        state.is_spare_parked = true;
        state.handover.swap_with(self);
        if stall.operation != Operation::AofWrite {
            self.node.connections().loops().slow_commands().begin_detached();
        }
        drop(state);
        for connection in self.slots.iter_mut().flatten() {
            leave_driver(connection, stall.number);
        }
        self.register_all();
        if let Operation::Command { slot, client } = stall.operation {
            self.leave_command_behind(slot, client);
        }
        true
    }

    /// Passes what this replaced thread has retained to the event loop, and makes the thread a spare.
    #[cold]
    pub(super) fn end_stall(&mut self, stall: Ticket, command: Option<FinishedCommand>) {
        self.is_replaced = true;
        self.driver.cancel_sends();
        let sends = std::iter::from_fn(|| self.driver.next_sent()).collect();
        let mut state = self.threads.state.lock();
        state.ended_stalls.push(EndedStall { number: stall.number, command, sends });
        state.spares.push_back(thread::current());
        if stall.operation != Operation::AofWrite {
            self.node.connections().loops().slow_commands().end_detached();
        }
        drop(state);
        self.home.handle().wake();
    }

    /// Takes back the connections and the unsent output that replaced threads have retained.
    pub(super) fn take_ended_stalls(&mut self) {
        let ended = take(&mut self.threads.state.lock().ended_stalls);
        for EndedStall { number, command, sends } in ended {
            // The connection returns to its slot first, because one of the sends may be its own.
            if let Some(mut command) = command {
                leave_driver(&mut command.connection, number);
                self.finish_command(command);
            }
            let is_waiting = |connection: &Connection| connection.stalled_send == Some(number);
            for SendCompletion { slot, bytes, done, .. } in sends {
                if let Some(connection) = self.slots[slot].as_mut().filter(|one| is_waiting(one)) {
                    connection.stalled_send = None;
                    connection.in_flight = 0;
                    connection.queue.restore(bytes, done);
                    self.mark_dirty(slot);
                }
            }
            // If a send could not be canceled, it is unknown what the client has received.
            for slot in 0..self.slots.len() {
                if self.slots[slot].as_deref().is_some_and(is_waiting) {
                    self.kill(slot);
                }
            }
        }
    }

    /// Registers the listeners and connections of the stalled thread with this thread's driver.
    fn register_all(&mut self) {
        self.suspended_listeners = (0..self.listeners.len()).collect();
        self.listen();
        if let Some(Err(error)) =
            self.forwarder.as_ref().map(|links| self.driver.watch_links(links.descriptor()))
        {
            base::thread::fail(&format!("cannot watch the links to other nodes: {error}"));
        }
        // This driver must not receive input unchecked if the replaced one could not.
        self.driver.force_direct_reads(self.waits.reads_directly_until.is_some());
        (0..self.slots.len()).for_each(|slot| self.register(slot));
    }
}
