//! The server log, in the format of Redis so that existing tools can parse it.
//!
//! ```text
//! PID:ROLE DD Mon YYYY HH:MM:SS.mmm LEVEL message
//! ```
//!
//! ROLE is M (primary), S (replica) or X (sentinel). LEVEL is `.` (debug), `-` (verbose), `*` (notice) or `#`
//! (warning). The file is reopened for each line, so that it can be rotated while the server runs.
//!
//! `log-format` selects one of two structured formats instead, with the fields of Valkey 9.1:
//!
//! ```text
//! pid=7 role=primary timestamp="26 Dec 2026 23:14:50.354" level=notice message="Server initialized"
//! {"pid":7,"role":"primary","timestamp":"26 Dec 2026 23:14:50.354","level":"notice","message":"..."}
//! ```

use crate::syslog;
use conf::{LogFormat, LogLevel, LogTimestampFormat, Settings};
use std::fmt::{self, Write as _};
use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::panic;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, OnceLock};
use tracing::field::{Field, Visit};
use tracing::subscriber::Interest;
use tracing::{Event, Level, Metadata, Subscriber, span};

static ROLE: AtomicU8 = AtomicU8::new(b'M');
static SETTINGS: OnceLock<Arc<Settings>> = OnceLock::new();

/// Sets the role shown in every line: `M`, `S` or `X`.
pub(crate) fn set_role(role: u8) {
    ROLE.store(role, Ordering::Relaxed);
}

/// Starts logging according to `settings`. Call it once per process.
///
/// # Errors
/// Returns an error if the log file cannot be opened, because all messages would be lost.
pub(crate) fn start(settings: &Arc<Settings>) -> io::Result<()> {
    let path = settings.logfile.get();
    if !path.is_empty() {
        open(&path)?;
    }
    let _first_wins = SETTINGS.set(Arc::clone(settings));
    // A second start keeps the first subscriber.
    let _ = tracing::subscriber::set_global_default(Lines);
    // Write panics to the log as well, because the terminal may be unattended.
    let to_terminal = panic::take_hook();
    panic::set_hook(Box::new(move |bug| {
        tracing::error!("{}", bug.to_string().replace('\n', " "));
        to_terminal(bug);
    }));
    Ok(())
}

/// Returns the current `loglevel`.
pub(crate) fn level() -> &'static str {
    SETTINGS.get().map_or("notice", |settings| settings.loglevel.get().as_str())
}

/// Sets `loglevel` until the process exits.
pub(crate) fn set_level(word: &str) {
    use LogLevel::{Debug, Nothing, Notice, Verbose, Warning};
    let known = [Debug, Verbose, Notice, Warning, Nothing];
    let level = known.into_iter().find(|level| level.as_str() == word);
    if let (Some(settings), Some(level)) = (SETTINGS.get(), level) {
        settings.loglevel.set(level);
    }
}

fn open(path: &[u8]) -> io::Result<File> {
    let path = PathBuf::from(String::from_utf8_lossy(path).into_owned());
    OpenOptions::new().append(true).create(true).open(path)
}

/// Writes each event as a line. Spans are ignored, because the Redis format has no field for them.
struct Lines;

impl Subscriber for Lines {
    fn register_callsite(&self, _metadata: &'static Metadata<'static>) -> Interest {
        // `loglevel` changes while the server runs.
        Interest::sometimes()
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        SETTINGS.get().is_some_and(|settings| wanted(*metadata.level(), settings.loglevel.get()))
    }

    fn event(&self, event: &Event<'_>) {
        let Some(settings) = SETTINGS.get() else { return };
        let mut message = Message(String::new());
        event.record(&mut message);
        write_line(settings, *event.metadata().level(), &message.0);
    }

    fn new_span(&self, _attributes: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _span: &span::Id, _values: &span::Record<'_>) {}

    fn record_follows_from(&self, _span: &span::Id, _follows: &span::Id) {}

    fn enter(&self, _span: &span::Id) {}

    fn exit(&self, _span: &span::Id) {}
}

fn wanted(level: Level, setting: LogLevel) -> bool {
    let most = match setting {
        LogLevel::Debug => Level::TRACE,
        LogLevel::Verbose => Level::DEBUG,
        LogLevel::Notice => Level::INFO,
        LogLevel::Nothing => return false,
        LogLevel::Warning => Level::WARN,
    };
    level <= most
}

struct Message(String);

impl Visit for Message {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let separator = if self.0.is_empty() { "" } else { " " };
        // Writing to a string cannot fail.
        let _ = match field.name() {
            "message" => write!(self.0, "{separator}{value:?}"),
            name => write!(self.0, "{separator}{name}={value:?}"),
        };
    }
}

fn timestamp(format: LogTimestampFormat) -> String {
    let now = chrono::Local::now();
    match format {
        LogTimestampFormat::Legacy => now.format("%d %b %Y %H:%M:%S%.3f").to_string(),
        LogTimestampFormat::Iso8601 => now.format("%Y-%m-%dT%H:%M:%S%.3f%:z").to_string(),
        LogTimestampFormat::Milliseconds => now.timestamp_millis().to_string(),
    }
}

fn format_line(
    format: LogFormat,
    (pid, role): (u32, u8),
    timestamp: &str,
    level: Level,
    message: &str,
) -> String {
    let (mark, level) = match level {
        Level::ERROR | Level::WARN => ('#', "warning"),
        Level::INFO => ('*', "notice"),
        Level::DEBUG => ('-', "verbose"),
        Level::TRACE => ('.', "debug"),
    };
    let role_name = match role {
        b'S' => "replica",
        b'X' => "sentinel",
        _ => "primary",
    };
    match format {
        LogFormat::Legacy => format!("{pid}:{} {timestamp} {mark} {message}\n", char::from(role)),
        LogFormat::Logfmt => {
            let message = message.replace('"', "'").replace(['\r', '\n'], " ");
            format!(
                "pid={pid} role={role_name} timestamp=\"{timestamp}\" level={level} \
                 message=\"{message}\"\n"
            )
        }
        LogFormat::Json => {
            let message = serde_json::Value::from(message);
            format!(
                "{{\"pid\":{pid},\"role\":\"{role_name}\",\"timestamp\":\"{timestamp}\",\
                 \"level\":\"{level}\",\"message\":{message}}}\n"
            )
        }
    }
}

fn write_line(settings: &Settings, level: Level, message: &str) {
    let process = (std::process::id(), ROLE.load(Ordering::Relaxed));
    let timestamp = timestamp(settings.log_timestamp_format.get());
    let line = format_line(settings.log_format.get(), process, &timestamp, level, message);
    let path = settings.logfile.get();
    let result = if path.is_empty() {
        io::stdout().write_all(line.as_bytes())
    } else {
        open(&path).and_then(|mut file| file.write_all(line.as_bytes()))
    };
    // A log that cannot be written must not stop the server.
    let _ = result;
    if settings.syslog_enabled.get() {
        syslog::write(settings, level, message);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected lines are those of Valkey 9.1 for the same message.
    #[test]
    fn structured_lines_match_valkey() {
        let message = "a \"q\" \\ \n\t\u{1}é z";
        let line =
            |format, role| format_line(format, (7, role), "1798326890298", Level::WARN, message);
        let json = r#"{"pid":7,"role":"replica","timestamp":"1798326890298","level":"warning","message":"a \"q\" \\ \n\t\u0001é z"}"#;
        assert_eq!(line(LogFormat::Json, b'S'), format!("{json}\n"));
        let logfmt = "pid=7 role=primary timestamp=\"1798326890298\" level=warning \
                      message=\"a 'q' \\  \t\u{1}é z\"\n";
        assert_eq!(line(LogFormat::Logfmt, b'M'), logfmt);
    }
}
