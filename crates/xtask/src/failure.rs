//! Why a task could not be done: one sentence for a person at a terminal.
//!
//! Tasks are a program's outermost layer, so that an error of any library becomes text here; nobody
//! reacts to its kind.

use std::fmt;

/// The exit code of a task that this host cannot run, as in Automake's test protocol.
pub const EXIT_SKIPPED: u8 = 77;

/// What went wrong, in words.
#[derive(Clone, Debug)]
pub struct Failure {
    text: String,
    is_missing: bool,
}

/// What a task or a step of it comes to.
pub type Outcome<T = ()> = Result<T, Failure>;

impl Failure {
    /// A failure that says `text`.
    pub fn new(text: impl Into<String>) -> Failure {
        Failure { text: text.into(), is_missing: false }
    }

    /// The same, when its cause is that this machine lacks something and cannot get it (a tool, a package, the
    /// network): nothing is wrong with Redoubt, and a test that ends so counts as skipped.
    pub fn missing(self) -> Failure {
        Failure { is_missing: true, ..self }
    }

    /// Whether this machine lacks something, rather than Redoubt.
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

/// Adds what was being done to an error.
pub trait During<T> {
    /// Puts `doing()` before the error's own text.
    ///
    /// # Errors
    /// The error it was called on, longer.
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

/// Fails with `text` unless `holds`.
///
/// # Errors
/// `text`, when `holds` is false.
pub fn ensure(holds: bool, text: impl FnOnce() -> String) -> Outcome {
    if holds { Ok(()) } else { Err(Failure::new(text())) }
}
