//! The regular expressions of a filter, which come from the path or from the document.

use super::budget::{Budget, BudgetExceeded};
use regex::bytes::{Regex, RegexBuilder};
use regex_syntax::ParserBuilder;
use regex_syntax::hir::{Hir, HirKind};
use std::sync::OnceLock;

/// The compiled size, and the cost in evaluation steps, of an ordinary pattern and of the largest one.
const COMPILATIONS: [(usize, usize); 2] = [(128 << 10, 1000), (10 << 20, 250_000)];

/// One use of a regular expression. It caches the first pattern, which is the only one if the path specifies it.
#[derive(Debug)]
pub(super) struct Matcher {
    is_anchored: bool,
    first: OnceLock<(Box<[u8]>, Option<Pattern>)>,
}

/// A compiled regular expression.
#[derive(Debug)]
struct Pattern {
    regex: Regex,
    /// The number of states that a search may have to advance for each byte.
    width: usize,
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
        budget: &mut Budget<'_>,
    ) -> Result<bool, BudgetExceeded> {
        let is_match = |compiled: Option<&Pattern>, budget: &mut Budget<'_>| {
            let Some(Pattern { regex, width }) = compiled else { return Ok(false) };
            budget.spend_bytes(text.len().saturating_mul(*width)).map(|()| regex.is_match(text))
        };
        if let Some((_, regex)) = self.first.get().filter(|(first, _)| **first == *pattern) {
            return is_match(regex.as_ref(), budget);
        }
        let regex = self.compile(pattern, budget)?;
        let holds = is_match(regex.as_ref(), budget)?;
        self.first.get_or_init(|| (pattern.into(), regex));
        Ok(holds)
    }

    fn compile(
        &self,
        pattern: &[u8],
        budget: &mut Budget<'_>,
    ) -> Result<Option<Pattern>, BudgetExceeded> {
        let pattern = String::from_utf8_lossy(pattern);
        let pattern = if self.is_anchored { format!("^(?:{pattern})$").into() } else { pattern };
        for (bytes_max, steps) in COMPILATIONS {
            budget.spend(steps + pattern.len())?;
            match RegexBuilder::new(&pattern).size_limit(bytes_max).build() {
                Err(regex::Error::CompiledTooBig(_)) => {}
                result => {
                    let tree = ParserBuilder::new().utf8(false).build().parse(&pattern).ok();
                    return Ok(result
                        .ok()
                        .zip(tree)
                        .map(|(regex, tree)| Pattern { regex, width: width(&tree) }));
                }
            }
        }
        Ok(None)
    }
}

/// Estimates [`Pattern::width`] by expanding counted repetitions. The parser limits the height of `tree`.
fn width(tree: &Hir) -> usize {
    match tree.kind() {
        HirKind::Empty | HirKind::Class(_) | HirKind::Look(_) => 1,
        // Few positions in a literal can match at the same time.
        HirKind::Literal(literal) => 1 + literal.0.len() / 16,
        HirKind::Capture(capture) => width(&capture.sub),
        HirKind::Repetition(repetition) => {
            let count = repetition.max.unwrap_or(repetition.min).max(1);
            width(&repetition.sub).saturating_mul(count as usize)
        }
        HirKind::Concat(parts) | HirKind::Alternation(parts) => {
            parts.iter().map(width).fold(0, usize::saturating_add)
        }
    }
}
