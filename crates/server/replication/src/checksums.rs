//! Stream checksums, which verify that a replica has the same stream as the primary that it resumes from.

use base::Offset;
use oplog::{Log, SEGMENT_BYTES};
use psync::StreamChecksum;

/// Lengths, in blocks, of the recent ranges for which a replica sends checksums, in addition to its entire range. A
/// primary with a shorter checksum history can compare one of these.
const BLOCKS: [u64; 2] = [64, 1];

/// Returns the checksums of the ranges that extend to the end of `log`.
pub(super) fn of_all(log: &Log) -> Vec<StreamChecksum> {
    let first = log.summed_from();
    let to = log.end();
    let block = SEGMENT_BYTES as u64;
    let last = to.0 - to.0 % block;
    let parts = BLOCKS.map(|blocks| Offset(last.saturating_sub(blocks * block)));
    let shorter = parts.into_iter().filter(|&from| from > first);
    let sum = |from| Some(StreamChecksum { from, to, sum: log.sum(from, to)? });
    std::iter::once(first).chain(shorter).filter_map(sum).collect()
}

/// Returns whether the stream in `log` differs from any of the checksums in `sums`.
pub(super) fn differ(log: &Log, sums: &[StreamChecksum]) -> bool {
    // A range that this log no longer covers cannot be compared, and is no evidence of a difference.
    sums.iter()
        .any(|claimed| log.sum(claimed.from, claimed.to).is_some_and(|sum| sum != claimed.sum))
}
