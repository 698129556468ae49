//! Per-command statistics from INFO: calls, time, failures and latency percentiles.

use crate::page::Page;
use client::info::column;
use std::collections::BTreeMap;

/// Accumulates per-command statistics. INFO lists the percentiles in a later section than the calls, and a summary
/// needs both.
#[derive(Debug, Default)]
pub(super) struct Commands {
    /// The number of calls and the total microseconds, by command.
    calls: BTreeMap<String, (f64, f64)>,
    /// The percentiles and their latencies in microseconds, by command.
    latencies: BTreeMap<String, Vec<(f64, f64)>>,
}

impl Commands {
    /// Processes a `cmdstat_NAME` line.
    pub(super) fn count(&mut self, page: &mut Page, field: &str, value: &str) {
        let Some(name) = field.strip_prefix("cmdstat_") else { return };
        let number = |name| column(value, name).and_then(|number| number.parse::<f64>().ok());
        let Some((calls, usec)) = number("calls").zip(number("usec")) else { return };
        let labels = [("cmd", name)];
        page.counter("commands_total", calls, &labels);
        page.counter("commands_duration_seconds_total", usec / 1e6, &labels);
        if let Some((rejected, failed)) = number("rejected_calls").zip(number("failed_calls")) {
            page.counter("commands_rejected_calls_total", rejected, &labels);
            page.counter("commands_failed_calls_total", failed, &labels);
        }
        if let Some(slow) = number("slowlog_count") {
            let ms = |name| number(name).unwrap_or_default() / 1e3;
            page.counter("commands_slowlog_total", slow, &labels);
            let sum = ms("slowlog_time_ms_sum");
            page.counter("commands_slowlog_duration_seconds_total", sum, &labels);
            let most = ms("slowlog_time_ms_max");
            page.gauge("commands_slowlog_duration_seconds_max", most, &labels);
        }
        self.calls.insert(name.to_owned(), (calls, usec));
    }

    /// Processes a `latency_percentiles_usec_NAME` line.
    pub(super) fn take_latency(&mut self, field: &str, value: &str) {
        let Some(name) = field.strip_prefix("latency_percentiles_usec_") else { return };
        let steps = value.split(',').filter_map(|pair| {
            let (percentile, usec) = pair.strip_prefix('p')?.split_once('=')?;
            percentile.parse().ok().zip(usec.parse().ok())
        });
        self.latencies.insert(name.to_owned(), steps.collect());
    }

    /// Adds the summaries, which combine calls and percentiles.
    pub(super) fn finish(self, page: &mut Page) {
        for (name, steps) in &self.latencies {
            if let Some(&(count, sum)) = self.calls.get(name) {
                page.summary("latency_percentiles_usec", &[("cmd", name)], steps, count, sum);
            }
        }
    }
}
