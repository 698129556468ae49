//! A t-digest: sorted, merged centroids, followed by a buffer of new ones.
//!
//! Queries and the RDB format need the buffer merged, and the time of a merge affects later estimates. A read therefore
//! does not change the digest, but caches the merged form. The next write on a primary adopts that form and logs that it
//! did. A replica merges only when the log tells it to, so it stays equal to its primary, even if it started from a
//! snapshot with the merged form.

use super::centroid::{Centroid, EXACT_WEIGHT_MAX, compress, total_weight};
use super::estimate::Distribution;
use std::sync::OnceLock;
use values::Mover;

/// The highest compression whose capacity fits the 32-bit field of Redis.
pub(super) const COMPRESSION_MAX: u32 = (i32::MAX as u32 - 10) / 6;

/// The highest total weight. It leaves room for the rounding of weights, which are saved as doubles.
const WEIGHT_MAX: u64 = i64::MAX as u64 - (1 << 32);

#[derive(Debug)]
pub(super) struct Digest {
    pub(super) compression: u32,
    pub(super) min: f64,
    pub(super) max: f64,
    centroids: Vec<Centroid>,
    counters: Counters,
    /// The result of merging the buffer, if a read has needed it since the last write.
    merged: OnceLock<Vec<Centroid>>,
}

/// The sizes of the two parts of a digest.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counters {
    pub(super) merged_len: usize,
    pub(super) buffered_len: usize,
    pub(super) merged_weight: u64,
    pub(super) buffered_weight: u64,
    /// The number of times that the buffer was merged.
    pub(super) merges: u64,
}

impl Counters {
    /// Returns the counters after a merge that leaves the centroids `merged`.
    fn after_merge(self, merged: &[Centroid]) -> Counters {
        Counters {
            merged_len: merged.len(),
            merged_weight: total_weight(merged),
            merges: self.merges.wrapping_add(1),
            ..Counters::default()
        }
    }
}

/// A digest is cloned when a write finds it shared, usually with a snapshot that is going to save the merged form. The
/// clone therefore counts as read.
impl Clone for Digest {
    fn clone(&self) -> Digest {
        self.distribution();
        Digest { centroids: self.centroids.clone(), merged: self.merged.clone(), ..*self }
    }
}

impl Digest {
    pub(super) fn new(compression: u32) -> Digest {
        Digest::from_merged(compression, f64::MAX, f64::MIN, Vec::new(), 0)
    }

    /// Creates a digest with an empty buffer. The sum of the weights must fit 63 bits.
    pub(super) fn from_merged(
        compression: u32,
        min: f64,
        max: f64,
        centroids: Vec<Centroid>,
        merges: u64,
    ) -> Digest {
        let merged_weight = total_weight(&centroids);
        let counters =
            Counters { merged_len: centroids.len(), merged_weight, merges, ..Counters::default() };
        Digest { compression, min, max, centroids, counters, merged: OnceLock::new() }
    }

    /// Returns the number of centroids that Redis allocates.
    pub(super) fn capacity(&self) -> usize {
        6 * self.compression as usize + 10
    }

    /// Returns the number of observations in the merged form.
    pub(super) fn weight(&self) -> u64 {
        match self.unrounded_weight() {
            weight @ ..=EXACT_WEIGHT_MAX => weight,
            _ => total_weight(self.merged_centroids()),
        }
    }

    /// Returns the number of observations before the buffer is merged.
    fn unrounded_weight(&self) -> u64 {
        self.counters.merged_weight + self.counters.buffered_weight
    }

    /// Returns the counters, as of the merge if a read has needed one.
    pub(super) fn counters(&self) -> Counters {
        self.merged.get().map_or(self.counters, |merged| self.counters.after_merge(merged))
    }

    /// Returns the heap usage without the cache, which can appear while the value is not being changed.
    pub(super) fn centroid_bytes(&self) -> usize {
        self.centroids.capacity() * size_of::<Centroid>()
    }

    /// Returns the merged form. The first call after a write takes O(N log N) time.
    pub(super) fn distribution(&self) -> Distribution<'_> {
        let centroids = self.merged_centroids();
        Distribution { centroids, min: self.min, max: self.max, total: self.weight() as f64 }
    }

    fn merged_centroids(&self) -> &[Centroid] {
        if self.counters.buffered_len == 0 {
            &self.centroids
        } else {
            self.merged.get_or_init(|| {
                let mut centroids = self.centroids.clone();
                compress(&mut centroids, self.unrounded_weight(), self.compression);
                centroids.shrink_to_fit();
                centroids
            })
        }
    }

    /// Returns whether the merged form has been read since the last write.
    pub(super) fn has_cached_merge(&self) -> bool {
        self.merged.get().is_some()
    }

    /// Merges the buffer, if it is not empty.
    pub(super) fn merge_buffer(&mut self) {
        if self.counters.buffered_len > 0 {
            let weight = self.unrounded_weight();
            match self.merged.take() {
                Some(merged) => self.centroids = merged,
                None => compress(&mut self.centroids, weight, self.compression),
            }
            self.counters = self.counters.after_merge(&self.centroids);
        }
    }

    /// Returns whether `weight` more observations can be counted.
    pub(super) fn can_add(&self, weight: u64) -> bool {
        self.unrounded_weight().saturating_add(weight) <= WEIGHT_MAX
    }

    /// Adds a centroid, for whose weight [`Digest::can_add`] must hold.
    pub(super) fn add(&mut self, centroid: Centroid) {
        if self.centroids.len() >= self.capacity() - 1 {
            self.merge_buffer();
        }
        self.merged.take();
        if centroid.mean < self.min {
            self.min = centroid.mean;
        }
        if centroid.mean > self.max {
            self.max = centroid.mean;
        }
        self.centroids.push(centroid);
        self.counters.buffered_len += 1;
        self.counters.buffered_weight += centroid.weight;
    }

    pub(super) fn relocate_centroids(&mut self, mover: &mut Mover) {
        mover.vec(&mut self.centroids);
    }
}
