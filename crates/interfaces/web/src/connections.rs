//! The open connections of a listener, and the policy for closing them.
//!
//! A connection is either being handled or waiting for its client: for a TLS handshake, for a request, or for the
//! client to read a response. Only a complete request, or a part of a response, restarts the waiting time, so trickling
//! bytes does not extend it.
//! At the connection limit, the connection that has waited longest is closed in favor of the new one.

use base::{Millis, clock};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::task::AbortHandle;

/// Open connections per listener. Each connection uses two file descriptors.
pub(crate) const CONNECTIONS_MAX: usize = 128;
/// How long a connection may wait for its client. Longer than the default scrape interval of Prometheus, 60 s.
const IDLE_MAX: Millis = Millis(75_000);

/// The time since which a connection has been waiting for its client.
#[derive(Debug)]
pub(crate) struct Activity(AtomicU64);

impl Activity {
    const HANDLING: u64 = u64::MAX;

    pub(crate) fn new() -> Activity {
        Activity(AtomicU64::new(clock::monotonic().0))
    }

    pub(crate) fn start_handling(&self) {
        self.0.store(Activity::HANDLING, Ordering::Relaxed);
    }

    pub(crate) fn start_waiting(&self) {
        self.0.store(clock::monotonic().0, Ordering::Relaxed);
    }

    fn waiting_since(&self) -> Option<Millis> {
        let since = self.0.load(Ordering::Relaxed);
        (since != Activity::HANDLING).then_some(Millis(since))
    }
}

/// The tasks that serve the open connections, in the order in which the connections were accepted.
#[derive(Debug, Default)]
pub(crate) struct Connections(Vec<(Arc<Activity>, AbortHandle)>);

impl Connections {
    pub(crate) fn add(&mut self, activity: Arc<Activity>, task: AbortHandle) {
        self.0.push((activity, task));
    }

    /// Closes connections that have waited too long, and removes those that are already closed.
    pub(crate) fn expire(&mut self, now: Millis) {
        self.0.retain(|(activity, task)| {
            let is_expired = activity.waiting_since().is_some_and(|at| now.since(at) > IDLE_MAX);
            if is_expired {
                task.abort();
            }
            !is_expired && !task.is_finished()
        });
    }

    /// Frees capacity for a new connection. Returns false if every connection is being handled.
    pub(crate) fn reserve(&mut self) -> bool {
        self.0.len() < CONNECTIONS_MAX || self.evict()
    }

    /// Closes the connection that has waited longest. Returns false if no connection is waiting.
    pub(crate) fn evict(&mut self) -> bool {
        let waiting = self.0.iter().enumerate();
        let waiting =
            waiting.filter_map(|(at, (activity, _))| Some((activity.waiting_since()?, at)));
        let Some((_, oldest)) = waiting.min() else { return false };
        self.0.remove(oldest).1.abort();
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_waiting_connections_expire_or_are_evicted() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let mut connections = Connections::default();
        let tasks = [Activity::HANDLING, 2_000, 1_000, 3_000].map(|since| {
            let task = runtime.spawn(std::future::pending::<()>()).abort_handle();
            connections.add(Arc::new(Activity(AtomicU64::new(since))), task.clone());
            task
        });
        let closed = || {
            runtime.block_on(tokio::task::yield_now());
            tasks.each_ref().map(AbortHandle::is_finished)
        };
        assert!(connections.evict());
        assert_eq!(closed(), [false, false, true, false]);
        connections.expire(Millis(2_500) + IDLE_MAX);
        assert_eq!(closed(), [false, true, true, false]);
        assert!(connections.evict() && !connections.evict());
        assert_eq!(closed(), [false, true, true, true]);
    }
}
