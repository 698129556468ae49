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

/// The result of comparing a term with a pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Match {
    /// The term matches after this number of edits, which is 0 unless the pattern is fuzzy.
    Yes(usize),
    /// No term matches that starts with this number of bytes of the term, so a sorted dictionary can skip them.
    NoneWithPrefix(usize),
    No,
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

    pub(crate) fn compare(&self, term: &[u8]) -> Match {
        if let Some(at) = self.prefix().iter().zip(term).position(|(own, other)| own != other) {
            return Match::NoneWithPrefix(at + 1);
        }
        let text = &self.text[..];
        let matches = match self.form {
            Form::Prefix => term.starts_with(text),
            Form::Suffix => term.ends_with(text),
            Form::Infix => text.is_empty() || term.windows(text.len()).any(|part| part == text),
            Form::Wildcard => matches_wildcard(text, term),
            Form::Fuzzy(limit) => return compare_fuzzy(text, term, limit, false),
        };
        if matches { Match::Yes(0) } else { Match::No }
    }

    pub(crate) fn matches(&self, term: &[u8]) -> bool {
        matches!(self.compare(term), Match::Yes(_))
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
    let mut at = 0;
    let mut position = 0;
    let mut star = None;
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

/// Matches if the Levenshtein distance from `word` to `term`, or to its closest prefix, is at most `limit`.
pub(crate) fn compare_fuzzy(word: &[u8], term: &[u8], limit: usize, to_prefix: bool) -> Match {
    // The distances from each prefix of `word` to the first `len` bytes of `term`. Their minimum never decreases.
    let mut row: SmallVec<[usize; 24]> = (0..=characters(word).count()).collect();
    let mut closest = row[row.len() - 1];
    let mut len = 0;
    for character in characters(term) {
        len += character.len();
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
            // In invalid UTF-8, the character can be the start of one that matches in another term.
            let is_longer = |own: &[u8]| own.len() > character.len() && own.starts_with(character);
            if closest > limit && !characters(word).any(is_longer) {
                return Match::NoneWithPrefix(len);
            }
            break;
        }
    }
    if closest <= limit { Match::Yes(closest) } else { Match::No }
}

#[cfg(test)]
mod tests {
    use super::{Form, Match, Pattern, compare_fuzzy, matches_wildcard};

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
        for (word, term, limit, to_prefix, expected) in [
            ("kitten", "sitting", 3, false, Match::Yes(3)),
            ("kitten", "sitting", 2, false, Match::NoneWithPrefix(7)),
            ("kitten", "kit", 2, false, Match::No),
            ("für", "fur", 1, false, Match::Yes(1)),
            ("bad", "öl", 0, false, Match::NoneWithPrefix(2)),
            ("bad", "bedroom", 1, true, Match::Yes(1)),
            ("bad", "zebra", 1, true, Match::NoneWithPrefix(2)),
        ] {
            let result = compare_fuzzy(word.as_bytes(), term.as_bytes(), limit, to_prefix);
            assert_eq!(result, expected, "{word} {term}");
        }
    }

    #[test]
    fn a_skipped_prefix_has_no_matches() {
        let alphabet = [b'a', b'b', 0xc3, 0xa9];
        let texts = |len: usize| {
            let text = move |number: usize| {
                (0..len).map(|at| alphabet[number >> (2 * at) & 3]).collect::<Vec<u8>>()
            };
            (0..1 << (2 * len)).map(text)
        };
        let terms: Vec<_> = (0..=4).flat_map(texts).collect();
        for form in [Form::Prefix, Form::Wildcard, Form::Fuzzy(1)] {
            for pattern in texts(3).map(|text| Pattern { form, text }) {
                let matching: Vec<_> = terms.iter().filter(|term| pattern.matches(term)).collect();
                for term in &terms {
                    if let Match::NoneWithPrefix(len) = pattern.compare(term) {
                        let is_skipped = |other: &&Vec<u8>| other.starts_with(&term[..len]);
                        assert!(!matching.iter().any(is_skipped), "{pattern:?} {term:?}");
                    }
                }
            }
        }
    }
}
