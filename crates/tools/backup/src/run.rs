//! `redoubt backup run`: takes snapshots on a schedule and stores the log after each.
//!
//! While the next snapshot is transferred, the previous backup's log continues until the new log has caught up with it. Each
//! shard of a cluster is backed up in this way ([`crate::cluster`]).

use crate::archive::{self, Backup};
use crate::chain::Chain;
use crate::history_break::Break;
use crate::integrity::{self, ObjectCopy};
use crate::naming;
use crate::options::Run;
use crate::output::{print, warn};
use crate::owner::{self, Owner};
use crate::parallel::{Permit, REQUESTS, RETENTIONS, SNAPSHOTS};
use crate::renames::Renames;
use crate::source::Source;
use crate::status::{self, BackupStatus, ShardStatus};
use crate::store::{Location, Retries, Store, is_locked};
use crate::verification::Summary;
use crate::{cluster, report, retention};
use base::thread::{OnPanic, require, spawn_scoped};
use base::{Millis, clock};
use client::ConnectionConfig;
use signal_hook::consts::{SIGINT, SIGTERM};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, Scope, ScopedJoinHandle};
use std::time::Duration;

/// The interval between two checks of the other threads.
pub(crate) const POLL_PERIOD: Duration = Duration::from_millis(100);
/// The interval between two runs of retention, which also runs at the start and after each snapshot.
const RETENTION_PERIOD: Millis = Millis(60_000);
/// The delay after a failed snapshot. It doubles with each further failure, because a snapshot burdens the server.
const RETRY_DELAY: Millis = Millis(5_000);
/// The limit of that delay.
const RETRY_DELAY_MAX: Millis = Millis(300_000);
/// The time for which a shard retains its turn for a snapshot while no server is reachable.
const TURN_MAX: Millis = Millis(5_000);

/// The error of `--once` when a signal interrupts it.
pub(crate) const STOPPED: &str =
    "there is no new backup: it was stopped before the snapshot was complete";

/// The state that a worker shares with its supervisor. Offsets are stored plus one, and 0 means none.
#[derive(Default)]
struct Shared {
    /// The end of the stored log; none during a full sync.
    stored: AtomicU64,
    /// The offset at which the worker's current backup became complete or was resumed.
    start: AtomicU64,
    stops: AtomicBool,
    is_retired: AtomicBool,
}

/// A thread that stores one backup and its log.
struct Worker<'scope> {
    shared: Arc<Shared>,
    thread: ScopedJoinHandle<'scope, io::Result<()>>,
}

impl Worker<'_> {
    fn stored(&self) -> u64 {
        self.shared.stored.load(Ordering::Acquire)
    }

    fn stop(&self) {
        self.shared.stops.store(true, Ordering::Release);
    }

    fn join(self) -> Result<(), String> {
        let result = self.thread.join().map_err(|_| "a thread panicked".to_owned())?;
        result.map_err(|error| base::reason(&error))
    }
}

/// The context that all shards share.
#[derive(Clone, Copy)]
pub(crate) struct Job<'j> {
    pub(crate) connector: &'j ConnectionConfig,
    pub(crate) options: &'j Run,
    pub(crate) status: &'j BackupStatus,
}

/// Makes backups until a signal arrives or another process takes the store over.
pub(crate) fn run(location: Location<'_>, renames: &Renames, options: &Run) -> Result<(), String> {
    options.login.print_warning();
    let connector = ConnectionConfig::new(&options.login)?;
    let owner = Owner::from_environment();
    // The lease is left to the store's owner. Errors are ignored, because the check is repeated under the lease.
    if let Some(other) =
        owner.as_ref().and_then(|owner| owner.conflict(&location.open().ok()?).ok()?)
    {
        return refuse(other, options);
    }
    let (store, lease) = location.open_exclusive()?;
    let owner = match owner {
        Some(owner) => Some(owner),
        None => {
            Owner::infer(&store, &connector, &options.from).map_err(|error| error.to_string())?
        }
    };
    owner.iter().try_for_each(|owner| owner.claim(&store)).map_err(|error| error.to_string())?;
    let store = store.with_renames(renames).with_retries(Retries::Brief);
    let copies = load_copies(&store, owner.is_some()).map_err(|error| error.to_string())?;
    let stops = stop_flag()?;
    let status = Arc::new(BackupStatus::default());
    options.listen.iter().try_for_each(|listen| status.serve(*listen))?;
    let job = Job { connector: &connector, options, status: &status };
    let result = thread::scope(|scope| {
        require(spawn_scoped(scope, "lease-monitor", OnPanic::ExitProcess, || {
            while !stops.load(Ordering::Acquire) && lease.successor().is_none() {
                thread::sleep(POLL_PERIOD);
            }
            stops.store(true, Ordering::Release);
        }));
        require(spawn_scoped(scope, "repair", OnPanic::ExitProcess, || {
            repair(&store, copies, &stops);
        }));
        let result = cluster::is_cluster_backup(&store, &connector, options, &stops).and_then(
            |is_cluster| {
                if is_cluster {
                    return cluster::run(&store, job, &stops);
                }
                back_up(&store, "", &Source::group(&connector, options.from.clone()), job, &stops)
            },
        );
        stops.store(true, Ordering::Release);
        result
    });
    lease.successor().map_or(result, |successor| {
        Err(format!("Stopped because {successor} has taken over the store"))
    })
}

/// Reads the objects that are written only when the process starts.
fn load_copies(store: &Store, has_owner: bool) -> io::Result<Vec<ObjectCopy>> {
    let mut copies = Vec::from_iter(store.copy_key()?);
    if has_owner {
        copies.extend(ObjectCopy::load(store.clone(), naming::OWNER)?);
    }
    Ok(copies)
}

/// Writes each of `copies` again if it is deleted. The last check follows `stops`, because the key is lost with the process.
fn repair(store: &Store, mut copies: Vec<ObjectCopy>, stops: &AtomicBool) {
    loop {
        wait(stops, integrity::period(store));
        let is_last = stops.load(Ordering::Acquire);
        if let Err(error) = copies.iter_mut().try_for_each(ObjectCopy::repair) {
            warn(&format!("Failed to check the store for deleted objects: {error}"));
        }
        if is_last {
            return;
        }
    }
}

/// Returns a flag that SIGINT and SIGTERM set.
fn stop_flag() -> Result<Arc<AtomicBool>, String> {
    let stops = Arc::new(AtomicBool::new(false));
    for signal in [SIGINT, SIGTERM] {
        let registered = signal_hook::flag::register(signal, Arc::clone(&stops));
        registered.map_err(|error| format!("cannot handle signals: {error}"))?;
    }
    Ok(stops)
}

/// Fails because the store belongs to `other`. With `--listen`, it first reports that over HTTP until a signal arrives.
fn refuse(other: String, options: &Run) -> Result<(), String> {
    let message = owner::refusal(&other);
    if let Some(listen) = options.listen.filter(|_| options.once.is_none()) {
        let stops = stop_flag()?;
        warn(&message);
        status::serve_conflict(listen, other)?;
        while !stops.load(Ordering::Acquire) {
            thread::sleep(POLL_PERIOD);
        }
    }
    Err(message)
}

/// Makes backups of a group, or of the shard called `shard`, until `stops` is set.
pub(crate) fn back_up(
    store: &Store,
    shard: &str,
    source: &Source,
    job: Job<'_>,
    stops: &AtomicBool,
) -> Result<(), String> {
    let last = REQUESTS.run(|| resume(store, job.options)).map_err(|error| error.to_string())?;
    let has_ended = AtomicBool::new(false);
    let result = thread::scope(|scope| {
        require(spawn_scoped(scope, "maintenance", OnPanic::ExitProcess, || {
            maintain(store, shard, job, &has_ended);
        }));
        require(spawn_scoped(scope, "report", OnPanic::ExitProcess, || {
            report::run(source.clone(), shard, job, &has_ended);
        }));
        let mut supervisor = Supervisor { scope, store, shard, source, job, workers: Vec::new() };
        supervisor.start(last.as_ref());
        let result = supervisor.run(stops);
        supervisor.workers.iter().for_each(Worker::stop);
        let result = supervisor.workers.into_iter().map(Worker::join).fold(result, Result::and);
        has_ended.store(true, Ordering::Release);
        result
    });
    if job.options.once.is_some() {
        // Also after a failure, so that the next attempt has free space on a full disk.
        RETENTIONS.run(|| apply_retention(store, shard, job, || false));
    }
    result
}

/// Removes interrupted snapshots at the end of the store, and returns the backup to continue.
fn resume(store: &Store, options: &Run) -> io::Result<Option<Backup>> {
    for name in archive::names(store)?.iter().rev() {
        match Backup::load(store, name)? {
            Some(backup) if options.once.is_none() => {
                let Some(damage) = backup.damage() else { return Ok(Some(backup)) };
                warn(&format!(
                    "Taking a new snapshot, because the backup {} has a {damage}",
                    store.path(name)
                ));
                break;
            }
            Some(_) => break,
            None => match store.clear(name) {
                // It is not listed, and retention removes it later.
                Err(error) if is_locked(&error) => {
                    warn(&format!("Failed to remove the incomplete backup, continuing: {error}"));
                }
                result => result?,
            },
        }
    }
    Ok(None)
}

/// Reports a break, which protects a backup, and removes the old backups.
fn apply_retention(store: &Store, shard: &str, job: Job<'_>, is_stopped: impl Fn() -> bool) {
    let since = Millis(clock::unix().0.saturating_sub(job.options.keep.0));
    let result = Break::current(store).and_then(|open| {
        job.status.set_break(shard, open.map_or(Millis(0), |open| open.time));
        retention::run(store, since, is_stopped)
    });
    if let Err(error) = result {
        let remedy = "; set --keep to more than the retention period of the bucket";
        let remedy = if is_locked(&error) { remedy } else { "" };
        warn(&format!("Failed to remove old backups: {error}{remedy}"));
    }
}

/// Withdraws the backup `name` from the status if it has lost an object. Its worker then exits.
fn check_backup(store: &Store, shard: &str, name: &str, status: &BackupStatus) {
    let path = store.path(name);
    match REQUESTS.run(|| integrity::damage(store, name)) {
        Ok(None) => {}
        Ok(Some(damage)) => {
            warn(&format!(
                "Cannot continue the backup {path}: {damage}; check the lifecycle rules and cleanup jobs of the store"
            ));
            status.set_damaged(shard, name);
        }
        Err(error) => warn(&format!("Failed to check the backup {path}, retrying: {error}")),
    }
}

/// Checks the newest backup, applies retention, and reads the time of the last verification for the status.
fn maintain(store: &Store, shard: &str, job: Job<'_>, has_ended: &AtomicBool) {
    let mut next = Millis(0);
    let mut newest = String::new();
    let mut next_check = clock::monotonic() + integrity::period(store);
    while !has_ended.load(Ordering::Acquire) {
        let now = clock::monotonic();
        let name = job.status.of(shard).name;
        if !newest.is_empty() && name != newest {
            next = now;
        }
        newest = name;
        if now >= next_check && !newest.is_empty() {
            check_backup(store, shard, &newest, job.status);
            next_check = clock::monotonic() + integrity::period(store);
        }
        if now >= next
            && let Some(_permit) = RETENTIONS.try_acquire()
        {
            next = now + RETENTION_PERIOD.min(job.options.keep.max(RETRY_DELAY));
            apply_retention(store, shard, job, || has_ended.load(Ordering::Acquire));
            // If the store cannot be read, the metric keeps its value and ages.
            if let Ok(summary) = Summary::load(store) {
                job.status.record(
                    shard,
                    &ShardStatus { verified: summary.time, ..ShardStatus::default() },
                );
            }
        }
        thread::sleep(POLL_PERIOD);
    }
}

/// The workers of one group or shard, oldest first. There are two while a scheduled snapshot is transferred.
struct Supervisor<'scope, 'env> {
    scope: &'scope Scope<'scope, 'env>,
    store: &'scope Store,
    shard: &'scope str,
    source: &'scope Source,
    job: Job<'scope>,
    workers: Vec<Worker<'scope>>,
}

impl Supervisor<'_, '_> {
    fn run(&mut self, stops: &AtomicBool) -> Result<(), String> {
        let Job { options, status, .. } = self.job;
        let mut retry_at = Millis(0);
        let mut delay = RETRY_DELAY;
        let mut is_complete = false;
        while !stops.load(Ordering::Acquire) {
            thread::sleep(POLL_PERIOD);
            let now = clock::monotonic();
            for worker in self
                .workers
                .extract_if(.., |worker| worker.thread.is_finished())
                .collect::<Vec<_>>()
            {
                match worker.join() {
                    Ok(()) => delay = RETRY_DELAY,
                    Err(error) if options.once.is_some() => {
                        return Err(format!("there is no new backup: {error}"));
                    }
                    Err(error) => {
                        warn(&format!(
                            "Failed to store a backup, retrying in {} s: {error}",
                            delay.0 / 1000
                        ));
                        (retry_at, delay) = (now + delay, (delay + delay).min(RETRY_DELAY_MAX));
                    }
                }
            }
            let has_backup = self.workers.last().is_some_and(|worker| worker.stored() > 0);
            is_complete |= has_backup;
            let newest = status.of(self.shard).name;
            let last_snapshot = naming::time_of(&newest).unwrap_or_default();
            match &self.workers[..] {
                // A shard continues until all shards are complete, because slots may move between them.
                [_] if options.once.is_some() && has_backup && self.shard.is_empty() => break,
                [previous, next] if has_backup => retire(previous, next),
                _ if options.once.is_some() || now < retry_at => {}
                // `resume` would take a backup without its description for an interrupted one, and delete the rest of it.
                [] if newest.is_empty() && status.damaged(self.shard).is_some() => self.start(None),
                [] => match resume(self.store, options) {
                    Ok(last) => self.start(last.as_ref()),
                    Err(error) => {
                        warn(&format!("Failed to resume the backup, retrying: {error}"));
                        retry_at = now + RETRY_DELAY;
                    }
                },
                // The worker of a damaged backup is about to exit, and its successor must observe the retry delay.
                [_] if newest.is_empty() => {}
                [_] if has_backup && options.schedule.is_due(last_snapshot, clock::unix()) => {
                    self.start(None);
                }
                _ => {}
            }
        }
        if options.once.is_some() && !is_complete { Err(STOPPED.to_owned()) } else { Ok(()) }
    }

    /// Starts a worker that continues `last`, or that takes a snapshot.
    fn start(&mut self, last: Option<&Backup>) {
        let Job { connector, options, status } = self.job;
        let shard = self.shard;
        let shared = Arc::new(Shared::default());
        let store = self.store.clone();
        let source = self.source.clone();
        let last = last.cloned();
        let state = Arc::clone(&shared);
        let thread = require(spawn_scoped(self.scope, "chain", OnPanic::ExitThread, move || {
            let mut permit = last.is_none().then(|| await_turn(shard, status, &state.stops));
            let mut chain = Chain::new(store, connector.clone(), source, last.as_ref());
            let mut announced = String::new();
            while !state.stops.load(Ordering::Acquire) {
                chain.step()?;
                if let Some((limit, reason)) =
                    options.once.and_then(|limit| Some((limit, chain.unreachable(limit)?)))
                {
                    return Err(io::Error::other(format!(
                        "no server could be read from for {} s: {reason}",
                        limit.0 / 1000
                    )));
                }
                if let Some((name, _)) = chain.stored()
                    && status.damaged(shard).as_deref() == Some(name)
                {
                    let path = naming::path(shard, name);
                    return Err(io::Error::other(format!("a new snapshot must replace {path}")));
                }
                // A shard without a reachable server must not hold up the others.
                permit
                    .take_if(|_| chain.stored().is_some() || chain.unreachable(TURN_MAX).is_some());
                status.record(shard, chain.status());
                let stored = chain.stored().map_or(0, |(_, offset)| offset.0 + 1);
                if let Some((name, _)) = chain.stored().filter(|(name, _)| *name != announced) {
                    name.clone_into(&mut announced);
                    state.start.store(stored, Ordering::Release);
                    print(&format!(
                        "The snapshot {} is complete; storing the changes after it\n",
                        naming::path(shard, name)
                    ));
                }
                state.stored.store(stored, Ordering::Release);
            }
            chain.finish(state.is_retired.load(Ordering::Acquire))
        }));
        self.workers.push(Worker { shared, thread });
    }
}

/// Waits until `shard` may transfer a snapshot. Returns `None` if `stops` is set first.
fn await_turn(shard: &str, status: &BackupStatus, stops: &AtomicBool) -> Option<Permit<'static>> {
    while !stops.load(Ordering::Acquire) {
        if let Some(permit) = SNAPSHOTS.try_acquire() {
            return Some(permit);
        }
        // `/live` must not fail because of the wait.
        let last_contact = clock::monotonic();
        status.record(shard, &ShardStatus { last_contact, ..ShardStatus::default() });
        thread::sleep(POLL_PERIOD);
    }
    None
}

/// Stops `previous` once `next` has taken its place.
fn retire(previous: &Worker<'_>, next: &Worker<'_>) {
    if is_replaced(previous.stored(), next.shared.start.load(Ordering::Acquire), next.stored()) {
        previous.shared.is_retired.store(true, Ordering::Release);
        previous.stop();
    }
}

/// Returns whether a log that is stored up to `own` can be closed, given that the next one is stored from `start` to
/// `end`: there is no gap between them, and the next has caught up. A log whose replication history has ended has
/// nothing to add.
fn is_replaced(own: u64, start: u64, end: u64) -> bool {
    own == 0 || (start..=end).contains(&own)
}

/// Waits for `span`, or until `stops` is set.
pub(crate) fn wait(stops: &AtomicBool, span: Millis) {
    let deadline = clock::monotonic() + span;
    while clock::monotonic() < deadline && !stops.load(Ordering::Acquire) {
        thread::sleep(POLL_PERIOD);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_ends_when_the_next_one_has_all_of_it() {
        for (own, start, end, expected) in [
            (90, 100, 100, false),
            (100, 100, 100, true),
            (150, 100, 149, false),
            (150, 100, 150, true),
            (0, 100, 100, true),
        ] {
            assert_eq!(is_replaced(own, start, end), expected, "{own} {start} {end}");
        }
    }
}
