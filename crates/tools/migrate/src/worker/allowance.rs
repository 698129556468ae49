//! Limits the memory that the reads of a worker take on its origin primary.
//!
//! Redis serializes all keys of a pipeline before it sends the first, and those replies count toward `maxmemory`. A cache
//! evicts as many bytes as they exceed that limit by.

use client::info;

/// The size of a batch, and the fraction of `maxmemory` that it may take.
const BATCH_BYTES_MAX: u64 = 1 << 20;
const BATCH_DIVISOR: u64 = 100;
/// The fraction of `maxmemory` by which a single key may exceed the free memory of a cache. A payload is smaller than its key.
const KEY_DIVISOR: u64 = 20;
/// The least size that is assumed for a key that the server does not measure.
const ASSUMED_BYTES_MIN: u64 = 32 << 10;

/// The memory that a server can spare, in bytes.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Allowance {
    /// A batch exceeds this only if it has one key.
    pub(super) batch_bytes: u64,
    pub(super) key_bytes: u64,
}

impl Allowance {
    /// Derives the allowance from the INFO memory of a server.
    pub(super) fn of(memory: &str) -> Allowance {
        let bytes = |name| info::number(memory, name).unwrap_or(0).unsigned_abs();
        let maxmemory = bytes("maxmemory");
        if maxmemory == 0 {
            return Allowance { batch_bytes: BATCH_BYTES_MAX, key_bytes: u64::MAX };
        }
        let used_bytes = bytes("used_memory").saturating_sub(bytes("mem_not_counted_for_evict"));
        let key_bytes = match info::field(memory, "maxmemory_policy") {
            None | Some("noeviction") => u64::MAX,
            Some(_) => maxmemory.saturating_sub(used_bytes) + maxmemory / KEY_DIVISOR,
        };
        Allowance { batch_bytes: BATCH_BYTES_MAX.min(maxmemory / BATCH_DIVISOR), key_bytes }
    }

    /// Returns the number of keys in the next batch, given the `sizes` of the remaining ones.
    pub(super) fn batch_len(&self, sizes: impl Iterator<Item = u64>) -> usize {
        let mut total_bytes = 0;
        let fitting = sizes.take_while(|bytes| {
            total_bytes += bytes;
            total_bytes <= self.batch_bytes
        });
        fitting.count().max(1)
    }
}

/// The size that is assumed for the keys of a server without MEMORY USAGE.
pub(super) struct AssumedSize(u64);

impl AssumedSize {
    pub(super) const INITIAL: AssumedSize = AssumedSize(BATCH_BYTES_MAX);

    pub(super) fn bytes(&self) -> u64 {
        self.0
    }

    /// Adapts to a batch whose largest payload has `bytes`. The size rises at once, and falls gradually.
    pub(super) fn note_batch(&mut self, bytes: u64) {
        self.0 = bytes.max(self.0 / 2).max(ASSUMED_BYTES_MIN);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_cache_limits_single_keys() {
        let of = |maxmemory: u64, policy: &str| {
            Allowance::of(&format!(
                "used_memory:9500\r\nmem_not_counted_for_evict:500\r\nmaxmemory:{maxmemory}\r\nmaxmemory_policy:{policy}\r\n"
            ))
        };
        assert_eq!(of(0, "allkeys-lru"), Allowance { batch_bytes: 1 << 20, key_bytes: u64::MAX });
        assert_eq!(of(10_000, "noeviction"), Allowance { batch_bytes: 100, key_bytes: u64::MAX });
        assert_eq!(of(10_000, "allkeys-lru"), Allowance { batch_bytes: 100, key_bytes: 1_500 });
        assert_eq!(of(8_000, "volatile-lfu"), Allowance { batch_bytes: 80, key_bytes: 400 });
    }

    #[test]
    fn a_batch_ends_before_the_key_that_does_not_fit() {
        let allowance = Allowance { batch_bytes: 100, key_bytes: u64::MAX };
        for (sizes, len) in [(&[40, 60, 1][..], 2), (&[1, 500, 1], 1), (&[500, 1], 1), (&[0, 0], 2)]
        {
            assert_eq!(allowance.batch_len(sizes.iter().copied()), len, "{sizes:?}");
        }
    }
}
