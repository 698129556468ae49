//! Splits a query into tokens. The longest token wins, and punctuation without a meaning separates words.

use crate::arguments::{Bytes, is};
use crate::clock::Clock;
use crate::error::Result;
use crate::text::pattern::Form;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Class {
    Word,
    Number,
    /// `@name`
    Field,
    /// `$name`
    Parameter,
    /// Text in quotes, from dialect 2.
    Quoted,
    /// An affix or a wildcard pattern. With the flag, the text is the name of a parameter.
    Pattern(Form, bool),
    /// `==`, `<` and the like, after a field.
    Comparison,
    Arrow,
    Symbol(u8),
    End,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Token<'a> {
    pub(super) class: Class,
    /// The text without sigils, stars and quotes, but with its escapes.
    pub(super) text: &'a [u8],
    pub(super) offset: usize,
}

/// Removes each backslash that precedes punctuation or white space.
pub(super) fn unescape(text: &[u8]) -> Bytes {
    let mut out = Vec::with_capacity(text.len());
    let mut rest = text;
    while let [byte, tail @ ..] = rest {
        let is_escape = *byte == b'\\' && tail.first().copied().is_some_and(can_be_escaped);
        out.push(rest[usize::from(is_escape)]);
        rest = &tail[usize::from(is_escape)..];
    }
    out
}

fn can_be_escaped(byte: u8) -> bool {
    byte.is_ascii_punctuation() || byte.is_ascii_whitespace()
}

fn word_len(text: &[u8]) -> usize {
    let mut len = 0;
    loop {
        len += match text[len..] {
            [b'\\', next, ..] if can_be_escaped(next) => 2,
            [byte, ..] if byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii() => 1,
            _ => return len,
        };
    }
}

fn quoted_len(text: &[u8]) -> Option<usize> {
    let quote = *text.first().filter(|byte| b"\"'".contains(byte))?;
    let mut len = 1;
    while *text.get(len)? != quote {
        len += if text[len] == b'\\' { 2 } else { 1 };
    }
    Some(len + 1)
}

struct Lexer<'a> {
    text: &'a [u8],
    /// Dialect 2 or later.
    is_modern: bool,
}

/// Returns the tokens of `text`. The last one is [`Class::End`].
pub(super) fn tokens<'a>(
    text: &'a [u8],
    is_modern: bool,
    clock: &Clock<'_>,
) -> Result<Vec<Token<'a>>> {
    let lexer = Lexer { text, is_modern };
    let mut tokens = Vec::<Token<'_>>::new();
    let mut offset = 0;
    while offset < text.len() {
        clock.spend(16)?;
        let follows_field = tokens.last().is_some_and(|token| token.class == Class::Field);
        let found = lexer.token(offset, follows_field);
        tokens.extend(found.map(|(class, text, _)| Token { class, text, offset }));
        offset += found.map_or(1, |(_, _, len)| len);
    }
    tokens.push(Token {
        class: Class::End,
        text: tokens.last().map_or(&[], |last| last.text),
        offset: tokens.last().map_or(0, |last| last.offset),
    });
    Ok(tokens)
}

/// A class, a text and a length in the query.
type Found<'a> = (Class, &'a [u8], usize);

impl<'a> Lexer<'a> {
    fn token(&self, offset: usize, follows_field: bool) -> Option<Found<'a>> {
        let rest = &self.text[offset..];
        let whole = |class, len: usize| Some((class, &rest[..len], len));
        match rest {
            [b'@', name @ ..] if word_len(name) > 0 => {
                Some((Class::Field, &name[..word_len(name)], 1 + word_len(name)))
            }
            [b'=' | b'!' | b'<' | b'>', b'=', ..] if follows_field && self.is_modern => {
                whole(Class::Comparison, 2)
            }
            [b'<' | b'>', ..] if follows_field && self.is_modern => whole(Class::Comparison, 1),
            [b'=', b'>', ..] => whole(Class::Arrow, 2),
            [b'w', quoted @ ..]
                if self.is_modern && quoted_len(quoted).is_some_and(|len| len > 2) =>
            {
                let len = quoted_len(quoted)?;
                let text = &quoted[1..len - 1];
                let name = text.strip_prefix(b"$");
                Some((
                    Class::Pattern(Form::Wildcard, name.is_some()),
                    name.unwrap_or(text),
                    1 + len,
                ))
            }
            _ => self.affixed(rest).or_else(|| {
                let symbol = rest.first().filter(|byte| b"\"|(){}[]:;-~*%".contains(byte))?;
                whole(Class::Symbol(*symbol), 1)
            }),
        }
    }

    /// Reads an atom and the stars around it.
    fn affixed(&self, rest: &'a [u8]) -> Option<Found<'a>> {
        let before = usize::from(rest.starts_with(b"*"));
        let (class, text, len) = self.atom(&rest[before..])?;
        let after = usize::from(rest[before + len..].starts_with(b"*"));
        let form = match (before, after) {
            (0, 0) => return Some((class, text, len)),
            (0, _) => Form::Prefix,
            (_, 0) => Form::Suffix,
            _ => Form::Infix,
        };
        Some((Class::Pattern(form, class == Class::Parameter), text, before + len + after))
    }

    fn atom(&self, rest: &'a [u8]) -> Option<Found<'a>> {
        if let Some(len) = quoted_len(rest).filter(|_| self.is_modern) {
            return Some((Class::Quoted, &rest[1..len - 1], len));
        }
        if let [b'$', name @ ..] = rest {
            return Some((Class::Parameter, &name[..word_len(name)], 1 + word_len(name)))
                .filter(|found| found.2 > 1);
        }
        let word = word_len(rest);
        let number = self.number_len(rest);
        let len = word.max(number);
        (len > 0).then_some((
            if number >= word { Class::Number } else { Class::Word },
            &rest[..len],
            len,
        ))
    }

    fn number_len(&self, text: &[u8]) -> usize {
        let digits =
            |at: usize| text.iter().skip(at).take_while(|byte| byte.is_ascii_digit()).count();
        let sign = |at: usize| usize::from(matches!(text.get(at), Some(b'-' | b'+')));
        let start = sign(0);
        if is(&text[start..start + word_len(&text[start..])], "inf") {
            return start + 3;
        }
        let whole = digits(start);
        let fraction =
            if text.get(start + whole) == Some(&b'.') { digits(start + whole + 1) } else { 0 };
        if whole == 0 && (fraction == 0 || !self.is_modern) {
            return 0;
        }
        let len = start + whole + if fraction > 0 { 1 + fraction } else { 0 };
        let exponent = if matches!(text.get(len), Some(b'e' | b'E')) {
            digits(len + 1 + sign(len + 1))
        } else {
            0
        };
        if exponent > 0 { len + 1 + sign(len + 1) + exponent } else { len }
    }
}
