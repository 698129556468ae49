//! The command line of `redoubt region`.

use super::Endpoint;
use arguments::LoginArgs;
use base::Millis;
use clap::{Command, CommandFactory, Error, FromArgMatches, Parser, Subcommand};
use client::ConnectionConfig;
use std::ffi::OsString;

const DESCRIPTION: &str = "\
Sets up and operates active-passive replication of a group or cluster between regions.

A region is given as any of its servers or sentinels, as HOST:PORT or a URI. Separate several with
commas. The other servers are discovered. A URI can carry the credentials of its region.";

#[derive(Parser)]
#[command(
    name = "region",
    about = "Replicate a group or cluster to another region, and promote it"
)]
#[command(version, long_about = DESCRIPTION)]
struct CommandLine {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Subcommand)]
enum Verb {
    /// Show the mode, generation and lag of each shard; exit with 1 if one does not replicate
    Status {
        /// The region
        region: String,
        #[command(flatten)]
        login: LoginArgs,
    },
    /// Make a region a read-only copy of another one, and wait for its sync
    Replicate {
        /// The region that becomes passive
        target: String,
        /// The active region
        source: String,
        /// Drop data that SOURCE does not have, after saving a snapshot of it
        #[arg(long)]
        discard: bool,
        #[command(flatten)]
        login: LoginArgs,
    },
    /// Exchange the roles of a passive region and its source, without data loss
    Switchover {
        /// The region that becomes active
        passive: String,
        /// The active region [default: the addresses that PASSIVE replicates from]
        active: Option<String>,
        /// Resume writes in the active region if the passive one has not caught up after this time
        #[arg(long, value_name = "MS", default_value = "5000")]
        timeout: u64,
        #[command(flatten)]
        login: LoginArgs,
    },
    /// Make a passive region active after its source has failed; the source is fenced when it returns
    Promote {
        /// The region that becomes active
        passive: String,
        /// Promote even if the source is still replicating, or a shard has no primary
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        login: LoginArgs,
    },
    /// Make a region an independent, writable deployment; other regions are not affected
    Detach {
        /// The region
        region: String,
        #[command(flatten)]
        login: LoginArgs,
    },
}

/// An operation and its regions.
pub(super) enum Operation {
    Status(Endpoint),
    Replicate { target: Endpoint, source: Endpoint, discards: bool },
    Switchover { passive: Endpoint, active: Option<Endpoint>, timeout: Millis },
    Promote { passive: Endpoint, is_forced: bool },
    Detach(Endpoint),
}

/// Returns the definition of the command line.
pub fn command() -> Command {
    CommandLine::command()
}

/// Parses the arguments after `program`.
pub(super) fn parse(program: &str, args: &[OsString]) -> Result<Operation, Error> {
    arguments::parse(command(), program, args, |matches| {
        Ok(match CommandLine::from_arg_matches(matches)?.verb {
            Verb::Status { region, login } => Operation::Status(endpoint(&region, &login)?),
            Verb::Replicate { target, source, discard, login } => Operation::Replicate {
                target: endpoint(&target, &login)?,
                source: endpoint(&source, &login)?,
                discards: discard,
            },
            Verb::Switchover { passive, active, timeout, login } => Operation::Switchover {
                passive: endpoint(&passive, &login)?,
                active: active.map(|active| endpoint(&active, &login)).transpose()?,
                timeout: Millis(timeout),
            },
            Verb::Promote { passive, force, login } => {
                Operation::Promote { passive: endpoint(&passive, &login)?, is_forced: force }
            }
            Verb::Detach { region, login } => Operation::Detach(endpoint(&region, &login)?),
        })
    })
}

fn endpoint(text: &str, arguments: &LoginArgs) -> Result<Endpoint, Error> {
    let mut login = arguments.login();
    let addresses = text.split(',').map(|word| login.take_address(word));
    let addresses = addresses.collect::<Result<_, _>>().map_err(arguments::invalid)?;
    login.print_warning();
    Ok(Endpoint { addresses, config: ConnectionConfig::new(&login).map_err(arguments::invalid)? })
}
