//! Command-line parsing, with the option names of redis-benchmark.
//!
//! Options end at the first argument that does not start with `-`. The remaining arguments form a command that is run
//! instead of the default tests.

use client::{TlsOptions, uri};
use std::path::PathBuf;
use thiserror::Error;

/// The maximum number of connections. Each one needs a file descriptor.
const CLIENTS_MAX: u64 = 100_000;
/// The maximum number of threads, as in redis-benchmark.
const THREADS_MAX: u64 = 500;
/// The maximum value size, as in redis-benchmark: 1 GB.
const VALUE_BYTES_MAX: u64 = 1 << 30;

/// The options of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "each is an independent option")]
pub(crate) struct Options {
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) socket: Option<PathBuf>,
    /// The TLS options.
    pub(crate) secure: TlsOptions,
    pub(crate) user: Option<String>,
    pub(crate) password: Option<String>,
    pub(crate) clients: usize,
    pub(crate) requests: u64,
    pub(crate) value_bytes: usize,
    pub(crate) db: u32,
    pub(crate) resp3: bool,
    /// The number of threads. 0 means one thread, reported as `multi-thread: no`.
    pub(crate) threads: usize,
    /// Whether to benchmark the entire cluster that the server belongs to.
    pub(crate) is_cluster: bool,
    pub(crate) tracks: bool,
    pub(crate) keeps_alive: bool,
    /// The exclusive upper bound of random numbers. `None` leaves placeholders unchanged.
    pub(crate) keys: Option<u64>,
    pub(crate) pipeline: usize,
    pub(crate) quiet: bool,
    pub(crate) csv: bool,
    pub(crate) repeats: bool,
    pub(crate) tests: Option<Vec<String>>,
    pub(crate) idle: bool,
    pub(crate) last_from_input: bool,
    pub(crate) seed: Option<u64>,
    /// The PID of the server whose CPU time is reported.
    pub(crate) cpu_of: Option<u32>,
    pub(crate) command: Vec<Vec<u8>>,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            host: "127.0.0.1".into(),
            port: 6379,
            socket: None,
            secure: TlsOptions::default(),
            user: None,
            password: None,
            clients: 50,
            requests: 100_000,
            value_bytes: 3,
            db: 0,
            resp3: false,
            threads: 0,
            is_cluster: false,
            tracks: false,
            keeps_alive: true,
            keys: None,
            pipeline: 1,
            quiet: false,
            csv: false,
            repeats: false,
            tests: None,
            idle: false,
            last_from_input: false,
            seed: None,
            cpu_of: None,
            command: Vec::new(),
        }
    }
}

/// The action selected by the command line.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Run(Box<Options>),
    Help,
    Version,
}

/// An invalid command line.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum OptionError {
    #[error("Invalid option \"{0}\" or option argument missing")]
    Invalid(String),
    #[error("{0}")]
    Uri(#[from] uri::UriError),
}

/// Parses the arguments after the name of the executable.
///
/// # Errors
/// Returns an error for the first invalid argument.
pub(crate) fn parse(args: &[Vec<u8>]) -> Result<Action, OptionError> {
    let mut options = Options::default();
    let mut left = args.iter();
    while let Some(arg) = left.clone().next().filter(|arg| arg.first() == Some(&b'-')) {
        left.next();
        let name = text(arg);
        match &*name {
            "--help" => return Ok(Action::Help),
            "--version" | "-v" => return Ok(Action::Version),
            _ if options.secure.set_flag(&name) || set_flag(&mut options, &name) => {}
            _ => {
                let value = left.next().ok_or_else(|| OptionError::Invalid(name.clone()))?;
                set_value(&mut options, &name, &text(value))?;
            }
        }
    }
    options.command = left.cloned().collect();
    Ok(Action::Run(Box::new(options)))
}

fn text(arg: &[u8]) -> String {
    String::from_utf8_lossy(arg).into_owned()
}

fn set_flag(options: &mut Options, name: &str) -> bool {
    let flag = match name {
        "-3" => &mut options.resp3,
        "--cluster" => &mut options.is_cluster,
        "--enable-tracking" => &mut options.tracks,
        "-q" => &mut options.quiet,
        "--csv" => &mut options.csv,
        "-l" => &mut options.repeats,
        "-I" => &mut options.idle,
        "-x" => &mut options.last_from_input,
        _ => return false,
    };
    *flag = true;
    true
}

fn set_value(options: &mut Options, name: &str, value: &str) -> Result<(), OptionError> {
    let invalid = || OptionError::Invalid(name.to_owned());
    let number = || value.parse::<u64>().map_err(|_| invalid());
    let within = |least: u64, most: u64| {
        number().map(|n| usize::try_from(n.clamp(least, most)).unwrap_or(usize::MAX))
    };
    match name {
        "-h" => value.clone_into(&mut options.host),
        "-p" => options.port = value.parse().map_err(|_| invalid())?,
        "-s" => options.socket = Some(value.into()),
        "-a" => options.password = Some(value.to_owned()),
        "--user" => options.user = Some(value.to_owned()),
        "-u" => set_uri(options, value)?,
        "-c" => options.clients = within(1, CLIENTS_MAX)?,
        "-n" => options.requests = number()?.max(1),
        "-d" => options.value_bytes = within(1, VALUE_BYTES_MAX)?,
        "--dbnum" => options.db = value.parse().map_err(|_| invalid())?,
        "--threads" => options.threads = within(1, THREADS_MAX)?,
        "-k" => options.keeps_alive = number()? != 0,
        "-r" => options.keys = Some(number()?.max(1)),
        "-P" => options.pipeline = within(1, u64::MAX)?,
        // redis-benchmark accepts this option but always prints 3 decimal places.
        "--precision" => drop(number()?),
        "-t" => options.tests = Some(value.split(',').map(str::to_ascii_lowercase).collect()),
        "--seed" => options.seed = Some(number()?),
        "--cpu" => options.cpu_of = Some(value.parse().map_err(|_| invalid())?),
        _ if options.secure.set_value(name, value) => {}
        _ => return Err(invalid()),
    }
    Ok(())
}

fn set_uri(options: &mut Options, value: &str) -> Result<(), OptionError> {
    let uri = uri::parse(value)?;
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

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> Result<Action, OptionError> {
        let args: Vec<Vec<u8>> = line.split_whitespace().map(Into::into).collect();
        parse(&args)
    }

    #[test]
    fn options_end_where_the_command_begins() {
        let Ok(Action::Run(options)) = parsed("-p 7 -q -r 10 -t GET,set set -q __rand_int__")
        else {
            panic!("options");
        };
        let expected = Options {
            port: 7,
            quiet: true,
            keys: Some(10),
            tests: Some(vec!["get".into(), "set".into()]),
            command: ["set", "-q", "__rand_int__"].map(|arg| arg.as_bytes().to_vec()).to_vec(),
            ..Options::default()
        };
        assert_eq!(*options, expected);
        let Ok(Action::Run(options)) = parsed("-u redis://u:p@h:9/3 -k 0 --cpu 12") else {
            panic!("options");
        };
        assert_eq!((&*options.host, options.port, options.db), ("h", 9, 3));
        assert_eq!((options.keeps_alive, options.cpu_of), (false, Some(12)));
    }

    #[test]
    fn errors_name_the_invalid_option() {
        for (line, expected) in [
            ("--foo", "Invalid option \"--foo\" or option argument missing"),
            ("-q -n", "Invalid option \"-n\" or option argument missing"),
            ("-p x", "Invalid option \"-p\" or option argument missing"),
            ("--tls --cacert", "Invalid option \"--cacert\" or option argument missing"),
            ("-u http://h", "Invalid URI scheme"),
        ] {
            assert_eq!(parsed(line).unwrap_err().to_string(), expected);
        }
        assert_eq!(parsed("-q --help"), Ok(Action::Help));
        assert_eq!(parsed("--version"), Ok(Action::Version));
    }
}
