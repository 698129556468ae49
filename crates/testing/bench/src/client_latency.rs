//! Measures client latency while the server does background work.
//!
//! A thread with real-time priority sends evenly spaced requests and sleeps in between, like a client on another host.
//! The result therefore reflects the server, even if the server uses both CPUs.

use super::Plan;
use super::generator::Generator;
use super::report::Sample;
use harness::failure::{Failure, Outcome};
use harness::run;
use rustix::thread::gettid;
use std::process::Command;
use std::thread;

/// Requests per second.
const RATE: u64 = 5_000;

/// Measures one round.
///
/// # Errors
/// Returns an error if the server sends an unexpected reply or real-time priority is not permitted.
pub fn measure(generator: &mut Generator, plan: Plan) -> Outcome<Sample> {
    let body = || -> Outcome<Sample> {
        let id = gettid().to_string();
        run::output(Command::new("chrt").args(["--fifo", "--pid", "1", &id]))?;
        generator.run_paced(plan.warm_ms, RATE)?;
        generator.reset();
        let elapsed_us = generator.run_paced(plan.window_ms, RATE)?;
        Ok(generator.sample(elapsed_us, 0))
    };
    thread::scope(|scope| {
        scope.spawn(body).join().map_err(|_| Failure::new("the generator panicked"))?
    })
}
