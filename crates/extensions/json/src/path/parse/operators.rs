//! Parses expressions. From the lowest precedence to the highest:
//!
//! ```text
//! ||    &&    !    comparisons    + -    * / %    unary + -    .method() and ~
//! ```

use super::{OPERAND, Parser, PathError, count, is_name_byte};
use crate::document::Document;
use crate::number::Number;
use crate::packed::{self, Shape};
use crate::path::Segment;
use crate::path::expression::Expression;
use crate::path::function::{Arithmetic, Function};
use crate::path::pattern::Matcher;
use crate::path::relation::Relation;
use crate::value::Value;

/// The maximum nesting of filters, parentheses, calls and literals.
const NESTING_MAX: usize = 32;
/// The maximum number of calls and of arithmetic and unary operators. Bounds the recursion of an evaluation.
const OPERATIONS_MAX: usize = 64;
/// The maximum number of regular expressions.
const PATTERNS_MAX: usize = 32;

const CONDITION: &str = "single_filter";
pub(super) const AFTER_OPERAND: &str = "ge, gt, le, lt, eq, ne, re, and, or";

type Parsed = Result<Expression, PathError>;

impl Parser<'_> {
    pub(super) fn expression(&mut self) -> Parsed {
        self.nested(|parser| {
            parser.junction("||", Expression::Any, |parser| {
                parser.junction("&&", Expression::All, Parser::condition)
            })
        })
    }

    fn nested<T>(
        &mut self,
        parse: impl FnOnce(&mut Self) -> Result<T, PathError>,
    ) -> Result<T, PathError> {
        count(&mut self.nesting, NESTING_MAX, "levels of nesting")?;
        let parsed = parse(self);
        self.nesting -= 1;
        parsed
    }

    fn count_operation(&mut self) -> Result<(), PathError> {
        count(&mut self.operations, OPERATIONS_MAX, "operators and functions")
    }

    fn junction(
        &mut self,
        token: &str,
        join: fn(Vec<Expression>) -> Expression,
        parse: fn(&mut Self) -> Parsed,
    ) -> Parsed {
        let first = parse(self)?;
        let mut rest = Vec::new();
        while self.accept(token) {
            rest.push(parse(self)?);
        }
        Ok(if rest.is_empty() { first } else { join(std::iter::once(first).chain(rest).collect()) })
    }

    fn condition(&mut self) -> Parsed {
        if self.accept("!") {
            self.count_operation()?;
            return Ok(Expression::Not(Box::new(self.condition()?)));
        }
        let left = self.sum(CONDITION)?;
        let Some(relation) = self.relation() else { return Ok(left) };
        let right = self.sum(OPERAND)?;
        self.comparison(left, relation, right)
    }

    fn relation(&mut self) -> Option<Relation> {
        let word = self.peek_while(|byte| byte.is_ascii_lowercase());
        let candidates = [Some(word), self.rest().get(..2), self.rest().get(..1)];
        candidates
            .into_iter()
            .flatten()
            .find_map(|token| Relation::named(token).inspect(|_| self.at += token.len()))
    }

    fn comparison(&mut self, left: Expression, relation: Relation, right: Expression) -> Parsed {
        if let Relation::Matches(_) = relation {
            count(&mut self.patterns, PATTERNS_MAX, "regular expressions")?;
        }
        Ok(Expression::Compare(Box::new((left, relation, right))))
    }

    /// Parses arithmetic. `expected` describes its first operand in an error.
    pub(super) fn sum(&mut self, expected: &'static str) -> Parsed {
        let operators = [("+", Arithmetic::Add), ("-", Arithmetic::Subtract)];
        self.chain(&operators, expected, |parser, expected| {
            let operators = [
                ("*", Arithmetic::Multiply),
                ("/", Arithmetic::Divide),
                ("%", Arithmetic::Remainder),
            ];
            parser.chain(&operators, expected, Parser::unary)
        })
    }

    /// Parses operands that are joined by left-associative `operators`.
    fn chain(
        &mut self,
        operators: &[(&str, Arithmetic)],
        expected: &'static str,
        parse: fn(&mut Self, &'static str) -> Parsed,
    ) -> Parsed {
        let mut left = parse(self, expected)?;
        while let Some(&(_, operator)) = operators.iter().find(|(token, _)| self.accept(token)) {
            self.count_operation()?;
            left =
                Expression::Call(Function::Arithmetic(operator), vec![left, parse(self, OPERAND)?]);
        }
        Ok(left)
    }

    fn unary(&mut self, expected: &'static str) -> Parsed {
        let mut literal = Vec::new();
        let mut operand = if self.literal(&mut literal)? {
            Expression::Literal(Document::from_packed(literal))
        } else if let Some(sign @ (b'+' | b'-')) = self.peek() {
            self.at += 1;
            self.count_operation()?;
            let function = if sign == b'+' { Function::PLUS } else { Function::MINUS };
            return Ok(Expression::Call(function, vec![self.unary(OPERAND)?]));
        } else if self.accept("(") {
            let inner = self.expression()?;
            self.require(")", AFTER_OPERAND).map(|()| inner)?
        } else if let Some(origin @ (b'@' | b'$')) = self.peek() {
            let origin = if origin == b'@' { Expression::Current } else { Expression::Root };
            self.at += 1;
            let start = self.at;
            let path = origin(self.segments()?);
            if let Some(keys) = self.member_names(start, origin)? {
                return Ok(Expression::Fallback(Box::new([path, keys])));
            }
            if self.accept("~") {
                return Ok(Expression::Call(Function::Keys, vec![path]));
            }
            path
        } else {
            self.call(None)?.ok_or(self.expected(expected))?
        };
        while self.accept(".") {
            operand = self.call(Some(operand))?.ok_or(self.expected("<function>"))?;
        }
        Ok(operand)
    }

    /// If the segments from `start` end with a name whose last character is `~`, returns the call of `keys` that
    /// Redis 8.10 reads there. Redis 8.8 reads a member name, which takes precedence if the member exists.
    fn member_names(
        &mut self,
        start: usize,
        origin: fn(Vec<Segment>) -> Expression,
    ) -> Result<Option<Expression>, PathError> {
        let text = self.text.get(..self.at).unwrap_or_default().trim_end_matches(' ');
        let Some(text) = text.strip_suffix('~').filter(|text| !text.ends_with(['.', '~'])) else {
            return Ok(None);
        };
        let mut shorter = Parser { text, at: start, ..*self };
        let keys = Expression::Call(Function::Keys, vec![origin(shorter.segments()?)]);
        *self = Parser { text: self.text, at: self.at, ..shorter };
        Ok(Some(keys))
    }

    /// Parses a call, if one follows. The `receiver` of a method is its first argument.
    fn call(&mut self, receiver: Option<Expression>) -> Result<Option<Expression>, PathError> {
        let name = self.peek_while(is_name_byte);
        let start = self.at;
        self.at += name.len();
        if name.is_empty() || !self.accept("(") {
            self.at = start;
            return Ok(None);
        }
        self.count_operation()?;
        let mut arguments = Vec::from_iter(receiver);
        self.list(")", |parser| parser.expression().map(|one| arguments.push(one)))?;
        let relation = match name {
            b"match" | b"search" => Some(Relation::Matches(Matcher::new(name == b"match"))),
            b"subsetof" | b"anyof" | b"noneof" => Relation::named(name),
            _ => None,
        };
        let Some(relation) = relation.filter(|_| arguments.len() == 2) else {
            return Ok(Some(Expression::Call(Function::named(name), arguments)));
        };
        let right = arguments.remove(1);
        let left = arguments.remove(0);
        self.comparison(left, relation, right).map(Some)
    }

    /// Parses items that are separated by commas, and `closing`. Returns their number.
    fn list(
        &mut self,
        closing: &str,
        mut item: impl FnMut(&mut Self) -> Result<(), PathError>,
    ) -> Result<usize, PathError> {
        let mut len = 0;
        while !self.accept(closing) {
            if len > 0 {
                self.require(",", "','")?;
            }
            item(self)?;
            len += 1;
        }
        Ok(len)
    }

    /// Appends the packed form of a literal, and returns whether one follows.
    fn literal(&mut self, out: &mut Vec<u8>) -> Result<bool, PathError> {
        let keywords =
            [("true", Value::Bool(true)), ("false", Value::Bool(false)), ("null", Value::Null)];
        if let Some(text) = self.string() {
            packed::push_string(out, &text);
        } else if let Some(number) = self.decimal() {
            packed::push_number(out, number);
        } else if let Some((_, value)) = keywords.into_iter().find(|(word, _)| self.accept(word)) {
            packed::push_value(out, value);
        } else if self.accept("[") {
            let start = packed::open(out);
            let len = self.list("]", |parser| parser.item(out))?;
            packed::close(out, start, Shape::Array, len);
        } else if self.accept("{") {
            let start = packed::open(out);
            let len = self.list("}", |parser| {
                packed::push_name(out, &parser.string().ok_or(parser.expected("<string>"))?);
                parser.require(":", "':'").and_then(|()| parser.item(out))
            })?;
            packed::close_object(out, start, len);
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn item(&mut self, out: &mut Vec<u8>) -> Result<(), PathError> {
        self.nested(|parser| parser.literal(out))?.then_some(()).ok_or(self.expected("<literal>"))
    }

    fn decimal(&mut self) -> Option<Number> {
        let start = self.peek().map(|_| self.at)?;
        self.integer()?;
        if let [b'.', b'0'..=b'9', ..] = self.rest() {
            self.at += 1;
            self.take_while(|byte| byte.is_ascii_digit());
        }
        let text = self.text.get(start..self.at)?;
        let float =
            || text.parse().ok().map(|one: f64| Number::Float(one.clamp(f64::MIN, f64::MAX)));
        text.parse().ok().map(Number::Integer).or_else(float)
    }
}
