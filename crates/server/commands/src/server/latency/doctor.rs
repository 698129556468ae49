//! The LATENCY DOCTOR report: the latency of each event type, and common remedies.

use engine::Node;
use engine::telemetry::latency::Series;
use std::fmt::Write;

/// The advice for each event type.
const ADVICE: &[(&str, &str)] = &[
    (
        "command",
        "Find slow commands with SLOWLOG GET. Avoid commands whose cost grows with the size of a value on large \
         values.",
    ),
    (
        "fast-command",
        "Constant-time commands were slow. Check for other processes on this host, swapping, and shared CPUs.",
    ),
    (
        "expire-cycle",
        "Many keys expire in the same second, or large keys expire. Spread their expiration times, or enable \
         lazyfree-lazy-expire.",
    ),
    (
        "eviction-cycle",
        "Many keys are evicted at once. Add memory, reduce write bursts, or enable lazyfree-lazy-eviction.",
    ),
];

/// Builds the report for a node.
pub(super) fn report(node: &Node) -> String {
    let threshold = node.settings().latency_monitor_threshold.get();
    let all = node.telemetry().latency().all();
    if threshold <= 0 && all.is_empty() {
        return "Latency monitoring is disabled. Enable it with \"CONFIG SET \
             latency-monitor-threshold <milliseconds>\".\n"
            .to_owned();
    }
    if all.is_empty() {
        return format!("No event has taken {threshold} ms or longer so far.\n");
    }
    let mut text = String::from("Delays were observed:\n\n");
    for (at, (event, series)) in all.iter().enumerate() {
        describe(at + 1, event, series, &mut text);
    }
    text.push_str("\nAdvice:\n\n");
    for (event, advice) in ADVICE.iter().filter(|(event, _)| all.iter().any(|(e, _)| e == event)) {
        // Writing to a string cannot fail.
        let _ = writeln!(text, "- {event}: {advice}");
    }
    text
}

fn describe(number: usize, event: &str, series: &Series, text: &mut String) {
    let count = series.samples.len() as u64;
    let sum: u64 = series.samples.iter().map(|sample| sample.latency_ms).sum();
    let mean = sum / count.max(1);
    let deviation: u64 =
        series.samples.iter().map(|sample| sample.latency_ms.abs_diff(mean)).sum::<u64>()
            / count.max(1);
    let first = series.samples.front().map_or(0, |sample| sample.time_s);
    let last = series.samples.back().map_or(0, |sample| sample.time_s);
    let period = last.saturating_sub(first) / count.max(1);
    let _ = writeln!(
        text,
        "{number}. {event}: {count} latency spikes, {period} s apart on average; mean {mean} ms, \
         mean deviation {deviation} ms, highest ever {} ms.",
        series.max_ms
    );
}
