//! The command line of `redoubt plan`.

use crate::sizing::Load;
use base::HostPort;
use lexopt::{Arg, Parser, ValueExt};
use std::ffi::{OsStr, OsString};
use std::fmt;
use std::path::PathBuf;
use wireclient::Login;

/// What `--help` prints, but for the options of [`Login`].
const HELP: &str = "\
Tells how large the machines of a group have to be, and what the loss of one costs.

Usage: redoubt plan [OPTIONS] [ADDRESS | FILE]

  ADDRESS                a live server, HOST:PORT or redis://...: its data and its traffic of this moment;
                         for a cluster node, those of all shards
  FILE                   a snapshot: its data

What is to be held and served; it goes before what was measured:
  --data SIZE            memory that the data take, such as 20gb
  --keys N               or so many keys, all alike:
  --type TYPE              string, list, set, zset or hash (string)
  --key-bytes N            of the name (20)
  --value-bytes N          of a value or element (64)
  --elements N             in a key that is no string (10)
  --field-bytes N          of the name of a field (10)
  --ops N                requests a second
  --writes PERCENT       of them change something (50)
  --request-bytes N      of a request with its reply (1000)
  --clients N            connections (1000)
  --replicas N           of each primary (1)

What there is:
  --node SIZE            memory of the largest machine (128gb)
  --outage SECONDS       for which a replica may be cut off, and continue (60)
  --sync-rate SIZE       a second, at which a replica gets all data (200m)

  --json                 print the figures as JSON
";

const HELP_END: &str = "  \
  -h, --help             print this text
  -V, --version          print the version
";

/// The whole text.
pub(crate) fn help() -> String {
    [HELP, Login::HELP, HELP_END].concat()
}

/// A type of value.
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

/// Keys that are all alike.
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

/// Where data and traffic are measured.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// Nowhere: options tell all.
    Figures,
    Shape(Shape),
    Server(HostPort),
    Snapshot(PathBuf),
}

/// What options tell of the load.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Told {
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

impl Told {
    /// What was told, then what was measured, then what is usual.
    pub(crate) fn over(&self, measured: Load) -> Load {
        let or = |told: Option<u64>, measured: u64, usual: u64| {
            told.unwrap_or(if measured > 0 { measured } else { usual })
        };
        let ops = or(self.ops, measured.ops, 0);
        let request_bytes = self.request_bytes.unwrap_or(1000);
        let client_rate = ops * request_bytes;
        let write_rate =
            (ops > 0).then(|| client_rate / 100 * self.writes_percent.unwrap_or(50).min(100));
        // Rates that were measured are those of the requests that were measured.
        let is_measured = self.ops.is_none() && measured.ops > 0;
        let has_sizes = self.request_bytes.is_some() || self.writes_percent.is_some();
        let keeps = is_measured && !has_sizes;
        Load {
            data: or(self.data, measured.data, 0),
            keys: if self.data.is_some() { 0 } else { measured.keys },
            ops,
            client_rate: if keeps { measured.client_rate } else { client_rate },
            write_rate: if keeps { measured.write_rate } else { write_rate },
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

/// What is to be planned, and how to tell it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Options {
    pub(crate) source: Source,
    pub(crate) told: Told,
    pub(crate) json: bool,
    pub(crate) login: Login,
}

/// What is asked for.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Asked {
    Plan(Box<Options>),
    Help,
    Version,
}

/// Reads `words`, which stand behind `redoubt plan`.
///
/// # Errors
/// One line about the word that cannot be used.
pub(crate) fn parse(words: &[OsString]) -> Result<Asked, String> {
    let mut login = Login::default();
    let (mut told, mut source, mut json) = (Told::default(), Source::Figures, false);
    let mut shape = Shape {
        kind: Kind::String,
        keys: 0,
        key_bytes: 20,
        field_bytes: 10,
        value_bytes: 64,
        elements: 10,
    };
    let mut parser = Parser::from_args(words);
    while let Some(argument) = parser.next().map_err(|error| error.to_string())? {
        match argument {
            Arg::Short('h') | Arg::Long("help") => return Ok(Asked::Help),
            Arg::Short('V' | 'v') | Arg::Long("version") => return Ok(Asked::Version),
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
                let value = value.map_err(|_| format!("{name} takes a value"))?;
                if !login.set_value(&name, &value) {
                    take(&mut told, &mut shape, &name, &value)
                        .ok_or_else(|| format!("{name}: '{value}' cannot be used"))?;
                }
            }
            Arg::Short(_) => return Err(argument.unexpected().to_string()),
        }
    }
    if shape.keys > 0 && source == Source::Figures {
        source = Source::Shape(shape);
    }
    Ok(Asked::Plan(Box::new(Options { source, told, json, login })))
}

/// Takes an option that says how much; `None` if `value` is nothing for it.
fn take(told: &mut Told, shape: &mut Shape, name: &str, value: &str) -> Option<()> {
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
        "--data" => &mut told.data,
        "--ops" => &mut told.ops,
        "--writes" => &mut told.writes_percent,
        "--request-bytes" => &mut told.request_bytes,
        "--clients" => &mut told.clients,
        "--replicas" => &mut told.replicas,
        "--node" => &mut told.node,
        "--outage" => &mut told.outage_s,
        "--sync-rate" => &mut told.sync_rate,
        _ => return None,
    };
    *number = Some(amount);
    Some(())
}

/// A file, if there is one of that name.
fn source(login: &mut Login, word: &OsStr) -> Result<Source, String> {
    let path = PathBuf::from(word);
    if path.is_file() {
        return Ok(Source::Snapshot(path));
    }
    let address = login.take_address(&word.to_string_lossy());
    address.map(Source::Server).map_err(|text| format!("{text}, and no file"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<Options, String> {
        let words: Vec<OsString> = line.split_whitespace().map(OsString::from).collect();
        match parse(&words)? {
            Asked::Plan(options) => Ok(*options),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn every_option_that_the_help_names_is_known() {
        let help = help();
        let words = help.split([' ', ',', '\n']).filter(|word| word.starts_with("--"));
        for name in words.filter(|name| !["--help", "--version"].contains(name)) {
            let value = match name {
                "--json" | "--tls" | "--insecure" => "",
                "--type" => "zset",
                _ => "7",
            };
            assert!(read(&format!("{name} {value}")).is_ok(), "{name}");
        }
    }

    #[test]
    fn the_usual_example_needs_two_options() {
        let load = read("--data 20gb --ops 100000").unwrap().told.over(Load::default());
        assert_eq!(load, crate::sizing::tests::example());
    }

    #[test]
    fn what_is_told_goes_before_what_was_measured() {
        let measured = Load {
            data: 5,
            keys: 1,
            ops: 10,
            write_rate: Some(3),
            client_rate: 9,
            replicas: 2,
            ..Load::default()
        };
        let load = read("h:1").unwrap().told.over(measured);
        assert_eq!((load.data, load.ops, load.write_rate, load.client_rate), (5, 10, Some(3), 9));
        assert_eq!((load.replicas, load.clients), (2, 1000));
        let load = read("h:1 --data 7 --ops 20 --replicas 0").unwrap().told.over(measured);
        assert_eq!((load.data, load.keys, load.replicas), (7, 0, 0));
        assert_eq!((load.client_rate, load.write_rate), (20_000, Some(10_000)));
        assert_eq!(read("--data 7").unwrap().told.over(Load::default()).write_rate, None);
    }

    #[test]
    fn a_word_that_cannot_be_used_is_named() {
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
