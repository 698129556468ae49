//! `cargo xtask lossless`: tests lossless mode with real processes.
//!
//! With `--histories`, 16 clients record their operations while servers are killed, paused and partitioned. Porcupine,
//! an independent checker, must find the histories linearizable. With `--asynchronous` it must reject them, which shows
//! that the faults and the checker can expose a lost write. With `--failovers`, the task measures write downtime, and
//! with `--restarts` it counts the full syncs after all voters were killed.
//!
//! `kill -9` leaves the page cache intact, so power failures are tested only in the simulator.

mod client;
mod deployment;
mod downtime;
mod faults;
mod migrations;
mod objects;
mod restarts;

use base::random::Random;
use client::{Client, Progress, Tally};
use deployment::{Layout, Testbed};
use faults::Injector;
use harness::failure::{During, Failure, Outcome, ensure};
use harness::firewall::{self, Firewall};
use harness::program::Program;
use harness::subject::Binary;
use harness::verdicts::Verdicts;
use harness::{run, setup, workspace};
use objects::{KINDS, Objects};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::Ordering::SeqCst;
use std::thread::{self, ScopedJoinHandle};

/// The options of the task.
#[derive(clap::Args)]
#[allow(clippy::struct_excessive_bools, reason = "command-line flags")]
pub struct Arguments {
    #[command(flatten)]
    binary: Binary,
    /// Check the histories of 16 clients under kills, pauses and partitions with porcupine; requires root
    #[arg(long = "histories")]
    records_histories: bool,
    /// Measure the write downtime of this many failovers and switchovers
    #[arg(long = "failovers", default_value_t = 0)]
    kills: usize,
    /// Kill all voters this many times under writes; none may need a full sync
    #[arg(long, default_value_t = 0)]
    restarts: usize,
    /// The size of the dataset for --restarts
    #[arg(long, default_value_t = 1024)]
    megabytes: usize,
    /// With --histories, start the previous release, and upgrade one server at a time instead of injecting faults
    #[arg(long)]
    upgrade: bool,
    /// Disable lossless mode; porcupine must then reject the histories
    #[arg(long)]
    asynchronous: bool,
    /// Run a cluster instead of a group
    #[arg(long = "cluster")]
    is_cluster: bool,
    /// The number of voters: 3 or 5
    #[arg(long, default_value_t = 3)]
    voters: usize,
    /// The lease in milliseconds
    #[arg(long = "lease")]
    lease_ms: Option<u64>,
    /// The number of faults
    #[arg(long, default_value_t = 100)]
    faults: usize,
    /// The random seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The task runs in its own namespace
    #[arg(long = "inside", hide = true)]
    is_inside: bool,
}

/// Runs the task.
///
/// # Errors
/// Returns an error if a prerequisite is missing, the servers do not recover from a fault, or a check fails.
pub fn task(arguments: Arguments) -> Outcome {
    let Arguments { binary, records_histories, kills, faults, seed, is_inside, .. } = arguments;
    let Arguments {
        asynchronous, is_cluster, voters, lease_ms, restarts, megabytes, upgrade, ..
    } = arguments;
    let layout = Layout { is_lossless: !asynchronous, is_cluster, voters, lease_ms };
    ensure(
        [records_histories, kills > 0, restarts > 0].map(u8::from).iter().sum::<u8>() == 1,
        || "specify one of --histories, --failovers COUNT and --restarts COUNT".to_owned(),
    )?;
    ensure(matches!(layout.voters, 3 | 5), || "--voters must be 3 or 5".to_owned())?;
    let program = binary.resolve()?;
    let mut verdicts = Verdicts::default();
    if records_histories {
        let checker = setup::lossless::checker()?;
        // The namespace has no network for a build.
        let older = upgrade.then(setup::previous::program).transpose()?;
        if !is_inside {
            return firewall::rerun_in_namespace();
        }
        let directory = workspace::scratch(&format!("histories-{layout}"))?;
        println!("{layout}: {faults} faults, seed {seed}, logs in {}", directory.display());
        let tally =
            record(&program, older.as_ref(), layout, &directory, faults, seed, &mut verdicts)?;
        judge(&checker, layout, &directory, &tally, &mut verdicts)?;
    } else if restarts > 0 {
        restarts::run(&program, layout, restarts, megabytes, &mut verdicts)?;
    } else {
        downtime::measure(&program, layout, kills, &mut verdicts)?;
    }
    verdicts.finish()
}

/// Injects faults while the clients write their histories to `directory`. The histories are complete even if the
/// servers fail to recover, so that they can still be checked.
fn record(
    program: &Program,
    older: Option<&Program>,
    layout: Layout,
    directory: &Path,
    faults: usize,
    seed: u64,
    verdicts: &mut Verdicts,
) -> Outcome<Tally> {
    let firewall = Firewall::new()?;
    let mut deployment = Testbed::start(older.unwrap_or(program), layout, directory)?;
    let objects = Objects::new();
    let progress = Progress::default();
    let servers = deployment.servers();
    let new_client = |number| Client::new(number, &servers, directory, &progress);
    let mut clients = (0..client::COUNT).map(new_client).collect::<Outcome<Vec<_>>>()?;
    let mut last_reader = new_client(client::COUNT)?;
    let mut injector = Injector::new(&mut deployment, &firewall, &progress, directory, seed)?;
    let (recovered, migrated, recorded) = thread::scope(|scope| {
        let objects = &objects;
        let progress = &progress;
        let running: Vec<_> = (clients.iter_mut().zip(1..))
            .map(|(client, number)| {
                scope.spawn(move || client.run(objects, Random::from_seed((seed << 8) + number)))
            })
            .collect();
        let migrating = layout
            .is_cluster
            .then(|| scope.spawn(move || migrations::run(servers, progress, seed)));
        let recovered = match older {
            Some(_) => injector.upgrade(program).and_then(|()| injector.run(0)),
            None => injector.run(faults),
        };
        progress.is_over.store(true, SeqCst);
        (recovered, migrating.map(joined), running.into_iter().try_for_each(joined))
    });
    recorded?;
    let recovered = recovered.and_then(|()| last_reader.read_all(&objects));
    let recovered = recovered.and_then(|()| deployment.converge());
    verdicts.outcome(&format!("{layout}: the servers recover and converge"), recovered);
    if let Some(migrated) = migrated {
        verdicts.outcome(&format!("{layout}: slots migrate"), migrated);
    }
    clients.push(last_reader);
    let mut tally = Tally::default();
    clients.into_iter().try_for_each(|client| client.finish(&mut tally))?;
    Ok(tally)
}

fn joined(thread: ScopedJoinHandle<'_, Outcome>) -> Outcome {
    thread.join().unwrap_or_else(|_| Err(Failure::new("a thread panicked")))
}

/// Runs porcupine on the histories.
fn judge(
    checker: &Path,
    layout: Layout,
    directory: &Path,
    tally: &Tally,
    verdicts: &mut Verdicts,
) -> Outcome {
    let output = run::output(Command::new(checker).arg(directory))?;
    let result: serde_json::Value = serde_json::from_str(&output).during(|| output.clone())?;
    let names = |field: &str| -> Vec<&str> {
        result[field].as_array().into_iter().flatten().filter_map(|name| name.as_str()).collect()
    };
    let rejected = names("rejected");
    let undecided = names("undecided");
    println!("\n| Object | Acknowledged writes | Rejected objects |\n|---|--:|--:|");
    for (kind, writes) in KINDS.iter().zip(tally.writes) {
        let count = rejected.iter().filter(|name| name.starts_with(kind.name())).count();
        println!("| {} | {writes} | {count} |", kind.name());
    }
    println!(
        "\n{} operations on {} objects, {} with an unknown outcome. Error replies: {:?}\n",
        result["operations"], result["objects"], tally.unknown, tally.errors
    );
    let is_exercised = ensure(!tally.writes.contains(&0), || "see the table".to_owned());
    verdicts.outcome(&format!("{layout}: every kind of object is written"), is_exercised);
    if !layout.is_lossless {
        let outcome = ensure(!rejected.is_empty(), || "the faults lost no write".to_owned());
        verdicts.outcome(&format!("{layout}: porcupine rejects the histories"), outcome);
        return Ok(());
    }
    let unexpected: Vec<String> = tally.unexpected_errors.iter().cloned().collect();
    verdicts.findings(&format!("{layout}: no unexpected error reply"), &unexpected);
    let outcome = ensure(rejected.is_empty() && undecided.is_empty(), || {
        format!("rejected {rejected:?}, undecided {undecided:?}; see {}", directory.display())
    });
    verdicts.outcome(&format!("{layout}: porcupine accepts the histories"), outcome);
    Ok(())
}
