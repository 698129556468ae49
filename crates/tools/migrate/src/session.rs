//! One attempt to make the destination equal to the origin: a scan, and the changes since its start.
//!
//! A session ends with the first gap. Only a session that has been verified can be cut over.

use crate::connection::Connection;
use crate::control::Sink;
use crate::error::{Error, Result};
use crate::event::{Event, Method};
use crate::feed::Feed;
use crate::import;
use crate::options::CopyOptions;
use crate::reader::Reader;
use crate::servers::{Fingerprint, Servers, Writes};
use crate::tally::Tally;
use crate::worker::{Handle, Order, Report, Worker};
use crate::writer::Writer;
use base::lock::{Mutex, Rank};
use base::{Millis, clock};
use client::shard::Shard;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

/// The interval at which a waiting session checks its workers and signals.
pub(crate) const POLL_PERIOD: Duration = Duration::from_millis(20);
/// The interval between two comparisons of the fingerprints.
const CONFIRM_PERIOD: Millis = Millis(1_000);
/// The interval between two reports of progress.
const PROGRESS_PERIOD: Millis = Millis(2_000);
/// A copy that keeps up has a shorter lag.
const REPORTED_LAG_MIN: Millis = Millis(2_000);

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
    /// The writes to each primary of the destination.
    tallies: Vec<Arc<Tally>>,
    /// The fingerprints of the origin and the destination.
    fingerprints: [Fingerprint; 2],
    /// The number of keys that the destination had evicted at the start.
    evicted_keys: u64,
    allows_eviction: bool,
    next_confirmation: Millis,
    next_lag_report: Millis,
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
        tallies: Vec<Arc<Tally>>,
        options: CopyOptions,
        interrupt: Interrupt,
    ) -> Result<Session> {
        let mut session = Session {
            origin,
            destination,
            method: Method::Replication,
            is_verified: false,
            workers: Vec::new(),
            tallies,
            fingerprints: Default::default(),
            evicted_keys: 0,
            allows_eviction: options.allow_eviction,
            next_confirmation: Millis(0),
            next_lag_report: Millis(0),
            interrupt,
        };
        let prepare = if options.allow_eviction { import::end } else { import::start };
        session.destination.primaries.iter_mut().try_for_each(prepare)?;
        let (from, to) = (&session.origin.config, &session.destination.config);
        let layout = &session.destination.layout;
        let shards = &session.origin.layout.shards;
        let rules = &session.origin.layout.rules;
        let open_reader =
            |shard: &Shard| Reader::new(Connection::open(from, &shard.group.primary)?);
        let write_lock = Arc::new(Mutex::new(Rank::GlobalLock, ()));
        let connect = |shard: &Shard| {
            let writer = Writer::connect(to, layout, &shard.slots, rules, &session.tallies)?;
            let feed = if options.no_follow { Feed::Nothing } else { Feed::open(from, shard)? };
            let mut worker = Worker::new(
                open_reader(shard)?,
                feed,
                writer,
                shard.slots.clone(),
                rules.clone(),
                options,
            );
            if session.origin.layout.has_separate_shards() {
                let others = shards.iter().filter(|other| *other != shard);
                let others = others.map(open_reader).collect::<Result<_>>()?;
                worker.share_keys_with(others, Arc::clone(&write_lock));
            }
            Ok(worker)
        };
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
        self.require_no_other_writer()?;
        let current = self.current_fingerprints()?;
        if !self.allows_eviction && self.evictions()? > 0 {
            return Err(Error::Fatal(format!(
                "the {} has evicted keys; raise its maxmemory or, for a cache, add --allow-eviction",
                self.destination.side
            )));
        }
        self.next_confirmation = clock::monotonic() + CONFIRM_PERIOD;
        self.fingerprints.iter().zip(&current).try_for_each(|(first, now)| first.confirm(now))
    }

    /// Returns the number of keys that the destination has evicted during this session.
    pub(crate) fn evictions(&mut self) -> Result<u64> {
        Ok(self.destination.total("stats", "evicted_keys")?.saturating_sub(self.evicted_keys))
    }

    /// Returns a value that changes with each write of a client to the origin.
    pub(crate) fn activity(&mut self) -> Result<(Writes, u64)> {
        let is_counted = self.origin.counts_writes()?;
        let copied = self.workers.iter().filter(|_| !is_counted).map(Handle::writes).sum();
        Ok((self.origin.writes()?, copied))
    }

    /// Fails if the session cannot continue. Call it regularly.
    pub(crate) fn check(&mut self) -> Result<()> {
        self.interrupt.check()?;
        self.workers.iter_mut().try_for_each(Handle::check)?;
        if clock::monotonic() >= self.next_confirmation { self.confirm() } else { Ok(()) }
    }

    /// Fails if another client has written to the destination. The check is exact once the workers have stopped.
    pub(crate) fn require_no_other_writer(&mut self) -> Result<()> {
        let mut primaries = self.tallies.iter().zip(&mut self.destination.primaries);
        primaries.try_for_each(|(tally, primary)| tally.require_no_other_writer(primary))
    }

    /// Ends the session, and returns the most writes that the destination can have counted without another client.
    pub(crate) fn into_expected_writes(mut self) -> Writes {
        self.stop_workers();
        self.tallies.iter().map(|tally| tally.expected()).collect()
    }

    /// Reports how far the destination is behind, if that is notable and due.
    pub(crate) fn report_lag(&mut self, sinks: &[&Sink]) {
        let now = clock::monotonic();
        let oldest = self.workers.iter().filter_map(Handle::synced_at).min();
        let lag = oldest.map_or(Millis(0), |synced_at| now.since(synced_at));
        if lag < REPORTED_LAG_MIN || now < self.next_lag_report {
            return;
        }
        self.next_lag_report = now + PROGRESS_PERIOD;
        for sink in sinks {
            sink.send(&Event::Lag { lag_ms: lag.0 });
        }
    }

    pub(crate) fn order(&self, order: Order) -> Task {
        let (sender, results) = channel();
        // The worker of each separate shard would examine all keys of the destination.
        let is_shared = matches!(order, Order::Prune) && self.origin.layout.has_separate_shards();
        let pending = if is_shared { 1 } else { self.workers.len() };
        for worker in self.workers.iter().take(pending) {
            worker.order(order, &sender);
        }
        let started = clock::monotonic();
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
        self.stop_workers();
        let results: Vec<_> = self.destination.primaries.iter_mut().map(import::end).collect();
        results.into_iter().collect()
    }

    fn stop_workers(&mut self) {
        self.workers.iter_mut().for_each(Handle::request_stop);
        self.workers.clear();
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        // A node that is unreachable now leaves import mode at the end of a later session.
        let _ = self.stop();
    }
}
