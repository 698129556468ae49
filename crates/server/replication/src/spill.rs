//! Decides when the stream of lagging replicas is spilled to disk, and how much of it (`repl-spill-size`).
//!
//! The disk is shared with snapshots and the append-only file, and the server rejects writes if those find it full.

use conf::ClassLimit;

/// The lag up to which the disk is not used. A replica with a lower output limit is disconnected, as in Redis.
const IN_MEMORY_BYTES: u64 = 64 << 20;
/// The files may use the disk space that would be free without them, divided by this number.
const DISK_SHARE: u64 = 4;

/// Returns the lag at which spilling starts, or `None` if `size` does not exceed the `hard` memory limit.
///
/// The threshold is well below that limit, because the disk writer must first catch up with the stream.
/// It is at most `ceiling`.
pub(super) fn begins_at(size: u64, hard: u64, limits: &ClassLimit, ceiling: u64) -> Option<u64> {
    let soft = if limits.soft_bytes == 0 { u64::MAX } else { limits.soft_bytes };
    (size > hard).then(|| (hard / 4).min(soft).max(IN_MEMORY_BYTES).min(ceiling))
}

/// Returns the maximum size of the files, given their current size `held` and the `free` disk space, in bytes.
pub(super) fn capacity(size: u64, held: u64, free: u64) -> u64 {
    size.min(free.saturating_add(held) / DISK_SHARE)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1 << 20;

    #[test]
    fn spilling_starts_before_either_limit_is_reached() {
        for (size, hard, soft, expected) in [
            (8192, 256, 64, Some(64)),
            (8192, 2048, 0, Some(512)),
            (8192, 2048, 100, Some(100)),
            (8192, 100, 10, Some(64)),
            (8192, 8192, 64, None),
            (0, 256, 64, None),
        ] {
            let limits = ClassLimit { soft_bytes: soft * MB, ..ClassLimit::default() };
            let expected = expected.map(|at| at * MB);
            assert_eq!(
                begins_at(size * MB, hard * MB, &limits, u64::MAX),
                expected,
                "{size} {hard} {soft}"
            );
        }
    }

    #[test]
    fn a_small_memory_budget_lowers_the_threshold() {
        for (ceiling, expected) in [(8, 8), (24, 24), (4096, 64)] {
            let found = begins_at(8192 * MB, 256 * MB, &ClassLimit::default(), ceiling * MB);
            assert_eq!(found, Some(expected * MB), "{ceiling} MB");
        }
    }

    #[test]
    fn most_of_the_disk_is_left_to_others() {
        for (held, free, expected) in [
            (0, 100_000, 8000),
            (0, 4000, 1000),
            // Space used by the spill files does not reduce their share; space used by other files does.
            (900, 3100, 1000),
            (900, 1100, 500),
            (0, 0, 0),
        ] {
            assert_eq!(capacity(8000, held, free), expected, "{held} {free}");
        }
    }
}
