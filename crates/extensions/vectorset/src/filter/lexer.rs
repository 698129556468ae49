//! Splits a FILTER expression into tokens.

use super::value::{Value, parse_number};

/// An operator with two operands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operator {
    Power,
    Multiply,
    Divide,
    Remainder,
    Add,
    Subtract,
    Greater,
    AtLeast,
    Less,
    AtMost,
    Equal,
    Unequal,
    In,
    And,
    Or,
}

impl Operator {
    pub(super) fn precedence(self) -> u8 {
        match self {
            Operator::Or => 0,
            Operator::And => 1,
            Operator::Add | Operator::Subtract => 3,
            Operator::Multiply | Operator::Divide | Operator::Remainder => 4,
            Operator::Power => 5,
            _ => 2,
        }
    }
}

#[derive(Clone, Debug)]
pub(super) enum Token<'a> {
    Literal(Value<'a>),
    Selector(&'a [u8]),
    Binary(Operator),
    Not,
    Open,
    Close,
}

/// The tokens with a fixed spelling. A spelling comes before its own prefixes.
const SYMBOLS: &[(&str, Token<'static>)] = &[
    ("**", Token::Binary(Operator::Power)),
    ("*", Token::Binary(Operator::Multiply)),
    ("/", Token::Binary(Operator::Divide)),
    ("%", Token::Binary(Operator::Remainder)),
    ("+", Token::Binary(Operator::Add)),
    ("-", Token::Binary(Operator::Subtract)),
    (">=", Token::Binary(Operator::AtLeast)),
    (">", Token::Binary(Operator::Greater)),
    ("<=", Token::Binary(Operator::AtMost)),
    ("<", Token::Binary(Operator::Less)),
    ("==", Token::Binary(Operator::Equal)),
    ("!=", Token::Binary(Operator::Unequal)),
    ("in", Token::Binary(Operator::In)),
    ("and", Token::Binary(Operator::And)),
    ("&&", Token::Binary(Operator::And)),
    ("or", Token::Binary(Operator::Or)),
    ("||", Token::Binary(Operator::Or)),
    ("!", Token::Not),
    ("not", Token::Not),
    ("(", Token::Open),
    (")", Token::Close),
    ("null", Token::Literal(Value::Null)),
];

/// A position in an expression or in JSON text. After a failure, it is where the error was detected.
pub(super) struct Lexer<'a> {
    pub(super) rest: &'a [u8],
}

impl<'a> Lexer<'a> {
    /// Skips white space and returns the next byte.
    pub(super) fn peek(&mut self) -> Option<u8> {
        self.rest = self.rest.trim_ascii_start();
        self.rest.first().copied()
    }

    /// Skips white space, and consumes `text` if it follows.
    pub(super) fn take(&mut self, text: &str) -> bool {
        self.peek();
        self.rest.strip_prefix(text.as_bytes()).map(|rest| self.rest = rest).is_some()
    }

    /// Consumes the first byte, which must exist, and the bytes after it that satisfy `belongs`.
    pub(super) fn span(&mut self, belongs: impl Fn(u8) -> bool) -> &'a [u8] {
        let len = 1 + self.rest.iter().skip(1).take_while(|&&byte| belongs(byte)).count();
        let (span, rest) = self.rest.split_at(len);
        self.rest = rest;
        span
    }

    /// Consumes a string that starts with its quote. Returns its contents with the escape sequences unchanged.
    pub(super) fn quoted(&mut self) -> Option<&'a [u8]> {
        let (&quote, text) = self.rest.split_first()?;
        self.rest = &[];
        let mut len = 0;
        while *text.get(len)? != quote {
            len += if text[len] == b'\\' { 2 } else { 1 };
        }
        self.rest = &text[len + 1..];
        Some(&text[..len])
    }

    /// Consumes the items of a tuple after its opening bracket.
    pub(super) fn tuple(&mut self, item: fn(&mut Self) -> Option<Value<'a>>) -> Option<Value<'a>> {
        let mut items = Vec::new();
        while !self.take("]") {
            items.push(item(self)?);
            if self.peek()? != b']' && !self.take(",") {
                return None;
            }
        }
        Some(Value::Tuple(items.into()))
    }

    /// Consumes the entire expression.
    pub(super) fn tokens(&mut self) -> Option<Vec<Token<'a>>> {
        let is_name = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
        let mut tokens = Vec::new();
        while let Some(first) = self.peek() {
            let second = self.rest.get(1).copied().unwrap_or_default();
            let expects_operand =
                matches!(tokens.last(), None | Some(Token::Binary(_) | Token::Not | Token::Open));
            tokens.push(match first {
                b'0'..=b'9' | b'"' | b'\'' => Token::Literal(self.scalar()?),
                b'-' if expects_operand && second.is_ascii_digit() => {
                    Token::Literal(self.scalar()?)
                }
                b'.' if is_name(second) => Token::Selector(&self.span(is_name)[1..]),
                b'[' if self.take("[") => Token::Literal(self.tuple(Self::scalar)?),
                _ => self.symbol()?,
            });
        }
        Some(tokens)
    }

    fn symbol(&mut self) -> Option<Token<'a>> {
        let symbol = SYMBOLS.iter().find(|(text, _)| self.take(text));
        if symbol.is_none() {
            // Redis reports the text after an unknown word.
            let is_word =
                |byte: &&u8| byte.is_ascii_alphabetic() || b"+-*%/!()<>=|&".contains(byte);
            self.rest = &self.rest[self.rest.iter().take_while(is_word).count()..];
        }
        symbol.map(|(_, token)| token.clone())
    }

    fn scalar(&mut self) -> Option<Value<'a>> {
        match self.peek()? {
            b'"' | b'\'' => Some(Value::Text(self.quoted()?.into())),
            b'0'..=b'9' | b'-' => {
                let digits = self.span(|byte| byte.is_ascii_digit() || b".eE".contains(&byte));
                parse_number(digits).map(Value::Number)
            }
            _ => None,
        }
    }
}
