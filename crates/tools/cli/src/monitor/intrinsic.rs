//! `--intrinsic-latency`: measures the longest scheduling delay of the local host. It needs no server, and its result
//! is a lower bound for the worst-case latency of a server on this host.

use crate::console::Console;
use crate::interrupt::Interrupt;
use crate::session::CliError;
use base::clock;
use std::hint::black_box;
use std::time::Duration;

/// The iterations in one unit of work, which takes a few microseconds.
const STEPS: u32 = 1000;

/// Measures for `span`, or until Ctrl-C.
pub(crate) fn run(console: &mut Console, span: Duration) -> Result<(), CliError> {
    let interrupt = Interrupt::watch().ok();
    if let Some(interrupt) = &interrupt {
        interrupt.hold(true);
    }
    let span_us = u64::try_from(span.as_micros()).unwrap_or(u64::MAX);
    let began = clock::monotonic_us();
    let mut longest = 0;
    let mut runs = 0_u64;
    loop {
        let start = clock::monotonic_us();
        work();
        let end = clock::monotonic_us();
        runs += 1;
        if end - start > longest {
            longest = end - start;
            console.print(format!("Max latency so far: {longest} microseconds.\n"))?;
        }
        let is_ended = interrupt.as_ref().is_some_and(Interrupt::received);
        if is_ended || end - began > span_us {
            return Ok(console.print(summary(end - began, runs, longest))?);
        }
    }
}

fn work() {
    let mut sum = 0_u32;
    for step in 0..STEPS {
        sum = black_box(sum.rotate_left(5) ^ step);
    }
}

#[allow(clippy::cast_precision_loss, reason = "a few digits are shown")]
fn summary(span_us: u64, runs: u64, longest: u64) -> String {
    let average = span_us as f64 / runs as f64;
    format!(
        "\n{runs} total runs (avg latency: {average:.4} microseconds / {:.2} nanoseconds per run).\nWorst run took \
         {:.0}x longer than the average latency.\n",
        average * 1000.0,
        longest as f64 / average
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_matches_redis_cli() {
        assert_eq!(
            summary(1_000_000, 80_000, 250),
            "\n80000 total runs (avg latency: 12.5000 microseconds / 12500.00 nanoseconds per run).\n\
             Worst run took 20x longer than the average latency.\n"
        );
    }
}
