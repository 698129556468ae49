//! The dataset of the tier benchmark: incompressible values that depend on their key and a version.

use base::random::Random;
use harness::failure::{Failure, Outcome, ensure};
use harness::wait;
use harness::wire::Wire;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

/// The size of a value.
pub(super) const VALUE_BYTES: u64 = 1024;
/// The timeout of every step.
pub(super) const LIMIT_MS: u64 = 900_000;
/// The pipeline depth.
const BATCH: u64 = 128;
/// The pause between two batches of the background writer, which yields up to 5,000 writes per second.
const WRITER_PAUSE: Duration = Duration::from_millis(25);

pub(super) fn connect(port: u16) -> Outcome<Wire> {
    Wire::open(port, LIMIT_MS, None)
}

fn key(number: u64) -> Vec<u8> {
    format!("key:{number:012}").into_bytes()
}

fn value(number: u64, version: u64) -> Vec<u8> {
    let mut random = Random::from_seed(number << 8 | version);
    (0..VALUE_BYTES / 8).flat_map(|_| random.next_u64().to_le_bytes()).collect()
}

fn sets(numbers: impl Iterator<Item = u64>, version: u64) -> Vec<Vec<Vec<u8>>> {
    numbers.map(|number| vec![b"SET".to_vec(), key(number), value(number, version)]).collect()
}

/// Sets each of `keys` keys once, in a scattered order that depends on `version`.
pub(super) fn write(port: u16, keys: u64, version: u64) -> Outcome {
    // Each step is a prime, so the positions are a permutation.
    let step = [1, 15_485_863, 32_452_843, 49_979_687][usize::try_from(version % 4)?];
    let mut wire = connect(port)?;
    for start in (0..keys).step_by(usize::try_from(BATCH)?) {
        let numbers = (start..keys.min(start + BATCH)).map(|at| at * step % keys);
        let replies = wire.replies(sets(numbers, version).iter())?;
        for reply in &replies {
            if let Some(error) = reply.as_error() {
                return Err(Failure::new(format!("SET: {error}")));
            }
        }
    }
    Ok(())
}

/// Checks that every key has the value of `version`.
pub(super) fn verify(port: u16, keys: u64, version: u64) -> Outcome {
    let mut wire = connect(port)?;
    for start in (0..keys).step_by(usize::try_from(BATCH)?) {
        let numbers = start..keys.min(start + BATCH);
        let gets: Vec<_> =
            numbers.clone().map(|number| vec![b"GET".to_vec(), key(number)]).collect();
        for (number, reply) in numbers.zip(wire.replies(gets.iter())?) {
            let is_right = reply.as_bytes() == Some(&value(number, version));
            ensure(is_right, || format!("key {number} has a wrong value"))?;
        }
    }
    Ok(())
}

/// Runs `work` while a client sets random keys to the values of `version`.
pub(super) fn under_writes<T>(
    port: u16,
    keys: u64,
    version: u64,
    work: impl FnOnce() -> Outcome<T>,
) -> Outcome<T> {
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let writer = scope.spawn(|| -> Outcome {
            let mut wire = connect(port)?;
            let mut random = Random::from_seed(version);
            while !is_over.load(Ordering::Acquire) {
                // Error replies are expected after a switchover.
                wire.replies(sets((0..BATCH).map(|_| random.below(keys)), version).iter())?;
                wait::pause(WRITER_PAUSE);
            }
            Ok(())
        });
        let result = work();
        is_over.store(true, Ordering::Release);
        writer.join().map_err(|_| Failure::new("the writer panicked"))??;
        result
    })
}
