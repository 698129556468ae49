//! Measures client latency with and without background work on the server, for `--handshakes` and `--long-script`.
//!
//! A thread with real-time priority sends evenly spaced requests and sleeps in between, like a client on another host.
//! The result therefore reflects the server, even if the server uses both CPUs.

use super::Plan;
use super::generator::Generator;
use super::report::{Sample, check_target, float, median};
use harness::failure::{Failure, Outcome};
use harness::run;
use harness::verdicts::Verdicts;
use rustix::thread::gettid;
use std::process::Command;
use std::thread;

/// Requests per second.
pub const RATE: u64 = 5_000;
/// The maximum ratio of the p99 latency to its baseline.
const TARGET: f64 = 2.0;

/// The latencies of one server, with one sample per round.
#[derive(Clone, Debug, Default)]
pub struct Latencies {
    /// Samples without background work.
    pub usual: Vec<Sample>,
    /// Samples with background work.
    pub under_load: Vec<Sample>,
}

impl Latencies {
    /// Formats p50 and p99 of both series as two table cells.
    pub fn shown(&self) -> String {
        let of = |samples: &[Sample]| {
            let middle = |metric: fn(&Sample) -> u64| {
                median(&samples.iter().map(|one| float(metric(one))).collect::<Vec<_>>())
            };
            format!("{:.0}, {:.0}", middle(|one| one.p50_us), middle(|one| one.p99_us))
        };
        format!("{} | {}", of(&self.usual), of(&self.under_load))
    }

    /// Checks the p99 target against the median of the per-round ratios. The two samples of a round are consecutive.
    pub fn check_target(&self, verdicts: &mut Verdicts, what: &str) {
        let pairs = self.under_load.iter().zip(&self.usual);
        let ratios: Vec<_> = pairs
            .map(|(under_load, usual)| float(under_load.p99_us) / float(usual.p99_us))
            .collect();
        check_target(verdicts, &format!("bench: p99 {what} vs baseline"), median(&ratios), TARGET);
    }
}

/// Measures one round.
///
/// # Errors
/// Returns an error if the server sends an unexpected reply or real-time priority is not permitted.
pub fn measure(generator: &mut Generator, plan: Plan) -> Outcome<Sample> {
    let body = || -> Outcome<Sample> {
        let id = gettid().to_string();
        run::output(Command::new("chrt").args(["--fifo", "--pid", "1", &id]))?;
        generator.run_paced(plan.warm_ms, RATE, true)?;
        generator.reset();
        let elapsed_us = generator.run_paced(plan.window_ms, RATE, true)?;
        Ok(generator.sample(elapsed_us, 0))
    };
    thread::scope(|scope| {
        scope.spawn(body).join().map_err(|_| Failure::new("the generator panicked"))?
    })
}
