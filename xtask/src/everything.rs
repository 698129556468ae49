//! `cargo xtask test` runs all tests and short runs of the main suites; `cargo xtask soak` runs the rest.
//!
//! Tests mostly wait, while compilers and the simulator are CPU-bound. So the release build runs at the lowest priority
//! during the unit and integration tests, and clippy and the simulator run during the tests of that build. A failure
//! does not stop the run.

use crate::suites::{self, Suite};
use crate::tidy;
use crate::variants::VariantRun;
use harness::build::{self, TestBinary};
use harness::failure::{Failure, Outcome, ensure};
use harness::jobs::{self, Job, Report};
use harness::verdicts::Verdicts;
use harness::{parallel, run, setup, variant};
use std::path::PathBuf;
use std::{env, thread};

/// The name of the long run that repeats the unit tests with more cases of each property.
const PROPERTIES: &str = "properties";
/// The number of cases of each property in that run.
const PROPERTY_CASES: &str = "2000";

/// The options of `cargo xtask soak`.
#[derive(clap::Args)]
pub struct SoakArguments {
    /// The suites to run, instead of all
    suites: Vec<String>,
    /// List the suites
    #[arg(long)]
    list: bool,
    /// For the variants of the wire, crash and memory suites: the binary under test, instead of a build
    #[arg(long, value_name = "PATH")]
    program: Option<PathBuf>,
    /// For the same variants: the arguments that select tests, such as a name or `--only WORKLOAD`
    #[arg(last = true)]
    selection: Vec<String>,
}

/// Returns the number of test binaries or suites that run concurrently.
pub fn test_concurrency() -> usize {
    parallel::cores() + 1
}

/// Runs `cargo xtask test`. With `skip_quick`, omits the tests of `cargo test --workspace`.
///
/// # Errors
/// Returns an error if a test fails.
pub fn test(skip_quick: bool) -> Outcome {
    let mut verdicts = Verdicts::default();
    let xtask = env::current_exe()?;
    verdicts.step("tidy", tidy::check);
    let mut tests = Vec::new();
    verdicts.step("development build, setup", |verdicts| {
        with_background(vec![Job::new("setup", &xtask, &["setup"])], verdicts, |verdicts| {
            tests = build::tests()?;
            tests.retain(|test| !(skip_quick && test.is_quick));
            crate::r#gen::check(verdicts);
            Ok(())
        })
        .map(drop)
    });
    verdicts.step("audit", |verdicts| crate::audit::check(verdicts, false));
    // Unoptimized servers would keep the cores busy throughout the slow wire tests, and leave no time for the builds.
    let (slow_wire_tests, tests): (Vec<_>, Vec<_>) =
        tests.into_iter().partition(TestBinary::is_slow_wire);
    let mut is_released = false;
    verdicts.step("unit and integration tests, release build", |verdicts| {
        let release = Job::background("release build", "cargo", &build::RELEASE);
        let jobs = tests.iter().map(TestBinary::job).collect();
        is_released = with_background(vec![release], verdicts, |verdicts| {
            jobs::run_all(jobs, test_concurrency(), verdicts);
            Ok(())
        })?;
        Ok(())
    });
    verdicts.step("slow wire tests, suites, simulator, clippy", |verdicts| {
        ensure(is_released, || "not run because the release build failed".to_owned())?;
        let simulation = ["simulate", "--short", "--regions", "100"];
        let mut background = vec![Job::background("simulator", &xtask, &simulation)];
        match tidy::component("clippy") {
            Ok(()) => background.extend(
                build::CLIPPY.map(|(name, arguments)| Job::background(name, "cargo", &arguments)),
            ),
            missing => verdicts.outcome("clippy", missing),
        }
        let jobs = suites::SHORT.iter().map(|suite| suite.job()).collect::<Outcome<_>>()?;
        with_background(background, verdicts, |verdicts| {
            for mut job in slow_wire_tests.iter().map(TestBinary::job) {
                job.command.env(variant::PROGRAM, build::release_server());
                job.run().record(verdicts);
            }
            for suite in suites::SHORT_SERIAL {
                suite.job()?.run().record(verdicts);
            }
            jobs::run_all(jobs, test_concurrency(), verdicts);
            Ok(())
        })
        .map(drop)
    });
    verdicts.finish()
}

/// Runs the `background` jobs one after another while `foreground` runs. Returns whether they all succeeded.
fn with_background(
    background: Vec<Job>,
    verdicts: &mut Verdicts,
    foreground: impl FnOnce(&mut Verdicts) -> Outcome,
) -> Outcome<bool> {
    let (outcome, reports) = thread::scope(|scope| {
        let reports = scope.spawn(|| background.into_iter().map(Job::run).collect::<Vec<_>>());
        (foreground(verdicts), reports.join())
    });
    let reports = reports.map_err(|_| Failure::new("the thread of a background job panicked"))?;
    let is_success = reports.iter().all(Report::is_success);
    for report in reports {
        report.record(verdicts);
    }
    outcome.map(|()| is_success)
}

/// Runs `cargo xtask soak`.
///
/// # Errors
/// Returns an error if a suite is unknown or fails.
pub fn soak(arguments: &SoakArguments) -> Outcome {
    let SoakArguments { suites: names, list, program, selection } = arguments;
    if *list {
        println!("{PROPERTIES:<28}the unit tests with {PROPERTY_CASES} cases of each property");
        for Suite { name, arguments } in suites::LONG {
            println!("{name:<28}{arguments}");
        }
        for run in VariantRun::all() {
            println!("{:<28}{}", run.name(), run.description());
        }
        return Ok(());
    }
    let is_variant = |name: &String| VariantRun::all().any(|run| run.name() == *name);
    let has_only_variants = !names.is_empty() && names.iter().all(is_variant);
    ensure(has_only_variants || program.is_none() && selection.is_empty(), || {
        "--program and arguments after -- apply only to variants, such as wire-epoll; see --list"
            .to_owned()
    })?;
    for name in names {
        let is_known = name == PROPERTIES
            || is_variant(name)
            || suites::LONG.iter().any(|suite| suite.name == name);
        ensure(is_known, || format!("unknown suite \"{name}\"; see --list"))?;
    }
    let is_selected = |name: &str| names.is_empty() || names.iter().any(|other| other == name);
    let mut verdicts = Verdicts::default();
    setup::everything(&mut verdicts);
    if is_selected(PROPERTIES) {
        verdicts.step(PROPERTIES, properties);
    }
    if !has_only_variants {
        run::loudly("cargo", &build::RELEASE)?;
    }
    for suite in suites::LONG.iter().filter(|suite| is_selected(suite.name)) {
        verdicts.step(suite.name, |verdicts| {
            suite.job()?.run().record(verdicts);
            Ok(())
        });
    }
    for run in VariantRun::all().filter(|run| is_selected(&run.name())) {
        verdicts.step(&run.name(), |verdicts| run.run(program.as_deref(), selection, verdicts));
    }
    verdicts.finish()
}

fn properties(verdicts: &mut Verdicts) -> Outcome {
    let mut jobs: Vec<Job> = build::tests()?.iter().map(TestBinary::job).collect();
    for job in &mut jobs {
        job.command.env("PROPTEST_CASES", PROPERTY_CASES);
    }
    jobs::run_all(jobs, test_concurrency(), verdicts);
    Ok(())
}
