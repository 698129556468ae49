//! Compaction preserves every command and its time, whenever it is interrupted, and bounds the number of objects.

use super::*;
use crate::fixtures::Fixture;
use crate::store::memory::Memory;
use crate::time::DAY;

/// A log with one command every 2.5 s for 50 s, and the times of the commands.
fn sample(store: &Store) -> (Fixture, Vec<u64>) {
    let mut fixture = Fixture::new(store, 0, 0);
    let times: Vec<u64> = (1..=20).map(|step| step * 2_500).collect();
    for time in &times {
        fixture.append(*time, 1);
    }
    (fixture, times)
}

fn count(fixture: &Fixture) -> usize {
    Index::load(&fixture.store).unwrap().segments.len()
}

#[test]
fn only_windows_that_are_over_are_merged() {
    let (fixture, times) = sample(&Memory::store().1);
    // At 45 s the windows up to 30 s are over: three merged segments, and the nine from 30 s on.
    for (now, expected) in [(19_999, 20), (45_000, 3 + 9), (310_000, 1)] {
        run(&fixture.store, Offset(0), Millis(now)).unwrap();
        assert_eq!(count(&fixture), expected, "at {now}");
        assert_eq!(fixture.times(&fixture.load()), times, "at {now}");
    }
}

#[test]
fn a_write_once_bucket_gets_one_merged_copy_and_no_removal() {
    let (memory, store) = Memory::store();
    let (fixture, times) = sample(&store);
    memory.set_write_once();
    for (now, expected) in [(45_000, 20), (310_000, 21), (u64::MAX, 21)] {
        run(&fixture.store, Offset(0), Millis(now)).unwrap();
        assert_eq!(count(&fixture), expected, "at {now}");
        assert_eq!(fixture.times(&fixture.load()), times, "at {now}");
    }
    assert_eq!(fixture.load().segments.len(), 1);
}

#[test]
fn an_interruption_at_any_point_loses_nothing_and_the_next_run_cleans_up() {
    for changes in 0.. {
        let (memory, store) = Memory::store();
        let (fixture, times) = sample(&store);
        memory.fail_after(Some(changes));
        let is_complete = run(&fixture.store, Offset(0), Millis(70_000)).is_ok();
        assert_eq!(fixture.times(&fixture.load()), times, "after {changes} changes");
        memory.fail_after(None);
        run(&fixture.store, Offset(0), Millis(70_000)).unwrap();
        assert_eq!(count(&fixture), 6, "after {changes} changes");
        if is_complete {
            return assert!(changes > 20);
        }
    }
}

#[test]
fn a_reader_continues_when_its_segments_have_been_merged() {
    let (fixture, times) = sample(&Memory::store().1);
    let listed_before = fixture.load();
    run(&fixture.store, Offset(0), Millis(u64::MAX)).unwrap();
    assert_eq!(fixture.times(&listed_before), times);
}

#[test]
fn overlapping_segments_of_two_writers_yield_each_command_once() {
    let mut fixture = Fixture::new(&Memory::store().1, 0, 0);
    // The longer segment from offset 0 ends where no other one starts.
    for (start, count, time) in [(0, 2, 1), (0, 3, 2), (2, 2, 3), (4, 1, 4)] {
        fixture.end = start;
        fixture.append(time, count);
    }
    assert_eq!(fixture.times(&fixture.load()), [2, 2, 2, 3, 4]);
    for _ in 0..2 {
        run(&fixture.store, Offset(0), Millis(u64::MAX)).unwrap();
    }
    assert_eq!((count(&fixture), fixture.times(&fixture.load())), (1, vec![2, 2, 2, 3, 4]));
}

#[test]
fn segments_after_a_missing_one_are_left_alone() {
    let (fixture, _) = sample(&Memory::store().1);
    fixture.store.remove([fixture.load().segments[5].to_string()]).unwrap();
    run(&fixture.store, Offset(0), Millis(u64::MAX)).unwrap();
    assert_eq!(count(&fixture), 1 + 14);
    assert!(fixture.load().damage().is_some());
}

#[test]
fn overlapping_gaps_become_one_object() {
    let fixture = Fixture::new(&Memory::store().1, 0, 0);
    let gap = |since, until| Gap { since: Millis(since), until: Millis(until) };
    for gap in [gap(1, 5), gap(1, 7), gap(6, 9), gap(20, 30)] {
        fixture.store.put(&gap.name(), b"").unwrap();
    }
    run(&fixture.store, Offset(0), Millis(0)).unwrap();
    assert_eq!(Index::load(&fixture.store).unwrap().gaps, [gap(1, 9), gap(20, 30)]);
}

/// The highest and the final number of segments in a day with one segment of `bytes` every 500 ms.
fn simulate_day(bytes: u64) -> (usize, usize) {
    let mut segments = Vec::new();
    let mut highest = 0;
    for step in 0..DAY.0 / 500 {
        let now = Millis(step * 500);
        segments.push(Segment::new(Offset(step * bytes), Offset((step + 1) * bytes), now));
        // Five times less often than the writer, which can only increase the numbers.
        if step % 100 == 99 {
            highest = highest.max(segments.len());
            let merged: Vec<_> = groups(&segments, &WINDOWS_MS, now)
                .iter()
                .map(|group| Segment { from: group[0].from, ..group[group.len() - 1] })
                .collect();
            segments
                .retain(|old| !merged.iter().any(|new| new.from <= old.from && old.to <= new.to));
            assert!(merged.iter().all(|segment| segment.len() <= MERGED_BYTES_MAX));
            segments.extend(merged);
            segments.sort_unstable();
        }
    }
    (highest, segments.len())
}

#[test]
fn thirty_days_with_a_write_every_100_ms_need_fewer_than_10_000_objects() {
    let (highest, last) = simulate_day(5 * 100);
    assert!(highest < 1_000, "{highest} segments do not fit one page of a listing");
    // Each daily backup also has its snapshot, description, position and verification.
    assert!(31 * (last + 4) < 10_000, "{last} segments a day");
}

#[test]
fn large_segments_are_merged_only_up_to_the_size_limit() {
    let segment = |number: u64| {
        Segment::new(Offset(number * (30 << 20)), Offset((number + 1) * (30 << 20)), Millis(number))
    };
    let cover: Vec<_> = (0..5).map(segment).collect();
    assert_eq!(groups(&cover, &WINDOWS_MS, Millis(u64::MAX)), [&cover[..2], &cover[2..4]]);
}
