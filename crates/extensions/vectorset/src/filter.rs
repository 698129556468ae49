//! FILTER expressions of VSIM.
//!
//! An expression is compiled to postfix order and evaluated on a stack, so its nesting needs no recursion. An element
//! does not match if any selector in the expression is missing from its attributes.

mod attributes;
mod lexer;
mod value;

use lexer::{Lexer, Operator, Token};
use value::Value;

/// The maximum length of an expression.
const EXPRESSION_BYTES_MAX: usize = 1 << 20;
/// The number of bytes that one step of the request's budget scans.
const BYTES_PER_STEP: usize = 16;

/// The reason why an expression is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FilterError {
    /// The expression is invalid, starting at the given text.
    #[error("ERR syntax error in FILTER expression near: {0}")]
    Syntax(String),
    /// The expression exceeds the maximum length.
    #[error("ERR FILTER expression is longer than {EXPRESSION_BYTES_MAX} bytes")]
    TooLong,
}

/// A compiled expression.
#[derive(Debug)]
pub struct Filter<'a> {
    /// The tokens in postfix order, without parentheses.
    steps: Vec<Token<'a>>,
    /// The number of selectors among the steps.
    selectors: usize,
    text_bytes: usize,
}

impl<'a> Filter<'a> {
    /// Compiles an expression.
    ///
    /// # Errors
    /// Returns an error if the expression is invalid or too long.
    pub fn compile(text: &'a [u8]) -> Result<Filter<'a>, FilterError> {
        if text.len() > EXPRESSION_BYTES_MAX {
            return Err(FilterError::TooLong);
        }
        let near = |rest: &[u8]| {
            let shown = if rest.is_empty() { text } else { rest };
            FilterError::Syntax(String::from_utf8_lossy(shown).into_owned())
        };
        let mut lexer = Lexer { rest: text };
        let tokens = lexer.tokens().ok_or_else(|| near(lexer.rest))?;
        let steps = to_postfix(tokens).filter(|steps| has_one_result(steps));
        let steps = steps.ok_or_else(|| near(text))?;
        let selectors = steps.iter().filter(|step| matches!(step, Token::Selector(_))).count();
        Ok(Filter { steps, selectors, text_bytes: text.len() })
    }

    /// Estimates the work of [`Filter::matches`], in steps of the request's budget. Each selector scans the attributes.
    pub(crate) fn work(&self, attributes: &[u8]) -> usize {
        self.steps.len() + (self.text_bytes + self.selectors * attributes.len()) / BYTES_PER_STEP
    }

    /// Returns whether the JSON object in `attributes` satisfies the expression.
    pub fn matches(&self, attributes: &[u8]) -> bool {
        self.evaluate(attributes).unwrap_or(false)
    }

    fn evaluate(&self, json: &[u8]) -> Option<bool> {
        let mut stack = Vec::new();
        for step in &self.steps {
            let value = match step {
                Token::Literal(value) => value.borrowed(),
                Token::Selector(name) => attributes::field(json, name)?,
                Token::Not => Value::from(!stack.pop().as_ref().is_some_and(Value::is_true)),
                Token::Binary(operator) => {
                    let right = stack.pop()?;
                    let left = stack.pop()?;
                    apply(*operator, &left, &right)
                }
                Token::Open | Token::Close => return None,
            };
            stack.push(value);
        }
        stack.pop().as_ref().map(Value::is_true)
    }
}

fn apply(operator: Operator, left: &Value<'_>, right: &Value<'_>) -> Value<'static> {
    match operator {
        Operator::Power => Value::Number(left.number().powf(right.number())),
        Operator::Multiply => Value::Number(left.number() * right.number()),
        Operator::Divide => Value::Number(left.number() / right.number()),
        Operator::Remainder => Value::Number(left.number() % right.number()),
        Operator::Add => Value::Number(left.number() + right.number()),
        Operator::Subtract => Value::Number(left.number() - right.number()),
        Operator::Greater => (left.number() > right.number()).into(),
        Operator::AtLeast => (left.number() >= right.number()).into(),
        Operator::Less => (left.number() < right.number()).into(),
        Operator::AtMost => (left.number() <= right.number()).into(),
        Operator::Equal => left.equals(right).into(),
        Operator::Unequal => (!left.equals(right)).into(),
        Operator::In => right.contains(left).into(),
        Operator::And => (left.is_true() && right.is_true()).into(),
        Operator::Or => (left.is_true() || right.is_true()).into(),
    }
}

/// Reorders tokens with the shunting-yard algorithm. Returns `None` if the parentheses are unbalanced.
fn to_postfix(tokens: Vec<Token<'_>>) -> Option<Vec<Token<'_>>> {
    let mut steps = Vec::new();
    let mut pending = Vec::<Token<'_>>::new();
    for token in tokens {
        match token {
            Token::Literal(_) | Token::Selector(_) => steps.push(token),
            Token::Open | Token::Not => pending.push(token),
            Token::Close => loop {
                match pending.pop()? {
                    Token::Open => break,
                    operator => steps.push(operator),
                }
            },
            Token::Binary(operator) => {
                // Only the power operator is right-associative.
                let lowest = operator.precedence() + u8::from(operator == Operator::Power);
                while let Some(top) = pending.pop_if(|top| match top {
                    Token::Binary(other) => other.precedence() >= lowest,
                    other => matches!(other, Token::Not),
                }) {
                    steps.push(top);
                }
                pending.push(token);
            }
        }
    }
    steps.extend(pending.into_iter().rev());
    Some(steps)
}

/// Returns whether every operator has its operands, and exactly one value remains.
fn has_one_result(steps: &[Token<'_>]) -> bool {
    let depth = steps.iter().try_fold(0usize, |depth, step| match step {
        Token::Literal(_) | Token::Selector(_) => Some(depth + 1),
        Token::Not if depth >= 1 => Some(depth),
        Token::Binary(_) if depth >= 2 => Some(depth - 1),
        _ => None,
    });
    depth == Some(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOVIE: &[u8] =
        br#"{"cast": {"year": "}"}, "year": 1984, "genre": "sci\"fi", "title": "Dune",
        "tags": ["a", 2], "seen": true, "rating": "7.5"}"#;

    #[test]
    fn expressions_follow_the_documented_rules() {
        let cases = [
            (".year >= 1980 and .year < 1990", true),
            (".year -4 == 1980 && .year > -1", true),
            ("2 ** 3 ** 2 == 512 and 1 + 2 * 3 == 7 and 7 % 4 == 3", true),
            ("not (.year == 1984) or !.seen", false),
            (".title in ['Alien', \"Dune\"] and 2 in .tags and 'un' in .title", true),
            (".rating > 7", true),
            (".year == 1984 or .missing", false),
            (".cast", false),
        ];
        for (text, expected) in cases {
            assert_eq!(
                Filter::compile(text.as_bytes()).unwrap().matches(MOVIE),
                expected,
                "{text}"
            );
        }
    }

    #[test]
    fn nesting_needs_no_recursion() {
        for (open, close) in [("(", "+1)"), ("!!", ""), ("1**", ""), ("0 or ", "")] {
            let text = format!("{}1{}", open.repeat(20_000), close.repeat(20_000));
            assert!(Filter::compile(text.as_bytes()).unwrap().matches(MOVIE), "{open}");
        }
        assert!(Filter::compile("[".repeat(20_000).as_bytes()).is_err());
    }

    #[test]
    fn invalid_expressions_are_rejected() {
        for text in ["", "(1", "1)", "1 +", "1 2", "'a", "[1,", ".a == true", "1e", "#"] {
            assert!(Filter::compile(text.as_bytes()).is_err(), "{text}");
        }
    }

    #[test]
    fn truncated_attributes_do_not_match() {
        let filter = Filter::compile(b".rating").unwrap();
        assert!((0..MOVIE.len() - 1).all(|len| !filter.matches(&MOVIE[..len])));
    }
}
