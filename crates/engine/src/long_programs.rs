//! Programs that run for long: scripts and functions, and transactions with such, which a thread of their own runs so
//! that every loop goes on (`pipeline/aside.rs`).
//!
//! One runs at a time, the others wait in a queue. What others may know of the one that runs stands here: that it has
//! run for longer than `busy-reply-threshold`, so that nobody waits for it any more, and whether it may be ended. A
//! program that has written may not, since it would be half done.
//!
//! Source: Redis documentation, "Scripting with Lua"; behaviour observed with Redis 7.0.15.

use crate::blocking::Waiting;
use crate::error::CommandError;
use crate::session::Session;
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

/// A request that was handed over, with the session that it runs for.
#[derive(Debug)]
pub(crate) struct Errand {
    /// Its connection.
    pub(crate) waiting: Arc<Waiting>,
    pub(crate) session: Box<Session>,
}

/// What is known of the program that runs.
#[derive(Clone, Debug)]
pub struct Running {
    /// The SHA-1 of a script, or the name of a function.
    pub name: String,
    /// Whether it is a function.
    pub is_function: bool,
    /// The command that runs it.
    pub words: Vec<Vec<u8>>,
    /// Monotonic microseconds at which it began.
    pub began_us: u64,
    /// It has changed keys, or is about to.
    pub has_written: bool,
    /// The primary has sent it.
    pub of_primary: bool,
}

impl Running {
    /// Whether the script can be killed without leaving anything half done.
    fn is_harmless(&self) -> bool {
        !self.has_written && !self.of_primary
    }

    /// The command that ends it.
    fn killer(&self) -> &'static str {
        if self.is_function { "FUNCTION" } else { "SCRIPT" }
    }
}

/// The programs of a node that run for long.
#[derive(Debug)]
pub struct LongPrograms {
    running: Mutex<Option<Running>>,
    /// The one that runs has done so for longer than `busy-reply-threshold`.
    is_late: AtomicBool,
    /// Somebody has ended it.
    is_killed: AtomicBool,
    /// The server ends: it stands still for ever, unless that is called off.
    is_halted: AtomicBool,
    /// A role change is waiting for the running script to finish.
    gives_way: AtomicBool,
    queue: Mutex<Queue>,
}

/// At most one request for each connection.
#[derive(Debug, Default)]
struct Queue {
    errands: VecDeque<Errand>,
    thread: Option<Thread>,
}

impl Default for LongPrograms {
    fn default() -> LongPrograms {
        LongPrograms {
            running: Mutex::new(Rank::Leaf, None),
            is_late: AtomicBool::new(false),
            is_killed: AtomicBool::new(false),
            is_halted: AtomicBool::new(false),
            gives_way: AtomicBool::new(false),
            queue: Mutex::new(Rank::Leaf, Queue::default()),
        }
    }
}

impl LongPrograms {
    /// The program that runs, if it has done so for a moment.
    pub fn running(&self) -> Option<Running> {
        self.running.lock().clone()
    }

    /// Whether the program that runs has done so for too long.
    pub(crate) fn is_late(&self) -> bool {
        self.is_late.load(Ordering::Acquire)
    }

    /// What those are answered who want what a program has, once it has run for too long.
    pub fn refusal(&self) -> Option<CommandError> {
        if !self.is_late() {
            return None;
        }
        self.running.lock().as_ref().map(|running| CommandError::Busy(running.killer()))
    }

    /// Ends the program that runs: SCRIPT KILL, or FUNCTION KILL if it `is_for_functions`.
    ///
    /// # Errors
    /// There is none, it is of the other kind, or it may not be ended.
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
        let is_overdue = |script: &Running| {
            self.is_late() || base::clock::monotonic_us() >= script.began_us + GRACE_US
        };
        let kills =
            running.as_ref().is_some_and(|script| script.is_harmless() && is_overdue(script));
        if kills {
            self.is_killed.store(true, Ordering::Release);
        }
        kills
    }

    /// If the running script has written nothing, waits up to 500 ms for it to finish or write, and then kills it.
    pub fn kill_harmless(&self) {
        let harmless_since = || {
            let running = self.running.lock();
            running.as_ref().filter(|script| script.is_harmless()).map(|script| script.began_us)
        };
        let Some(began_us) = harmless_since() else { return };
        while !self.make_way() && harmless_since() == Some(began_us) {
            thread::sleep(Duration::from_millis(1));
        }
    }

    /// Called between two scripts. Pauses if a role change is waiting for the keyspace, which a full queue would starve.
    pub(crate) fn give_way(&self) {
        if self.gives_way.swap(false, Ordering::AcqRel) {
            thread::sleep(ROLE_CHANGE_PAUSE);
        }
    }

    /// Lets the program that runs stand still, since the server ends without it.
    pub fn halt(&self) {
        self.is_halted.store(true, Ordering::Release);
    }

    /// The server does not end: it goes on.
    pub fn go_on(&self) {
        self.is_halted.store(false, Ordering::Release);
    }

    /// Whether it stands still, or will in a moment.
    pub fn is_halted(&self) -> bool {
        self.is_halted.load(Ordering::Acquire)
    }

    /// Lets others know of the program that runs, until the result is dropped.
    pub(crate) fn show(&self, running: Running) -> Shown<'_> {
        *self.running.lock() = Some(running);
        Shown { programs: self }
    }

    /// Puts a request into the queue; `start` starts the thread if this is the first.
    ///
    /// # Errors
    /// The request, if there is no thread.
    pub(crate) fn send(
        &self,
        errand: Errand,
        start: impl FnOnce() -> io::Result<Thread>,
    ) -> Result<(), Errand> {
        let mut queue = self.queue.lock();
        if queue.thread.is_none() {
            match start() {
                Ok(thread) => queue.thread = Some(thread),
                Err(error) => {
                    drop(queue);
                    tracing::warn!("There is no thread to run long programs: {error}");
                    return Err(errand);
                }
            }
        }
        let thread = queue.thread.clone();
        queue.errands.push_back(errand);
        drop(queue);
        thread.iter().for_each(Thread::unpark);
        Ok(())
    }

    /// Lets the thread look after what it holds, if there is one: scripts have been forgotten.
    pub fn wake(&self) {
        self.queue.lock().thread.iter().for_each(Thread::unpark);
    }

    /// The next request of the queue.
    pub(crate) fn next(&self) -> Option<Errand> {
        self.queue.lock().errands.pop_front()
    }
}

/// What others know of a program, until dropped.
#[derive(Debug)]
pub(crate) struct Shown<'n> {
    programs: &'n LongPrograms,
}

impl Shown<'_> {
    /// The program is about to write. False if somebody has ended it before.
    pub(crate) fn begin_writing(&self) -> bool {
        let mut running = self.programs.running.lock();
        let may_write = !self.is_killed();
        if let Some(running) = &mut *running {
            running.has_written |= may_write;
        }
        may_write
    }

    /// Whether somebody has ended it.
    pub(crate) fn is_killed(&self) -> bool {
        self.programs.is_killed.load(Ordering::Acquire)
    }

    /// From now on nobody waits for it. True the first time.
    pub(crate) fn note_late(&self) -> bool {
        if self.programs.is_late.swap(true, Ordering::AcqRel) {
            return false;
        }
        if let Some(running) = self.programs.running() {
            let spent_ms = base::clock::monotonic_us().saturating_sub(running.began_us) / 1000;
            tracing::warn!(
                "Slow script detected: still in execution after {spent_ms} milliseconds. You can try killing the \
                 script using the {} KILL command. Script name is: {}.",
                running.killer(),
                running.name
            );
        }
        true
    }
}

impl Drop for Shown<'_> {
    fn drop(&mut self) {
        let mut running = self.programs.running.lock();
        self.programs.is_late.store(false, Ordering::Release);
        self.programs.is_killed.store(false, Ordering::Release);
        *running = None;
    }
}
