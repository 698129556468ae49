//! The command line of `redoubt migrate`.

use crate::deployment::{Deployment, Side};
use crate::event::Format;
use arguments::LoginArgs;
use clap::{
    Args, Command, CommandFactory, Error, FromArgMatches, Parser, Subcommand, value_parser,
};
use client::{ConnectionConfig, uri};
use serde::{Deserialize, Serialize};
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

/// The timeout of discovery. A side can be far away, or busy with a large key.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

const DESCRIPTION: &str = "\
Moves a live Redis or Valkey deployment to Redoubt, verifies the result, and moves it back.

SOURCE and TARGET are any server or sentinel of each deployment, as HOST:PORT or a URI. Separate several
with commas. A URI can carry the credentials of its side. Every step can be interrupted and repeated.";

#[derive(Parser)]
#[command(name = "migrate", about = "Move a live Redis or Valkey deployment to Redoubt, and back")]
#[command(version, long_about = DESCRIPTION)]
struct CommandLine {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Subcommand)]
enum Verb {
    /// Report what the source contains and what would not carry over; changes nothing
    Check(Sides),
    /// Copy data and definitions to the target, and follow changes until the cutover
    Copy {
        #[command(flatten)]
        copy: CopyOptions,
        #[command(flatten)]
        sides: Sides,
    },
    /// Compare all keys, values and expiries while the copy runs
    Verify(Sides),
    /// Stop writes on the source, copy the last changes, and end the copy
    Cutover {
        #[command(flatten)]
        cutover: CutoverOptions,
        #[command(flatten)]
        sides: Sides,
    },
    /// Copy the target back to the source, verify it, and cut over to the source
    Rollback {
        /// Return to the source without copying the writes made since the cutover
        #[arg(long)]
        discard_writes: bool,
        #[command(flatten)]
        copy: CopyOptions,
        #[command(flatten)]
        cutover: CutoverOptions,
        #[command(flatten)]
        sides: Sides,
    },
}

#[derive(Args)]
struct Sides {
    /// The Redis or Valkey deployment
    source: String,
    /// The Redoubt deployment
    target: String,
    /// Directory for the state of the migration; use the same one in every step
    #[arg(long, value_name = "DIR", default_value = "redoubt-migration")]
    dir: PathBuf,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
    /// The group of the source, if its sentinels monitor several
    #[arg(long, value_name = "NAME")]
    source_name: Option<String>,
    /// The group of the target, if its sentinels monitor several
    #[arg(long, value_name = "NAME")]
    target_name: Option<String>,
    /// Read the password of the source from FILE
    #[arg(long, value_name = "FILE")]
    source_password_file: Option<String>,
    /// Read the password of the target from FILE
    #[arg(long, value_name = "FILE")]
    target_password_file: Option<String>,
    /// Trusted CA certificates of the target [default: --cacert]
    #[arg(long, value_name = "FILE")]
    target_cacert: Option<String>,
    /// Client certificate for the target [default: --cert]
    #[arg(long, value_name = "FILE", requires = "target_key")]
    target_cert: Option<String>,
    /// Private key of that certificate
    #[arg(long, value_name = "FILE", requires = "target_cert")]
    target_key: Option<String>,
    /// Server name of the source; its certificates must match it [default: --sni]
    #[arg(long, value_name = "NAME")]
    source_sni: Option<String>,
    /// Server name of the target; its certificates must match it [default: --sni]
    #[arg(long, value_name = "NAME")]
    target_sni: Option<String>,
    /// Read the password of the source's sentinels from FILE
    #[arg(long, value_name = "FILE")]
    source_sentinel_password_file: Option<String>,
    /// Read the password of the target's sentinels from FILE
    #[arg(long, value_name = "FILE")]
    target_sentinel_password_file: Option<String>,
    /// Each address in SOURCE is another shard, as behind twemproxy; merge them into the target
    #[arg(long)]
    source_shards: bool,
    #[command(flatten)]
    login: LoginArgs,
}

/// The options of a copy in either direction.
#[derive(Args, Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent flag")]
pub(crate) struct CopyOptions {
    /// Limit the share of time that each primary spends on reads of the copy
    #[arg(long, value_name = "PERCENT", default_value = "50", value_parser = value_parser!(u64).range(1..=100))]
    pub(crate) max_load: u64,
    /// Overwrite data that this migration has not written
    #[arg(long)]
    pub(crate) replace: bool,
    /// Continue without the keys, commands and definitions that do not carry over
    #[arg(long)]
    pub(crate) skip_unsupported: bool,
    /// For a full cache: let the receiving side evict keys that do not fit, and report their number
    #[arg(long)]
    pub(crate) allow_eviction: bool,
    /// Do not follow changes; the cutover stops the writers, and compares all keys once more
    #[arg(long)]
    pub(crate) no_follow: bool,
}

/// The options of a cutover in either direction.
#[derive(Args, Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct CutoverOptions {
    /// Resume writes and fail if the last changes have not been copied after this time
    #[arg(long, value_name = "MS", default_value = "5000", value_parser = value_parser!(u64).range(1..=3_600_000))]
    pub(crate) timeout: u64,
    /// Where writes cannot be stopped: the time without writes that confirms that the writers have stopped
    #[arg(long, value_name = "SECONDS", default_value = "10", value_parser = value_parser!(u64).range(1..=86_400))]
    pub(crate) quiet_period: u64,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    Check,
    Copy(CopyOptions),
    Verify,
    Cutover(CutoverOptions),
    Rollback(CopyOptions, CutoverOptions),
    /// `rollback --discard-writes`.
    Abandon,
}

/// The arguments that all steps share.
pub(crate) struct Migration {
    pub(crate) source: Deployment,
    pub(crate) target: Deployment,
    pub(crate) directory: PathBuf,
    pub(crate) format: Format,
    /// What the connection options of the sides leave unverified.
    pub(crate) warnings: Vec<String>,
}

/// Returns the definition of the command line.
pub fn command() -> Command {
    CommandLine::command()
}

/// Parses the arguments after `program`.
pub(crate) fn parse(program: &str, args: &[OsString]) -> Result<(Step, Migration), Error> {
    arguments::parse(command(), program, args, |matches| {
        let (step, sides) = match CommandLine::from_arg_matches(matches)?.verb {
            Verb::Check(sides) => (Step::Check, sides),
            Verb::Copy { copy, sides } => (Step::Copy(copy), sides),
            Verb::Verify(sides) => (Step::Verify, sides),
            Verb::Cutover { cutover, sides } => (Step::Cutover(cutover), sides),
            Verb::Rollback { discard_writes: true, sides, .. } => (Step::Abandon, sides),
            Verb::Rollback { copy, cutover, sides, .. } => (Step::Rollback(copy, cutover), sides),
        };
        let mut warnings = Vec::new();
        let migration = Migration {
            source: sides.deployment(Side::Source, &mut warnings)?,
            target: sides.deployment(Side::Target, &mut warnings)?,
            warnings,
            format: if sides.json { Format::Json } else { Format::Text },
            directory: sides.dir,
        };
        Ok((step, migration))
    })
}

impl Sides {
    fn deployment(&self, side: Side, warnings: &mut Vec<String>) -> Result<Deployment, Error> {
        let (addresses, group, options) = match side {
            Side::Source => (
                &self.source,
                &self.source_name,
                vec![
                    ("--password-file", &self.source_password_file),
                    ("--sentinel-password-file", &self.source_sentinel_password_file),
                    ("--sni", &self.source_sni),
                ],
            ),
            Side::Target => (
                &self.target,
                &self.target_name,
                vec![
                    ("--password-file", &self.target_password_file),
                    ("--sentinel-password-file", &self.target_sentinel_password_file),
                    ("--sni", &self.target_sni),
                    ("--cacert", &self.target_cacert),
                    ("--cert", &self.target_cert),
                    ("--key", &self.target_key),
                ],
            ),
        };
        if addresses
            .split(',')
            .any(|word| uri::parse(word).is_ok_and(|uri| uri.db.is_some_and(|db| db > 0)))
        {
            return Err(arguments::invalid(format!(
                "a migration covers all databases; remove the database from the URI of the {side}"
            )));
        }
        let mut login = self.login.login();
        let seeds = addresses.split(',').map(|word| login.take_address(word));
        let seeds = seeds.collect::<Result<_, _>>().map_err(arguments::invalid)?;
        for (option, value) in options {
            if let Some(value) = value {
                login.set_value(option, value);
            }
        }
        warnings.extend(login.warning().map(|warning| format!("for the {side}, {warning}")));
        let mut config = ConnectionConfig::new(&login).map_err(arguments::invalid)?;
        config.set_query_timeout(QUERY_TIMEOUT);
        let has_separate_shards = side == Side::Source && self.source_shards;
        Ok(Deployment { side, seeds, has_separate_shards, group: group.clone(), config })
    }
}
