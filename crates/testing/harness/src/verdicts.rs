//! Prints passed, failed and skipped checks as they complete, and a summary at the end.

use crate::failure::{Outcome, ensure};
use base::clock;
use std::fmt;
use std::ops::AddAssign;

/// Returns whether a missing prerequisite is a failure, which `CI=true` selects.
pub fn is_ci() -> bool {
    std::env::var_os("CI").is_some_and(|value| value == "true")
}

/// Numbers of tests by result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Tests that passed.
    pub passed: u64,
    /// Tests that failed.
    pub failed: u64,
    /// Tests that this host cannot run.
    pub skipped: u64,
}

impl Counts {
    /// Reads the closing line of a task (`8 passed, 0 failed, 1 skipped`) or of a test binary
    /// (`test result: ok. 8 passed; 0 failed; 1 ignored; ...`).
    pub fn parse(line: &str) -> Option<Counts> {
        let (line, skipped) = match line.strip_prefix("test result: ") {
            Some(rest) => (rest.split_once(". ")?.1, " ignored"),
            None => (line, " skipped"),
        };
        let mut parts = line.split([',', ';']);
        let mut next = |label| parts.next()?.trim().strip_suffix(label)?.parse().ok();
        Some(Counts { passed: next(" passed")?, failed: next(" failed")?, skipped: next(skipped)? })
    }
}

impl AddAssign for Counts {
    fn add_assign(&mut self, other: Counts) {
        self.passed += other.passed;
        self.failed += other.failed;
        self.skipped += other.skipped;
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Counts { passed, failed, skipped } = self;
        write!(formatter, "{passed} passed, {failed} failed, {skipped} skipped")
    }
}

/// The counts so far, and the names of the failed and skipped checks.
#[derive(Default)]
pub struct Verdicts {
    counts: Counts,
    failed: Vec<String>,
    skipped: Vec<String>,
    /// The name and the duration in seconds of each step.
    steps: Vec<(String, u64)>,
}

impl Verdicts {
    /// Records the check `name` as passed, failed, or skipped because of a missing prerequisite.
    pub fn outcome(&mut self, name: &str, outcome: Outcome) {
        match outcome {
            Ok(()) => {
                self.counts.passed += 1;
                println!("ok      {name}");
            }
            Err(failure) => {
                let is_missing = failure.is_missing();
                println!("{}  {name}: {failure}", if is_missing { "skipped" } else { "FAILED" });
                let text = failure.to_string();
                let line = format!("{name}: {}", text.lines().next().unwrap_or_default());
                if is_missing {
                    self.counts.skipped += 1;
                    self.skipped.push(line);
                } else {
                    self.counts.failed += 1;
                    self.failed.push(line);
                }
            }
        }
    }

    /// Records a check that passes if it has no findings.
    pub fn findings(&mut self, name: &str, findings: &[String]) {
        for finding in findings {
            println!("  {finding}");
        }
        let count = findings.len();
        self.outcome(name, ensure(count == 0, || format!("{count} findings")));
    }

    /// Adds the counts of a program that counts its own tests.
    pub fn counted(&mut self, name: &str, counts: Counts) {
        println!("{}  {name}: {counts}", if counts.failed == 0 { "ok    " } else { "FAILED" });
        self.counts += counts;
        for (count, names) in
            [(counts.failed, &mut self.failed), (counts.skipped, &mut self.skipped)]
        {
            if count > 0 {
                names.push(format!("{name}: {count}"));
            }
        }
    }

    /// Runs `step` and prints its duration.
    pub fn step(&mut self, name: &str, step: impl FnOnce(&mut Verdicts) -> Outcome) {
        println!("--- {name}");
        let start = clock::monotonic();
        if let Err(failure) = step(self) {
            self.outcome(name, Err(failure));
        }
        let seconds = clock::monotonic().since(start).0 / 1000;
        println!("--- {name}: {seconds} s");
        self.steps.push((name.to_owned(), seconds));
    }

    /// Prints the duration of each step, the skipped and failed checks, and the counts on the last line.
    ///
    /// # Errors
    /// Returns an error if any check failed or, with `CI=true`, was skipped.
    pub fn finish(self) -> Outcome {
        if !self.steps.is_empty() {
            let total = ("total".to_owned(), self.steps.iter().map(|(_, seconds)| seconds).sum());
            println!("\nTime:");
            for (name, seconds) in self.steps.iter().chain([&total]) {
                println!("  {:>3} min {:>2} s  {name}", seconds / 60, seconds % 60);
            }
        }
        for (head, names) in [("Skipped", &self.skipped), ("Failed", &self.failed)] {
            if !names.is_empty() {
                println!("\n{head}:\n  {}", names.join("\n  "));
            }
        }
        println!("{}", self.counts());
        self.result(is_ci())
    }

    fn result(&self, is_ci: bool) -> Outcome {
        ensure(self.failed.is_empty(), String::new)?;
        ensure(!is_ci || self.skipped.is_empty(), || {
            "tests were skipped, which CI=true forbids; install their prerequisites".to_owned()
        })
    }

    /// Returns the counts so far.
    pub fn counts(&self) -> Counts {
        self.counts
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::failure::{During, Failure};

    #[test]
    fn a_missing_prerequisite_counts_as_skipped() {
        let mut verdicts = Verdicts::default();
        verdicts.outcome("one", Ok(()));
        let missing: Outcome = Err(Failure::new("no network").missing());
        verdicts.outcome("two", missing.during(|| "fetch".to_owned()));
        assert_eq!(verdicts.counts().to_string(), "1 passed, 0 failed, 1 skipped");
        verdicts.counted("three", Counts { passed: 4, failed: 2, skipped: 0 });
        assert_eq!(verdicts.counts().to_string(), "5 passed, 2 failed, 1 skipped");
        assert!(verdicts.finish().is_err());
    }

    #[test]
    fn counts_are_read_from_closing_lines_only() {
        let counts = Some(Counts { passed: 7, failed: 2, skipped: 1 });
        assert_eq!(Counts::parse("7 passed, 2 failed, 1 skipped"), counts);
        let line = "test result: FAILED. 7 passed; 2 failed; 1 ignored; 0 measured; 0 filtered out";
        assert_eq!(Counts::parse(line), counts);
        assert_eq!(Counts::parse("ok      inner: 7 passed, 2 failed, 1 skipped"), None);
        assert_eq!(Counts::parse("test parse ... ok"), None);
    }

    #[test]
    fn a_skipped_test_fails_the_run_only_in_ci() {
        let mut verdicts = Verdicts::default();
        verdicts.outcome("one", Err(Failure::new("no apt-get").missing()));
        assert!(verdicts.result(false).is_ok() && verdicts.result(true).is_err());
        let mut verdicts = Verdicts::default();
        verdicts.counted("one", Counts { passed: 1, failed: 0, skipped: 0 });
        assert!(verdicts.result(true).is_ok());
        verdicts.counted("two", Counts { passed: 1, failed: 0, skipped: 1 });
        assert!(verdicts.result(true).is_err());
    }
}
