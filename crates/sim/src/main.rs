//! `sim`: plays drawn worlds until so many failovers were completed, and prints what happened.

#![allow(clippy::print_stdout, reason = "the table is what the program is for")]

use sim::campaign::Campaign;
use sim::{Mutation, Outcome, Trace, cluster, play};
use std::io::{self, BufWriter};
use std::process::ExitCode;

/// A run allocates with nearly every event.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// A line of progress after so many runs.
const PROGRESS_RUNS: u64 = 250;

const HELP: &str = "sim [--failovers N] [--seed S] [--runs-from S] [--mutation NAME|all] [--trace]

  --failovers N      play until N failovers were completed (2000)
  --seed S           play this one seed, and print what became of it
  --runs-from S      the first seed of a campaign (1)
  --mutation NAME    break a rule on purpose, and expect it to be noticed: no-epoch-check,
                     vote-twice, vote-not-durable, promote-without-quorum, believe-first-answer,
                     ignore-holdings, ignore-news, stay-primary, keep-history, continue-anything,
                     continue-anywhere, skip-commands, or all of them
  --clusters N       play N clusters instead, from --runs-from on; or the one of --seed, or until a broken
                     rule is noticed: save-late, forget-votes, older-file, one-vote-for-all,
                     deaf-to-winners, serve-asleep, old-claims, forget-slots, or all of them
  --trace            with --seed: print every event

Exit code 1: an invariant did not hold, a broken rule was not noticed, or the faults were too few.";

/// What the command line asks for.
#[derive(Debug, Default)]
struct Wish {
    failovers: u64,
    seed: Option<u64>,
    first: u64,
    mutations: Vec<Mutation>,
    /// How many clusters, if it is about them.
    clusters: Option<u64>,
    cluster_mutations: Vec<cluster::Mutation>,
    trace: bool,
}

impl Wish {
    /// The trace of a single run.
    fn trace(&self) -> Trace {
        if self.trace { Trace::to(BufWriter::new(io::stdout())) } else { Trace::to(io::sink()) }
    }
}

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    if arguments.iter().any(|word| word == "--help" || word == "-h") {
        println!("{HELP}");
        return ExitCode::SUCCESS;
    }
    let wish = match parse(&arguments) {
        Ok(wish) => wish,
        Err(what) => {
            eprintln!("sim: {what}\n\n{HELP}");
            return ExitCode::from(2);
        }
    };
    let fine = match wish.seed {
        _ if wish.clusters.is_some() => play_clusters(&wish),
        Some(seed) => play_one(seed, &wish),
        None if wish.mutations.is_empty() => play_many(&wish),
        None => wish.mutations.iter().filter(|&&rule| !notices(rule, &wish)).count() == 0,
    };
    if fine { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn parse(arguments: &[String]) -> Result<Wish, String> {
    let mut wish = Wish { failovers: 2_000, first: 1, ..Wish::default() };
    let mut words = arguments.iter();
    while let Some(word) = words.next() {
        if word == "--trace" {
            wish.trace = true;
            continue;
        }
        let value = words.next().ok_or_else(|| format!("{word} wants a value"))?;
        let number = || value.parse().map_err(|_| format!("{word} wants a number, not {value}"));
        match word.as_str() {
            "--failovers" => wish.failovers = number()?,
            "--seed" => wish.seed = Some(number()?),
            "--runs-from" => wish.first = number()?,
            "--clusters" => wish.clusters = Some(number()?),
            "--mutation" if value == "all" => {
                wish.mutations = Mutation::ALL.to_vec();
                wish.cluster_mutations = cluster::Mutation::ALL.to_vec();
            }
            "--mutation" => {
                let (rule, of_cluster) = (Mutation::parse(value), cluster::Mutation::parse(value));
                if rule.is_none() && of_cluster.is_none() {
                    return Err(format!("no rule {value}"));
                }
                wish.mutations.extend(rule);
                wish.cluster_mutations.extend(of_cluster);
            }
            _ => return Err(format!("what is {word}?")),
        }
    }
    Ok(wish)
}

fn play_one(seed: u64, wish: &Wish) -> bool {
    let Outcome { violation, failovers, events, hash, .. } =
        play(seed, wish.mutations.first().copied(), wish.trace());
    println!("seed {seed}: {failovers} failovers, {events} events, trace hash {hash:016x}");
    if let Some(what) = &violation {
        println!("violation: {what}");
    }
    violation.is_none()
}

/// Clusters: one of them, many, or until broken rules are noticed.
fn play_clusters(wish: &Wish) -> bool {
    let count = wish.clusters.unwrap_or(0);
    if let Some(seed) = wish.seed {
        let rule = wish.cluster_mutations.first().copied();
        let outcome = cluster::play(seed, rule, wish.trace());
        println!("seed {seed}: {} elections, hash {:016x}", outcome.elections, outcome.hash);
        outcome.violation.iter().for_each(|what| println!("violation: {what}"));
        return outcome.violation.is_none();
    }
    let mut fine = true;
    for &rule in &wish.cluster_mutations {
        let found = (wish.first..wish.first + count).find_map(|seed| {
            Some((seed, cluster::play(seed, Some(rule), Trace::none()).violation?))
        });
        fine &= found.is_some();
        match found {
            Some((seed, what)) => println!("{}: caught in seed {seed}: {what}", rule.name()),
            None => println!("{}: NOT caught in {count} runs", rule.name()),
        }
    }
    if !wish.cluster_mutations.is_empty() {
        return fine;
    }
    let (mut elections, mut times) = (0, Vec::new());
    for seed in wish.first..wish.first + count {
        let outcome = cluster::play(seed, None, Trace::none());
        elections += outcome.elections;
        times.extend(outcome.healing_times);
        if let Some(what) = outcome.violation {
            println!("violation in seed {seed}: {what}");
            return false;
        }
    }
    times.sort_unstable();
    let longest = times.last().copied().unwrap_or(0);
    println!("{count} clusters, {elections} elections, at most {longest} ms to one map");
    true
}

fn play_many(wish: &Wish) -> bool {
    let started = base::clock::monotonic();
    let campaign = Campaign::run(wish.first, wish.failovers, None, |campaign| {
        if campaign.runs.is_multiple_of(PROGRESS_RUNS) {
            eprintln!("{} runs, {} failovers", campaign.runs, campaign.total.failovers);
        }
    });
    print!("{campaign}");
    println!("took                 {} ms", base::clock::monotonic().since(started));
    if let Some(what) = &campaign.total.violation {
        println!("violation in seed {}: {what}", campaign.total.seed);
        return false;
    }
    let weakness = campaign.weakness();
    if let Some(what) = &weakness {
        println!("{what}");
    }
    weakness.is_none() && campaign.total.failovers >= wish.failovers
}

/// True if a broken rule is noticed within the failovers.
fn notices(rule: Mutation, wish: &Wish) -> bool {
    let campaign = Campaign::run(wish.first, wish.failovers, Some(rule), |_| {});
    let (name, total) = (rule.name(), &campaign.total);
    match &total.violation {
        Some(what) => {
            let (failovers, seed) = (total.failovers, total.seed);
            println!("{name}: caught after {failovers} failovers, seed {seed}: {what}");
        }
        None => println!("{name}: NOT caught in {} failovers", total.failovers),
    }
    total.violation.is_some()
}
