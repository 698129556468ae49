//! Applies the replication stream on several threads while the replica is behind.
//!
//! Writes to different shards commute, so the link thread distributes consecutive single-key writes by shard, and each
//! apply thread runs its share in order. The link thread has exclusive access meanwhile, and appends the bytes to the
//! log once all threads have finished. Clients, snapshots and promotions therefore still see only prefixes of the stream.

use base::thread::{self, OnPanic};
use engine::connections::client::Origin;
use engine::pipeline::{APPLY_THREADS_MAX, RequestBatch, Worker};
use engine::{Node, Session};
use keyspace::DbId;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::{io, mem};

/// Requests for one thread.
struct Job {
    batch: RequestBatch,
    /// The bytes that the requests refer to.
    input: Arc<Vec<u8>>,
    db: DbId,
}

/// One apply thread, which exits when this is dropped.
#[derive(Debug)]
struct ApplyThread {
    jobs: Sender<Job>,
    /// The batch and the result of each job.
    results: Receiver<(RequestBatch, Result<(), String>)>,
    /// The number of jobs whose results have not been received.
    running: usize,
    /// The requests that have not been sent yet.
    batch: RequestBatch,
}

/// The apply threads of a replica.
#[derive(Debug)]
pub(crate) struct ApplyThreads {
    node: Arc<Node>,
    /// Empty until the threads are first needed.
    threads: Vec<ApplyThread>,
    spare: Vec<RequestBatch>,
}

impl ApplyThreads {
    pub(crate) fn new(node: Arc<Node>) -> ApplyThreads {
        ApplyThreads { node, threads: Vec::new(), spare: Vec::new() }
    }

    /// Starts one thread per event loop if none runs. Returns whether several are available.
    pub(crate) fn start(&mut self) -> bool {
        let count = self.node.connections().loops().mailboxes().len().min(APPLY_THREADS_MAX);
        if self.threads.is_empty() && count > 1 {
            // If threads cannot be started, the link thread applies the stream.
            let threads = (0..count).map(|number| ApplyThread::start(&self.node, number));
            self.threads = threads.collect::<io::Result<_>>().unwrap_or_default();
        }
        !self.threads.is_empty()
    }

    /// Distributes `requests`, which must be [independent](RequestBatch::is_independent).
    pub(crate) fn distribute(&mut self, requests: &RequestBatch, input: &Arc<Vec<u8>>, db: DbId) {
        let count = self.threads.len();
        for pending in &requests.pending {
            let thread = &mut self.threads[usize::from(pending.prepared.location.shard()) % count];
            thread.batch.push_from(requests, pending);
            if thread.batch.is_full() {
                thread.send(self.spare.pop().unwrap_or_default(), input, db);
            }
        }
    }

    /// Waits until all distributed requests have run.
    ///
    /// # Errors
    /// Returns the error of a request that could not be applied.
    pub(crate) fn finish(&mut self, input: &Arc<Vec<u8>>, db: DbId) -> Result<(), String> {
        for thread in self.threads.iter_mut().filter(|thread| !thread.batch.pending.is_empty()) {
            thread.send(self.spare.pop().unwrap_or_default(), input, db);
        }
        let mut outcome = Ok(());
        for thread in &mut self.threads {
            for _ in 0..mem::take(&mut thread.running) {
                let exited = || (RequestBatch::default(), Err("an apply thread has exited".into()));
                let (mut batch, result) = thread.results.recv().unwrap_or_else(|_| exited());
                batch.clear();
                self.spare.push(batch);
                outcome = outcome.and(result);
            }
        }
        if outcome.is_err() {
            self.threads.clear();
        }
        outcome
    }
}

impl ApplyThread {
    fn start(node: &Arc<Node>, number: usize) -> io::Result<ApplyThread> {
        let (jobs, queue) = mpsc::channel::<Job>();
        let (finished, results) = mpsc::channel();
        let node = Arc::clone(node);
        let run = move || {
            let Some(mut worker) = Worker::new(&node) else { return };
            let clients = node.connections().clients();
            let mut session =
                Session::new(clients.add(Origin { primary: true, ..Origin::default() }));
            // CLIENT LIST shows only the link.
            clients.remove(session.info.id);
            for Job { batch, input, db } in queue {
                session.db = db;
                let result = worker.apply_independent(&mut session, &batch, &input);
                // The link thread modifies the input as soon as it has all results.
                drop(input);
                if finished.send((batch, result)).is_err() {
                    return;
                }
            }
        };
        thread::spawn(&format!("repl-apply-{number}"), OnPanic::ExitThread, run)?;
        Ok(ApplyThread { jobs, results, running: 0, batch: RequestBatch::default() })
    }

    /// Sends the collected requests, and continues with the `empty` batch.
    fn send(&mut self, empty: RequestBatch, input: &Arc<Vec<u8>>, db: DbId) {
        let batch = mem::replace(&mut self.batch, empty);
        self.running += 1;
        // If the thread has exited, `finish` reports the missing result.
        let _ = self.jobs.send(Job { batch, input: Arc::clone(input), db });
    }
}
