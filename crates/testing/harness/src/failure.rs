//! The error type of all tasks: a message for the user.
//!
//! Tasks are the outermost layer and no caller matches on error kinds, so every library error is converted to text.

use std::fmt;

/// The exit code of a task that this host cannot run, as in Automake's test protocol.
pub const EXIT_SKIPPED: u8 = 77;

/// An error message, and whether its cause is a missing prerequisite.
#[derive(Clone, Debug)]
pub struct Failure {
    text: String,
    is_missing: bool,
}

/// The result of a task or of one of its steps.
pub type Outcome<T = ()> = Result<T, Failure>;

impl Failure {
    /// Creates a failure with the message `text`.
    pub fn new(text: impl Into<String>) -> Failure {
        Failure { text: text.into(), is_missing: false }
    }

    /// Marks the failure as caused by an unavailable prerequisite, such as a tool, a package or the network. A test
    /// that fails this way counts as skipped.
    pub fn missing(self) -> Failure {
        Failure { is_missing: true, ..self }
    }

    /// Returns whether the cause is a missing prerequisite rather than a defect in Redoubt.
    pub fn is_missing(&self) -> bool {
        self.is_missing
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.text)
    }
}

impl<E: std::error::Error> From<E> for Failure {
    fn from(error: E) -> Failure {
        Failure::new(error.to_string())
    }
}

/// Adds context to an error.
pub trait During<T> {
    /// Prefixes the error message with `doing()`.
    ///
    /// # Errors
    /// Returns the original error with the added context.
    fn during(self, doing: impl FnOnce() -> String) -> Outcome<T>;
}

impl<T, E: Into<Failure>> During<T> for Result<T, E> {
    fn during(self, doing: impl FnOnce() -> String) -> Outcome<T> {
        self.map_err(|error| {
            let failure = error.into();
            Failure { text: format!("{}: {failure}", doing()), ..failure }
        })
    }
}

/// Checks a condition.
///
/// # Errors
/// Returns an error with the message `text()` if `holds` is false.
pub fn ensure(holds: bool, text: impl FnOnce() -> String) -> Outcome {
    if holds { Ok(()) } else { Err(Failure::new(text())) }
}
