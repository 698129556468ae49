//! The suggestion dictionary, a data type for auto-completion.

use crate::arguments::Bytes;
use crate::schema::format::{Output, string};
use crate::selection::keep_first;
use crate::text::pattern::{Match, compare_fuzzy};
use crate::text::tokenizer::folded;
use rdb::{DataType, DecodeError, FieldReader};
use std::collections::BTreeMap;
use values::{ExtensionRef, ExtensionValue, Field, ModuleTypeId};

/// Version 1 added payloads, and version 2 a count that suggestions do not use.
pub(crate) const TYPE: DataType = DataType::new(ModuleTypeId::new("trietype0", 2), load);

/// The score of a suggestion that equals the prefix.
const EXACT_SCORE: f32 = i32::MAX as f32;
/// TRIM drops a result if the best score is more than this many times as high.
const TRIM_RATIO: f32 = 10.0;

/// A score, and the text and the payload of a suggestion.
type Completion<'a> = (f32, &'a Bytes, &'a Bytes);

#[derive(Clone, Debug, Default)]
pub(crate) struct Suggestion {
    pub(crate) score: f32,
    pub(crate) payload: Bytes,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Suggestions {
    /// Keyed by the result of [`caseless`], and by the text itself.
    all: BTreeMap<(Bytes, Bytes), Suggestion>,
    text_bytes: usize,
}

impl Suggestions {
    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn get(&self, text: &[u8]) -> Option<&Suggestion> {
        self.all.get(&(caseless(text), text.to_vec()))
    }

    pub(crate) fn insert(&mut self, text: &[u8], suggestion: Suggestion) {
        self.remove(text);
        self.text_bytes += 2 * text.len() + suggestion.payload.len();
        self.all.insert((caseless(text), text.to_vec()), suggestion);
    }

    pub(crate) fn remove(&mut self, text: &[u8]) {
        if let Some(old) = self.all.remove(&(caseless(text), text.to_vec())) {
            self.text_bytes -= 2 * text.len() + old.payload.len();
        }
    }

    /// Returns the best completions of `prefix`, best first.
    pub(crate) fn complete(
        &self,
        prefix: &[u8],
        is_fuzzy: bool,
        count: usize,
    ) -> Vec<Completion<'_>> {
        let scored = self.candidates(caseless(prefix), is_fuzzy).flatten().map(
            |(edits, text, suggestion)| {
                let score = f64::from(if text == prefix { EXACT_SCORE } else { suggestion.score })
                    * (-2.0 * edits as f64).exp();
                let score = score / (1.0 + text.len().abs_diff(prefix.len()) as f64).sqrt();
                (score as f32, text, &suggestion.payload)
            },
        );
        let mut best: Vec<_> = scored.collect();
        keep_first(&mut best, count, |one, other| {
            other.0.total_cmp(&one.0).then(one.1.cmp(other.1))
        });
        best
    }

    /// Iterates over the suggestions that it compares with `prefix`, and returns the number of edits for each that matches.
    /// As in a trie, one comparison excludes all suggestions that start with the same mismatch.
    fn candidates(
        &self,
        prefix: Bytes,
        is_fuzzy: bool,
    ) -> impl Iterator<Item = Option<(usize, &Bytes, &Suggestion)>> {
        let seek = |start: Bytes| self.all.range((start, Vec::new())..);
        let mut rest = seek(if is_fuzzy { Vec::new() } else { prefix.clone() });
        std::iter::from_fn(move || {
            let ((own, text), suggestion) = rest.next()?;
            if !is_fuzzy {
                return own.starts_with(&prefix).then_some(Some((0, text, suggestion)));
            }
            match compare_fuzzy(&prefix, own, 1, true) {
                Match::Yes(edits) => return Some(Some((edits, text, suggestion))),
                Match::NoneWithPrefix(len) => rest = seek(successor(&own[..len])?),
                Match::No => {}
            }
            Some(None)
        })
    }
}

/// Drops the completions whose score is far below the first. A ratio has no meaning unless that score is positive.
pub(crate) fn trim(completions: &mut Vec<Completion<'_>>) {
    if let Some(&(best, ..)) = completions.first().filter(|first| first.0 > 0.0) {
        completions.retain(|one| one.0 >= best / TRIM_RATIO);
    }
}

/// Returns `text` in lower case, with `ss` for `ß`.
fn caseless(text: &[u8]) -> Bytes {
    let mut text = folded(text);
    for at in 1..text.len() {
        if text[at - 1..=at] == *"ß".as_bytes() {
            text[at - 1..=at].fill(b's');
        }
    }
    text
}

/// Returns the lowest text that sorts after all texts that start with `prefix`.
fn successor(prefix: &[u8]) -> Option<Bytes> {
    let at = prefix.iter().rposition(|&byte| byte < u8::MAX)?;
    Some([&prefix[..at], &[prefix[at] + 1]].concat())
}

fn load(input: &mut FieldReader<'_>, version: u16) -> Result<ExtensionRef, DecodeError> {
    let mut suggestions = Suggestions::default();
    for _ in 0..input.unsigned()? {
        let text = string(input)?;
        let score = input.double()? as f32;
        suggestions.insert(
            &text,
            Suggestion { score, payload: if version >= 1 { string(input)? } else { Vec::new() } },
        );
        (version >= 2).then(|| input.unsigned()).transpose()?;
    }
    Ok(ExtensionRef::new(suggestions))
}

impl ExtensionValue for Suggestions {
    fn module_type(&self) -> ModuleTypeId {
        TYPE.id
    }

    fn save(&self, write: &mut dyn FnMut(Field<'_>)) {
        let out = &mut Output(write);
        out.count(self.all.len());
        for ((_, text), suggestion) in &self.all {
            out.string(text);
            out.double(suggestion.score.into());
            out.string(&suggestion.payload);
            out.count(0);
        }
    }

    fn heap_bytes(&self) -> usize {
        self.text_bytes + self.all.len() * size_of::<((Bytes, Bytes), Suggestion)>()
    }
}

#[cfg(test)]
mod tests {
    use super::{Suggestion, Suggestions, trim};
    use crate::text::pattern::{Match, compare_fuzzy};
    use base::random::Random;

    fn dictionary<T: AsRef<[u8]>>(entries: impl IntoIterator<Item = (T, f32)>) -> Suggestions {
        let mut all = Suggestions::default();
        for (text, score) in entries {
            all.insert(text.as_ref(), Suggestion { score, payload: Vec::new() });
        }
        all
    }

    #[test]
    fn seeking_finds_the_same_suggestions_as_a_scan() {
        let mut random = Random::from_seed(1);
        let mut word = |len: usize| {
            random.next_u64().to_le_bytes().map(|byte| b"abc\xc3\xa9\xff"[usize::from(byte % 6)])
                [..len]
                .to_vec()
        };
        let all = dictionary((0..500).map(|at| (word(1 + at % 6), 1.0)));
        for prefix in (0..100).map(|at| word(at % 5)) {
            let matches = |key: &&(Vec<u8>, _)| {
                matches!(compare_fuzzy(&prefix, &key.0, 1, true), Match::Yes(_))
            };
            let expected = all.all.keys().filter(matches).count();
            assert_eq!(all.candidates(prefix, true).flatten().count(), expected);
        }
    }

    #[test]
    fn a_fuzzy_search_skips_distant_suggestions() {
        let streets = (1_000..3_000).map(|number| format!("{number} main street"));
        let all = dictionary(streets.chain(["hello".to_owned()]).map(|text| (text, 1.0)));
        // The streets start with 20 different pairs of digits.
        assert_eq!(all.candidates(b"hallo".to_vec(), true).count(), 21);
        assert_eq!(all.complete(b"hallo", true, 5)[0].1, b"hello");
    }

    #[test]
    fn a_sharp_s_equals_ss() {
        let all = dictionary([("Straße", 1.0), ("strasse", 1.0), ("STRAẞE", 1.0), ("strase", 1.0)]);
        for prefix in ["strass", "Straß"] {
            assert_eq!(all.complete(prefix.as_bytes(), false, 5).len(), 3, "{prefix}");
        }
    }

    #[test]
    fn trimming_drops_scores_below_a_tenth_of_the_best() {
        for (scores, expected) in [([100.0, 11.0, 9.0], 2), ([-1.0, -2.0, -50.0], 3)] {
            let all = dictionary(["ab", "ac", "ad"].into_iter().zip(scores));
            let mut found = all.complete(b"a", false, 5);
            trim(&mut found);
            assert_eq!(found.len(), expected);
        }
    }
}
