//! The thread of a worker, and how a session controls it.

use super::{Report, Worker};
use crate::error::{Error, Result};
use base::Millis;
use base::thread::{self, OnPanic};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

/// The interval at which a worker in sync reads its feed.
const FOLLOW_PERIOD: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug)]
pub(crate) enum Order {
    /// Delete the keys that only the destination has. It precedes the copy.
    Prune,
    Copy,
    Verify,
    Drain(Stage),
}

/// The condition of the origin during a drain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    Writable,
    Paused,
    /// It receives no more writes.
    Final,
}

/// The state that a worker shares with its session.
#[derive(Default)]
pub(super) struct Progress {
    /// The number of keys that the current order has scanned.
    keys: AtomicU64,
    /// The time up to which the changes have been copied, or 0 during the first scan.
    synced_at_ms: AtomicU64,
    /// The number of changes that only a client can have made, for an origin that does not count its commands.
    writes: AtomicU64,
    is_stopped: AtomicBool,
}

impl Progress {
    pub(super) fn add(&self, keys: usize) {
        self.keys.fetch_add(keys as u64, Ordering::Relaxed);
    }

    pub(super) fn note_write(&self) {
        self.writes.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn writes(&self) -> u64 {
        self.writes.load(Ordering::Relaxed)
    }

    pub(super) fn set_writes(&self, writes: u64) {
        self.writes.store(writes, Ordering::Relaxed);
    }

    pub(super) fn note_synced(&self, at: Millis) {
        self.synced_at_ms.store(at.0, Ordering::Relaxed);
    }

    pub(super) fn require_running(&self) -> Result<()> {
        if self.is_stopped.load(Ordering::Relaxed) {
            return Err(Error::Gap("the copy was stopped".to_owned()));
        }
        Ok(())
    }
}

type Orders = (Order, Sender<Result<Report>>);

/// A running worker. Dropping it stops the thread and waits for it, so that it writes nothing afterward.
pub(crate) struct Handle {
    progress: Arc<Progress>,
    orders: Option<Sender<Orders>>,
    thread: Option<JoinHandle<Result<()>>>,
}

impl Handle {
    pub(crate) fn spawn(mut worker: Worker) -> Handle {
        let progress = Arc::clone(&worker.progress);
        let (orders, received) = channel();
        let body = move || {
            let result = worker.serve(&received);
            worker.destination.receive_all().and(result)
        };
        let thread = thread::require(thread::spawn("migrate", OnPanic::ExitProcess, body));
        Handle { progress, orders: Some(orders), thread: Some(thread) }
    }

    /// Queues `order`. Its result goes to `results`, unless the worker fails.
    pub(crate) fn order(&self, order: Order, results: &Sender<Result<Report>>) {
        self.progress.keys.store(0, Ordering::Relaxed);
        let _ = self.orders.as_ref().map(|orders| orders.send((order, results.clone())));
    }

    pub(crate) fn keys(&self) -> u64 {
        self.progress.keys.load(Ordering::Relaxed)
    }

    /// Returns the number of changes that only a client can have made.
    pub(crate) fn writes(&self) -> u64 {
        self.progress.writes()
    }

    /// Returns the time up to which the changes have been copied, once the first scan is complete.
    pub(crate) fn synced_at(&self) -> Option<Millis> {
        Some(Millis(self.progress.synced_at_ms.load(Ordering::Relaxed))).filter(|at| at.0 > 0)
    }

    /// Returns the error of a worker that has failed.
    pub(crate) fn check(&mut self) -> Result<()> {
        match self.thread.take_if(|thread| thread.is_finished()).map(JoinHandle::join) {
            Some(Ok(result)) => result,
            _ => Ok(()),
        }
    }

    pub(crate) fn request_stop(&mut self) {
        self.progress.is_stopped.store(true, Ordering::Relaxed);
        self.orders = None;
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.request_stop();
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

impl Worker {
    fn serve(&mut self, orders: &Receiver<Orders>) -> Result<()> {
        loop {
            let (order, results) = match orders.recv_timeout(FOLLOW_PERIOD) {
                Ok(order) => order,
                Err(RecvTimeoutError::Timeout) => {
                    self.follow()?;
                    self.settle()?;
                    continue;
                }
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
            };
            let result = match order {
                Order::Prune => self.prune().map(|()| Report::default()),
                Order::Copy => self.copy_all().map(|()| self.with_rejected(Report::default())),
                Order::Verify => self.verify(),
                Order::Drain(stage) => self.drain(stage),
            };
            match result {
                // The session may no longer be waiting.
                Ok(_) | Err(Error::Refused(_)) => drop(results.send(result)),
                Err(error) => return Err(error),
            }
        }
    }
}
