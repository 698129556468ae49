//! Positions of list elements: byte strings that sort in list order, with room between any two.
//!
//! ```text
//! position = segment+          segment = number (8 bytes, big-endian) | writer (4 bytes)
//! ```
//!
//! The number of a pushed element is derived from the time of the push, so concurrent pushes are ordered by time. The
//! writer makes concurrently created positions distinct.

use crate::Stamp;

/// The length of a segment, in bytes.
pub const SEGMENT_LEN: usize = 12;
const MIDDLE: u64 = 1 << 63;

/// Returns the position of element `index` of a list that has no stored positions.
pub fn implicit(index: usize) -> Vec<u8> {
    between(None, None, Stamp { time: index as u64, writer: 0 })
}

/// The inverse of [`implicit`].
pub fn implicit_index(position: &[u8]) -> Option<usize> {
    usize::try_from(number(position) & !MIDDLE).ok().filter(|index| implicit(*index) == position)
}

/// Returns a new position between two neighbors. `None` stands for an end of the list.
pub fn between(left: Option<&[u8]>, right: Option<&[u8]>, stamp: Stamp) -> Vec<u8> {
    let segment = |number: u64| [&number.to_be_bytes()[..], &stamp.writer.to_be_bytes()].concat();
    let after = |rest: &[u8]| segment(number(rest).saturating_add(1).max(MIDDLE | stamp.time));
    let before = |rest: &[u8]| {
        segment(number(rest).saturating_sub(1).min(MIDDLE.saturating_sub(stamp.time)))
    };
    let (left, right) = match (left, right) {
        (None, None) => return segment(MIDDLE | stamp.time),
        (Some(left), None) => return after(left),
        (None, Some(right)) => return before(right),
        (Some(left), Some(right)) => (left, right),
    };
    if let Some(rest) = right.strip_prefix(left) {
        return [left, &before(rest)].concat();
    }
    // Use the shortest prefix of `left` whose next segment can be raised without passing `right`.
    let raised = (0..left.len()).step_by(SEGMENT_LEN).skip(1).map(|at| {
        let (prefix, rest) = left.split_at(at);
        [prefix, &after(rest)].concat()
    });
    let mut fitting = raised.filter(|position| position.as_slice() < right);
    fitting.next().unwrap_or_else(|| [left, &segment(MIDDLE | stamp.time)].concat())
}

fn number(position: &[u8]) -> u64 {
    position.first_chunk().map_or(MIDDLE, |bytes| u64::from_be_bytes(*bytes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::random::Random;

    /// Inserts 300 elements at the indexes that `choose` returns, and returns the length of the longest position.
    fn longest(mut choose: impl FnMut(usize) -> usize) -> usize {
        let mut list = Vec::<Vec<u8>>::new();
        let mut random = Random::from_seed(1);
        for _ in 0..300 {
            let at = choose(list.len()).min(list.len());
            let stamp = Stamp { time: random.below(50), writer: u32::from(random.one_in(2)) };
            let left = at.checked_sub(1).map(|at| list[at].as_slice());
            list.insert(at, between(left, list.get(at).map(Vec::as_slice), stamp));
            assert!(list.is_sorted_by(|left, right| left < right));
        }
        list.iter().map(Vec::len).max().unwrap()
    }

    #[test]
    fn positions_sort_in_list_order_and_stay_short() {
        assert_eq!(longest(|_| 0), SEGMENT_LEN);
        assert_eq!(longest(|len| len), SEGMENT_LEN);
        assert_eq!(longest(|_| 1), 2 * SEGMENT_LEN);
        assert_eq!(longest(|len| len.saturating_sub(1)), 2 * SEGMENT_LEN);
        let mut random = Random::from_seed(2);
        longest(|len| usize::try_from(random.below(len as u64 + 1)).unwrap());
    }
}
