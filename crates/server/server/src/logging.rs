//! The server log, in the format of Redis so that existing tools can parse it.
//!
//! ```text
//! PID:ROLE DD Mon YYYY HH:MM:SS.mmm LEVEL message
//! ```
//!
//! ROLE is M (primary), S (replica) or X (sentinel). LEVEL is `.` (debug), `-` (verbose), `*` (notice) or `#`
//! (warning). The file is reopened for each line, so that it can be rotated while the server runs.
//!
//! `log-format` selects one of the structured formats of [`logline`] instead.

mod file;

pub(crate) use file::{check_file, watch_disk};

use crate::syslog;
use conf::{Loaded, LogFormat, LogLevel, LogTimestampFormat, Settings};
use logline::{Format, Line};
use serde_json::Value;
use std::fmt;
use std::io::{self, Write as _};
use std::panic;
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
        file::open(&path)?;
    }
    let _first_wins = SETTINGS.set(Arc::clone(settings));
    // A second start keeps the first subscriber.
    let _ = tracing::subscriber::set_global_default(Lines);
    // Write panics to the log as well, because the terminal may be unattended.
    let to_terminal = panic::take_hook();
    panic::set_hook(Box::new(move |bug| {
        tracing::error!("{}", bug.to_string().replace('\n', " "));
        if !is_structured_output() {
            to_terminal(bug);
        }
        // Before unwinding releases the locks of the state that is wrong, and whichever code would catch the panic.
        if let Some(violation) = base::invariant::violation(bug.payload()) {
            base::thread::fail(violation);
        }
    }));
    Ok(())
}

/// Returns whether errors are logged to standard output in a structured format. A log collector usually merges standard
/// error into that stream, so plain text must not be written there.
pub(crate) fn is_structured_output() -> bool {
    SETTINGS.get().is_some_and(|settings| {
        settings.log_format.get() != LogFormat::Legacy
            && settings.logfile.get().is_empty()
            && settings.loglevel.get() != LogLevel::Nothing
    })
}

/// The format of errors that occur before logging has started.
pub(crate) struct StartupFormat {
    format: LogFormat,
    timestamp: LogTimestampFormat,
    role: u8,
}

impl StartupFormat {
    pub(crate) fn of(loaded: &Loaded) -> StartupFormat {
        StartupFormat {
            format: loaded.settings.log_format.get(),
            timestamp: loaded.settings.log_timestamp_format.get(),
            role: if loaded.sentinel_mode { b'X' } else { b'M' },
        }
    }

    /// Returns `text` as a structured line without its newline, or unchanged for the legacy format.
    pub(crate) fn error(&self, text: &str) -> String {
        if self.format == LogFormat::Legacy {
            return text.to_owned();
        }
        let message = Message { text: text.trim().to_owned(), fields: Vec::new() };
        let pid = std::process::id();
        let now = timestamp(self.timestamp);
        format_line(self.format, pid, self.role, &now, Level::ERROR, &message).trim_end().to_owned()
    }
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
        let mut message = Message::default();
        event.record(&mut message);
        write_line(settings, *event.metadata().level(), &message);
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

/// The text and the other fields of an event.
#[derive(Default)]
struct Message {
    text: String,
    fields: Vec<(&'static str, Value)>,
}

impl Message {
    /// Returns the text, followed by the fields as `key=value` pairs. The text can contain a client's input, which must
    /// not forge another line or control a terminal.
    fn plain(&self) -> String {
        let text = self.text.replace(|one: char| one.is_control() && one != '\t', " ");
        format!("{text}{}", logline::pairs(&self.fields))
    }
}

impl Visit for Message {
    fn record_u64(&mut self, field: &Field, value: u64) {
        self.fields.push((field.name(), value.into()));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.record_debug(field, &format_args!("{value}"));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        match field.name() {
            "message" => self.text = format!("{value:?}"),
            name => self.fields.push((name, format!("{value:?}").into())),
        }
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
    pid: u32,
    role: u8,
    timestamp: &str,
    level: Level,
    message: &Message,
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
    let line = Line {
        pid,
        role: role_name,
        timestamp,
        level,
        message: &message.text,
        fields: &message.fields,
    };
    match format {
        LogFormat::Legacy => {
            format!("{pid}:{} {timestamp} {mark} {}\n", char::from(role), message.plain())
        }
        LogFormat::Logfmt => line.render(Format::Logfmt),
        LogFormat::Json => line.render(Format::Json),
    }
}

fn write_line(settings: &Settings, level: Level, message: &Message) {
    let pid = std::process::id();
    let role = ROLE.load(Ordering::Relaxed);
    let timestamp = timestamp(settings.log_timestamp_format.get());
    let line = format_line(settings.log_format.get(), pid, role, &timestamp, level, message);
    let path = settings.logfile.get();
    let result = if path.is_empty() {
        io::stdout().write_all(line.as_bytes())
    } else {
        file::append(path, line)
    };
    // A log that cannot be written must not stop the server.
    let _ = result;
    if settings.syslog_enabled.get() {
        syslog::write(settings, level, &message.plain());
    }
}
