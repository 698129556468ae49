//! Messages for the user.

use std::io::{self, Write};

pub(crate) fn print(text: &str) {
    // A closed standard output must not stop the backup.
    let _ = io::stdout().write_all(text.as_bytes()).and_then(|()| io::stdout().flush());
}

pub(crate) fn warn(text: &str) {
    // A closed standard error cannot be reported.
    let _ = io::stderr().write_all(format!("redoubt backup: {text}\n").as_bytes());
}
