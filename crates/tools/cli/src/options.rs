//! Command-line parsing. Options are defined in tables (`table`) that map each name to a setter.
//!
//! Options end at the first argument that does not start with `-`; the remaining arguments are the command. Only
//! `--cluster` accepts positional arguments between options.

mod cluster;
mod mode;
mod table;

pub(crate) use cluster::ClusterOptions;
pub(crate) use mode::{DebugMode, Eval, Measure, Mode};

use crate::family::Family;
use crate::format::{Delimiters, Output};
use client::TlsOptions;
use client::uri::UriError;
use resp::Protocol;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::time::Duration;
use table::{SWITCHES, VALUES};
use thiserror::Error;

/// The default server host.
const DEFAULT_HOST: &str = "127.0.0.1";
/// The default server port.
const DEFAULT_PORT: u16 = 6379;
/// The default of `--pipe-timeout`.
const PIPE_TIMEOUT: Duration = Duration::from_secs(30);

/// The default of `--top`.
const TOP: usize = 10;

/// The options from the command line and the environment.
#[derive(Clone, Debug)]
#[allow(clippy::struct_excessive_bools, reason = "each is an independent option")]
pub(crate) struct Options {
    pub(crate) host: String,
    pub(crate) port: u16,
    /// The preferred IP address family.
    pub(crate) family: Option<Family>,
    pub(crate) socket: Option<PathBuf>,
    /// The TLS options.
    pub(crate) secure: TlsOptions,
    pub(crate) user: Option<String>,
    pub(crate) password: Option<String>,
    pub(crate) asks_password: bool,
    pub(crate) warns_about_password: bool,
    pub(crate) db: u32,
    /// The protocol to switch to, if any.
    pub(crate) protocol: Option<Protocol>,
    /// Whether to fall back to RESP2 if the server does not support RESP3.
    pub(crate) protocol_may_fall_back: bool,
    pub(crate) repeat: i64,
    pub(crate) interval: Duration,
    pub(crate) output: Output,
    pub(crate) delimiters: Delimiters,
    pub(crate) last_argument_from_stdin: bool,
    pub(crate) stdin_tag: Option<Vec<u8>>,
    pub(crate) follows_redirects: bool,
    pub(crate) exits_on_error: bool,
    pub(crate) input_is_quoted: bool,
    pub(crate) shows_pushes: bool,
    pub(crate) is_verbose: bool,
    /// The connection timeout, if any.
    pub(crate) connect_timeout: Option<Duration>,
    /// The mode to run instead of a command.
    pub(crate) mode: Option<Mode>,
    /// The script specified by `--eval`.
    pub(crate) eval: Option<Eval>,
    /// The debugging mode for that script.
    pub(crate) debug_mode: Option<DebugMode>,
    /// The reply timeout of `--pipe`, if any.
    pub(crate) pipe_timeout: Option<Duration>,
    /// The key filter of `--scan` and related modes.
    pub(crate) keys: Filter,
    /// The SAMPLES argument of MEMORY USAGE. 0 uses the server's default.
    pub(crate) memory_samples: u64,
    /// The number of largest keys that `--keystats` lists.
    pub(crate) top: usize,
    /// Whether `--latency-dist` uses grayscale.
    pub(crate) is_grey: bool,
    /// The subcommand and options of `--cluster`.
    pub(crate) cluster: ClusterOptions,
    pub(crate) command: Vec<Vec<u8>>,
}

/// The arguments of SCAN.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Filter {
    pub(crate) pattern: Option<Vec<u8>>,
    /// The COUNT argument.
    pub(crate) count: Option<u64>,
    pub(crate) kind: Option<Vec<u8>>,
    /// The cursor at which to resume an interrupted scan.
    pub(crate) cursor: Option<u64>,
}

/// The action selected by the command line.
#[derive(Clone, Debug)]
pub(crate) enum Request {
    Run(Box<Options>),
    Help,
    Version,
}

/// An invalid command line.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum OptionError {
    #[error("Unrecognized option or bad number of args for: '{0}'")]
    Unrecognized(String),
    #[error("Options --ldb and --ldb-sync-mode require --eval.")]
    NoScript,
    #[error("Options -x and -X are mutually exclusive.")]
    TwoInputs,
    #[error("Invalid server port.")]
    Port,
    #[error("Invalid quoted string specified for --quoted-pattern.")]
    QuotedPattern,
    #[error("Invalid value for {0}: '{1}'")]
    Value(String, String),
    #[error("{0} can be specified only once")]
    Twice(String),
    #[error(transparent)]
    Uri(#[from] UriError),
}

impl Options {
    /// Returns the defaults. Output is human-readable if standard output is a terminal.
    pub(crate) fn new(stdout_is_terminal: bool) -> Options {
        Options {
            host: DEFAULT_HOST.to_owned(),
            port: DEFAULT_PORT,
            family: None,
            socket: None,
            secure: TlsOptions::default(),
            user: None,
            password: None,
            asks_password: false,
            warns_about_password: true,
            db: 0,
            protocol: None,
            protocol_may_fall_back: false,
            repeat: 1,
            interval: Duration::ZERO,
            output: if stdout_is_terminal { Output::Standard } else { Output::Raw },
            delimiters: Delimiters::default(),
            last_argument_from_stdin: false,
            stdin_tag: None,
            follows_redirects: false,
            exits_on_error: false,
            input_is_quoted: false,
            shows_pushes: stdout_is_terminal,
            is_verbose: false,
            connect_timeout: None,
            mode: None,
            eval: None,
            debug_mode: None,
            pipe_timeout: Some(PIPE_TIMEOUT),
            keys: Filter::default(),
            memory_samples: 0,
            top: TOP,
            is_grey: false,
            cluster: ClusterOptions::default(),
            command: Vec::new(),
        }
    }

    /// Selects `mode` unless a mode with higher precedence is already selected.
    fn select_mode(&mut self, mode: Mode) {
        self.mode = Some(match self.mode.take() {
            Some(other) => other.min(mode),
            None => mode,
        });
    }
}

/// Parses the arguments after the name of the executable.
pub(crate) fn parse(args: &[OsString], stdout_is_terminal: bool) -> Result<Request, OptionError> {
    let mut options = Options::new(stdout_is_terminal);
    let mut rest = RemainingArgs(args);
    while let Some(arg) = rest.first() {
        if !arg.starts_with(b"-") {
            if options.mode != Some(Mode::Cluster) {
                break;
            }
            // As in redis-cli, the first run of positional arguments goes to the subcommand; later ones are ignored.
            let args = rest.take_while(|arg| !arg.starts_with(b"-"));
            if options.command.is_empty() {
                options.command = args;
            }
            continue;
        }
        rest.next();
        let name = text(arg);
        match name.as_str() {
            "--help" => return Ok(Request::Help),
            "-h" if rest.first().is_none() => return Ok(Request::Help),
            "-v" | "--version" => return Ok(Request::Version),
            "--cluster-weight" => weights(&mut options, &mut rest)?,
            _ => option(&mut options, &name, &mut rest)?,
        }
    }
    if options.last_argument_from_stdin && options.stdin_tag.is_some() {
        return Err(OptionError::TwoInputs);
    }
    match &mut options.eval {
        Some(eval) => eval.debug_mode = options.debug_mode,
        None if options.debug_mode.is_some() => return Err(OptionError::NoScript),
        None => {}
    }
    if options.mode != Some(Mode::Cluster) {
        options.command = rest.take_while(|_| true);
    }
    Ok(Request::Run(Box::new(options)))
}

/// The arguments that remain to be parsed.
struct RemainingArgs<'a>(&'a [OsString]);

impl<'a> RemainingArgs<'a> {
    fn first(&self) -> Option<&'a [u8]> {
        self.0.first().map(|arg| arg.as_bytes())
    }

    fn next(&mut self) {
        self.0 = self.0.get(1..).unwrap_or_default();
    }

    fn take_while(&mut self, fits: fn(&[u8]) -> bool) -> Vec<Vec<u8>> {
        let count = self.0.iter().take_while(|arg| fits(arg.as_bytes())).count();
        let (taken, rest) = self.0.split_at(count);
        self.0 = rest;
        taken.iter().map(|arg| arg.as_bytes().to_vec()).collect()
    }
}

/// Applies the option `name`, consuming the next argument if the option takes a value.
fn option(options: &mut Options, name: &str, rest: &mut RemainingArgs) -> Result<(), OptionError> {
    if let Some((_, set)) = SWITCHES.iter().find(|(known, _)| *known == name) {
        set(options);
        return Ok(());
    }
    if let Some(value) = rest.first() {
        let is_known = if let Some((_, set)) = VALUES.iter().find(|(known, _)| *known == name) {
            set(options, value)?;
            true
        } else if let Some(fits) = options.cluster.set_value(name, &text(value)) {
            if !fits {
                return Err(OptionError::Value(name.to_owned(), text(value)));
            }
            true
        } else {
            options.secure.set_value(name, &text(value))
        };
        if is_known {
            rest.next();
            return Ok(());
        }
    }
    if options.secure.set_flag(name) || options.cluster.set_flag(name) {
        Ok(())
    } else {
        Err(OptionError::Unrecognized(name.to_owned()))
    }
}

/// Parses `--cluster-weight ID=WEIGHT...`, the only option that takes several values.
fn weights(options: &mut Options, rest: &mut RemainingArgs) -> Result<(), OptionError> {
    if !options.cluster.weights.is_empty() {
        return Err(OptionError::Twice("--cluster-weight ID=WEIGHT ID=WEIGHT...".to_owned()));
    }
    let args = rest.take_while(|arg| !arg.starts_with(b"--") && arg.contains(&b'='));
    options.cluster.weights = args.iter().map(|arg| text(arg)).collect();
    Ok(())
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[cfg(test)]
mod tests;
