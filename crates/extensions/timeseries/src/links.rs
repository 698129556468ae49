//! Access to series, and to the series that compaction rules link them to.
//!
//! A rule is valid while its destination names the rule's series as its source. Deleting either key leaves a stale
//! link in the other. Reads skip stale links, and writes remove them, so a replica does the same at the same point.

use crate::error::Error;
use crate::rule::{self, Rule};
use crate::sample::{DuplicatePolicy, Sample, Timestamp};
use crate::series::Series;
use engine::effects::Event;
use engine::keys::extension_value;
use engine::{Context, Keys};
use keyspace::{Entry, Keyspace};
use std::ops::RangeInclusive;
use values::{ExtensionRef, ExtensionValue};

/// A reference to a stored series that does not borrow the keyspace. An edit copies the series while one exists.
pub(crate) struct Shared(ExtensionRef);

impl std::ops::Deref for Shared {
    type Target = Series;

    fn deref(&self) -> &Series {
        self.0.get().expect("the type was checked when the reference was taken")
    }
}

impl Shared {
    pub(crate) fn of(entry: &Entry) -> Option<Shared> {
        series_of(entry).and(extension_value(entry)).cloned().map(Shared)
    }
}

pub(crate) fn series_of(entry: &Entry) -> Option<&Series> {
    extension_value(entry)?.get()
}

/// Returns the series at `key` for a read command, which counts a hit or miss.
pub(crate) fn read(keys: &mut Keys<'_>, key: &[u8]) -> Result<Shared, Error> {
    Shared::of(keys.find(key).ok_or(Error::NoKey)?).ok_or(Error::WrongType)
}

/// Returns the series at `key` for a write command.
pub(crate) fn existing<'k>(keys: &'k mut Keys<'_>, key: &[u8]) -> Result<&'k Series, Error> {
    series_of(keys.peek(key).ok_or(Error::NoKey)?).ok_or(Error::WrongType)
}

/// Edits anything but the labels of the series at `key`, if there is one.
pub(crate) fn edit<R>(
    keys: &mut Keys<'_>,
    key: &[u8],
    edit: impl FnOnce(&mut Series) -> R,
) -> Option<R> {
    keys.edit_extension_unobserved(key, edit)
}

/// Returns whether the command holds the lock of `key`.
pub(crate) fn is_locked(keys: &mut Keys<'_>, key: &[u8]) -> bool {
    keys.shard_at(Keyspace::shard_of(key)).is_some()
}

/// Returns whether `rule`, which belongs to the series at `key`, is valid.
pub(crate) fn is_valid(keys: &mut Keys<'_>, key: &[u8], rule: &Rule) -> bool {
    let is_destination =
        |series: &Series| series.source.as_deref() == Some(key) && *rule.destination != *key;
    existing(keys, &rule.destination).is_ok_and(is_destination)
}

/// Returns the valid rule that writes to `series`, which is stored at `key`.
pub(crate) fn incoming<'k>(
    keys: &'k mut Keys<'_>,
    key: &[u8],
    series: &Series,
) -> Option<&'k Rule> {
    existing(keys, series.source.as_deref()?).ok()?.rule_to(key)
}

/// Removes the stale links of the series at `key`.
pub(crate) fn prune(keys: &mut Keys<'_>, key: &[u8]) -> Result<(), Error> {
    let Some(series) = keys.peek(key).and_then(Shared::of) else { return Ok(()) };
    if !series.linked_keys().iter().all(|other| is_locked(keys, other)) {
        return Err(Error::LinkNotLocked);
    }
    let is_orphan = series.source.is_some() && incoming(keys, key, &series).is_none();
    let stale = series.rules.iter().filter(|rule| !is_valid(keys, key, rule));
    let stale: Vec<_> = stale.map(|rule| rule.destination.clone()).collect();
    drop(series);
    if is_orphan || !stale.is_empty() {
        edit(keys, key, |series| {
            series.source.take_if(|_| is_orphan);
            series.rules.retain(|rule| !stale.contains(&rule.destination));
        });
    }
    Ok(())
}

/// Stores `sample` in the series at `key`, and applies its rules.
pub(crate) fn store(cx: &mut Context<'_>, key: &[u8], sample: Sample) -> Result<(), Error> {
    prune(&mut cx.keys, key)?;
    let outcome = edit(&mut cx.keys, key, |series| {
        let is_latest = series.store(sample);
        let mut rules = std::mem::take(&mut series.rules);
        let results = rules.iter_mut().filter_map(|rule| {
            let result =
                if is_latest { rule.append(sample) } else { rule.update(series, sample.at) };
            result.map(|result| (rule.destination.clone(), result))
        });
        let results: Vec<_> = results.collect();
        series.rules = rules;
        (is_latest, results)
    });
    let (is_latest, results) = outcome.unwrap_or_default();
    for (destination, result) in results {
        edit(&mut cx.keys, &destination, |series| {
            if !is_latest {
                rule::overwrite(series, result);
            } else if let Ok(Some(result)) = series.admit(result, DuplicatePolicy::Last) {
                series.store(result);
            }
        });
        if is_latest {
            cx.effects.notify(cx.keys.db, &destination, Event::Extension(&"ts.add:dest"));
        } else {
            cx.effects.waited_for(cx.keys.db, &destination);
        }
    }
    Ok(())
}

/// Deletes `range` from the series at `key`, and applies its rules. Returns the number of deleted samples.
pub(crate) fn delete(
    keys: &mut Keys<'_>,
    key: &[u8],
    range: &RangeInclusive<Timestamp>,
) -> Result<usize, Error> {
    prune(keys, key)?;
    let outcome = edit(keys, key, |series| {
        (series.last_or_zero().at, series.samples.delete(range), series.rules.clone())
    });
    let (last, deleted, mut rules) = outcome.unwrap_or_default();
    if let Some(source) = keys.peek(key).and_then(Shared::of).filter(|_| !rules.is_empty()) {
        for rule in &mut rules {
            let destination = rule.destination.clone();
            edit(keys, &destination, |destination| rule.delete(&source, destination, range, last));
        }
        drop(source);
        edit(keys, key, |series| series.rules = rules);
    }
    Ok(deleted)
}

/// Makes `rule` write from the series at `source` to its destination.
pub(crate) fn link(keys: &mut Keys<'_>, source: &[u8], rule: Rule) {
    edit(keys, &rule.destination, |destination| destination.source = Some(source.into()));
    edit(keys, source, |series| {
        series.rules.reserve_exact(1);
        series.rules.push(rule);
    });
}
