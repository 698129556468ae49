//! Measures direct reads from a disk, which bound the speed of tiered storage.

use crate::report::float;
use base::clock;
use base::disk::{BLOCK_BYTES, BlockFile, Disk, SystemDisk};
use base::random::Random;
use harness::failure::{Failure, Outcome};
use std::path::Path;
use std::{io, thread};

/// The size of one write.
const WRITE_BYTES: usize = 1 << 20;
/// The number of writes.
const WRITES: u64 = 512;
/// The number of concurrent reads, as in the server.
const THREADS: u64 = 16;

/// The speed of random reads of one block.
pub(super) struct DiskSpeed {
    pub(super) reads_per_s: f64,
    /// The mean duration of a read without concurrency.
    pub(super) latency_us: f64,
}

/// Measures the file system of `directory`, for `span_ms` per result.
pub(super) fn measure(directory: &Path, span_ms: u64) -> Outcome<DiskSpeed> {
    let file = SystemDisk.block_file(directory)?;
    let mut buffer = vec![1; WRITE_BYTES + BLOCK_BYTES];
    for number in 0..WRITES {
        file.write_blocks(number * WRITE_BYTES as u64, aligned(&mut buffer))?;
    }
    let file = &*file;
    let latency_us = float(span_ms * 1000) / float(read(file, 0, span_ms)?);
    let reads = thread::scope(|scope| {
        let threads: Vec<_> =
            (1..=THREADS).map(|seed| scope.spawn(move || read(file, seed, span_ms))).collect();
        let joined = threads
            .into_iter()
            .map(|thread| thread.join().map_err(|_| Failure::new("a reader panicked")));
        joined.map(|reads| Ok(reads??)).sum::<Outcome<u64>>()
    })?;
    Ok(DiskSpeed { reads_per_s: float(reads) * 1000.0 / float(span_ms), latency_us })
}

/// Reads random blocks for `span_ms`, and returns their number.
fn read(file: &dyn BlockFile, seed: u64, span_ms: u64) -> io::Result<u64> {
    let mut random = Random::from_seed(seed);
    let mut buffer = vec![0; 2 * BLOCK_BYTES];
    let mut reads = 0;
    let end = clock::monotonic_us() + span_ms * 1000;
    let block = BLOCK_BYTES as u64;
    while clock::monotonic_us() < end {
        file.read_blocks(
            random.below(WRITES * WRITE_BYTES as u64 / block) * block,
            aligned(&mut buffer),
        )?;
        reads += 1;
    }
    Ok(reads)
}

/// Returns the aligned part of `buffer`, which is one block shorter.
fn aligned(buffer: &mut [u8]) -> &mut [u8] {
    let start = buffer.as_ptr().addr().wrapping_neg() % BLOCK_BYTES;
    let len = buffer.len() - BLOCK_BYTES;
    &mut buffer[start..start + len]
}
