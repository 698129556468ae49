//! `cargo xtask workers`: real Celery, RQ and `BullMQ` workers, and Socket.IO servers, run through switchovers and a rolling restart.
//!
//! No worker may exit, every job that a producer has enqueued must run, and no application may receive `UNBLOCKED` or
//! `READONLY`. The switchovers alternate between SENTINEL FAILOVER and FAILOVER. After each, every queue has to complete
//! a new job, so that its worker is connected to the primary when the next one starts.
//!
//! With `--lossless`, the disks of both replicas stall for 5 s instead of the rolling restart. With `--migration`, the queues
//! [move from Redis to Redoubt and back](migration) instead. With `--endpoint`, more applications use the
//! [endpoint of a cluster](endpoint).

mod application;
mod endpoint;
mod migration;
mod standalone;

use application::{Application, Framework};
use base::clock;
use harness::deployment::{Deployment, NODES, Options};
use harness::failure::{During, Outcome};
use harness::process::Process;
use harness::program::Program;
use harness::subject::Binary;
use harness::verdicts::Verdicts;
use harness::wire::Wire;
use harness::{failure, wait, workspace};
use std::path::Path;

/// The timeout for one switchover.
const SWITCHOVER_MS: u64 = 30_000;
/// The timeout for the rolling restart.
const ROLL_MS: u64 = 180_000;
/// The duration of a disk stall, in microseconds.
const STALL_US: u64 = 5_000_000;
/// Long enough that a busy host causes no unplanned failover, which may lose writes.
const DOWN_AFTER_MS: u64 = 10_000;

/// The options of the task.
#[derive(clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    binary: Binary,
    /// The number of switchovers
    #[arg(long, default_value_t = 20)]
    switchovers: u32,
    /// Run the group in lossless mode, and stall the disks of its replicas instead of restarting it
    #[arg(long = "lossless")]
    is_lossless: bool,
    /// Migrate the queues from Redis to Redoubt and back instead
    #[arg(long = "migration", conflicts_with = "is_lossless")]
    is_migration: bool,
    /// Run applications with their standalone settings on a cluster, through a reshard, switchovers and SIGKILL
    #[arg(long = "endpoint", conflicts_with_all = ["is_migration", "switchovers"])]
    is_endpoint: bool,
    /// Run only these applications on the endpoint
    #[arg(long, value_name = "NAME", value_delimiter = ',', requires = "is_endpoint")]
    #[arg(value_parser = standalone::ALL.map(|application| application.name))]
    only: Vec<String>,
}

/// Runs the task from the command line.
///
/// # Errors
/// Returns an error if an argument is invalid or a check fails.
pub fn task(arguments: Arguments) -> Outcome {
    let Arguments { binary, switchovers, is_lossless, is_migration, is_endpoint, only } = arguments;
    let mut verdicts = Verdicts::default();
    if is_migration {
        migration::run(&binary.resolve()?, &mut verdicts);
    } else if is_endpoint {
        endpoint::run(&binary.resolve()?, is_lossless, &only, &mut verdicts)?;
    } else {
        run(&binary.resolve()?, switchovers, is_lossless, &mut verdicts)?;
    }
    verdicts.finish()
}

/// Runs the workers through `switchovers` switchovers and one `redoubt up --roll`, with one verdict per framework.
///
/// # Errors
/// Returns an error if the group does not start or does not complete a role change.
pub fn run(
    program: &Program,
    switchovers: u32,
    is_lossless: bool,
    verdicts: &mut Verdicts,
) -> Outcome {
    let scratch = workspace::scratch("workers")?;
    let directory = scratch.join("group");
    let options = Options { down_after_ms: DOWN_AFTER_MS, is_lossless, ..Options::default() };
    // The servers of `up` refuse DEBUG.
    let start = if is_lossless { Deployment::start } else { Deployment::up };
    let group = start(program, &directory, &options)?;
    let last = if is_lossless { "stall" } else { "roll" };
    group.watch_closely()?;
    let verdict =
        |name: &str| format!("workers: {name} survives {switchovers} switchovers and a {last}");
    let mut applications = Vec::new();
    for framework in Framework::ALL {
        match Application::start(framework, &group, &scratch) {
            Ok(application) => applications.push(application),
            Err(failure) => verdicts.outcome(&verdict(framework.name()), Err(failure)),
        }
    }
    let mut await_progress = |stage: &str| {
        applications.retain_mut(|application| {
            let Err(failure) = application.await_new_job().during(|| stage.to_owned()) else {
                return true;
            };
            verdicts.outcome(&verdict(application.name), Err(failure));
            false
        });
    };
    let logs = || format!("logs in {}", scratch.display());
    await_progress("at the start");
    for number in 1..=switchovers {
        switch_over(&group, number).during(|| format!("switchover {number}, {}", logs()))?;
        await_progress(&format!("after switchover {number}"));
    }
    group.ready()?;
    if is_lossless { stall_replicas(&group) } else { roll(program, &directory) }.during(logs)?;
    await_progress(&format!("after the {last}"));
    applications.iter_mut().for_each(Application::stop_producer);
    for application in applications {
        verdicts.outcome(&verdict(application.name), application.finish());
    }
    Ok(())
}

/// Makes one fsync of each replica take [`STALL_US`], and waits until the primary commits again.
fn stall_replicas(group: &Deployment) -> Outcome {
    let primary = group.ready()?;
    let delay = |delay_us: &str| {
        (0..NODES).filter(|&node| node != primary).try_for_each(|node| {
            group.server(node)?.ok(&["DEBUG", "AOF-FLUSH-SLEEP", delay_us]).map(drop)
        })
    };
    delay(&STALL_US.to_string())?;
    let mut writer = Wire::open(group.port + primary, SWITCHOVER_MS, None)?;
    let began_us = clock::monotonic_us();
    writer.send(&["SET", "stalled", "1"])?;
    wait::until("the primary to miss its commits", SWITCHOVER_MS, || {
        group
            .server(primary)
            .and_then(|mut wire| wire.info("lossless", "lossless_has_quorum"))
            .ok()
            .filter(|flag| flag == "0")
    })?;
    delay("0")?;
    let reply = writer.receive()?;
    let took_us = clock::monotonic_us() - began_us;
    failure::ensure(!reply.is_error() && took_us > STALL_US * 9 / 10, || {
        format!("a write got {reply:?} after {took_us} us")
    })
}

/// Moves the primary role, and waits until all sentinels report the new primary.
fn switch_over(group: &Deployment, number: u32) -> Outcome {
    let primary = group.ready()?;
    if number.is_multiple_of(2) {
        group.server(primary)?.ok(&["FAILOVER"])?;
    } else {
        group.sentinel((primary + 1) % NODES)?.ok(&["SENTINEL", "FAILOVER", "mymaster"])?;
    }
    wait::until("another primary", SWITCHOVER_MS, || {
        group.ready().ok().filter(|&current| current != primary).map(drop)
    })
}

fn roll(program: &Program, directory: &Path) -> Outcome {
    let mut command = program.command();
    command.args(["up", "--roll", "--dir"]).arg(directory);
    let status = Process::start(command, &directory.with_file_name("roll.log"))?.wait(ROLL_MS)?;
    failure::ensure(status.success(), || format!("`up --roll` failed with {status}"))
}
