//! Patterns that match several terms.

use crate::arguments::Bytes;
use smallvec::SmallVec;

/// The maximum length of a fuzzy or wildcard pattern.
pub(crate) const BYTES_MAX: usize = 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    Prefix,
    Suffix,
    Infix,
    /// `?` matches one character and `*` any number.
    Wildcard,
    /// Matches terms within this Levenshtein distance.
    Fuzzy(usize),
}

#[derive(Clone, Debug)]
pub(crate) struct Pattern {
    pub(crate) form: Form,
    pub(crate) text: Bytes,
}

impl Pattern {
    /// Returns the bytes with which every match starts.
    pub(crate) fn prefix(&self) -> &[u8] {
        match self.form {
            Form::Prefix => &self.text,
            Form::Wildcard => {
                self.text.split(|byte| b"*?\\".contains(byte)).next().unwrap_or_default()
            }
            _ => &[],
        }
    }

    pub(crate) fn matches(&self, term: &[u8]) -> bool {
        let text = &self.text[..];
        match self.form {
            Form::Prefix => term.starts_with(text),
            Form::Suffix => term.ends_with(text),
            Form::Infix => text.is_empty() || term.windows(text.len()).any(|part| part == text),
            Form::Wildcard => matches_wildcard(text, term),
            Form::Fuzzy(limit) => distance(text, term, limit, false).is_some(),
        }
    }
}

fn is_continuation(byte: u8) -> bool {
    byte & 0xc0 == 0x80
}

fn matches_wildcard(pattern: &[u8], text: &[u8]) -> bool {
    let after_character = |at: usize| {
        at + 1 + text[at + 1..].iter().take_while(|&&byte| is_continuation(byte)).count()
    };
    // After a mismatch, the last star takes one more character.
    let (mut at, mut position, mut star) = (0, 0, None);
    while position < text.len() {
        (at, position) = match (&pattern[at..], star) {
            ([b'*', ..], _) => *star.insert((at + 1, position)),
            ([b'?', ..], _) => (at + 1, after_character(position)),
            ([b'\\', byte, ..], _) if *byte == text[position] => (at + 2, position + 1),
            ([byte, ..], _) if *byte == text[position] && *byte != b'\\' => (at + 1, position + 1),
            (_, Some((at, position))) => *star.insert((at, after_character(position))),
            (_, None) => return false,
        };
    }
    pattern[at..].iter().all(|&byte| byte == b'*')
}

fn characters(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.chunk_by(|_, &next| is_continuation(next))
}

/// Returns the Levenshtein distance from `word` to `term`, or to its closest prefix, if that is at most `limit`.
pub(crate) fn distance(word: &[u8], term: &[u8], limit: usize, to_prefix: bool) -> Option<usize> {
    let count = |text: &[u8]| text.iter().filter(|&&byte| !is_continuation(byte)).count();
    if !to_prefix && count(word).abs_diff(count(term)) > limit {
        return None;
    }
    let mut row: SmallVec<[usize; 24]> = (0..=characters(word).count()).collect();
    let mut closest = row[row.len() - 1];
    for character in characters(term) {
        let mut diagonal = row[0];
        row[0] += 1;
        for (at, own) in characters(word).enumerate() {
            let replaced = diagonal + usize::from(own != character);
            diagonal = row[at + 1];
            row[at + 1] = replaced.min(diagonal + 1).min(row[at] + 1);
        }
        let last = row[row.len() - 1];
        closest = if to_prefix { closest.min(last) } else { last };
        if row.iter().all(|&distance| distance > limit) {
            break;
        }
    }
    Some(closest).filter(|&distance| distance <= limit)
}

#[cfg(test)]
mod tests {
    use super::{distance, matches_wildcard};

    #[test]
    fn wildcards_match_characters() {
        for (pattern, text, expected) in [
            ("f?r", "für", true),
            ("*ab*c", "aabbc", true),
            ("a*", "ba", false),
            (r"a\*", "a*", true),
            (r"a\*", "ab", false),
            ("**", "", true),
            ("?", "", false),
        ] {
            assert_eq!(
                matches_wildcard(pattern.as_bytes(), text.as_bytes()),
                expected,
                "{pattern} {text}"
            );
        }
    }

    #[test]
    fn distances_count_characters() {
        assert_eq!(distance(b"kitten", b"sitting", 3, false), Some(3));
        assert_eq!(distance(b"kitten", b"sitting", 2, false), None);
        assert_eq!(distance("für".as_bytes(), b"fur", 1, false), Some(1));
        assert_eq!(distance(b"bad", b"bedroom", 1, true), Some(1));
        assert_eq!(distance(b"bad", b"zebra", 1, true), None);
    }
}
