//! `redoubt backup run` for a cluster: each shard is backed up like a replication group, into its own directory.
//!
//! Shards have no stable names, because slots and replicas move and replicas are promoted. A shard is therefore
//! identified by its replication history: a directory continues with the history that its last backup ends with, also
//! after a restart. If that history is lost, the shard that owns the directory's slots continues there. Every change of
//! a shard's slots is recorded ([`maps`]).

mod own_view;
mod watcher;

use crate::archive;
use crate::integrity;
use crate::maps::{self, Map, ShardSlots};
use crate::naming;
use crate::options::Run;
use crate::output::warn;
use crate::parallel;
use crate::rules::RuleLists;
use crate::run::{self, Job};
use crate::source::{Members, Shard, Source};
use crate::store::Store;
use base::thread::{OnPanic, require, spawn_scoped};
use base::{Millis, Offset, clock};
use client::slots::{SLOTS, Slots};
use client::{ConnectionConfig, Progress, discovery, info};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, Scope, ScopedJoinHandle};
use std::time::Duration;
use watcher::Primary;
pub(crate) use watcher::Watcher;

/// The interval between two polls of the cluster.
const POLL_PERIOD: Duration = Duration::from_millis(400);
/// The delay before retrying a shard whose directory could not be used.
const RETRY: Millis = Millis(10_000);
/// The interval between two removals of obsolete slot maps and shard directories.
const PRUNE_PERIOD: Millis = Millis(60_000);

/// Returns whether `store` is for a whole cluster: it already holds one, or it is empty and the server is a cluster
/// node.
///
/// # Errors
/// Returns an error if the store cannot be listed, or if the server stays unreachable for the `--wait` timeout of
/// `--once`.
pub(crate) fn is_cluster_backup(
    store: &Store,
    connector: &ConnectionConfig,
    options: &Run,
    stops: &AtomicBool,
) -> Result<bool, String> {
    let directories = store.list().map_err(|error| error.to_string())?.directories;
    if directories.iter().any(|name| name == maps::DIRECTORY) {
        return Ok(true);
    }
    if directories.iter().any(|name| naming::time_of(name).is_some()) {
        return Ok(false);
    }
    let started = clock::monotonic();
    let mut last_warning = String::new();
    while !stops.load(Ordering::Acquire) {
        let reason = match connector.query(&options.from, &["INFO"]) {
            Ok(reply) => {
                let text = reply.as_text().unwrap_or_default();
                info::require_node(&options.from, &text)?;
                return Ok(info::field(&text, "cluster_enabled") == Some("1"));
            }
            // A user that may only replicate backs up a single group.
            Err(error) if error.is_forbidden() => return Ok(false),
            // A sentinel can have its own login.
            Err(_) if discovery::is_sentinel(connector, &options.from) => return Ok(false),
            Err(error) => error.to_string(),
        };
        check_timeout(options, started, &reason)?;
        if reason != last_warning {
            warn(&reason);
            last_warning = reason;
        }
        run::wait(stops, Millis(1_000));
    }
    Ok(false)
}

/// With `--once`, fails if no server has been reachable for the `--wait` timeout, measured from `since`.
fn check_timeout(options: &Run, since: Millis, reason: &str) -> Result<(), String> {
    match options.once {
        Some(timeout) if clock::monotonic().since(since) >= timeout => {
            let seconds = timeout.0 / 1000;
            Err(format!(
                "there is no new backup: no server could be read from for {seconds} s: {reason}"
            ))
        }
        _ => Ok(()),
    }
}

/// The directory of a shard, and the state of its backup.
struct ShardDirectory<'scope> {
    name: String,
    /// The replication ID of the newest backup.
    history: String,
    slots: Slots,
    open: Slots,
    /// The times at which the shard was first seen or gained slots, with its replication offset at each. An entry is
    /// removed once the backup has reached it.
    pending: VecDeque<(Millis, Offset)>,
    /// The time since which the previous backup process was missing data of newly gained slots.
    behind: Option<Millis>,
    /// Whether the shard currently exists in the cluster.
    is_present: bool,
    worker: Option<ShardWorker<'scope>>,
    /// The backup of the shard is not restarted before this time.
    retry_at: Millis,
}

/// The thread that backs up a shard.
struct ShardWorker<'scope> {
    shard: Arc<Shard>,
    stop_flag: Arc<AtomicBool>,
    thread: ScopedJoinHandle<'scope, Result<(), String>>,
}

impl ShardDirectory<'_> {
    fn new(name: String, history: String, slots: Slots) -> Self {
        ShardDirectory {
            name,
            history,
            slots,
            open: Slots::default(),
            pending: VecDeque::new(),
            behind: None,
            is_present: false,
            worker: None,
            retry_at: Millis(0),
        }
    }
}

/// Assigns a directory to each primary: the one with its replication history, or else the one with most of its slots.
fn assign(primaries: &[Primary], directories: &[ShardDirectory<'_>]) -> Vec<Option<usize>> {
    let mut by_slot = vec![Vec::new(); usize::from(SLOTS)];
    let mut by_history = BTreeMap::<&str, Vec<usize>>::new();
    for (to, directory) in directories.iter().enumerate() {
        directory.slots.iter().for_each(|slot| by_slot[usize::from(slot)].push(to));
        by_history.entry(&directory.history).or_default().push(to);
    }
    let mut pairs = Vec::new();
    for (from, primary) in primaries.iter().enumerate() {
        // For each related directory: how recent the common history is, and the number of common slots.
        let mut related = BTreeMap::<usize, (usize, usize)>::new();
        for (recency, history) in (1..=2).rev().zip(&primary.histories) {
            for to in by_history.get(history.as_str()).into_iter().flatten() {
                related.entry(*to).or_insert((recency, 0));
            }
        }
        for to in primary.slots.iter().flat_map(|slot| &by_slot[usize::from(slot)]) {
            related.entry(*to).or_default().1 += 1;
        }
        pairs
            .extend(related.into_iter().map(|(to, (recency, common))| (recency, common, from, to)));
    }
    pairs.sort_unstable_by(|one, other| other.cmp(one));
    let mut chosen = vec![None; primaries.len()];
    let mut assigned = BTreeSet::new();
    for (_, _, from, to) in pairs {
        if let Some(entry @ None) = chosen.get_mut(from)
            && assigned.insert(to)
        {
            *entry = Some(to);
        }
    }
    chosen
}

/// Backs up all shards of a cluster until `stops` is set.
///
/// # Errors
/// Returns an error if the backup cannot start or, with `--once`, cannot be completed.
pub(crate) fn run(store: &Store, job: Job<'_>, stops: &AtomicBool) -> Result<(), String> {
    let unreadable = |error: io::Error| error.to_string();
    let maps = maps::read(store).map_err(unreadable)?;
    let mut names = store.list().map_err(unreadable)?.directories;
    names.retain(|name| naming::is_shard(name));
    let histories = parallel::map(&names, |name| {
        let shard = store.within(name);
        let newest = archive::newest(&shard, &archive::names(&shard)?, 1)?.pop();
        Ok(newest.map(|last| last.end.replid.to_string()).unwrap_or_default())
    });
    let mut directories = Vec::new();
    for (name, history) in names.into_iter().zip(histories.map_err(unreadable)?) {
        let line = maps.last().and_then(|map| map.line(&name));
        let slots = line.map(|line| line.slots.clone()).unwrap_or_default();
        let behind = line.and_then(|line| line.behind);
        directories.push(ShardDirectory { behind, ..ShardDirectory::new(name, history, slots) });
    }
    job.status.count(&[]);
    let watcher = Watcher::new(job.connector, job.options.from.clone());
    thread::scope(|scope| {
        let mut coordinator = Coordinator {
            scope,
            store,
            job,
            watcher,
            directories,
            maps,
            last_poll: None,
            last_pruned: Millis(0),
            last_checked: clock::monotonic(),
            progress: None,
        };
        let result = coordinator.back_up(stops);
        let workers: Vec<_> =
            coordinator.directories.into_iter().filter_map(|directory| directory.worker).collect();
        for worker in &workers {
            worker.stop_flag.store(true, Ordering::Release);
        }
        let join = |worker: ShardWorker<'_>| {
            worker.thread.join().unwrap_or_else(|_| Err("a thread panicked".to_owned()))
        };
        workers.into_iter().map(join).fold(result, Result::and)
    })
}

/// Tracks the shards of a cluster and the threads that back them up.
struct Coordinator<'scope, 'env> {
    scope: &'scope Scope<'scope, 'env>,
    store: &'scope Store,
    job: Job<'scope>,
    watcher: Watcher<'scope>,
    directories: Vec<ShardDirectory<'scope>>,
    maps: Vec<Map>,
    /// The Unix time of the last poll.
    last_poll: Option<Millis>,
    /// The monotonic time at which obsolete data was last removed.
    last_pruned: Millis,
    /// The monotonic time at which the store was last checked for deleted slot maps.
    last_checked: Millis,
    /// The number of shards with a backup, while some have none.
    progress: Option<Progress>,
}

impl Coordinator<'_, '_> {
    fn back_up(&mut self, stops: &AtomicBool) -> Result<(), String> {
        let options = self.job.options;
        let mut last_warning = String::new();
        let mut last_contact = clock::monotonic();
        loop {
            // Poll once more after a stop, so that the last changes are stored too.
            let is_last = stops.load(Ordering::Acquire);
            self.collect()?;
            match self.poll() {
                Ok(is_complete) if is_complete && options.once.is_some() => return Ok(()),
                Ok(_) => {
                    last_contact = clock::monotonic();
                    last_warning.clear();
                }
                Err(reason) => {
                    check_timeout(options, last_contact, &reason)?;
                    if reason != last_warning {
                        warn(&reason);
                        last_warning = reason;
                    }
                }
            }
            if is_last {
                return options.once.map_or(Ok(()), |_| Err(run::STOPPED.to_owned()));
            }
            self.prune();
            self.repair_maps();
            thread::sleep(POLL_PERIOD);
        }
    }

    /// Reads and records the slot ownership, and ensures that every existing shard is being backed up. Returns whether
    /// the backups cover all slots.
    fn poll(&mut self) -> Result<bool, String> {
        let time = clock::unix();
        let now = clock::monotonic();
        let (primaries, rules) = self.watcher.poll()?;
        let chosen = assign(&primaries, &self.directories);
        self.directories.iter_mut().for_each(|directory| directory.is_present = false);
        let mut entries = Vec::new();
        for (primary, chosen) in primaries.into_iter().zip(chosen) {
            let at = chosen.unwrap_or(self.directories.len());
            if chosen.is_none() {
                let name = naming::new_shard();
                self.directories.push(ShardDirectory::new(name, String::new(), Slots::default()));
            }
            let directory = &mut self.directories[at];
            let history = primary.histories.first();
            // The primary has a different replication history, or the directory has none yet.
            let is_new = !primary.histories.contains(&directory.history) && history.is_some();
            if is_new
                || self.last_poll.is_none()
                || primary.slots.iter().any(|slot| !directory.slots.contains(slot))
            {
                directory.pending.push_back((directory.behind.take().unwrap_or(time), primary.end));
            }
            if let Some(history) = history {
                directory.history.clone_from(history);
            }
            (directory.slots, directory.open, directory.is_present) =
                (primary.slots, primary.open, true);
            entries.push((
                at,
                Members { servers: primary.servers, replid: directory.history.clone() },
            ));
        }
        let is_complete = self.record(time, rules)?;
        for (at, entry) in entries {
            self.update_worker(at, entry, now);
        }
        for worker in self
            .directories
            .iter()
            .filter(|directory| !directory.is_present)
            .filter_map(|directory| directory.worker.as_ref())
        {
            worker.stop_flag.store(true, Ordering::Release);
        }
        Ok(is_complete)
    }

    /// Records the slot ownership and the rules at `time` if they have changed. Returns whether no shard's backup is behind.
    fn record(&mut self, time: Millis, rules: RuleLists) -> Result<bool, String> {
        let status = self.job.status;
        let has_slots = |directory: &&ShardDirectory<'_>| {
            directory.is_present && !(directory.slots.is_empty() && directory.open.is_empty())
        };
        for directory in &mut self.directories {
            let progress = status.of(&directory.name);
            let has = |(time, end): &mut (Millis, Offset)| {
                !progress.name.is_empty() && progress.until >= *time && progress.reach >= *end
            };
            while directory.pending.pop_front_if(has).is_some() {}
        }
        let line = |directory: &ShardDirectory<'_>| {
            let slots = directory.slots.clone();
            let open = directory.open.clone();
            let behind = directory.pending.front().map(|(time, _)| *time);
            ShardSlots { directory: directory.name.clone(), slots, open, behind }
        };
        let lines: Vec<ShardSlots> = self.directories.iter().filter(has_slots).map(line).collect();
        status.count(&lines.iter().map(|line| line.directory.as_str()).collect::<Vec<_>>());
        let is_complete = lines.iter().all(|line| line.behind.is_none());
        let stored =
            lines.iter().filter(|line| !status.of(&line.directory).name.is_empty()).count();
        if stored < lines.len() {
            let counter = || Progress::counter("Storing shards", lines.len());
            self.progress.get_or_insert_with(counter).show_count(stored);
        } else {
            self.progress = None;
        }
        if self.maps.last().is_none_or(|last| last.lines != lines || last.rules != rules) {
            // Existing backups were stored before this process started.
            let since = self.last_poll.unwrap_or(Millis(time.0.saturating_sub(1)));
            let map = Map { time, since, rules, lines };
            map.put(self.store)
                .map_err(|error| format!("cannot record the slot map: {}", base::reason(&error)))?;
            self.maps.push(map);
        }
        self.last_poll = Some(time);
        Ok(is_complete)
    }

    /// Passes the members of a shard, as of the poll that started at `now`, to its thread. Starts the thread if needed.
    fn update_worker(&mut self, at: usize, entry: Members, now: Millis) {
        let directory = &mut self.directories[at];
        if let Some(worker) = &directory.worker {
            return worker.shard.update(entry, now);
        }
        if directory.retry_at > now {
            return;
        }
        let shard = Arc::new(Shard::new(entry));
        let stop_flag = Arc::new(AtomicBool::new(false));
        let name = directory.name.clone();
        let store = self.store;
        let job = self.job;
        let source = Source::Shard(Arc::clone(&shard));
        let stops = Arc::clone(&stop_flag);
        let thread = require(spawn_scoped(self.scope, "shard", OnPanic::ExitThread, move || {
            run::back_up(&store.within(&name), &name, &source, job, &stops)
        }));
        directory.worker = Some(ShardWorker { shard, stop_flag, thread });
    }

    /// Joins the threads that have exited and handles their errors.
    fn collect(&mut self) -> Result<(), String> {
        for directory in &mut self.directories {
            let Some(worker) = directory.worker.take_if(|worker| worker.thread.is_finished())
            else {
                continue;
            };
            let ended = worker.thread.join();
            if worker.stop_flag.load(Ordering::Acquire) {
                continue;
            }
            let text = ended
                .map_or("a thread panicked".to_owned(), |ended| ended.err().unwrap_or_default());
            if self.job.options.once.is_some() {
                return Err(text);
            }
            warn(&format!("{}: {text}", directory.name));
            directory.retry_at = clock::monotonic() + RETRY;
        }
        Ok(())
    }

    /// Writes the slot maps that have been deleted again, because the shards cannot be restored without them.
    fn repair_maps(&mut self) {
        if clock::monotonic().since(self.last_checked) < integrity::period(self.store) {
            return;
        }
        if let Err(error) = maps::repair(self.store, &self.maps) {
            warn(&format!("Failed to check the slot maps, retrying: {error}"));
        }
        self.last_checked = clock::monotonic();
    }

    /// Removes data that no restorable time needs: old slot maps, and the directories of shards that no longer exist.
    fn prune(&mut self) {
        let now = clock::monotonic();
        if now.since(self.last_pruned) < PRUNE_PERIOD {
            return;
        }
        self.last_pruned = now;
        let since = Millis(clock::unix().0.saturating_sub(self.job.options.keep.0));
        let old = self.maps.len() - maps::needed(&self.maps, since).len();
        let store = self.store;
        let needed = self.maps.get(old..).unwrap_or_default();
        let failed = |error: io::Error| warn(&format!("Failed to remove old backups: {error}"));
        if store.remove(self.maps.iter().take(old).map(Map::object)).map_err(failed).is_err() {
            return;
        }
        self.directories.retain(|directory| {
            let is_needed = needed.iter().any(|map| map.line(&directory.name).is_some());
            is_needed
                || directory.is_present
                || directory.worker.is_some()
                || store.clear(&directory.name).map_err(failed).is_err()
        });
        self.maps.drain(..old);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shard_is_assigned_by_replication_id_then_by_slots() {
        let slots = |range: std::ops::Range<u16>| range.collect::<Slots>();
        let directory = |history: &str, range| {
            ShardDirectory::new(String::new(), history.to_owned(), slots(range))
        };
        let primary = |histories: &[&str], range| Primary {
            slots: slots(range),
            histories: histories.iter().map(|&name| name.to_owned()).collect(),
            ..Primary::default()
        };
        let directories = [directory("x", 0..10), directory("y", 10..20), directory("z", 20..30)];
        for (primaries, expected) in [
            // One primary was promoted and gained slots, one lost its replication history, and one is new.
            (
                vec![
                    primary(&["v", "y"], 0..8),
                    primary(&["w", "0"], 20..30),
                    primary(&["u"], 0..0),
                ],
                vec![Some(1), Some(2), None],
            ),
            // A former replica of x that has been reset, and an unreachable primary.
            (
                vec![primary(&["w", "x"], 0..0), primary(&["x", "0"], 0..10), primary(&[], 20..25)],
                vec![None, Some(0), Some(2)],
            ),
        ] {
            assert_eq!(assign(&primaries, &directories), expected);
        }
    }
}
