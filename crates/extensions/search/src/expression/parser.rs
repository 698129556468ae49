//! Parses expressions by precedence climbing.

use super::functions::FUNCTIONS;
use super::{Expression, MATCHED_TERMS, Operator};
use crate::arguments::{Bytes, is, parse_float};
use crate::error::{Code, Error, Result, show};
use crate::value::Value;
use std::cmp::Ordering;

/// The maximum depth of the parser. Each of its levels adds at most one level to the tree, so this also bounds every
/// recursion over an expression. Stored index definitions depend on this limit, so it must not decrease.
const DEPTH_MAX: usize = 256;
/// The precedence of the operand of `!`, and of a sign.
const NOT: u8 = 3;
const SIGN: u8 = 7;

/// The binary operators, longest first, with their precedence.
const OPERATORS: &[(&str, u8, Operator)] = &[
    ("||", 1, Operator::Or),
    ("&&", 2, Operator::And),
    ("==", 4, Operator::Equal),
    ("!=", 4, Operator::Unequal),
    ("<=", 4, Operator::Order(Ordering::is_le)),
    (">=", 4, Operator::Order(Ordering::is_ge)),
    ("<", 4, Operator::Order(Ordering::is_lt)),
    (">", 4, Operator::Order(Ordering::is_gt)),
    ("+", 5, Operator::Arithmetic(|left, right| left + right)),
    ("-", 5, Operator::Arithmetic(|left, right| left - right)),
    ("*", 6, Operator::Arithmetic(|left, right| left * right)),
    ("/", 6, Operator::Arithmetic(|left, right| left / right)),
    ("%", 6, Operator::Arithmetic(|left, right| left % right)),
    ("^", 7, Operator::Arithmetic(f64::powf)),
];

/// Parses `text`. `column_of` returns the position of a property in a row.
pub(crate) fn parse(
    text: &[u8],
    column_of: &mut dyn FnMut(&[u8]) -> Result<usize>,
) -> Result<Expression> {
    let mut parser = Parser { text, at: 0, column_of };
    let expression = parser.expression(0, 0)?;
    if parser.rest().is_empty() { Ok(expression) } else { Err(parser.error()) }
}

struct Parser<'a> {
    text: &'a [u8],
    at: usize,
    column_of: &'a mut dyn FnMut(&[u8]) -> Result<usize>,
}

impl<'a> Parser<'a> {
    /// Skips white space and returns the remaining text.
    fn rest(&mut self) -> &'a [u8] {
        let rest = self.text[self.at..].trim_ascii_start();
        self.at = self.text.len() - rest.len();
        rest
    }

    fn take(&mut self, symbol: &str) -> bool {
        let is_next = self.rest().starts_with(symbol.as_bytes());
        self.at += if is_next { symbol.len() } else { 0 };
        is_next
    }

    fn error(&self) -> Error {
        let near = show(&self.text[self.at..]);
        Code::Expression.error(format_args!("Syntax error at offset {} near '{near}'", self.at))
    }

    fn expression(&mut self, precedence_min: u8, depth: usize) -> Result<Expression> {
        let first = self.operand(depth + 1)?;
        let mut operations = Vec::new();
        loop {
            let rest = self.rest();
            let next = OPERATORS.iter().find(|(symbol, ..)| rest.starts_with(symbol.as_bytes()));
            let Some(&(symbol, precedence, operator)) = next.filter(|one| one.1 >= precedence_min)
            else {
                break;
            };
            self.at += symbol.len();
            // Only `^` groups from the right.
            let right = self.expression(precedence + u8::from(symbol != "^"), depth + 1)?;
            operations.push((operator, right));
        }
        Ok(if operations.is_empty() {
            first
        } else {
            Expression::Chain(Box::new(first), operations)
        })
    }

    fn operand(&mut self, depth: usize) -> Result<Expression> {
        if depth > DEPTH_MAX {
            return Code::Limit.fail(format_args!("Expression has more than {DEPTH_MAX} levels"));
        }
        if let Some(number) = self.number() {
            return Ok(Expression::Literal(Value::Number(number)));
        }
        let Some(&first) = self.rest().first() else { return Err(self.error()) };
        self.at += usize::from(b"(!-@'\"".contains(&first));
        match first {
            b'(' => {
                let inner = self.expression(0, depth + 1)?;
                if self.take(")") { Ok(inner) } else { Err(self.error()) }
            }
            b'!' => Ok(Expression::Not(Box::new(self.expression(NOT, depth + 1)?))),
            b'-' => {
                let zero = Box::new(Expression::Literal(Value::Number(0.0)));
                let minus = Operator::Arithmetic(|zero, operand| zero - operand);
                Ok(Expression::Chain(zero, vec![(minus, self.expression(SIGN, depth + 1)?)]))
            }
            b'@' => {
                let name = self.name()?;
                self.property(name)
            }
            b'\'' | b'"' => self.string(first),
            _ => self.call(depth + 1),
        }
    }

    fn property(&mut self, name: Bytes) -> Result<Expression> {
        let column = (self.column_of)(&name)?;
        Ok(Expression::Property(name, column))
    }

    fn number(&mut self) -> Option<f64> {
        let rest = self.rest();
        let is_part = |at: usize| match rest[at] {
            b'+' | b'-' => at == 0 || rest[at - 1].eq_ignore_ascii_case(&b'e'),
            byte => byte.is_ascii_alphanumeric() || byte == b'.',
        };
        let len = (0..rest.len()).take_while(|&at| is_part(at)).count();
        parse_float(&rest[..len]).inspect(|_| self.at += len)
    }

    fn name(&mut self) -> Result<Bytes> {
        let mut name = Vec::new();
        loop {
            let (len, byte) = match self.text[self.at..] {
                [b'\\', byte, ..] => (2, byte),
                [byte, ..] if byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii() => {
                    (1, byte)
                }
                _ if name.is_empty() => return Err(self.error()),
                _ => return Ok(name),
            };
            self.at += len;
            name.push(byte);
        }
    }

    fn string(&mut self, quote: u8) -> Result<Expression> {
        let mut text = Vec::new();
        loop {
            let (len, byte) = match self.text[self.at..] {
                [b'\\', byte, ..] if !byte.is_ascii_alphanumeric() => (2, byte),
                [byte, ..] => (1, byte),
                [] => return Err(self.error()),
            };
            self.at += len;
            if (len, byte) == (1, quote) {
                return Ok(Expression::Literal(text[..].into()));
            }
            text.push(byte);
        }
    }

    fn call(&mut self, depth: usize) -> Result<Expression> {
        let name = self.name()?;
        if is(&name, "NULL") {
            return Ok(Expression::Literal(Value::Null));
        }
        if !self.take("(") {
            return Code::Expression.fail(format_args!("Unknown symbol '{}'", show(&name)));
        }
        let mut arguments = Vec::new();
        while !self.take(")") {
            if !arguments.is_empty() && !self.take(",") {
                return Err(self.error());
            }
            arguments.push(self.expression(0, depth)?);
        }
        let count = arguments.len();
        let arity = || {
            Code::Expression
                .error(format_args!("Function '{}' does not take {count} arguments", show(&name)))
        };
        if is(&name, "exists") {
            let [operand] = arguments.try_into().map_err(|_| arity())?;
            return Ok(Expression::Exists(Box::new(operand)));
        }
        if is(&name, "case") {
            return Ok(Expression::Case(Box::new(arguments.try_into().map_err(|_| arity())?)));
        }
        let Some(function) = FUNCTIONS.iter().find(|function| is(&name, function.name)) else {
            return Code::Expression.fail(format_args!("Unknown function name '{}'", show(&name)));
        };
        if !function.arity.contains(&count) {
            return Err(arity());
        }
        if function.name == "matched_terms" {
            arguments.insert(0, self.property(MATCHED_TERMS.to_vec())?);
        }
        Ok(Expression::Call(function, arguments))
    }
}
