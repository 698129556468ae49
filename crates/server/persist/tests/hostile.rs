//! Validates and builds malformed payloads and snapshots. No input may cause a panic or allocation out of proportion to
//! its size. Values that build are dumped and built again. The allocator measures each thread's allocations.

#![allow(clippy::unwrap_used, reason = "a setup failure should fail the test")]

#[path = "../../../storage/rdb/tests/corpus/mod.rs"]
mod corpus;

use base::random::Random;
use corpus::{mutate, samples, times, with_footer};
use engine::data::image::{self, Limits};
use engine::keys::kind_of;
use keyspace::Entry;
use persist::snapshot::{LoadOptions, read_dataset};
use rdb::{Encoder, payload, restore};
use tikv_jemalloc_ctl::thread;
use tikv_jemallocator::Jemalloc;
use values::ValueDigest;

#[global_allocator]
static ALLOCATOR: Jemalloc = Jemalloc;

/// The number of corrupt inputs.
const MUTATIONS: u64 = 50_000;

/// The allocation budget per input byte.
const PER_BYTE: u64 = 16;
/// The fixed allocation budget per input.
const FIXED_BUDGET: u64 = 1024 * 1024;

/// Runs `work` and returns the number of bytes that this thread allocated meanwhile, including freed ones.
fn allocated<T>(work: impl FnOnce() -> T) -> (T, u64) {
    let counter = thread::allocatedp::read().unwrap();
    let before = counter.get();
    let result = work();
    (result, counter.get() - before)
}

fn digest(entry: &Entry) -> String {
    image::digest(ValueDigest::new(kind_of(entry)), entry, rdb::DataTypes::default())
        .finish(false)
        .to_string()
}

#[test]
fn corrupt_payloads_neither_panic_nor_overallocate() {
    let samples = samples();
    let mut random = Random::from_seed(5);
    let mut built = 0;
    let limits = Limits::default();
    for round in 0..times(MUTATIONS) {
        let sample = &samples[usize::try_from(round % samples.len() as u64).unwrap()];
        let mut body = [&[sample.kind], &sample.value[..]].concat();
        mutate(&mut body, 0, &mut random);
        let payload = with_footer(body, sample.version);
        let (entry, bytes) = allocated(|| {
            let value = restore(&payload, true, true).ok()?;
            image::entry(b"k", value, None, &limits).ok().map(|built| built.entry)
        });
        let limit = PER_BYTE * payload.len() as u64 + FIXED_BUDGET;
        assert!(bytes <= limit, "{bytes} bytes allocated for {payload:02x?}");
        let Some(entry) = entry else { continue };
        built += 1;
        let dumped =
            payload::dump(&mut Encoder::new(true), image::saved(&entry, rdb::DataTypes::default()));
        let again = restore(&dumped, true, true).expect("a dumped value restores");
        let again = image::entry(b"k", again, None, &limits).expect("a dumped value restores");
        assert_eq!(again.repaired, None, "{payload:02x?} became {dumped:02x?}");
        let again = again.entry;
        assert_eq!(digest(&again), digest(&entry), "{payload:02x?} became {dumped:02x?}");
    }
    assert!(built > times(MUTATIONS) / 10, "{built} built");
}

#[test]
fn corrupt_snapshots_neither_panic_nor_overallocate() {
    /// The fixed cost of a dataset: 1024 shards, allocated before anything is read, and the worker queues.
    const DATA_SET: u64 = 1024 * 1024;
    let records: Vec<u8> = samples()
        .iter()
        .filter(|sample| sample.value.len() < 400 && sample.version < 80)
        .flat_map(|sample| {
            [&[sample.kind], &corpus::text(sample.name.as_bytes())[..], &sample.value].concat()
        })
        .collect();
    // Module auxiliary data and a module value, both of which are retained.
    let module = b"\xf7\x81\x45\xe2\x52\x38\xdf\x91\x2c\x03\x02\x01\x05\x03abc\x00\
        \x07\x06module\x81\x45\xe2\x52\x38\xdf\x91\x2c\x03\x05\x03abc\x03ffff\x04dddddddd\x01\x07\x00";
    let sound = corpus::file(17, &[records, module.to_vec()].concat());
    let options = LoadOptions { checksum: false, ..LoadOptions::default() };
    let (whole, ..) = read_dataset(&sound[..], options, |_| {}).unwrap();
    let mut random = Random::from_seed(6);
    let mut loaded = 0;
    for _ in 0..times(MUTATIONS / 50) {
        let mut bytes = sound.clone();
        mutate(&mut bytes, 9, &mut random);
        let (result, allocated) = allocated(|| read_dataset(&bytes[..], options, |_| {}));
        let limit = PER_BYTE * bytes.len() as u64 + FIXED_BUDGET + DATA_SET;
        assert!(allocated <= limit, "{allocated} bytes allocated for {bytes:02x?}");
        if let Ok((set, ..)) = result {
            assert!(set.keys <= whole.keys + 4);
            loaded += 1;
        }
    }
    assert!(loaded > 0);
}
