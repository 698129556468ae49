//! Decodes JSON into Lua values.

use super::number;
use super::{ARRAY_MARK, DEPTH_MAX, Settings};
use crate::direct::new_table;
use crate::heap::{ELEMENT_BYTES, FIELD_BYTES, Heap, TableBuilder, Value};
use crate::raise::{Outcome, Raise};

/// Decodes `text`.
pub fn value<'h>(heap: Heap<'h>, settings: &Settings, text: &[u8]) -> Outcome<Value<'h>> {
    if matches!(text, [0, _, ..] | [_, 0, ..]) {
        return Err(Raise::text("JSON parser does not support UTF-16 or UTF-32"));
    }
    // The strings take at most as much as the text.
    heap.reserve(text.len())?;
    let mut decoder = Decoder { heap, settings, text, at: 0, depth: 0 };
    let (first, position) = decoder.token();
    let value = decoder.value(first, position)?;
    match decoder.token() {
        (Token::End, _) => Ok(value),
        (other, position) => Err(unexpected("the end", &other, position)),
    }
}

#[derive(Clone, Copy)]
enum Token<'h> {
    ObjectBegin,
    ObjectEnd,
    ArrayBegin,
    ArrayEnd,
    Text(Value<'h>),
    Number(f64),
    Boolean(bool),
    Null,
    Colon,
    Comma,
    End,
    Error(&'static str),
}

impl Token<'_> {
    /// Returns the name of the token in error messages.
    fn name(&self) -> &'static str {
        match self {
            Token::ObjectBegin => "T_OBJ_BEGIN",
            Token::ObjectEnd => "T_OBJ_END",
            Token::ArrayBegin => "T_ARR_BEGIN",
            Token::ArrayEnd => "T_ARR_END",
            Token::Text(_) => "T_STRING",
            Token::Number(_) => "T_NUMBER",
            Token::Boolean(_) => "T_BOOLEAN",
            Token::Null => "T_NULL",
            Token::Colon => "T_COLON",
            Token::Comma => "T_COMMA",
            Token::End => "T_END",
            Token::Error(text) => text,
        }
    }
}

fn unexpected(expected: &str, found: &Token<'_>, position: usize) -> Raise {
    let found = found.name();
    Raise::Text(format!("Expected {expected} but found {found} at character {}", position + 1))
}

struct Decoder<'a, 'h> {
    heap: Heap<'h>,
    settings: &'a Settings,
    text: &'a [u8],
    at: usize,
    depth: i64,
}

impl<'h> Decoder<'_, 'h> {
    /// Returns the byte `ahead` positions after the cursor. A NUL ends the text, and is also returned past its end.
    fn peek(&self, ahead: usize) -> u8 {
        self.text.get(self.at + ahead).copied().unwrap_or(0)
    }

    /// Returns the next token and its start, or an error token and the position of the error.
    fn token(&mut self) -> (Token<'h>, usize) {
        while matches!(self.peek(0), b' ' | b'\t' | b'\n' | b'\r') {
            self.at += 1;
        }
        let start = self.at;
        let single = match self.peek(0) {
            b'{' => Token::ObjectBegin,
            b'}' => Token::ObjectEnd,
            b'[' => Token::ArrayBegin,
            b']' => Token::ArrayEnd,
            b':' => Token::Colon,
            b',' => Token::Comma,
            0 => return (Token::End, start),
            _ => {
                let token = self.long_token();
                let position = if matches!(token, Token::Error(_)) { self.at } else { start };
                return (token, position);
            }
        };
        self.at += 1;
        (single, start)
    }

    fn long_token(&mut self) -> Token<'h> {
        let rest = self.text.get(self.at..).unwrap_or_default();
        let arguments: [(&[u8], Token<'h>); 3] = [
            (b"true", Token::Boolean(true)),
            (b"false", Token::Boolean(false)),
            (b"null", Token::Null),
        ];
        match rest.first() {
            Some(b'"') => return self.string(),
            Some(b'-' | b'0'..=b'9') => {
                if !self.settings.decodes_invalid && number::is_invalid(rest) {
                    return Token::Error("invalid number");
                }
                return self.number();
            }
            _ => {}
        }
        for (argument, token) in arguments {
            if rest.starts_with(argument) {
                self.at += argument.len();
                return token;
            }
        }
        let may_be_number = matches!(rest.first(), Some(b'+' | b'i' | b'I' | b'n' | b'N'));
        if may_be_number && self.settings.decodes_invalid && number::is_invalid(rest) {
            return self.number();
        }
        Token::Error("invalid token")
    }

    fn number(&mut self) -> Token<'h> {
        let rest = self.text.get(self.at..).unwrap_or_default();
        let Some((number, len)) = number::read(rest) else { return Token::Error("invalid number") };
        self.at += len;
        Token::Number(number)
    }

    fn string(&mut self) -> Token<'h> {
        let rest = self.text.get(self.at + 1..).unwrap_or_default();
        let plain = rest.split(|byte| matches!(byte, b'"' | b'\\' | 0)).next().unwrap_or_default();
        self.at += 1 + plain.len();
        if self.peek(0) == b'"' {
            self.at += 1;
            return Token::Text(self.heap.string(plain));
        }
        let mut text = plain.to_vec();
        loop {
            match self.peek(0) {
                b'"' => break,
                0 => return Token::Error("unexpected end of string"),
                b'\\' => {
                    let escaped = self.peek(1);
                    text.push(match escaped {
                        b'"' | b'\\' | b'/' => escaped,
                        b'b' => 8,
                        b't' => b'\t',
                        b'n' => b'\n',
                        b'f' => 12,
                        b'r' => b'\r',
                        b'u' => {
                            let Some((character, len)) = self.unicode() else {
                                return Token::Error("invalid unicode escape code");
                            };
                            push(&mut text, character);
                            self.at += len;
                            continue;
                        }
                        _ => return Token::Error("invalid escape code"),
                    });
                    self.at += 2;
                }
                byte => {
                    text.push(byte);
                    self.at += 1;
                }
            }
        }
        self.at += 1;
        Token::Text(self.heap.string(&text))
    }

    /// Decodes a Unicode escape or surrogate pair. Returns the character and the length of the escape.
    fn unicode(&self) -> Option<(u32, usize)> {
        let first = self.hex(2)?;
        match first {
            0xD800..=0xDBFF => {
                let second =
                    self.hex(8).filter(|_| self.peek(6) == b'\\' && self.peek(7) == b'u')?;
                let low = (0xDC00..=0xDFFF).contains(&second).then_some(second & 0x3FF)?;
                Some((((first & 0x3FF) << 10 | low) + 0x1_0000, 12))
            }
            0xDC00..=0xDFFF => None,
            _ => Some((first, 6)),
        }
    }

    fn hex(&self, ahead: usize) -> Option<u32> {
        (ahead..ahead + 4)
            .try_fold(0, |sum, at| Some(sum << 4 | char::from(self.peek(at)).to_digit(16)?))
    }

    fn value(&mut self, token: Token<'h>, position: usize) -> Outcome<Value<'h>> {
        Ok(match token {
            Token::Text(text) => text,
            Token::Number(number) => Value::Number(number),
            Token::Boolean(holds) => Value::Boolean(holds),
            Token::Null => Value::Null,
            Token::ObjectBegin => self.nested(Decoder::object)?,
            Token::ArrayBegin => self.nested(Decoder::array)?,
            other => return Err(unexpected("value", &other, position)),
        })
    }

    fn nested(
        &mut self,
        read: fn(&mut Self, &mut TableBuilder<'h>) -> Outcome<()>,
    ) -> Outcome<Value<'h>> {
        self.depth += 1;
        if self.depth > self.settings.decode_depth_max.min(DEPTH_MAX) {
            return Err(Raise::Text(format!(
                "Found too many nested data structures ({}) at character {}",
                self.depth, self.at
            )));
        }
        let mut table = new_table(self.heap)?;
        read(self, &mut table)?;
        self.depth -= 1;
        Ok(table.finish())
    }

    fn object(&mut self, table: &mut TableBuilder<'h>) -> Outcome<()> {
        let mut token = self.token();
        if matches!(token.0, Token::ObjectEnd) {
            return Ok(());
        }
        loop {
            let Token::Text(name) = token.0 else {
                return Err(unexpected("object key string", &token.0, token.1));
            };
            match self.token() {
                (Token::Colon, _) => {}
                (other, position) => return Err(unexpected("colon", &other, position)),
            }
            let (first, position) = self.token();
            let value = self.value(first, position)?;
            table.reserve(FIELD_BYTES)?;
            table.set(name, value)?;
            match self.token() {
                (Token::ObjectEnd, _) => return Ok(()),
                (Token::Comma, _) => token = self.token(),
                (other, position) => {
                    return Err(unexpected("comma or object end", &other, position));
                }
            }
        }
    }

    fn array(&mut self, table: &mut TableBuilder<'h>) -> Outcome<()> {
        if self.settings.marks_arrays {
            let mut metatable = new_table(self.heap)?;
            metatable.set(self.heap.string(ARRAY_MARK.as_bytes()), Value::Boolean(true))?;
            table.set_metatable(metatable);
        }
        let mut token = self.token();
        if matches!(token.0, Token::ArrayEnd) {
            return Ok(());
        }
        loop {
            let value = self.value(token.0, token.1)?;
            table.reserve(ELEMENT_BYTES)?;
            table.push(value)?;
            match self.token() {
                (Token::ArrayEnd, _) => break,
                (Token::Comma, _) => token = self.token(),
                (other, position) => {
                    return Err(unexpected("comma or array end", &other, position));
                }
            }
        }
        Ok(())
    }
}

/// Appends a character in UTF-8.
fn push(text: &mut Vec<u8>, character: u32) {
    let character = char::from_u32(character).unwrap_or(char::REPLACEMENT_CHARACTER);
    text.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
}
