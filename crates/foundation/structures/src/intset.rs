//! An intset: a set of integers, stored in sorted order in one contiguous buffer.
//!
//! ```text
//! bytes per member: u32 (2, 4 or 8)   members: u32   member*   everything little-endian
//! ```
//!
//! Adding a member that needs more bytes widens all members, and they are never narrowed again. The format and this
//! behavior match Redis. [`Intset`] and [`IntsetBuf`] trust their bytes; use [`Intset::validate`] for untrusted input.
//!
//! Source: sets dumped by Redis 7.0.15.

#![deny(unsafe_code)]

use crate::{Mover, size_class};

/// The length of the header, in bytes.
const HEADER_LEN: usize = 8;

/// A view of an intset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Intset<'a>(&'a [u8]);

impl<'a> Intset<'a> {
    /// Creates a view of bytes that are known to be a valid intset.
    pub fn of(bytes: &'a [u8]) -> Intset<'a> {
        debug_assert!(bytes.len() >= HEADER_LEN);
        Intset(bytes)
    }

    /// Creates a view of untrusted bytes if they are a valid intset: correct length, ascending order and no duplicates.
    /// O(n); never panics.
    pub fn validate(bytes: &'a [u8]) -> Option<Intset<'a>> {
        let width = u32::from_le_bytes(*bytes.first_chunk()?);
        let count = u32::from_le_bytes(*bytes.get(4..)?.first_chunk()?);
        let width = usize::try_from(width).ok().filter(|width| matches!(width, 2 | 4 | 8))?;
        let len = usize::try_from(count).ok()?.checked_mul(width)?.checked_add(HEADER_LEN)?;
        if len != bytes.len() {
            return None;
        }
        let view = Intset(bytes);
        view.iter().is_sorted_by(|a, b| a < b).then_some(view)
    }

    /// Returns the bytes.
    pub fn as_bytes(self) -> &'a [u8] {
        self.0
    }

    /// Returns the number of bytes per member, and the little-endian members in ascending order.
    pub fn members(self) -> (usize, &'a [u8]) {
        (self.width(), &self.0[HEADER_LEN..])
    }

    /// Returns the number of members.
    pub fn len(self) -> usize {
        (self.0.len() - HEADER_LEN) / self.width()
    }

    /// Returns whether there are no members.
    pub fn is_empty(self) -> bool {
        self.0.len() == HEADER_LEN
    }

    /// Returns the member at `index` in ascending order.
    pub fn get(self, index: usize) -> Option<i64> {
        (index < self.len()).then(|| self.at(index))
    }

    /// Returns the smallest member.
    pub fn first(self) -> Option<i64> {
        self.get(0)
    }

    /// Returns the largest member.
    pub fn last(self) -> Option<i64> {
        self.get(self.len().checked_sub(1)?)
    }

    /// Returns whether `value` is a member. O(log n).
    pub fn contains(self, value: i64) -> bool {
        self.find(value).is_ok()
    }

    /// Returns the index of `value`. O(log n).
    ///
    /// # Errors
    /// Returns the insertion index if `value` is not a member.
    pub fn find(self, value: i64) -> Result<usize, usize> {
        let (mut low, mut high) = (0, self.len());
        while low < high {
            let middle = usize::midpoint(low, high);
            match self.at(middle).cmp(&value) {
                std::cmp::Ordering::Less => low = middle + 1,
                std::cmp::Ordering::Equal => return Ok(middle),
                std::cmp::Ordering::Greater => high = middle,
            }
        }
        Err(low)
    }

    /// Iterates over the members in ascending order.
    pub fn iter(
        self,
    ) -> impl DoubleEndedIterator<Item = i64> + ExactSizeIterator + Clone + use<'a> {
        self.0[HEADER_LEN..].chunks_exact(self.width()).map(member)
    }

    fn width(self) -> usize {
        usize::from(self.0[0])
    }

    fn at(self, index: usize) -> i64 {
        let width = self.width();
        let at = HEADER_LEN + index * width;
        member(&self.0[at..at + width])
    }
}

/// Decodes an integer of 2, 4 or 8 bytes.
fn member(bytes: &[u8]) -> i64 {
    match *bytes {
        [a, b] => i16::from_le_bytes([a, b]).into(),
        [a, b, c, d] => i32::from_le_bytes([a, b, c, d]).into(),
        _ => bytes.try_into().map_or(0, i64::from_le_bytes),
    }
}

/// Returns the number of bytes needed to store `value`.
fn width_of(value: i64) -> usize {
    if i16::try_from(value).is_ok() {
        2
    } else if i32::try_from(value).is_ok() {
        4
    } else {
        8
    }
}

/// An owned intset. Its buffer grows by size classes, and its header determines how much of that is in use.
#[derive(Clone, Debug)]
pub struct IntsetBuf(Box<[u8]>);

impl PartialEq for IntsetBuf {
    fn eq(&self, other: &IntsetBuf) -> bool {
        self.view() == other.view()
    }
}

impl Eq for IntsetBuf {}

impl Default for IntsetBuf {
    fn default() -> IntsetBuf {
        IntsetBuf::new()
    }
}

impl IntsetBuf {
    /// Relocates the buffer if `mover` selects it.
    pub fn relocate(&mut self, mover: &mut Mover) {
        mover.bytes(&mut self.0);
    }

    /// Creates an empty intset.
    pub fn new() -> IntsetBuf {
        IntsetBuf::from_trusted(&[2, 0, 0, 0, 0, 0, 0, 0])
    }

    /// Copies bytes that are known to be a valid intset, and leaves space for another member.
    pub fn from_trusted(bytes: &[u8]) -> IntsetBuf {
        debug_assert!(bytes.len() >= HEADER_LEN);
        let capacity = size_class(bytes.len() + size_of::<i64>());
        let mut buffer = Vec::with_capacity(capacity);
        buffer.extend_from_slice(bytes);
        buffer.resize(capacity, 0);
        IntsetBuf(buffer.into())
    }

    /// Returns the bytes.
    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0[..HEADER_LEN + self.len() * usize::from(self.0[0])]
    }

    /// Returns a borrowed view.
    #[inline]
    pub fn view(&self) -> Intset<'_> {
        Intset::of(self.as_bytes())
    }

    /// Returns the number of members.
    #[inline]
    pub fn len(&self) -> usize {
        u32::from_le_bytes([self.0[4], self.0[5], self.0[6], self.0[7]]) as usize
    }

    /// Returns whether there are no members.
    pub fn is_empty(&self) -> bool {
        self.view().is_empty()
    }

    /// Adds a member and returns whether it is new. O(log n) plus one memory move.
    pub fn insert(&mut self, value: i64) -> bool {
        let Err(index) = self.view().find(value) else { return false };
        let width = width_of(value);
        if width > self.view().width() {
            self.widen(width);
        }
        let width = self.view().width();
        let at = HEADER_LEN + index * width;
        let len = self.as_bytes().len();
        if len + width > self.0.len() {
            *self = IntsetBuf::from_trusted(self.as_bytes());
        }
        self.0.copy_within(at..len, at + width);
        self.0[at..at + width].copy_from_slice(&value.to_le_bytes()[..width]);
        self.set_count(self.len() + 1);
        true
    }

    /// Removes a member and returns whether it was present. O(log n) plus one memory move.
    pub fn remove(&mut self, value: i64) -> bool {
        let Ok(index) = self.view().find(value) else { return false };
        let width = self.view().width();
        let at = HEADER_LEN + index * width;
        let len = self.as_bytes().len();
        self.0.copy_within(at + width..len, at);
        self.set_count(self.len() - 1);
        true
    }

    /// Re-encodes all members with `width` bytes.
    fn widen(&mut self, width: usize) {
        let view = self.view();
        let mut bytes = Vec::with_capacity(HEADER_LEN + view.len() * width);
        bytes.extend_from_slice(&[u8::try_from(width).unwrap_or(8), 0, 0, 0, 0, 0, 0, 0]);
        for value in view.iter() {
            bytes.extend_from_slice(&value.to_le_bytes()[..width]);
        }
        let count = view.len();
        *self = IntsetBuf::from_trusted(&bytes);
        self.set_count(count);
    }

    fn set_count(&mut self, count: usize) {
        let count = u32::try_from(count).expect("an intset has less than 2^32 members");
        self.0[4..HEADER_LEN].copy_from_slice(&count.to_le_bytes());
    }
}

impl FromIterator<i64> for IntsetBuf {
    fn from_iter<I: IntoIterator<Item = i64>>(values: I) -> IntsetBuf {
        let mut set = IntsetBuf::new();
        for value in values {
            set.insert(value);
        }
        set
    }
}

#[cfg(test)]
mod tests;
