//! The regular expressions of ARGREP: POSIX extended syntax on bytes, with the escapes that Redis accepts.
//!
//! A pattern is translated to the syntax of `regex-lite`, which matches in linear time. That crate matches characters,
//! and its classes cover only ASCII, so each byte is treated as the character with the same number. Case is folded in
//! the translation, because the crate folds a range that has letters of both cases incorrectly.
//!
//! Source: POSIX.1-2017, section 9.4; behavior and messages observed with Redis 8.8.0.

use regex_lite::{Regex, RegexBuilder};
use std::fmt::Write;

/// The longest pattern.
pub(super) const PATTERN_BYTES_MAX: usize = 2048;
/// The largest count in a bound such as `{1,5}`.
const REPETITIONS_MAX: u32 = 255;
/// The largest compiled pattern. Nested bounds multiply its size.
const COMPILED_BYTES_MAX: usize = 256 << 10;
/// The deepest nesting of groups and repetitions.
const NESTING_MAX: u32 = 100;

/// The first and last byte of each range in a set of bytes.
type Ranges = [[u8; 2]];

const CLASSES: [(&[u8], &Ranges); 12] = [
    (b"[:alnum:]", &[*b"09", *b"AZ", *b"az"]),
    (b"[:alpha:]", &[*b"AZ", *b"az"]),
    (b"[:blank:]", &[*b"\t\t", *b"  "]),
    (b"[:cntrl:]", &[[0, 0x1f], [0x7f, 0x7f]]),
    (b"[:digit:]", &[*b"09"]),
    (b"[:graph:]", &[*b"!~"]),
    (b"[:lower:]", &[*b"az"]),
    (b"[:print:]", &[*b" ~"]),
    (b"[:punct:]", &[*b"!/", *b":@", *b"[`", *b"{~"]),
    (b"[:space:]", &[*b"\t\r", *b"  "]),
    (b"[:upper:]", &[*b"AZ"]),
    (b"[:xdigit:]", &[*b"09", *b"AF", *b"af"]),
];

/// The reason why a pattern is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum RegexError {
    #[error("regular expression is empty")]
    Empty,
    #[error("regular expression backreferences are not supported")]
    Backreference,
    #[error("regular expression is too complex")]
    TooComplex,
    #[error("regular expression approximate matching is not supported")]
    Approximate,
    #[error("invalid regular expression: {0}")]
    Invalid(&'static str),
}

use RegexError::Invalid;

/// A compiled pattern.
#[derive(Debug)]
pub(super) struct PosixRegex(Regex);

impl PosixRegex {
    pub(super) fn new(pattern: &[u8], ignores_case: bool) -> Result<PosixRegex, RegexError> {
        if pattern.is_empty() {
            return Err(RegexError::Empty);
        }
        let translator = Translator { rest: pattern, ignores_case, ..Translator::default() };
        let regex = RegexBuilder::new(&translator.translate()?)
            .dot_matches_new_line(true)
            .size_limit(COMPILED_BYTES_MAX)
            .nest_limit(NESTING_MAX)
            .build();
        regex.map(PosixRegex).map_err(|_| RegexError::TooComplex)
    }

    /// Returns whether the pattern matches any part of `bytes`.
    pub(super) fn matches(&self, bytes: &[u8]) -> bool {
        match std::str::from_utf8(bytes) {
            Ok(text) if text.is_ascii() => self.0.is_match(text),
            _ => self.0.is_match(&bytes.iter().copied().map(char::from).collect::<String>()),
        }
    }
}

/// A group whose `)` has not been read yet.
#[derive(Debug)]
struct OpenGroup {
    /// The position of the group in the output.
    start: usize,
    /// Whether the group closes with the enclosing one, like `(?i)`.
    is_implicit: bool,
    /// Whether case is ignored outside the group.
    ignored_case: bool,
}

#[derive(Debug, Default)]
struct Translator<'a> {
    /// The part of the pattern that has not been read.
    rest: &'a [u8],
    out: String,
    /// The position in `out` of the item that a repetition would apply to.
    item: usize,
    ignores_case: bool,
    open: Vec<OpenGroup>,
    groups: usize,
    highest_backreference: Option<usize>,
}

impl<'a> Translator<'a> {
    fn translate(mut self) -> Result<String, RegexError> {
        while let Some(byte) = self.next() {
            let start = self.out.len();
            match byte {
                b'*' | b'+' | b'?' => self.repeat(&char::from(byte).to_string())?,
                b'{' => {
                    let bound = self.bound()?;
                    self.repeat(&bound)?;
                }
                b'(' => self.open_group()?,
                b')' if self.open.iter().any(|group| !group.is_implicit) => self.close_group(),
                b'|' => {
                    self.out.push('|');
                    self.item = self.out.len();
                }
                _ => {
                    self.item = start;
                    match byte {
                        b'.' | b'^' | b'$' => self.out.push(byte.into()),
                        b'[' => self.bracket()?,
                        b'\\' => self.escape()?,
                        _ => self.literal(byte.into()),
                    }
                }
            }
        }
        if self.open.iter().any(|group| !group.is_implicit) {
            return Err(Invalid("Missing ')'"));
        }
        match self.highest_backreference {
            Some(group) if group > self.groups => Err(Invalid("Invalid back reference")),
            Some(_) => Err(RegexError::Backreference),
            None => Ok(self.out + &")".repeat(self.open.len())),
        }
    }

    fn next(&mut self) -> Option<u8> {
        self.rest.split_off_first().copied()
    }

    fn take(&mut self, prefix: &[u8]) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    /// Reads up to `len_max` bytes that satisfy `is_included`.
    fn take_while(&mut self, len_max: usize, is_included: impl Fn(&u8) -> bool) -> &'a [u8] {
        let len = self.rest.iter().take(len_max).take_while(|byte| is_included(byte)).count();
        self.rest.split_off(..len).unwrap_or_default()
    }

    /// Reads a number, which saturates. Returns `None` if there is no digit.
    fn number(&mut self, radix: u32, len_max: usize) -> Option<u32> {
        let digits = self.take_while(len_max, |&byte| char::from(byte).is_digit(radix));
        let digits = digits.iter().filter_map(|&byte| char::from(byte).to_digit(radix));
        digits.reduce(|number, digit| number.saturating_mul(radix).saturating_add(digit))
    }

    fn literal(&mut self, code: u32) {
        match u8::try_from(code) {
            Ok(byte) if self.ignores_case && byte.is_ascii_alphabetic() => {
                self.byte_set(&[[byte, byte]], false);
            }
            // All codes above 255 are equivalent, because they match no byte.
            _ => self.character(code.min(256)),
        }
    }

    fn character(&mut self, code: u32) {
        // Writing to a string cannot fail.
        let _ = write!(self.out, "\\x{{{code:x}}}");
    }

    /// Writes a class of the bytes in `ranges`, or of all other bytes.
    fn byte_set(&mut self, ranges: &Ranges, is_negated: bool) {
        const CASE_BIT: u8 = b'a' - b'A';
        self.out.push_str(if is_negated { "[^" } else { "[" });
        for &[low, high] in ranges {
            let cases: &Ranges = if self.ignores_case { &[*b"AZ", *b"az"] } else { &[] };
            let letters = cases.iter().map(|&[first, last]| [low.max(first), high.min(last)]);
            let folded = letters.filter(|[low, high]| low <= high);
            let folded = folded.map(|range| range.map(|letter| letter ^ CASE_BIT));
            for [low, high] in folded.chain([[low, high]]) {
                self.character(low.into());
                self.out.push('-');
                self.character(high.into());
            }
        }
        self.out.push(']');
    }

    /// Applies a repetition operator to the last item, which may be empty.
    fn repeat(&mut self, operator: &str) -> Result<(), RegexError> {
        // A lazy repetition matches the same elements as a greedy one.
        if !self.take(b"?") && matches!(self.rest.first(), Some(b'*' | b'+')) {
            return Err(Invalid("Invalid use of repetition operators"));
        }
        self.out.insert_str(self.item, "(?:");
        self.out.push(')');
        self.out.push_str(operator);
        Ok(())
    }

    /// Reads a bound after its `{`, and returns its translation.
    fn bound(&mut self) -> Result<String, RegexError> {
        let least = self.number(10, usize::MAX);
        let has_comma = self.take(b",");
        let most = if has_comma { self.number(10, usize::MAX) } else { least };
        if least.zip(most).is_some_and(|(least, most)| least > most) {
            return Err(Invalid("Invalid contents of {}"));
        }
        if least.max(most) > Some(REPETITIONS_MAX) {
            return Err(Invalid("Maximum repetition in {} larger than 255"));
        }
        match self.next() {
            None => Err(Invalid("Missing '}'")),
            Some(b'}') if has_comma || least.is_some() => {
                let most = most.map(|most| most.to_string()).unwrap_or_default();
                Ok(format!("{{{},{most}}}", least.unwrap_or(0)))
            }
            Some(b'~' | b'+' | b'-' | b'#') => Err(RegexError::Approximate),
            Some(_) => Err(Invalid("Invalid contents of {}")),
        }
    }

    fn open_group(&mut self) -> Result<(), RegexError> {
        let start = self.out.len();
        let ignored_case = self.ignores_case;
        let mut is_implicit = false;
        if self.take(b"?#") {
            self.take_while(usize::MAX, |&byte| byte != b')');
            self.item = start;
            return if self.take(b")") { Ok(()) } else { Err(Invalid("Invalid regexp")) };
        }
        self.out.push_str("(?:");
        if self.take(b"?") {
            let mut is_on = true;
            loop {
                match self.next() {
                    Some(b'-') => is_on = false,
                    Some(b'i') => self.ignores_case = is_on,
                    // The newline mode affects only the dot.
                    Some(b'n') => self.out.push_str(if is_on { "(?-s)" } else { "(?s)" }),
                    // Associativity and greediness do not change whether an element matches.
                    Some(b'r' | b'U') => {}
                    Some(end @ (b':' | b')')) => {
                        is_implicit = end == b')';
                        break;
                    }
                    _ => return Err(Invalid("Invalid regexp")),
                }
            }
        } else {
            self.groups += 1;
        }
        self.open.push(OpenGroup { start, is_implicit, ignored_case });
        self.item = self.out.len();
        Ok(())
    }

    fn close_group(&mut self) {
        while let Some(OpenGroup { start, is_implicit, ignored_case }) = self.open.pop() {
            self.out.push(')');
            (self.item, self.ignores_case) = (start, ignored_case);
            if !is_implicit {
                break;
            }
        }
    }

    /// Translates a bracket expression after its `[`. A backslash is an ordinary character in it.
    fn bracket(&mut self) -> Result<(), RegexError> {
        let is_negated = self.take(b"^");
        let mut ranges = Vec::new();
        loop {
            let is_first = ranges.is_empty();
            match *self.rest {
                [] => return Err(Invalid("Missing ']'")),
                [b']', ..] if !is_first => break,
                [low, b'-', high, ..] if high != b']' => {
                    if low > high {
                        return Err(Invalid("Invalid character range"));
                    }
                    ranges.push([low, high]);
                    self.take(&[low, b'-', high]);
                }
                [b'[', b'.' | b'=', ..] => return Err(Invalid("Unknown collating element")),
                [b'[', b':', ..] => {
                    let class = CLASSES.into_iter().find(|(name, _)| self.take(name));
                    ranges.extend(class.ok_or(Invalid("Unknown character class name"))?.1);
                }
                [b'-', after, ..] if !is_first && after != b']' => {
                    return Err(Invalid("Invalid character range"));
                }
                [byte, ..] => {
                    ranges.push([byte, byte]);
                    self.next();
                }
            }
        }
        self.next();
        self.byte_set(&ranges, is_negated);
        Ok(())
    }

    /// Translates an escape sequence after its backslash.
    fn escape(&mut self) -> Result<(), RegexError> {
        match self.next().ok_or(Invalid("Trailing backslash"))? {
            byte @ (b'a' | b'b' | b'B' | b'd' | b'D' | b'f' | b'n' | b'r' | b's' | b'S' | b't'
            | b'w' | b'W' | b'<' | b'>') => {
                self.out.extend(['\\', byte.into()]);
            }
            b'e' => self.literal(0x1b),
            b'x' => {
                let is_braced = self.take(b"{");
                let code = self.number(16, if is_braced { usize::MAX } else { 2 });
                if is_braced && !self.take(b"}") {
                    return Err(Invalid("Missing '}'"));
                }
                self.literal(code.unwrap_or(0));
            }
            b'Q' => {
                while !self.take(b"\\E")
                    && let Some(byte) = self.next()
                {
                    self.item = self.out.len();
                    self.literal(byte.into());
                }
            }
            digit @ b'0'..=b'9' => {
                self.highest_backreference =
                    self.highest_backreference.max(Some((digit - b'0').into()));
            }
            byte => self.literal(byte.into()),
        }
        Ok(())
    }
}
