//! Backups into servers that run: that of a group, or of a cluster one shard after the other. Memory and disk hold one
//! shard at a time.

use crate::archive::{Backup, Part};
use crate::maps::{self, Map, Take};
use crate::servers::Servers;
use crate::store::{Store, Within};
use crate::trial::Trial;
use crate::{NO_BACKUP, Scratch, restore, time};
use base::Millis;
use keyspace::first_stage;
use std::collections::BTreeMap;

/// One backup, and what of it is taken.
pub(crate) struct Source<'b> {
    shard: &'b str,
    backup: &'b Backup,
    parts: &'b [Part],
    /// Everything, of a group.
    take: Option<Take>,
}

/// What leads to `until`. `shards` are the backups of each; those of a group stand under no name.
///
/// # Errors
/// If something is lacking of that time.
pub(crate) fn sources<'b>(
    maps: &[Map],
    shards: &'b BTreeMap<&'b str, Vec<Backup>>,
    until: Millis,
) -> Result<Vec<Source<'b>>, String> {
    let source = |shard: &str, until, take| {
        let (shard, backups) = shards.get_key_value(shard)?;
        let (backup, parts) = restore::choose(backups, until)?;
        Some(Source { shard, backup, parts, take })
    };
    if maps.is_empty() {
        return Ok(vec![source("", until, None).ok_or(NO_BACKUP)?]);
    }
    // What has moved lately is looked for at both ends: lately before the end of all, if that is asked for.
    let ends = shards.values().flatten().map(Backup::end_time);
    let end = ends.chain(maps.last().map(|map| map.time)).max().unwrap_or_default();
    let takes = maps::plan(maps, until.min(end)).ok_or(NO_BACKUP)?;
    let wanted = takes.iter().filter(|take| !take.only_absent).cloned().collect::<Vec<_>>();
    let takes = takes.into_iter();
    let sources: Vec<Source<'b>> =
        takes.filter_map(|take| source(&take.folder.clone(), take.until, Some(take))).collect();
    for take in wanted {
        // A shard that has just got its first slots may have no backup yet; whoever had them has.
        let has = |slot: u16| {
            let found = sources.iter().filter_map(|source| source.take.as_ref());
            found.into_iter().any(|found| found.slots.contains(slot))
        };
        if !take.slots.iter().all(has) {
            return Err(format!("{NO_BACKUP} of {}", take.folder));
        }
    }
    Ok(sources)
}

/// Writes all of it into `servers`. If it `empties` them, that happens once the first is found good.
///
/// # Errors
/// One line about what is damaged, or who does not take what.
pub(crate) fn restore(
    store: &dyn Store,
    sources: &[Source<'_>],
    mut servers: Servers,
    mut empties: bool,
) -> Result<String, String> {
    let (mut count, mut end) = (0, Millis(0));
    for Source { shard, backup, parts, take } in sources {
        let within = Within::new(store, shard);
        let scratch = Scratch::new(&std::env::temp_dir())?;
        let restored = restore::restore(&within, backup, parts, &scratch.0);
        let fields = restored.map_err(|error| error.to_string())?;
        let mut trial = Trial::start(&scratch.0)?;
        // Nothing is removed before there is something to put in its place.
        if std::mem::take(&mut empties) {
            servers.empty()?;
        }
        count +=
            servers.fill(&mut trial, take.as_ref(), first_stage(fields.has_cluster_databases))?;
        end = end.max(parts.last().map_or(backup.snapshot.time, |part| part.time));
    }
    Ok(format!("{} took {count} keys, as they were at {}\n", servers.names(), time(end)))
}
