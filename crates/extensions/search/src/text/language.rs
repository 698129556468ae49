//! Languages, and the terms that are derived from a word.
//!
//! Derived terms share a dictionary with words, and are distinguished by a first byte that no word contains.

use super::tagalog;
use crate::arguments::is;
use frostem::Stemmer;
use rphonetic::{DoubleMetaphone, Encoder};

/// The languages, in the order of their numbers in RDB files.
const NAMES: [&str; 30] = [
    "english",
    "arabic",
    "basque",
    "catalan",
    "chinese",
    "danish",
    "dutch",
    "finnish",
    "french",
    "german",
    "greek",
    "hindi",
    "hungarian",
    "italian",
    "indonesian",
    "irish",
    "lithuanian",
    "nepali",
    "norwegian",
    "portuguese",
    "romanian",
    "russian",
    "spanish",
    "swedish",
    "tamil",
    "turkish",
    "armenian",
    "serbian",
    "yiddish",
    "tagalog",
];

const STEM: u8 = 1;
const SOUND: u8 = 2;
const SYNONYM: u8 = 3;

/// Longer words have no stem or sound.
const WORD_BYTES_MAX: usize = 256;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Language(u8);

impl Language {
    pub(crate) fn parse(name: &[u8]) -> Option<Language> {
        Language::of_number(NAMES.iter().position(|known| is(name, known))? as u64)
    }

    pub(crate) fn of_number(number: u64) -> Option<Language> {
        u8::try_from(number).ok().filter(|&number| usize::from(number) < NAMES.len()).map(Language)
    }

    pub(crate) fn number(self) -> u64 {
        self.0.into()
    }

    pub(crate) fn name(self) -> &'static str {
        NAMES[usize::from(self.0)]
    }

    /// Returns whether the language is written without spaces, so that each ideograph is a word.
    pub(crate) fn splits_ideographs(self) -> bool {
        self.name() == "chinese"
    }

    /// Returns the term for the stem of `word`, or `None` if the language has no stemmer.
    pub(crate) fn stem(self, word: &[u8]) -> Option<Vec<u8>> {
        let word = std::str::from_utf8(word).ok().filter(|word| word.len() <= WORD_BYTES_MAX)?;
        if self.name() == "tagalog" {
            return Some([&[STEM], &tagalog::stem(word.as_bytes())[..]].concat());
        }
        Some([&[STEM], Stemmer::try_from_name(self.name()).ok()?.stem(word).as_bytes()].concat())
    }
}

/// Returns the term for the sound of `word`, by Double Metaphone.
pub(crate) fn sound(word: &[u8]) -> Option<Vec<u8>> {
    let letters = word.iter().take(WORD_BYTES_MAX).filter(|byte| byte.is_ascii_alphabetic());
    let code = DoubleMetaphone::new(Some(4))
        .encode(&letters.map(|&byte| char::from(byte)).collect::<String>());
    (!code.is_empty()).then(|| [&[SOUND], code.as_bytes()].concat())
}

/// Returns the term for a synonym group.
pub(crate) fn synonym(group: &[u8]) -> Vec<u8> {
    [&[SYNONYM], group].concat()
}

/// Returns the group for which [`synonym`] returns `term`.
pub(crate) fn synonym_group(term: &[u8]) -> Option<&[u8]> {
    term.strip_prefix(&[SYNONYM])
}

pub(crate) fn is_derived(term: &[u8]) -> bool {
    matches!(term.first(), Some(&(STEM | SOUND | SYNONYM)))
}

/// Returns a term in the notation of FT.EXPLAIN.
pub(crate) fn display(term: &[u8]) -> String {
    let (sign, text) = match term {
        [STEM, text @ ..] => ("+", text),
        [SOUND, text @ ..] => ("<", text),
        [SYNONYM, text @ ..] => ("~", text),
        text => ("", text),
    };
    format!("{sign}{}", String::from_utf8_lossy(text))
}
