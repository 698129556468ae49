//! Table: all options except the `--cluster-` and TLS options, which have their own tables.

use super::{DebugMode, Eval, Measure, Mode, OptionError, Options, text};
use crate::family::Family;
use crate::format::Output;
use client::uri;
use resp::Protocol;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::time::Duration;

/// The maximum interval or timeout, in seconds.
const SECONDS_MAX: f64 = 86_400.0;

type Set = fn(&mut Options);
type SetValue = fn(&mut Options, &[u8]) -> Result<(), OptionError>;

/// Options without a value.
pub(super) const SWITCHES: &[(&str, Set)] = &[
    ("-2", |options| {
        options.protocol = Some(Protocol::Resp2);
        options.protocol_may_fall_back = false;
    }),
    ("-3", |options| {
        options.protocol = Some(Protocol::Resp3);
        options.protocol_may_fall_back = false;
    }),
    ("-4", |options| options.family = Some(Family::V4)),
    ("-6", |options| options.family = Some(Family::V6)),
    ("-c", |options| options.follows_redirects = true),
    ("-e", |options| options.exits_on_error = true),
    ("-x", |options| options.last_argument_from_stdin = true),
    ("--askpass", |options| options.asks_password = true),
    ("--bigkeys", |options| options.select_mode(Mode::Sizes(Measure::Elements))),
    ("--csv", |options| options.output = Output::Csv),
    ("--hotkeys", |options| options.select_mode(Mode::HotKeys)),
    ("--json", |options| json(options, Output::Json)),
    ("--keystats", |options| options.select_mode(Mode::KeyStats)),
    ("--latency", |options| options.select_mode(Mode::Latency)),
    ("--latency-dist", |options| options.select_mode(Mode::LatencyDistribution)),
    ("--latency-history", |options| options.select_mode(Mode::LatencyHistory)),
    ("--ldb", |options| options.debug_mode = Some(options.debug_mode.unwrap_or(DebugMode::Forked))),
    ("--ldb-sync-mode", |options| options.debug_mode = Some(DebugMode::Sync)),
    ("--memkeys", |options| options.select_mode(Mode::Sizes(Measure::Memory))),
    ("--mono", |options| options.is_grey = true),
    ("--no-auth-warning", |options| options.warns_about_password = false),
    ("--no-raw", |options| options.output = Output::Standard),
    ("--pipe", |options| options.select_mode(Mode::Pipe)),
    ("--quoted-input", |options| options.input_is_quoted = true),
    ("--quoted-json", |options| json(options, Output::QuotedJson)),
    ("--raw", |options| options.output = Output::Raw),
    ("--replica", |options| options.select_mode(Mode::Stream)),
    ("--scan", |options| options.select_mode(Mode::Scan)),
    ("--slave", |options| options.select_mode(Mode::Stream)),
    ("--stat", |options| options.select_mode(Mode::Stat)),
    ("--verbose", |options| options.is_verbose = true),
];

/// Options that take a value.
pub(super) const VALUES: &[(&str, SetValue)] = &[
    ("-D", |options, value| {
        options.delimiters.reply = value.to_vec();
        Ok(())
    }),
    ("-X", |options, value| {
        options.stdin_tag = Some(value.to_vec());
        Ok(())
    }),
    ("-a", set_password),
    ("-d", |options, value| {
        options.delimiters.element = value.to_vec();
        Ok(())
    }),
    ("-h", |options, value| {
        let host = text(value);
        let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        bare.unwrap_or(&host).clone_into(&mut options.host);
        Ok(())
    }),
    ("-i", |options, value| {
        options.interval = seconds("-i", value)?.unwrap_or_default();
        Ok(())
    }),
    ("-n", |options, value| {
        options.db = number("-n", value)?;
        Ok(())
    }),
    ("-p", |options, value| {
        options.port = number("-p", value).map_err(|_| OptionError::Port)?;
        Ok(())
    }),
    ("-r", |options, value| {
        options.repeat = number("-r", value)?;
        Ok(())
    }),
    ("-s", |options, value| {
        options.socket = Some(path(value));
        Ok(())
    }),
    ("-t", |options, value| {
        options.connect_timeout = seconds("-t", value)?;
        Ok(())
    }),
    ("-u", set_uri),
    ("--cluster", |options, value| {
        if options.mode == Some(Mode::Cluster) {
            return Err(OptionError::Twice("--cluster".to_owned()));
        }
        options.cluster.subcommand = text(value);
        options.select_mode(Mode::Cluster);
        Ok(())
    }),
    ("--count", |options, value| {
        options.keys.count = Some(number("--count", value)?);
        Ok(())
    }),
    ("--cursor", |options, value| {
        options.keys.cursor = Some(number("--cursor", value)?);
        Ok(())
    }),
    ("--eval", |options, value| {
        options.eval = Some(Eval { file: path(value), debug_mode: None });
        options.select_mode(Mode::Eval);
        Ok(())
    }),
    ("--functions-rdb", |options, value| {
        options.select_mode(Mode::Functions(path(value)));
        Ok(())
    }),
    ("--intrinsic-latency", |options, value| {
        let span = seconds("--intrinsic-latency", value)?.unwrap_or_default();
        options.select_mode(Mode::Intrinsic(span));
        Ok(())
    }),
    ("--keystats-samples", |options, value| {
        options.memory_samples = number("--keystats-samples", value)?;
        options.select_mode(Mode::KeyStats);
        Ok(())
    }),
    ("--lru-test", |options, value| {
        options.select_mode(Mode::Lru(number("--lru-test", value)?));
        Ok(())
    }),
    ("--memkeys-samples", |options, value| {
        options.memory_samples = number("--memkeys-samples", value)?;
        options.select_mode(Mode::Sizes(Measure::Memory));
        Ok(())
    }),
    ("--pass", set_password),
    ("--pattern", |options, value| {
        options.keys.pattern = Some(value.to_vec());
        Ok(())
    }),
    ("--pipe-timeout", |options, value| {
        options.pipe_timeout = seconds("--pipe-timeout", value)?;
        Ok(())
    }),
    ("--quoted-pattern", |options, value| {
        let args = resp::inline::split(value).unwrap_or_default();
        let [pattern] = <[Vec<u8>; 1]>::try_from(args).map_err(|_| OptionError::QuotedPattern)?;
        options.keys.pattern = Some(pattern);
        Ok(())
    }),
    ("--rdb", |options, value| {
        options.select_mode(Mode::Snapshot(path(value)));
        Ok(())
    }),
    ("--show-pushes", |options, value| {
        options.shows_pushes = match value.first() {
            Some(b'y' | b'Y') => true,
            Some(b'n' | b'N') => false,
            _ => return Err(OptionError::Value("--show-pushes".to_owned(), text(value))),
        };
        Ok(())
    }),
    ("--top", |options, value| {
        options.top = number("--top", value)?;
        Ok(())
    }),
    ("--type", |options, value| {
        options.keys.kind = Some(value.to_vec());
        Ok(())
    }),
    ("--user", |options, value| {
        options.user = Some(text(value));
        Ok(())
    }),
];

fn json(options: &mut Options, output: Output) {
    options.output = output;
    if options.protocol.is_none() {
        options.protocol = Some(Protocol::Resp3);
        options.protocol_may_fall_back = true;
    }
}

#[allow(clippy::unnecessary_wraps, reason = "the option table requires this signature")]
fn set_password(options: &mut Options, value: &[u8]) -> Result<(), OptionError> {
    options.password = Some(text(value));
    Ok(())
}

fn set_uri(options: &mut Options, value: &[u8]) -> Result<(), OptionError> {
    let uri = uri::parse(&text(value))?;
    options.secure.is_on |= uri.is_encrypted;
    options.user = uri.user.or(options.user.take());
    options.password = uri.password.or(options.password.take());
    options.port = uri.port.unwrap_or(options.port);
    options.db = uri.db.unwrap_or(options.db);
    if let Some(host) = uri.host {
        options.host = host;
    }
    Ok(())
}

fn path(value: &[u8]) -> PathBuf {
    PathBuf::from(OsStr::from_bytes(value))
}

/// Parses a duration in seconds. Returns `None` for 0.
fn seconds(name: &str, value: &[u8]) -> Result<Option<Duration>, OptionError> {
    let seconds: f64 = number(name, value)?;
    if !(0.0..=SECONDS_MAX).contains(&seconds) {
        return Err(OptionError::Value(name.to_owned(), text(value)));
    }
    Ok(Some(Duration::from_secs_f64(seconds)).filter(|span| !span.is_zero()))
}

fn number<N: std::str::FromStr>(name: &str, value: &[u8]) -> Result<N, OptionError> {
    text(value).trim().parse().map_err(|_| OptionError::Value(name.to_owned(), text(value)))
}
