//! Feeds malformed snapshots to the loader, which must not panic or allocate out of proportion to the input. The
//! allocator measures each thread's allocations.

#![allow(clippy::unwrap_used, reason = "a setup failure should fail the test")]

mod corpus;
mod reading;

use base::Millis;
use base::random::Random;
use corpus::{mutate, samples, times};
use rdb::{Attributes, Encoder, LoadError, Loader, Options, StringRef, Writer};
use reading::{in_pieces, one_by_one};
use tikv_jemalloc_ctl::thread;
use tikv_jemallocator::Jemalloc;

#[global_allocator]
static ALLOCATOR: Jemalloc = Jemalloc;

/// The number of corrupt snapshots.
const MUTATIONS: u64 = 50_000;

/// The allocation budget per input byte, and the fixed budget per input.
const PER_BYTE: u64 = 16;
const FIXED_BUDGET: u64 = 1024 * 1024;

/// Loads all of `bytes`. Returns the number of items, the result, and the number of bytes allocated, including freed
/// ones.
fn load(bytes: &[u8]) -> (u64, Result<(), LoadError>, u64) {
    let allocated = thread::allocatedp::read().unwrap();
    let before = allocated.get();
    let mut loader = Loader::new(bytes).verify_checksum(false);
    let mut items = 0;
    let result = loop {
        match loader.next_item() {
            Ok(Some(_)) => items += 1,
            Ok(None) => break Ok(()),
            Err(error) => break Err(error),
        }
    };
    (items, result, allocated.get() - before)
}

/// Returns a snapshot with every record type and string encoding that the loader supports.
fn sample() -> Vec<u8> {
    let mut writer = Writer::begin(Vec::new(), Options::default()).unwrap();
    writer.aux(b"redis-ver", StringRef::Bytes(b"7.2.4")).unwrap();
    writer
        .function(b"#!lua name=l\nredis.register_function('f', function() return 1 end)")
        .unwrap();
    writer.records(b"\xf2\x07\x02\x03age\x04name").unwrap();
    writer.select(0, 5, 1).unwrap();
    let attributes = Attributes {
        expire_at: Some(Millis(4_102_444_800_000)),
        lru_idle_s: Some(100),
        lfu_frequency: Some(7),
    };
    let long = "one two three four ".repeat(20);
    for (key, value) in [("a", "1"), ("b", "-300"), ("c", "70000"), ("d", "text"), ("e", &long)] {
        writer.string(key.as_bytes(), StringRef::Bytes(value.as_bytes()), &attributes).unwrap();
    }
    let module = b"\x07\x03doc\x81\x45\xe2\x52\x38\xdf\x91\x2c\x03\x05\x03abc\x02\x07\x03ffff\x00";
    writer.records(module).unwrap();
    writer.records(b"\xf7\x81\x45\xe2\x52\x38\xdf\x91\x2c\x03\x02\x02\x04dddddddd\x00").unwrap();
    writer.records(b"\xf4\x41\x00\x02\x01").unwrap();
    for sample in samples() {
        // Long samples would absorb most of the mutations.
        if sample.value.len() < 400 && sample.version < 80 {
            let key = corpus::text(sample.name.as_bytes());
            writer.records(&[&[sample.kind], &key[..], &sample.value].concat()).unwrap();
        }
    }
    // A hash that uses a template, and module metadata for a key that is never evicted.
    writer.records(b"\x20\x01h\x07\x01a\x01b").unwrap();
    writer.records(b"\xf1\xf3\x01abcd\x05\x01x\x00\x00\x01k\x01v").unwrap();
    writer.select(9, 1, 0).unwrap();
    writer.string(b"last", StringRef::Int(i64::MAX), &Attributes::default()).unwrap();
    let mut bytes = writer.finish().unwrap();
    // Newer record types are accepted only under a newer version.
    bytes.splice(..9, *b"REDIS0017");
    bytes
}

#[test]
fn corrupt_snapshots_neither_panic_nor_overallocate() {
    let sample = sample();
    let (whole, result, _) = load(&sample);
    result.unwrap();
    assert!(whole > 55, "{whole} items");
    let mut random = Random::from_seed(2);
    let mut refused = 0;
    let mut partly = 0;
    let rounds = times(MUTATIONS);
    for _ in 0..rounds {
        let mut bytes = sample.clone();
        // Keep the header intact, or loading would stop immediately.
        mutate(&mut bytes, 9, &mut random);
        let (items, result, allocated) = load(&bytes);
        let limit = PER_BYTE * bytes.len() as u64 + FIXED_BUDGET;
        assert!(allocated <= limit, "{allocated} bytes allocated for {bytes:02x?}");
        refused += u64::from(result.is_err());
        partly += u64::from(result.is_err() && items > 2);
    }
    // The mutations reach deep: many inputs fail only after several items, and some are still valid.
    assert!(partly > rounds / 4 && refused < rounds, "{partly} partly, {refused} refused");
}

#[test]
fn chunked_reading_matches_sequential_reading() {
    let sample = sample();
    let mut random = Random::from_seed(3);
    for round in 0..times(MUTATIONS / 25) {
        let mut bytes = sample.clone();
        if round > 0 {
            mutate(&mut bytes, 9, &mut random);
        }
        let expected = one_by_one(&bytes);
        for len in [1, 100, 1 << 20] {
            let found = in_pieces(&bytes, len);
            assert_eq!(found, expected, "{bytes:02x?}");
        }
    }
}

#[test]
fn declared_lengths_are_not_preallocated() {
    let promise = |len: u32| [&[0x80][..], &len.to_be_bytes()].concat();
    let many = promise(512 * 1024 * 1024);
    let rows = [
        [b"\x00".to_vec(), many.clone()].concat(),
        [b"\x00\x01k".to_vec(), many.clone()].concat(),
        [b"\x00\x01k\xc3".to_vec(), many.clone(), many.clone()].concat(),
        [b"\x00\x01k\xc3\x0a".to_vec(), many.clone(), vec![0xe0; 10]].concat(),
        [b"\xfa".to_vec(), many.clone()].concat(),
        [b"\xf5".to_vec(), many.clone()].concat(),
        [b"\xfb".to_vec(), many.clone(), many.clone()].concat(),
    ];
    for row in rows {
        let (_, result, allocated) = load(&[b"REDIS0009", &row[..]].concat());
        assert!(result.is_err());
        assert!(allocated <= FIXED_BUDGET, "{allocated} bytes allocated for {row:02x?}");
    }
}

#[test]
fn long_strings_cost_little_more_than_themselves() {
    let mut bytes = b"REDIS0009".to_vec();
    let noise: Vec<u8> = {
        let mut random = Random::from_seed(1);
        (0..4 * FIXED_BUDGET / 8).flat_map(|_| random.next_u64().to_le_bytes()).collect()
    };
    let value = StringRef::Bytes(&noise);
    Encoder::new(true).encode_string_key(&mut bytes, b"k", value, &Attributes::default());
    let whole = bytes.len();
    for len in [whole, whole / 2] {
        let (_, _, allocated) = load(&bytes[..len]);
        assert!(
            allocated <= 4 * len as u64 + FIXED_BUDGET,
            "{allocated} bytes allocated for {len}"
        );
    }
}
