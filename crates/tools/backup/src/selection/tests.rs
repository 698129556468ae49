//! Which state a time selects, and which times cannot be restored.

use super::*;
use crate::fixtures::{Fixture, offset};
use crate::store::memory::Memory;

fn gap(since: u64, until: u64) -> Gap {
    Gap { since: Millis(since), until: Millis(until) }
}

/// Three backups. The first overlaps the second, which was interrupted from 260 to 280 and stopped at 320.
fn sample() -> (Store, [Fixture; 3]) {
    let (_, store) = Memory::store();
    let mut fixtures =
        [(100, 0), (200, 1), (500, 90)].map(|(time, start)| Fixture::new(&store, time, start));
    for (index, times) in [(0, &[150, 210, 230][..]), (1, &[225, 230, 260, 280, 300]), (2, &[510])]
    {
        for time in times {
            fixtures[index].append(*time, 1);
        }
    }
    for gap in [gap(200, 225), gap(260, 280)] {
        fixtures[1].store.put(&gap.name(), b"").unwrap();
    }
    fixtures[1].position(320);
    (store, fixtures)
}

/// The time of the selected snapshot, the time of the state, and whether that is the requested one.
fn at(store: &Store, first: u64, last: u64) -> Option<(u64, u64, bool)> {
    let selection =
        Selection::at(store, Moment { first: Millis(first), last: Millis(last) }).unwrap()?;
    Some((
        selection.backup.snapshot.position.time.0,
        selection.time.0,
        selection.shortfall.is_none(),
    ))
}

#[test]
fn a_time_is_exact_only_where_a_log_covers_it() {
    let (store, _) = sample();
    assert_eq!(at(&store, 99, 99), None);
    for (time, expected) in [
        (100, (100, 100, true)),
        (215, (100, 215, true)),
        (240, (200, 240, true)),
        (260, (200, 260, true)),
        (270, (200, 260, false)),
        (280, (200, 280, true)),
        (320, (200, 320, true)),
        (321, (200, 320, false)),
        (505, (500, 505, true)),
        (511, (500, 510, false)),
    ] {
        assert_eq!(at(&store, time, time), Some(expected), "{time}");
    }
    assert_eq!(at(&store, 310, 400), Some((200, 320, true)), "any instant of a range will do");
}

#[test]
fn the_gaps_are_the_times_that_no_backup_covers() {
    let (store, fixtures) = sample();
    let mut backups = fixtures.each_ref().map(Fixture::load);
    join(&mut backups);
    assert_eq!(gaps(&backups), [gap(260, 280), gap(320, 500)]);
    assert_eq!(gaps(&backups[1..2]), [gap(260, 280)], "the first log starts when it has caught up");
    let shortfall =
        Selection::at(&store, Moment::exactly(Millis(400))).unwrap().unwrap().shortfall.unwrap();
    assert!(
        shortfall.ends_with("from 1970-01-01T00:00:00.320Z to 1970-01-01T00:00:00.500Z"),
        "{shortfall}"
    );
}

#[test]
fn an_idle_log_without_a_position_reaches_the_next_snapshot() {
    let (_, store) = Memory::store();
    Fixture::new(&store, 100, 0).append(150, 1);
    Fixture::new(&store, 900, 1);
    assert_eq!(at(&store, 600, 600), Some((100, 600, true)));
}

#[test]
fn the_latest_state_is_in_the_log_that_reaches_furthest() {
    let (_, store) = Memory::store();
    assert!(Selection::latest(&store).unwrap().is_none());
    Fixture::new(&store, 100, 0).append(250, 5);
    let mut next = Fixture::new(&store, 200, 3);
    assert_eq!(Selection::latest(&store).unwrap().unwrap().end, offset(5));
    next.append(260, 3);
    assert_eq!(Selection::latest(&store).unwrap().unwrap().end, offset(6));
}

#[test]
fn a_missing_segment_is_an_error_for_every_time_after_it() {
    for missing in 0..3 {
        let (_, store) = Memory::store();
        let mut fixture = Fixture::new(&store, 100, 0);
        let segments = [110, 120, 130].map(|time| fixture.append(time, 1));
        fixture.position(140);
        fixture.store.remove([segments[missing].to_string()]).unwrap();
        let error = Selection::latest(&store).err().unwrap();
        assert!(error.contains("is missing"), "{error}");
        let before = segments[missing].time.0 - 10;
        assert_eq!(at(&store, before, before), Some((100, before, true)));
        assert!(Selection::at(&store, Moment::exactly(Millis(before + 1))).is_err());
    }
}

#[test]
fn a_backup_without_its_snapshot_is_never_selected() {
    let (store, fixtures) = sample();
    for index in [0, 2] {
        fixtures[index].store.remove([archive::SNAPSHOT.to_owned()]).unwrap();
    }
    let error = Selection::latest(&store).err().unwrap();
    assert!(error.contains("snapshot.rdb is missing"), "{error}");
    assert!(Selection::at(&store, Moment::exactly(Millis(150))).is_err());
    assert_eq!(at(&store, 228, 228), Some((200, 228, true)), "both logs cover this time");
}
