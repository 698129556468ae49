//! Messages for the user. A backup or a restore writes them as structured lines if `REDOUBT_LOG_FORMAT` is set.

use std::io::{self, Write};

pub(crate) fn print(text: &str) {
    if text.is_empty() || logline::write("notice", text) {
        return;
    }
    // A closed standard output must not stop the backup.
    let _ = io::stdout().write_all(text.as_bytes()).and_then(|()| io::stdout().flush());
}

pub(crate) fn warn(text: &str) {
    if logline::write("warning", text) {
        return;
    }
    // A closed standard error cannot be reported.
    let _ = io::stderr().write_all(format!("redoubt backup: {text}\n").as_bytes());
}
