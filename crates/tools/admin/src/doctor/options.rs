//! The command line of `redoubt doctor`.

use arguments::LoginArgs;
use base::HostPort;
use clap::builder::RangedU64ValueParser;
use clap::{Command, CommandFactory, Error, FromArgMatches, Parser};
use client::Login;
use std::ffi::OsString;

const DESCRIPTION: &str = "\
Inspects all servers and sentinels of a replication group or cluster, and reports each problem with
its evidence and the commands that fix it. Compares the history, a sample of the data, the users and
the settings of each replica with its primary, and lists the checks. Makes no changes.

Exit code: 0 if no problem was found, 1 if there are findings, 2 if no node is reachable.";

/// The largest sample. Its keys are requested in one round trip.
const SAMPLE_MAX: u64 = 100_000;

#[derive(Parser)]
#[command(name = "doctor", about = "Diagnose a replication group or cluster and suggest fixes")]
#[command(version, long_about = DESCRIPTION)]
struct CommandLine {
    /// Any server or sentinel, as HOST:PORT or a URI [default: 127.0.0.1:6379]
    /// Other nodes are discovered from it. Specify several if they may be partitioned.
    #[arg(value_name = "ADDRESS", verbatim_doc_comment)]
    addresses: Vec<OsString>,
    /// Print the findings as JSON
    #[arg(long)]
    json: bool,
    /// Number of keys to compare from each replica, and from its primary; 0 reads no keys
    #[arg(long, value_name = "N", default_value_t = 200)]
    #[arg(value_parser = RangedU64ValueParser::<usize>::new().range(..=SAMPLE_MAX))]
    sample: usize,
    #[command(flatten)]
    login: LoginArgs,
}

/// The addresses to inspect and the output options.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Options {
    pub(crate) addresses: Vec<HostPort>,
    pub(crate) json: bool,
    pub(crate) login: Login,
    pub(crate) sample: usize,
}

/// Returns the definition of the command line.
pub fn command() -> Command {
    CommandLine::command()
}

/// Parses the arguments after `program`.
pub(crate) fn parse(program: &str, args: &[OsString]) -> Result<Options, Error> {
    arguments::parse(command(), program, args, |matches| {
        let line = CommandLine::from_arg_matches(matches)?;
        let (login, mut addresses) = line
            .login
            .with_addresses(matches, "addresses", |_| true)
            .map_err(arguments::invalid)?;
        if line.addresses.is_empty() {
            addresses.push(HostPort::new("127.0.0.1", 6379));
        }
        Ok(Options { addresses, json: line.json, login, sample: line.sample })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use arguments::message;

    fn read(line: &str) -> Result<Options, String> {
        let args: Vec<OsString> = line.split_whitespace().map(OsString::from).collect();
        parse("doctor", &args).map_err(|error| message(&error))
    }

    #[test]
    fn every_released_option_is_accepted() {
        let line = "--json --user 7 --password 7 --password-file 7 --tls --cacert 7 --cert 7 --key 7 \
                    --sni 7 --insecure --verify-sni";
        assert!(read(line).unwrap().json);
    }

    #[test]
    fn address_defaults_to_localhost() {
        for (line, expected) in [("", "127.0.0.1:6379"), ("a:1 --json b:2", "a:1 b:2")] {
            let options = read(line).unwrap();
            let found: Vec<_> = options.addresses.iter().map(HostPort::to_string).collect();
            assert_eq!(found.join(" "), expected);
        }
    }

    #[test]
    fn errors_name_the_invalid_argument() {
        for (line, word) in [
            ("--jsn", "--jsn"),
            ("--user", "--user"),
            ("db:x", "db:x"),
            ("-x", "-x"),
            ("--sample 100001", "--sample"),
        ] {
            let error = read(line).unwrap_err();
            assert!(error.contains(word), "{line}: {error}");
        }
    }
}
