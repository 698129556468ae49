//! Breaks in the history of a group or shard: it has returned with an unrelated dataset and far fewer keys.
//!
//! ```text
//! break    the last backup before the break, the end of its log, and its number of keys
//! ```
//!
//! The latest state may then be a loss or a new start, which only the user can decide. A break is *open* until the user deletes
//! the object, because new keys do not replace the lost ones. Retention keeps the backup that it names.

use crate::archive::{self, Backup, Position};
use crate::fields::{field, number};
use crate::maps;
use crate::store::Store;
use crate::time;
use base::Millis;
use std::io;

const BREAK: &str = crate::naming::BREAK;

/// The last state before a break.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Break {
    pub(crate) backup: String,
    pub(crate) time: Millis,
    keys: u64,
}

impl Break {
    /// Reads the recorded break.
    pub(crate) fn load(store: &Store) -> io::Result<Option<Break>> {
        store.parse(BREAK, |text| {
            Some(Break {
                backup: field(text, "backup")?.to_owned(),
                time: Millis(number(text, "time")?),
                keys: number(text, "keys")?,
            })
        })
    }

    /// Returns the break that is open as of the `latest` backup.
    pub(crate) fn open(store: &Store, latest: &Backup) -> io::Result<Option<Break>> {
        let recorded = Break::load(store)?;
        Ok(recorded.filter(|known| known.backup < latest.name))
    }

    /// Records a break, and returns it, if the snapshot at `start` is one. Call it before that snapshot becomes visible.
    pub(crate) fn detect(store: &Store, start: Position) -> io::Result<Option<Break>> {
        let Some(previous) = newest(store)? else { return Ok(None) };
        let Some(keys) = previous.end.keys else { return Ok(None) };
        let has_lost_most =
            |of: u64| start.keys.is_some_and(|remaining| remaining < of.div_ceil(2));
        if previous.end.replid == start.replid || !has_lost_most(keys) {
            return Ok(None);
        }
        // A failover also changes the replication ID, so the keys may have left with their slots meanwhile.
        if !has_lost_most(keys_of_retained_slots(store, keys, previous.end.time)?) {
            return Ok(None);
        }
        // Of several breaks, the one with the most data is retained.
        if Break::open(store, &previous)?.is_some_and(|earlier| earlier.keys > keys) {
            return Ok(None);
        }
        let found = Break { backup: previous.name, time: previous.end.time, keys };
        let text = format!("backup {}\ntime {}\nkeys {keys}\n", found.backup, found.time.0);
        store.put(BREAK, text.as_bytes()).map(|()| Some(found))
    }

    /// Returns the open break.
    pub(crate) fn current(store: &Store) -> io::Result<Option<Break>> {
        let Some(recorded) = Break::load(store)? else { return Ok(None) };
        Ok(newest(store)?.filter(|latest| recorded.backup < latest.name).map(|_| recorded))
    }

    /// Describes the break in one line.
    pub(crate) fn summary(&self) -> String {
        format!(
            "the history breaks after {}: the servers had {} keys, and returned with less than half",
            time::millis(self.time),
            self.keys
        )
    }
}

/// Estimates how many of the `keys` that a shard had at `time` are in slots that it still owns. A group retains all.
fn keys_of_retained_slots(store: &Store, keys: u64, time: Millis) -> io::Result<u64> {
    let maps = maps::read(&store.root())?;
    let earlier = maps.iter().rfind(|map| map.time <= time);
    let directory = store.path("");
    let [before, now] = [earlier, maps.last()].map(|map| map?.line(&directory));
    let (Some(before), Some(now)) = (before, now) else { return Ok(keys) };
    let retained = before.slots.iter().filter(|slot| now.slots.contains(*slot)).count();
    let share = keys.saturating_mul(retained as u64).checked_div(before.slots.len() as u64);
    Ok(share.unwrap_or(keys))
}

fn newest(store: &Store) -> io::Result<Option<Backup>> {
    Ok(archive::newest(store, &archive::names(store)?, 1)?.pop())
}

/// Fails if the `latest` backup follows an open break. The error has the option that selects each state.
pub(crate) fn refuse(store: &Store, latest: &Backup) -> Result<(), String> {
    let Some(open) = Break::open(store, latest).map_err(|error| error.to_string())? else {
        return Ok(());
    };
    let keys = latest.end.keys.map_or("its".to_owned(), |keys| keys.to_string());
    let mut objects = store.path(BREAK);
    if store.is_write_once() {
        objects = format!("{objects} and the directory {objects}.revisions/");
    }
    Err(format!(
        "In {}, {}. Choose the state to restore; in a cluster, the numbers are those of this shard:\n  \
         redoubt backup restore ... --to {}    before the break, with {} keys\n  \
         redoubt backup restore ... --to {}    the latest, with {keys} keys\n\
         Afterward, or if the loss is intended, delete the object {objects} from the store",
        store.label(),
        open.summary(),
        time::millis(open.time),
        open.keys,
        time::millis(latest.end.time)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::archive::Snapshot;
    use crate::store::memory::Memory;
    use crate::{naming, retention};
    use base::{Offset, RunId};

    /// Stores a snapshot as a running backup does, and returns whether that has started a break.
    fn add(store: &Store, time: u64, history: u8, keys: u64) -> bool {
        let replid = RunId::parse(&[history; 40]).unwrap();
        let position = Position { replid, offset: Offset(0), time: Millis(time), keys: Some(keys) };
        let found = Break::detect(store, position).unwrap();
        let description = Snapshot { position, bytes: 0, crc: 0 }.to_string();
        let directory = store.within(&naming::name(position.time));
        directory.put(archive::SNAPSHOT, b"").unwrap();
        directory.put(archive::DESCRIPTION, description.as_bytes()).unwrap();
        found.is_some()
    }

    fn refusal(store: &Store) -> Option<String> {
        refuse(store, &newest(store).unwrap().unwrap()).err()
    }

    #[test]
    fn only_an_unrelated_history_with_less_than_half_of_the_keys_is_a_break() {
        for (history, keys, expected) in [(b'a', 0, false), (b'b', 50, false), (b'b', 49, true)] {
            let (_, store) = Memory::store();
            assert!(!add(&store, 1_000, b'a', 100));
            assert_eq!(add(&store, 2_000, history, keys), expected, "{keys}");
            assert_eq!(refusal(&store).is_some(), expected, "{keys}");
        }
    }

    #[test]
    fn keys_that_have_left_with_their_slots_are_not_lost() {
        for (slots, keys, expected) in
            [("50-99", 25, false), ("50-99", 24, true), ("100-199", 0, false), ("0-199", 49, true)]
        {
            let (_, root) = Memory::store();
            for (time, slots) in [(100, "0-9"), (500, "0-99"), (1_500, slots)] {
                let name = format!("{}/{}", maps::DIRECTORY, naming::name(Millis(time)));
                root.put(&name, format!("time {time} 0\nshard-a {slots}\n").as_bytes()).unwrap();
            }
            let store = root.within("shard-a");
            add(&store, 1_000, b'a', 100);
            assert_eq!(add(&store, 2_000, b'b', keys), expected, "{keys} keys in {slots}");
        }
    }

    #[test]
    fn the_remedy_in_a_write_once_bucket_includes_the_revisions() {
        let (memory, store) = Memory::store();
        add(&store, 1_000, b'a', 100);
        add(&store, 2_000, b'b', 10);
        assert!(refusal(&store).unwrap().ends_with("the object break from the store"));
        memory.set_write_once();
        assert!(refusal(&store).unwrap().contains("break.revisions/"));
    }

    #[test]
    fn a_break_outlasts_later_snapshots_and_retention_until_it_is_deleted() {
        let (_, store) = Memory::store();
        add(&store, 1_000, b'a', 100);
        add(&store, 2_000, b'b', 10);
        assert!(!add(&store, 3_000, b'c', 0));
        let retained = || {
            retention::run(&store, Millis(9_000), || false).unwrap();
            archive::names(&store).unwrap()
        };
        assert_eq!(retained(), [1_000, 3_000].map(|time| naming::name(Millis(time))));
        let text = refusal(&store).unwrap();
        assert!(text.contains("--to 1970-01-01T00:00:01.000Z    before the break"), "{text}");
        assert!(text.contains("--to 1970-01-01T00:00:03.000Z    the latest"), "{text}");

        add(&store, 4_000, b'c', 100);
        assert!(refusal(&store).is_some(), "new keys do not replace the lost ones");
        store.remove([BREAK.to_owned()]).unwrap();
        assert_eq!(refusal(&store), None);
        assert_eq!(retained(), [naming::name(Millis(4_000))]);
        add(&store, 5_000, b'c', 0);
        assert_eq!(refusal(&store), None);
    }
}
