//! `redoubt backup run` of a cluster: each shard is followed as a group is, into a folder of its own.
//!
//! Shards have no names that last: slots and replicas move, replicas take over. A shard is its replication history. So the
//! one that a folder ends with goes on there, also after a restart; where it was lost, whoever has the folder's slots does.
//! Whenever a shard's slots change, that is noted ([`maps`]).

mod watcher;

use crate::archive;
use crate::maps::{self, Line, Map};
use crate::naming;
use crate::options::Run;
use crate::output::warn;
use crate::run::{self, Job};
use crate::source::{Members, Shard, Source};
use crate::store::Store;
use base::{Millis, Offset, clock};
use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, Scope, ScopedJoinHandle};
use std::time::Duration;
use watcher::Primary;
pub(crate) use watcher::Watcher;
use wireclient::slots::Slots;
use wireclient::{Way, info};

/// Between two looks at the cluster.
const LOOK: Duration = Duration::from_millis(400);
/// How long a shard is left alone whose folder could not be used.
const RETRY: Millis = Millis(10_000);
/// Between two looks for what is no longer needed.
const THIN_EVERY: Millis = Millis(60_000);

/// Whether `store` is for a whole cluster: it is already, or it is empty and the server belongs to one.
///
/// # Errors
/// One line about why nobody can say, once the patience for one backup is over.
pub(crate) fn is_wanted(
    store: &Store,
    way: &Way,
    options: &Run,
    stops: &AtomicBool,
) -> Result<bool, String> {
    let directories = store.list().map_err(|error| error.to_string())?.directories;
    if directories.iter().any(|name| name == maps::FOLDER) {
        return Ok(true);
    }
    if directories.iter().any(|name| naming::time_of(name).is_some()) {
        return Ok(false);
    }
    let (began, mut said) = (clock::monotonic(), String::new());
    while !stops.load(Ordering::Acquire) {
        let reason = match way.ask(&options.from, &["INFO", "cluster"]) {
            Ok(told) => {
                let text = told.as_text().unwrap_or_default();
                return Ok(info::field(&text, "cluster_enabled") == Some("1"));
            }
            // Whoever may do nothing but replicate follows one group.
            Err(reason) if reason.contains("NOPERM") => return Ok(false),
            Err(reason) => reason,
        };
        give_up(options, began, &reason)?;
        if reason != said {
            warn(&reason);
            said = reason;
        }
        run::wait(stops, Millis(1_000));
    }
    Ok(false)
}

/// Fails if there is to be one backup alone, and there was nobody to read from for as long as it may wait.
fn give_up(options: &Run, since: Millis, reason: &str) -> Result<(), String> {
    match options.once {
        Some(patience) if clock::monotonic().since(since) >= patience => {
            let seconds = patience.0 / 1000;
            Err(format!(
                "there is no new backup: no server could be read from for {seconds} s: {reason}"
            ))
        }
        _ => Ok(()),
    }
}

/// A shard's folder.
struct Folder<'scope> {
    name: String,
    /// What its newest backup's history is called.
    history: String,
    slots: Slots,
    open: Slots,
    /// When it was seen to have got slots, or to be there at all, and how far its history went then; as long as its backup
    /// does not have all of that.
    grown: VecDeque<(Millis, Offset)>,
    /// Since when whoever followed it before has lacked what had come with its slots.
    behind: Option<Millis>,
    /// Whether the shard is there.
    is_there: bool,
    follower: Option<Follower<'scope>>,
    /// It is left alone until then.
    rests_until: Millis,
}

/// The thread that follows a shard.
struct Follower<'scope> {
    shard: Arc<Shard>,
    ends: Arc<AtomicBool>,
    thread: ScopedJoinHandle<'scope, Result<(), String>>,
}

impl Folder<'_> {
    fn new(name: String, history: String, slots: Slots) -> Self {
        Folder {
            name,
            history,
            slots,
            open: Slots::default(),
            grown: VecDeque::new(),
            behind: None,
            is_there: false,
            follower: None,
            rests_until: Millis(0),
        }
    }
}

/// Which folder each of the primaries goes on in: that of its history, or else the one with most of its slots.
fn assign(primaries: &[Primary], folders: &[Folder<'_>]) -> Vec<Option<usize>> {
    let mut pairs = Vec::new();
    for (from, primary) in primaries.iter().enumerate() {
        for (to, folder) in folders.iter().enumerate() {
            let same = primary.histories.iter().position(|history| *history == folder.history);
            let common = folder.slots.iter().filter(|slot| primary.slots.contains(*slot)).count();
            if same.is_some() || common > 0 {
                pairs.push((same.map_or(0, |place| 2 - place), common, from, to));
            }
        }
    }
    pairs.sort_unstable_by(|one, other| other.cmp(one));
    let mut chosen = vec![None; primaries.len()];
    let mut taken = BTreeSet::new();
    for (_, _, from, to) in pairs {
        if let Some(place @ None) = chosen.get_mut(from)
            && taken.insert(to)
        {
            *place = Some(to);
        }
    }
    chosen
}

/// Follows all shards of a cluster until it is told to end.
///
/// # Errors
/// One line about why there is no backup, if there was to be one alone; or about what keeps it from beginning.
pub(crate) fn run(store: &Store, job: Job<'_>, stops: &AtomicBool) -> Result<(), String> {
    let unreadable = |error: io::Error| error.to_string();
    let maps = maps::read(store).map_err(unreadable)?;
    let names = store.list().map_err(unreadable)?.directories;
    let mut folders = Vec::new();
    for name in names.iter().filter(|name| naming::is_shard(name)) {
        let shard = store.within(name);
        let backups = archive::names(&shard).and_then(|names| archive::newest(&shard, &names, 1));
        let history = backups
            .map_err(unreadable)?
            .pop()
            .map(|last| last.end.replid.to_string())
            .unwrap_or_default();
        let line = maps.last().and_then(|map| map.line(name));
        let slots = line.map(|line| line.slots.clone()).unwrap_or_default();
        let behind = line.and_then(|line| line.behind);
        folders.push(Folder { behind, ..Folder::new(name.clone(), history, slots) });
    }
    job.told.count(&[]);
    let watcher = Watcher::new(job.way, job.options.from.clone());
    thread::scope(|scope| {
        let mut herd =
            Herd { scope, store, job, watcher, folders, maps, looked: None, thinned: Millis(0) };
        let result = herd.follow(stops);
        let followers: Vec<_> =
            herd.folders.into_iter().filter_map(|folder| folder.follower).collect();
        for follower in &followers {
            follower.ends.store(true, Ordering::Release);
        }
        let join = |follower: Follower<'_>| {
            follower.thread.join().unwrap_or_else(|_| Err("a thread panicked".to_owned()))
        };
        followers.into_iter().map(join).fold(result, Result::and)
    })
}

/// All shards, and who follows them.
struct Herd<'scope, 'env> {
    scope: &'scope Scope<'scope, 'env>,
    store: &'scope Store,
    job: Job<'scope>,
    watcher: Watcher<'scope>,
    folders: Vec<Folder<'scope>>,
    maps: Vec<Map>,
    /// The Unix time of the last look.
    looked: Option<Millis>,
    /// When what is no longer needed was removed.
    thinned: Millis,
}

impl Herd<'_, '_> {
    fn follow(&mut self, stops: &AtomicBool) -> Result<(), String> {
        let options = self.job.options;
        let (mut said, mut heard) = (String::new(), clock::monotonic());
        loop {
            // What has come until the end is kept, too.
            let is_last = stops.load(Ordering::Acquire);
            self.collect()?;
            match self.look() {
                Ok(is_whole) if is_whole && options.once.is_some() => return Ok(()),
                Ok(_) => {
                    heard = clock::monotonic();
                    said.clear();
                }
                Err(reason) => {
                    give_up(options, heard, &reason)?;
                    if reason != said {
                        warn(&reason);
                        said = reason;
                    }
                }
            }
            if is_last {
                return options.once.map_or(Ok(()), |_| Err(run::STOPPED.to_owned()));
            }
            self.thin();
            thread::sleep(LOOK);
        }
    }

    /// Sees whose slots are whose, notes it, and has everybody followed who is there. Gives whether every change of all
    /// slots is kept.
    fn look(&mut self) -> Result<bool, String> {
        let (time, now) = (clock::unix(), clock::monotonic());
        let primaries = self.watcher.look()?;
        let chosen = assign(&primaries, &self.folders);
        self.folders.iter_mut().for_each(|folder| folder.is_there = false);
        let mut places = Vec::new();
        for (primary, chosen) in primaries.into_iter().zip(chosen) {
            let at = chosen.unwrap_or(self.folders.len());
            if chosen.is_none() {
                let name = naming::new_shard();
                self.folders.push(Folder::new(name, String::new(), Slots::default()));
            }
            let folder = &mut self.folders[at];
            let history = primary.histories.first();
            // Of another history, or of none yet.
            let is_new = !primary.histories.contains(&folder.history) && history.is_some();
            if is_new
                || self.looked.is_none()
                || primary.slots.iter().any(|slot| !folder.slots.contains(slot))
            {
                folder.grown.push_back((folder.behind.take().unwrap_or(time), primary.end));
            }
            if let Some(history) = history {
                folder.history.clone_from(history);
            }
            (folder.slots, folder.open, folder.is_there) = (primary.slots, primary.open, true);
            places.push((at, Members { servers: primary.servers, replid: folder.history.clone() }));
        }
        let is_whole = self.note(time)?;
        for (at, place) in places {
            self.tend(at, place, now);
        }
        for follower in self
            .folders
            .iter()
            .filter(|folder| !folder.is_there)
            .filter_map(|folder| folder.follower.as_ref())
        {
            follower.ends.store(true, Ordering::Release);
        }
        Ok(is_whole)
    }

    /// Notes whose slots are whose at `time`, if that is new. Gives whether nobody is behind.
    fn note(&mut self, time: Millis) -> Result<bool, String> {
        let told = self.job.told;
        let has_slots = |folder: &&Folder<'_>| {
            folder.is_there && !(folder.slots.is_empty() && folder.open.is_empty())
        };
        for folder in &mut self.folders {
            let progress = told.of(&folder.name);
            let has = |(time, end): &mut (Millis, Offset)| {
                !progress.name.is_empty() && progress.until >= *time && progress.reach >= *end
            };
            while folder.grown.pop_front_if(has).is_some() {}
        }
        let line = |folder: &Folder<'_>| {
            let (slots, open) = (folder.slots.clone(), folder.open.clone());
            let behind = folder.grown.front().map(|(time, _)| *time);
            Line { folder: folder.name.clone(), slots, open, behind }
        };
        let lines: Vec<Line> = self.folders.iter().filter(has_slots).map(line).collect();
        told.count(&lines.iter().map(|line| line.folder.as_str()).collect::<Vec<_>>());
        let is_whole = lines.iter().all(|line| line.behind.is_none());
        if self.maps.last().is_none_or(|last| last.lines != lines) {
            // What is there was kept before this began.
            let since = self.looked.unwrap_or(Millis(time.0.saturating_sub(1)));
            let map = Map { time, since, lines };
            map.put(self.store).map_err(|error| {
                format!("cannot note whose slots are whose: {}", base::reason(&error))
            })?;
            self.maps.push(map);
        }
        self.looked = Some(time);
        Ok(is_whole)
    }

    /// Tells who follows a shard where that is, as somebody knows who began to look `now`.
    fn tend(&mut self, at: usize, place: Members, now: Millis) {
        let folder = &mut self.folders[at];
        if let Some(follower) = &folder.follower {
            return follower.shard.update(place, now);
        }
        if folder.rests_until > now {
            return;
        }
        let (shard, ends) = (Arc::new(Shard::new(place)), Arc::new(AtomicBool::new(false)));
        let (name, store, job) = (folder.name.clone(), self.store, self.job);
        let (source, stops) = (Source::Shard(Arc::clone(&shard)), Arc::clone(&ends));
        let thread = self
            .scope
            .spawn(move || run::follow(&store.within(&name), &name, &source, job, &stops));
        folder.follower = Some(Follower { shard, ends, thread });
    }

    /// Looks after threads that have ended.
    fn collect(&mut self) -> Result<(), String> {
        for folder in &mut self.folders {
            let Some(follower) = folder.follower.take_if(|follower| follower.thread.is_finished())
            else {
                continue;
            };
            let ended = follower.thread.join();
            if follower.ends.load(Ordering::Acquire) {
                continue;
            }
            let text = ended.map_or("a thread has panicked".to_owned(), |ended| {
                ended.err().unwrap_or_default()
            });
            if self.job.options.once.is_some() {
                return Err(text);
            }
            warn(&format!("{}: {text}", folder.name));
            folder.rests_until = clock::monotonic() + RETRY;
        }
        Ok(())
    }

    /// Removes what no moment needs that can be restored: old maps, and the folders of shards that have gone.
    fn thin(&mut self) {
        let now = clock::monotonic();
        if now.since(self.thinned) < THIN_EVERY {
            return;
        }
        self.thinned = now;
        let since = Millis(clock::unix().0.saturating_sub(self.job.options.keep.0));
        let old = self.maps.len() - maps::needed(&self.maps, since).len();
        let (store, needed) = (self.store, self.maps.get(old..).unwrap_or_default());
        let failed = |error: io::Error| warn(&format!("Failed to remove old backups: {error}"));
        if store.remove(self.maps.iter().take(old).map(Map::object)).map_err(failed).is_err() {
            return;
        }
        self.folders.retain(|folder| {
            let is_needed = needed.iter().any(|map| map.line(&folder.name).is_some());
            is_needed
                || folder.is_there
                || folder.follower.is_some()
                || store.clear(&folder.name).map_err(failed).is_err()
        });
        self.maps.drain(..old);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shard_goes_on_where_its_history_is_or_else_its_slots() {
        let slots = |range: std::ops::Range<u16>| range.collect::<Slots>();
        let folder =
            |history: &str, range| Folder::new(String::new(), history.to_owned(), slots(range));
        let primary = |histories: &[&str], range| Primary {
            slots: slots(range),
            histories: histories.iter().map(|&name| name.to_owned()).collect(),
            ..Primary::default()
        };
        let folders = [folder("x", 0..10), folder("y", 10..20), folder("z", 20..30)];
        for (primaries, expected) in [
            // One was promoted and has got slots, one has lost its history, and one is new.
            (
                vec![
                    primary(&["v", "y"], 0..8),
                    primary(&["w", "0"], 20..30),
                    primary(&["u"], 0..0),
                ],
                vec![Some(1), Some(2), None],
            ),
            // A former replica of x's, which has been reset, and one that does not answer.
            (
                vec![primary(&["w", "x"], 0..0), primary(&["x", "0"], 0..10), primary(&[], 20..25)],
                vec![None, Some(0), Some(2)],
            ),
        ] {
            assert_eq!(assign(&primaries, &folders), expected);
        }
    }
}
