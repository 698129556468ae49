//! A client that writes continuously on its own thread, and records which writes were acknowledged.
//!
//! A suite supplies the function that makes one attempt, because the commands and the routing are what it tests. The
//! function receives the number of acknowledged writes so far. If it derives its command from that number, it repeats
//! a write until the write is acknowledged.

use crate::failure::{During, Failure, Outcome};
use crate::wait;
use base::lock::{Mutex, Rank};
use base::{Millis, clock};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// The result of an attempt that does not fail the test.
pub enum Attempt {
    /// The server acknowledged the write.
    Acknowledged,
    /// The write was rejected or has an unknown outcome, with this error. The writer continues.
    Failed(String),
    /// The server was killed as planned, so the writer exits.
    Closed,
}

/// The pauses of a writer. The default is no pause.
#[derive(Clone, Copy, Default)]
pub struct Pace {
    /// The pause after an acknowledged write.
    pub acknowledged_ms: u64,
    /// The pause after a failed attempt.
    pub failed_ms: u64,
}

/// A running writer, which stops when it is dropped. `S` is the state that the suite needs afterwards.
pub struct Writer<S = ()> {
    progress: Arc<Progress>,
    thread: Option<JoinHandle<Outcome<Writes<S>>>>,
}

/// The part of a writer that other threads can read, also after it has stopped.
pub struct Progress {
    acknowledged: AtomicU64,
    must_stop: AtomicBool,
    last_error: Mutex<String>,
}

/// The record of a writer that has stopped.
pub struct Writes<S = ()> {
    /// The final state of the suite's client.
    pub state: S,
    /// The time of each acknowledgement, in order.
    pub times: Vec<Millis>,
    /// The number of failed attempts with each error.
    pub errors: BTreeMap<String, u64>,
}

impl Pace {
    /// Returns the same pause after every attempt.
    pub const fn every(ms: u64) -> Pace {
        Pace { acknowledged_ms: ms, failed_ms: ms }
    }
}

impl Writer {
    /// Calls `attempt` repeatedly. If that returns an error, the writer exits and [`Writer::stop`] returns the error.
    pub fn start(
        pace: Pace,
        mut attempt: impl FnMut(u64) -> Outcome<Attempt> + Send + 'static,
    ) -> Writer {
        Writer::with_state((), pace, move |(), acknowledged| attempt(acknowledged))
    }
}

impl<S: Send + 'static> Writer<S> {
    /// Like [`Writer::start`], with a state that [`Writer::stop`] returns.
    pub fn with_state(
        state: S,
        pace: Pace,
        attempt: impl FnMut(&mut S, u64) -> Outcome<Attempt> + Send + 'static,
    ) -> Writer<S> {
        let progress = Arc::new(Progress {
            acknowledged: AtomicU64::new(0),
            must_stop: AtomicBool::new(false),
            last_error: Mutex::new(Rank::Leaf, String::new()),
        });
        let shared = Arc::clone(&progress);
        let thread = thread::spawn(move || shared.run(state, pace, attempt));
        Writer { progress, thread: Some(thread) }
    }
}

impl<S> Writer<S> {
    /// Returns the writer's progress.
    pub fn progress(&self) -> &Arc<Progress> {
        &self.progress
    }

    /// Waits for `count` more acknowledged writes. The first may have been sent before this call.
    ///
    /// # Errors
    /// See [`await_all`].
    pub fn await_writes(&self, count: u64, limit_ms: u64) -> Outcome {
        await_all(std::slice::from_ref(self), count, limit_ms)
    }

    /// Stops the writer after its current attempt, so that no write is in flight when this returns.
    ///
    /// # Errors
    /// Returns the error with which an attempt ended the writer, or an error if it panicked.
    pub fn stop(mut self) -> Outcome<Writes<S>> {
        self.progress.must_stop.store(true, SeqCst);
        let joined = self.thread.take().and_then(|thread| thread.join().ok());
        joined.ok_or_else(|| Failure::new("the writer panicked"))?
    }

    fn has_exited(&self) -> bool {
        self.thread.as_ref().is_none_or(JoinHandle::is_finished)
    }
}

impl<S> Drop for Writer<S> {
    fn drop(&mut self) {
        // The thread is not joined, because after a failed test its server may never reply.
        self.progress.must_stop.store(true, SeqCst);
    }
}

impl Progress {
    /// Returns the number of acknowledged writes.
    pub fn acknowledged(&self) -> u64 {
        self.acknowledged.load(SeqCst)
    }

    /// Returns the error of the last attempt that failed, or an empty string.
    pub fn last_error(&self) -> String {
        self.last_error.lock().clone()
    }

    fn run<S>(
        &self,
        state: S,
        pace: Pace,
        mut attempt: impl FnMut(&mut S, u64) -> Outcome<Attempt>,
    ) -> Outcome<Writes<S>> {
        let mut writes = Writes { state, times: Vec::new(), errors: BTreeMap::new() };
        while !self.must_stop.load(SeqCst) {
            let pause_ms = match attempt(&mut writes.state, self.acknowledged()) {
                Ok(Attempt::Acknowledged) => {
                    writes.times.push(clock::monotonic());
                    self.acknowledged.fetch_add(1, SeqCst);
                    pace.acknowledged_ms
                }
                Ok(Attempt::Failed(error)) => {
                    self.last_error.lock().clone_from(&error);
                    *writes.errors.entry(error).or_default() += 1;
                    pace.failed_ms
                }
                Ok(Attempt::Closed) => break,
                Err(failure) => {
                    *self.last_error.lock() = failure.to_string();
                    return Err(failure);
                }
            };
            wait::pause(Duration::from_millis(pause_ms));
        }
        Ok(writes)
    }
}

impl<S> Writes<S> {
    /// Returns the number of acknowledged writes.
    pub fn acknowledged(&self) -> u64 {
        self.times.len() as u64
    }

    /// Returns the longest time between two acknowledgements.
    pub fn longest_gap_ms(&self) -> u64 {
        self.times.windows(2).map(|pair| pair[1].since(pair[0]).0).max().unwrap_or(0)
    }
}

/// Waits until each of `writers` has `count` more acknowledged writes.
///
/// # Errors
/// Returns an error, which includes the writer's last one, if a writer has exited or takes longer than `limit_ms`.
pub fn await_all<S>(writers: &[Writer<S>], count: u64, limit_ms: u64) -> Outcome {
    let goals: Vec<u64> = writers.iter().map(|one| one.progress.acknowledged() + count).collect();
    let behind = || {
        let is_behind = |(one, goal): &(&Writer<S>, &u64)| one.progress.acknowledged() < **goal;
        writers.iter().zip(&goals).find(is_behind).map(|(one, _)| one)
    };
    let waited = wait::until("acknowledged writes", limit_ms, || {
        if let Some(exited) = writers.iter().find(|one| one.has_exited()) {
            let error = exited.progress.last_error();
            return Some(Err(Failure::new(format!("a writer has exited: {error}"))));
        }
        behind().is_none().then_some(Ok(()))
    });
    waited.during(|| {
        let error = behind().map(|one| one.progress.last_error()).unwrap_or_default();
        format!("the last error of a writer was \"{error}\"")
    })?
}

/// Stops all `writers`, and returns their records in the same order.
///
/// # Errors
/// Returns the first error of [`Writer::stop`].
pub fn stop_all<S>(writers: Vec<Writer<S>>) -> Outcome<Vec<Writes<S>>> {
    // Otherwise the later writers would continue while an earlier one waits for a reply.
    for writer in &writers {
        writer.progress.must_stop.store(true, SeqCst);
    }
    writers.into_iter().map(Writer::stop).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT_MS: u64 = 90_000;

    #[test]
    fn only_acknowledged_writes_advance_the_number() {
        let writer = Writer::with_state(Vec::new(), Pace::default(), |seen, number| {
            seen.push(number);
            Ok(match seen.len() {
                2 | 3 => Attempt::Failed("READONLY".to_owned()),
                5 => Attempt::Closed,
                _ => Attempt::Acknowledged,
            })
        });
        base::poll::until(|| writer.has_exited());
        let Ok(writes) = writer.stop() else { panic!("a closed connection is not a failure") };
        assert_eq!(writes.state, [0, 1, 1, 1, 2]);
        assert_eq!(writes.acknowledged(), 2);
        assert_eq!(writes.errors["READONLY"], 2);
    }

    #[test]
    fn an_unexpected_error_fails_the_wait_and_the_stop() {
        let writer = Writer::start(Pace::default(), |_| Err(Failure::new("WRONGTYPE")));
        let has_cause = |failure: Failure| failure.to_string().contains("WRONGTYPE");
        assert!(writer.await_writes(1, LIMIT_MS).is_err_and(has_cause));
        assert!(writer.stop().is_err_and(has_cause));
    }

    #[test]
    fn a_wait_requires_writes_of_every_writer() {
        let healthy = Writer::start(Pace::every(1), |_| Ok(Attempt::Acknowledged));
        let rejected = Writer::start(Pace::every(1), |_| Ok(Attempt::Failed("OOM".to_owned())));
        assert!(healthy.await_writes(3, LIMIT_MS).is_ok());
        assert!(await_all(&[healthy, rejected], 1, 50).is_err());
    }
}
