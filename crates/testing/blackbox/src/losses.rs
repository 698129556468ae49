//! `cargo xtask drill --losses`: scenarios in which Redis loses acknowledged writes, run against Redoubt too.
//!
//! A case starts servers and sentinels, injects a realistic fault, and reports what a client has lost. The cases run
//! concurrently, because they mostly wait.

mod failover;
mod startup;

use harness::deployment::Options;
use harness::failure::{Failure, Outcome, ensure};
use harness::program::Program;
use harness::verdicts::Verdicts;
use harness::workspace;
use std::path::Path;
use std::thread::{self, ScopedJoinHandle};

/// The result of a case.
pub struct Finding {
    /// The text in the table.
    text: String,
    /// Whether the result is acceptable.
    holds: bool,
}

impl Finding {
    /// Reports that `lost` of `all` acknowledged writes were lost. Only 0 is acceptable.
    fn lost(lost: usize, all: usize) -> Finding {
        let text =
            if lost == 0 { "nothing lost".to_owned() } else { format!("{lost} of {all} lost") };
        Finding { text, holds: lost == 0 }
    }
}

/// Runs a case with servers of a program, in its own directory.
type CaseFn = fn(&Program, &Path) -> Outcome<Finding>;

/// The name, description and function of each case.
const CASES: [(&str, &str, CaseFn); 7] = [
    (
        "woken",
        "a primary is suspended and replaced, and resumes with 1,000 writes in its socket; more writes follow",
        failover::woken,
    ),
    (
        "preferred",
        "writes are acknowledged by one replica (`WAIT 1`), the primary dies, the other replica has the better \
         `replica-priority`",
        failover::preferred,
    ),
    (
        "emptied",
        "a primary without persistence restarts before the failure is detected",
        startup::emptied,
    ),
    (
        "first-sync",
        "a primary dies while its replicas are in their first sync, and comes back after 3 s",
        startup::first_sync,
    ),
    (
        "append-only",
        "`appendonly yes` is added to the configuration of a server that has saved snapshots",
        startup::append_only,
    ),
    (
        "cut-off",
        "the only replica of a primary with `min-replicas-to-write 1` and `min-replicas-max-lag 1` is cut off",
        startup::cut_off,
    ),
    (
        "all-asleep",
        "all nodes are suspended for 3 s, and the primary does not resume",
        failover::all_asleep,
    ),
];

/// Runs every case with the program under test, and with Redis if it is given, and prints the table.
///
/// # Errors
/// Returns an error if a case's directory cannot be created. Failed cases are recorded in `verdicts`.
pub fn execute(redoubt: &Program, redis: Option<&Program>, verdicts: &mut Verdicts) -> Outcome {
    let theirs = redis.map(findings).transpose()?;
    let found = findings(redoubt)?;
    println!("\n| scenario | {}redoubt |", if theirs.is_some() { "Redis 7.0.15 | " } else { "" });
    println!("|---|{}---|", if theirs.is_some() { "---|" } else { "" });
    let mut theirs = theirs.map(Vec::into_iter);
    for ((name, what, _), finding) in CASES.iter().zip(found) {
        let baseline =
            theirs.as_mut().and_then(Iterator::next).map(|finding| shown(&finding) + " | ");
        println!("| {what} | {}{} |", baseline.unwrap_or_default(), shown(&finding));
        let judged = finding.and_then(|finding| ensure(finding.holds, || finding.text));
        verdicts.outcome(&format!("losses: {name}"), judged);
    }
    Ok(())
}

fn shown(finding: &Outcome<Finding>) -> String {
    finding.as_ref().map_or_else(ToString::to_string, |finding| finding.text.clone())
}

fn findings(program: &Program) -> Outcome<Vec<Outcome<Finding>>> {
    let label = program.label().replace(' ', "-");
    let directories =
        CASES.iter().map(|(name, ..)| workspace::scratch(&format!("losses-{label}-{name}")));
    let directories = directories.collect::<Outcome<Vec<_>>>()?;
    Ok(thread::scope(|scope| {
        let result = CASES.iter().zip(&directories).map(|((_, _, execute), directory)| {
            scope.spawn(move || -> Outcome<Finding> { execute(program, directory) })
        });
        let running: Vec<_> = result.collect();
        let ended = running.into_iter().map(ScopedJoinHandle::join);
        ended.map(|end| end.unwrap_or_else(|_| Err(Failure::new("a thread panicked")))).collect()
    }))
}

/// Returns the configuration of a group with Sentinel's default `failover-timeout`.
fn defaults() -> Options {
    Options { failover_timeout_ms: 180_000, ..Options::default() }
}
