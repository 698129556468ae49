//! `cargo xtask simulate`: runs the simulator on all cores, and checks that it detects deliberately broken protocol rules.
//! `cargo xtask model` does the same with the model check of lossless mode.

use harness::failure::Outcome;
use harness::setup::peers::Peer;
use harness::verdicts::Verdicts;
use harness::{build, parallel, run, workspace};
use std::process::Command;

/// The number of seeds within which each mutation must be detected.
const MUTATION_RUNS: u64 = 250;
/// Builds the server and the simulator with optimizations and with the checks of a development build.
const BUILD_CHECKED: [&str; 7] =
    ["build", "--profile", "checked", "--package", "redoubt", "--package", "sim"];
/// The arguments that simulate the server in the default topologies. Paths are relative to the binaries.
const DEPLOYMENTS: &str = "deployments --program ./redoubt --redis ../redis8/bin/redis-server";
/// The same for the other topologies with a passive region, whose mutations are among those of [`DEPLOYMENTS`].
const PASSIVE_REGIONS: [&str; 2] = [
    "deployments --program ./redoubt --topology passive-cluster",
    "deployments --program ./redoubt --topology lossless-source",
];

/// The options of the task.
#[derive(clap::Args, Clone)]
pub struct Arguments {
    /// The number of runs of the server, in groups, clusters and pairs of an active and a passive group
    #[arg(long, default_value_t = 16)]
    deployments: u64,
    /// The number of runs of the server in a passive cluster, and in the passive region of a lossless group
    #[arg(long, default_value_t = 0)]
    passive_regions: u64,
    /// The number of runs of the server in active-active regions
    #[arg(long, default_value_t = 2)]
    active_regions: u64,
    /// The number of runs of the state machine of the cluster bus
    #[arg(long, default_value_t = 500)]
    clusters: u64,
    /// The sizes, in shards, at which the state machine of the cluster bus survives mass failures
    #[arg(long, value_delimiter = ',', default_value = "5,50")]
    shards: Vec<u16>,
    /// The number of runs of the state machine of active-active replication
    #[arg(long, default_value_t = 500)]
    regions: u64,
    /// Omit the mutations of `--deployments` and `--active-regions`, which take several times as long as all other runs
    #[arg(long)]
    short: bool,
    /// Build with the profile `checked`, which also checks lock ranks, overflows and debug assertions
    #[arg(long)]
    checked: bool,
    /// The first seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

/// Runs the task.
///
/// # Errors
/// Returns an error if an invariant is violated or a broken rule goes undetected.
pub fn task(arguments: Arguments) -> Outcome {
    let Arguments {
        deployments,
        passive_regions,
        active_regions,
        clusters,
        shards,
        regions,
        short,
        checked,
        seed,
    } = arguments;
    run::loudly("cargo", if checked { &BUILD_CHECKED[..] } else { &build::RELEASE })?;
    let binaries = workspace::target().join(if checked { "checked" } else { "release" });
    let mut subjects = vec![("clusters", clusters), ("active-active", regions)];
    let mut runs = Vec::new();
    // The virtual kernel implements only this architecture.
    if cfg!(target_arch = "x86_64") && deployments > 0 {
        Peer::Redis8.program()?;
        subjects.insert(0, (DEPLOYMENTS, deployments));
        runs.push(format!("{DEPLOYMENTS} --seed {seed} --twice"));
    }
    if cfg!(target_arch = "x86_64") {
        let subject = "deployments --program ./redoubt --topology active-active";
        subjects.insert(0, (subject, active_regions));
        subjects.extend(PASSIVE_REGIONS.map(|subject| (subject, passive_regions)));
    }
    for (subject, count) in subjects.into_iter().filter(|&(_, count)| count > 0) {
        let runs_server = subject.starts_with("deployments");
        if !(short && runs_server || PASSIVE_REGIONS.contains(&subject)) {
            runs.push(format!("{subject} --runs {} --mutations", count.max(MUTATION_RUNS)));
        }
        let size = count.div_ceil(parallel::cores() as u64);
        let firsts = (0..count.div_ceil(size)).map(|part| seed + part * size);
        runs.extend(firsts.map(|first| format!("{subject} --seed {first} --runs {size}")));
    }
    runs.extend(
        shards.iter().map(|shards| format!("large-cluster --seed {seed} --shards {shards}")),
    );
    let simulate = |options: String| {
        let mut simulator = Command::new(binaries.join("sim"));
        let outcome = run::output(simulator.current_dir(&binaries).args(options.split(' ')));
        (format!("sim {options}"), outcome.map(drop))
    };
    let mut verdicts = Verdicts::default();
    let report = |(name, outcome): (String, Outcome)| verdicts.outcome(&name, outcome);
    parallel::run(runs, parallel::cores(), simulate, report);
    verdicts.finish()
}

/// Builds and runs the model check, which is outside the workspace.
///
/// # Errors
/// Returns an error if a property is violated or a broken rule goes undetected.
pub fn model(is_deep: bool) -> Outcome {
    let mut cargo = run::command("cargo", &["run", "--release", "--manifest-path"]);
    cargo.arg(workspace::root().join("model/Cargo.toml"));
    cargo.arg("--target-dir").arg(workspace::target().join("model"));
    run::finish(cargo.arg("--").args(is_deep.then_some("--deep")))
}
