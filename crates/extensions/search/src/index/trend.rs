//! An array of integers that tend to grow evenly, such as the ends of keys. Once complete, it stores only their distances
//! from a straight line. These are narrower than the values, and take no memory if the growth is exactly even.

use super::integers::Integers;

/// The number of fractional bits of a slope.
const SLOPE_BITS: u32 = 16;

/// All arithmetic wraps, so a line that fits badly still gives the exact values.
#[derive(Clone, Debug, Default)]
pub(super) struct Trend {
    intercept: u64,
    slope: u64,
    distances: Integers,
}

impl Trend {
    pub(super) fn len(&self) -> usize {
        self.distances.len()
    }

    /// Returns the value at `at`, which must precede the end.
    #[inline]
    pub(super) fn get(&self, at: usize) -> u64 {
        self.line(at).wrapping_add(self.distances.get(at))
    }

    pub(super) fn push(&mut self, value: u64) {
        self.distances.push(value.wrapping_sub(self.line(self.len())));
    }

    /// Fits the line to the first and the last value, if that saves memory.
    pub(super) fn shrink(&mut self) {
        self.distances.shrink();
        let Some(last) = self.len().checked_sub(1).filter(|&last| last > 0) else { return };
        let slope = (self.get(last).saturating_sub(self.get(0)) << SLOPE_BITS) / last as u64;
        let mut fitted = Trend { slope, ..Trend::default() };
        let offsets = (0..=last).map(|at| self.get(at).wrapping_sub(fitted.line(at)).cast_signed());
        fitted.intercept = offsets.min().unwrap_or(0).cast_unsigned();
        (0..=last).for_each(|at| fitted.push(self.get(at)));
        fitted.distances.shrink();
        if fitted.heap_bytes() < self.heap_bytes() {
            *self = fitted;
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.distances.heap_bytes()
    }

    #[inline]
    fn line(&self, at: usize) -> u64 {
        self.intercept.wrapping_add(self.slope.wrapping_mul(at as u64) >> SLOPE_BITS)
    }
}

#[cfg(test)]
mod tests {
    use super::Trend;
    use base::random::Random;

    #[test]
    fn values_survive_and_even_growth_takes_little_memory() {
        type Next = fn(u64, &mut Random) -> u64;
        // The function from one value to the next, and the maximum size of a value.
        let cases: [(Next, usize); 5] = [
            (|last, _| last + 10, 0),
            (|last, random| last + random.below(40), 2),
            (|last, random| last.saturating_sub(random.below(40)), 4),
            (|_, random| random.below(1 << 32), 4),
            (|_, random| random.next_u64(), 8),
        ];
        let random = &mut Random::from_seed(1);
        for (next, bytes_max) in cases {
            for len in [0, 1, 2, 3, 1_000, 1 << 16] {
                let values = std::iter::successors(Some(1 << 30), |&last| Some(next(last, random)));
                let model: Vec<u64> = values.take(len).collect();
                let mut trend = Trend::default();
                for &value in &model {
                    trend.push(value);
                }
                trend.shrink();
                assert!((0..trend.len()).map(|at| trend.get(at)).eq(model));
                assert!(trend.heap_bytes() <= len * bytes_max, "{len} {bytes_max}");
            }
        }
    }
}
