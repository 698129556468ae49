//! `cargo xtask bench`: benchmarks Redoubt and Redis alternately on the same core.
//!
//! In most benchmarks, servers are pinned to CPU 0 with one event loop, and the load generator to CPU 1. Servers that are not being
//! measured are suspended with SIGSTOP. The metric is the server's CPU time per operation: the run time of all its
//! threads, from the scheduler statistics, divided by the number of replies. It does not depend on the speed of the
//! generator. Rounds are interleaved and aggregated, so that other activity on the host affects all servers equally.
//!
//! An option selects the benchmark (`BENCHMARKS`). `--write-docs` stores the results in `docs/benchmarks.md`.

#![allow(clippy::print_stdout, reason = "benchmarks print their results")]

mod broad;
mod bullmq;
mod client_latency;
mod comparisons;
mod cores;
mod document;
mod endpoint;
mod eviction;
mod failovers;
mod generator;
mod growth;
mod handshakes;
mod idle;
mod instructions;
mod joining;
mod large_cluster;
mod latency;
mod long_script;
mod lossless;
mod memory;
mod moves;
mod overheads;
mod persistence;
mod production;
mod report;
mod rounds;
mod saving;
mod search;
mod server;
mod syncing;
mod tier;
pub mod training;
mod turns;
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
/// The pipeline depths.
const PIPELINES: [usize; 2] = [1, 16];
/// The CPU of the servers.
const SERVER_CPU: usize = 0;
/// The CPU of the load generator.
const GENERATOR_CPU: usize = 1;
/// The index of the program under test.
const REDOUBT: usize = 0;
/// The index of the baseline program.
const REDIS: usize = 1;
/// The label of the program of `--baseline`.
const BASELINE_LABEL: &str = "Baseline";
/// The number of keys of each kind with `--quick`.
const QUICK_KEYS: u64 = 100_000;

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

/// The inputs of a benchmark.
pub struct BenchContext<'a> {
    /// Redoubt, Redis and any other programs, with their table labels.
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
    /// The command line, which is quoted in the report's header.
    pub argv: &'a [String],
}

/// A benchmark. Its name is the option that selects it, and that of its block, if any, in `docs/benchmarks.md`.
struct Benchmark {
    name: &'static str,
    keys: u64,
    run: Measure,
    help: &'static str,
}

type Measure = fn(&BenchContext<'_>, &mut Verdicts) -> Outcome<String>;

const fn row(name: &'static str, keys: u64, run: Measure, help: &'static str) -> Benchmark {
    Benchmark { name, keys, run, help }
}

/// All benchmarks. The first is the default.
#[rustfmt::skip]
const BENCHMARKS: [Benchmark; 32] = [
    row("bench", 1_000_000, comparisons::hot, "the CPU time per GET and SET"),
    row("production", 100_000, production::measure, "a primary and two replicas with an AOF, next to Redis 8.8 and Valkey 9.1"),
    row("broad", 100_000, broad::measure, "every command group, scripts and BullMQ, next to Redis 8.8 and Valkey 9.1"),
    row("growth", 5_000, growth::measure, "the time of every command, and the idle CPU time, at two data sizes"),
    row("cores", 1_000_000, cores::measure, "the serial share of a write, and a replica's apply rate"),
    row("commands", 1_000_000, comparisons::commands, "commands of the other data types"),
    row("scripts", 1_000_000, comparisons::scripts, "scripts"),
    row("long-script", 0, long_script::measure, "latency during a long script"),
    row("drivers", 1_000_000, comparisons::drivers, "epoll and io_uring"),
    row("loops", 1_000_000, comparisons::loops, "two event loops compared with one"),
    row("attached", 1_000_000, comparisons::attached, "with an append-only file and a replica"),
    row("encrypted", 1_000_000, comparisons::encrypted, "over TLS"),
    row("at-rest", 1_000_000, overheads::at_rest, "SET and SAVE with encryption at rest"),
    row("console", 10_000_000, overheads::console, "p99 latency while the console is open on 10 million keys"),
    row("handshakes", 100_000, handshakes::measure, "p99 latency while other clients connect over TLS"),
    row("latency", 1_000_000, latency::measure, "p99 latency at 50% of the maximum throughput"),
    row("idle", 1_000_000, idle::measure, "with many idle connections"),
    row("turns", 20_000_000, turns::measure, "the longest event loop iteration during inserts, expiry and deletion"),
    row("memory", 0, memory::measure, "bytes per key for each data type"),
    row("eviction", 0, eviction::measure, "the hit rates of the eviction policies, next to Redis 8.8 and Valkey 9.1"),
    row("types", 200_000, types::measure, "JSON, time series, filters and vector sets (--only json|ts|bf|vadd), next to REDIS8_MODULES"),
    row("search", 1_000_000, search::measure, "search in --keys documents and 10% as many vectors, next to tantivy and usearch (--only text,text-rewrites,knn,vector-rewrites,restart,latency)"),
    row("persistence", 2_000_000, persistence::measure, "the duration of SAVE and of loading"),
    row("saving", 2_000_000, saving::measure, "latency and memory growth during a background save"),
    row("syncing", 2_000_000, syncing::measure, "full sync time and replication lag"),
    row("joining", 1_000_000, joining::measure, "a replica joins a primary at 80% of its maximum write throughput"),
    row("failovers", 0, failovers::measure, "write downtime of a cluster shard after its primary is killed or its host is lost, next to Valkey 9.1"),
    row("large-cluster", 100_000, large_cluster::measure, "a cluster of --shards shards: formation, idle cost, tools and many failovers at once, next to Valkey 9.1"),
    row("lossless", 100_000, lossless::measure, "lossless mode next to appendfsync always, WAITAOF in Redis 8.8, and etcd"),
    row("tier", 2_000_000, tier::measure, "a dataset of 5 times maxmemory in tiered storage, next to kvrocks"),
    row("endpoint", 100_000, endpoint::measure, "pipelines through the endpoint of three shards, next to twemproxy with Redis 8.8"),
    row("moves", 1_000_000, moves::measure, "the time to migrate 1 million keys to another cluster node"),
];

/// The options of the task.
#[derive(clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    subject: Subject,
    /// Also measure the Redis-compatible server at this path
    #[arg(long)]
    against: Option<String>,
    /// With --production, also measure this other build of Redoubt
    #[arg(long, value_name = "PATH")]
    baseline: Option<PathBuf>,
    /// Do not build an optimized load generator; only for testing a benchmark
    #[arg(long, conflicts_with = "write_docs")]
    unoptimized: bool,
    /// Store the results in docs/benchmarks.md
    #[arg(long)]
    write_docs: bool,
    /// Use fewer rounds and keys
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
    /// The random seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The number of connections of --idle
    #[arg(long, default_value_t = 10_000)]
    connections: usize,
    /// The number of shards of --large-cluster, each with one replica
    #[arg(long, default_value_t = 60)]
    shards: usize,
    /// Only these datasets or workloads
    #[arg(long, default_value = "", hide_default_value = true)]
    only: String,
    #[command(flatten)]
    counts: instructions::CountOptions,
    #[command(flatten)]
    selection: Selection,
}

/// The selected benchmark. Each row of [`BENCHMARKS`] but the first is a flag, and the flags exclude each other.
struct Selection(&'static Benchmark);

impl clap::Args for Selection {
    fn augment_args(command: Command) -> Command {
        command.next_help_heading("Benchmarks").args(BENCHMARKS[1..].iter().map(|row| {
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
        let selected = BENCHMARKS[1..].iter().find(|row| matches.get_flag(row.name));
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
    if arguments.counts.instructions {
        return instructions::task(
            &arguments.subject,
            &arguments.counts,
            arguments.write_docs,
            argv,
        );
    }
    ensure(arguments.baseline.is_none() || arguments.selection.0.name == "production", || {
        "--baseline requires --production".to_owned()
    })?;
    if cfg!(debug_assertions) && !arguments.unoptimized {
        // An unoptimized load generator would be the bottleneck.
        let mut cargo = run::command("cargo", &["run", "--release", "--package", "xtask"]);
        return run::finish(cargo.arg("--").args(argv)).map_err(|_| Failure::new(""));
    }
    let measure = arguments.selection.0;
    let plan = plan(&arguments, measure)?;
    let Arguments {
        subject, against, baseline, write_docs, connections: idle, shards, only, ..
    } = arguments;
    if write_docs {
        document::require_block(measure.name)?;
    }
    let redoubt = subject.resolve()?;
    let mut programs = vec![(redoubt.label().to_owned(), redoubt)];
    match measure.name {
        "broad" | "cores" | "growth" | "lossless" | "search" | "tier" => {}
        "endpoint" => programs.push(("Redis 8.8".to_owned(), Peer::Redis8.program()?)),
        "failovers" | "large-cluster" => {
            programs.push(("Valkey 9.1".to_owned(), Peer::Valkey9.program()?));
        }
        "eviction" | "memory" | "production" => {
            programs.push(("Redis 8.8".to_owned(), Peer::Redis8.program()?));
            programs.push(("Valkey 9.1".to_owned(), Peer::Valkey9.program()?));
        }
        _ => programs.push(("Redis 7.0.15".to_owned(), Program::redis()?)),
    }
    if let Some(path) = against {
        programs.push((path.clone(), Program::at(Kind::Redis, Path::new(&path))?));
    }
    if let Some(path) = baseline {
        programs.push((BASELINE_LABEL.to_owned(), Program::at(Kind::Redoubt, &path)?));
    }
    let mut verdicts = Verdicts::default();
    let directory = workspace::scratch("bench")?;
    let measuring = BenchContext { programs: &programs, plan, idle, shards, only, directory, argv };
    let text = (measure.run)(&measuring, &mut verdicts)?;
    fs::remove_dir_all(&measuring.directory)?;
    println!("{text}");
    if write_docs {
        document::write_block(measure.name, &text)?;
    }
    verdicts.finish()
}

fn plan(arguments: &Arguments, measure: &Benchmark) -> Outcome<Plan> {
    let quick = arguments.quick;
    let (rounds, window_ms) = match (measure.name, quick) {
        ("broad", true) => (3, 100),
        ("broad", false) => (5, 200),
        ("production", true) => (3, 400),
        ("production" | "endpoint", false) => (5, 1000),
        ("cores", _) => (3, 500),
        ("large-cluster", false) => (1, 30_000),
        ("growth", _) => (3, 1000),
        ("tier", _) => (1, if quick { 1000 } else { 5000 }),
        ("at-rest" | "console" | "failovers", false) => (9, 500),
        ("lossless", false) => (7, 1000),
        ("search", true) => (1, 1000),
        ("search", false) => (3, 2000),
        (_, true) => (5, 400),
        (_, false) => (25, 500),
    };
    let keys = if quick { measure.keys.min(QUICK_KEYS) } else { measure.keys };
    let plan = Plan {
        rounds: arguments.rounds.unwrap_or(rounds),
        warm_ms: arguments.warm.unwrap_or(window_ms / 5),
        window_ms: arguments.window.unwrap_or(window_ms),
        keys: arguments.keys.unwrap_or(keys),
        seed: arguments.seed,
    };
    ensure(plan.rounds > 0 && plan.window_ms > 0, || {
        "--rounds and --window must be positive".to_owned()
    })?;
    Ok(plan)
}
