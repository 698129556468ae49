//! HIGHLIGHT and SUMMARIZE. The text is split into words again, so the index stores no byte offsets.

use crate::arguments::Bytes;
use crate::error::Result;
use crate::text::language::Language;
use crate::text::tokenizer::{StopWords, Words, is_separator};
use std::ops::Range;

/// The assumed length of a word, which converts the length of a fragment to bytes.
const WORD_BYTES: usize = 6;
/// The distance, in words, beyond which a match starts a new fragment.
const MATCH_DISTANCE_MAX: usize = 8;

/// The texts around each match.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tags {
    pub(crate) open: Bytes,
    pub(crate) close: Bytes,
}

#[derive(Clone, Debug)]
pub(crate) struct Summary {
    pub(crate) fragments: usize,
    /// The length of a fragment, in words.
    pub(crate) words: usize,
    pub(crate) separator: Bytes,
}

/// A word that matches the query.
pub(crate) struct Match {
    bytes: Range<usize>,
    position: usize,
    word: Bytes,
}

/// Returns the words of `text` for which `is_match` holds.
pub(crate) fn find(
    text: &[u8],
    language: Language,
    stop_words: &StopWords,
    is_match: impl Fn(&[u8]) -> Result<bool>,
) -> Result<Vec<Match>> {
    let mut words = Words::new(text, language);
    let mut word = Vec::new();
    let mut position = 0;
    let mut matches = Vec::new();
    while let Some(bytes) = words.next(&mut word) {
        if !stop_words.contains(&word) {
            position += 1;
            if is_match(&word)? {
                matches.push(Match { bytes, position, word: word.clone() });
            }
        }
    }
    Ok(matches)
}

/// Returns the part `range` of `text`, with tags around the `matches` in it.
pub(crate) fn mark(text: &[u8], range: Range<usize>, matches: &[Match], tags: &Tags) -> Bytes {
    let mut out = Vec::new();
    let mut at = range.start;
    for Match { bytes, .. } in matches {
        for part in [&text[at..bytes.start], &tags.open, &text[bytes.clone()], &tags.close] {
            out.extend_from_slice(part);
        }
        at = bytes.end;
    }
    out.extend_from_slice(&text[at..range.end]);
    out
}

/// Returns the fragments of `text` with the most distinct matches, in their original order.
pub(crate) fn summarize(text: &[u8], matches: &[Match], summary: &Summary, tags: &Tags) -> Bytes {
    if matches.is_empty() {
        return head(
            text,
            summary.words.saturating_mul(summary.fragments).saturating_mul(WORD_BYTES),
        );
    }
    let mut fragments: Vec<&[Match]> =
        matches.chunk_by(|one, next| next.position - one.position <= MATCH_DISTANCE_MAX).collect();
    fragments.sort_by_cached_key(|fragment| {
        std::cmp::Reverse(
            fragment.iter().map(|one| &one.word).collect::<ahash::AHashSet<_>>().len(),
        )
    });
    fragments.truncate(summary.fragments);
    fragments.sort_by_key(|fragment| fragment[0].position);
    let span = |fragment: &[Match]| fragment[0].bytes.start..fragment[fragment.len() - 1].bytes.end;
    let mut out = Vec::new();
    for (at, fragment) in fragments.iter().enumerate() {
        let inner_words =
            fragment[fragment.len() - 1].position - fragment[0].position + 1 - fragment.len();
        let reach = (summary.words.saturating_sub(inner_words) / 2).saturating_mul(WORD_BYTES);
        let floor = at.checked_sub(1).map_or(0, |before| span(fragments[before]).end);
        let ceiling = fragments.get(at + 1).map_or(text.len(), |next| span(next).start);
        let range = widen(text, span(fragment), reach, floor..ceiling);
        out.extend(squeezed(&mark(text, range, fragment, tags)));
        out.extend_from_slice(&summary.separator);
    }
    out
}

/// Extends `core` by up to `reach` bytes on each side, to complete words within `limits`.
fn widen(text: &[u8], core: Range<usize>, reach: usize, limits: Range<usize>) -> Range<usize> {
    let from = core.start.saturating_sub(reach).max(limits.start);
    let starts_word =
        |at: &usize| (*at == 0 || is_separator(text[at - 1])) && !is_separator(text[*at]);
    let start = (from..core.start).find(starts_word).unwrap_or(core.start);
    let to = core.end.saturating_add(reach).min(limits.end);
    let ends_word = |at: &usize| {
        !is_separator(text[at - 1]) && text.get(*at).is_some_and(|&byte| is_separator(byte))
    };
    // As in Redis, a fragment without a following word ends with the separator after its last match.
    start..(core.end + 1..=to).rfind(ends_word).unwrap_or(to.min(core.end + 1))
}

/// Returns the complete words within the first `bytes` of `text`.
fn head(text: &[u8], bytes: usize) -> Bytes {
    let is_boundary = |at: &usize| text.get(*at).is_none_or(|&byte| is_separator(byte));
    let end = (0..=bytes.min(text.len())).rfind(is_boundary).unwrap_or(0);
    squeezed(text[..end].trim_ascii_end())
}

/// Replaces each run of white space with one space.
fn squeezed(text: &[u8]) -> Bytes {
    let runs = text.chunk_by(|one, next| one.is_ascii_whitespace() && next.is_ascii_whitespace());
    runs.map(|run| if run[0].is_ascii_whitespace() { b' ' } else { run[0] }).collect()
}
