//! The requests of the memory benchmark. Their notation has the repetitions of the [broad one](crate::broad::notation).
//!
//! ```text
//! A | B          steps: every item of a batch gets A before the first one gets B
//! {item}         the name of the item
//! {items}        the number of items in the dataset
//! {id:12}        the number of the item, with at least that many digits
//! {int:99}       a random integer from 0 to that one
//! {hex:32}       that many random hexadecimal digits
//! {text:8-20}    a random number of random letters
//! {ms}           a Unix time in milliseconds that increases with each use
//! {seconds}      the same in seconds, with a fraction
//! ```
//!
//! Any other brace is text, so that an argument can be JSON.

use crate::broad::notation::expand;
use base::random::Random;
use std::fmt::Write;

/// The first time of a run, in 2027.
const START_MS: u64 = 1_800_000_000_000;

/// Splits `steps` into requests, and expands their repetitions.
pub(super) fn steps(steps: &str) -> Vec<String> {
    steps.split(" | ").filter(|step| !step.is_empty()).map(expand).collect()
}

/// Fills the placeholders of requests. Equal calls in the same order have equal results.
pub(super) struct Filler {
    /// The pattern for the name of an item.
    item: &'static str,
    items: u64,
    random: Random,
    now_ms: u64,
}

impl Filler {
    pub(super) fn new(item: &'static str, items: u64, seed: u64) -> Filler {
        Filler { item, items, random: Random::from_seed(seed), now_ms: START_MS }
    }

    /// Returns the arguments of `request` for the item `id`.
    pub(super) fn request(&mut self, request: &str, id: u64) -> Vec<String> {
        request.split_whitespace().map(|argument| self.fill(argument, id)).collect()
    }

    fn fill(&mut self, pattern: &str, id: u64) -> String {
        let mut parts = pattern.split('{');
        let mut text = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            match part.split_once('}') {
                Some((name, rest)) if self.push(&mut text, name, id).is_some() => text += rest,
                _ => text.extend(["{", part]),
            }
        }
        text
    }

    /// Appends the value of a placeholder. Returns `None` if there is no such placeholder.
    fn push(&mut self, text: &mut String, placeholder: &str, id: u64) -> Option<()> {
        match placeholder.split_once(':').unwrap_or((placeholder, "")) {
            // The name depends only on the number, so that later requests find the item.
            ("item", "") => *text += &Filler::new("", 0, id).fill(self.item, id),
            ("items", "") => write!(text, "{}", self.items).ok()?,
            ("id", digits) => write!(text, "{id:0width$}", width = digits.parse().ok()?).ok()?,
            ("int", max) => {
                write!(text, "{}", self.random.below(max.parse::<u64>().ok()? + 1)).ok()?;
            }
            ("hex", len) => self.push_random(text, b"0123456789abcdef", len.parse().ok()?),
            ("text", lengths) => {
                let (min, max) = lengths.split_once('-')?;
                let min: u64 = min.parse().ok()?;
                let len = min + self.random.below(max.parse::<u64>().ok()? - min + 1);
                self.push_random(text, b"etaoinshrdlucmfw", usize::try_from(len).ok()?);
            }
            ("ms", "") => write!(text, "{}", self.tick()).ok()?,
            ("seconds", "") => {
                let now_ms = self.tick();
                write!(text, "{}.{:03}", now_ms / 1000, now_ms % 1000).ok()?;
            }
            _ => return None,
        }
        Some(())
    }

    fn push_random(&mut self, text: &mut String, alphabet: &[u8; 16], len: usize) {
        let bytes = std::iter::repeat_with(|| self.random.next_u64().to_le_bytes()).flatten();
        text.extend(bytes.take(len).map(|byte| char::from(alphabet[usize::from(byte % 16)])));
    }

    fn tick(&mut self) -> u64 {
        self.now_ms += 1;
        self.now_ms
    }
}

#[cfg(test)]
mod tests {
    use super::super::shapes::SHAPES;
    use super::{Filler, steps};

    #[test]
    fn placeholders_are_filled_and_other_braces_are_text() {
        let mut filler = Filler::new("k:{id:3}", 9, 1);
        let request =
            filler.request(r#"X {item} {items} {"a":{int:0},"b":{"c":{ms}}} {seconds}"#, 7);
        assert_eq!(
            request,
            ["X", "k:007", "9", r#"{"a":0,"b":{"c":1800000000001}}"#, "1800000000.002"]
        );
        assert_eq!(filler.request("{hex:5} {text:3-3}", 0).concat().len(), 8);
    }

    #[test]
    fn every_placeholder_of_the_shapes_is_known() {
        for shape in SHAPES {
            let mut filler = Filler::new(shape.item, 1, 1);
            let all =
                [shape.create, shape.fallback.unwrap_or_default(), shape.update, shape.expire];
            for request in all.into_iter().flat_map(steps) {
                let text = filler.request(&request, 1).concat();
                assert!(text.split('{').skip(1).all(|rest| rest.starts_with('"')), "{text}");
            }
        }
    }
}
