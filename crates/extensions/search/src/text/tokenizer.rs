//! Splits text into words and tags.
//!
//! White space and ASCII punctuation other than `_` separate words, unless a backslash precedes them.

use crate::arguments::Bytes;
use crate::text::language::Language;
use std::collections::BTreeSet;
use std::ops::Range;

/// The words that are not indexed, unless the index has its own list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StopWords(pub(crate) Option<BTreeSet<Bytes>>);

impl StopWords {
    pub(crate) fn contains(&self, word: &[u8]) -> bool {
        self.0.as_ref().map_or_else(|| is_english_stop_word(word), |words| words.contains(word))
    }
}

#[rustfmt::skip]
fn is_english_stop_word(word: &[u8]) -> bool {
    matches!(
        word,
        b"a" | b"an" | b"and" | b"are" | b"as" | b"at" | b"be" | b"but" | b"by" | b"for" | b"if" | b"in" | b"into"
            | b"is" | b"it" | b"no" | b"not" | b"of" | b"on" | b"or" | b"such" | b"that" | b"the" | b"their"
            | b"then" | b"there" | b"these" | b"they" | b"this" | b"to" | b"was" | b"will" | b"with"
    )
}

#[inline]
pub(crate) fn is_separator(byte: u8) -> bool {
    const TABLE: [bool; 256] = {
        let mut table = [false; 256];
        let mut byte = 0u8;
        while byte < 128 {
            table[byte as usize] = !byte.is_ascii_alphanumeric() && byte != b'_' && byte != b'\\';
            byte += 1;
        }
        table
    };
    TABLE[usize::from(byte)]
}

/// Converts `text` to lower case. Text that is not UTF-8 changes only in its ASCII letters.
pub(crate) fn fold(text: &mut Bytes) {
    text.make_ascii_lowercase();
    if !text.is_ascii()
        && let Ok(valid) = std::str::from_utf8(text)
    {
        *text = valid.chars().flat_map(char::to_lowercase).collect::<String>().into_bytes();
    }
}

pub(crate) fn folded(text: &[u8]) -> Bytes {
    let mut text = text.to_vec();
    fold(&mut text);
    text
}

/// The words of a text.
pub(crate) struct Words<'a> {
    text: &'a [u8],
    at: usize,
    splits_ideographs: bool,
}

impl<'a> Words<'a> {
    pub(crate) fn new(text: &'a [u8], language: Language) -> Words<'a> {
        Words { text, at: 0, splits_ideographs: language.splits_ideographs() }
    }

    /// Stores the next word in `word`, in lower case and without escapes, and returns its place in the text.
    pub(crate) fn next(&mut self, word: &mut Bytes) -> Option<Range<usize>> {
        word.clear();
        let mut start = self.at;
        while let Some(&byte) = self.text.get(self.at) {
            if is_separator(byte) {
                if !word.is_empty() {
                    break;
                }
                start = self.at + 1;
            } else if byte == b'\\' {
                self.at += 1;
                word.extend(self.text.get(self.at).filter(|byte| !byte.is_ascii_control()));
            } else if self.splits_ideographs && (0xe3..=0xe9).contains(&byte)
                || self.is_wide_punctuation()
            {
                // These 3-byte sequences are ideographs, kana and their punctuation.
                if !word.is_empty() {
                    break;
                }
                let end = (self.at + 3).min(self.text.len());
                if !self.is_wide_punctuation() {
                    word.extend_from_slice(&self.text[self.at..end]);
                    self.at = end;
                    break;
                }
                (self.at, start) = (end - 1, end);
            } else {
                word.push(byte);
            }
            self.at += 1;
        }
        fold(word);
        (!word.is_empty()).then(|| start..self.at.min(self.text.len()))
    }

    fn is_wide_punctuation(&self) -> bool {
        self.splits_ideographs
            && matches!(self.text[self.at..], [0xe3, 0x80, ..] | [0xef, 0xbc, 0x80..=0x8f | 0x9a..=0xa0, ..])
    }

    /// Returns all words.
    pub(crate) fn collect(mut self) -> Vec<Bytes> {
        let mut word = Vec::new();
        std::iter::from_fn(|| self.next(&mut word).map(|_| word.clone())).collect()
    }
}

/// Splits the value of a TAG field. Without a separator, the value is one tag.
pub(crate) fn tags(text: &[u8], separator: Option<u8>) -> impl Iterator<Item = &[u8]> {
    let parts = text.split(move |&byte| Some(byte) == separator);
    parts.map(move |tag| if separator.is_some() { tag.trim_ascii() } else { tag })
}
