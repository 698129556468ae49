//! Estimates from the merged centroids of a t-digest.
//!
//! Half of a centroid's weight counts as below its mean, and values between two means are interpolated linearly. A
//! centroid of weight 1 is an exact observation, as are the minimum and the maximum, so none of their weight is spread.
//!
//! Source: Dunning and Ertl, "Computing extremely accurate quantiles using t-digests".

use super::centroid::Centroid;

/// The merged form of a digest. Estimates take O(centroids) time, and are NaN if there are no observations.
#[derive(Clone, Copy)]
pub(super) struct Distribution<'a> {
    pub(super) centroids: &'a [Centroid],
    pub(super) min: f64,
    pub(super) max: f64,
    pub(super) total: f64,
}

impl Distribution<'_> {
    /// Estimates the value below which the given fraction of the observations lies.
    pub(super) fn quantile(&self, fraction: f64) -> f64 {
        let (first, last) = match *self.centroids {
            [] => return f64::NAN,
            [only] => return only.mean,
            [first, .., last] => (first, last),
        };
        let rank = fraction * self.total;
        let from_top = self.total - rank;
        let first_half = first.mass() / 2.0;
        let last_half = last.mass() / 2.0;
        if rank < 1.0 {
            return self.min;
        } else if rank < first_half {
            return self.min + (rank - 1.0) / (first_half - 1.0) * (first.mean - self.min);
        } else if from_top < 1.0 || (last.weight == 2 && from_top == 1.0) {
            return self.max;
        } else if from_top <= last_half {
            return self.max - (from_top - 1.0) / (last_half - 1.0) * (self.max - last.mean);
        }
        let mut start = first_half;
        for (left, right) in self.neighbors() {
            let end = start + f64::midpoint(left.mass(), right.mass());
            if end > rank {
                let after_left = rank - start - exact_half(left);
                let before_right = end - rank - exact_half(right);
                return match (left.weight, right.weight) {
                    (1, _) if after_left < 0.0 => left.mean,
                    (_, 1) if before_right <= 0.0 => right.mean,
                    _ => {
                        let sum = left.mean * before_right + right.mean * after_left;
                        (sum / (before_right + after_left)).min(right.mean).max(left.mean)
                    }
                };
            }
            start = end;
        }
        self.max
    }

    /// Estimates the fraction of the observations below `value`, plus half of those equal to it.
    pub(super) fn fraction_below(&self, value: f64) -> f64 {
        let (first, last) = match *self.centroids {
            [] => return f64::NAN,
            _ if value < self.min => return 0.0,
            _ if value > self.max => return 1.0,
            [_] => return 0.5,
            [first, .., last] => (first, last),
        };
        if value < first.mean {
            return self.tail(first, value - self.min, first.mean - self.min);
        } else if value > last.mean {
            return 1.0 - self.tail(last, self.max - value, self.max - last.mean);
        }
        let mut below = 0.0;
        for (at, (left, right)) in self.neighbors().enumerate() {
            if left.mean == value {
                let equal = self.centroids[at..].iter().take_while(|next| next.mean == value);
                return (below + equal.map(|next| next.mass()).sum::<f64>() / 2.0) / self.total;
            } else if left.mean < value && value < right.mean {
                let spread =
                    f64::midpoint(left.mass(), right.mass()) - exact_half(left) - exact_half(right);
                let start = below + left.mass() / 2.0 + exact_half(left);
                let passed = if spread == 0.0 {
                    0.0
                } else {
                    spread * (value - left.mean) / (right.mean - left.mean)
                };
                return (start + passed) / self.total;
            }
            below += left.mass();
        }
        1.0 - 0.5 / self.total
    }

    /// Estimates the mean of the observations between two quantiles.
    pub(super) fn trimmed_mean(&self, low: f64, high: f64) -> f64 {
        if let [only] = self.centroids {
            return only.mean;
        }
        let (start, end) = ((self.total * low).floor(), (self.total * high).ceil());
        let mut below = 0.0;
        let mut sum = 0.0;
        let mut weight = 0.0;
        for centroid in self.centroids {
            let after_start = centroid.mass() - (start - below).clamp(0.0, centroid.mass());
            let included = after_start.min((end - below).max(0.0));
            sum += centroid.mean * included;
            weight += included;
            below += centroid.mass();
        }
        sum / weight
    }

    /// Estimates the fraction of the observations within `distance` of an extreme, which is `width` away from the mean
    /// of the `outer` centroid.
    fn tail(&self, outer: Centroid, distance: f64, width: f64) -> f64 {
        let weight =
            if distance == 0.0 { 0.5 } else { 1.0 + distance / width * (outer.mass() / 2.0 - 1.0) };
        weight / self.total
    }

    fn neighbors(&self) -> impl Iterator<Item = (Centroid, Centroid)> {
        self.centroids.iter().copied().zip(self.centroids.iter().copied().skip(1))
    }
}

/// Returns the weight on each side of a centroid that is not spread.
fn exact_half(centroid: Centroid) -> f64 {
    if centroid.weight == 1 { 0.5 } else { 0.0 }
}
