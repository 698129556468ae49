//! `cargo xtask bench --production`: compares a primary and two replicas, each with an AOF, with the same group of
//! Redis 8.8 and of Valkey 9.1. Its second part measures the latency during background jobs ([`pauses`]).
//!
//! Nothing is pinned, and every server has its default threads. The groups take turns. Those that wait are idle instead
//! of suspended, because a server reacts to having been paused.

mod cases;
mod events;
mod group;
pub(crate) mod pauses;
mod results;

pub(crate) use self::results::{BASELINE_MEAN, MEAN, RATIOS};

use self::cases::{CASES, Case, Setup, Traffic};
use self::group::Group;
use self::results::{Results, Round, Row};
use super::broad::is_selected;
use super::{BenchContext, Plan, REDOUBT};
use harness::failure::{During, Failure, Outcome, ensure};
use harness::verdicts::Verdicts;
use std::{fs, thread};

/// Runs the benchmark, checks the targets and returns the report. If a workload fails, the others still run.
///
/// # Errors
/// Returns an error if `--only` matches no workload, or a workload fails.
pub fn measure(with: &BenchContext<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    let selected: Vec<_> = CASES.iter().filter(|case| is_selected(case.name, &with.only)).collect();
    ensure(!selected.is_empty(), || format!("--only {} matches no workload", with.only))?;
    let mut results = Results { labels: with.labels(), rows: Vec::new() };
    for cases in selected.chunk_by(|one, next| one.setup == next.setup) {
        let mut groups = Vec::new();
        for &case in cases {
            eprintln!("{}", case.name);
            match measure_case(with, &mut groups, case) {
                Ok(rounds) => results.rows.push(Row { case, rounds }),
                Err(failure) => {
                    verdicts.outcome(&format!("production: {}", case.name), Err(failure));
                    groups.clear();
                }
            }
        }
    }
    results.check_targets(verdicts);
    let text = with.plan.description() + &results.tables();
    // A mean over the remaining workloads must not reach the manual.
    ensure(results.rows.len() == selected.len(), || format!("a workload has failed\n\n{text}"))?;
    Ok(text)
}

/// Returns whether the workload `name` has replicas, and so is part of the means.
pub(crate) fn is_replicated(name: &str) -> bool {
    CASES.iter().any(|case| case.name == name && case.setup != Setup::Saturated)
}

/// Runs every workload that needs no other software once, and shuts the servers down gracefully.
pub(crate) fn train(with: &BenchContext<'_>) -> Outcome {
    for cases in CASES.chunk_by(|one, next| one.setup == next.setup) {
        let mut groups = start(with, cases[0].setup)?;
        for case in cases.iter().filter(|case| !matches!(case.traffic, Traffic::BullMq(_))) {
            measure_case(with, &mut groups, case).during(|| case.name.to_owned())?;
        }
        groups.swap_remove(REDOUBT).end()?;
    }
    Ok(())
}

/// Starts a group of each program in an empty directory. They start concurrently, because they mostly wait for timers.
fn start(with: &BenchContext<'_>, setup: Setup) -> Outcome<Vec<Group>> {
    let directory = with.directory.join("production");
    if directory.exists() {
        fs::remove_dir_all(&directory).during(|| format!("delete {}", directory.display()))?;
    }
    thread::scope(|scope| {
        let mut threads = Vec::new();
        for (index, (label, program)) in with.programs.iter().enumerate() {
            let directory = directory.join(index.to_string());
            let start = move || Group::start(program, &directory, setup).during(|| label.clone());
            threads.push(scope.spawn(start));
        }
        let panicked = |_| Failure::new("a thread panicked");
        threads.into_iter().map(|thread| thread.join().map_err(panicked)?).collect()
    })
}

/// Returns the rounds of each program. Starts the groups unless the previous workload has left them running.
fn measure_case(
    with: &BenchContext<'_>,
    groups: &mut Vec<Group>,
    case: &Case,
) -> Outcome<Vec<Vec<Round>>> {
    if groups.is_empty() {
        *groups = start(with, case.setup)?;
    }
    let label = |index: usize| move || with.programs[index].0.clone();
    let plan = case.plan(with.plan);
    for (index, group) in groups.iter_mut().enumerate() {
        group.prepare(case, plan.keys).during(label(index))?;
    }
    let mut rounds = vec![Vec::new(); groups.len()];
    for round in 0..plan.rounds {
        let plan = Plan { seed: plan.seed + round as u64, ..plan };
        for turn in 0..groups.len() {
            let index = (turn + round) % groups.len();
            rounds[index].push(groups[index].measure(case, plan).during(label(index))?);
        }
    }
    Ok(rounds)
}
