//! The command line of `redoubt plan`.

use crate::plan::sizing::Load;
use arguments::LoginArgs;
use base::HostPort;
use clap::{Args, Command, CommandFactory, Error, FromArgMatches, Parser, ValueEnum};
use client::Login;
use std::ffi::{OsStr, OsString};
use std::fmt;
use std::path::{Path, PathBuf};

const DESCRIPTION: &str =
    "Estimates the host size that a group or cluster needs, and the impact of a node failure.";
const UNIFORM_KEYS: &str = "Uniform keys (an alternative to SOURCE and --data)";
const WORKLOAD: &str = "Workload options (these override measurements)";
const INFRASTRUCTURE: &str = "Infrastructure options";
/// The maximum length of a key, field or value.
const LENGTH_BYTES_MAX: usize = 512 << 20;

#[derive(Parser)]
#[command(name = "plan", about = "Estimate the host size for a group or cluster")]
#[command(version, long_about = DESCRIPTION)]
struct CommandLine {
    /// What to measure: a snapshot file, or the data and current traffic of a live server at HOST:PORT
    /// or a URI. For a cluster node, all shards are measured. The last source is used.
    #[arg(value_name = "SOURCE", verbatim_doc_comment)]
    sources: Vec<OsString>,
    /// Print the results as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    overrides: Overrides,
    #[command(flatten)]
    shape: Shape,
    #[command(flatten)]
    login: LoginArgs,
}

/// A value type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Kind {
    String,
    List,
    Set,
    #[value(name = "zset")]
    SortedSet,
    Hash,
    Array,
}

/// A dataset of uniform keys.
#[derive(Clone, Debug, PartialEq, Eq, Args)]
#[command(next_help_heading = UNIFORM_KEYS)]
pub(crate) struct Shape {
    /// Number of keys
    #[arg(long, value_name = "N", value_parser = amount, default_value = "0")]
    #[arg(hide_default_value = true)]
    pub(crate) keys: u64,
    /// Type of the keys
    #[arg(long = "type", value_name = "TYPE", default_value = "string")]
    pub(crate) kind: Kind,
    /// Length of a key name
    #[arg(long, value_name = "N", value_parser = length, default_value = "20")]
    pub(crate) key_bytes: usize,
    /// Length of a hash field name
    #[arg(long, value_name = "N", value_parser = length, default_value = "10")]
    pub(crate) field_bytes: usize,
    /// Length of a value or element
    #[arg(long, value_name = "N", value_parser = length, default_value = "64")]
    pub(crate) value_bytes: usize,
    /// Elements per key, except for strings
    #[arg(long, value_name = "N", value_parser = amount, default_value = "10")]
    pub(crate) elements: u64,
}

impl fmt::Display for Shape {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = self.kind.to_possible_value().unwrap_or_default();
        write!(out, "{} keys of type {}", self.keys, kind.get_name())
    }
}

/// The source of the data and traffic measurements.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// Nothing is measured; the options specify the load.
    Manual,
    Shape(Shape),
    Server(HostPort),
    Snapshot(PathBuf),
}

/// The load parameters specified on the command line.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
#[command(next_help_heading = WORKLOAD)]
pub(crate) struct Overrides {
    /// Memory usage of the data, such as 20gb
    #[arg(long, value_name = "SIZE", value_parser = amount)]
    data: Option<u64>,
    /// Requests per second
    #[arg(long, value_name = "N", value_parser = amount)]
    ops: Option<u64>,
    /// Share of requests that are writes [default: 50]
    #[arg(long = "writes", value_name = "PERCENT", value_parser = amount)]
    writes_percent: Option<u64>,
    /// Size of a request and its reply [default: 1000]
    #[arg(long, value_name = "N", value_parser = amount)]
    request_bytes: Option<u64>,
    /// Number of connections [default: 1000]
    #[arg(long, value_name = "N", value_parser = amount)]
    clients: Option<u64>,
    /// Replicas per primary [default: 1]
    #[arg(long, value_name = "N", value_parser = amount)]
    replicas: Option<u64>,
    /// Memory of the largest available host [default: 128gb]
    #[arg(long, value_name = "SIZE", value_parser = amount, help_heading = INFRASTRUCTURE)]
    node: Option<u64>,
    /// Longest replica outage that must not require a full sync [default: 60]
    #[arg(long = "outage", value_name = "SECONDS", value_parser = amount)]
    #[arg(help_heading = INFRASTRUCTURE)]
    outage_s: Option<u64>,
    /// Full sync throughput per second [default: 200m]
    #[arg(long, value_name = "SIZE", value_parser = amount, help_heading = INFRASTRUCTURE)]
    sync_rate: Option<u64>,
}

impl Overrides {
    /// Returns the load. Options take precedence over measurements, and measurements over defaults.
    pub(crate) fn over(&self, measured: Load) -> Load {
        let or = |overrides: Option<u64>, measured: u64, fallback: u64| {
            overrides.unwrap_or(if measured > 0 { measured } else { fallback })
        };
        let ops = or(self.ops, measured.ops, 0);
        let request_bytes = self.request_bytes.unwrap_or(1000);
        let client_rate = ops * request_bytes;
        let write_rate =
            (ops > 0).then(|| client_rate / 100 * self.writes_percent.unwrap_or(50).min(100));
        // The measured byte rates apply only to the measured request rate.
        let is_measured = self.ops.is_none() && measured.ops > 0;
        let has_sizes = self.request_bytes.is_some() || self.writes_percent.is_some();
        let uses_measured = is_measured && !has_sizes;
        Load {
            data: or(self.data, measured.data, 0),
            keys: if self.data.is_some() { 0 } else { measured.keys },
            offloadable: measured.offloadable.filter(|_| self.data.is_none()),
            ops,
            client_rate: if uses_measured { measured.client_rate } else { client_rate },
            write_rate: if uses_measured { measured.write_rate } else { write_rate },
            backlog_min: measured.backlog_min.max(2 * request_bytes),
            shards: measured.shards,
            data_skew_percent: if self.data.is_some() { 0 } else { measured.data_skew_percent },
            traffic_skew_percent: if is_measured { measured.traffic_skew_percent } else { 0 },
            clients: or(self.clients, measured.clients, 1000),
            replicas: or(self.replicas, measured.replicas, 1),
            node_max: or(self.node, 0, 128 << 30),
            outage_s: or(self.outage_s, 0, 60),
            sync_rate: or(self.sync_rate, 0, 200_000_000),
        }
    }
}

/// The input and output options of a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Options {
    pub(crate) source: Source,
    pub(crate) overrides: Overrides,
    pub(crate) json: bool,
    pub(crate) login: Login,
}

/// Returns the definition of the command line.
pub fn command() -> Command {
    CommandLine::command()
}

/// Parses the arguments after `program`. A source is a snapshot if the file exists, and an address otherwise.
pub(crate) fn parse(program: &str, args: &[OsString]) -> Result<Options, Error> {
    arguments::parse(command(), program, args, |matches| {
        let line = CommandLine::from_arg_matches(matches)?;
        let is_address = |source: &OsStr| !Path::new(source).is_file();
        let (login, addresses) = line
            .login
            .with_addresses(matches, "sources", is_address)
            .map_err(|error| arguments::invalid(format!("{error}, and no such file exists")))?;
        let source = match (line.sources.last(), addresses.last()) {
            (Some(last), Some(address)) if is_address(last) => Source::Server(address.clone()),
            (Some(last), _) => Source::Snapshot(last.into()),
            (None, _) if line.shape.keys > 0 => Source::Shape(line.shape),
            (None, _) => Source::Manual,
        };
        Ok(Options { source, overrides: line.overrides, json: line.json, login })
    })
}

fn amount(text: &str) -> Result<u64, &'static str> {
    let amount = conf::parse_bytes(text.as_bytes()).and_then(|amount| u64::try_from(amount).ok());
    amount.ok_or("expected a number with an optional unit, such as 100k or 20gb")
}

fn length(text: &str) -> Result<usize, &'static str> {
    let length = usize::try_from(amount(text)?).ok();
    length.filter(|length| *length <= LENGTH_BYTES_MAX).ok_or("expected at most 512mb")
}

#[cfg(test)]
mod tests {
    use super::*;
    use arguments::message;

    fn read(line: &str) -> Result<Options, String> {
        let args: Vec<OsString> = line.split_whitespace().map(OsString::from).collect();
        parse("plan", &args).map_err(|error| message(&error))
    }

    #[test]
    fn every_released_option_is_accepted() {
        let line = "--data 7 --ops 7 --writes 7 --request-bytes 7 --clients 7 --replicas 7 --node 7 --outage 7 \
                    --sync-rate 7 --json --tls --keys 1k --type zset --key-bytes 1 --field-bytes 2 \
                    --value-bytes 3 --elements 4";
        let shape = Shape {
            keys: 1000,
            kind: Kind::SortedSet,
            key_bytes: 1,
            field_bytes: 2,
            value_bytes: 3,
            elements: 4,
        };
        assert_eq!(shape.to_string(), "1000 keys of type zset");
        assert_eq!(read(line).unwrap().source, Source::Shape(shape));
    }

    #[test]
    fn the_last_source_is_measured() {
        for (line, expected) in [
            ("", Source::Manual),
            ("Cargo.toml h:1 --keys 7", Source::Server(HostPort::new("h", 1))),
            ("h:1 Cargo.toml", Source::Snapshot("Cargo.toml".into())),
        ] {
            assert_eq!(read(line).unwrap().source, expected, "{line}");
        }
    }

    #[test]
    fn standard_example_needs_two_options() {
        let load = read("--data 20gb --ops 100000").unwrap().overrides.over(Load::default());
        assert_eq!(load, crate::plan::sizing::tests::example());
    }

    #[test]
    fn options_override_measurements() {
        let measured = Load {
            data: 5,
            keys: 1,
            ops: 10,
            write_rate: Some(3),
            client_rate: 9,
            replicas: 2,
            ..Load::default()
        };
        let load = read("h:1").unwrap().overrides.over(measured);
        assert_eq!((load.data, load.ops, load.write_rate, load.client_rate), (5, 10, Some(3), 9));
        assert_eq!((load.replicas, load.clients), (2, 1000));
        let load = read("h:1 --data 7 --ops 20 --replicas 0").unwrap().overrides.over(measured);
        assert_eq!((load.data, load.keys, load.replicas), (7, 0, 0));
        assert_eq!((load.client_rate, load.write_rate), (20_000, Some(10_000)));
        assert_eq!(read("--data 7").unwrap().overrides.over(Load::default()).write_rate, None);
    }

    #[test]
    fn errors_name_the_invalid_argument() {
        for (line, word) in [
            ("--dta 7", "--dta"),
            ("--data x", "x"),
            ("--data", "--data"),
            ("--type tree", "tree"),
            ("--value-bytes 1gb", "1gb"),
            ("absent.rdb", "absent.rdb"),
        ] {
            let error = read(line).unwrap_err();
            assert!(error.contains(word), "{line}: {error}");
        }
    }
}
