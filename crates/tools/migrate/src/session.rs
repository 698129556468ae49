//! One attempt to make the destination equal to the origin: a scan, and the changes since its start.
//!
//! A session ends with the first gap. Only a session that has been verified can be cut over.

use crate::connection::Connection;
use crate::control::Sink;
use crate::error::{Error, Result};
use crate::event::{Event, Method};
use crate::feed::Feed;
use crate::options::CopyOptions;
use crate::reader::Reader;
use crate::servers::{Fingerprint, Servers};
use crate::worker::{Handle, Order, Report, Worker};
use crate::writer::Writer;
use base::{Millis, clock};
use client::shard::Shard;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

/// The interval at which a waiting session checks its workers and signals.
pub(crate) const POLL_PERIOD: Duration = Duration::from_millis(20);
/// The interval between two comparisons of the fingerprints.
const CONFIRM_PERIOD: Millis = Millis(1_000);
/// The interval between two reports of progress.
const PROGRESS_PERIOD: Millis = Millis(2_000);

/// Whether the process has received SIGINT or SIGTERM.
#[derive(Clone, Default)]
pub(crate) struct Interrupt(pub(crate) Arc<AtomicBool>);

impl Interrupt {
    pub(crate) fn check(&self) -> Result<()> {
        if self.0.load(Ordering::Relaxed) {
            return Err(Error::Fatal("interrupted; repeat the command to continue".to_owned()));
        }
        Ok(())
    }
}

pub(crate) struct Session {
    pub(crate) origin: Servers,
    pub(crate) destination: Servers,
    pub(crate) method: Method,
    pub(crate) is_verified: bool,
    workers: Vec<Handle>,
    /// The number of writes that the destination has replied to.
    own_writes: Arc<AtomicU64>,
    /// An upper bound of the other writes that it had run when the last verification started.
    foreign_writes: Option<u64>,
    /// The fingerprints of the origin and the destination.
    fingerprints: [Fingerprint; 2],
    /// The number of keys that the destination had evicted at the start.
    evicted_keys: u64,
    next_confirmation: Millis,
    interrupt: Interrupt,
}

/// An order that the workers are carrying out.
pub(crate) struct Task {
    results: Receiver<Result<Report>>,
    pending: usize,
    report: Report,
    started: Millis,
    next_progress: Millis,
}

impl Session {
    /// Starts to follow the changes of `origin`.
    pub(crate) fn start(
        origin: Servers,
        destination: Servers,
        options: CopyOptions,
        interrupt: Interrupt,
    ) -> Result<Session> {
        let mut session = Session {
            origin,
            destination,
            method: Method::Replication,
            is_verified: false,
            workers: Vec::new(),
            own_writes: Arc::default(),
            foreign_writes: None,
            fingerprints: Default::default(),
            evicted_keys: 0,
            next_confirmation: Millis(0),
            interrupt,
        };
        for primary in &mut session.destination.primaries {
            // Without import mode, changed keys are copied by value.
            let _ = primary.try_call(&["CONFIG", "SET", "import-mode", "yes"])?;
        }
        let (from, to) = (&session.origin.config, &session.destination.config);
        let layout = &session.destination.layout;
        let connect = |shard: &Shard| {
            let writer = Writer::connect(to, layout, &shard.slots, &session.own_writes)?;
            let reader = Reader::new(Connection::open(from, &shard.group.primary)?)?;
            Ok(Worker::new(reader, Feed::open(from, shard)?, writer, shard.slots.clone(), options))
        };
        let shards = &session.origin.layout.shards;
        let workers: Result<Vec<Worker>> =
            base::thread::try_map("connect", client::PARALLEL_MAX, shards, connect);
        let workers = workers?;
        session.method = workers.iter().map(Worker::method).max().unwrap_or(session.method);
        // The first replica of a server changes its replication ID.
        session.fingerprints = session.current_fingerprints()?;
        session.evicted_keys = session.destination.total("stats", "evicted_keys")?;
        session.workers = workers.into_iter().map(Handle::spawn).collect();
        Ok(session)
    }

    fn current_fingerprints(&mut self) -> Result<[Fingerprint; 2]> {
        Ok([self.origin.fingerprint(Some(self.method))?, self.destination.fingerprint(None)?])
    }

    /// Fails if a failover, a slot migration or another event has made the copy incomplete.
    pub(crate) fn confirm(&mut self) -> Result<()> {
        let current = self.current_fingerprints()?;
        if self.destination.total("stats", "evicted_keys")? > self.evicted_keys {
            return Err(Error::Fatal(format!(
                "the {} has evicted keys; raise its maxmemory",
                self.destination.side
            )));
        }
        self.next_confirmation = clock::monotonic() + CONFIRM_PERIOD;
        self.fingerprints.iter().zip(&current).try_for_each(|(first, now)| first.confirm(now))
    }

    /// Fails if the session cannot continue. Call it regularly.
    pub(crate) fn check(&mut self) -> Result<()> {
        self.interrupt.check()?;
        self.workers.iter_mut().try_for_each(Handle::check)?;
        if clock::monotonic() >= self.next_confirmation { self.confirm() } else { Ok(()) }
    }

    /// Returns an upper bound of the destination's writes from other clients, which is exact if no write is in flight.
    fn count_foreign_writes(&mut self) -> Result<Option<u64>> {
        let own = self.own_writes.load(Ordering::SeqCst);
        match self.destination.writes() {
            Ok(writes) => Ok(Some(writes.values().sum::<u64>().saturating_sub(own))),
            Err(Error::Refused(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub(crate) fn start_verification(&mut self) -> Result<Task> {
        self.foreign_writes = self.count_foreign_writes()?;
        Ok(self.order(Order::Verify))
    }

    /// Returns whether another client has written to the destination since the last verification started. The workers must have
    /// stopped.
    pub(crate) fn has_foreign_writes(&mut self) -> Result<bool> {
        Ok(self
            .count_foreign_writes()?
            .zip(self.foreign_writes)
            .is_some_and(|(now, before)| now > before))
    }

    pub(crate) fn order(&self, order: Order) -> Task {
        let (sender, results) = channel();
        for worker in &self.workers {
            worker.order(order, &sender);
        }
        let (pending, started) = (self.workers.len(), clock::monotonic());
        let next_progress = started + PROGRESS_PERIOD;
        Task { results, pending, report: Report::default(), started, next_progress }
    }

    /// Waits briefly for `task`, and returns its report once all workers have finished it.
    pub(crate) fn poll(&mut self, task: &mut Task) -> Result<Option<Report>> {
        if let Ok(result) = task.results.recv_timeout(POLL_PERIOD) {
            task.report.merge(result?);
            task.pending -= 1;
        }
        if task.pending == 0 {
            return Ok(Some(std::mem::take(&mut task.report)));
        }
        self.check().map(|()| None)
    }

    /// Reports the progress of `task`, which scans all keys, if that is due.
    pub(crate) fn report_progress(
        &mut self,
        task: &mut Task,
        step: &str,
        sinks: &[&Sink],
    ) -> Result<()> {
        let now = clock::monotonic();
        if now < task.next_progress {
            return Ok(());
        }
        task.next_progress = now + PROGRESS_PERIOD;
        let keys = self.scanned_keys();
        let total = self.origin.keys()?.max(keys);
        let remaining_ms = (now.since(task.started).0 * (total - keys)).checked_div(keys);
        let remaining_seconds = remaining_ms.map(|ms| ms.div_ceil(1_000));
        let event = Event::Progress { step: step.to_owned(), keys, total, remaining_seconds };
        for sink in sinks {
            sink.send(&event);
        }
        Ok(())
    }

    /// Returns the number of keys that the current or last order has scanned.
    pub(crate) fn scanned_keys(&self) -> u64 {
        self.workers.iter().map(Handle::keys).sum()
    }

    /// Stops all writes to the destination, and lets it expire and evict keys again.
    pub(crate) fn stop(&mut self) -> Result<()> {
        self.workers.iter_mut().for_each(Handle::request_stop);
        self.workers.clear();
        let results: Vec<_> = self.destination.primaries.iter_mut().map(end_import).collect();
        results.into_iter().collect()
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        // A node that is unreachable now leaves import mode at the end of a later session.
        let _ = self.stop();
    }
}

/// Turns import mode off, if it is on. A rewrite of the configuration may have saved it in the meantime.
pub(crate) fn end_import(node: &mut Connection) -> Result<()> {
    if node.setting("import-mode")?.is_some_and(|value| value == "yes") {
        node.call(&["CONFIG", "SET", "import-mode", "no"])?;
        node.rewrite_config()?;
    }
    Ok(())
}
