//! The command line of `redoubt doctor`.

use base::HostPort;
use client::Login;
use lexopt::{Arg, Parser, ValueExt};
use std::ffi::OsString;

/// The text of `--help`, without the options of [`Login`].
const HELP: &str = "\
Inspects all servers and sentinels of a replication group or cluster, and reports each problem with
its evidence and the commands that fix it. Makes no changes.

Usage: redoubt doctor [OPTIONS] [ADDRESS...]

  ADDRESS                Any server or sentinel, as HOST:PORT or redis://... [default: 127.0.0.1:6379]
                         Other nodes are discovered from it. Specify several if they may be partitioned.

Options:
  --json                 Print the findings as JSON
";

const HELP_END: &str = "  \
  -h, --help             Print help
  -V, --version          Print the version

Exit code: 0 if no problem was found, 1 if there are findings, 2 if no node is reachable.
";

/// Returns the complete help text.
pub(crate) fn help() -> String {
    [HELP, Login::HELP, HELP_END].concat()
}

/// The addresses to inspect and the output options.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Options {
    pub(crate) addresses: Vec<HostPort>,
    pub(crate) json: bool,
    pub(crate) login: Login,
}

/// The action selected by the command line.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Diagnose(Box<Options>),
    Help,
    Version,
}

/// Parses the arguments after `redoubt doctor`.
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
            Arg::Long("json") => options.json = true,
            Arg::Value(word) => {
                let address = options.login.take_address(&word.to_string_lossy())?;
                options.addresses.push(address);
            }
            Arg::Long(name) => {
                let name = format!("--{name}");
                if options.login.set_flag(&name) {
                    continue;
                }
                if !help().split([' ', ',', '\n']).any(|word| word == name) {
                    return Err(format!("invalid option '{name}'"));
                }
                let value = parser.value().and_then(ValueExt::string);
                options
                    .login
                    .set_value(&name, &value.map_err(|_| format!("{name} requires a value"))?);
            }
            Arg::Short(_) => return Err(argument.unexpected().to_string()),
        }
    }
    if options.addresses.is_empty() {
        options.addresses.push(HostPort::new("127.0.0.1", 6379));
    }
    Ok(Action::Diagnose(Box::new(options)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<Action, String> {
        parse(&line.split_whitespace().map(OsString::from).collect::<Vec<_>>())
    }

    #[test]
    fn every_documented_option_is_accepted() {
        let help = help();
        let args = help.split([' ', ',', '\n']).filter(|word| word.starts_with("--"));
        for name in args.filter(|name| !["--help", "--version"].contains(name)) {
            let value = if ["--json", "--tls", "--insecure"].contains(&name) { "" } else { "7" };
            assert!(matches!(read(&format!("{name} {value}")), Ok(Action::Diagnose(_))), "{name}");
        }
        assert_eq!(read("-h"), Ok(Action::Help));
        assert_eq!(read("--version"), Ok(Action::Version));
    }

    #[test]
    fn address_defaults_to_localhost() {
        for (line, expected) in [("", "127.0.0.1:6379"), ("a:1 b:2", "a:1 b:2")] {
            let Ok(Action::Diagnose(options)) = read(line) else { panic!("{line}") };
            let found: Vec<_> = options.addresses.iter().map(HostPort::to_string).collect();
            assert_eq!(found.join(" "), expected);
        }
    }

    #[test]
    fn errors_name_the_invalid_argument() {
        for (line, word) in
            [("--jsn", "--jsn"), ("--user", "--user"), ("db:x", "db:x"), ("-x", "-x")]
        {
            let error = read(line).unwrap_err();
            assert!(error.contains(word) && !error.contains('\n'), "{line}: {error}");
        }
    }
}
