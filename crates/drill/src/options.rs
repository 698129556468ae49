//! The command line of `redoubt drill`.

use base::HostPort;
use lexopt::{Arg, Parser, ValueExt};
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;
use wireclient::Login;

/// What `--help` prints.
pub(crate) const HELP: &str = "\
Causes planned failures in a live group or cluster, and measures what they cost clients that write to it.

The group must be whole: a drill on one that lacks a node is refused. Killed servers have to be
started again by whoever runs them, as redoubt up and systemd do. In a cluster, each fault
targets the next shard that has a replica, starting with the shard of ADDRESS.

Usage: redoubt drill [OPTIONS] [ADDRESS]

  ADDRESS                any server, sentinel or cluster node, HOST:PORT or redis://... (127.0.0.1:6379)

Options:
  --fault FAULTS         handover: the primary hands its role to a replica (the usual one);
                         kill: kill -9 of the primary, which must run on this machine;
                         pause: its process stands still for a while;
                         several with commas take turns
  --count N              how many faults (1)
  --pause MS             how long it stands still (3000)
  --max-error-budget MS  stop, and fail, when clients could not write for longer altogether
  --name NAME            the group, if ADDRESS is a sentinel that knows several
  --on-up                drill a group of its own, which is thrown away
  --json                 print the figures as JSON
  --html FILE            write a page with a timeline, too
  --user USER, --password PASSWORD
                         for all servers; REDISCLI_AUTH in the environment also gives the password
  --tls, --cacert FILE, --cert FILE, --key FILE, --sni NAME, --insecure
                         as in redoubt cli
  -h, --help             print this text
  -V, --version          print the version

Exit code: 0, or 1 if an acknowledged write was lost, the budget was spent or the drill had to stop.
";

/// What is done to the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    Handover,
    Kill,
    Pause,
}

impl Fault {
    const ALL: [Fault; 3] = [Fault::Handover, Fault::Kill, Fault::Pause];

    /// As the user writes it.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Fault::Handover => "handover",
            Fault::Kill => "kill",
            Fault::Pause => "pause",
        }
    }
}

/// What is to be drilled, and how.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Options {
    pub(crate) address: HostPort,
    pub(crate) faults: Vec<Fault>,
    pub(crate) count: usize,
    pub(crate) pause: Duration,
    pub(crate) budget_ms: Option<u64>,
    pub(crate) name: Option<String>,
    pub(crate) on_up: bool,
    pub(crate) json: bool,
    pub(crate) html: Option<PathBuf>,
    pub(crate) login: Login,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            address: HostPort::new("127.0.0.1", 6379),
            faults: vec![Fault::Handover],
            count: 1,
            pause: Duration::from_secs(3),
            budget_ms: None,
            name: None,
            on_up: false,
            json: false,
            html: None,
            login: Login::default(),
        }
    }
}

/// What is asked for.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Asked {
    Drill(Box<Options>),
    Help,
    Version,
}

/// Reads `words`, which stand behind `redoubt drill`.
///
/// # Errors
/// One line about the word that cannot be used.
pub(crate) fn parse(words: &[OsString]) -> Result<Asked, String> {
    let mut options = Options::default();
    let mut parser = Parser::from_args(words);
    while let Some(argument) = parser.next().map_err(|error| error.to_string())? {
        match argument {
            Arg::Short('h') | Arg::Long("help") => return Ok(Asked::Help),
            Arg::Short('V' | 'v') | Arg::Long("version") => return Ok(Asked::Version),
            Arg::Value(word) => {
                options.address = options.login.take_address(&word.to_string_lossy())?;
            }
            Arg::Long(name) => {
                let name = format!("--{name}");
                take_option(&mut options, &name, &mut parser).map_err(|text| match text {
                    None => format!("invalid option '{name}'"),
                    Some(text) => format!("{name}: {text}"),
                })?;
            }
            Arg::Short(_) => return Err(argument.unexpected().to_string()),
        }
    }
    Ok(Asked::Drill(Box::new(options)))
}

/// Takes one option; `None` in the error if there is none of this name.
fn take_option(
    options: &mut Options,
    name: &str,
    parser: &mut Parser,
) -> Result<(), Option<String>> {
    let flag = match name {
        "--on-up" => Some(&mut options.on_up),
        "--json" => Some(&mut options.json),
        _ => None,
    };
    if let Some(flag) = flag {
        *flag = true;
        return Ok(());
    }
    if options.login.set_flag(name) {
        return Ok(());
    }
    let is_known = HELP.split([' ', ',', '\n']).any(|word| word == name);
    if !is_known {
        return Err(None);
    }
    let value = parser.value().and_then(ValueExt::string);
    let value = value.map_err(|_| Some("takes a value".to_owned()))?;
    let number = || value.parse::<u64>().map_err(|error| Some(format!("{value}: {error}")));
    match name {
        "--fault" => options.faults = faults(&value).map_err(Some)?,
        "--count" => {
            let count = usize::try_from(number()?).unwrap_or(usize::MAX);
            options.count = count;
        }
        "--pause" => options.pause = Duration::from_millis(number()?),
        "--max-error-budget" => options.budget_ms = Some(number()?),
        "--name" => options.name = Some(value),
        "--html" => options.html = Some(value.into()),
        _ => {
            options.login.set_value(name, &value);
        }
    }
    Ok(())
}

fn faults(text: &str) -> Result<Vec<Fault>, String> {
    let named = |name: &str| Fault::ALL.into_iter().find(|fault| fault.name() == name);
    let faults = text.split(',').map(|name| {
        named(name.trim()).ok_or_else(|| format!("'{name}' is none of handover, kill and pause"))
    });
    faults.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<Asked, String> {
        let words: Vec<OsString> = line.split_whitespace().map(OsString::from).collect();
        parse(&words)
    }

    #[test]
    fn every_option_that_the_help_names_is_known() {
        let words = HELP.split([' ', ',', '\n']).filter(|word| word.starts_with("--"));
        for name in words.filter(|name| !["--help", "--version"].contains(name)) {
            let value = match name {
                "--fault" => "kill",
                "--on-up" | "--json" | "--tls" | "--insecure" => "",
                _ => "7",
            };
            assert!(matches!(read(&format!("{name} {value}")), Ok(Asked::Drill(_))), "{name}");
        }
        assert_eq!(read("-h"), Ok(Asked::Help));
        assert_eq!(read("--version"), Ok(Asked::Version));
    }

    #[test]
    fn a_word_that_cannot_be_used_is_named() {
        for (line, word) in [
            ("--prot 7", "--prot"),
            ("--count x", "x"),
            ("--count", "--count"),
            ("--fault rain", "rain"),
            ("db:x", "db:x"),
            ("-x", "-x"),
        ] {
            let error = read(line).unwrap_err();
            assert!(error.contains(word) && !error.contains('\n'), "{line}: {error}");
        }
    }
}
