//! INFO commandstats, errorstats and latencystats.

use super::context::{InfoContext, ratio};
use std::fmt::Write;

/// Writes a line for each command that was called or rejected.
pub(super) fn commands(info: &InfoContext<'_>, text: &mut String) {
    for command in info.node.table().all() {
        let [calls, usec, rejected, failed] = info.node.telemetry().stats().command(command.index);
        if calls + rejected + failed == 0 {
            continue;
        }
        let name = &command.full_name;
        let each = ratio(usec, calls);
        // Writing to a string cannot fail.
        let _ = write!(
            text,
            "cmdstat_{name}:calls={calls},usec={usec},usec_per_call={each:.2},\
             rejected_calls={rejected},failed_calls={failed}"
        );
        let slow = info.node.telemetry().stats().slow_totals(Some(command.index));
        if slow.count > 0 {
            let _ = write!(
                text,
                ",slowlog_count={},slowlog_time_ms_sum={:.2},slowlog_time_ms_max={:.2}",
                slow.count,
                ratio(slow.sum_us, 1000),
                ratio(slow.max_us, 1000)
            );
        }
        text.push_str("\r\n");
    }
}

/// Writes a line for each error code that was returned.
pub(super) fn errors(info: &InfoContext<'_>, text: &mut String) {
    for (code, count) in info.node.telemetry().stats().errors() {
        let _ = write!(text, "errorstat_{code}:count={count}\r\n");
    }
}

/// Writes a line of percentiles, in microseconds, for each command whose latency was measured.
pub(super) fn latencies(info: &InfoContext<'_>, text: &mut String) {
    let percentiles = info.node.settings().latency_tracking_info_percentiles.get();
    for command in info.node.table().all() {
        let measured = info.node.telemetry().stats().latency(command.index);
        if measured.total() == 0 {
            continue;
        }
        let _ = write!(text, "latency_percentiles_usec_{}:", command.full_name);
        let words = percentiles.iter().filter_map(|word| std::str::from_utf8(word).ok());
        for (at, word) in words.enumerate() {
            let nanos = measured.percentile_ns(word.parse().unwrap_or(0.0));
            let comma = if at == 0 { "" } else { "," };
            let _ = write!(text, "{comma}p{word}={:.3}", ratio(nanos, 1000));
        }
        text.push_str("\r\n");
    }
}
