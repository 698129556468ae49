//! The command line of `redoubt backup`.
//!
//! The subcommand is a positional argument, because options may precede it and most options are accepted with every
//! subcommand. A value is parsed only if the subcommand uses it.

use crate::gather::Goal;
use crate::key_filter::KeyFilter;
use crate::renames::Renames;
use crate::schedule::Schedule;
use crate::search::{Filter, Pattern};
use crate::status::Listen;
use crate::store;
use crate::time::{self, DAY, Moment};
use arguments::{LoginArgs, invalid};
use base::{HostPort, Millis};
use clap::{Command, CommandFactory, Error, FromArgMatches, Parser, ValueEnum};
use client::Login;
use std::ffi::{OsStr, OsString};
use std::net::IpAddr;
use std::path::{Path, PathBuf};

const DESCRIPTION: &str = "\
Continuous backup and point-in-time restore of a replication group or a cluster. The backup reads the
replication stream, so the servers need no disk for it, and it stays less than a second behind.

  run STORE [ADDRESS]     Back up continuously
  sync STORE [ADDRESS]    Wait until all acknowledged writes are in the store
  list STORE              Show the backups and their gaps
  verify STORE [NAME]     Test a restore, by default of the latest state
  log STORE               Print the stored commands with their times
  restore STORE TARGET    Restore into a server directory or a file NAME.rdb
  restore STORE ADDRESS   Restore into a running group or cluster
  restore RDB... ADDRESS  Import RDB files into a running group or cluster
  rekey STORE             Change the passphrase of an encrypted store

ADDRESS is any server or sentinel of the group or cluster; run and sync default to 127.0.0.1:6379.";

const STORE: &str = "\
A directory, s3://BUCKET/PREFIX, az://CONTAINER/PREFIX or gs://BUCKET/PREFIX. Credentials come
from the provider's environment variables, an AWS profile, or the role of the host or pod.";

const RUN: &str = "Options of run";
const RESTORE: &str = "Options of restore";
const LOG: &str = "Options of log";

/// The default of `--wait`.
const WAIT: Millis = Millis(60_000);
/// The default of `--keep`.
const KEEP: Millis = Millis(30 * DAY.0);

#[derive(Parser)]
#[command(name = "backup", about = "Continuous backup and point-in-time restore")]
#[command(version, long_about = DESCRIPTION)]
struct CommandLine {
    /// The operation to perform
    #[arg(value_name = "COMMAND")]
    subcommand: Subcommand,
    #[arg(help = STORE)]
    store: OsString,
    /// The ADDRESS, NAME or TARGET of the command
    #[arg(value_name = "OPERAND")]
    operands: Vec<OsString>,
    /// Encrypt the store with the passphrase or age identity in this file
    #[arg(long, value_name = "FILE", value_parser = arguments::path())]
    key_file: Option<PathBuf>,
    /// With rekey: the new passphrase or age identity
    #[arg(long, value_name = "FILE", value_parser = arguments::path())]
    new_key_file: Option<PathBuf>,
    /// A rename-command setting of the backed-up servers, if run cannot detect it;
    /// can be repeated
    #[arg(long, num_args = 2, value_names = ["NAME", "NEW_NAME"], verbatim_doc_comment)]
    rename_command: Vec<OsString>,
    /// Exit when the snapshot is complete, for a cluster that of each shard
    #[arg(long, help_heading = RUN)]
    once: bool,
    /// With --once: fail if no server is reachable for this long in total;
    /// with sync: fail after this long [default: 1m]
    #[arg(long, value_name = "TIME", help_heading = RUN, verbatim_doc_comment)]
    wait: Option<String>,
    /// Interval between snapshots, such as 30m, 24h or 7d [default: 24h]
    #[arg(long, value_name = "TIME", help_heading = RUN)]
    every: Option<String>,
    /// Take snapshots at this time of day, in UTC
    #[arg(long, value_name = "HH:MM", help_heading = RUN)]
    snapshot_time: Option<String>,
    /// Retention period for point-in-time restore; the newest verified backup is
    /// never removed [default: 30d]
    #[arg(long, value_name = "TIME", help_heading = RUN, verbatim_doc_comment)]
    keep: Option<String>,
    /// Serve /status, /ready, /live and /metrics over HTTP; by default on all addresses
    #[arg(long, value_name = "[IP:]PORT", help_heading = RUN)]
    listen: Option<String>,
    /// Restore the state at this time: 2026-12-24T02:03:04.567Z, or Unix seconds or
    /// milliseconds; a time without a fraction includes its entire second
    #[arg(long, value_name = "TIME", help_heading = RESTORE, verbatim_doc_comment)]
    to: Option<String>,
    /// Restore the state before the last such command: FLUSHALL, FLUSHDB, 'DEL key'
    #[arg(long, value_name = "COMMAND", help_heading = RESTORE)]
    before: Option<String>,
    /// Delete all data from the running servers first; without it, only keys that
    /// the backup also has are replaced
    #[arg(long, help_heading = RESTORE, verbatim_doc_comment)]
    flush: bool,
    /// Restore only the keys that match this glob pattern into the running servers,
    /// without functions and search indexes; can be repeated
    #[arg(long = "match", value_name = "PATTERN", help_heading = RESTORE, verbatim_doc_comment)]
    patterns: Vec<OsString>,
    /// Restore only the keys of one database; also limits --before to it
    #[arg(long, value_name = "NUMBER", help_heading = RESTORE)]
    db: Vec<u32>,
    /// Print what would be created, replaced or deleted, and change nothing
    #[arg(long, help_heading = RESTORE)]
    dry_run: bool,
    /// Print only commands that match this regular expression, ignoring case
    #[arg(long, value_name = "PATTERN", help_heading = LOG)]
    grep: Option<String>,
    /// Start at this time; --to sets the end
    #[arg(long, value_name = "TIME", help_heading = LOG)]
    from: Option<String>,
    #[command(flatten)]
    login: LoginArgs,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Subcommand {
    Run,
    Sync,
    List,
    Verify,
    Log,
    Restore,
    Rekey,
}

/// A parsed command line.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Request {
    Store { address: OsString, key_file: Option<PathBuf>, renames: Renames, task: Task },
    Import { files: Vec<OsString>, destination: Destination },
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
    Path {
        path: PathBuf,
        is_dry_run: bool,
    },
    Servers(Destination),
}

/// A running group or cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Destination {
    pub(crate) address: HostPort,
    pub(crate) login: Box<Login>,
    pub(crate) flush: bool,
    pub(crate) filter: KeyFilter,
    pub(crate) is_dry_run: bool,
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
    pub(crate) listen: Option<Listen>,
}

/// Returns the definition of the command line.
pub fn command() -> Command {
    CommandLine::command()
}

/// Parses the arguments after `program`.
pub(crate) fn parse(program: &str, args: &[OsString]) -> Result<Request, Error> {
    arguments::parse(command(), program, args, |matches| {
        let line = CommandLine::from_arg_matches(matches)?;
        // Without TLS the option has no effect, so this mistake would restore every key.
        if line.subcommand == Subcommand::Restore
            && matches.contains_id("key")
            && !matches.contains_id("cert")
        {
            return Err(invalid(
                "--key is the private key of --cert; to select the keys to restore, use --match",
            ));
        }
        line.request()
    })
}

impl CommandLine {
    fn request(self) -> Result<Request, Error> {
        for (option, is_given, owner, owner_name) in [
            ("--snapshot-time", self.snapshot_time.is_some(), Subcommand::Run, "run"),
            ("--before", self.before.is_some(), Subcommand::Restore, "restore"),
            ("--match", !self.patterns.is_empty(), Subcommand::Restore, "restore"),
            ("--db", !self.db.is_empty(), Subcommand::Restore, "restore"),
            ("--dry-run", self.dry_run, Subcommand::Restore, "restore"),
            ("--grep", self.grep.is_some(), Subcommand::Log, "log"),
            ("--from", self.from.is_some(), Subcommand::Log, "log"),
            ("--new-key-file", self.new_key_file.is_some(), Subcommand::Rekey, "rekey"),
        ] {
            if is_given && self.subcommand != owner {
                return Err(invalid(format!("{option} applies only to {owner_name}")));
            }
        }
        // Unlike with other options, the last one must not win, because `--match` can be repeated.
        if self.db.len() > 1 {
            return Err(invalid("--db cannot be repeated; run one restore for each database"));
        }
        if self.flush && self.filter().is_selective() {
            return Err(invalid(
                "--flush deletes all keys, so it cannot be combined with --match or --db; without it, the selected keys are still replaced",
            ));
        }
        let operands_max = match self.subcommand {
            Subcommand::Restore if is_file(&self.store) => return self.import(),
            Subcommand::List | Subcommand::Log | Subcommand::Rekey => 0,
            Subcommand::Run | Subcommand::Sync | Subcommand::Verify | Subcommand::Restore => 1,
        };
        if let Some(extra) = self.operands.get(operands_max) {
            return Err(invalid(format!("unexpected argument '{}'", extra.display())));
        }
        let task = self.task()?;
        let mut renames = Renames::default();
        for [original, new] in self.rename_command.as_chunks().0 {
            renames.add(original.as_encoded_bytes(), new.as_encoded_bytes());
        }
        Ok(Request::Store { address: self.store, key_file: self.key_file, renames, task })
    }

    fn task(&self) -> Result<Task, Error> {
        let operand = self.operands.first();
        Ok(match self.subcommand {
            Subcommand::Run => Task::Run(Box::new(self.run()?)),
            Subcommand::Sync => {
                let (from, login) = self.server()?;
                let timeout = duration("--wait", self.wait.as_deref())?.unwrap_or(WAIT);
                Task::Sync { from, login: Box::new(login), timeout }
            }
            Subcommand::List => Task::List,
            Subcommand::Verify => {
                Task::Verify(operand.map(|name| name.to_string_lossy().into_owned()))
            }
            Subcommand::Log => Task::Log(Filter {
                grep: self.grep.clone(),
                from: moment("--from", self.from.as_deref())?,
                to: moment("--to", self.to.as_deref())?,
            }),
            Subcommand::Rekey => Task::Rekey(
                self.new_key_file
                    .clone()
                    .ok_or_else(|| invalid("rekey requires --new-key-file"))?,
            ),
            Subcommand::Restore => {
                let expected = "a command such as FLUSHALL or 'DEL key'";
                let before = value("--before", self.before.as_deref(), expected, Pattern::parse)?;
                let before = before.map(|pattern| pattern.in_database(self.database()));
                let goal = Goal { time: moment("--to", self.to.as_deref())?, before };
                let target = operand.ok_or_else(|| invalid("restore requires a target"))?;
                Task::Restore(self.target(target)?, goal)
            }
        })
    }

    /// Returns the server in the operand, and the login. The credentials of a URI override the options.
    fn server(&self) -> Result<(HostPort, Login), Error> {
        let mut login = self.login.login();
        let address = match self.operands.first() {
            Some(address) => login.take_address(&address.to_string_lossy()).map_err(invalid)?,
            None => HostPort::new("127.0.0.1", 6379),
        };
        Ok((address, login))
    }

    fn run(&self) -> Result<Run, Error> {
        let wait = duration("--wait", self.wait.as_deref())?;
        if wait.is_some() && !self.once {
            return Err(invalid(
                "--wait requires --once: a continuous backup waits for the servers indefinitely",
            ));
        }
        let text = self.snapshot_time.as_deref();
        let expected = "a time of day such as 03:00";
        let time_of_day = value("--snapshot-time", text, expected, time::parse_time_of_day)?;
        let every = duration("--every", self.every.as_deref())?.unwrap_or(DAY);
        let schedule = Schedule::new(every, time_of_day).ok_or_else(|| {
            invalid("with --snapshot-time, --every must be a number of days or divide 24h evenly")
        })?;
        let (from, login) = self.server()?;
        Ok(Run {
            from,
            login,
            once: self.once.then(|| wait.unwrap_or(WAIT)),
            schedule,
            keep: duration("--keep", self.keep.as_deref())?.unwrap_or(KEEP),
            listen: value(
                "--listen",
                self.listen.as_deref(),
                "a port, or an IP address and a port",
                Listen::parse,
            )?,
        })
    }

    /// The address of a server, or else a path. An argument with a slash is a path unless it is a URL.
    fn target(&self, argument: &OsStr) -> Result<Target, Error> {
        let text = argument.to_string_lossy();
        let mut login = self.login.login();
        let is_url = text.contains("://");
        self.check_uri_database(&text)?;
        if has_database_suffix(&text) {
            return Err(invalid(format!(
                "cannot restore into '{text}': an address has no database; use HOST:PORT and --db for a server, or ./{text} for a new directory"
            )));
        }
        match (is_url || !text.contains('/')).then(|| login.take_address(&text)) {
            Some(Ok(address)) => Ok(Target::Servers(Destination {
                address,
                login: Box::new(login),
                flush: self.flush,
                filter: self.filter(),
                is_dry_run: self.dry_run,
            })),
            Some(Err(error)) if is_url => Err(invalid(error)),
            Some(Err(_)) if resembles_address(&text) && !Path::new(argument).exists() => {
                Err(invalid(format!(
                    "cannot restore into '{text}': it is not a valid address; use HOST:PORT for a server, or ./{text} for a new directory"
                )))
            }
            _ if self.filter().is_selective() => Err(invalid(format!(
                "cannot restore selected keys into '{text}': files always hold a complete state; use the HOST:PORT of a running server, or omit --match and --db"
            ))),
            _ => Ok(Target::Path { path: argument.into(), is_dry_run: self.dry_run }),
        }
    }

    /// Refuses a selective restore whose URI names a database, because it would also overwrite keys in other ones.
    fn check_uri_database(&self, target: &str) -> Result<(), Error> {
        // Many URIs end in `/0` by default.
        match client::uri::parse(target).ok().and_then(|uri| uri.db).filter(|db| *db != 0) {
            Some(db) if self.filter().is_selective() && self.database() != Some(db) => {
                Err(invalid(format!(
                    "cannot restore into database {db} of the URI: keys return to their original databases; remove /{db}, or add --db {db} to restore only that database"
                )))
            }
            _ => Ok(()),
        }
    }

    fn database(&self) -> Option<u32> {
        self.db.first().copied()
    }

    fn filter(&self) -> KeyFilter {
        KeyFilter::new(
            self.patterns.iter().map(|pattern| pattern.as_encoded_bytes().to_vec()),
            self.database(),
        )
    }

    fn import(&self) -> Result<Request, Error> {
        for (option, is_given) in [
            ("--to", self.to.is_some()),
            ("--before", self.before.is_some()),
            ("--key-file", self.key_file.is_some()),
        ] {
            if is_given {
                return Err(invalid(format!("{option} applies to a store, not to RDB files")));
            }
        }
        match self.operands.split_last().map(|(last, others)| (self.target(last), others)) {
            Some((Ok(Target::Servers(destination)), others)) => {
                let files = std::iter::once(&self.store).chain(others).cloned().collect();
                Ok(Request::Import { files, destination })
            }
            Some((Err(error), _)) if self.filter().is_selective() => Err(error),
            _ => {
                Err(invalid("the last argument must be the HOST:PORT to import the RDB files into"))
            }
        }
    }
}

/// Returns whether `text` looks like an address with a missing or mistyped part. Names with timestamps do not.
fn resembles_address(text: &str) -> bool {
    let is_host = |host: &str| {
        host.eq_ignore_ascii_case("localhost")
            || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
    };
    is_host(text)
        || text.rsplit_once(':').is_some_and(|(host, port)| {
            let is_short_word =
                port.len() <= 6 && port.bytes().all(|byte| byte.is_ascii_alphanumeric());
            // Minutes and seconds have 2 digits, and a date has at least 6.
            let digits = port.bytes().filter(u8::is_ascii_digit).count();
            is_short_word
                && (is_host(host)
                    || port.is_empty()
                    || (3..=5).contains(&digits) && !host.contains(':'))
        })
}

/// Returns whether `text` has the form `HOST:PORT/DATABASE`, and does not start with an existing directory.
fn has_database_suffix(text: &str) -> bool {
    text.split_once('/').is_some_and(|(address, db)| {
        db.parse::<u8>().is_ok() && resembles_address(address) && !Path::new(address).exists()
    })
}

/// Parses the value of `option`, if it has one.
fn value<T>(
    option: &str,
    text: Option<&str>,
    expected: &str,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<Option<T>, Error> {
    let error = |text| invalid(format!("invalid value '{text}' for {option}: expected {expected}"));
    text.map(|text| parse(text).ok_or_else(|| error(text))).transpose()
}

fn duration(option: &str, text: Option<&str>) -> Result<Option<Millis>, Error> {
    value(option, text, "a duration such as 90s, 30m, 24h or 7d", time::parse_duration)
}

fn moment(option: &str, text: Option<&str>) -> Result<Option<Moment>, Error> {
    value(option, text, "a time such as 2026-12-24T02:03:04.567Z", Moment::parse)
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
mod tests;
