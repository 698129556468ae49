//! Restores into running servers, from a group's backup, from the shards of a cluster's backup, or from RDB files.
//!
//! Memory and disk hold one source at a time.

use crate::maps::{self, Map, RestorePart};
use crate::scratch::ScratchServer;
use crate::search::{self, Pattern};
use crate::selection::Selection;
use crate::servers::{DryRun, Servers};
use crate::store::Store;
use crate::time::{self, Moment};
use crate::{output, parallel, transit};
use base::Millis;
use client::Progress;
use std::collections::BTreeMap;
use std::env;
use std::ffi::OsString;

/// A command that a client has sent to all shards reaches them within this time.
const BROADCAST_MAX: Millis = Millis(60_000);
/// The error for undoing a flush that deleted nothing, such as the second of two.
const NOTHING_TO_UNDO: &str = "there were no keys before that command, so --flush would only empty the servers; find an \
    earlier one with `redoubt backup log --grep ^flush`, and add its time as --to";

/// The requested state of a restore.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Goal {
    /// The latest state if absent.
    pub(crate) time: Option<Moment>,
    /// Stop before the last command that matches, up to `time`.
    pub(crate) before: Option<Pattern>,
}

/// Data to restore.
pub(crate) enum Source {
    /// A backup, with the slots to take from it if it is a shard's.
    Backup(Box<Selection>, Option<RestorePart>),
    /// An RDB file, by its path or URL.
    File(OsString),
}

impl Source {
    fn load(&self) -> Result<(ScratchServer, Option<&RestorePart>), String> {
        Ok(match self {
            Source::Backup(selection, part) => {
                (ScratchServer::restore(selection, &env::temp_dir())?, part.as_ref())
            }
            Source::File(address) => (ScratchServer::import(address, &env::temp_dir())?, None),
        })
    }
}

fn unreachable(moment: Moment, reason: &str) -> String {
    format!(
        "cannot restore the state of {}: {reason}; see `redoubt backup list`",
        time::millis(moment.last)
    )
}

/// Prints the option with which `--before` selects the match at `time` regardless of later commands.
fn print_restore_point(time: Millis) {
    output::print(&format!("To select this state again later, add --to {}\n", time::millis(time)));
}

/// Selects the state of a group, or of one shard, that `goal` describes.
pub(crate) fn select(store: &Store, goal: &Goal) -> Result<Selection, String> {
    if let Some(pattern) = &goal.before {
        let found = search::last(store, pattern, goal.time)?.ok_or_else(|| pattern.not_found())?;
        output::print(&format!("Selected the state just before {}\n", found.line));
        print_restore_point(found.selection.time);
        return Ok(found.selection);
    }
    let Some(moment) = goal.time else {
        return Selection::unambiguous(store)?.ok_or_else(|| "the store has no backup".to_owned());
    };
    let selection = Selection::at_or_wait(store, moment)?;
    let selection = selection.ok_or_else(|| unreachable(moment, "there is no backup that old"))?;
    selection.shortfall.as_ref().map_or(Ok(()), |reason| Err(unreachable(moment, reason)))?;
    Ok(selection)
}

/// Selects what to take from each shard of a cluster for the state that `goal` describes.
pub(crate) fn select_shards(
    store: &Store,
    maps: &[Map],
    goal: &Goal,
) -> Result<Vec<Source>, String> {
    let (moment, fixed) = cluster_moment(store, maps, goal)?;
    let parts = maps::plan(maps, moment.last)
        .ok_or_else(|| unreachable(moment, "there is no backup that old"))?;
    let selections = parallel::map(&parts, |part| {
        let shard = store.within(&part.directory);
        match fixed.get(&part.directory).filter(|_| part.until == moment.last) {
            Some(selection) => Ok(Some(selection.clone())),
            None if part.only_absent || goal.time.is_none() || goal.before.is_some() => {
                Selection::at(&shard, Moment::exactly(part.until))
            }
            None => Selection::at_or_wait(&shard, moment),
        }
    })?;
    let mut sources = Vec::new();
    let mut missing = Vec::new();
    for (part, selection) in parts.into_iter().zip(selections) {
        let is_required = !part.only_absent && goal.time.is_some() && goal.before.is_none();
        match selection {
            Some(Selection { shortfall: Some(reason), .. }) if is_required => {
                return Err(unreachable(moment, &format!("for {}, {reason}", part.directory)));
            }
            Some(selection) => sources.push((selection, part)),
            None => missing.push(part),
        }
    }
    // A shard that has just received its first slots may have no backup yet; then their previous owner has the keys.
    let is_covered = |slot: u16| sources.iter().any(|(_, part)| part.slots.contains(slot));
    let is_required = |part: &RestorePart| !part.only_absent && !part.slots.iter().all(is_covered);
    if let Some(part) = missing.iter().find(|part| is_required(part)) {
        return Err(unreachable(moment, &format!("{} has no backup that old", part.directory)));
    }
    transit::resolve(store, &mut sources, &missing, moment.last, *goal != Goal::default())?;
    Ok(sources
        .into_iter()
        .map(|(selection, part)| Source::Backup(Box::new(selection), Some(part)))
        .collect())
}

/// The time to restore a cluster to, and the shards whose state at that time is already determined.
fn cluster_moment(
    store: &Store,
    maps: &[Map],
    goal: &Goal,
) -> Result<(Moment, BTreeMap<String, Selection>), String> {
    let mut fixed = BTreeMap::new();
    if let Some(pattern) = &goal.before {
        let shards = maps::shards(maps);
        let progress = Progress::counter("Searching shards", shards.len());
        let found = parallel::map(&shards, |shard| {
            progress.count(search::last(&store.within(shard), pattern, goal.time))
        })?;
        drop(progress);
        let found = shards.into_iter().zip(found);
        let mut matches: Vec<_> =
            found.filter_map(|(shard, found)| Some((shard, found?))).collect();
        let last = matches
            .iter()
            .map(|(_, found)| found.selection.time)
            .max()
            .ok_or_else(|| pattern.not_found())?;
        matches.retain(|(_, found)| last.since(found.selection.time) <= BROADCAST_MAX);
        let first = matches.iter().map(|(_, found)| found.selection.time).min().unwrap_or(last);
        for (shard, found) in matches.into_iter().filter(|(_, found)| found.selection.time == first)
        {
            output::print(&format!("Selected the state just before {}\n", found.line));
            fixed.insert(shard, found.selection);
        }
        print_restore_point(last);
        return Ok((Moment::exactly(first), fixed));
    }
    if let Some(moment) = goal.time {
        return Ok((moment, fixed));
    }
    let shards: Vec<&str> = maps.last().into_iter().flat_map(Map::directories).collect();
    let latest = parallel::map(&shards, |shard| Selection::unambiguous(&store.within(shard)))?;
    for (shard, selection) in shards.into_iter().zip(latest) {
        fixed.extend(selection.map(|selection| (shard.to_owned(), selection)));
    }
    let times =
        fixed.values().map(|selection| selection.time).chain(maps.last().map(|map| map.time));
    Ok((Moment::exactly(times.max().unwrap_or_default()), fixed))
}

/// Fails if the latest state is what an interrupted restore with `--flush` has left.
fn refuse_unfinished_restore(sources: &[Source]) -> Result<(), String> {
    let starts = parallel::map(sources, |source| match source {
        Source::Backup(selection, _) => search::unfinished_restore(selection),
        Source::File(_) => Ok(None),
    })?;
    starts.into_iter().flatten().min().map_or(Ok(()), |start| {
        Err(format!(
            "the latest state is incomplete: a restore with --flush started at {}, and the log does not have its end. \
             Select a state with --before or --to; the state before that restore is --to {}",
            time::millis(start),
            time::millis(Millis(start.0.saturating_sub(1)))
        ))
    })
}

/// Writes `sources` into `servers`, and returns the message for the user. With `flush`, the servers are emptied first, but
/// only after every source has been loaded and the servers have accepted a sample of it.
pub(crate) fn restore(
    sources: &[Source],
    goal: &Goal,
    mut servers: Servers,
    flush: bool,
) -> Result<String, String> {
    let unchanged = |error| format!("{error}\nNothing has been deleted.");
    let mut has_keys = false;
    if flush {
        if *goal == Goal::default() {
            refuse_unfinished_restore(sources).map_err(unchanged)?;
        }
        let progress = Progress::counter("Checking shards", sources.len());
        for (index, source) in sources.iter().enumerate().skip(1) {
            progress.show_count(index);
            let (mut scratch, part) = source.load().map_err(unchanged)?;
            has_keys |= scratch.has_keys()?;
            servers.probe(&mut scratch, part).map_err(unchanged)?;
        }
    }
    let evicted = servers.evicted_keys()?;
    let mut count = 0;
    let progress = Progress::counter("Restoring shards", sources.len());
    for (index, source) in sources.iter().enumerate() {
        progress.show_count(index);
        let (mut scratch, part) = source.load()?;
        if flush && index == 0 {
            if goal.before.as_ref().is_some_and(Pattern::is_flush)
                && !has_keys
                && !scratch.has_keys()?
            {
                return Err(unchanged(NOTHING_TO_UNDO.to_owned()));
            }
            servers.probe(&mut scratch, part).map_err(unchanged)?;
            servers.flush(&mut scratch)?;
        }
        if let Some(part) = part.filter(|_| index == 0) {
            servers.adopt_rules(&part.rules.current());
        }
        let written = servers.fill(&mut scratch, part)?;
        if let Some(transit) = part.and_then(|part| part.transit.as_ref()) {
            transit.warn_if_uncertain(written);
        }
        count += written;
        if index + 1 == sources.len() {
            servers.finish(scratch);
        }
    }
    let names = servers.names();
    let evicted = servers.evicted_keys()?.saturating_sub(evicted);
    if evicted > 0 {
        return Err(format!(
            "{names} evicted {evicted} keys during the restore; raise maxmemory and restore again"
        ));
    }
    servers.filter.check_matches()?;
    Ok(format!("{names}: restored {count} keys, {}\n", origin(sources)))
}

/// Prints the changes that [`restore`] would make, and returns their summary. It fails where `restore` would, except for
/// the errors that only a write reveals.
pub(crate) fn dry_run(
    sources: &[Source],
    goal: &Goal,
    mut servers: Servers,
    flush: bool,
) -> Result<String, String> {
    if flush && *goal == Goal::default() {
        refuse_unfinished_restore(sources)?;
    }
    let mut changes = DryRun::new(flush);
    let mut has_keys = false;
    for (index, source) in sources.iter().enumerate() {
        let (mut scratch, part) = source.load()?;
        has_keys |= scratch.has_keys()?;
        if flush && index == 0 {
            servers.protect_indexes(&mut scratch)?;
        }
        changes.add(&mut servers, &mut scratch, part)?;
    }
    if flush && !has_keys && goal.before.as_ref().is_some_and(Pattern::is_flush) {
        return Err(NOTHING_TO_UNDO.to_owned());
    }
    servers.filter.check_matches()?;
    let summary = changes.finish(&mut servers)?;
    Ok(format!("{}: {summary}, {}\n", servers.names(), origin(sources)))
}

/// Describes where the data of `sources` comes from.
fn origin(sources: &[Source]) -> String {
    let times = sources.iter().filter_map(|source| match source {
        Source::Backup(selection, _) => Some(selection.time),
        Source::File(_) => None,
    });
    match times.max().map(time::seconds) {
        Some(time) => format!("as of {time}"),
        None => format!("from {} files", sources.len()),
    }
}
