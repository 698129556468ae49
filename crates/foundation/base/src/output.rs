//! Writes a program's final output and returns its exit code. Unlike `print!`, this does not panic on a closed pipe.

use std::io::{self, Write};

/// Writes `text` to standard output. Returns 0, or 1 if the write fails.
pub fn print_output(text: &str) -> i32 {
    i32::from(io::stdout().write_all(text.as_bytes()).is_err())
}

/// Writes `text` to standard error, and returns 1.
pub fn print_error(text: &str) -> i32 {
    // A failure to write to standard error cannot be reported.
    let _ = io::stderr().write_all(text.as_bytes());
    1
}
