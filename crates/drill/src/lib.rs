//! `redoubt drill`: planned failures on a live group or cluster, and what they cost whoever writes to it.
//!
//! One round is one fault. A writer of our own counts up under a key of its own ([`writes`]); what it was told and
//! does not find again is lost. A round begins only on a group that can spare a node, and ends when it can again, so
//! that a drill adds no fault to one that is there. In a cluster, each round targets the next shard ([`target`]).
//!
//! Invariants: a process is signalled only if it is the one that serves the address ([`process`]); a stopped one goes on
//! whatever happens to the drill but its own kill; the key is deleted at the end, and expires if the drill is killed.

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

use options::{Asked, Fault, Options};
use report::{Report, Round};
use std::ffi::OsString;
use std::io::{self, Write};
use std::thread;
use std::time::Duration;
use target::Target;
use throwaway::Throwaway;
use wireclient::{Group, Way};
use writes::Writer;

/// Exit code for a command line that cannot be used.
const UNUSABLE_STATUS: i32 = 2;
/// How long the writer writes before a fault, and after the group is whole again.
const CALM: Duration = Duration::from_millis(500);

/// Runs the program, called as `program`; gives the exit code.
pub fn run(program: &str, words: &[OsString]) -> i32 {
    let asked = match options::parse(words) {
        Ok(Asked::Help) => return i32::from(say(options::HELP).is_err()),
        Ok(Asked::Version) => {
            let text = format!("{program} {}\n", env!("CARGO_PKG_VERSION"));
            return i32::from(say(&text).is_err());
        }
        Ok(Asked::Drill(options)) => drill(&options),
        Err(text) => {
            complain(&format!("{program}: {text}; see {program} --help\n"));
            return UNUSABLE_STATUS;
        }
    };
    match asked {
        Ok(is_good) => i32::from(!is_good),
        Err(text) => {
            complain(&format!("{program}: {text}\n"));
            1
        }
    }
}

/// Runs all rounds; true if nothing was lost and the budget holds.
///
/// # Errors
/// One line about what kept it from going on.
fn drill(options: &Options) -> Result<bool, String> {
    let throwaway = options.on_up.then(Throwaway::start).transpose()?;
    let way = Way::new(&options.login)?;
    let (mut targets, skipped) = match &throwaway {
        Some(throwaway) => {
            let nodes = std::slice::from_ref(&throwaway.address);
            (vec![group::wait_for_whole(&way, nodes, throwaway::REPLICAS, None)?], 0)
        }
        None => Target::discover(&way, options)?,
    };
    targets.iter().take(options.count.max(1)).try_for_each(|target| target.check(&way))?;
    if !options.json {
        tell(&report::head(&targets, skipped))?;
    }
    let mut report = Report::default();
    let result = rounds(options, &way, &mut targets, &mut report);
    let is_good = result.as_ref().is_ok_and(|()| report.is_good(options.budget_ms));
    let text = if options.json { report.json() } else { report.summary(options.budget_ms) };
    tell(&text)?;
    if let Some(path) = &options.html {
        let written = std::fs::write(path, page::html(&report));
        written.map_err(|error| format!("cannot write {}: {error}", path.display()))?;
    }
    result.map(|()| is_good)
}

fn rounds(
    options: &Options,
    way: &Way,
    targets: &mut [Target],
    report: &mut Report,
) -> Result<(), String> {
    for number in 1..=options.count {
        let fault = options.faults[(number - 1) % options.faults.len()];
        let target = &mut targets[(number - 1) % targets.len()];
        // An earlier round may have moved a replica to another shard.
        target.group = Group::find(way, &target.group.primary, None)?;
        target.check(way)?;
        let writer = Writer::start(way, target);
        let round = round(options, way, target, &writer, fault);
        writer.finish(way, &target.group);
        let round = round?;
        if !options.json {
            tell(&report::line(number, &round))?;
        }
        report.rounds.push(round);
        if !report.is_within(options.budget_ms) {
            break;
        }
    }
    Ok(())
}

/// One fault, from a whole group to a whole group.
fn round(
    options: &Options,
    way: &Way,
    target: &mut Target,
    writer: &Writer,
    fault: Fault,
) -> Result<Round, String> {
    writer.wait_for_more()?;
    thread::sleep(CALM);
    let group = &target.group;
    let syncs = group::full_syncs(group, way);
    let (from, began) = (group.primary.clone(), base::clock::monotonic());
    let began_unix = base::clock::unix();
    writer.mark();
    let stale = match fault {
        Fault::Handover if target.slots.is_some() => faults::fail_over_shard(way, group)?,
        Fault::Handover => faults::hand_over(way, group)?,
        Fault::Kill => faults::kill(way, group)?,
        Fault::Pause => faults::pause(way, group, writer, options.pause)?,
    };
    writer.wait_for_more()?;
    let count = group.replicas.len();
    *target = group::wait_for_whole(way, &group.nodes(), count, target.slots.as_ref())?;
    let group = &target.group;
    let whole_ms = base::clock::monotonic().since(began).0;
    thread::sleep(CALM);
    let since = writer.since_mark();
    Ok(Round {
        fault,
        began: began_unix,
        from,
        to: group.primary.clone(),
        gap_ms: since.gap_ms,
        whole_ms,
        acknowledged: since.acknowledged,
        lost: since.lost,
        stale,
        full_syncs: group::full_syncs_since(group, way, &syncs),
    })
}

fn tell(text: &str) -> Result<(), String> {
    say(text).map_err(|error| format!("cannot write to standard output: {error}"))
}

fn say(text: &str) -> io::Result<()> {
    let mut out = io::stdout();
    out.write_all(text.as_bytes())?;
    out.flush()
}

fn complain(text: &str) {
    // Nobody can be told that standard error is closed.
    let _ = io::stderr().write_all(text.as_bytes());
}
