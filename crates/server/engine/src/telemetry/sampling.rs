//! Computes the samples of a node's [history](super::history) from its counters.

use super::histogram::Distribution;
use super::history::Sample;
use crate::node::Node;
use spec::Flag;

/// The counters at one instant.
#[derive(Debug)]
pub struct Reading {
    at_us: u64,
    /// Commands, CPU milliseconds, bytes received, bytes sent, hits and misses.
    counters: [u64; 6],
    latency: Distribution,
}

impl Reading {
    /// Reads the counters of `node`, whose process has used `cpu_ms` of CPU time. O(commands).
    pub fn of(node: &Node, cpu_ms: u64) -> Reading {
        let stats = node.telemetry().stats();
        let mut latency = Distribution::default();
        // Monitoring commands, such as those of the console, would dominate the percentiles of a quiet node.
        let flags = [Flag::Write, Flag::ReadOnly, Flag::RunsScript];
        for command in node
            .table()
            .all()
            .iter()
            .filter(|command| flags.iter().any(|flag| command.flags.has(*flag)))
        {
            latency.merge(&stats.latency(command.index));
        }
        let counters = [
            stats.sum(|stats| &stats.processed),
            cpu_ms,
            stats.sum(|stats| &stats.bytes_in) + stats.repl_bytes_in.get(),
            stats.sum(|stats| &stats.bytes_out) + stats.repl_bytes_out.get(),
            stats.sum(|stats| &stats.hits),
            stats.sum(|stats| &stats.misses),
        ];
        Reading { at_us: base::clock::monotonic_us(), counters, latency }
    }
}

/// Returns the sample for the Unix second `time_s`, from the difference between two readings.
pub fn sample(node: &Node, time_s: u64, before: &Reading, now: &Reading) -> Sample {
    let elapsed_ms = (now.at_us.saturating_sub(before.at_us) / 1000).max(1);
    // CONFIG RESETSTAT lowers the counters.
    let [commands, cpu, received, sent, hits, misses] =
        std::array::from_fn(|at| now.counters[at].saturating_sub(before.counters[at]));
    let [commands, cpu, received, sent] =
        [commands, cpu, received, sent].map(|count| count.saturating_mul(1000) / elapsed_ms);
    let latency = now.latency.since(&before.latency);
    let [p50, p99, p999] = [50.0, 99.0, 99.9].map(|percent| {
        if latency.total() == 0 { 0 } else { (latency.percentile_ns(percent) / 1000).max(1) }
    });
    let replicas = node.role().replication().state().replicas.clone();
    let lag = replicas
        .iter()
        .filter(|replica| replica.is_online() && replica.port != 0)
        .map(|replica| replica.lag_bytes)
        .max();
    let memory = crate::memory::usage::used_memory();
    [time_s, commands, p50, p99, p999, cpu, memory, received, sent, hits, misses, lag.unwrap_or(0)]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::telemetry::histogram::Histogram;
    use crate::telemetry::history::{History, PERIOD_S};

    #[test]
    fn a_sample_covers_only_its_period_and_old_samples_are_dropped() {
        let node = Node::new(std::sync::Arc::default(), &[], 1);
        let histogram = Histogram::default();
        let history = History::default();
        let reading = |at_us, counters, micros| {
            let mut latency = Distribution::default();
            histogram.record(micros, 100);
            latency.add(&histogram);
            Reading { at_us, counters, latency }
        };
        let before = reading(0, [100, 0, 0, 0, 7, 9], 9000);
        let now = reading(5_000_000, [600, 2500, 50, 5, 10, 0], 20);
        (0..2000).for_each(|time_s| history.add(sample(&node, time_s, &before, &now)));
        let [time_s, commands, p50, p99, _, cpu, _, received, sent, hits, misses, _] =
            history.newest(1)[0];
        assert_eq!(
            [time_s, commands, p50, p99, cpu, received, sent, hits, misses],
            [1999, 100, 20, 20, 500, 10, 1, 3, 0]
        );
        assert_eq!(history.newest(usize::MAX).len() as u64 * PERIOD_S, 2 * 3600);
    }
}
