//! Slot maps: the shards of a cluster and their slots over time. A restore uses them to find the backup that holds a
//! key.
//!
//! ```text
//! shard-0f3a5b7c9d1e/...                 the backups of one shard, with the layout of any other store
//! slots/20261224T020304.512Z             the shards from that time on, one line each
//!     time 1798077784512 1798077784095
//!     rules {rq}rq:
//!     shard-0f3a5b7c9d1e 0-5460 5462 [5463]
//!     shard-2b4d6f8091a2 behind-1798077784512 5461 5463-16383
//! ```
//!
//! The second time is that of the previous poll, which still saw the previous map. Slots in brackets are being imported
//! or migrated key by key. `behind-TIME` is the earliest poll at which the shard had gained slots whose keys are not
//! all in its backup yet. `rules` precedes the placement rules, if the cluster has any, and during a change also the previous
//! ones.
//!
//! A change is stored only after the slot ownership has been polled since the change arrived. The newest map therefore
//! reflects every migration that is in the logs.

use crate::integrity;
use crate::naming::{self, SHARD};
use crate::parallel;
use crate::rules::RuleLists;
use crate::store::Store;
use crate::transit::Transit;
use base::Millis;
use client::slots::Slots;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write as _};
use std::io;

/// The directory of the slot maps.
pub(crate) const DIRECTORY: &str = "slots";
/// The start of a line with placement rules.
const RULES: &str = "rules ";
/// The time within which a key that one shard migrates to another is reflected in the backups of both.
pub(crate) const MIGRATION_LAG_MAX: Millis = Millis(2_000);

/// The slots of one shard in a slot map.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ShardSlots {
    pub(crate) directory: String,
    pub(crate) slots: Slots,
    /// The slots that are being imported or migrated key by key.
    pub(crate) open: Slots,
    /// The shard's backup is still missing keys of the slots that it has gained since this time.
    pub(crate) behind: Option<Millis>,
}

/// The shards of a cluster from `time` on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Map {
    pub(crate) time: Millis,
    /// The last time at which the previous map was observed.
    pub(crate) since: Millis,
    pub(crate) rules: RuleLists,
    pub(crate) lines: Vec<ShardSlots>,
}

impl fmt::Display for ShardSlots {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.directory)?;
        if let Some(since) = self.behind {
            write!(out, " behind-{since}")?;
        }
        for (first, last) in self.slots.ranges() {
            if first == last { write!(out, " {first}")? } else { write!(out, " {first}-{last}")? }
        }
        self.open.iter().try_for_each(|slot| write!(out, " [{slot}]"))
    }
}

impl ShardSlots {
    fn parse(text: &str) -> Option<ShardSlots> {
        let mut tokens = text.split(' ');
        let directory = tokens.next().filter(|name| name.starts_with(SHARD))?.to_owned();
        let slots = Slots::default();
        let open = Slots::default();
        let mut line = ShardSlots { directory, slots, open, behind: None };
        for token in tokens {
            if let Some(since) = token.strip_prefix("behind-") {
                line.behind = Some(Millis(since.parse().ok()?));
            } else if let Some(slot) = token.strip_prefix('[') {
                line.open.insert(slot.strip_suffix(']')?.parse().ok()?);
            } else {
                let (first, last) = token.split_once('-').unwrap_or((token, token));
                let (first, last): (u16, u16) = (first.parse().ok()?, last.parse().ok()?);
                (first..=last).for_each(|slot| line.slots.insert(slot));
            }
        }
        Some(line)
    }
}

impl Map {
    /// Returns the name of the map's object.
    pub(crate) fn object(&self) -> String {
        format!("{DIRECTORY}/{}", naming::name(self.time))
    }

    /// Writes the map to `store`.
    pub(crate) fn put(&self, store: &Store) -> io::Result<()> {
        let mut text = format!("time {} {}\n", self.time.0, self.since.0);
        let rules = self.rules.0.iter().map(|rules| format!("{RULES}{rules}"));
        for line in rules.chain(self.lines.iter().map(ShardSlots::to_string)) {
            // Writing to a string cannot fail.
            let _ = writeln!(text, "{line}");
        }
        store.put(&self.object(), text.as_bytes())
    }

    fn parse(text: &str) -> Option<Map> {
        let mut lines = text.lines();
        let (time, since) = lines.next()?.strip_prefix("time ")?.split_once(' ')?;
        let time = Millis(time.parse().ok()?);
        let since = Millis(since.parse().ok()?);
        let mut map = Map { time, since, rules: RuleLists::default(), lines: Vec::new() };
        for line in lines {
            match line.strip_prefix(RULES) {
                Some(rules) => map.rules.0.push(rules.parse().ok()?),
                None => map.lines.push(ShardSlots::parse(line)?),
            }
        }
        Some(map)
    }

    /// Returns the directories of the map's shards.
    pub(crate) fn directories(&self) -> impl Iterator<Item = &str> {
        self.lines.iter().map(|line| line.directory.as_str())
    }

    pub(crate) fn line(&self, directory: &str) -> Option<&ShardSlots> {
        self.lines.iter().find(|line| line.directory == directory)
    }
}

/// Reads all slot maps, oldest first. Returns an empty list if `store` does not hold a cluster.
pub(crate) fn read(store: &Store) -> io::Result<Vec<Map>> {
    let store = store.within(DIRECTORY);
    let mut names = store.list()?.objects;
    names.retain(|name| naming::time_of(name).is_some());
    // Retention may remove an old map after the listing.
    Ok(parallel::map(&names, |name| store.parse(name, Map::parse))?.into_iter().flatten().collect())
}

/// Writes those of `maps` that are missing from `store`.
pub(crate) fn repair(store: &Store, maps: &[Map]) -> io::Result<()> {
    let stored = store.within(DIRECTORY).list()?.objects;
    for map in maps.iter().filter(|map| stored.binary_search(&naming::name(map.time)).is_err()) {
        map.put(store)?;
        integrity::report_repair(&store.path(&map.object()));
    }
    Ok(())
}

/// The directories of all shards in `maps`; for a group, only the store itself.
pub(crate) fn shards(maps: &[Map]) -> Vec<String> {
    let shards: BTreeSet<&str> = maps.iter().flat_map(Map::directories).collect();
    if shards.is_empty() {
        vec![String::new()]
    } else {
        shards.into_iter().map(str::to_owned).collect()
    }
}

/// The data to restore from one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RestorePart {
    pub(crate) directory: String,
    /// The time to which the shard is restored.
    pub(crate) until: Millis,
    /// The slots whose keys are restored.
    pub(crate) slots: Slots,
    /// The rules that give the keys their slots.
    pub(crate) rules: RuleLists,
    /// Whether to restore only keys that no earlier part has restored.
    pub(crate) only_absent: bool,
    /// For an earlier state of migrating slots: which of its keys have not been deleted since.
    pub(crate) transit: Option<Transit>,
}

/// Returns the parts to restore, in order, for the state of the cluster at `until`. Returns `None` if no map is that
/// old.
///
/// Each shard contributes its own slots. While a slot is migrating, its keys may be missing from the backups of both
/// the source and the target. So the plan also restores the keys that the new owner has, and then the remaining keys
/// that the old owner had just before. [`Transit`] excludes those of them that have been deleted.
pub(crate) fn plan(maps: &[Map], until: Millis) -> Option<Vec<RestorePart>> {
    let count = maps.partition_point(|map| map.time <= until);
    let current = maps.get(..count)?.last()?;
    let mut moves = Moves::default();
    let earlier = Millis(until.0.saturating_sub(MIGRATION_LAG_MAX.0));
    for (at, after) in maps.iter().enumerate() {
        let is_in_force = maps.get(at + 1).is_none_or(|next| next.time > earlier);
        if after.since > until {
            break;
        }
        for line in after.lines.iter().filter(|line| is_in_force && !line.open.is_empty()) {
            moves.record(&line.directory, &line.directory, earlier, &line.open);
        }
        let Some(before) = at.checked_sub(1).and_then(|before| maps.get(before)) else { continue };
        for to in &after.lines {
            // A shard whose slots are unchanged has gained none.
            if before.line(&to.directory).is_some_and(|line| line.slots == to.slots) {
                continue;
            }
            let behind = current.line(&to.directory).and_then(|line| line.behind);
            if after.time > until || behind.is_some_and(|since| since <= after.time) {
                for from in before.lines.iter().filter(|from| from.directory != to.directory) {
                    let slots = from.slots.iter().filter(|slot| to.slots.contains(*slot));
                    moves.record(&from.directory, &to.directory, after.since, &slots.collect());
                }
            }
        }
    }
    let next = maps.get(count).filter(|next| next.since <= until);
    let rules = current.rules.until(&next.unwrap_or(current).rules);
    let take = |directory: &str, until, slots: Slots, only_absent| {
        let directory = directory.to_owned();
        (!slots.is_empty()).then_some(RestorePart {
            directory,
            until,
            slots,
            rules: rules.clone(),
            only_absent,
            transit: None,
        })
    };
    let own =
        current.lines.iter().map(|line| take(&line.directory, until, line.slots.clone(), false));
    let gained = moves.to.iter().map(|(directory, slots)| {
        let has = |slot: u16| current.line(directory).is_some_and(|line| line.slots.contains(slot));
        take(directory, until, slots.iter().filter(|slot| !has(*slot)).collect(), true)
    });
    // Latest first, because a slot may have been migrated again immediately.
    let lost = moves.from.iter().rev();
    let lost = lost.map(|((time, directory), slots)| take(directory, *time, slots.clone(), true));
    Some(own.chain(gained).chain(lost).flatten().collect())
}

/// The slots that each shard has gained, and the slots that each shard owned before, with the time.
#[derive(Default)]
struct Moves<'m> {
    to: BTreeMap<&'m str, Slots>,
    from: BTreeMap<(Millis, &'m str), Slots>,
}

impl<'m> Moves<'m> {
    fn record(&mut self, from: &'m str, to: &'m str, at: Millis, slots: &Slots) {
        if slots.is_empty() {
            return;
        }
        let had = self.from.entry((at, from)).or_default();
        let has = self.to.entry(to).or_default();
        for slot in slots.iter() {
            had.insert(slot);
            has.insert(slot);
        }
    }
}

/// Returns the maps that are needed to restore any time from `since` on, which include the map before the one in effect
/// then.
pub(crate) fn needed(maps: &[Map], since: Millis) -> &[Map] {
    let count = maps.partition_point(|map| map.time + MIGRATION_LAG_MAX <= since);
    maps.get(count.saturating_sub(2)..).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::memory::Memory;

    fn map(time: u64, lines: &[&str]) -> Map {
        let lines = lines.iter().map(|line| ShardSlots::parse(line).unwrap()).collect();
        Map { time: Millis(time), since: Millis(time - 500), rules: RuleLists::default(), lines }
    }

    #[test]
    fn map_round_trips_through_the_store() {
        let (_, store) = Memory::store();
        let mut stored =
            map(5_000, &["shard-a 0-5 7 [8] [9]", "shard-b behind-4000 8-16383", "shard-c"]);
        stored.rules.0 = ["rq {a}b", ""].map(|text| text.parse().unwrap()).into();
        stored.put(&store).unwrap();
        store.put("slots/other", b"x").unwrap();
        assert_eq!(read(&store).unwrap(), [stored]);
    }

    #[test]
    fn migrating_slots_are_restored_from_source_and_target() {
        let maps = [
            map(10_000, &["shard-a behind-10000 0-9", "shard-b behind-10000 10-19"]),
            map(11_000, &["shard-a 0-9", "shard-b 10-19"]),
            // Slots 0 to 4 move to b, whose backup has them 1 s later.
            map(50_000, &["shard-a 5-9", "shard-b behind-50000 0-4 10-19"]),
            map(51_000, &["shard-a 5-9", "shard-b 0-4 10-19"]),
            // Slot 7 moves to b key by key.
            map(90_000, &["shard-a 5-9 [7]", "shard-b 0-4 10-19 [7]"]),
            map(99_000, &["shard-a 5-6 8-9", "shard-b 0-4 7 10-19"]),
            // There was no poll for a long time, and the backup of c never catches up.
            map(
                200_000,
                &["shard-a behind-200000 5-6", "shard-b 0-4 7 10-19", "shard-c behind-200000 8-9"],
            ),
        ];
        let found = |until: u64| {
            let takes = plan(&maps, Millis(until)).unwrap_or_default();
            let text = |take: RestorePart| {
                let RestorePart { directory, until, slots, only_absent, .. } = take;
                let sign = if only_absent { "+" } else { "" };
                format!("{sign}{}@{} {slots}", &directory[SHARD.len()..], until.0)
            };
            takes.into_iter().map(text).collect::<Vec<_>>().join(" ")
        };
        for (until, expected) in [
            (9_999, ""),
            (30_000, "a@30000 [0-9] b@30000 [10-19]"),
            (49_499, "a@49499 [0-9] b@49499 [10-19]"),
            (49_500, "a@49500 [0-9] b@49500 [10-19] +b@49500 [0-4] +a@49500 [0-4]"),
            (50_500, "a@50500 [5-9] b@50500 [0-4],[10-19] +a@49500 [0-4]"),
            (51_000, "a@51000 [5-9] b@51000 [0-4],[10-19]"),
            (95_000, "a@95000 [5-9] b@95000 [0-4],[10-19] +b@95000 [7] +b@93000 [7] +a@93000 [7]"),
            (150_000, "a@150000 [5-6],[8-9] b@150000 [0-4],[7],[10-19]"),
            (300_000, "a@300000 [5-6] b@300000 [0-4],[7],[10-19] c@300000 [8-9] +a@199500 [8-9]"),
        ] {
            assert_eq!(found(until), expected, "{until}");
        }
    }

    #[test]
    fn slots_migrated_twice_are_restored_from_the_latest_owner_first() {
        let maps = [
            map(10_000, &["shard-a 0-9", "shard-b 10-19"]),
            map(20_000, &["shard-a 0-4", "shard-b behind-20000 5-19"]),
            map(20_500, &["shard-a behind-20500 2-5", "shard-b behind-20000 0-1 6-19"]),
        ];
        let takes = plan(&maps, Millis(21_000)).unwrap();
        let lost = takes.iter().filter(|take| take.only_absent && take.until < Millis(21_000));
        let found: Vec<_> = lost
            .map(|take| (take.directory.as_str(), take.until.0, take.slots.to_string()))
            .collect();
        let expected = [
            ("shard-b", 20_000, "[5]"),
            ("shard-a", 20_000, "[0-1]"),
            ("shard-a", 19_500, "[5-9]"),
        ];
        assert_eq!(
            found,
            expected.map(|(directory, time, slots)| (directory, time, slots.to_owned()))
        );
    }

    #[test]
    fn between_two_polls_a_key_belongs_to_a_shard_under_either_rules() {
        // The slot of `foo` is 12182, and that of `hello` is 866.
        let lines = ["shard-a 0-8191", "shard-b 8192-16383"];
        let mut maps = [map(10_000, &lines), map(20_000, &lines)];
        maps[1].rules.0 = vec!["{hello}foo".parse().unwrap()];
        for (until, expected) in
            [(19_499, "shard-b"), (19_500, "shard-a shard-b"), (20_000, "shard-a")]
        {
            let mut parts = plan(&maps, Millis(until)).unwrap();
            parts.retain(|part| part.rules.slot_among(&part.slots, b"foo").is_some());
            let owners: Vec<_> = parts.into_iter().map(|part| part.directory).collect();
            assert_eq!(owners.join(" "), expected, "{until}");
        }
    }

    #[test]
    fn a_moment_needs_the_map_before_it() {
        let maps = [map(10_000, &[]), map(20_000, &[]), map(30_000, &[])];
        for (since, count) in [(0, 3), (31_999, 3), (32_000, 2), (99_000, 2)] {
            assert_eq!(needed(&maps, Millis(since)).len(), count, "{since}");
        }
    }
}
