//! Feeds malformed AOFs and manifests to the readers, which must not panic or allocate out of proportion to the input.
//! The allocator measures each thread's allocations.

#![allow(clippy::unwrap_used, reason = "a setup failure should fail the test")]

use aof::StreamPosition;
use aof::{Appender, Manifest, survey};
use base::disk::memory::MemoryDisk;
use base::random::Random;
use base::{Offset, RunId};
use std::path::Path;
use tikv_jemalloc_ctl::thread;
use tikv_jemallocator::Jemalloc;

#[global_allocator]
static ALLOCATOR: Jemalloc = Jemalloc;

/// The number of corrupt inputs in a short run and in a long run.
const MUTATIONS: [u64; 2] = [50_000, 1_000_000];
/// The allocation budget per input byte, and the fixed budget per input.
const PER_BYTE: u64 = 16;
const FIXED_BUDGET: u64 = 1024 * 1024;

fn mutations() -> u64 {
    MUTATIONS[usize::from(std::env::var_os("PROPTEST_CASES").is_some())]
}

/// Randomly flips, truncates, inserts and repeats bytes.
fn mutate(bytes: &mut Vec<u8>, random: &mut Random) {
    const BYTES: &[u8] = b"*$#\r\n0123456789-\0\xffSUMTS: abfile\"\\";
    for _ in 0..=random.below(3) {
        let at = usize::try_from(random.below(bytes.len() as u64 + 1)).unwrap();
        let random_byte = BYTES[usize::try_from(random.below(BYTES.len() as u64)).unwrap()];
        match random.below(5) {
            0 => bytes.truncate(at),
            1 => bytes.insert(at, random_byte),
            2 => {
                let end = (at + 40).min(bytes.len());
                let piece = bytes[at..end].to_vec();
                bytes.splice(at..at, piece);
            }
            _ => {
                if let Some(byte) = bytes.get_mut(at) {
                    *byte = random_byte;
                }
            }
        }
    }
}

/// Returns a file as Redoubt writes it, with checksums, timestamps and a transaction.
fn sample() -> Vec<u8> {
    let disk = MemoryDisk::default();
    let path = Path::new("/d/a");
    let mut appender = Appender::create(&disk, path).unwrap();
    for number in 0..6_u64 {
        let piece = format!(
            "#TS:17958673{number}0\r\n*2\r\n$6\r\nSELECT\r\n$1\r\n{number}\r\n*1\r\n$5\r\nMULTI\r\n\
             *3\r\n$3\r\nset\r\n$1\r\nx\r\n$3\r\n10{number}\r\n*1\r\n$4\r\nEXEC\r\n"
        );
        appender.write(piece.as_bytes()).unwrap();
        if number % 2 == 0 {
            appender.seal(StreamPosition::new(RunId::zero(), Offset(number))).unwrap();
            appender.sync().unwrap();
        }
    }
    disk.bytes(path).unwrap()
}

/// Asserts that `read` stays within the allocation budget for `bytes`.
fn check(bytes: &[u8], read: impl FnOnce(&[u8])) {
    let allocated = thread::allocatedp::read().unwrap();
    let before = allocated.get();
    read(bytes);
    let spent = allocated.get() - before;
    let allowed = PER_BYTE * bytes.len() as u64 + FIXED_BUDGET;
    assert!(spent <= allowed, "{spent} bytes for {}: {}", bytes.len(), bytes.escape_ascii());
}

#[test]
fn corrupt_files_are_read_up_to_their_valid_prefix() {
    let sample = sample();
    let mut random = Random::from_seed(1);
    let mut whole = 0;
    let mut damaged = 0;
    for _ in 0..mutations() {
        let mut bytes = sample.clone();
        mutate(&mut bytes, &mut random);
        check(&bytes, |bytes| {
            let found = survey(bytes, 0, None, None);
            assert!(found.valid_until <= bytes.len() as u64);
            let kept = &bytes[..usize::try_from(found.valid_until).unwrap()];
            let again = survey(kept, 0, None, None);
            if found.damage.is_some() {
                damaged += 1;
                assert!(again.damage.is_none(), "{found:?} {again:?} {}", bytes.escape_ascii());
            } else {
                whole += 1;
            }
        });
    }
    assert!(whole > 0 && damaged > whole, "{whole} and {damaged}");
}

#[test]
fn damaged_manifests_are_read_or_refused() {
    let sample = "file appendonly.aof.2.base.rdb seq 2 type b\nfile \"a \\n\\x01\" seq 1 type h\n\
                  file appendonly.aof.2.incr.aof seq 2 type i\nfile b seq 3 type i more words\n";
    let mut random = Random::from_seed(2);
    let mut read = 0;
    for _ in 0..mutations() {
        let mut bytes = sample.as_bytes().to_vec();
        mutate(&mut bytes, &mut random);
        check(&bytes, |bytes| {
            if let Ok(manifest) = Manifest::parse(bytes) {
                read += 1;
                let text = manifest.to_string();
                assert_eq!(Manifest::parse(text.as_bytes()).unwrap().to_string(), text);
            }
        });
    }
    assert!(read > 0);
}
