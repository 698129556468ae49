//! The command line of `redoubt plan`.

use crate::plan::sizing::Load;
use base::HostPort;
use client::Login;
use lexopt::{Arg, Parser, ValueExt};
use std::ffi::{OsStr, OsString};
use std::fmt;
use std::path::PathBuf;

/// The text of `--help`, without the options of [`Login`].
const HELP: &str = "\
Estimates the host size that a group or cluster needs, and the impact of a node failure.

Usage: redoubt plan [OPTIONS] [ADDRESS | FILE]

  ADDRESS                Measure the data and current traffic of a live server, HOST:PORT or redis://...;
                         for a cluster node, all shards are measured
  FILE                   Measure the data in a snapshot

Workload options (these override measurements):
  --data SIZE            Memory usage of the data, such as 20gb
  --keys N               Alternatively, a number of uniform keys, described by:
  --type TYPE              string, list, set, zset or hash [default: string]
  --key-bytes N            Length of a key name [default: 20]
  --value-bytes N          Length of a value or element [default: 64]
  --elements N             Elements per key, except for strings [default: 10]
  --field-bytes N          Length of a hash field name [default: 10]
  --ops N                Requests per second
  --writes PERCENT       Share of requests that are writes [default: 50]
  --request-bytes N      Size of a request and its reply [default: 1000]
  --clients N            Number of connections [default: 1000]
  --replicas N           Replicas per primary [default: 1]

Infrastructure options:
  --node SIZE            Memory of the largest available host [default: 128gb]
  --outage SECONDS       Longest replica outage that must not require a full sync [default: 60]
  --sync-rate SIZE       Full sync throughput per second [default: 200m]

  --json                 Print the results as JSON
";

const HELP_END: &str = "  \
  -h, --help             Print help
  -V, --version          Print the version
";

/// Returns the complete help text.
pub(crate) fn help() -> String {
    [HELP, Login::HELP, HELP_END].concat()
}

/// A value type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    String,
    List,
    Set,
    SortedSet,
    Hash,
}

impl Kind {
    const ALL: [(&str, Kind); 5] = [
        ("string", Kind::String),
        ("list", Kind::List),
        ("set", Kind::Set),
        ("zset", Kind::SortedSet),
        ("hash", Kind::Hash),
    ];
}

/// A dataset of uniform keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Shape {
    pub(crate) kind: Kind,
    pub(crate) keys: u64,
    pub(crate) key_bytes: usize,
    pub(crate) field_bytes: usize,
    pub(crate) value_bytes: usize,
    pub(crate) elements: u64,
}

impl fmt::Display for Shape {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name =
            Kind::ALL.iter().find(|(_, kind)| *kind == self.kind).map_or("", |(name, _)| name);
        write!(out, "{} keys of type {name}", self.keys)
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
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Overrides {
    data: Option<u64>,
    ops: Option<u64>,
    writes_percent: Option<u64>,
    request_bytes: Option<u64>,
    clients: Option<u64>,
    replicas: Option<u64>,
    node: Option<u64>,
    outage_s: Option<u64>,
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

/// The action selected by the command line.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Plan(Box<Options>),
    Help,
    Version,
}

/// Parses the arguments after `redoubt plan`.
///
/// # Errors
/// Returns a one-line message that names the invalid argument.
pub(crate) fn parse(args: &[OsString]) -> Result<Action, String> {
    let mut login = Login::default();
    let (mut overrides, mut source, mut json) = (Overrides::default(), Source::Manual, false);
    let mut shape = Shape {
        kind: Kind::String,
        keys: 0,
        key_bytes: 20,
        field_bytes: 10,
        value_bytes: 64,
        elements: 10,
    };
    let mut parser = Parser::from_args(args);
    while let Some(argument) = parser.next().map_err(|error| error.to_string())? {
        match argument {
            Arg::Short('h') | Arg::Long("help") => return Ok(Action::Help),
            Arg::Short('V' | 'v') | Arg::Long("version") => return Ok(Action::Version),
            Arg::Long("json") => json = true,
            Arg::Value(word) => source = self::source(&mut login, &word)?,
            Arg::Long(name) => {
                let name = format!("--{name}");
                if login.set_flag(&name) {
                    continue;
                }
                if !help().split([' ', ',', '\n']).any(|word| word == name) {
                    return Err(format!("invalid option '{name}'"));
                }
                let value = parser.value().and_then(ValueExt::string);
                let value = value.map_err(|_| format!("{name} requires a value"))?;
                if !login.set_value(&name, &value) {
                    apply_option(&mut overrides, &mut shape, &name, &value)
                        .ok_or_else(|| format!("{name}: invalid value '{value}'"))?;
                }
            }
            Arg::Short(_) => return Err(argument.unexpected().to_string()),
        }
    }
    if shape.keys > 0 && source == Source::Manual {
        source = Source::Shape(shape);
    }
    Ok(Action::Plan(Box::new(Options { source, overrides, json, login })))
}

/// Applies a load option. Returns `None` if `value` is invalid.
fn apply_option(
    overrides: &mut Overrides,
    shape: &mut Shape,
    name: &str,
    value: &str,
) -> Option<()> {
    if name == "--type" {
        shape.kind = Kind::ALL.iter().find(|(known, _)| *known == value)?.1;
        return Some(());
    }
    let amount = u64::try_from(conf::parse_bytes(value.as_bytes())?).ok()?;
    let length = usize::try_from(amount).ok().filter(|length| *length <= 512 << 20);
    let number = match name {
        "--key-bytes" => return length.map(|length| shape.key_bytes = length),
        "--value-bytes" => return length.map(|length| shape.value_bytes = length),
        "--field-bytes" => return length.map(|length| shape.field_bytes = length),
        "--keys" => {
            shape.keys = amount;
            return Some(());
        }
        "--elements" => {
            shape.elements = amount;
            return Some(());
        }
        "--data" => &mut overrides.data,
        "--ops" => &mut overrides.ops,
        "--writes" => &mut overrides.writes_percent,
        "--request-bytes" => &mut overrides.request_bytes,
        "--clients" => &mut overrides.clients,
        "--replicas" => &mut overrides.replicas,
        "--node" => &mut overrides.node,
        "--outage" => &mut overrides.outage_s,
        "--sync-rate" => &mut overrides.sync_rate,
        _ => return None,
    };
    *number = Some(amount);
    Some(())
}

/// Interprets an argument as a snapshot if the file exists, and as an address otherwise.
fn source(login: &mut Login, word: &OsStr) -> Result<Source, String> {
    let path = PathBuf::from(word);
    if path.is_file() {
        return Ok(Source::Snapshot(path));
    }
    let address = login.take_address(&word.to_string_lossy());
    address.map(Source::Server).map_err(|text| format!("{text}, and no such file exists"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<Options, String> {
        let args: Vec<OsString> = line.split_whitespace().map(OsString::from).collect();
        match parse(&args)? {
            Action::Plan(options) => Ok(*options),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn every_documented_option_is_accepted() {
        let help = help();
        let args = help.split([' ', ',', '\n']).filter(|word| word.starts_with("--"));
        for name in args.filter(|name| !["--help", "--version"].contains(name)) {
            let value = match name {
                "--json" | "--tls" | "--insecure" => "",
                "--type" => "zset",
                _ => "7",
            };
            assert!(read(&format!("{name} {value}")).is_ok(), "{name}");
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
            ("absent.rdb", "absent.rdb"),
        ] {
            let error = read(line).unwrap_err();
            assert!(error.contains(word) && !error.contains('\n'), "{line}: {error}");
        }
    }
}
