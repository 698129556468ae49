//! Centroids, and the pass that sorts and merges them.
//!
//! The order of operations, and that of centroids with equal means, are those of Redis, so that estimates agree digit
//! for digit.
//!
//! Source: Dunning and Ertl, "Computing extremely accurate quantiles using t-digests".

use std::f64::consts::TAU;

/// The most centroids that are sorted like in Redis. That sort takes quadratic time if many means are equal.
const COMPATIBLE_SORT_LEN_MAX: usize = 8192;

/// The weight up to which a double holds every integer.
pub(super) const EXACT_WEIGHT_MAX: u64 = 1 << f64::MANTISSA_DIGITS;

/// A number of observations, and their mean.
#[derive(Clone, Copy, Debug)]
pub(super) struct Centroid {
    pub(super) mean: f64,
    pub(super) weight: u64,
}

impl Centroid {
    /// Returns the weight as a double.
    pub(super) fn mass(self) -> f64 {
        self.weight as f64
    }

    /// Rounds the weight to the double that the RDB format stores, so that a loaded digest equals the saved one.
    #[allow(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the double is an integer of 63 bits"
    )]
    fn round_weight(&mut self) {
        self.weight = self.mass() as u64;
    }

    fn absorb(&mut self, other: Centroid) {
        let before = *self;
        self.weight += other.weight;
        self.mean += (other.mean - before.mean) * other.mass() / self.mass();
        if !self.mean.is_finite() {
            // The difference overflowed. Dividing first is less precise, but stays in range.
            let share = |part: Centroid| part.mean * (part.mass() / self.mass());
            self.mean = (share(before) + share(other)).clamp(f64::MIN, f64::MAX);
        }
    }
}

/// Sorts `centroids`, whose weights add up to `total`, and merges neighbors as far as `compression` allows. Centroids
/// near the extremes stay small. Weights above 2^53 are rounded, which changes their sum.
pub(super) fn compress(centroids: &mut Vec<Centroid>, total: u64, compression: u32) {
    sort(centroids);
    let mass = total as f64;
    let scale = f64::from(compression) / (TAU * mass * mass.ln());
    let mut below = 0;
    centroids.dedup_by(|next, current| {
        let combined = current.weight + next.weight;
        let fits = |rank: u64| {
            // In such a digest, the highest quantiles round to 1, where nothing merges. The limit is symmetric.
            let rank = if total > EXACT_WEIGHT_MAX { rank.min(total - rank) } else { rank };
            let quantile = rank as f64 / mass;
            combined as f64 * scale <= quantile * (1.0 - quantile)
        };
        let is_merged = fits(below) && fits(below + combined);
        if is_merged {
            current.absorb(*next);
        } else {
            below += current.weight;
        }
        is_merged
    });
    for centroid in centroids {
        centroid.round_weight();
    }
}

/// Returns the sum of the weights.
pub(super) fn total_weight(centroids: &[Centroid]) -> u64 {
    centroids.iter().map(|centroid| centroid.weight).sum()
}

/// Sorts by mean: a quicksort with the middle element as the pivot and Lomuto's partition scheme.
fn sort(centroids: &mut [Centroid]) {
    if centroids.len() > COMPATIBLE_SORT_LEN_MAX {
        return centroids.sort_by(|left, right| left.mean.total_cmp(&right.mean));
    }
    let mut unsorted = vec![centroids];
    while let Some(part) = unsorted.pop() {
        match part {
            [left, right] if left.mean > right.mean => std::mem::swap(left, right),
            [] | [_] | [_, _] => {}
            _ => {
                let last = part.len() - 1;
                part.swap(last / 2, last);
                let pivot = part[last].mean;
                let mut smaller = 0;
                for at in 0..last {
                    if part[at].mean < pivot {
                        part.swap(smaller, at);
                        smaller += 1;
                    }
                }
                part.swap(smaller, last);
                let (low, high) = part.split_at_mut(smaller);
                unsorted.extend([low, &mut high[1..]]);
            }
        }
    }
}
