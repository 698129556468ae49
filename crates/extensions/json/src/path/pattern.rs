//! The regular expressions of a filter, which come from the path or from the document.

use super::budget::{Budget, BudgetExceeded};
use regex::bytes::{Regex, RegexBuilder};
use std::sync::OnceLock;

/// The compiled size, and the cost in evaluation steps, of an ordinary pattern and of the largest one.
const COMPILATIONS: [(usize, usize); 2] = [(128 << 10, 1000), (10 << 20, 250_000)];

/// One use of a regular expression. It caches the first pattern, which is the only one if the path specifies it.
#[derive(Debug)]
pub(super) struct Matcher {
    is_anchored: bool,
    first: OnceLock<(Box<[u8]>, Option<Regex>)>,
}

impl Matcher {
    /// Creates a matcher. If it is anchored, a pattern must match the complete text.
    pub(super) fn new(is_anchored: bool) -> Matcher {
        Matcher { is_anchored, first: OnceLock::new() }
    }

    /// Returns whether `pattern` matches `text`. An invalid pattern matches nothing.
    pub(super) fn is_match(
        &self,
        text: &[u8],
        pattern: &[u8],
        budget: &mut Budget,
    ) -> Result<bool, BudgetExceeded> {
        budget.spend_bytes(text.len())?;
        let is_match = |regex: Option<&Regex>| regex.is_some_and(|regex| regex.is_match(text));
        if let Some((_, regex)) = self.first.get().filter(|(first, _)| **first == *pattern) {
            return Ok(is_match(regex.as_ref()));
        }
        let regex = self.compile(pattern, budget)?;
        let holds = is_match(regex.as_ref());
        self.first.get_or_init(|| (pattern.into(), regex));
        Ok(holds)
    }

    fn compile(
        &self,
        pattern: &[u8],
        budget: &mut Budget,
    ) -> Result<Option<Regex>, BudgetExceeded> {
        let pattern = String::from_utf8_lossy(pattern);
        let pattern = if self.is_anchored { format!("^(?:{pattern})$").into() } else { pattern };
        for (bytes_max, steps) in COMPILATIONS {
            budget.spend(steps + pattern.len())?;
            match RegexBuilder::new(&pattern).size_limit(bytes_max).build() {
                Err(regex::Error::CompiledTooBig(_)) => {}
                result => return Ok(result.ok()),
            }
        }
        Ok(None)
    }
}
