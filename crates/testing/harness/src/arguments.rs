//! Parses the arguments of a task: `--name value`, `--flag` and positional arguments.
//!
//! [`Arguments::finish`] rejects any argument that the task has not consumed, so a mistyped option is not silently
//! ignored.

use crate::failure::{During, Failure, Outcome, ensure};
use std::str::FromStr;

/// The arguments that have not been consumed yet.
pub struct Arguments {
    remaining: Vec<String>,
}

impl Arguments {
    /// Creates a parser for the given arguments.
    pub fn new(remaining: impl IntoIterator<Item = String>) -> Arguments {
        Arguments { remaining: remaining.into_iter().collect() }
    }

    /// Consumes the first argument if it is not an option.
    pub fn word(&mut self) -> Option<String> {
        let is_word = self.remaining.first().is_some_and(|word| !word.starts_with("--"));
        is_word.then(|| self.remaining.remove(0))
    }

    /// Consumes the flag `name` and returns whether it was present.
    pub fn flag(&mut self, name: &str) -> bool {
        let place = self.remaining.iter().position(|word| word == name);
        place.map(|at| self.remaining.remove(at)).is_some()
    }

    /// Consumes the option `name` and returns its value.
    ///
    /// # Errors
    /// Returns an error if the option has no value.
    pub fn text(&mut self, name: &str) -> Outcome<Option<String>> {
        let Some(at) = self.remaining.iter().position(|word| word == name) else { return Ok(None) };
        self.remaining.remove(at);
        ensure(at < self.remaining.len(), || format!("{name} requires a value"))?;
        Ok(Some(self.remaining.remove(at)))
    }

    /// Consumes the numeric option `name` and returns its value, or `default` if it is absent.
    ///
    /// # Errors
    /// Returns an error if the value is not a valid `T`.
    pub fn number<T: FromStr>(&mut self, name: &str, default: T) -> Outcome<T>
    where
        T::Err: std::error::Error,
    {
        match self.text(name)? {
            None => Ok(default),
            Some(text) => text.parse().during(|| format!("{name} {text}")),
        }
    }

    /// Checks that all arguments have been consumed.
    ///
    /// # Errors
    /// Returns an error that names the first unexpected argument.
    pub fn finish(self) -> Outcome {
        match self.remaining.first() {
            None => Ok(()),
            Some(word) => Err(Failure::new(format!("unexpected argument '{word}'"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arguments(remaining: &[&str]) -> Arguments {
        Arguments::new(remaining.iter().map(ToString::to_string))
    }

    #[test]
    fn options_are_parsed_in_any_order() {
        let mut given = arguments(&["name", "--runs", "7", "--freeze"]);
        assert_eq!(given.word().as_deref(), Some("name"));
        assert!(given.flag("--freeze"));
        assert!(matches!(given.number("--runs", 1), Ok(7)));
        assert!(matches!(given.number("--port", 6379), Ok(6379)));
        assert!(given.finish().is_ok());
    }

    #[test]
    fn unconsumed_arguments_are_rejected() {
        assert!(arguments(&["--rusn", "7"]).finish().is_err());
        assert!(arguments(&["--runs"]).text("--runs").is_err());
        assert!(arguments(&["--runs", "x"]).number("--runs", 1).is_err());
    }
}
