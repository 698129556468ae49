//! The command line of `redoubt backup`.

use crate::gather::Goal;
use crate::schedule::Schedule;
use crate::search::{Filter, Pattern};
use crate::store;
use crate::time::{self, DAY, Moment};
use base::{HostPort, Millis};
use client::Login;
use lexopt::{Arg, Parser, ValueExt};
use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

/// The text of `--help`, up to the options of [`Login`].
const HELP: &str = "\
Continuous backup and point-in-time restore of a replication group or a cluster. The backup reads the
replication stream, so the servers need no disk for it, and it stays less than a second behind.

Usage: redoubt backup run STORE [ADDRESS]     back up continuously; ADDRESS is any server or sentinel
                                              of the group or cluster (127.0.0.1:6379)
       redoubt backup sync STORE [ADDRESS]    wait until all acknowledged writes are in the store
       redoubt backup list STORE              show the backups and their gaps
       redoubt backup verify STORE [NAME]     test a restore, by default of the latest state
       redoubt backup log STORE               print the stored commands with their times
       redoubt backup restore STORE TARGET    restore into a server directory or a file NAME.rdb
       redoubt backup restore STORE ADDRESS   restore into a running group or cluster
       redoubt backup restore RDB... ADDRESS  import RDB files into a running group or cluster
       redoubt backup rekey STORE             change the passphrase of an encrypted store

STORE is a directory, s3://BUCKET/PREFIX, az://CONTAINER/PREFIX or gs://BUCKET/PREFIX. Credentials come
from the provider's environment variables, an AWS profile, or the role of the host or pod.

  --key-file FILE        encrypt the store with the passphrase or age identity in this file
  --new-key-file FILE    with rekey: the new passphrase or age identity

Options of run:
  --once                 exit when the snapshot is complete, for a cluster that of each shard
  --wait TIME            with --once: fail if no server is reachable for this long in total;
                         with sync: fail after this long (1m)
  --every TIME           interval between snapshots, such as 30m, 24h or 7d (24h)
  --snapshot-time HH:MM  take snapshots at this time of day, in UTC
  --keep TIME            retention period for point-in-time restore (30d); the newest verified backup
                         is never removed
  --listen PORT          serve /status, /ready, /live and /metrics over HTTP

Options of restore:
  --to TIME              restore the state at this time: 2026-12-24T02:03:04.567Z, or Unix seconds or
                         milliseconds; a time without a fraction includes its entire second
  --before COMMAND       restore the state before the last such command: FLUSHALL, FLUSHDB, 'DEL key'
  --flush                delete all data from the running servers first; without it, only keys that the
                         backup also has are replaced

Options of log:
  --grep PATTERN         print only commands that match this regular expression, ignoring case
  --from TIME            start at this time; --to sets the end

Options for the servers:
";

const HELP_END: &str = "
  -h, --help             print this text
  -V, --version          print the version
";

/// The default of `--wait`.
const WAIT: Millis = Millis(60_000);
/// The default of `--keep`.
const KEEP: Millis = Millis(30 * DAY.0);
/// Options that apply to one subcommand, and are errors with any other.
const EXCLUSIVE: [(&str, &str); 5] = [
    ("--snapshot-time", "run"),
    ("--before", "restore"),
    ("--grep", "log"),
    ("--from", "log"),
    ("--new-key-file", "rekey"),
];

/// The text of `--help`.
pub(crate) fn help() -> String {
    [HELP, Login::HELP, HELP_END].concat()
}

/// A parsed command line.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Request {
    Store { address: OsString, key_file: Option<PathBuf>, task: Task },
    Import { files: Vec<OsString>, destination: Destination },
    Help,
    Version,
}

/// A subcommand that works on a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Task {
    Run(Box<Run>),
    Sync {
        from: HostPort,
        login: Box<Login>,
        timeout: Millis,
    },
    List,
    /// The backup of this name, or the latest state.
    Verify(Option<String>),
    Log(Filter),
    Restore(Target, Goal),
    /// With the new key file.
    Rekey(PathBuf),
}

/// Where data is restored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    /// A directory or an RDB file.
    Path(PathBuf),
    Servers(Destination),
}

/// A running group or cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Destination {
    pub(crate) address: HostPort,
    pub(crate) login: Box<Login>,
    pub(crate) flush: bool,
}

/// The options of `run`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Run {
    pub(crate) from: HostPort,
    pub(crate) login: Login,
    /// With `--once`: how long in total no server may be reachable.
    pub(crate) once: Option<Millis>,
    pub(crate) schedule: Schedule,
    pub(crate) keep: Millis,
    pub(crate) listen: Option<u16>,
}

/// The options before they are interpreted.
#[derive(Default)]
struct Options {
    values: BTreeMap<String, String>,
    login: Login,
    once: bool,
    flush: bool,
}

/// Parses the arguments after `redoubt backup`.
pub(crate) fn parse(arguments: &[OsString]) -> Result<Request, String> {
    let (mut options, mut positional) = (Options::default(), Vec::new());
    let mut parser = Parser::from_args(arguments);
    while let Some(argument) = parser.next().map_err(|error| error.to_string())? {
        match argument {
            Arg::Short('h') | Arg::Long("help") => return Ok(Request::Help),
            Arg::Short('V' | 'v') | Arg::Long("version") => return Ok(Request::Version),
            Arg::Long("once") => options.once = true,
            Arg::Long("flush") => options.flush = true,
            Arg::Value(value) => positional.push(value),
            Arg::Long(name) => {
                let name = format!("--{name}");
                if options.login.set_flag(&name) {
                    continue;
                }
                if !help().split([' ', ',', '\n']).any(|word| word == name) {
                    return Err(format!("invalid option '{name}'"));
                }
                let value = parser.value().and_then(ValueExt::string);
                let value = value.map_err(|_| format!("{name} requires a value"))?;
                if !options.login.set_value(&name, &value) {
                    options.values.insert(name, value);
                }
            }
            Arg::Short(_) => return Err(argument.unexpected().to_string()),
        }
    }
    options.request(&positional)
}

impl Options {
    fn get<T>(
        &self,
        name: &str,
        expected: &str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Result<Option<T>, String> {
        let parse = |value: &String| {
            parse(value)
                .ok_or_else(|| format!("invalid value '{value}' for {name}: expected {expected}"))
        };
        self.values.get(name).map(parse).transpose()
    }

    fn duration(&self, name: &str) -> Result<Option<Millis>, String> {
        self.get(name, "a duration such as 90s, 30m, 24h or 7d", time::parse_duration)
    }

    fn moment(&self, name: &str) -> Result<Option<Moment>, String> {
        self.get(name, "a time such as 2026-12-24T02:03:04.567Z", Moment::parse)
    }

    fn server(&mut self, address: Option<&OsString>) -> Result<HostPort, String> {
        let parse = |address: &OsString| self.login.take_address(&address.to_string_lossy());
        address.map_or(Ok(HostPort::new("127.0.0.1", 6379)), parse)
    }

    fn request(mut self, positional: &[OsString]) -> Result<Request, String> {
        let name = positional.first().map(|name| name.to_string_lossy()).unwrap_or_default();
        let operands_max = match &*name {
            "list" | "log" | "rekey" => 1,
            "run" | "sync" | "verify" | "restore" => 2,
            _ => {
                return Err(format!(
                    "unknown subcommand '{name}': expected run, sync, list, verify, log, restore or rekey"
                ));
            }
        };
        if let Some((option, owner)) = EXCLUSIVE
            .iter()
            .find(|(option, owner)| self.values.contains_key(*option) && *owner != name)
        {
            return Err(format!("{option} applies only to {owner}"));
        }
        let [_, address, rest @ ..] = positional else {
            return Err(format!("{name} requires a store"));
        };
        if name == "restore" && is_file(address) {
            return self.import(&positional[1..]);
        }
        if let Some(extra) = positional.get(1 + operands_max) {
            return Err(format!("unexpected argument '{}'", extra.display()));
        }
        let task = match &*name {
            "run" => Task::Run(Box::new(self.run(rest.first())?)),
            "sync" => {
                let (from, timeout) =
                    (self.server(rest.first())?, self.duration("--wait")?.unwrap_or(WAIT));
                Task::Sync { from, login: Box::new(self.login.clone()), timeout }
            }
            "list" => Task::List,
            "verify" => Task::Verify(rest.first().map(|name| name.to_string_lossy().into_owned())),
            "log" => Task::Log(Filter {
                grep: self.values.get("--grep").cloned(),
                from: self.moment("--from")?,
                to: self.moment("--to")?,
            }),
            "rekey" => Task::Rekey(
                self.values.get("--new-key-file").ok_or("rekey requires --new-key-file")?.into(),
            ),
            _ => {
                let before = self.get(
                    "--before",
                    "a command such as FLUSHALL or 'DEL key'",
                    Pattern::parse,
                )?;
                let goal = Goal { time: self.moment("--to")?, before };
                Task::Restore(self.target(rest.first().ok_or("restore requires a target")?)?, goal)
            }
        };
        Ok(Request::Store {
            address: address.clone(),
            key_file: self.values.get("--key-file").map(Into::into),
            task,
        })
    }

    fn run(&mut self, address: Option<&OsString>) -> Result<Run, String> {
        let wait = self.duration("--wait")?;
        if wait.is_some() && !self.once {
            return Err(
                "--wait requires --once: a continuous backup waits for the servers indefinitely"
                    .to_owned(),
            );
        }
        let time_of_day =
            self.get("--snapshot-time", "a time of day such as 03:00", time::parse_time_of_day)?;
        let schedule = Schedule::new(self.duration("--every")?.unwrap_or(DAY), time_of_day);
        Ok(Run {
            from: self.server(address)?,
            login: self.login.clone(),
            once: self.once.then(|| wait.unwrap_or(WAIT)),
            schedule: schedule.ok_or(
                "with --snapshot-time, --every must be a number of days or divide 24h evenly",
            )?,
            keep: self.duration("--keep")?.unwrap_or(KEEP),
            listen: self.get("--listen", "a port", |port| port.parse().ok())?,
        })
    }

    /// The address of a server, or else a path. An argument with a slash is a path unless it is a URL.
    fn target(&mut self, argument: &OsStr) -> Result<Target, String> {
        let text = argument.to_string_lossy();
        let is_url = text.contains("://");
        match (is_url || !text.contains('/')).then(|| self.login.take_address(&text)) {
            Some(Ok(address)) => Ok(Target::Servers(Destination {
                address,
                login: Box::new(self.login.clone()),
                flush: self.flush,
            })),
            Some(Err(error)) if is_url => Err(error),
            _ => Ok(Target::Path(argument.into())),
        }
    }

    fn import(mut self, operands: &[OsString]) -> Result<Request, String> {
        if let Some(option) = ["--to", "--before", "--key-file"]
            .iter()
            .find(|option| self.values.contains_key(**option))
        {
            return Err(format!("{option} applies to a store, not to RDB files"));
        }
        match operands.split_last().map(|(last, files)| (self.target(last), files)) {
            Some((Ok(Target::Servers(destination)), files)) if !files.is_empty() => {
                Ok(Request::Import { files: files.to_vec(), destination })
            }
            _ => {
                Err("the last argument must be the HOST:PORT to import the RDB files into"
                    .to_owned())
            }
        }
    }
}

/// Whether `address` names an RDB file instead of a store.
fn is_file(address: &OsStr) -> bool {
    let has_suffix = [".rdb", ".rdb.gz", ".rdb.zst"]
        .iter()
        .any(|suffix| address.as_encoded_bytes().ends_with(suffix.as_bytes()));
    let path = Path::new(address);
    if store::scheme(address).is_some() || !path.exists() { has_suffix } else { !path.is_dir() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(line: &str) -> Result<Request, String> {
        parse(&line.split_whitespace().map(OsString::from).collect::<Vec<_>>())
    }

    fn task(line: &str) -> Task {
        match request(line) {
            Ok(Request::Store { task, .. }) => task,
            other => panic!("{line}: {other:?}"),
        }
    }

    #[test]
    fn subcommands_take_their_operands() {
        assert_eq!(task("list f"), Task::List);
        assert_eq!(task("verify f a"), Task::Verify(Some("a".to_owned())));
        assert_eq!(task("rekey f --new-key-file k"), Task::Rekey("k".into()));
        let goal = Goal { time: Moment::parse("5"), before: Pattern::parse("FLUSHDB") };
        assert_eq!(
            task("restore f t --to 5 --before flushdb"),
            Task::Restore(Target::Path("t".into()), goal)
        );
        let Task::Run(run) = task("run f redis://:p@h:7 --once") else { panic!() };
        assert_eq!((run.once, run.from), (Some(Millis(60_000)), HostPort::new("h", 7)));
        let Ok(Request::Import { files, destination }) =
            request("restore a.rdb s3://b/c.rdb.gz h:7")
        else {
            panic!()
        };
        assert_eq!((files.len(), destination.address), (2, HostPort::new("h", 7)));
    }

    #[test]
    fn a_target_is_an_address_or_a_path() {
        for (argument, expected) in
            [("h:7", Some("h:7")), ("rediss://h", Some("h:6379")), ("./h:7", None), ("d.rdb", None)]
        {
            let address = match task(&format!("restore f {argument} --flush")) {
                Task::Restore(Target::Servers(Destination { address, flush: true, .. }), _) => {
                    Some(address.to_string())
                }
                other => {
                    assert_eq!(
                        other,
                        Task::Restore(Target::Path(argument.into()), Goal::default())
                    );
                    None
                }
            };
            assert_eq!(address.as_deref(), expected, "{argument}");
        }
    }

    #[test]
    fn an_error_names_the_argument_on_one_line() {
        for (line, expected) in [
            ("", "run, sync"),
            ("rnu f", "rnu"),
            ("run", "store"),
            ("restore f", "target"),
            ("restore f http://h", "http"),
            ("restore a.rdb b.rdb", "HOST:PORT"),
            ("restore a.rdb h:7 --to 5", "--to"),
            ("list f g", "'g'"),
            ("list f --before DEL", "--before"),
            ("verify f a b", "'b'"),
            ("run f --evry 7d", "--evry"),
            ("run f --every 7", "'7'"),
            ("run f --wait 7m", "--once"),
            ("run f --snapshot-time 3am", "3am"),
            ("run f --snapshot-time 03:00 --every 7h", "--every"),
        ] {
            let error = request(line).unwrap_err();
            assert!(error.contains(expected) && !error.contains('\n'), "{line}: {error}");
        }
    }
}
