//! Selects the backup, and the part of its log, that a restore replays.
//!
//! A restore never settles for an earlier state silently: a missing object is an error, and a time that the backups do not
//! cover is reported as a [`Selection::shortfall`].

use crate::archive::{self, Backup, Gap};
use crate::history_break;
use crate::naming;
use crate::store::Store;
use crate::time::{self, Moment};
use base::{Millis, Offset, clock};
use std::thread;
use std::time::Duration;

/// The number of backups that are considered. An older backup's log continues while the next snapshot is transferred.
const CANDIDATES: usize = 3;
/// How far `backup run` may lag behind the present while it is idle. A restore to a more recent time waits for it.
const LAG_MAX: Millis = Millis(15_000);
/// The interval between two checks during that wait.
const POLL_PERIOD: Duration = Duration::from_millis(500);

/// A state that can be restored.
#[derive(Clone)]
pub(crate) struct Selection {
    /// The directory of the backup.
    pub(crate) store: Store,
    pub(crate) backup: Backup,
    /// The log is replayed up to this offset, and up to the chunks of `time`.
    pub(crate) end: Offset,
    /// The time of the restored state.
    pub(crate) time: Millis,
    /// Why the state is older than the requested one, if it is.
    pub(crate) shortfall: Option<String>,
}

impl Selection {
    /// The latest state. Returns `None` if there is no backup.
    pub(crate) fn latest(store: &Store) -> Result<Option<Selection>, String> {
        let names = archive::names(store).map_err(|error| error.to_string())?;
        let backups =
            archive::newest(store, &names, CANDIDATES).map_err(|error| error.to_string())?;
        let reach = |backup: &Backup| backup.resumes_at.unwrap_or(backup.end.offset);
        let furthest = backups.into_iter().reduce(|best, next| {
            let is_ahead = best.shares_history_with(&next) && best.end.offset > reach(&next);
            if is_ahead { best } else { next }
        });
        furthest.map(|backup| Selection::end_of(store, backup)).transpose()
    }

    /// Like [`Selection::latest`], but fails after a [break](history_break), when the user may mean an earlier state.
    pub(crate) fn unambiguous(store: &Store) -> Result<Option<Selection>, String> {
        let latest = Selection::latest(store)?;
        latest.iter().try_for_each(|latest| history_break::refuse(store, &latest.backup))?;
        Ok(latest)
    }

    /// The state at the end of `backup`.
    pub(crate) fn end_of(store: &Store, backup: Backup) -> Result<Selection, String> {
        refuse_damage(store, &backup)?;
        let end = backup.end.offset;
        let time = backup.end.time;
        Ok(Selection::new(store, backup, end, time))
    }

    /// The state of `backup` at the offset `end`, which was reached at `time`.
    pub(crate) fn new(store: &Store, backup: Backup, end: Offset, time: Millis) -> Selection {
        Selection { store: store.within(&backup.name), backup, end, time, shortfall: None }
    }

    /// Like [`Selection::at`], but waits for a running backup to reach a `moment` of the last seconds.
    pub(crate) fn at_or_wait(store: &Store, moment: Moment) -> Result<Option<Selection>, String> {
        let deadline = clock::monotonic() + LAG_MAX;
        loop {
            let selection = Selection::at(store, moment)?;
            let now = clock::unix();
            let may_arrive = |selection: &Selection| {
                let end = selection.backup.end.time;
                selection.shortfall.is_some()
                    && end < moment.first
                    && moment.first <= now
                    && now.since(end) < LAG_MAX
            };
            if !selection.as_ref().is_some_and(may_arrive) || clock::monotonic() > deadline {
                return Ok(selection);
            }
            thread::sleep(POLL_PERIOD);
        }
    }

    /// The state at `moment`, or the closest earlier one. Returns `None` if all backups are newer.
    pub(crate) fn at(store: &Store, moment: Moment) -> Result<Option<Selection>, String> {
        let load = || {
            let names = archive::names(store)?;
            let (before, after) = names
                .split_at(names.partition_point(|name| naming::time_of(name) <= Some(moment.last)));
            let mut backups = archive::newest(store, before, CANDIDATES)?;
            let next =
                after.iter().find_map(|name| Backup::load(store, name).transpose()).transpose()?;
            backups.extend(next);
            std::io::Result::Ok(backups)
        };
        let mut backups = load().map_err(|error| error.to_string())?;
        join(&mut backups);
        let next = backups.pop_if(|backup| backup.snapshot.position.time > moment.last);
        // Where two backups overlap, the older log has the exact times.
        let exact = backups.iter().position(|backup| covers(backup, moment));
        let Some(backup) = exact.map(|index| backups.swap_remove(index)).or_else(|| backups.pop())
        else {
            return Ok(None);
        };
        let gap = backup.gaps.iter().find(|gap| contains(gap, moment)).copied();
        let (time, resumes) = match gap {
            Some(gap) => (gap.since, Some(gap.until)),
            None => {
                (moment.last.min(backup.end.time), next.map(|next| next.snapshot.position.time))
            }
        };
        if exact.is_none() && gap.is_none() {
            refuse_damage(store, &backup)?;
        }
        let shortfall = exact.is_none().then(|| match resumes.map(time::millis) {
            Some(resumes) => {
                format!("the backups have a gap from {} to {resumes}", time::millis(time))
            }
            None => format!("the backups end at {}", time::millis(time)),
        });
        // The first segment that ends after the time still holds chunks before it.
        let last = backup.segments.iter().find(|segment| segment.time > time);
        let end = last.map_or(backup.end.offset, |segment| segment.to);
        Ok(Some(Selection { shortfall, ..Selection::new(store, backup, end, time) }))
    }
}

fn refuse_damage(store: &Store, backup: &Backup) -> Result<(), String> {
    backup.damage().map_or(Ok(()), |damage| {
        let name = store.path(&backup.name);
        let remedy = if backup.has_snapshot {
            format!("`restore --to {}` restores the state before it", time::millis(backup.end.time))
        } else {
            "select another one from `redoubt backup list` with `restore --to`".to_owned()
        };
        Err(format!("the backup {name} has a {damage}; {remedy}"))
    })
}

/// Extends each backup to the start of the next one, if its log reaches that snapshot.
pub(crate) fn join(backups: &mut [Backup]) {
    for index in 1..backups.len() {
        if let Ok([previous, next]) = backups.get_disjoint_mut([index - 1, index]) {
            let start = next.snapshot.position;
            if previous.shares_history_with(next) && previous.end.offset >= start.offset {
                previous.end.time = previous.end.time.max(start.time);
            }
        }
    }
}

fn contains(gap: &Gap, moment: Moment) -> bool {
    gap.since < moment.first && moment.last < gap.until
}

fn covers(backup: &Backup, moment: Moment) -> bool {
    backup.has_snapshot
        && moment.first <= backup.end.time
        && !backup.gaps.iter().any(|gap| contains(gap, moment))
}

/// The intervals between the first and the last restorable time that no backup covers. `backups` must have been [`join`]ed.
pub(crate) fn gaps(backups: &[Backup]) -> Vec<Gap> {
    let mut covered = Vec::new();
    for backup in backups {
        let mut start = backup.snapshot.position.time;
        for gap in backup.gaps.iter().filter(|gap| gap.since < backup.end.time) {
            covered.push((start, gap.since));
            start = gap.until;
        }
        covered.push((start, backup.end.time.max(start)));
    }
    covered.sort_unstable();
    let mut gaps = Vec::new();
    let Some(&(first, mut reach)) = covered.first() else { return gaps };
    let is_first_alone = backups
        .first()
        .and_then(|backup| backup.gaps.first())
        .is_some_and(|gap| gap.since == first);
    for (start, end) in covered {
        // Exact times begin when the stream has caught up after the first snapshot; that is not an interruption.
        if start > reach && !(reach == first && is_first_alone) {
            gaps.push(Gap { since: reach, until: start });
        }
        reach = reach.max(end);
    }
    gaps
}

#[cfg(test)]
mod tests;
