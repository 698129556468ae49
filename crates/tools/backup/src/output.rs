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

/// Formats a command on one line, quoting arguments as `redis-cli` reads them and shortening them to `limit` bytes.
pub(crate) fn render(arguments: &[Vec<u8>], limit: usize) -> String {
    let argument = |bytes: &Vec<u8>| {
        let shown = bytes.get(..limit).unwrap_or(bytes);
        let is_plain = |byte: &u8| byte.is_ascii_graphic() && !b"\"'\\".contains(byte);
        let mut text = shown.escape_ascii().to_string();
        if shown.is_empty() || !shown.iter().all(is_plain) {
            text = format!("\"{text}\"");
        }
        if shown.len() < bytes.len() { format!("{text}...({} bytes)", bytes.len()) } else { text }
    };
    arguments.iter().map(argument).collect::<Vec<_>>().join(" ")
}
