//! Checks that a multithreaded load produces the same data and errors as a single-threaded load.

use super::*;
use base::Millis;
use base::random::Random;
use engine::data::image;
use keyspace::{DbId, Keyspace, StoredEntry};
use rdb::{Attributes, Encoder, Options, SavedValue, StringRef, Writer};
use std::collections::BTreeMap;
use structures::KeyHash;
use structures::listpack::ListpackBuf;
use values::digest::ValueDigest;

const SINGLE_THREAD: Parallelism = Parallelism { workers: 0, batch_bytes: 600 };

fn options() -> LoadOptions<'static> {
    LoadOptions { expired_before: Some(Millis(1000)), checksum: false, ..LoadOptions::default() }
}

/// Builds a snapshot of strings, hashes, and sets in both encodings, in three databases. Some keys have expired.
fn sample(keys: u64) -> Vec<u8> {
    let mut writer = Writer::begin(Vec::new(), Options::default()).unwrap();
    let mut encoder = Encoder::new(true);
    for db in [0, 3, 7] {
        writer.select(db, keys, 0).unwrap();
        for number in 0..keys {
            let key = format!("key:{db}:{number}");
            let value = format!("value of {number}");
            let expire_at = (number % 7 == 0).then_some(Millis(999 + (number & 8)));
            let attributes = Attributes { expire_at, ..Attributes::default() };
            let mut pack = ListpackBuf::new();
            pack.push_back(value.as_bytes());
            pack.push_back_int(5);
            let members = [structures::Item::Int(7), structures::Item::Bytes(value.as_bytes())];
            let saved = match number % 3 {
                0 => SavedValue::String(StringRef::Bytes(value.as_bytes())),
                1 => SavedValue::HashPack(pack.as_bytes().into()),
                _ => SavedValue::Set(2, Box::new(members.into_iter())),
            };
            let mut record = Vec::new();
            encoder.encode_key(&mut record, key.as_bytes(), saved, &attributes);
            writer.records(&record).unwrap();
        }
    }
    writer.finish().unwrap()
}

fn read(bytes: &[u8], parallelism: Parallelism) -> Result<Dataset, LoadError> {
    read_parallel(Loader::new(bytes), options(), parallelism, &mut |_| {}).map(|(set, ..)| set)
}

/// Returns every key with its database, expiry and value digest.
fn content(set: &Dataset) -> BTreeMap<(DbId, Vec<u8>), (Option<Millis>, String)> {
    let mut content = BTreeMap::new();
    for (place, shard) in (0..).zip(&set.shards) {
        for (number, db) in shard.all_dbs() {
            for entry in db.iter().filter_map(StoredEntry::resident) {
                assert_eq!(Keyspace::shard_of(entry.key()), place);
                assert!(shard.find(number, KeyHash::of(entry.key()), entry.key()).is_some());
                let digest = ValueDigest::new(engine::keys::kind_of(entry));
                let digest = image::digest(digest, entry, rdb::DataTypes::default())
                    .finish(false)
                    .to_string();
                content.insert((number, entry.key().to_vec()), (entry.expire_at(), digest));
            }
        }
    }
    content
}

#[test]
fn more_threads_load_the_same() {
    let bytes = sample(400);
    let single = read(&bytes, SINGLE_THREAD).unwrap();
    // Every 14th key has expired, starting with the first.
    assert_eq!((single.keys, single.expired), (3 * 371, 3 * 29));
    let expected = content(&single);
    assert_eq!(expected.len(), 3 * 371);
    for (workers, batch_bytes) in [(1, 600), (3, 600), (3, 1), (2, 1 << 20)] {
        let set = read(&bytes, Parallelism { workers, batch_bytes }).unwrap();
        assert_eq!((set.keys, set.expired), (3 * 371, 3 * 29));
        assert!(content(&set) == expected, "{workers} workers, {batch_bytes} bytes");
    }
}

#[test]
fn more_threads_find_the_same_fault() {
    let sound = sample(60);
    let mut random = Random::from_seed(11);
    let mut faults = 0;
    for _ in 0..400 {
        let mut bytes = sound.clone();
        for _ in 0..=random.below(2) {
            let at = usize::try_from(random.below(bytes.len() as u64)).unwrap();
            bytes[at] ^= 1 << random.below(8);
        }
        let single =
            read(&bytes, SINGLE_THREAD).map(|set| set.keys).map_err(|error| error.to_string());
        let parallel = read(&bytes, Parallelism { workers: 3, batch_bytes: 300 });
        let parallel = parallel.map(|set| set.keys).map_err(|error| error.to_string());
        // For a duplicate key, thread timing determines which copy is reported.
        if [&single, &parallel]
            .iter()
            .any(|end| matches!(end, Err(text) if text.contains("duplicate key")))
        {
            continue;
        }
        assert_eq!(parallel, single);
        faults += u32::from(single.is_err());
    }
    assert!(faults > 50, "{faults} faults");
}

#[test]
fn duplicate_key_is_rejected() {
    let mut writer = Writer::begin(Vec::new(), Options::default()).unwrap();
    for db in [0, 1, 0] {
        writer.select(db, 1, 0).unwrap();
        writer.string(b"k", StringRef::Int(1), &Attributes::default()).unwrap();
    }
    let bytes = writer.finish().unwrap();
    for workers in [0, 2] {
        let error = read(&bytes, Parallelism { workers, batch_bytes: 1 }).unwrap_err().to_string();
        assert!(error.contains("duplicate key \"k\""), "{error}");
    }
}

#[test]
fn a_load_waits_for_each_key() {
    const KEYS: u64 = 100;
    let bytes = sample(KEYS);
    let settings = conf::Settings::default();
    settings.key_load_delay.set(500);
    let delayed = LoadOptions { delay: Some(&settings.key_load_delay), ..options() };
    for workers in [0, 3] {
        let parallelism = Parallelism { workers, ..SINGLE_THREAD };
        let began = base::clock::monotonic();
        let loaded = read_parallel(Loader::new(&bytes[..]), delayed, parallelism, &mut |_| {});
        // There are three databases, and expired keys count too. The clock has millisecond resolution.
        let waited_ms = base::clock::monotonic().since(began).0;
        assert!(waited_ms >= 3 * KEYS * 500 / 1000 - 1, "{workers}: {waited_ms}");
        assert_eq!(content(&loaded.unwrap().0), content(&read(&bytes, SINGLE_THREAD).unwrap()));
    }
    // Without cancellation, this load would take days.
    settings.key_load_delay.set(i64::from(i32::MAX));
    let given_up = AtomicBool::new(true);
    let options = LoadOptions { given_up: Some(&given_up), ..delayed };
    read_parallel(Loader::new(&bytes[..]), options, SINGLE_THREAD, &mut |_| {}).unwrap();
}

/// Covers an invalid hash listpack, a set with a duplicate member, an empty list, and a stream with a wrong length.
#[test]
fn corrupt_value_does_not_affect_other_keys() {
    let mut writer = Writer::begin(Vec::new(), Options::default()).unwrap();
    writer.select(0, 5, 0).unwrap();
    writer.string(b"first", StringRef::Bytes(b"here"), &Attributes::default()).unwrap();
    let block = b"\x10\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\0\x1d\x1d\0\0\0\x0a\0\x01\x01\0\x01\x01\x01\x81f\x02\0\x01\x02\x01\0\x01\0\x01\x81v\x02\x04\x01\xff";
    let stream = [&b"\x13\x01s\x01"[..], block, &[3, 1, 0, 1, 0, 0, 0, 3, 0]].concat();
    for record in
        [&b"\x10\x04hash\x03odd"[..], b"\x02\x03set\x02\x01a\x01a", b"\x01\x04list\x00", &stream]
    {
        writer.records(record).unwrap();
    }
    writer.string(b"last", StringRef::Bytes(b"here"), &Attributes::default()).unwrap();
    let bytes = writer.finish().unwrap();
    for parallelism in [SINGLE_THREAD, Parallelism { workers: 2, batch_bytes: 1 }] {
        let set = read(&bytes, parallelism).unwrap();
        assert_eq!((set.keys, set.empty, set.lost), (4, 1, 1));
        let keys: Vec<_> = content(&set).into_keys().map(|(_, key)| key).collect();
        assert_eq!(keys, [&b"first"[..], b"last", b"s", b"set"]);
    }
}

#[test]
fn corrupt_snapshot_is_rejected_entirely() {
    let sound = sample(60);
    let read = |bytes: &[u8]| {
        let options = LoadOptions { checksum: true, ..options() };
        read_parallel(Loader::new(bytes), options, SINGLE_THREAD, &mut |_| {}).map(|(set, ..)| set)
    };
    read(&sound).unwrap();
    for at in (9..sound.len()).step_by(7) {
        let mut damaged = sound.clone();
        damaged[at] ^= 0x10;
        assert!(read(&damaged).is_err(), "byte {at}");
        assert!(read(&sound[..at]).is_err(), "cut at {at}");
    }
}
