//! When the stream that replicas lack goes to disk without being asked for, and how much of it (`repl-spill-size`).
//!
//! The disk is not ours alone: saves and the append-only file need it, and the server takes no writes if they find it full.

use conf::ClassLimit;

/// What a replica may lack without a disk being touched. One whose output limit is lower is dropped, as in stock.
const IN_MEMORY_BYTES: u64 = 64 << 20;
/// The files take one part in so many of the room that the disk would have without them.
const DISK_SHARE: u64 = 4;

/// How much a replica has to lack; `None` if `size` is no more than the `hard` limit lets memory hold.
///
/// It is well below that limit, since the disk has to overtake the stream first.
pub(super) fn begins_at(size: u64, hard: u64, limits: &ClassLimit) -> Option<u64> {
    let soft = if limits.soft_bytes == 0 { u64::MAX } else { limits.soft_bytes };
    (size > hard).then(|| (hard / 4).min(soft).max(IN_MEMORY_BYTES))
}

/// How many bytes the files may have, which have `held` now and leave `free`.
pub(super) fn room(size: u64, held: u64, free: u64) -> u64 {
    size.min(free.saturating_add(held) / DISK_SHARE)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1 << 20;

    #[test]
    fn it_begins_before_either_limit_is_reached() {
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
            assert_eq!(begins_at(size * MB, hard * MB, &limits), expected, "{size} {hard} {soft}");
        }
    }

    #[test]
    fn most_of_the_disk_is_left_to_others() {
        for (held, free, expected) in [
            (0, 100_000, 8000),
            (0, 4000, 1000),
            // What the files take does not lessen their share; what others take does.
            (900, 3100, 1000),
            (900, 1100, 500),
            (0, 0, 0),
        ] {
            assert_eq!(room(8000, held, free), expected, "{held} {free}");
        }
    }
}
