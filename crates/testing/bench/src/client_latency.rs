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
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

/// Requests per second.
const RATE: u64 = 5_000;
/// The timeout for the generator's thread to send its first request.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// Measures one round.
///
/// # Errors
/// Returns an error if the server sends an unexpected reply or real-time priority is not permitted.
pub fn measure(generator: &mut Generator, plan: Plan) -> Outcome<Sample> {
    let body = || -> Outcome<Sample> {
        take_priority()?;
        generator.run_paced(plan.warm_ms, RATE)?;
        generator.reset();
        let elapsed_us = generator.run_paced(plan.window_ms, RATE)?;
        Ok(generator.sample(elapsed_us, 0))
    };
    thread::scope(|scope| {
        scope.spawn(body).join().map_err(|_| Failure::new("the generator panicked"))?
    })
}

/// Sends `rate` requests per second while `work` runs. Without the permission for real-time priority, the latencies
/// include the generator's waits for a CPU.
///
/// # Errors
/// Returns an error if the server sends an unexpected reply or `work` fails.
pub fn measure_during(
    generator: &mut Generator,
    rate: u64,
    work: impl FnOnce() -> Outcome,
) -> Outcome {
    let has_ended = AtomicBool::new(false);
    let (started, has_started) = mpsc::channel();
    let body = || {
        if let Err(failure) = take_priority() {
            eprintln!("The load generator has normal priority: {failure}");
        }
        generator.measure_latency_while(rate, |sent| {
            if sent == 0 {
                // The receiver outlives this thread.
                let _ = started.send(());
            }
            !has_ended.load(Ordering::Relaxed)
        })
    };
    thread::scope(|scope| {
        let load = scope.spawn(body);
        let worked =
            has_started.recv_timeout(START_TIMEOUT).map_err(Failure::from).and_then(|()| work());
        has_ended.store(true, Ordering::Relaxed);
        load.join().map_err(|_| Failure::new("the generator panicked"))?.and(worked)
    })
}

/// Gives the calling thread real-time priority.
fn take_priority() -> Outcome {
    let id = gettid().to_string();
    run::output(Command::new("chrt").args(["--fifo", "--pid", "1", &id])).map(drop)
}
