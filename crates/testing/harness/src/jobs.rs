//! Runs test binaries, suites and builds as concurrent child processes, and counts their results.
//!
//! A job's output goes to a log file and is printed in one piece when the job exits, so that concurrent jobs do not
//! interleave. A job that hangs is stopped at a time limit and fails.

use crate::failure::{During, EXIT_SKIPPED, Failure, Outcome, ensure};
use crate::process::Process;
use crate::verdicts::{Counts, Verdicts};
use crate::{parallel, run, workspace};
use base::clock;
use std::ffi::OsStr;
use std::fs;
use std::path::Path;
use std::process::{Command, ExitStatus};

/// The timeout for a job. A release build in the background of other jobs takes longest.
const LIMIT_MS: u64 = 45 * 60_000;

/// A named command.
pub struct Job {
    /// The name in the output and in the log file's path.
    pub name: String,
    /// The command to run.
    pub command: Command,
}

/// The result of a job.
pub struct Report {
    name: String,
    seconds: u64,
    output: String,
    status: Outcome<ExitStatus>,
}

impl Job {
    /// Creates a job that runs `program` in the workspace root.
    pub fn new(name: &str, program: impl AsRef<OsStr>, arguments: &[&str]) -> Job {
        Job { name: name.to_owned(), command: run::command(program, arguments) }
    }

    /// Like [`Job::new`], at the lowest priority: the job uses only CPU time that the other jobs leave idle.
    pub fn background(name: &str, program: impl AsRef<OsStr>, arguments: &[&str]) -> Job {
        let mut job = Job::new(name, "nice", &["-n", "19"]);
        job.command.arg(program).args(arguments);
        job
    }

    /// Runs the job until it exits or reaches the time limit.
    pub fn run(self) -> Report {
        let start = clock::monotonic();
        let directory = self.name.replace(|c: char| !c.is_ascii_alphanumeric() && c != '_', "-");
        let log = workspace::scratch(&format!("jobs/{directory}")).map(|path| path.join("log"));
        let status = log.clone().and_then(|log| execute(self.command, &log));
        let output = log.ok().and_then(|log| fs::read(log).ok()).unwrap_or_default();
        Report {
            name: self.name,
            seconds: clock::monotonic().since(start).0 / 1000,
            output: String::from_utf8_lossy(&output).into_owned(),
            status,
        }
    }
}

fn execute(command: Command, log: &Path) -> Outcome<ExitStatus> {
    // SIGTERM first: a suite then stops the servers that it has started in other process groups.
    let mut process = Process::start(command, log)?.with_graceful_stop();
    process.wait(LIMIT_MS).during(|| "the job hangs".to_owned())
}

impl Report {
    /// Returns whether the job exited with status 0.
    pub fn is_success(&self) -> bool {
        self.status.as_ref().is_ok_and(ExitStatus::success)
    }

    /// Prints the job's output and adds its results to `verdicts`.
    pub fn record(self, verdicts: &mut Verdicts) {
        let mut counts = Counts::default();
        for line in self.output.lines() {
            match Counts::parse(line) {
                Some(more) => counts += more,
                None if is_progress(line) => {}
                None => println!("  {line}"),
            }
        }
        let name = format!("{} ({} s)", self.name, self.seconds);
        let exited = self.status.and_then(|status| {
            if status.code() == Some(EXIT_SKIPPED.into()) {
                return Err(Failure::new(skip_reason(&self.output)).missing());
            }
            // A job that has counted its failures is expected to exit with an error.
            ensure(status.success() || counts.failed > 0, || status.to_string())
        });
        if counts != Counts::default() {
            verdicts.counted(&name, counts);
        }
        if counts == Counts::default() || exited.is_err() {
            verdicts.outcome(&name, exited);
        }
    }
}

/// Runs `jobs`, at most `concurrency` at a time, and records each result when the job exits.
pub fn run_all(jobs: Vec<Job>, concurrency: usize, verdicts: &mut Verdicts) {
    parallel::run(jobs, concurrency, Job::run, |report| report.record(verdicts));
}

/// Returns the first line of the error of a task, which can have several, or else the last line.
fn skip_reason(output: &str) -> &str {
    let error = output.lines().rfind(|line| line.starts_with("xtask "));
    error.or_else(|| output.lines().next_back()).unwrap_or_default()
}

/// Returns whether `line` only shows the progress of a test binary or of cargo.
fn is_progress(line: &str) -> bool {
    let line = line.trim_start();
    ["running ", "Compiling ", "Checking ", "Doc-tests ", "all doctests ran in "]
        .iter()
        .any(|prefix| line.starts_with(prefix))
        || line.chars().all(|c| c == '.' || c == ' ' || c == '/' || c.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(name: &str, script: &str, passed: u64, failed: u64, skipped: u64) {
        let mut verdicts = Verdicts::default();
        Job::new(&format!("self-test {name}"), "sh", &["-c", script]).run().record(&mut verdicts);
        let counts = verdicts.counts();
        assert_eq!(
            (counts.passed, counts.failed, counts.skipped),
            (passed, failed, skipped),
            "{script}"
        );
    }

    #[test]
    fn a_job_without_counts_is_one_test() {
        check("passes", "true", 1, 0, 0);
        check("fails", "exit 1", 0, 1, 0);
        check("skips", "echo no network; exit 77", 0, 0, 1);
    }

    #[test]
    fn a_skipped_job_reports_the_start_of_its_error() {
        assert_eq!(
            skip_reason("ok\nxtask manual: requires root\ndetails\n\n"),
            "xtask manual: requires root"
        );
        assert_eq!(skip_reason("ok\nno network\n"), "no network");
    }

    #[test]
    fn a_job_that_counts_its_tests_contributes_the_counts() {
        check("counts", "echo '3 passed, 0 failed, 2 skipped'", 3, 0, 2);
        check("counts failures", "echo '3 passed, 2 failed, 0 skipped'; exit 1", 3, 2, 0);
    }

    #[test]
    fn a_job_that_dies_after_passing_tests_fails() {
        check("dies", "echo 'test result: ok. 8 passed; 0 failed; 0 ignored'; kill -9 $$", 8, 1, 0);
    }
}
