//! BITOP: combines several bitmaps into one. Shorter bitmaps are padded with zeros.

use crate::simd::KERNELS;

/// A bitwise operation. Each variant describes when a bit of the result is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// The bit is set in all sources.
    And,
    /// The bit is set in at least one source.
    Or,
    /// The bit is set in an odd number of sources.
    Xor,
    /// The bit is clear in the single source.
    Not,
    /// The bit is set in the first source and in no other.
    Diff,
    /// The bit is clear in the first source and set in at least one other.
    Diff1,
    /// The bit is set in the first source and in at least one other.
    AndOr,
    /// The bit is set in exactly one source.
    One,
}

impl Operation {
    /// Looks up an operation by name, ignoring case.
    pub fn named(name: &[u8]) -> Option<Operation> {
        [
            ("AND", Operation::And),
            ("OR", Operation::Or),
            ("XOR", Operation::Xor),
            ("NOT", Operation::Not),
            ("DIFF", Operation::Diff),
            ("DIFF1", Operation::Diff1),
            ("ANDOR", Operation::AndOr),
            ("ONE", Operation::One),
        ]
        .into_iter()
        .find(|(known, _)| known.as_bytes().eq_ignore_ascii_case(name))
        .map(|(_, operation)| operation)
    }
}

/// Combines bitmaps that are added one at a time. Uses at most twice the length of the longest source, regardless of
/// the number of sources.
#[derive(Clone, Debug)]
pub struct Combination {
    operation: Operation,
    /// Whether the first source has been added.
    has_first: bool,
    /// The result so far, or the first source for operations that treat it specially.
    result: Vec<u8>,
    /// For `Diff1` and `AndOr`, the union of the other sources. For `One`, the bits set in more than one source.
    /// Otherwise empty.
    others: Vec<u8>,
}

impl Combination {
    /// Creates a combination with no sources.
    pub fn new(operation: Operation) -> Combination {
        Combination { operation, has_first: false, result: Vec::new(), others: Vec::new() }
    }

    /// Adds the next source. O(length of the source).
    pub fn add(&mut self, source: &[u8]) {
        if !self.has_first {
            (self.has_first, self.result) = (true, source.to_vec());
            return;
        }
        lengthen(&mut self.result, source.len());
        let result = &mut self.result;
        match self.operation {
            Operation::And => {
                merge(result, source, |a, b| a & b);
                result.get_mut(source.len()..).unwrap_or_default().fill(0);
            }
            Operation::Or | Operation::Not => merge(result, source, |a, b| a | b),
            Operation::Xor => merge(result, source, |a, b| a ^ b),
            Operation::Diff => merge(result, source, |a, b| a & !b),
            Operation::Diff1 | Operation::AndOr => {
                lengthen(&mut self.others, source.len());
                merge(&mut self.others, source, |a, b| a | b);
            }
            Operation::One => {
                lengthen(&mut self.others, source.len());
                for ((one, more), from) in result.iter_mut().zip(&mut self.others).zip(source) {
                    *more |= *one & from;
                    *one |= from;
                }
            }
        }
    }

    /// Returns the result, which is as long as the longest source.
    pub fn finish(self) -> Vec<u8> {
        let Combination { operation, mut result, mut others, .. } = self;
        match operation {
            Operation::Not => result.iter_mut().for_each(|byte| *byte = !*byte),
            Operation::Diff1 => {
                lengthen(&mut others, result.len());
                merge(&mut others, &result, |others, first| others & !first);
                return others;
            }
            Operation::AndOr => {
                merge(&mut result, &others, |first, others| first & others);
                result.get_mut(others.len()..).unwrap_or_default().fill(0);
            }
            Operation::One => merge(&mut result, &others, |any, several| any & !several),
            Operation::And | Operation::Or | Operation::Xor | Operation::Diff => {}
        }
        result
    }
}

/// Pads `bytes` with zeros to `len`, without allocating spare capacity.
fn lengthen(bytes: &mut Vec<u8>, len: usize) {
    if let Some(missing) = len.checked_sub(bytes.len()) {
        bytes.reserve_exact(missing);
        bytes.resize(len, 0);
    }
}

fn merge(result: &mut [u8], source: &[u8], with: impl Fn(u8, u8) -> u8) {
    KERNELS.combine(result, source, with);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bitmap::bit;
    use proptest::prelude::*;

    type Expected = fn(bool, usize, usize) -> bool;

    fn combine(operation: Operation, sources: &[&[u8]]) -> Vec<u8> {
        let mut combination = Combination::new(operation);
        for source in sources {
            combination.add(source);
        }
        combination.finish()
    }

    proptest! {

    #[test]
        fn agrees_bit_by_bit(
            sources in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..20), 1..5),
        ) {
            let sources: Vec<&[u8]> = sources.iter().map(Vec::as_slice).collect();
            let bits = sources.iter().map(|source| source.len()).max().unwrap() * 8;
            let rows: &[(Operation, Expected)] = &[
                (Operation::And, |first, others, all| first && others + 1 == all),
                (Operation::Or, |first, others, _| first || others > 0),
                (Operation::Xor, |first, others, _| (usize::from(first) + others) % 2 == 1),
                (Operation::Diff, |first, others, _| first && others == 0),
                (Operation::Diff1, |first, others, _| !first && others > 0),
                (Operation::AndOr, |first, others, _| first && others > 0),
                (Operation::One, |first, others, _| usize::from(first) + others == 1),
            ];
            for (operation, expected) in rows {
                let result = combine(*operation, &sources);
                prop_assert_eq!(result.len() * 8, bits);
                for at in 0..bits {
                    let set: Vec<bool> = sources.iter().map(|source| bit(source, at)).collect();
                    let others = set[1..].iter().filter(|bit| **bit).count();
                    prop_assert_eq!(bit(&result, at), expected(set[0], others, set.len()));
                }
            }
            let flipped = combine(Operation::Not, &sources[..1]);
            prop_assert!((0..flipped.len() * 8).all(|at| bit(&flipped, at) != bit(sources[0], at)));
        }
    }

    #[test]
    fn names() {
        assert_eq!(Operation::named(b"aNdOr"), Some(Operation::AndOr));
        assert_eq!(Operation::named(b"nand"), None);
    }
}
