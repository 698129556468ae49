//! Active-active replication between real processes: convergence under faults, applications, upgrades and costs.

mod absence;
mod backup;
mod bullmq;
mod comparison;
mod costs;
mod deployment;
mod faults;
mod upgrades;
mod workloads;

use harness::failure::Outcome;
use harness::program::Program;
use harness::verdicts::Verdicts;

/// The options of the cases.
#[derive(Clone, Copy)]
pub(super) struct Plan<'a> {
    pub(super) program: &'a Program,
    /// The release that upgrades start from.
    pub(super) previous: Option<&'a Program>,
    pub(super) rounds: u64,
    pub(super) scale_percent: u64,
}

type Case = fn(Plan<'_>) -> Outcome;

const CASES: [(&str, Case); 15] = [
    ("active-pair-faults", |plan| faults::pair(plan.program, plan.rounds)),
    ("active-three-regions", |plan| faults::three_regions(plan.program, plan.rounds)),
    ("active-differential", |plan| crate::differential::regions(plan.program, plan.rounds)),
    ("active-backup", |plan| backup::into_redis(plan.program)),
    ("active-bullmq", |plan| bullmq::jobs(plan.program, plan.scale_percent)),
    ("active-bullmq-results", |plan| bullmq::results(plan.program)),
    ("active-absence", |plan| absence::sessions(plan.program, plan.scale_percent)),
    ("active-upgrade-files", |plan| upgrades::files(plan.program, plan.previous)),
    ("active-upgrade-rolling", |plan| upgrades::rolling(plan.program, plan.previous)),
    ("active-healing", |plan| costs::healing(plan.program)),
    ("active-lag", |plan| costs::lag(plan.program)),
    ("active-memory", |plan| costs::memory(plan.program)),
    ("active-cost-saturated", |plan| costs::saturated(plan.program, plan.scale_percent)),
    ("active-cost-large", |plan| costs::large(plan.program, plan.scale_percent)),
    ("active-cost-table", |plan| costs::table(plan.program, plan.scale_percent)),
];

/// Runs the cases whose names start with `only`. One that takes an hour runs only by its name.
pub(super) fn execute(plan: Plan<'_>, only: &str, verdicts: &mut Verdicts) {
    for (name, case) in CASES.into_iter().filter(|(name, _)| name.starts_with(only)) {
        if name == "active-absence" && only != name {
            continue;
        }
        verdicts.outcome(name, case(plan));
    }
}
