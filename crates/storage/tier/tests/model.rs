//! Compares a store with a map, on a disk that fails at random.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use base::disk::memory::{Fault, MemoryDisk};
use base::disk::{Disk, SystemDisk};
use base::random::Random;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tier::{Address, Purpose, ReadError, Record, Store};

const LIMIT_BYTES: u64 = 2 << 20;

struct Model {
    store: Store,
    values: BTreeMap<Vec<u8>, (Address, Vec<u8>)>,
}

impl Model {
    fn new(disk: Arc<dyn Disk>, directory: &Path, limit_bytes: u64) -> Model {
        Model {
            store: Store::new(disk, directory, limit_bytes, Box::new(())),
            values: BTreeMap::new(),
        }
    }

    fn put(&mut self, key: &[u8], value: &[u8], purpose: Purpose) -> bool {
        let mut writer = self.store.writer();
        let appended =
            writer.prepare().ok().and_then(|()| writer.append(Record { key, value }, purpose).ok());
        let Some(address) = appended else { return false };
        assert_eq!(Address::from_bytes(address.to_bytes()), address);
        address.retain();
        if let Some((old, _)) = self.values.insert(key.to_vec(), (address, value.to_vec())) {
            old.release();
        }
        true
    }

    fn delete(&mut self, key: &[u8]) {
        if let Some((address, _)) = self.values.remove(key) {
            address.release();
        }
    }

    /// Checks the record of `key`. Only a disk error may prevent that.
    fn check(&self, key: &[u8]) -> Result<(), ReadError> {
        let Some((address, value)) = self.values.get(key) else { return Ok(()) };
        let blocks = address.file().expect("an open file").read(address.offset..address.end())?;
        assert_eq!(blocks.record(*address).unwrap(), Record { key, value });
        Ok(())
    }

    fn compact(&mut self) -> bool {
        let Some(mut compaction) = self.store.start_compaction(tier::Urgency::Overflowing) else {
            return false;
        };
        while let Ok(Some(batch)) = compaction.next_batch() {
            for (address, Record { key, value }) in batch.records() {
                if self.values.get(key).is_some_and(|(current, _)| *current == address) {
                    self.put(key, value, Purpose::Compaction);
                }
            }
        }
        drop(compaction);
        self.store.remove_empty_files(|| true)
    }
}

fn random_value(random: &mut Random, len_max: u64) -> Vec<u8> {
    let len = random.below(len_max);
    let start = random.next_u64();
    // Zero bytes resemble padding.
    (0..len).map(|at| (start.wrapping_mul(at / 5) >> 7).to_le_bytes()[0]).collect()
}

#[test]
fn records_survive_disk_errors_and_compaction_within_the_limit() {
    for seed in 0..6 {
        let mut random = Random::from_seed(seed);
        let disk = MemoryDisk::default();
        let mut model = Model::new(Arc::new(disk.clone()), Path::new("."), LIMIT_BYTES);
        for _ in 0..3000 {
            let key = random.below(900).to_string().into_bytes();
            match random.below(100) {
                0 => disk.set_fault(Some(Fault::Once(1 + random.below(3), ErrorKind::Other))),
                1 => disk.set_fault(Some(Fault::Full)),
                2..=7 => disk.set_fault(None),
                8..=10 => drop(model.store.writer().flush()),
                11..=14 => _ = model.compact(),
                15..=20 => model.delete(&key),
                21..=35 => drop(model.check(&key)),
                _ => _ = model.put(&key, &random_value(&mut random, 6000), Purpose::Offload),
            }
            assert!(model.store.stats().file_bytes.load(Relaxed) <= LIMIT_BYTES, "seed {seed}");
        }
        disk.set_fault(None);
        model.values.keys().for_each(|key| model.check(key).unwrap());
        let stats = model.store.stats();
        let addresses = model.values.values();
        let live: u64 = addresses.map(|(address, _)| u64::from(address.len)).sum();
        assert_eq!(stats.live_bytes.load(Relaxed), live);
        assert!(stats.compacted_bytes.load(Relaxed) > 0 && stats.write_errors.load(Relaxed) > 0);
        for (address, _) in std::mem::take(&mut model.values).into_values() {
            address.release();
        }
        model.store.writer().seal_if_empty();
        model.store.remove_empty_files(|| true);
        assert_eq!(model.store.stats().file_bytes.load(Relaxed), 0);
    }
}

#[test]
fn compaction_empties_host_files_with_records_of_any_size() {
    let directory = tempfile::tempdir().unwrap();
    let mut random = Random::from_seed(1);
    let mut model = Model::new(Arc::new(SystemDisk), directory.path(), 64 << 20);
    for number in 0..300 {
        let value = random_value(&mut random, if number % 10 == 0 { 900_000 } else { 9000 });
        assert!(model.put((number % 97).to_string().as_bytes(), &value, Purpose::Offload));
    }
    let before = model.store.stats().file_bytes.load(Relaxed);
    while model.compact() {}
    assert!(
        model.store.start_compaction(tier::Urgency::Overflowing).is_none(),
        "every compaction emptied its file"
    );
    assert!(model.store.stats().file_bytes.load(Relaxed) < before * 2 / 3);
    model.values.keys().for_each(|key| model.check(key).unwrap());
    assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0, "the files have no names");
}

#[test]
fn segments_follow_a_compaction_and_free_their_space_when_dropped() {
    let store =
        Store::new(Arc::new(MemoryDisk::default()), Path::new("."), LIMIT_BYTES, Box::new(()));
    let append = |fill: u8| {
        let mut writer = store.writer();
        writer.prepare().unwrap();
        (fill, writer.append_segment(tier::SegmentKind::Chunks, &[fill; 5000]).unwrap())
    };
    let mut segments: Vec<_> = (0..250).map(append).collect();
    segments.retain(|(fill, _)| fill % 5 == 0);
    let before = store.stats().file_bytes.load(Relaxed);
    while let Some(mut compaction) = store.start_compaction(tier::Urgency::Overflowing) {
        while let Some(batch) = compaction.next_batch().unwrap() {
            for (address, record) in batch.records() {
                let mut writer = store.writer();
                writer.prepare().unwrap();
                assert_eq!(writer.move_segment(address, record), Ok(record.value[0] % 5 == 0));
            }
        }
    }
    store.remove_empty_files(|| true);
    assert!(store.stats().file_bytes.load(Relaxed) < before / 3);
    assert!(segments.iter().all(|(fill, segment)| *segment.read().unwrap() == [*fill; 5000]));
    drop(segments);
    assert_eq!(store.stats().live_bytes.load(Relaxed), 0);
}

#[test]
fn a_removed_directory_is_created_again() {
    let parent = tempfile::tempdir().unwrap();
    let mut model = Model::new(Arc::new(SystemDisk), &parent.path().join("removed"), LIMIT_BYTES);
    assert!(model.put(b"key", b"value", Purpose::Offload));
    model.check(b"key").unwrap();
}

#[test]
fn a_file_stays_open_for_a_reader_and_for_an_address_in_transit() {
    let mut model = Model::new(Arc::new(MemoryDisk::default()), Path::new("."), LIMIT_BYTES);
    model.put(b"key", b"value", Purpose::Offload);
    let address = model.values[&b"key"[..]].0;
    address.release();
    model.store.writer().seal_if_empty();
    let in_transit_again = || {
        address.retain();
        address.release();
        true
    };
    assert!(!model.store.remove_empty_files(in_transit_again));
    let reader = address.file();
    assert!(!model.store.remove_empty_files(|| true));
    model.check(b"key").unwrap();
    drop(reader);
    assert!(model.store.remove_empty_files(|| true));
    assert!(address.file().is_none());
}
