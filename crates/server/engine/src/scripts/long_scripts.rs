//! Long-running scripts, functions and transactions that contain them. They run on the script thread so that the event
//! loops stay responsive (`pipeline/script_thread.rs`).
//!
//! One runs at a time, and the others wait in a queue. This module publishes the state of the running script: whether
//! it has exceeded `busy-reply-threshold`, after which commands stop waiting for it, and whether it can be killed. A
//! script that has written cannot be killed, because its changes would be incomplete. A failover can *abandon* it: its
//! changes are not logged, and the node fails, so that a full sync replaces them.
//!
//! Source: Redis documentation, "Scripting with Lua"; behavior observed with Redis 7.0.15.

use crate::connections::blocking::Waiter;
use crate::connections::session::Session;
use crate::error::CommandError;
use base::lock::{Mutex, Rank};
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, Thread};
use std::time::Duration;

/// How long a script that has not written may delay a role change. Most scripts read before they write, and a planned
/// switchover must not fail them.
const GRACE_US: u64 = 500_000;
/// How long the script thread leaves the keyspace to a waiting role change.
const ROLE_CHANGE_PAUSE: Duration = Duration::from_millis(20);

/// A request for the script thread, with its session.
#[derive(Debug)]
pub(crate) struct ScriptJob {
    /// The blocked connection.
    pub(crate) waiting: Arc<Waiter>,
    pub(crate) session: Box<Session>,
}

/// Information about the running script or function.
#[derive(Clone, Debug)]
pub struct RunningScript {
    /// The SHA-1 of a script, or the name of a function.
    pub name: String,
    /// Whether a function is running, as opposed to a script.
    pub is_function: bool,
    /// The arguments of the command that started the script.
    pub words: Vec<Vec<u8>>,
    /// The monotonic start time, in microseconds.
    pub began_us: u64,
    /// The script has changed keys, or is about to.
    pub has_written: bool,
    /// The script came from the primary.
    pub of_primary: bool,
}

impl RunningScript {
    /// Returns whether the script can be killed without leaving partial changes.
    fn is_killable(&self) -> bool {
        !self.has_written && !self.of_primary
    }

    /// Returns the command whose `KILL` subcommand stops the script.
    fn killer(&self) -> &'static str {
        if self.is_function { "FUNCTION" } else { "SCRIPT" }
    }
}

/// The long-running scripts of a node.
#[derive(Debug)]
pub struct LongScripts {
    running: Mutex<Option<RunningScript>>,
    /// The running script has exceeded `busy-reply-threshold`.
    is_late: AtomicBool,
    /// The running script has been killed.
    ///
    /// It is set and cleared only while `running` is locked, and `begin_writing` tests it under that lock. A script is
    /// therefore never killed after its first write, and a kill never carries over to the next script.
    is_killed: AtomicBool,
    /// The running script is aborted once it has exceeded `busy-reply-threshold`, although it has written.
    is_abandoned: AtomicBool,
    /// The server is shutting down, so the script is suspended unless the shutdown is aborted.
    is_halted: AtomicBool,
    /// A role change is waiting for the running script to finish.
    gives_way: AtomicBool,
    queue: Mutex<Queue>,
}

/// The queued requests, at most one per connection.
#[derive(Debug, Default)]
struct Queue {
    jobs: VecDeque<ScriptJob>,
    thread: Option<Thread>,
}

impl Default for LongScripts {
    fn default() -> LongScripts {
        LongScripts {
            running: Mutex::new(Rank::Leaf, None),
            is_late: AtomicBool::new(false),
            is_killed: AtomicBool::new(false),
            is_abandoned: AtomicBool::new(false),
            is_halted: AtomicBool::new(false),
            gives_way: AtomicBool::new(false),
            queue: Mutex::new(Rank::Leaf, Queue::default()),
        }
    }
}

impl LongScripts {
    /// Returns the running script, once it has run long enough to be published.
    pub fn running(&self) -> Option<RunningScript> {
        self.running.lock().clone()
    }

    /// Returns whether the running script has exceeded `busy-reply-threshold`.
    pub(crate) fn is_late(&self) -> bool {
        self.is_late.load(Ordering::Acquire)
    }

    /// Returns the `BUSY` error for commands that conflict with the script, once it has run for too long.
    pub fn refusal(&self) -> Option<CommandError> {
        if !self.is_late() {
            return None;
        }
        self.running.lock().as_ref().map(|running| CommandError::Busy(running.killer()))
    }

    /// Kills the running script: `SCRIPT KILL`, or `FUNCTION KILL` if `is_for_functions`.
    ///
    /// # Errors
    /// Returns an error if nothing is running, the other command is required, or the script cannot be killed.
    pub fn kill(&self, is_for_functions: bool) -> Result<(), CommandError> {
        let running = self.running.lock();
        let Some(running) = &*running else {
            return Err(CommandError::text("NOTBUSY No scripts in execution right now."));
        };
        if running.of_primary {
            let text = "UNKILLABLE The busy script was sent by a master instance in the context of replication and \
                        cannot be killed.";
            return Err(CommandError::text(text));
        }
        if running.has_written {
            let text = "UNKILLABLE Sorry the script already executed write commands against the dataset. You can \
                        either wait the script termination or kill the server in a hard way using the SHUTDOWN \
                        NOSAVE command.";
            return Err(CommandError::text(text));
        }
        if running.is_function != is_for_functions {
            return Err(CommandError::Busy(running.killer()));
        }
        self.is_killed.store(true, Ordering::Release);
        Ok(())
    }

    /// Makes way for a role change or a shutdown: kills the running script if it has written nothing and has used up
    /// [`GRACE_US`], and delays the next script. Returns whether the script was killed.
    pub(crate) fn make_way(&self) -> bool {
        self.gives_way.store(true, Ordering::Release);
        let running = self.running.lock();
        let is_overdue = |script: &RunningScript| {
            self.is_late() || base::clock::monotonic_us() >= script.began_us + GRACE_US
        };
        let kills =
            running.as_ref().is_some_and(|script| script.is_killable() && is_overdue(script));
        if kills {
            self.is_killed.store(true, Ordering::Release);
        }
        kills
    }

    /// Makes way for the demotion of a primary, even if the running script has written. Returns whether that will stop.
    pub fn abandon(&self) -> bool {
        let is_killed = self.make_way();
        let running = self.running.lock();
        let abandons =
            running.as_ref().is_some_and(|script| script.has_written && !script.of_primary);
        self.is_abandoned.store(abandons, Ordering::Release);
        is_killed || abandons
    }

    /// If the running script has written nothing, waits up to 500 ms for it to finish or write, and then kills it.
    pub fn kill_if_read_only(&self) {
        let killable_since = || {
            let running = self.running.lock();
            running.as_ref().filter(|script| script.is_killable()).map(|script| script.began_us)
        };
        let Some(began_us) = killable_since() else { return };
        while !self.make_way() && killable_since() == Some(began_us) {
            thread::sleep(Duration::from_millis(1));
        }
    }

    /// Called between two scripts. Pauses if a role change is waiting for the keyspace, which a full queue would starve.
    pub(crate) fn give_way(&self) {
        if self.gives_way.swap(false, Ordering::AcqRel) {
            thread::sleep(ROLE_CHANGE_PAUSE);
        }
    }

    /// Suspends the running script because the server is shutting down.
    pub fn halt(&self) {
        self.is_halted.store(true, Ordering::Release);
    }

    /// Resumes the script because the shutdown was aborted.
    pub fn resume(&self) {
        self.is_halted.store(false, Ordering::Release);
    }

    /// Returns whether the script is suspended or about to be.
    pub fn is_halted(&self) -> bool {
        self.is_halted.load(Ordering::Acquire)
    }

    /// Publishes the running script until the returned guard is dropped.
    pub(crate) fn show(&self, running: RunningScript) -> RunningGuard<'_> {
        *self.running.lock() = Some(running);
        RunningGuard { programs: self }
    }

    /// Queues a request. `start` spawns the script thread on first use.
    ///
    /// # Errors
    /// Returns the request if the thread cannot be started.
    pub(crate) fn send(
        &self,
        job: ScriptJob,
        start: impl FnOnce() -> io::Result<Thread>,
    ) -> Result<(), ScriptJob> {
        let mut queue = self.queue.lock();
        if queue.thread.is_none() {
            match start() {
                Ok(thread) => queue.thread = Some(thread),
                Err(error) => {
                    drop(queue);
                    tracing::warn!("Failed to start the script thread: {error}");
                    return Err(job);
                }
            }
        }
        let thread = queue.thread.clone();
        queue.jobs.push_back(job);
        drop(queue);
        thread.iter().for_each(Thread::unpark);
        Ok(())
    }

    /// Wakes the script thread, if any, so that it frees flushed scripts.
    pub fn wake(&self) {
        self.queue.lock().thread.iter().for_each(Thread::unpark);
    }

    /// Dequeues the next request.
    pub(crate) fn next(&self) -> Option<ScriptJob> {
        self.queue.lock().jobs.pop_front()
    }
}

/// A guard that publishes the running script until it is dropped.
#[derive(Debug)]
pub(crate) struct RunningGuard<'n> {
    programs: &'n LongScripts,
}

impl RunningGuard<'_> {
    /// Records that the script is about to write. Returns false if it has already been killed.
    pub(crate) fn begin_writing(&self) -> bool {
        let mut running = self.programs.running.lock();
        let may_write = !self.is_killed();
        if let Some(running) = &mut *running {
            running.has_written |= may_write;
        }
        may_write
    }

    /// Returns whether the script has been killed.
    pub(crate) fn is_killed(&self) -> bool {
        self.programs.is_killed.load(Ordering::Acquire)
    }

    /// Returns whether a failover waits for the script, which has written.
    pub(crate) fn is_abandoned(&self) -> bool {
        self.programs.is_abandoned.load(Ordering::Acquire)
    }

    /// Marks the script as busy, so that commands stop waiting for it. Returns true the first time.
    pub(crate) fn note_late(&self) -> bool {
        if self.programs.is_late.swap(true, Ordering::AcqRel) {
            return false;
        }
        if let Some(running) = self.programs.running() {
            let spent_ms = base::clock::monotonic_us().saturating_sub(running.began_us) / 1000;
            tracing::warn!(
                "Slow script detected: it has been running for {spent_ms} ms. To terminate it, \
                 use {} KILL. Script: {}",
                running.killer(),
                running.name
            );
        }
        true
    }
}

impl Drop for RunningGuard<'_> {
    fn drop(&mut self) {
        let mut running = self.programs.running.lock();
        self.programs.is_late.store(false, Ordering::Release);
        self.programs.is_killed.store(false, Ordering::Release);
        self.programs.is_abandoned.store(false, Ordering::Release);
        *running = None;
    }
}
