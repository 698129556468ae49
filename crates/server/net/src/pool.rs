//! A pool of spare buffers, so that idle connections own none and buffers in use stay in the CPU cache.

use crate::connection::READ_BYTES;

/// The maximum number of spare buffers per event loop.
const SPARE_MAX: usize = 256;
/// Buffers larger than this are freed instead of pooled.
pub(crate) const KEPT_BYTES_MAX: usize = 64 << 10;
/// The size limit while memory is limited and pooled buffers can cause evictions. It admits only buffers that have not
/// grown.
const TIGHT_BYTES_MAX: usize = READ_BYTES;

/// The spare buffers of one event loop.
#[derive(Debug, Default)]
pub(crate) struct Pool {
    spare: Vec<Vec<u8>>,
    is_tight: bool,
}

impl Pool {
    /// Returns a buffer with a capacity of at least `len` bytes.
    pub(crate) fn take(&mut self, len: usize) -> Vec<u8> {
        let mut buffer = self.spare.pop().unwrap_or_default();
        buffer.reserve(len);
        buffer
    }

    /// Gives `buffer` a spare allocation if it has none. A message may have thousands of receivers, so none is created.
    pub(crate) fn lend_spare(&mut self, buffer: &mut Vec<u8>) {
        if buffer.capacity() == 0 {
            *buffer = self.spare.pop().unwrap_or_default();
        }
    }

    /// Takes `buffer`, leaving an empty vector, and pools it if it is within the limits.
    pub(crate) fn give(&mut self, buffer: &mut Vec<u8>) {
        let mut buffer = std::mem::take(buffer);
        let fits = (READ_BYTES..=self.bytes_max()).contains(&buffer.capacity());
        if fits && self.spare.len() < SPARE_MAX {
            buffer.clear();
            self.spare.push(buffer);
        }
    }

    /// Sets whether memory is limited.
    pub(crate) fn set_tight(&mut self, is_tight: bool) {
        if is_tight != self.is_tight {
            self.is_tight = is_tight;
            let bytes_max = self.bytes_max();
            self.spare.retain(|buffer| buffer.capacity() <= bytes_max);
        }
    }

    /// Returns the maximum size of a pooled buffer.
    fn bytes_max(&self) -> usize {
        if self.is_tight { TIGHT_BYTES_MAX } else { KEPT_BYTES_MAX }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grown_buffers_are_not_pooled_while_memory_is_limited() {
        let mut pool = Pool::default();
        let give = |pool: &mut Pool, bytes| {
            (0..SPARE_MAX).for_each(|_| pool.give(&mut Vec::with_capacity(bytes)));
            pool.spare.len()
        };
        assert_eq!(give(&mut pool, KEPT_BYTES_MAX + 1), 0);
        assert_eq!(give(&mut pool, KEPT_BYTES_MAX), SPARE_MAX);
        pool.set_tight(true);
        assert_eq!(pool.spare.len(), 0);
        assert_eq!(give(&mut pool, READ_BYTES + 1), 0);
        assert_eq!(give(&mut pool, READ_BYTES), SPARE_MAX);
        assert_eq!(give(&mut pool, READ_BYTES), SPARE_MAX);
    }
}
