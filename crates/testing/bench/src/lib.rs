//! `cargo xtask bench`: compares Redoubt with its peers, which take turns on the same host.
//!
//! Rounds are interleaved and aggregated, so that other activity on the host affects all servers equally. CPU time is the run
//! time of all threads of a server, from the scheduler statistics, so it does not depend on the speed of the load generator.
//!
//! An option selects the benchmark (`BENCHMARKS`). `--manual` runs those of `docs/benchmarks.md` and stores their results.

#![allow(clippy::print_stdout, reason = "benchmarks print their results")]

mod at_rest;
mod broad;
mod bullmq;
mod client_latency;
mod endpoint;
mod eviction;
mod failovers;
mod generator;
mod growth;
mod instructions;
mod large_cluster;
mod lossless;
mod manual;
mod memory;
mod production;
mod report;
mod search;
mod server;
mod syncing;
mod tier;
pub mod training;
mod types;
mod workload;

use clap::{Arg, ArgAction, ArgMatches, Command};
use harness::failure::{Failure, Outcome, ensure};
use harness::program::{Kind, Program};
use harness::setup::peers::Peer;
use harness::subject::Subject;
use harness::verdicts::Verdicts;
use harness::{run, workspace};
use std::fs;
use std::path::{Path, PathBuf};

/// The number of connections of the load generator.
const CONNECTIONS: usize = 50;
/// The CPU of the servers.
const SERVER_CPU: usize = 0;
/// The CPU of the load generator.
const GENERATOR_CPU: usize = 1;
/// The index of the program under test.
const REDOUBT: usize = 0;
/// The label of the program of `--baseline`.
const BASELINE_LABEL: &str = "Baseline";
/// The number of keys of each kind with `--quick`.
const QUICK_KEYS: u64 = 100_000;
/// The number of idle connections in the workloads that have some.
const IDLE_CONNECTIONS: usize = 10_000;

/// The duration and size of a benchmark.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    /// The number of rounds. Each round measures every server.
    pub rounds: usize,
    /// The warm-up time before each measurement.
    pub warm_ms: u64,
    /// The duration of each measurement.
    pub window_ms: u64,
    /// The number of keys of each kind.
    pub keys: u64,
    /// The seed for random key selection.
    pub seed: u64,
}

impl Plan {
    /// Formats the paragraph that precedes the tables of a report.
    fn description(self) -> String {
        let Plan { keys, rounds, window_ms, seed, .. } = self;
        format!("{keys} keys, {rounds} rounds of {window_ms} ms, seed {seed}.\n\n")
    }
}

/// The inputs of a benchmark.
pub struct BenchContext<'a> {
    /// Redoubt, the peers of the benchmark and any other programs, with their table labels.
    pub programs: &'a [(String, Program)],
    /// The duration and size of the benchmark.
    pub plan: Plan,
    /// The number of idle connections.
    pub idle: usize,
    /// The number of shards of a large cluster.
    pub shards: usize,
    /// A substring that selects datasets or workloads by name.
    pub only: String,
    /// The directory for the servers' files.
    pub directory: PathBuf,
}

impl BenchContext<'_> {
    /// Returns the labels of the programs.
    fn labels(&self) -> Vec<&str> {
        self.programs.iter().map(|(label, _)| label.as_str()).collect()
    }
}

/// A benchmark. Its name is the option that selects it, and that of its block in the manual.
struct Benchmark {
    name: &'static str,
    /// The servers that Redoubt is compared with.
    peers: &'static [Peer],
    /// The default plan, which is the one of the manual.
    plan: Plan,
    run: Measure,
    help: &'static str,
}

type Measure = fn(&BenchContext<'_>, &mut Verdicts) -> Outcome<String>;

const fn row(
    name: &'static str,
    peers: &'static [Peer],
    rounds: usize,
    window_ms: u64,
    keys: u64,
    run: Measure,
    help: &'static str,
) -> Benchmark {
    let plan = Plan { rounds, warm_ms: window_ms / 5, window_ms, keys, seed: 1 };
    Benchmark { name, peers, plan, run, help }
}

/// The index of the second part of the production benchmark, which has its own block in the manual.
const EVENTS: usize = 1;
const REDIS_AND_VALKEY: &[Peer] = &[Peer::Redis8, Peer::Valkey9];

/// All benchmarks, with their peers, rounds, milliseconds per measurement and keys. The first is the default.
#[rustfmt::skip]
const BENCHMARKS: [Benchmark; 15] = [
    row("production", REDIS_AND_VALKEY, 5, 1000, 100_000, production::measure, "A primary and two replicas with an AOF (the default); without --only, also --events"),
    row("events", REDIS_AND_VALKEY, 3, 3000, 2_000_000, production::pauses::measure, "Latency during snapshots, AOF rewrites, full syncs, expiry, eviction and KEYS, with --keys and 10 times as many"),
    row("memory", REDIS_AND_VALKEY, 1, 1000, 500_000, memory::measure, "Bytes per key for the data of applications and for each type, after a load and after an hour's worth of changes"),
    row("syncing", REDIS_AND_VALKEY, 3, 1500, 2_000_000, syncing::measure, "Full sync time and replication lag"),
    row("failovers", REDIS_AND_VALKEY, 5, 1000, 0, failovers::measure, "Write downtime of a cluster shard after its primary is killed or its host is lost"),
    row("lossless", &[Peer::Redis8], 5, 1000, 100_000, lossless::measure, "Lossless mode, compared with appendfsync always, WAITAOF and etcd"),
    row("broad", REDIS_AND_VALKEY, 3, 200, 100_000, broad::measure, "CPU time of every command group, scripts and BullMQ"),
    row("types", &[Peer::Redis8], 3, 1000, 200_000, types::measure, "JSON, time series, filters and vector sets (--only json|ts|bf|vadd), compared with REDIS8_MODULES"),
    row("search", &[], 3, 2000, 1_000_000, search::measure, "Search in --keys documents and 10% as many vectors, compared with tantivy and usearch (--only text,text-rewrites,knn,vector-rewrites,restart,latency)"),
    row("eviction", REDIS_AND_VALKEY, 1, 1000, 0, eviction::measure, "Hit rates of the eviction policies"),
    row("at-rest", &[], 9, 1000, 1_000_000, at_rest::measure, "SET and SAVE with encryption at rest"),
    row("endpoint", &[Peer::Redis8], 3, 1000, 100_000, endpoint::measure, "Pipelines through the endpoint of three shards, compared with twemproxy"),
    row("large-cluster", &[Peer::Valkey9], 1, 30_000, 100_000, large_cluster::measure, "A cluster of --shards shards: formation, idle cost, tools and many failovers at once"),
    row("tier", &[], 1, 5000, 2_000_000, tier::measure, "A dataset of 5 times maxmemory in tiered storage, compared with Kvrocks (--only reads|overwrites|recovery)"),
    row("growth", &[], 3, 1000, 5_000, growth::measure, "Check that no command takes quadratic time, and that an idle server uses little CPU time"),
];

impl Benchmark {
    /// Returns `subject` and the peers with their labels. Peers are fetched if necessary.
    fn programs(&self, subject: &Program) -> Outcome<Vec<(String, Program)>> {
        let label = if subject.kind == Kind::Redoubt { "Redoubt" } else { subject.label() };
        let mut programs = vec![(label.to_owned(), subject.clone())];
        for peer in self.peers {
            programs.push((peer.label().to_owned(), peer.program()?));
        }
        Ok(programs)
    }

    /// Runs the benchmark in an empty directory, and returns its report.
    fn execute(
        &self,
        programs: &[(String, Program)],
        size: &Size,
        only: &str,
        verdicts: &mut Verdicts,
    ) -> Outcome<String> {
        let context = BenchContext {
            programs,
            plan: size.plan(self.plan)?,
            idle: IDLE_CONNECTIONS,
            shards: size.shards.unwrap_or(large_cluster::SHARDS),
            only: only.to_owned(),
            directory: workspace::scratch("bench")?,
        };
        let text = (self.run)(&context, verdicts)?;
        fs::remove_dir_all(&context.directory)?;
        println!("{text}");
        Ok(text)
    }
}

/// The options of the task.
#[derive(clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    subject: Subject,
    /// Also measure the Redis-compatible server at this path
    #[arg(long, conflicts_with = "manual")]
    against: Option<String>,
    /// With --production or --events, also measure this other build of Redoubt; with --broad, compare only with it
    #[arg(long, value_name = "PATH", conflicts_with = "manual")]
    baseline: Option<PathBuf>,
    /// Run the benchmarks of docs/benchmarks.md, and store their results there; with another size, in a copy
    #[arg(long, group = "benchmark", conflicts_with = "kind")]
    manual: bool,
    /// Update the summary, the chart and the README from the results in the manual, without measuring
    #[arg(long, group = "benchmark")]
    summarize: bool,
    /// Only these comma-separated datasets or workloads; with --manual, only these benchmarks
    #[arg(long, default_value = "", hide_default_value = true)]
    only: String,
    #[command(flatten)]
    size: Size,
    #[command(flatten)]
    counts: instructions::CountOptions,
    #[command(flatten)]
    selection: Selection,
}

/// The options that make a run differ from that of the manual.
#[derive(clap::Args, Default, PartialEq, Eq)]
struct Size {
    /// Do not build an optimized load generator; only for testing a benchmark
    #[arg(long)]
    unoptimized: bool,
    /// Use fewer and shorter rounds, and fewer keys
    #[arg(long)]
    quick: bool,
    /// The number of rounds
    #[arg(long)]
    rounds: Option<usize>,
    /// The warm-up time before each measurement, in milliseconds
    #[arg(long)]
    warm: Option<u64>,
    /// The duration of each measurement, in milliseconds
    #[arg(long)]
    window: Option<u64>,
    /// The number of keys of each kind
    #[arg(long)]
    keys: Option<u64>,
    /// The random seed [default: 1]
    #[arg(long)]
    seed: Option<u64>,
    /// The number of shards of --large-cluster, each with one replica [default: 60]
    #[arg(long)]
    shards: Option<usize>,
}

impl Size {
    /// Applies the options to the default plan of a benchmark.
    fn plan(&self, mut plan: Plan) -> Outcome<Plan> {
        if self.quick {
            plan.rounds = plan.rounds.div_ceil(2);
            plan.window_ms = plan.window_ms * 2 / 5;
            plan.keys = plan.keys.min(QUICK_KEYS);
        }
        let window_ms = self.window.unwrap_or(plan.window_ms);
        let plan = Plan {
            rounds: self.rounds.unwrap_or(plan.rounds),
            warm_ms: self.warm.unwrap_or(window_ms / 5),
            window_ms,
            keys: self.keys.unwrap_or(plan.keys),
            seed: self.seed.unwrap_or(plan.seed),
        };
        ensure(plan.rounds > 0 && plan.window_ms > 0, || {
            "--rounds and --window must be positive".to_owned()
        })?;
        Ok(plan)
    }
}

/// The selected benchmark. Each row of [`BENCHMARKS`] is a flag, and the flags exclude each other.
struct Selection(&'static Benchmark);

impl clap::Args for Selection {
    fn augment_args(command: Command) -> Command {
        command.next_help_heading("Benchmarks").args(BENCHMARKS.iter().map(|row| {
            let flag = Arg::new(row.name).long(row.name).action(ArgAction::SetTrue);
            flag.help(row.help).group("benchmark")
        }))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Selection::augment_args(command)
    }
}

impl clap::FromArgMatches for Selection {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Selection, clap::Error> {
        let selected = BENCHMARKS.iter().find(|row| matches.get_flag(row.name));
        Ok(Selection(selected.unwrap_or(&BENCHMARKS[0])))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Selection::from_arg_matches(matches).map(|selection| *self = selection)
    }
}

/// Runs the task.
///
/// # Errors
/// Returns an error if a server fails to start or sends an unexpected reply, or Redoubt misses a target.
pub fn task(arguments: Arguments, argv: &[String]) -> Outcome {
    let Arguments { subject, against, baseline, only, size, counts, selection, .. } = arguments;
    if counts.instructions {
        return instructions::task(&subject, &counts);
    }
    if arguments.summarize {
        return manual::summarize(&workspace::root());
    }
    ensure(
        baseline.is_none() || ["production", "events", "broad"].contains(&selection.0.name),
        || "--baseline requires --production, --events or --broad".to_owned(),
    )?;
    if arguments.manual {
        // A misspelled name is reported before the build.
        manual::select(&only)?;
    }
    if cfg!(debug_assertions) && !size.unoptimized {
        // An unoptimized load generator would be the bottleneck.
        let mut cargo = run::command("cargo", &["run", "--release", "--package", "xtask"]);
        return run::finish(cargo.arg("--").args(argv)).map_err(|_| Failure::new(""));
    }
    let subject = subject.resolve()?;
    if arguments.manual {
        return manual::task(&subject, &size, &only);
    }
    let mut programs = selection.0.programs(&subject)?;
    if let Some(path) = against {
        programs.push((path.clone(), Program::at(Kind::Redis, Path::new(&path))?));
    }
    if let Some(path) = baseline {
        if selection.0.name == "broad" {
            programs.truncate(REDOUBT + 1);
        }
        programs.push((BASELINE_LABEL.to_owned(), Program::at(Kind::Redoubt, &path)?));
    }
    let mut verdicts = Verdicts::default();
    selection.0.execute(&programs, &size, &only, &mut verdicts)?;
    if selection.0.name == "production" && only.is_empty() {
        BENCHMARKS[EVENTS].execute(&programs, &size, &only, &mut verdicts)?;
    }
    verdicts.finish()
}
