//! Centroids, and the pass that sorts and merges them.
//!
//! The order of operations, and that of centroids with equal means, are those of Redis, so that estimates agree digit
//! for digit.
//!
//! Source: Dunning and Ertl, "Computing extremely accurate quantiles using t-digests".

use std::f64::consts::TAU;

/// The most centroids that are sorted like in Redis. That sort takes quadratic time if many means are equal.
const COMPATIBLE_SORT_LEN_MAX: usize = 8192;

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
/// near the extremes stay small.
pub(super) fn compress(centroids: &mut Vec<Centroid>, total: u64, compression: u32) {
    sort(centroids);
    let total = total as f64;
    let scale = f64::from(compression) / (TAU * total * total.ln());
    let mut below = 0.0;
    centroids.dedup_by(|next, current| {
        let combined = current.mass() + next.mass();
        let fits = |quantile: f64| combined * scale <= quantile * (1.0 - quantile);
        let is_merged = fits(below / total) && fits((below + combined) / total);
        if is_merged {
            current.absorb(*next);
        } else {
            below += current.mass();
        }
        is_merged
    });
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
                let (pivot, mut smaller) = (part[last].mean, 0);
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
