//! The `sim` binary: runs a range of seeds, and prints the results.

#![allow(clippy::print_stdout, reason = "the results are printed to stdout")]

use clap::Parser;
use sim::{Trace, active_active, cluster};
use std::collections::BTreeMap;
use std::io::{self, BufWriter};
use std::process::ExitCode;

/// Nearly every event allocates, so the allocator matters for speed.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Runs seeded simulations. Exits with 1 if an invariant is violated or a mutation is not detected.
#[derive(Debug, Parser)]
struct Campaign {
    #[command(subcommand)]
    subject: Subject,
    /// The first seed
    #[arg(long, global = true, default_value_t = 1)]
    seed: u64,
    /// The number of seeds
    #[arg(long, global = true, default_value_t = 1)]
    runs: u64,
    /// Break each of several rules in turn, and expect a violation within the seeds
    #[arg(long, global = true)]
    mutations: bool,
    /// Print every event
    #[arg(long, global = true)]
    trace: bool,
}

#[derive(Debug, clap::Subcommand)]
enum Subject {
    /// Deployments of the server binary
    #[cfg(all(target_arch = "x86_64", target_env = "gnu"))]
    Deployments {
        #[command(flatten)]
        options: sim::deployment::Options,
        /// Run each seed twice, and require identical system calls
        #[arg(long)]
        twice: bool,
        /// With --mutations, break only these rules
        #[arg(long, value_delimiter = ',', requires = "mutations")]
        only: Vec<sim::deployment::Mutation>,
    },
    /// The state machine of the cluster bus, with a model of Redis
    Clusters,
    /// The state machine of the cluster bus in a large cluster, which loses a zone and almost half of its primaries
    LargeCluster {
        /// The number of shards, each with one replica
        #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u16).range(5..=500))]
        shards: u16,
        /// The node timeout in milliseconds
        #[arg(long, default_value_t = 5_000, value_parser = clap::value_parser!(u64).range(500..))]
        node_timeout: u64,
    },
    /// The state machine of active-active replication
    ActiveActive,
    #[cfg(all(target_arch = "x86_64", target_env = "gnu"))]
    #[command(hide = true)]
    Launch { program: std::path::PathBuf, arguments: Vec<String> },
}

/// The violation of a run, and how often things have happened in it.
type Run = (Option<String>, BTreeMap<&'static str, u64>);

fn main() -> ExitCode {
    let campaign = Campaign::parse();
    let failures = match &campaign.subject {
        #[cfg(all(target_arch = "x86_64", target_env = "gnu"))]
        Subject::Deployments { options, twice, only } => {
            campaign.deployments(options, *twice, only)
        }
        Subject::Clusters => campaign.run(&cluster::Mutation::ALL, |seed, mutation| {
            let outcome = cluster::simulate(seed, mutation, campaign.trace());
            (outcome.violation, [("elections", outcome.elections)].into())
        }),
        &Subject::LargeCluster { shards, node_timeout } => campaign.run::<()>(&[], |seed, _| {
            let timeout = base::Millis(node_timeout);
            let outcome = cluster::simulate_large(seed, shards.into(), timeout, campaign.trace());
            (outcome.map(|report| println!("{report}")).err(), BTreeMap::new())
        }),
        Subject::ActiveActive => campaign.run(&active_active::Mutation::ALL, |seed, mutation| {
            let active_active::Outcome { violation, crashes, full_syncs, conflicts } =
                active_active::simulate(seed, mutation);
            (
                violation,
                [("crashes", crashes), ("full syncs", full_syncs), ("conflicts", conflicts)].into(),
            )
        }),
        #[cfg(all(target_arch = "x86_64", target_env = "gnu"))]
        Subject::Launch { program, arguments } => {
            let Err(error) = sim::launch(program, arguments);
            eprintln!("sim: cannot run {} under ptrace: {error}", program.display());
            1
        }
    };
    if failures == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

impl Campaign {
    fn trace(&self) -> Trace {
        if self.trace { Trace::to(BufWriter::new(io::stdout())) } else { Trace::none() }
    }

    #[cfg(all(target_arch = "x86_64", target_env = "gnu"))]
    fn deployments(
        &self,
        options: &sim::deployment::Options,
        twice: bool,
        only: &[sim::deployment::Mutation],
    ) -> usize {
        use sim::deployment::{Mutation, simulate};
        let mutations =
            if only.is_empty() { Mutation::selected_by(options) } else { only.to_vec() };
        self.run(&mutations, |seed, mutation| {
            let (options, symptom) =
                mutation.map_or((options.clone(), ""), |one| one.prepare(options));
            let mut outcome = simulate(&options, seed, self.trace());
            if twice && simulate(&options, seed, Trace::none()).hash != outcome.hash {
                outcome.violation = Some("differs in a second run".to_owned());
            }
            let violation = outcome.violation.filter(|what| what.contains(symptom));
            (violation.map(|what| format!("{:?} {what}", outcome.topology)), outcome.counts)
        })
    }

    /// Runs the seeds, and returns the number of violations or of undetected mutations.
    fn run<M: Copy + std::fmt::Debug>(
        &self,
        mutations: &[M],
        simulate: impl Fn(u64, Option<M>) -> Run,
    ) -> usize {
        let seeds = self.seed..self.seed + self.runs;
        let mut failures = 0;
        if self.mutations {
            for &mutation in mutations {
                let found =
                    seeds.clone().find_map(|seed| Some((seed, simulate(seed, Some(mutation)).0?)));
                failures += usize::from(found.is_none());
                match found {
                    Some((seed, what)) => println!("{mutation:?}: detected in seed {seed}: {what}"),
                    None => println!("{mutation:?}: NOT detected in {} runs", self.runs),
                }
            }
            return failures;
        }
        let mut totals = BTreeMap::new();
        for seed in seeds {
            let (violation, counts) = simulate(seed, None);
            if let Some(what) = violation {
                println!("seed {seed}: {what}");
                failures += 1;
            }
            for (name, count) in counts {
                *totals.entry(name).or_insert(0) += count;
            }
        }
        let totals: Vec<_> = totals.iter().map(|(name, count)| format!("{count} {name}")).collect();
        println!("{} runs, {failures} failed: {}", self.runs, totals.join(", "));
        failures
    }
}
