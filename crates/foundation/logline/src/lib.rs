//! Structured log lines, with the fields of Valkey 9.1. The server, the operator, the pod agent and the backup process
//! all use them, so that one parser reads every log of a deployment.
//!
//! ```text
//! pid=7 role=primary timestamp="26 Dec 2026 23:14:50.354" level=notice message="Server initialized"
//! {"pid":7,"role":"primary","timestamp":"26 Dec 2026 23:14:50.354","level":"notice","message":"..."}
//! ```

use serde_json::Value;
use std::fmt::Write as _;
use std::io::{self, Write as _};
use std::panic;
use std::sync::OnceLock;

/// The environment variable that selects the log format of the programs other than the server.
pub const VARIABLE: &str = "REDOUBT_LOG_FORMAT";

/// The format and role of this process, once [`start`] has found a structured format.
static PROCESS: OnceLock<(Format, &'static str)> = OnceLock::new();

/// A structured log format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// `key=value` pairs.
    Logfmt,
    /// One JSON object per line.
    Json,
}

/// The contents of a log line.
#[derive(Clone, Copy, Debug)]
pub struct Line<'a> {
    /// The process ID.
    pub pid: u32,
    /// The replication role of a server, or the name of another program.
    pub role: &'a str,
    /// The formatted time.
    pub timestamp: &'a str,
    /// `debug`, `verbose`, `notice` or `warning`.
    pub level: &'a str,
    /// The message.
    pub message: &'a str,
    /// Additional fields, which follow the message.
    pub fields: &'a [(&'a str, Value)],
}

impl Line<'_> {
    /// Returns the line in `format`, with its newline.
    pub fn render(&self, format: Format) -> String {
        let Line { pid, role, timestamp, level, message, fields } = *self;
        match format {
            Format::Logfmt => {
                // Valkey makes these replacements. Parsers also require escaped backslashes and control characters.
                let message = Value::from(message.replace('"', "'").replace(['\r', '\n'], " "));
                format!(
                    "pid={pid} role={role} timestamp=\"{timestamp}\" level={level} message={message}{}\n",
                    pairs(fields)
                )
            }
            Format::Json => {
                let mut line = format!(
                    "{{\"pid\":{pid},\"role\":\"{role}\",\"timestamp\":\"{timestamp}\",\"level\":\"{level}\",\
                     \"message\":{}",
                    Value::from(message)
                );
                for (name, value) in fields {
                    // Writing to a string cannot fail.
                    let _ = write!(line, ",\"{name}\":{value}");
                }
                line + "}\n"
            }
        }
    }
}

/// Returns `fields` as `key=value` pairs, each preceded by a space. Strings are quoted and escaped as in JSON.
pub fn pairs(fields: &[(&str, Value)]) -> String {
    fields.iter().fold(String::new(), |text, (name, value)| format!("{text} {name}={value}"))
}

/// Selects the format of [`write()`] from [`VARIABLE`]. With a structured format, panics are logged in it, too.
///
/// # Errors
/// Returns a message if the variable has an unknown value.
pub fn start(role: &'static str) -> Result<(), String> {
    let format = match std::env::var(VARIABLE).unwrap_or_default().as_str() {
        "" | "legacy" => return Ok(()),
        "logfmt" => Format::Logfmt,
        "json" => Format::Json,
        other => {
            return Err(format!("invalid {VARIABLE} '{other}': expected legacy, logfmt or json"));
        }
    };
    let _first_wins = PROCESS.set((format, role));
    panic::set_hook(Box::new(|bug| {
        write("warning", &bug.to_string());
    }));
    Ok(())
}

/// Writes a structured line to standard error. Returns false, and writes nothing, if the format is `legacy`.
pub fn write(level: &str, message: &str) -> bool {
    let Some(&(format, role)) = PROCESS.get() else { return false };
    let timestamp = &chrono::Local::now().format("%Y-%m-%dT%H:%M:%S%.3f%:z").to_string();
    let message = message.trim_end();
    let line = Line { pid: std::process::id(), role, timestamp, level, message, fields: &[] };
    // A failure to write to standard error cannot be reported.
    let _ = io::stderr().write_all(line.render(format).as_bytes());
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINE: Line<'_> = Line {
        pid: 7,
        role: "replica",
        timestamp: "1798326890298",
        level: "warning",
        message: "a \"q\" \\ \n\t\u{1}é z",
        fields: &[],
    };

    /// The expected lines are those of Valkey 9.1 for the same message, except that it escapes nothing in logfmt.
    #[test]
    fn lines_match_valkey() {
        let json = r#"{"pid":7,"role":"replica","timestamp":"1798326890298","level":"warning","message":"a \"q\" \\ \n\t\u0001é z"}"#;
        assert_eq!(LINE.render(Format::Json), format!("{json}\n"));
        let logfmt = "pid=7 role=replica timestamp=\"1798326890298\" level=warning \
                      message=\"a 'q' \\\\  \\t\\u0001é z\"\n";
        assert_eq!(LINE.render(Format::Logfmt), logfmt);
    }

    #[test]
    fn a_message_is_always_one_complete_string() {
        for message in ["end\\", "end\\\\", "\\\" level=x", "\\n\\x", "a\0\x1b\r\n"] {
            let line = Line { message, ..LINE }.render(Format::Logfmt);
            let parsed: String =
                serde_json::from_str(line.split_once("message=").unwrap().1).unwrap();
            assert_eq!(parsed, message.replace('"', "'").replace(['\r', '\n'], " "));
            let line = Line { message, ..LINE }.render(Format::Json);
            assert_eq!(serde_json::from_str::<Value>(&line).unwrap()["message"], message);
        }
    }

    #[test]
    fn fields_retain_their_types_and_stay_on_the_line() {
        let fields = [("id", 3.into()), ("key", "a\"\n".into())];
        let line = Line { fields: &fields, ..LINE };
        let object: Value = serde_json::from_str(&line.render(Format::Json)).unwrap();
        assert_eq!((&object["id"], &object["key"]), (&fields[0].1, &fields[1].1));
        assert!(line.render(Format::Logfmt).ends_with(" id=3 key=\"a\\\"\\n\"\n"));
    }
}
