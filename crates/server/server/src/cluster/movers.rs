//! The threads that migrate slots to other nodes.

use super::mover;
use super::shared::Shared;
use super::syncslots::{Job, redis};
use ::cluster::MigrationProtocol;
use base::Millis;
use base::thread::{self, OnPanic};
use std::sync::Arc;
use std::thread::JoinHandle;

/// Maximum number of concurrent migrations; further ones are queued.
const CONCURRENT_MAX: usize = 4;
/// The minimum time between two attempts to give up superseded slots.
const YIELD_INTERVAL: Millis = Millis(5_000);

pub(super) struct Movers {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
    /// The thread that gives up superseded slots, and when it started.
    yielding: Option<(JoinHandle<()>, Millis)>,
}

impl Movers {
    pub(super) fn new(shared: &Arc<Shared>) -> Movers {
        Movers { shared: Arc::clone(shared), threads: Vec::new(), yielding: None }
    }

    /// Starts to give up the slots that another lossless shard has acquired later, unless that was tried recently.
    pub(super) fn yield_slots(&mut self, now: Millis) {
        let is_over = |(thread, began): &(JoinHandle<()>, Millis)| {
            thread.is_finished() && now > *began + YIELD_INTERVAL
        };
        if self.yielding.as_ref().is_none_or(is_over) {
            let shared = Arc::clone(&self.shared);
            let body = move || super::lossless::yield_slots(&shared);
            self.yielding =
                thread::spawn("slots-yield", OnPanic::ExitProcess, body).ok().zip(Some(now));
        }
    }

    /// Starts queued migrations, up to the concurrency limit.
    pub(super) fn poll(&mut self) {
        self.threads.retain(|thread| !thread.is_finished());
        redis::close_unused(&self.shared);
        while self.threads.len() < CONCURRENT_MAX {
            let Some(task) = self.shared.machine.lock().next_task() else { return };
            let machine = self.shared.machine.lock();
            let protocol = machine.migration_protocol(task.name);
            let id = machine.id();
            drop(machine);
            if let MigrationProtocol::Redis(_) = protocol
                && task.target == id
                && !self.shared.node.role().is_voter()
            {
                Job::RedisImport(Box::new(task)).start(&self.shared);
                continue;
            }
            let shared = Arc::clone(&self.shared);
            let name = task.name;
            let body = move || mover::run(&shared, task);
            match thread::spawn("slots-out", OnPanic::ExitProcess, body) {
                Ok(thread) => self.threads.push(thread),
                Err(error) => {
                    let why = format!("cannot start a thread: {error}");
                    self.shared.abort_migration(name, &why);
                }
            }
        }
    }
}
