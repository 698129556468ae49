//! Sets of hash slots, displayed as `[0-5460],[5462]`.

use std::fmt;

/// The number of hash slots.
pub const SLOTS: u16 = 16_384;
/// The number of slots per word of the bitmap.
const BITS: u16 = 64;
const WORDS: usize = (SLOTS / BITS) as usize;

/// The prefixes of errors that report a slot as moved, migrating or unavailable.
const MOVED: [&[u8]; 4] = [b"MOVED ", b"ASK ", b"TRYAGAIN ", b"CLUSTERDOWN "];

/// Returns whether an error reports a slot as moved, migrating or unavailable, so that a retry may succeed.
pub fn has_moved(error: &[u8]) -> bool {
    let error = error.strip_prefix(resp::PLACEMENT_ERROR.as_bytes()).unwrap_or(error);
    MOVED.iter().any(|start| error.starts_with(start))
}

/// A set of slots. It is stored as a bitmap, because sets are frequently compared and copied.
#[derive(Clone, PartialEq, Eq)]
pub struct Slots(Box<[u64; WORDS]>);

impl Default for Slots {
    fn default() -> Slots {
        Slots(Box::new([0; WORDS]))
    }
}

impl fmt::Debug for Slots {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, out)
    }
}

impl Slots {
    /// Returns the number of slots in the set.
    pub fn len(&self) -> usize {
        self.0.iter().map(|word| word.count_ones() as usize).sum()
    }

    /// Returns whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.0.iter().all(|word| *word == 0)
    }

    /// Returns whether the set contains `slot`.
    pub fn contains(&self, slot: u16) -> bool {
        self.0.get(usize::from(slot / BITS)).is_some_and(|word| word >> (slot % BITS) & 1 == 1)
    }

    /// Adds a slot. Values of [`SLOTS`] or more are ignored.
    pub fn insert(&mut self, slot: u16) {
        if let Some(word) = self.0.get_mut(usize::from(slot / BITS)) {
            *word |= 1 << (slot % BITS);
        }
    }

    /// Removes a slot.
    pub fn remove(&mut self, slot: u16) {
        if let Some(word) = self.0.get_mut(usize::from(slot / BITS)) {
            *word &= !(1 << (slot % BITS));
        }
    }

    /// Returns the slots in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = u16> {
        let words = self.0.iter().zip((0..SLOTS).step_by(usize::from(BITS)));
        words.filter(|(word, _)| **word != 0).flat_map(|(word, first)| {
            (0..BITS).filter(move |bit| word >> bit & 1 == 1).map(move |bit| first + bit)
        })
    }

    /// Returns the first and last slot of each contiguous range.
    pub fn ranges(&self) -> Vec<(u16, u16)> {
        let mut ranges: Vec<(u16, u16)> = Vec::new();
        for slot in self.iter() {
            match ranges.last_mut() {
                Some((_, last)) if *last + 1 == slot => *last = slot,
                _ => ranges.push((slot, slot)),
            }
        }
        ranges
    }
}

impl FromIterator<u16> for Slots {
    fn from_iter<I: IntoIterator<Item = u16>>(slots: I) -> Slots {
        let mut all = Slots::default();
        slots.into_iter().for_each(|slot| all.insert(slot));
        all
    }
}

impl fmt::Display for Slots {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (first, last)) in self.ranges().into_iter().enumerate() {
            let comma = if index > 0 { "," } else { "" };
            if first == last {
                write!(out, "{comma}[{first}]")?;
            } else {
                write!(out, "{comma}[{first}-{last}]")?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slot_errors_are_recognized() {
        for error in ["MOVED 5 a:1", "ASK 5 a:1", "TRYAGAIN Multiple", "CLUSTERDOWN The cluster"] {
            assert!(has_moved(error.as_bytes()), "{error}");
        }
        for error in ["ERR MOVED 5 a:1", "ASKING", "OOM command", ""] {
            assert!(!has_moved(error.as_bytes()), "{error}");
        }
    }

    #[test]
    fn contiguous_slots_are_displayed_as_ranges() {
        for (slots, expected) in [
            (vec![], ""),
            (vec![5], "[5]"),
            (vec![0, 1, 2, 7, 9, 10, SLOTS - 1], "[0-2],[7],[9-10],[16383]"),
        ] {
            assert_eq!(slots.into_iter().collect::<Slots>().to_string(), expected);
        }
    }
}
