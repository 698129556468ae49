//! `cargo xtask test` runs everything in short amounts, `cargo xtask soak` in long ones.
//!
//! Cheap checks come first, so that most mistakes show early; nothing stops at a failure, so that one
//! run shows all of them. The last line of the output counts.

use crate::drill::{self, Plan};
use crate::failure::{Failure, Outcome, ensure};
use crate::program::Program;
use crate::verdicts::Verdicts;
use crate::{
    alerts, backups, bench, crash, interop, kubernetes, losses, programs, run, setup, tidy,
    workspace,
};
use base::clock;
use base::lock::{Mutex, Rank};
use std::collections::VecDeque;
use std::process::Command;
use std::thread::{self, ScopedJoinHandle};
use std::{env, iter};

/// How long `test` may take on two cores.
const TEST_MINUTES_MAX: u64 = 40;

/// Clusters, and failovers, that one process of the simulator plays.
const CLUSTERS_PART: u32 = 250;
const FAILOVERS_PART: u32 = 5_000;

/// How much is done.
struct Amount {
    failovers: u32,
    /// Whole clusters with their faults.
    clusters: u32,
    drills: u32,
    frozen_drills: u32,
    /// With a replica and a sentinel of stock's.
    mixed_drills: u32,
    /// Planned handovers under clients with the default settings of their libraries.
    handovers: u32,
    /// Whether groups are parted in every way, which takes minutes.
    parts_groups: bool,
    /// Kills under `appendfsync always`, beside those of interop.
    crashes: u32,
    /// Losses of a server with each kind of store for its backups.
    backups: u32,
    /// Whether groups get into every trouble that has an alert.
    fires_alerts: bool,
    /// Cases of each property; nothing leaves the default.
    property_cases: Option<&'static str>,
    /// In Kubernetes, only what is over in seconds.
    is_quick: bool,
}

/// In `test`.
const SHORT: Amount = Amount {
    failovers: 5_000,
    clusters: 2_000,
    drills: 20,
    frozen_drills: 2,
    mixed_drills: 0,
    handovers: 0,
    parts_groups: false,
    crashes: 0,
    backups: 0,
    fires_alerts: false,
    property_cases: None,
    is_quick: true,
};
/// In `soak`.
const LONG: Amount = Amount {
    failovers: 1_000_000,
    clusters: 20_000,
    drills: 1_000,
    frozen_drills: 5,
    mixed_drills: 100,
    handovers: 1_000,
    parts_groups: true,
    crashes: crash::LONG,
    backups: backups::LONG,
    fires_alerts: true,
    property_cases: Some("20000"),
    is_quick: false,
};

/// Every test, in short amounts.
///
/// # Errors
/// When one failed.
pub fn test() -> Outcome {
    let start = clock::monotonic();
    let mut verdicts = Verdicts::default();
    verdicts.step("tidy", tidy::check);
    verdicts.step("clippy", |verdicts| {
        tidy::lint(verdicts);
        Ok(())
    });
    verdicts.step("generated documents", |verdicts| {
        crate::r#gen::check(verdicts);
        Ok(())
    });
    verdicts.step("setup", |verdicts| {
        setup::everything(verdicts);
        Ok(())
    });
    verdicts.outcome("programs: stock's answers", programs::compare(false));
    verdicts.outcome("alerts: promtool's tests", alerts::check());
    verdicts
        .step("instructions", |verdicts| bench::instructions::test(&Program::redoubt()?, verdicts));
    amount(&SHORT, &mut verdicts);
    let minutes = clock::monotonic().since(start).0 / 60_000;
    println!("took {minutes} minutes of {TEST_MINUTES_MAX}");
    verdicts.finish()
}

/// What draws at random, in long amounts.
///
/// # Errors
/// When one failed.
pub fn soak() -> Outcome {
    let mut verdicts = Verdicts::default();
    setup::everything(&mut verdicts);
    amount(&LONG, &mut verdicts);
    verdicts.finish()
}

fn amount(amount: &Amount, verdicts: &mut Verdicts) {
    verdicts.step("cargo test", |verdicts| cargo_test(amount, verdicts));
    // Beside the program, so that what they share is built once.
    let sim = run::loudly("cargo", &["build", "--release", "-p", "sim", "-p", "redoubt"]);
    let simulated = thread::scope(|scope| {
        let simulated = scope.spawn(|| sim.and_then(|()| simulate(amount)));
        verdicts.step("interop", |verdicts| interop::play(&Program::redoubt()?, "", verdicts));
        verdicts.step("kubernetes", |verdicts| {
            verdicts.outcome("kubernetes", kubernetes::start(None, None, amount.is_quick));
            Ok(())
        });
        simulated.join()
    });
    verdicts.step("simulator", |verdicts| {
        for (name, outcome) in simulated.map_err(|_| Failure::new("a thread has panicked"))?? {
            verdicts.outcome(&name, outcome);
        }
        Ok(())
    });
    verdicts.step("losses", |verdicts| losses::play(&Program::redoubt()?, None, verdicts));
    if amount.crashes > 0 {
        verdicts.step("crash", |verdicts| {
            let outcome = crash::cycles_of(&Program::redoubt()?, amount.crashes, 2);
            verdicts.outcome("crash: kill -9 under load", outcome);
            Ok(())
        });
    }
    if amount.backups > 0 {
        verdicts.step("backups", |verdicts| {
            backups::play(&Program::redoubt()?, amount.backups, 1, verdicts);
            Ok(())
        });
    }
    if amount.fires_alerts {
        verdicts.step("alerts", |verdicts| {
            let fired = alerts::drill::play(&Program::redoubt()?);
            verdicts.outcome("alerts: each fires when it should", fired);
            Ok(())
        });
    }
    for (name, runs, freeze, mixed) in [
        ("drill", amount.drills, false, false),
        ("drill, links frozen", amount.frozen_drills, true, false),
        ("drill, with stock in the group", amount.mixed_drills, false, true),
    ] {
        if runs > 0 {
            verdicts.step(name, |verdicts| {
                let plan = Plan { runs, freeze, mixed, down_after_ms: 1000 };
                drill::drill(&Program::redoubt()?, plan, verdicts)
            });
        }
    }
    if amount.handovers > 0 {
        verdicts.step("handovers", |verdicts| {
            drill::handovers::play(&Program::redoubt()?, amount.handovers, verdicts)
        });
    }
    if amount.parts_groups {
        verdicts.step("partitions", |verdicts| {
            // In a process of its own, which enters a network of its own.
            let mut again = Command::new(env::current_exe()?);
            let parted = run::finish(again.args(["drill", "--partitions"]));
            verdicts.outcome("groups that are parted agree again", parted);
            Ok(())
        });
    }
}

/// Plays groups and clusters, in parts, so that all cores have something to do: in what others leave of them, who wait for
/// most of their time.
fn simulate(amount: &Amount) -> Outcome<Vec<(String, Outcome)>> {
    let program = workspace::target().join("release/sim");
    let mut parts = VecDeque::new();
    for (option, what, count, part) in [
        ("--clusters", "clusters", amount.clusters, CLUSTERS_PART),
        ("--failovers", "failovers", amount.failovers, FAILOVERS_PART),
    ] {
        let size = part.to_string();
        let broken = [option, &size, "--mutation", "all"].map(str::to_owned).to_vec();
        parts.push_back((format!("broken rules of {what} are noticed"), broken));
        // A run has two failovers or so: no seed is in two parts.
        for from in (0..count).step_by(part as usize) {
            let words = [option, &size, "--runs-from", &(from + 1).to_string()];
            let name = format!("{part} {what} from seed {} on", from + 1);
            parts.push_back((name, words.map(str::to_owned).to_vec()));
        }
    }
    let parts = Mutex::new(Rank::Leaf, parts);
    let play = || {
        let next = || parts.lock().pop_front();
        let played = iter::from_fn(next).map(|(name, words)| {
            let mut sim = Command::new("nice");
            sim.args(["-n", "19"]).arg(&program).args(words);
            (format!("simulator: {name}"), run::output(&mut sim).map(drop))
        });
        played.collect::<Vec<_>>()
    };
    let outcomes = thread::scope(|scope| {
        let threads = thread::available_parallelism().map_or(1, usize::from);
        let threads: Vec<_> = (0..threads).map(|_| scope.spawn(play)).collect();
        threads.into_iter().map(ScopedJoinHandle::join).collect::<Result<Vec<_>, _>>()
    });
    Ok(outcomes.map_err(|_| Failure::new("a thread has panicked"))?.concat())
}

/// Runs the workspace's tests and adds their counts to ours.
fn cargo_test(amount: &Amount, verdicts: &mut Verdicts) -> Outcome {
    let mut cargo = run::command("cargo", &["test", "--workspace", "--no-fail-fast"]);
    // Cargo shows what it compiles; the tests themselves are terse.
    cargo.args(["--", "--quiet"]);
    if let Some(cases) = amount.property_cases {
        cargo.env("PROPTEST_CASES", cases);
    }
    let (mut passed, mut failed) = (0, 0);
    let success = run::lines(&mut cargo, |line| {
        if let Some((ok, bad)) = counts(line) {
            (passed, failed) = (passed + ok, failed + bad);
        } else if !is_progress(line) {
            println!("{line}");
        }
    })?;
    verdicts.counted("cargo test", passed, failed);
    ensure(success || failed > 0, || "cargo test did not run to its end".to_owned())
}

/// The counts in a line such as `test result: ok. 8 passed; 0 failed; 0 ignored; ...`.
fn counts(line: &str) -> Option<(u64, u64)> {
    let (_, rest) = line.strip_prefix("test result: ")?.split_once(". ")?;
    let mut numbers = rest.split("; ").map_while(|part| part.split(' ').next()?.parse().ok());
    Some((numbers.next()?, numbers.next()?))
}

/// Lines of which a run has hundreds and that say nothing.
fn is_progress(line: &str) -> bool {
    line.is_empty()
        || line.starts_with("running ")
        || line.chars().all(|c| c == '.' || c == ' ' || c == '/' || c.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_are_read_from_cargo() {
        let line = "test result: ok. 8 passed; 0 failed; 0 ignored; 0 measured; 0 filtered out";
        assert_eq!(counts(line), Some((8, 0)));
        assert_eq!(counts("test result: FAILED. 7 passed; 2 failed; 0 ignored"), Some((7, 2)));
        assert_eq!(counts("test parse ... ok"), None);
        assert!(is_progress("........ 87/120") && !is_progress("thread panicked"));
    }
}
