//! `cargo xtask combined`: many features at once, at the memory limit, through everything that an operator does.
//!
//! Each [`Combination`] runs the same scenario: a rolling upgrade, failures, rounds of routine maintenance, a restart
//! of all servers, and a restore. Clients write during each step, and all [`checks`] follow it.

mod backup;
mod checks;
mod combination;
mod operations;
mod resources;
mod system;
mod workload;

use backup::Backup;
use combination::{Combination, Feature};
use harness::failure::{During, Outcome};
use harness::program::Program;
use harness::subject::Binary;
use harness::verdicts::Verdicts;
use harness::{setup, workspace};
use resources::Usage;
use std::fs;
use std::path::Path;
use system::System;
use workload::Workload;

/// The options of the task.
#[derive(clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    binary: Binary,
    /// Run only this combination, instead of a set that covers all pairs of features
    #[arg(long, value_delimiter = ',', num_args = 0..=1)]
    features: Option<Vec<Feature>>,
    /// Selects the set of combinations and the writes
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The rounds of maintenance; from 4 on, resource use must level off
    #[arg(long, default_value_t = 6)]
    rounds: usize,
    /// Start with the previous release, which is built from the repository's history
    #[arg(long)]
    upgrade: bool,
}

/// Runs the task.
///
/// # Errors
/// Returns an error if a step or a check fails for any combination.
pub fn task(arguments: &Arguments) -> Outcome {
    let program = arguments.binary.resolve()?;
    let first = if arguments.upgrade { setup::previous::program()? } else { program.clone() };
    let combinations = match &arguments.features {
        Some(features) => vec![Combination::of(features)?],
        None => Combination::covering_all_pairs(arguments.seed),
    };
    let mut verdicts = Verdicts::default();
    for combination in combinations {
        let name = format!("--features {combination}");
        verdicts.step(&name, |verdicts| {
            let directory = workspace::scratch(&format!("combined-{}", combination.id()))?;
            let outcome = Scenario::start(combination, &first, &directory, arguments.seed)
                .and_then(|scenario| scenario.run(&program, arguments.rounds))
                .during(|| format!("see the logs in {}", directory.display()));
            let is_success = outcome.is_ok();
            verdicts.outcome(&name, outcome);
            if is_success {
                fs::remove_dir_all(directory)?;
            }
            Ok(())
        });
    }
    verdicts.finish()
}

/// The servers of one combination, with their clients and their backup.
struct Scenario {
    system: System,
    workload: Workload,
    backup: Option<Backup>,
}

impl Scenario {
    fn start(
        combination: Combination,
        program: &Program,
        directory: &Path,
        seed: u64,
    ) -> Outcome<Scenario> {
        let system = System::start(combination, program, directory)?;
        let backup =
            combination.has(Feature::Backup).then(|| Backup::start(&system)).transpose()?;
        let mut workload = Workload::new(&system, seed);
        workload.fill(&system).during(|| "fill the memory".to_owned())?;
        Ok(Scenario { system, workload, backup })
    }

    fn run(mut self, program: &Program, rounds: usize) -> Outcome {
        self.step("a rolling upgrade", |system| operations::upgrade(system, program))?;
        if self.backup.take().is_some() {
            self.backup = Some(Backup::start(&self.system)?);
        }
        self.step("a change of the users", operations::change_users)?;
        self.step("kill -9 of the primaries", operations::kill_primaries)?;
        let combination = self.system.combination;
        // A lossless group cannot become passive.
        if combination.has(Feature::Passive) && !combination.has(Feature::Lossless) {
            self.step("a switchover between regions", operations::swap_regions)?;
        }
        let mut usage = Vec::new();
        for round in 0..rounds {
            self.step("maintenance", |system| operations::maintain(system, round))?;
            usage.push(Usage::measure(&mut self.system)?);
        }
        resources::check_level(&usage)?;
        checks::features_are_in_use(&self.system)?;
        operations::restart_all(&mut self.system).during(|| "kill -9 of all servers".to_owned())?;
        self.step("a restart of all servers", |_| Ok(()))?;
        match &self.backup {
            Some(backup) => {
                backup.restore(&self.system, &self.workload).during(|| "restore".to_owned())
            }
            None => Ok(()),
        }
    }

    /// Runs `operation` while the clients write, and then checks the servers.
    fn step(&mut self, name: &str, operation: impl FnOnce(&mut System) -> Outcome) -> Outcome {
        let Scenario { system, workload, .. } = self;
        workload.during(|| operation(system)).during(|| name.to_owned())?;
        checks::all(system, workload).during(|| format!("after {name}"))?;
        println!("  {name}: {workload}");
        Ok(())
    }
}
