//! The lookup of options in a request.
//!
//! Redis searches all arguments for each keyword and ignores those that it does not know. Client libraries rely on
//! that: they send options after the labels, for example.

use crate::error::Error;
use engine::{Args, Context};
use smallvec::SmallVec;
use values::string::{parse_double, parse_i64};

/// The remaining arguments of a request.
pub(crate) struct Keywords<'a> {
    pub(crate) words: SmallVec<[&'a [u8]; 12]>,
    command: &'static str,
}

impl<'a> Keywords<'a> {
    pub(crate) fn new(cx: &Context<'_>, args: &Args<'a>) -> Keywords<'a> {
        Keywords::of(cx.command.command.spec.name, args)
    }

    pub(crate) fn of(command: &'static str, args: &Args<'a>) -> Keywords<'a> {
        Keywords { words: args.arguments().collect(), command }
    }

    /// Returns the error for a wrong number of arguments.
    pub(crate) fn arity(&self) -> Error {
        Error::Arity(self.command)
    }

    /// Returns the position of the first occurrence of `keyword`.
    pub(crate) fn find(&self, keyword: &str) -> Option<usize> {
        self.words.iter().position(|word| is(word, keyword))
    }

    pub(crate) fn has(&self, keyword: &str) -> bool {
        self.find(keyword).is_some()
    }

    /// Returns the arguments after the first occurrence of `keyword`.
    pub(crate) fn after(&self, keyword: &str) -> Option<&[&'a [u8]]> {
        self.words.get(self.find(keyword)? + 1..)
    }

    /// Returns the argument of `keyword`, or the error `missing` if the keyword is the last argument.
    pub(crate) fn argument(
        &self,
        keyword: &str,
        missing: Error,
    ) -> Result<Option<&'a [u8]>, Error> {
        self.after(keyword).map(|rest| rest.first().copied().ok_or(missing)).transpose()
    }

    /// Returns the integer argument of `keyword`.
    pub(crate) fn integer(&self, keyword: &'static str) -> Result<Option<i64>, Error> {
        let error = Error::Unparsable(keyword);
        self.argument(keyword, error)?.map(|text| parse_i64(text).ok_or(error)).transpose()
    }
}

/// Returns whether `word` is `keyword`, ignoring case.
pub(crate) fn is(word: &[u8], keyword: &str) -> bool {
    word.eq_ignore_ascii_case(keyword.as_bytes())
}

/// Parses a number that belongs to the option `name`.
pub(crate) fn double(text: &[u8], name: &'static str) -> Result<f64, Error> {
    parse_double(text).ok_or(Error::Unparsable(name))
}
