//! `--latency` and `--latency-history`: measure the round-trip time of PING, in milliseconds.
//!
//! On a terminal, one line is updated continuously. In a pipe, `--latency` measures for 1 s or the `-i` interval,
//! prints one line and exits; `--latency-history` prints a line for each sample.

use super::{SAMPLE_EVERY, query};
use crate::console::Console;
use crate::format::Output;
use crate::session::{CliError, Session};
use base::{Millis, clock};
use std::thread::sleep;
use std::time::Duration;

/// The default duration of a measurement in a pipe.
const MEASURED_FOR: Duration = Duration::from_secs(1);
/// The default period covered by one history line.
const HISTORY_LINE: Duration = Duration::from_secs(15);

/// The statistics of the samples so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Samples {
    min: u64,
    max: u64,
    sum: u64,
    count: u64,
}

impl Samples {
    fn add(&mut self, latency: u64) {
        self.min = if self.count == 0 { latency } else { self.min.min(latency) };
        self.max = self.max.max(latency);
        self.sum += latency;
        self.count += 1;
    }

    #[allow(clippy::cast_precision_loss, reason = "two decimals are shown")]
    fn text(self, output: Output) -> String {
        let Samples { min, max, sum, count } = self;
        let average = sum as f64 / count.max(1) as f64;
        match output {
            Output::Standard => {
                format!("min: {min}, max: {max}, avg: {average:.2} ({count} samples)")
            }
            Output::Raw => format!("{min} {max} {average:.2} {count}\n"),
            Output::Csv => format!("{min},{max},{average:.2},{count}\n"),
            Output::Json | Output::QuotedJson => format!(
                "{{\"min\": {min}, \"max\": {max}, \"avg\": {average:.2}, \"count\": {count}}}\n"
            ),
        }
    }
}

/// Measures latency. With `has_history`, starts a new line periodically.
pub(crate) fn run(
    session: &mut Session,
    console: &mut Console,
    has_history: bool,
) -> Result<(), CliError> {
    session.connect(console)?;
    let output = session.options.output;
    let interval = session.options.interval;
    let or = |usual: Duration| if interval.is_zero() { usual } else { interval };
    let millis = |span: Duration| u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
    let measured_for = millis(or(MEASURED_FOR));
    let line_for = millis(or(HISTORY_LINE));
    let mut samples = Samples::default();
    let mut began = clock::monotonic();
    loop {
        let sent = clock::monotonic();
        query(session, console, "PING")?;
        samples.add(clock::monotonic().since(sent).0);
        let text = samples.text(output);
        let passed = clock::monotonic().since(began);
        if output == Output::Standard {
            console.print(format!("\x1b[0G\x1b[2K{text}"))?;
        } else if has_history {
            console.print(text)?;
        } else if passed.0 > measured_for {
            return Ok(console.print(text)?);
        }
        if has_history && passed.0 > line_for {
            console.print(format!(" -- {:.2} seconds range\n", seconds(passed)))?;
            (samples, began) = (Samples::default(), clock::monotonic());
        }
        sleep(SAMPLE_EVERY);
    }
}

#[allow(clippy::cast_precision_loss, reason = "two decimals are shown")]
fn seconds(span: Millis) -> f64 {
    span.0 as f64 / 1000.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_are_shown_as_redis_cli_shows_them() {
        let mut samples = Samples::default();
        for latency in [2, 0, 21] {
            samples.add(latency);
        }
        for (output, expected) in [
            (Output::Standard, "min: 0, max: 21, avg: 7.67 (3 samples)"),
            (Output::Raw, "0 21 7.67 3\n"),
            (Output::Csv, "0,21,7.67,3\n"),
            (Output::Json, "{\"min\": 0, \"max\": 21, \"avg\": 7.67, \"count\": 3}\n"),
        ] {
            assert_eq!(samples.text(output), expected);
        }
    }
}
