//! The size limits of list nodes, derived from the settings.

/// The node sizes, in bytes, for `list-max-listpack-size` values -1 to -5. Lower values use the last size.
const SIZES: [usize; 5] = [4 << 10, 8 << 10, 16 << 10, 32 << 10, 64 << 10];

/// The maximum size, in bytes, of nodes that are limited by element count.
const COUNTED_BYTES_MAX: usize = 8 << 10;

/// The assumed encoding overhead of an element, in bytes.
const OVERHEAD: usize = 8;

/// The size limits of list nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListLimits {
    /// The maximum number of elements per node, or -1 to -5 for a size limit of 4 to 64 KB.
    pub size: i64,
    /// The number of nodes at each end that are never compressed. 0 disables compression.
    pub compress_depth: usize,
    /// The length, in bytes, at which an element gets its own node. If 0, the length is derived from `size`.
    pub long_bytes_min: usize,
}

impl Default for ListLimits {
    /// Returns the default values of the settings.
    fn default() -> ListLimits {
        ListLimits { size: -2, compress_depth: 0, long_bytes_min: 0 }
    }
}

impl ListLimits {
    /// Returns the maximum bytes and elements of a node. One of the two is unlimited.
    fn bounds(self) -> (usize, usize) {
        if let Ok(count) = usize::try_from(self.size) {
            return (usize::MAX, count.max(1));
        }
        let class = usize::try_from(self.size.unsigned_abs()).unwrap_or(usize::MAX);
        (SIZES[class.min(SIZES.len()) - 1], usize::MAX)
    }

    /// Returns whether a node of `bytes` bytes and `count` elements is too large.
    pub(super) fn exceeds(self, bytes: usize, count: usize) -> bool {
        match self.bounds() {
            (usize::MAX, count_max) => bytes > COUNTED_BYTES_MAX || count > count_max,
            (bytes_max, _) => bytes > bytes_max,
        }
    }

    /// Returns whether a node of `bytes` bytes and `count` elements would be too large after adding an element of `len`
    /// bytes.
    pub(super) fn exceeds_with(self, bytes: usize, count: usize, len: usize) -> bool {
        self.exceeds(bytes.saturating_add(len).saturating_add(OVERHEAD), count + 1)
    }

    /// Returns whether a node is small enough for a single-node list to be converted back to a listpack.
    pub(super) fn is_half(self, bytes: usize, count: usize) -> bool {
        let (bytes_max, count_max) = self.bounds();
        bytes <= bytes_max / 2 && count <= count_max / 2
    }

    /// Returns whether an element of `len` bytes gets its own node.
    pub(super) fn is_long(self, len: usize) -> bool {
        if self.long_bytes_min > 0 {
            return len >= self.long_bytes_min;
        }
        match self.bounds() {
            (usize::MAX, _) => len > COUNTED_BYTES_MAX,
            (bytes_max, _) => len > bytes_max,
        }
    }
}
