//! Active-active replication between real processes: convergence under faults, lag under load, and memory.

mod costs;
mod deployment;
mod faults;

use harness::failure::Outcome;
use harness::program::Program;
use harness::verdicts::Verdicts;

type Case = fn(&Program, u64) -> Outcome;

const CASES: [(&str, Case); 6] = [
    ("active-pair-faults", faults::pair),
    ("active-three-regions", faults::three_regions),
    ("active-differential", crate::differential::regions),
    ("active-healing", costs::healing),
    ("active-lag", costs::lag),
    ("active-memory", costs::memory),
];

/// Runs the cases whose names start with `only`.
pub(super) fn execute(program: &Program, rounds: u64, only: &str, verdicts: &mut Verdicts) {
    for (name, case) in CASES.into_iter().filter(|(name, _)| name.starts_with(only)) {
        verdicts.outcome(name, case(program, rounds));
    }
}
