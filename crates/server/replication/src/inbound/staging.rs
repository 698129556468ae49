//! Decides where a primary's snapshot waits until it is complete: in memory next to the old dataset, or in a file.

use base::disk::Scratch;
use conf::DisklessLoad;
use engine::Node;
use engine::memory::usage::used_memory;
use std::io::{self, BufWriter, Read, Write};
use std::path::PathBuf;
use std::sync::atomic::Ordering::Relaxed;

/// The length of the start of a snapshot that has the primary's memory usage.
const HEAD_BYTES: u64 = 256;
/// Dropping a smaller dataset frees too little to justify rejecting reads.
const DROPPED_BYTES_MIN: u64 = 8 << 20;
/// The size of the writes to the file.
const WRITE_BYTES: usize = 256 << 10;

/// Whether both datasets fit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fit {
    Yes,
    /// They exceed `maxmemory`, but not the limit of the process.
    OverMaxmemory,
    No,
}

/// Returns a file for the snapshot in `input`, unless both datasets fit. Appends the bytes that it reads to `head`.
///
/// # Errors
/// Returns an error if `input` fails, or the file is indispensable and cannot be created.
pub(super) fn file_if_needed(
    node: &Node,
    input: &mut impl Read,
    head: &mut Vec<u8>,
) -> io::Result<Option<Box<dyn Scratch>>> {
    let used_bytes = used_memory();
    let old_bytes = used_bytes.saturating_sub(node.telemetry().stats().startup_memory());
    if !node.role().is_replica() || old_bytes < DROPPED_BYTES_MIN {
        return Ok(None);
    }
    let (fit, new_bytes) = if let Some(tier) = node.tier() {
        // The load moves both datasets to disk. Only the size of the old one is known.
        let stats = tier.store().stats();
        let capacity = tier.store().capacity_bytes();
        let bytes = stats.live_bytes.load(Relaxed) + used_bytes;
        let both = stats.file_bytes.load(Relaxed) + used_bytes + bytes;
        (if both <= capacity - capacity / 8 { Fit::Yes } else { Fit::No }, bytes)
    } else {
        input.take(HEAD_BYTES).read_to_end(head)?;
        let bytes = rdb::Fields::of_head(&head[..]).0.used_memory.unwrap_or(old_bytes);
        (fit_in_memory(node, used_bytes.saturating_add(bytes)), bytes)
    };
    // A voter or a standby primary may have to take over at any time, so it gives up its data only to avoid being killed.
    let stays_ready =
        node.settings().lossless.get() || node.role().is_voter() || node.role().is_standby();
    if fit == Fit::Yes || fit == Fit::OverMaxmemory && stays_ready || node.data().key_count() == 0 {
        return Ok(None);
    }
    let disk = node.persistence().disk();
    let directory = PathBuf::from(node.settings().dir.string());
    if fit == Fit::OverMaxmemory {
        // The file is only preferable here. Both datasets fit into the process, so a disk problem does not fail the
        // sync.
        let has_space = disk.free_bytes(&directory).is_ok_and(|free| free >= new_bytes);
        return Ok(has_space.then(|| disk.scratch(&directory).ok()).flatten());
    }
    disk.scratch(&directory).map(Some).map_err(|error| file_error(&error))
}

fn fit_in_memory(node: &Node, bytes: u64) -> Fit {
    let maxmemory = node.settings().maxmemory.count();
    let retains_old = node.settings().repl_diskless_load.get() == DisklessLoad::Swapdb;
    match () {
        () if !node.fits_in_process(bytes) => Fit::No,
        () if maxmemory > 0 && bytes > maxmemory && !retains_old => Fit::OverMaxmemory,
        () => Fit::Yes,
    }
}

fn file_error(error: &io::Error) -> io::Error {
    io::Error::other(format!(
        "there is no room for both datasets, and the snapshot cannot be stored in dir: {error}. Free disk space there"
    ))
}

/// A reader that copies its input to a file.
pub(super) struct Tee<R> {
    input: R,
    file: BufWriter<Box<dyn Scratch>>,
}

impl<R> Tee<R> {
    pub(super) fn new(input: R, file: Box<dyn Scratch>) -> Tee<R> {
        Tee { input, file: BufWriter::with_capacity(WRITE_BYTES, file) }
    }

    /// Returns the file, positioned at its start.
    pub(super) fn finish(self) -> io::Result<Box<dyn Scratch>> {
        let mut file = self.file.into_inner().map_err(|error| file_error(error.error()))?;
        file.flush().and_then(|()| file.rewind()).map_err(|error| file_error(&error))?;
        Ok(file)
    }
}

impl<R: Read> Read for Tee<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.input.read(out)?;
        let bytes = out.get(..count).unwrap_or_default();
        self.file.write_all(bytes).map_err(|error| file_error(&error))?;
        Ok(count)
    }
}
