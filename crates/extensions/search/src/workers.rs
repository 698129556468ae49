//! The threads that run the queries that are too long for an event loop. They are started on demand.
//!
//! Only `search-workers` tasks may run without a limit. Meanwhile as many others get a short time, so that slow queries do
//! not delay faster ones. A task that needs more starts again when it is its turn.

use crate::clock::Thread;
use crate::error::{Error, Result};
use crate::settings;
use base::clock::monotonic_us;
use base::lock::{Mutex, Rank};
use base::thread::OnPanic;
use engine::budget::{Budget, Exceeded, reply_later};
use engine::connections::blocking::Waiter;
use engine::connections::mailbox::Answer;
use engine::{CommandError, CommandResult, Node};
use resp::reply::Writer;
use std::collections::VecDeque;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

/// How long a thread waits for a task before it exits.
const IDLE_TIME: Duration = Duration::from_secs(30);

/// Returns whether it is complete. It may only be incomplete on a [`Thread::ShortWorker`].
type Task = Box<dyn FnMut(Thread) -> bool + Send>;

/// Whether a query can start again after it has run out of memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rerun {
    Allowed,
    /// It consumes its state.
    Forbidden,
}

#[derive(Default)]
struct Pool {
    /// The tasks that have not been tried, and those for which a short time is not enough.
    new: VecDeque<Task>,
    long: VecDeque<Task>,
    idle: Vec<thread::Thread>,
    threads: usize,
    /// The number of tasks that are running without a limit, and its maximum.
    unlimited: usize,
    unlimited_max: usize,
}

impl Pool {
    fn next(&mut self) -> Option<(Task, Thread)> {
        if self.unlimited >= self.unlimited_max {
            return Some((self.new.pop_front()?, Thread::ShortWorker));
        }
        let task = self.long.pop_front().or_else(|| self.new.pop_front())?;
        self.unlimited += 1;
        Some((task, Thread::Worker))
    }
}

pub(crate) struct Workers(Arc<Mutex<Pool>>);

impl Default for Workers {
    fn default() -> Workers {
        Workers(Arc::new(Mutex::new(Rank::Leaf, Pool::default())))
    }
}

/// Sends a reply to a waiting client. It passes the reply barrier as if the client had written up to `offset`.
fn send(node: &Node, waiter: Arc<Waiter>, reply: Vec<u8>, offset: base::Offset) {
    if waiter.claim() {
        node.connections().loops().answer(waiter, Answer::Served(reply), offset);
    }
}

/// Sends the reply that `write` produces to a waiting client, once the writes that it has made are safe.
pub(crate) fn answer(
    node: &Node,
    waiter: Arc<Waiter>,
    write: impl FnOnce(&Budget<'_>, &mut Writer<'_>) -> CommandResult,
) {
    let reply = reply_later(node, &waiter, write);
    send(node, waiter, reply, node.role().log().end());
}

impl Workers {
    /// Runs the query `write` on a worker thread, unless the client has left by then. It runs again after [`Error::Busy`].
    pub(crate) fn answer(
        &self,
        node: &Node,
        waiter: Arc<Waiter>,
        rerun: Rerun,
        mut write: impl FnMut(&Budget<'_>, Thread, &mut Writer<'_>) -> Result<()> + Send + 'static,
    ) {
        let shared = node.shared();
        let client = Arc::clone(&waiter);
        let task = move |thread| {
            let Some(node) = shared.as_ref().filter(|_| client.is_waiting()) else { return true };
            let start_us = monotonic_us();
            let mut awaited_bytes = 0;
            let reply = loop {
                let mut is_busy = false;
                let mut needed_bytes = None;
                let reply = reply_later(node, &client, |budget, out| {
                    let result = write(budget, thread, out);
                    is_busy = result == Err(Error::Busy);
                    if rerun == Rerun::Allowed && budget.status() == Err(Exceeded::ProcessMemory) {
                        needed_bytes = Some(budget.needed_bytes());
                    }
                    Ok(result?)
                });
                if thread == Thread::ShortWorker && (is_busy || needed_bytes.is_some()) {
                    return false;
                }
                match needed_bytes.and_then(|bytes| node.await_rerun(bytes, awaited_bytes)) {
                    Some(bytes) => awaited_bytes = bytes,
                    None => break reply,
                }
            };
            node.log_if_slow(&client, monotonic_us().saturating_sub(start_us));
            send(node, Arc::clone(&client), reply, base::Offset(0));
            true
        };
        if !self.push(node, Box::new(task)) {
            answer(node, waiter, |_, _| Err(no_thread()));
        }
    }

    /// Queues a task that cannot be interrupted. Returns false if there is no thread to run it.
    pub(crate) fn submit(&self, node: &Node, task: impl FnOnce() + Send + 'static) -> bool {
        let mut task = Some(task);
        self.push(node, Box::new(move |_| task.take().map(|task| task()).is_some()))
    }

    fn push(&self, node: &Node, task: Task) -> bool {
        let configured = settings::number(node.settings(), settings::WORKERS);
        let unlimited_max =
            if configured == 0 { settings::threads(node).max(2) } else { configured };
        let mut pool = self.0.lock();
        pool.unlimited_max = unlimited_max;
        if let Some(thread) = pool.idle.pop() {
            thread.unpark();
        } else if pool.threads < 2 * unlimited_max {
            let shared = Arc::clone(&self.0);
            pool.threads += usize::from(
                base::thread::spawn("search-worker", OnPanic::ExitProcess, move || work(&shared))
                    .is_ok(),
            );
        }
        if pool.threads > 0 {
            pool.new.push_back(task);
        }
        pool.threads > 0
    }
}

pub(crate) fn no_thread() -> CommandError {
    CommandError::text("ERR Cannot start a thread for the command. Check the process limits")
}

fn work(shared: &Mutex<Pool>) {
    loop {
        let mut pool = shared.lock();
        let was_idle =
            pool.idle.extract_if(.., |one| one.id() == thread::current().id()).count() > 0;
        if let Some((mut task, kind)) = pool.next() {
            drop(pool);
            let unfinished = if task(kind) { None } else { Some(task) };
            let mut pool = shared.lock();
            pool.unlimited -= usize::from(kind == Thread::Worker);
            pool.long.extend(unfinished);
        } else if was_idle {
            pool.threads -= 1;
            return;
        } else {
            pool.idle.push(thread::current());
            drop(pool);
            thread::park_timeout(IDLE_TIME);
        }
    }
}
