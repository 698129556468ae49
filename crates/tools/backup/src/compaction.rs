//! Merges the small segments of a log into larger ones.
//!
//! Time is divided into aligned windows at three levels. The segments of a window are merged once the window is over, so a
//! byte is rewritten at most three times and a day of log ends up in 24 objects, or in one for about every 64 MB. The levels
//! follow Litestream's design. A write-once bucket retains the merged segments, so it has only one level, which doubles the log.
//!
//! Invariant: a segment is removed only after another segment that contains its range is durable. A compaction can therefore
//! be killed at any point, and can run concurrently with readers and with another compaction.

use crate::archive::{Gap, Index};
use crate::replay;
use crate::segment::{Segment, SegmentWriter};
use crate::store::Store;
use base::{Millis, Offset};
use std::io::{self, BufWriter};

/// The lengths of the windows, longest first. Each is a multiple of the next.
const WINDOWS_MS: [u64; 3] = [3_600_000, 300_000, 10_000];
/// The length of the windows in a write-once bucket.
const WRITE_ONCE_WINDOW_MS: u64 = 300_000;
/// How long after the end of a window its last segment may still be uploading.
const GRACE_MS: u64 = 10_000;
/// Segments are not merged beyond this many stream bytes.
const MERGED_BYTES_MAX: u64 = 64 << 20;
/// The size of the writes to the store.
const BUFFER_BYTES: usize = 256 << 10;

/// Compacts the log that starts at `start` in the backup whose directory is `store`, as of the Unix time `now`.
pub(crate) fn run(store: &Store, start: Offset, now: Millis) -> io::Result<()> {
    let index = Index::load(store)?;
    let cover = index.cover(start);
    if store.is_write_once() {
        let groups = groups(&cover, &[WRITE_ONCE_WINDOW_MS], now);
        return groups.into_iter().try_for_each(|group| merge(store, group));
    }
    // These remain from an interrupted compaction.
    let is_redundant = |segment: &&Segment| {
        let outer = cover.get(cover.partition_point(|outer| outer.to < segment.to));
        outer.is_some_and(|outer| outer.from <= segment.from && outer != *segment)
    };
    store.remove(index.segments.iter().filter(is_redundant).map(Segment::to_string))?;
    for group in groups(&cover, &WINDOWS_MS, now) {
        merge(store, group)?;
        store.remove(group.iter().map(Segment::to_string))?;
    }
    let gaps = Gap::merge(index.gaps.clone());
    for gap in gaps.iter().filter(|gap| !index.gaps.contains(gap)) {
        store.put(&gap.name(), b"")?;
    }
    store.remove(index.gaps.iter().filter(|gap| !gaps.contains(gap)).map(|gap| gap.name()))
}

/// The runs of consecutive segments to merge.
fn groups<'c>(cover: &'c [Segment], windows_ms: &[u64], now: Millis) -> Vec<&'c [Segment]> {
    // The longest window around a segment that is over.
    let window = |segment: &Segment| {
        let windows = windows_ms.iter().map(|&len| (segment.time.0 / len, len));
        windows.into_iter().find(|(number, len)| {
            (number + 1).saturating_mul(*len).saturating_add(GRACE_MS) <= now.0
        })
    };
    let mut bytes = 0;
    let belong_together = |previous: &Segment, next: &Segment| {
        bytes += previous.len();
        let is_same = window(next).is_some() && window(previous) == window(next);
        let belongs = is_same && bytes + next.len() <= MERGED_BYTES_MAX;
        bytes *= u64::from(belongs);
        belongs
    };
    cover.chunk_by(belong_together).filter(|group| group.len() > 1).collect()
}

fn merge(store: &Store, group: &[Segment]) -> io::Result<()> {
    let (Some(first), Some(last)) = (group.first(), group.last()) else { return Ok(()) };
    let merged = Segment::new(first.from, last.to, last.time);
    let name = merged.to_string();
    let write = || {
        let output =
            BufWriter::with_capacity(BUFFER_BYTES, store.create(&name, Some(merged.len()))?);
        let mut writer = SegmentWriter::new(output, merged.from)?;
        replay::read(store, group, merged.from..merged.to, |chunk| {
            writer.chunk(chunk.time, chunk.bytes)
        })?;
        let upload = writer.finish()?.into_inner().map_err(io::IntoInnerError::into_error)?;
        store.finish_once(&name, upload)
    };
    write().map_err(|error| store.failed("write", &name, &error))
}

#[cfg(test)]
mod tests;
