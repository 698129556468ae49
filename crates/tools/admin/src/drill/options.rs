//! The command line of `redoubt drill`.

use base::HostPort;
use client::Login;
use lexopt::{Arg, Parser, ValueExt};
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

/// The text of `--help`.
pub(crate) const HELP: &str = "\
Injects failures into a live replication group or cluster and measures their impact on writers.

The group must be healthy: the drill does not start if a node is missing. Killed servers must be
restarted by a supervisor, such as redoubt up or systemd. In a cluster, each fault
targets the next shard that has a replica, starting with the shard of ADDRESS.

Usage: redoubt drill [OPTIONS] [ADDRESS]

  ADDRESS                Any server, sentinel or cluster node, as HOST:PORT or redis://...
                         [default: 127.0.0.1:6379]

Options:
  --fault FAULTS         Comma-separated faults, used in rotation [default: handover]
                         handover: switch over to a replica;
                         kill: kill -9 the primary, which must run on this host;
                         pause: suspend the primary's process temporarily
  --count N              Number of faults [default: 1]
  --pause MS             Duration of a pause fault [default: 3000]
  --max-error-budget MS  Stop and fail if the total write outage exceeds this
  --name NAME            Group name, if ADDRESS is a sentinel that monitors several
  --on-up                Run the drill on a temporary local group
  --json                 Print the results as JSON
  --html FILE            Also write an HTML report with a timeline
  --user USER, --password PASSWORD
                         Credentials for all servers [password default: $REDISCLI_AUTH]
  --tls, --cacert FILE, --cert FILE, --key FILE, --sni NAME, --insecure
                         TLS options, as in redoubt cli
  -h, --help             Print help
  -V, --version          Print the version

Exit code: 0 on success, 1 if an acknowledged write was lost, the budget was exceeded or the drill was aborted.
";

/// A fault to inject into the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    Switchover,
    Kill,
    Pause,
}

impl Fault {
    const ALL: [Fault; 3] = [Fault::Switchover, Fault::Kill, Fault::Pause];

    /// Returns the name used on the command line.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Fault::Switchover => "handover",
            Fault::Kill => "kill",
            Fault::Pause => "pause",
        }
    }
}

/// The target and options of a drill.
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
            faults: vec![Fault::Switchover],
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

/// The action selected by the command line.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Drill(Box<Options>),
    Help,
    Version,
}

/// Parses the arguments after `redoubt drill`.
///
/// # Errors
/// Returns a one-line message that names the invalid argument.
pub(crate) fn parse(args: &[OsString]) -> Result<Action, String> {
    let mut options = Options::default();
    let mut parser = Parser::from_args(args);
    while let Some(argument) = parser.next().map_err(|error| error.to_string())? {
        match argument {
            Arg::Short('h') | Arg::Long("help") => return Ok(Action::Help),
            Arg::Short('V' | 'v') | Arg::Long("version") => return Ok(Action::Version),
            Arg::Value(word) => {
                options.address = options.login.take_address(&word.to_string_lossy())?;
            }
            Arg::Long(name) => {
                let name = format!("--{name}");
                apply_option(&mut options, &name, &mut parser).map_err(|text| match text {
                    None => format!("invalid option '{name}'"),
                    Some(text) => format!("{name}: {text}"),
                })?;
            }
            Arg::Short(_) => return Err(argument.unexpected().to_string()),
        }
    }
    Ok(Action::Drill(Box::new(options)))
}

/// Applies one option. The error is `None` if the option is unknown.
fn apply_option(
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
    let value = value.map_err(|_| Some("requires a value".to_owned()))?;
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
        named(name.trim())
            .ok_or_else(|| format!("unknown fault '{name}': expected handover, kill or pause"))
    });
    faults.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<Action, String> {
        let args: Vec<OsString> = line.split_whitespace().map(OsString::from).collect();
        parse(&args)
    }

    #[test]
    fn every_documented_option_is_accepted() {
        let args = HELP.split([' ', ',', '\n']).filter(|word| word.starts_with("--"));
        for name in args.filter(|name| !["--help", "--version"].contains(name)) {
            let value = match name {
                "--fault" => "kill",
                "--on-up" | "--json" | "--tls" | "--insecure" => "",
                _ => "7",
            };
            assert!(matches!(read(&format!("{name} {value}")), Ok(Action::Drill(_))), "{name}");
        }
        assert_eq!(read("-h"), Ok(Action::Help));
        assert_eq!(read("--version"), Ok(Action::Version));
    }

    #[test]
    fn errors_name_the_invalid_argument() {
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
