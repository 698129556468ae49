//! `redoubt drill`: injects failures into a live group or cluster and measures their impact on writers.
//!
//! Each round injects one fault. A writer increments a dedicated key ([`writes`]), and an acknowledged increment that
//! later disappears is a lost write. A round starts only if the group can tolerate the loss of a node and ends when it
//! can again, so a drill never adds a fault to an existing one. In a cluster, each round targets the next shard
//! ([`target`]).
//!
//! Invariants: a process is signaled only if it serves the address ([`process`]); a paused process is resumed unless
//! the drill itself is killed; the key is deleted at the end, and expires if the drill is killed.

mod active_passive;
mod cluster;
mod faults;
mod group;
mod options;
mod page;
mod process;
mod report;
mod target;
mod throwaway;
mod writes;

pub use options::command;

use base::output::print_error;
use client::{ConnectionConfig, Group};
use options::{Fault, Options};
use report::{Report, Round};
use std::ffi::OsString;
use std::io::{self, Write};
use std::thread;
use std::time::Duration;
use target::Target;
use throwaway::TemporaryGroup;
use writes::Writer;

/// How long the writer runs before a fault and after recovery.
const SETTLE_TIME: Duration = Duration::from_millis(500);

/// Runs the subcommand and returns the exit code. `program` is the name used in messages.
pub fn run(program: &str, args: &[OsString]) -> i32 {
    let options = match options::parse(program, args) {
        Ok(options) => options,
        Err(error) => return arguments::report(&error).into(),
    };
    match drill(&options) {
        Ok(is_good) => i32::from(!is_good),
        Err(text) => print_error(&format!("{program}: {text}\n")),
    }
}

/// Runs all rounds. Returns true if no write was lost and the error budget was not exceeded.
///
/// # Errors
/// Returns a one-line message if the drill cannot continue.
fn drill(options: &Options) -> Result<bool, String> {
    let throwaway = options.on_up.then(|| TemporaryGroup::start(options.lossless)).transpose()?;
    if !options.json {
        options.login.print_warning();
    }
    let connector = ConnectionConfig::new(&options.login)?;
    let regions = options.faults.contains(&Fault::Region);
    let mut regions = regions
        .then(|| active_passive::ActivePassivePair::discover(&connector, options))
        .transpose()?;
    let (mut targets, skipped) = match &throwaway {
        None if regions.is_some() => (Vec::new(), 0),
        Some(throwaway) => {
            throwaway.wait_for_sentinels(&connector)?;
            let nodes = std::slice::from_ref(&throwaway.address);
            (vec![group::wait_for_recovery(&connector, nodes, throwaway::REPLICAS, None)?], 0)
        }
        None => Target::discover(&connector, options)?,
    };
    targets.iter().take(options.count.max(1)).try_for_each(|target| target.check(&connector))?;
    let is_lossless =
        !targets.is_empty() && targets.iter().all(|target| target.is_lossless(&connector));
    if !options.json {
        print(&report::header(&targets, skipped))?;
        if is_lossless {
            print("lossless mode: any lost write or stale read fails the drill\n")?;
        }
    }
    let mut report = Report::default();
    let result = rounds(options, &mut report, |index| match &mut regions {
        Some(regions) => regions.round(index),
        None => local_round(options, &connector, &mut targets, index),
    });
    let is_stale = is_lossless && report.sum(|round| round.stale) > 0;
    let is_good = result.as_ref().is_ok_and(|()| report.is_good(options.budget_ms)) && !is_stale;
    let text = if options.json { report.json() } else { report.summary(options.budget_ms) };
    print(&text)?;
    if let Some(path) = &options.html {
        let written = std::fs::write(path, page::html(&report));
        written.map_err(|error| format!("cannot write {}: {error}", path.display()))?;
    }
    result.map(|()| is_good)
}

fn rounds(
    options: &Options,
    report: &mut Report,
    mut run_round: impl FnMut(usize) -> Result<Round, String>,
) -> Result<(), String> {
    for number in 1..=options.count {
        let round = run_round(number - 1)?;
        if !options.json {
            print(&report::line(number, &round))?;
        }
        report.rounds.push(round);
        if !report.is_within(options.budget_ms) {
            break;
        }
    }
    Ok(())
}

/// Runs the round with this index within one region.
fn local_round(
    options: &Options,
    connector: &ConnectionConfig,
    targets: &mut [Target],
    index: usize,
) -> Result<Round, String> {
    let fault = options.faults[index % options.faults.len()];
    let target = &mut targets[index % targets.len()];
    // An earlier round may have moved a replica to another shard.
    target.group = Group::find(connector, &target.group.primary, None)?;
    target.check(connector)?;
    let writer = Writer::start(connector, target);
    let round = round(options, connector, target, &writer, fault);
    writer.finish(connector, &target.group);
    round
}

/// Injects one fault into a healthy group and waits for it to recover.
fn round(
    options: &Options,
    connector: &ConnectionConfig,
    target: &mut Target,
    writer: &Writer,
    fault: Fault,
) -> Result<Round, String> {
    writer.wait_for_more()?;
    thread::sleep(SETTLE_TIME);
    let group = &target.group;
    let syncs = group::full_syncs(group, connector);
    let from = group.primary.clone();
    let began = base::clock::monotonic();
    let began_unix = base::clock::unix();
    writer.mark();
    let stale = match fault {
        Fault::Switchover if target.slots.is_some() => faults::fail_over_shard(connector, group)?,
        Fault::Switchover => faults::switch_over(connector, group)?,
        Fault::Kill => faults::kill(connector, group)?,
        Fault::Pause => faults::pause(connector, group, writer, options.pause)?,
        Fault::Region => return Err("a region switchover needs two regions".to_owned()),
    };
    writer.wait_for_more()?;
    let count = group.replicas.len();
    *target = group::wait_for_recovery(connector, &group.nodes(), count, target.slots.as_ref())?;
    let group = &target.group;
    let recovery_ms = base::clock::monotonic().since(began).0;
    thread::sleep(SETTLE_TIME);
    let since = writer.since_mark();
    Ok(Round {
        fault,
        began: began_unix,
        from,
        to: group.primary.clone(),
        gap_ms: since.gap_ms,
        recovery_ms,
        acknowledged: since.acknowledged,
        lost: since.lost,
        stale,
        full_syncs: group::full_syncs_since(group, connector, &syncs),
    })
}

fn print(text: &str) -> Result<(), String> {
    let mut out = io::stdout();
    let written = out.write_all(text.as_bytes()).and_then(|()| out.flush());
    written.map_err(|error| format!("cannot write to standard output: {error}"))
}
