//! `redoubt backup`: continuous backup and point-in-time restore.
//!
//! [`run`](mod@run) reads a group's replication stream ([`chain`]) and uploads it in segments ([`writer`], [`segment`]), which
//! [`compaction`] merges and [`retention`] removes. [`archive`] defines the layout of a [`store`], and [`integrity`] checks it.
//! A [`cluster`] has a directory for each shard, and [`maps`] of its slots.
//!
//! A restore makes a [`selection`] and writes files ([`mod@restore`]). A [`scratch`] server loads them for [`verification`], and
//! to copy the keys into running [`servers`] ([`gather`]).
//!
//! Invariants: a backup is listed once its snapshot is complete; the server is acknowledged only what is in the store; exit
//! code 0 means that the requested state was restored.

mod ack_limit;
mod archive;
mod chain;
mod cluster;
mod compaction;
mod fields;
#[cfg(test)]
mod fixtures;
mod gather;
mod history_break;
mod integrity;
mod key_filter;
mod list;
mod log;
mod maps;
mod marks;
mod naming;
mod options;
mod output;
mod owner;
mod parallel;
mod pool;
mod progress;
mod renames;
mod replay;
mod report;
mod restore;
mod retention;
mod rules;
mod run;
mod schedule;
mod scratch;
mod search;
mod segment;
mod selection;
mod servers;
mod source;
mod status;
mod store;
mod stream_clock;
mod sync;
mod time;
mod transit;
mod verification;
mod writer;

pub use options::command;
pub use status::metric_catalog;

use client::{ConnectionConfig, Progress};
use gather::{Goal, Source};
use maps::Map;
use options::{Destination, Request, Target, Task};
use output::{print, warn};
use renames::Renames;
use servers::Servers;
use std::ffi::{OsStr, OsString};
use store::{Location, Store};

/// Runs the subcommand with `arguments` and returns the exit code. `program` is the name in messages.
pub fn run(program: &str, arguments: &[OsString]) -> i32 {
    if let [subcommand, parent, rest @ ..] = arguments
        && subcommand == scratch::SUBCOMMAND
    {
        warn(&format!("Cannot start the scratch server: {}", scratch::exec_server(parent, rest)));
        return 1;
    }
    let result = match options::parse(program, arguments) {
        Ok(Request::Store { address, key_file, renames, task }) => {
            perform(Location { address: &address, key_file: key_file.as_deref() }, &renames, &task)
        }
        Ok(Request::Import { files, destination }) => {
            let sources: Vec<_> = files.into_iter().map(Source::File).collect();
            restore_into(&sources, &Goal::default(), &destination)
        }
        Err(error) => return arguments::report(&error).into(),
    };
    match result {
        Ok(text) => {
            print(&text);
            0
        }
        Err(error) => {
            warn(&error);
            1
        }
    }
}

/// Performs `task`, and returns the text to print.
fn perform(location: Location<'_>, renames: &Renames, task: &Task) -> Result<String, String> {
    if matches!(task, Task::Run(_) | Task::Restore(..)) {
        logline::start("backup")?;
    }
    let with_maps = |store: Store| {
        let store = store.with_renames(renames);
        maps::read(&store).map(|maps| (store, maps)).map_err(|error| error.to_string())
    };
    match task {
        Task::Run(options) => run::run(location, renames, options).map(|()| String::new()),
        Task::Sync { from, login, timeout } => {
            login.print_warning();
            let store = location.open()?.with_retries(store::Retries::Brief);
            sync::run(&store, &ConnectionConfig::new(login)?, from, *timeout)
        }
        Task::Rekey(key_file) => {
            location.change_key(key_file)?;
            Ok(format!("The store now opens with the key file {}\n", key_file.display()))
        }
        Task::List => {
            let (store, maps) = with_maps(location.open()?)?;
            list::run(&store, &maps::shards(&maps)).map_err(|error| error.to_string())
        }
        Task::Log(filter) => {
            let (store, maps) = with_maps(location.open()?)?;
            search::print(&store, &maps::shards(&maps), filter).map(|()| String::new())
        }
        Task::Verify(Some(name)) => {
            let (shard, name) = name.rsplit_once('/').unwrap_or(("", name));
            let store = location.open_shared()?.with_renames(renames);
            verification::verify(&store.within(shard), Some(name))
        }
        Task::Verify(None) => {
            let (store, maps) = with_maps(location.open_shared()?)?;
            // Shards that no longer exist are not verified.
            let current = maps::shards(maps.last().map(std::slice::from_ref).unwrap_or_default());
            // Each test restore may use most of the memory, so they run one at a time.
            let progress = Progress::counter("Verifying shards", current.len());
            let verify = |shard: &String| verification::verify(&store.within(shard), None);
            current.iter().map(|shard| progress.count(verify(shard))).collect()
        }
        Task::Restore(target, goal) => {
            let (store, maps) = with_maps(location.open()?)?;
            restore(&store, &maps, location.address, target, goal)
        }
    }
}

fn restore(
    store: &Store,
    maps: &[Map],
    address: &OsStr,
    target: &Target,
    goal: &Goal,
) -> Result<String, String> {
    match (target, maps.last()) {
        (Target::Path { path, is_dry_run }, None) => {
            let restore = if *is_dry_run { restore::dry_run } else { restore::to_path };
            restore(&gather::select(store, goal)?, path)
        }
        (Target::Path { .. }, Some(map)) => {
            let shards: Vec<_> =
                map.directories().map(|shard| format!("  {}/{shard}", address.display())).collect();
            Err(format!(
                "{} holds a cluster. Restore it into the HOST:PORT of a running group or cluster, or restore one shard at \
                 a time into files:\n{}",
                address.display(),
                shards.join("\n")
            ))
        }
        (Target::Servers(destination), None) => restore_into(
            &[Source::Backup(Box::new(gather::select(store, goal)?), None)],
            goal,
            destination,
        ),
        (Target::Servers(destination), Some(_)) => {
            restore_into(&gather::select_shards(store, maps, goal)?, goal, destination)
        }
    }
}

fn restore_into(
    sources: &[Source],
    goal: &Goal,
    destination: &Destination,
) -> Result<String, String> {
    destination.login.print_warning();
    let mut servers =
        Servers::find(ConnectionConfig::new(&destination.login)?, destination.address.clone())?;
    servers.filter = destination.filter.clone();
    if let Some(Source::Backup(_, Some(part))) = sources.first() {
        servers.check_rules(&part.rules.current())?;
    }
    let restore = if destination.is_dry_run { gather::dry_run } else { gather::restore };
    restore(sources, goal, servers, destination.flush)
}
