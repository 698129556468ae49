//! A cursor over the arguments of a command.

use crate::error::{Code, Error, Result};
use std::str::FromStr;

/// A binary string.
pub(crate) type Bytes = Vec<u8>;

/// The arguments that have not been read yet. `what` names an option in the error for its missing or invalid value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Arguments<'a>(pub(crate) &'a [&'a [u8]]);

/// Compares an argument with a keyword, ignoring case.
pub(crate) fn is(word: &[u8], keyword: &str) -> bool {
    word.eq_ignore_ascii_case(keyword.as_bytes())
}

/// Parses a number in Rust's syntax, which includes `inf`, `+1` and `1e3` for floats.
pub(crate) fn parse<T: FromStr>(word: &[u8]) -> Option<T> {
    std::str::from_utf8(word).ok()?.parse().ok()
}

/// Parses a float other than NaN.
pub(crate) fn parse_float(word: &[u8]) -> Option<f64> {
    parse::<f64>(word.trim_ascii()).filter(|number| !number.is_nan())
}

/// Returns the value that `word` names in `table`.
pub(crate) fn named<T: Copy>(table: &[(&str, T)], word: &[u8]) -> Option<T> {
    table.iter().find(|(name, _)| is(word, name)).map(|(_, value)| *value)
}

/// Returns the first name of `value` in `table`.
pub(crate) fn name_of<T: PartialEq>(table: &[(&'static str, T)], value: &T) -> &'static str {
    table.iter().find(|(_, one)| one == value).map_or("", |(name, _)| name)
}

/// Borrows each of `words`.
pub(crate) fn borrowed(words: &[Bytes]) -> Vec<&[u8]> {
    words.iter().map(Vec::as_slice).collect()
}

pub(crate) fn bad_arguments(what: &str, reason: &str) -> Error {
    Code::Argument.error(format_args!("Bad arguments for {what}: {reason}"))
}

impl<'a> Arguments<'a> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn peek(&self) -> Option<&'a [u8]> {
        self.0.first().copied()
    }

    pub(crate) fn next(&mut self) -> Option<&'a [u8]> {
        self.0.split_off_first().copied()
    }

    /// Consumes the next argument if it is `keyword`.
    pub(crate) fn take(&mut self, keyword: &str) -> bool {
        self.peek().is_some_and(|word| is(word, keyword)) && self.next().is_some()
    }

    pub(crate) fn word(&mut self, what: &str) -> Result<&'a [u8]> {
        self.next().ok_or_else(|| bad_arguments(what, "Expected an argument, but none provided"))
    }

    pub(crate) fn number<T: FromStr + PartialOrd>(&mut self, what: &str) -> Result<T> {
        // Only NaN is unordered.
        let number = parse::<T>(self.word(what)?).filter(|one| one.partial_cmp(one).is_some());
        number.ok_or_else(|| bad_arguments(what, "Could not convert argument to expected type"))
    }

    /// Reads a number from `min` to `max`.
    pub(crate) fn within<T: FromStr + PartialOrd + Copy>(
        &mut self,
        what: &str,
        min: T,
        max: T,
    ) -> Result<T> {
        let number = Some(self.number(what)?).filter(|number| (min..=max).contains(number));
        number.ok_or_else(|| bad_arguments(what, "Value is outside acceptable bounds"))
    }

    /// Reads the name of an entry of `table`.
    pub(crate) fn choice<T: Copy>(&mut self, what: &str, table: &[(&str, T)]) -> Result<T> {
        named(table, self.word(what)?).ok_or_else(|| bad_arguments(what, "Unknown argument"))
    }

    /// Reads a count and that many arguments.
    pub(crate) fn counted(&mut self, what: &str) -> Result<Arguments<'a>> {
        let count: usize = self.number(what)?;
        let words = self.0.split_off(..count).map(Arguments);
        words.ok_or_else(|| bad_arguments(what, "Expected an argument, but none provided"))
    }

    /// Reads `AS name`, if it follows.
    pub(crate) fn alias(&mut self) -> Result<Option<&'a [u8]>> {
        if !self.take("AS") {
            return Ok(None);
        }
        self.next().map(Some).ok_or_else(|| Code::Argument.error("AS requires an argument"))
    }

    /// Fails if an argument is left.
    pub(crate) fn end(&self) -> Result<()> {
        self.peek().map_or(Ok(()), |word| Err(Error::unknown_argument(word)))
    }

    pub(crate) fn to_vec(self) -> Vec<Bytes> {
        self.0.iter().map(|word| word.to_vec()).collect()
    }
}
