//! Which shards a cluster had, and whose slots were whose: what tells a restore where to look for a key.
//!
//! ```text
//! shard-0f3a5b7c9d1e/...                 the backups of one shard: a store like any other
//! slots/20261224T020304.512Z             the shards from that moment on, a line for each
//!     time 1798077784512 1798077784095
//!     shard-0f3a5b7c9d1e 0-5460 5462 [5463]
//!     shard-2b4d6f8091a2 behind-1798077784512 5461 5463-16383
//! ```
//!
//! The second time is that of the look before, when nothing of this was so. Slots in brackets are open: their keys are
//! moving one by one, to this shard or away. A shard is behind since the first look whose slots it had got by then while its
//! backup does not have everything yet that came with them.
//!
//! Nothing is kept of a shard before somebody has looked whose slots are whose since it came: so the newest of these knows
//! of every move that is in the logs.

use crate::naming::{self, SHARD};
use crate::parallel;
use crate::store::Store;
use base::Millis;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write as _};
use std::io;
use wireclient::slots::Slots;

/// The folder of these.
pub(crate) const FOLDER: &str = "slots";
/// What one shard has sent to another is in the backup of both by then.
const APART: Millis = Millis(2_000);

/// A shard at some moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Line {
    pub(crate) folder: String,
    pub(crate) slots: Slots,
    /// Slots whose keys are moving one by one, to it or away.
    pub(crate) open: Slots,
    /// Its backup does not have yet what came with the slots that it has got since.
    pub(crate) behind: Option<Millis>,
}

/// The shards from some moment on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Map {
    pub(crate) time: Millis,
    /// Until then it was otherwise.
    pub(crate) since: Millis,
    pub(crate) lines: Vec<Line>,
}

impl fmt::Display for Line {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.folder)?;
        if let Some(since) = self.behind {
            write!(out, " behind-{since}")?;
        }
        for (first, last) in self.slots.ranges() {
            if first == last { write!(out, " {first}")? } else { write!(out, " {first}-{last}")? }
        }
        self.open.iter().try_for_each(|slot| write!(out, " [{slot}]"))
    }
}

impl Line {
    fn parse(text: &str) -> Option<Line> {
        let mut words = text.split(' ');
        let folder = words.next().filter(|name| name.starts_with(SHARD))?.to_owned();
        let (slots, open) = (Slots::default(), Slots::default());
        let mut line = Line { folder, slots, open, behind: None };
        for word in words {
            if let Some(since) = word.strip_prefix("behind-") {
                line.behind = Some(Millis(since.parse().ok()?));
            } else if let Some(slot) = word.strip_prefix('[') {
                line.open.insert(slot.strip_suffix(']')?.parse().ok()?);
            } else {
                let (first, last) = word.split_once('-').unwrap_or((word, word));
                let (first, last): (u16, u16) = (first.parse().ok()?, last.parse().ok()?);
                (first..=last).for_each(|slot| line.slots.insert(slot));
            }
        }
        Some(line)
    }
}

impl Map {
    /// The name of its object.
    pub(crate) fn object(&self) -> String {
        format!("{FOLDER}/{}", naming::name(self.time))
    }

    /// Keeps it.
    pub(crate) fn put(&self, store: &Store) -> io::Result<()> {
        let mut text = format!("time {} {}\n", self.time.0, self.since.0);
        for line in &self.lines {
            // Writing to a string cannot fail.
            let _ = writeln!(text, "{line}");
        }
        store.put(&self.object(), text.as_bytes())
    }

    fn parse(text: &str) -> Option<Map> {
        let mut lines = text.lines();
        let (time, since) = lines.next()?.strip_prefix("time ")?.split_once(' ')?;
        let (time, since) = (Millis(time.parse().ok()?), Millis(since.parse().ok()?));
        Some(Map { time, since, lines: lines.map(Line::parse).collect::<Option<_>>()? })
    }

    /// The folders of its shards.
    pub(crate) fn folders(&self) -> impl Iterator<Item = &str> {
        self.lines.iter().map(|line| line.folder.as_str())
    }

    pub(crate) fn line(&self, folder: &str) -> Option<&Line> {
        self.lines.iter().find(|line| line.folder == folder)
    }
}

/// All that `store` has, the oldest first; none if it holds no cluster's backups.
pub(crate) fn read(store: &Store) -> io::Result<Vec<Map>> {
    let store = store.within(FOLDER);
    let mut names = store.list()?.objects;
    names.retain(|name| naming::time_of(name).is_some());
    // Retention may remove an old map after the listing.
    Ok(parallel::map(&names, |name| store.parse(name, Map::parse))?.into_iter().flatten().collect())
}

/// The directories of all shards in `maps`; for a group, only the store itself.
pub(crate) fn shards(maps: &[Map]) -> Vec<String> {
    let shards: BTreeSet<&str> = maps.iter().flat_map(Map::folders).collect();
    if shards.is_empty() {
        vec![String::new()]
    } else {
        shards.into_iter().map(str::to_owned).collect()
    }
}

/// What a restore takes of one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Take {
    pub(crate) folder: String,
    /// The shard as it was then.
    pub(crate) until: Millis,
    /// The keys of these.
    pub(crate) slots: Slots,
    /// Only what no take before has brought.
    pub(crate) only_absent: bool,
}

/// What has to be taken of which shard, one after the other, for the cluster as it was at `until`; `None` if nothing is
/// known of that time.
///
/// That is each shard's own slots. While a slot moves, its keys may be gone in the backup of the one shard and not yet
/// there in that of the other. So whatever the new owner has is taken too, and for the rest what the old one had just
/// before. A key that was deleted in that moment may come back; none is lost.
pub(crate) fn plan(maps: &[Map], until: Millis) -> Option<Vec<Take>> {
    let count = maps.partition_point(|map| map.time <= until);
    let current = maps.get(..count)?.last()?;
    let mut moves = Moves::default();
    let earlier = Millis(until.0.saturating_sub(APART.0));
    for (at, after) in maps.iter().enumerate() {
        let is_in_force = maps.get(at + 1).is_none_or(|next| next.time > earlier);
        if after.since > until {
            break;
        }
        for line in after.lines.iter().filter(|line| is_in_force && !line.open.is_empty()) {
            moves.note(&line.folder, &line.folder, earlier, &line.open);
        }
        let Some(before) = at.checked_sub(1).and_then(|before| maps.get(before)) else { continue };
        for to in &after.lines {
            let behind = current.line(&to.folder).and_then(|line| line.behind);
            if after.time > until || behind.is_some_and(|since| since <= after.time) {
                for from in before.lines.iter().filter(|from| from.folder != to.folder) {
                    let slots = from.slots.iter().filter(|slot| to.slots.contains(*slot));
                    moves.note(&from.folder, &to.folder, after.since, &slots.collect());
                }
            }
        }
    }
    let take = |folder: &str, until, slots: Slots, only_absent| {
        let folder = folder.to_owned();
        (!slots.is_empty()).then_some(Take { folder, until, slots, only_absent })
    };
    let own = current.lines.iter().map(|line| take(&line.folder, until, line.slots.clone(), false));
    let come = moves.to.iter().map(|(folder, slots)| {
        let has = |slot: u16| current.line(folder).is_some_and(|line| line.slots.contains(slot));
        take(folder, until, slots.iter().filter(|slot| !has(*slot)).collect(), true)
    });
    // The latest first: a slot may have moved on at once.
    let gone = moves.from.iter().rev();
    let gone = gone.map(|((time, folder), slots)| take(folder, *time, slots.clone(), true));
    Some(own.chain(come).chain(gone).flatten().collect())
}

/// Who has got which slots, and who had which, and when.
#[derive(Default)]
struct Moves<'m> {
    to: BTreeMap<&'m str, Slots>,
    from: BTreeMap<(Millis, &'m str), Slots>,
}

impl<'m> Moves<'m> {
    fn note(&mut self, from: &'m str, to: &'m str, at: Millis, slots: &Slots) {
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

/// The maps that moments since `since` need: that of the moment, and the one before it.
pub(crate) fn needed(maps: &[Map], since: Millis) -> &[Map] {
    let count = maps.partition_point(|map| map.time + APART <= since);
    maps.get(count.saturating_sub(2)..).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::memory::Memory;

    fn map(time: u64, lines: &[&str]) -> Map {
        let lines = lines.iter().map(|line| Line::parse(line).unwrap()).collect();
        Map { time: Millis(time), since: Millis(time - 500), lines }
    }

    #[test]
    fn a_map_comes_back_as_it_was_kept() {
        let (_, store) = Memory::store();
        let kept = map(5_000, &["shard-a 0-5 7 [8] [9]", "shard-b behind-4000 8-16383", "shard-c"]);
        kept.put(&store).unwrap();
        store.put("slots/other", b"x").unwrap();
        assert_eq!(read(&store).unwrap(), [kept]);
    }

    #[test]
    fn what_is_on_its_way_is_looked_for_at_both_ends() {
        let maps = [
            map(10_000, &["shard-a behind-10000 0-9", "shard-b behind-10000 10-19"]),
            map(11_000, &["shard-a 0-9", "shard-b 10-19"]),
            // 0 to 4 go to b, whose backup has them a second later.
            map(50_000, &["shard-a 5-9", "shard-b behind-50000 0-4 10-19"]),
            map(51_000, &["shard-a 5-9", "shard-b 0-4 10-19"]),
            // 7 goes to b key by key.
            map(90_000, &["shard-a 5-9 [7]", "shard-b 0-4 10-19 [7]"]),
            map(99_000, &["shard-a 5-6 8-9", "shard-b 0-4 7 10-19"]),
            // It was not looked for long, and c does not come to an end.
            map(
                200_000,
                &["shard-a behind-200000 5-6", "shard-b 0-4 7 10-19", "shard-c behind-200000 8-9"],
            ),
        ];
        let found = |until: u64| {
            let takes = plan(&maps, Millis(until)).unwrap_or_default();
            let text = |take: Take| {
                let Take { folder, until, slots, only_absent } = take;
                let sign = if only_absent { "+" } else { "" };
                format!("{sign}{}@{} {slots}", &folder[SHARD.len()..], until.0)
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
    fn what_moves_again_at_once_is_looked_for_where_it_was_last() {
        let maps = [
            map(10_000, &["shard-a 0-9", "shard-b 10-19"]),
            map(20_000, &["shard-a 0-4", "shard-b behind-20000 5-19"]),
            map(20_500, &["shard-a behind-20500 2-5", "shard-b behind-20000 0-1 6-19"]),
        ];
        let takes = plan(&maps, Millis(21_000)).unwrap();
        let gone = takes.iter().filter(|take| take.only_absent && take.until < Millis(21_000));
        let found: Vec<_> =
            gone.map(|take| (take.folder.as_str(), take.until.0, take.slots.to_string())).collect();
        let expected = [
            ("shard-b", 20_000, "[5]"),
            ("shard-a", 20_000, "[0-1]"),
            ("shard-a", 19_500, "[5-9]"),
        ];
        assert_eq!(found, expected.map(|(folder, time, slots)| (folder, time, slots.to_owned())));
    }

    #[test]
    fn a_moment_needs_the_map_before_it() {
        let maps = [map(10_000, &[]), map(20_000, &[]), map(30_000, &[])];
        for (since, count) in [(0, 3), (31_999, 3), (32_000, 2), (99_000, 2)] {
            assert_eq!(needed(&maps, Millis(since)).len(), count, "{since}");
        }
    }
}
