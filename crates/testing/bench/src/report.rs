//! Samples, statistics over the rounds, checks against targets, and the parts that all reports share.

use harness::failure::{Outcome, ensure};
use harness::run;
use harness::verdicts::Verdicts;
use std::process::Command;

/// One measurement.
#[derive(Clone, Copy, Debug)]
pub struct Sample {
    /// The number of replies.
    pub operations: u64,
    /// The duration of the measurement.
    pub elapsed_us: u64,
    /// The CPU time of all server threads.
    pub cpu_ns: u64,
    /// The median latency of a batch.
    pub p50_us: u64,
    /// The 99th percentile latency of a batch.
    pub p99_us: u64,
}

impl Sample {
    /// Returns the server's CPU time per operation in microseconds.
    pub fn cpu_us(&self) -> f64 {
        float(self.cpu_ns) / 1000.0 / float(self.operations)
    }

    /// Returns the operations per second.
    pub fn rate(&self) -> f64 {
        float(self.operations) * 1e6 / float(self.elapsed_us)
    }
}

/// Formats the first two lines of a table: the title of the row names, and one right-aligned column for each label.
pub fn table_header(title: &str, labels: &[&str]) -> String {
    format!("| {title} | {} |\n|---|{}\n", labels.join(" | "), "--:|".repeat(labels.len()))
}

/// Formats a row of a table.
pub fn table_row(name: &str, cells: impl IntoIterator<Item = String>) -> String {
    format!("| {name} | {} |\n", cells.into_iter().collect::<Vec<_>>().join(" | "))
}

/// Returns the first line that `command` prints with `--version`.
///
/// # Errors
/// Returns an error if the command cannot be started.
pub fn version(mut command: Command) -> Outcome<String> {
    let output = command.arg("--version").output();
    let output = output.map_err(|error| run::not_started(&command, &error))?;
    // twemproxy prints its version to standard error.
    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
    Ok(text.lines().next().unwrap_or_default().trim().to_owned())
}

/// Records the check `name`, which passes if the measured value does not exceed the target.
pub fn check_target(verdicts: &mut Verdicts, name: &str, metric: f64, target: f64) {
    let verdict = ensure(metric <= target, || format!("measured {metric:.2}"));
    verdicts.outcome(&format!("{name} at most {target}"), verdict);
}

/// Records the check `name`, which passes if the measured value reaches the target.
pub fn check_minimum(verdicts: &mut Verdicts, name: &str, metric: f64, target: f64) {
    let verdict = ensure(metric >= target, || format!("measured {metric:.2}"));
    verdicts.outcome(&format!("{name} at least {target}"), verdict);
}

/// Returns the geometric mean of `values`.
pub fn geometric_mean(values: impl ExactSizeIterator<Item = f64>) -> f64 {
    let count = float(values.len() as u64);
    (values.map(f64::ln).sum::<f64>() / count).exp()
}

/// Returns the median of `values`.
pub fn median(values: &[f64]) -> f64 {
    quartile(values, 2)
}

/// Returns the quartile `number` of `values`.
pub fn quartile(values: &[f64], number: usize) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    sorted.get(sorted.len() * number / 4).copied().unwrap_or(f64::NAN)
}

/// Converts an integer to a float.
#[allow(clippy::cast_precision_loss, reason = "reported values, far below 2^53")]
pub fn float(number: u64) -> f64 {
    number as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quartiles_and_means() {
        let values = [9.0, 1.0, 5.0, 2.0, 8.0];
        assert!((median(&values) - 5.0).abs() < 1e-9);
        assert!((quartile(&values, 1) - 2.0).abs() < 1e-9);
        assert!((geometric_mean([0.5, 8.0].into_iter()) - 2.0).abs() < 1e-9);
    }
}
