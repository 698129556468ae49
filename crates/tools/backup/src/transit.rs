//! Distinguishes keys in transit between two shards from keys that were deleted during a slot migration.
//!
//! Both are missing from the restored state of every shard, and both are in the state that their old shard had just before
//! ([`maps::plan`](crate::maps::plan)). The old shard's log has a DEL for either. The difference is in the log of the new shard: a
//! key in transit arrives there within [`MIGRATION_LAG_MAX`] after the restored time.
//!
//! If that log ends earlier, a key counts as deleted only if the log shows that it had already arrived. The other keys are
//! restored with a warning, because omitting them could lose a key that was never deleted.

use crate::maps::{MIGRATION_LAG_MAX, RestorePart};
use crate::rules::RuleLists;
use crate::scratch::Key;
use crate::search::{self, Entry};
use crate::selection::Selection;
use crate::store::Store;
use crate::time::{self, Moment};
use crate::{output, parallel};
use activeactive::patch::{self, Step};
use base::Millis;
use client::slots::Slots;
use keyspace::first_stage;
use std::collections::{BTreeMap, BTreeSet};
use std::io;

/// A key with its database.
type DbKey = (u32, Key);

/// What has happened to the keys that a shard had in migrating slots, shortly before the restored time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Transit {
    /// The time of the shard's earlier state.
    since: Millis,
    /// The slots for which `arriving` may be incomplete.
    uncertain: Slots,
    rules: RuleLists,
    /// The keys that reach a shard's backup just after the restored time.
    arriving: BTreeSet<DbKey>,
    /// The keys of uncertain slots that had reached the backup of their new shard by the restored time.
    arrived: BTreeSet<DbKey>,
}

/// The writes to the migrating slots of one shard, around the restored time.
#[derive(Debug, Default)]
struct Arrivals {
    directory: String,
    slots: Slots,
    rules: RuleLists,
    /// Whether the log has every key that was in transit to this shard at the restored time.
    is_complete: bool,
    /// The keys that were written up to the restored time, with the time of the last write.
    before: BTreeMap<DbKey, Millis>,
    /// The keys that were imported after the restored time.
    after: BTreeSet<DbKey>,
}

impl Transit {
    /// Combines the `arrivals` of all shards for `part`, whose state is that of `since`.
    fn new(part: &RestorePart, since: Millis, arrivals: &[Arrivals]) -> Transit {
        let mut transit = Transit { since, rules: part.rules.clone(), ..Transit::default() };
        let others = || arrivals.iter().filter(|shard| shard.directory != part.directory);
        let receivers = |slot: u16| others().filter(move |shard| shard.slots.contains(slot));
        for slot in part.slots.iter() {
            if receivers(slot).next().is_none() || receivers(slot).any(|shard| !shard.is_complete) {
                transit.uncertain.insert(slot);
            }
        }
        // The shard's own arrivals count too, because a slot may move back at once.
        let arriving = arrivals.iter().flat_map(|shard| &shard.after);
        transit.arriving = arriving
            .filter(|(_, key)| part.rules.slot_among(&part.slots, key).is_some())
            .cloned()
            .collect();
        for (name, time) in others().flat_map(|shard| &shard.before) {
            let Some(slot) = part.rules.slot_among(&transit.uncertain, &name.1) else { continue };
            // With two receivers, the key may be in transit from one to the other.
            if *time > since && receivers(slot).count() == 1 {
                transit.arrived.insert(name.clone());
            }
        }
        transit
    }

    /// Returns whether `key` was deleted, provided that no shard has it at the restored time.
    pub(crate) fn is_deleted(&self, db: u32, key: &[u8]) -> bool {
        let name = (db, key.to_vec());
        let is_certain = self.rules.slot_among(&self.uncertain, key).is_none();
        !self.arriving.contains(&name) && (is_certain || self.arrived.contains(&name))
    }

    /// Warns if some of the `count` keys that were restored from the earlier state may have been deleted.
    pub(crate) fn warn_if_uncertain(&self, count: usize) {
        if count > 0 && !self.uncertain.is_empty() {
            output::warn(&format!(
                "Restored {count} keys of the migrating slots {} as of {}, because the backups do not show whether they \
                 were moved or deleted afterward. For an exact state, select a time with --to that all backups exceed by 2 s",
                self.uncertain,
                time::millis(self.since)
            ));
        }
    }
}

impl Arrivals {
    /// Reads the log of the shard in `store`, from `since` until [`MIGRATION_LAG_MAX`] after `until`. `state` is the state to
    /// which the shard is restored.
    fn read(
        &mut self,
        store: &Store,
        state: &Selection,
        since: Millis,
        until: Millis,
    ) -> io::Result<()> {
        let end = until + MIGRATION_LAG_MAX;
        let backup = &state.backup;
        let has_gap = backup.gaps.iter().any(|gap| gap.since < end && gap.until > until);
        self.is_complete = state.shortfall.is_none() && backup.end.time >= end && !has_gap;
        let first_stage = first_stage(search::snapshot_fields(&state.store)?.has_cluster_databases);
        // Redis and Valkey import slots with any command, but so does a client create a deleted key again.
        let mut created = BTreeSet::new();
        let mut written = BTreeSet::new();
        let mut imports_with_any_command = false;
        search::scan(store, backup, end, |entry: Entry<'_>| {
            let [command, key, ..] = entry.arguments() else { return Ok(()) };
            let is = |name: &str| command.eq_ignore_ascii_case(name.as_bytes());
            imports_with_any_command |= is("CLUSTER") && key.eq_ignore_ascii_case(b"SYNCSLOTS");
            let key = match entry.arguments() {
                [_, _, key, patch] if is("REGION") && sets_value(patch) => key,
                _ if is("REGION") => return Ok(()),
                _ => key,
            };
            if entry.time <= since || self.rules.slot_among(&self.slots, key).is_none() {
                return Ok(());
            }
            let db = u32::try_from(entry.db).unwrap_or(u32::MAX);
            let staged_db = db.checked_sub(first_stage);
            let name = (staged_db.unwrap_or(db), key.clone());
            let is_first = written.insert(name.clone());
            if is("DEL") || is("UNLINK") {
                // A shard also deletes the keys that it has exported.
                return Ok(());
            }
            if entry.time <= state.time && entry.command.boundary < state.end {
                self.before.insert(name, entry.time);
            } else if is("RESTORE") || is("RESTORE-ASKING") || is_first && staged_db.is_some() {
                self.after.insert(name);
            } else if is_first {
                created.insert(name);
            }
            Ok(())
        })?;
        if imports_with_any_command {
            self.after.append(&mut created);
        }
        Ok(())
    }
}

/// Returns whether a patch of active-active replication can create its key. Others only delete or record writes.
fn sets_value(patch: &[u8]) -> bool {
    let mut has_value = false;
    let result = patch::read(patch, |step| {
        has_value |= matches!(step, Step::Set(_, Some(_)));
        Ok(())
    });
    // No key is omitted because of a patch that a later version has written.
    has_value || result.is_err()
}

/// Sets [`RestorePart::transit`] in the `sources` that are older than `until`, the restored time. The parts in `missing` have
/// no backup that old. With `may_wait`, it waits for a running backup to store the log after `until`.
pub(crate) fn resolve(
    store: &Store,
    sources: &mut [(Selection, RestorePart)],
    missing: &[RestorePart],
    until: Millis,
    may_wait: bool,
) -> Result<(), String> {
    let earlier = || sources.iter().filter(|(_, part)| part.until < until);
    // No slot is migrating.
    let Some(since) = earlier().map(|(state, _)| state.time).min() else { return Ok(()) };
    // All parts have the same rules.
    let rules = earlier().next().map(|(_, part)| part.rules.clone()).unwrap_or_default();
    let migrating: Slots = earlier().flat_map(|(_, part)| part.slots.iter()).collect();
    let stored = sources.iter().map(|(state, part)| (Some(state), part));
    let parts = stored.chain(missing.iter().map(|part| (None, part)));
    let mut shards = BTreeMap::<&str, (Option<&Selection>, Slots)>::new();
    for (state, part) in parts.filter(|(_, part)| part.until == until) {
        for slot in part.slots.iter().filter(|slot| migrating.contains(*slot)) {
            let shard = shards.entry(&part.directory).or_insert_with(|| (state, Slots::default()));
            shard.1.insert(slot);
        }
    }
    let shards: Vec<_> = shards.into_iter().collect();
    let arrivals = parallel::map(&shards, |(directory, (state, slots))| {
        let mut arrivals = Arrivals {
            directory: (*directory).to_owned(),
            slots: slots.clone(),
            rules: rules.clone(),
            ..Arrivals::default()
        };
        let Some(state) = state else { return Ok(arrivals) };
        let shard = store.within(directory);
        let mut state = (*state).clone();
        if may_wait {
            let later = Selection::at_or_wait(&shard, Moment::exactly(until + MIGRATION_LAG_MAX));
            // Damage after the restored time does not prevent the restore.
            let later = later.ok().flatten().map(|later| later.backup);
            if let Some(later) = later.filter(|later| later.name == state.backup.name) {
                state.backup = later;
            }
        }
        arrivals.read(&shard, &state, since, until).map_err(|error| error.to_string())?;
        Ok::<_, String>(arrivals)
    })?;
    for (state, part) in sources.iter_mut().filter(|(_, part)| part.until < until) {
        part.transit = Some(Transit::new(part, state.time, &arrivals));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::archive::SNAPSHOT;
    use crate::fixtures::Fixture;
    use crate::segment::{Segment, SegmentWriter};
    use crate::store::memory::Memory;
    use base::Offset;

    const EARLIER: Millis = Millis(8_000);
    const UNTIL: Millis = Millis(10_000);

    /// Stores a backup of `directory` with the commands of `log` at their times, and returns its part for `until`.
    fn shard(
        store: &Store,
        directory: &str,
        log: &[(u64, &str)],
        until: Millis,
    ) -> (Selection, RestorePart) {
        let shard = store.within(directory);
        let fixture = Fixture::new(&shard, 1_000, 0);
        fixture.store.put(SNAPSHOT, b"REDIS0010").unwrap();
        let mut offset = Offset(0);
        for (time, line) in log {
            let bytes = resp::command(&line.split(' ').collect::<Vec<_>>());
            let segment =
                Segment::new(offset, Offset(offset.0 + bytes.len() as u64), Millis(*time));
            let mut writer = SegmentWriter::new(Vec::new(), offset).unwrap();
            writer.chunk(segment.time, &bytes).unwrap();
            fixture.store.put(&segment.to_string(), &writer.finish().unwrap()).unwrap();
            offset = segment.to;
        }
        let state = Selection::at(&shard, Moment::exactly(until)).unwrap().unwrap();
        let part = RestorePart {
            directory: directory.to_owned(),
            until,
            slots: [keyspace::Slot::of(b"k").0].into_iter().collect(),
            rules: RuleLists::default(),
            only_absent: true,
            transit: None,
        };
        (state, part)
    }

    #[test]
    fn only_a_patch_with_an_element_creates_a_key() {
        let name = activeactive::Tag::String.name();
        for (step, is_created) in [
            (Step::Set(&name, Some(b"v")), true),
            (Step::Set(&name, None), false),
            (Step::SetRecord(&name, Some(b"r")), false),
        ] {
            let mut patch = Vec::new();
            Step::Delete.put(&mut patch);
            step.put(&mut patch);
            assert_eq!(sets_value(&patch), is_created, "{step:?}");
        }
        assert!(sets_value(&[u8::MAX]));
    }

    #[test]
    fn only_a_key_that_may_be_in_transit_is_taken_from_its_old_shard() {
        let end = (12_000, "SET other v");
        for (target_log, is_deleted) in [
            (&[end][..], true),
            (&[(10_500, "RESTORE-ASKING k 0 v"), end], false),
            (&[(9_000, "RESTORE-ASKING k 0 v"), (9_500, "DEL k"), end], true),
            // A client creates the key again.
            (&[(10_500, "SET k v"), end], true),
            // Atomic migrations, to Redoubt and to Valkey.
            (&[(10_400, "SELECT 1"), (10_500, "SET k v"), end], false),
            (&[(9_000, "SELECT 1"), (9_500, "DEL k"), (10_500, "SET k v"), end], true),
            (&[(10_500, "SET k v"), (10_600, "CLUSTER SYNCSLOTS FINISH"), end], false),
            // The log ends too early.
            (&[(11_999, "SET other v")], false),
            (&[(9_000, "RESTORE-ASKING k 0 v"), (9_500, "DEL k")], true),
            (&[(2_000, "SET k v"), (3_000, "DEL k")], false),
        ] {
            let (_, store) = Memory::store();
            let mut sources = [
                shard(&store, "shard-b", target_log, UNTIL),
                shard(&store, "shard-a", &[(9_000, "DEL k")], EARLIER),
            ];
            resolve(&store, &mut sources, &[], UNTIL, false).unwrap();
            let transit = sources[1].1.transit.as_ref().unwrap();
            assert_eq!(transit.is_deleted(0, b"k"), is_deleted, "{target_log:?}");
        }
    }
}
