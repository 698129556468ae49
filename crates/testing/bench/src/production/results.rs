//! The results of the production benchmark: medians of the rounds, their ratios to the best peer, and the targets.

use super::cases::{CASES, Case, Setup, Traffic};
use crate::report::{
    Sample, check_minimum, check_target, float, geometric_mean, median, table_header,
};
use crate::{BASELINE_LABEL, REDOUBT};
use harness::verdicts::Verdicts;
use std::fmt::Write;

/// The title of the table of ratios.
pub(crate) const RATIOS: &str = "Ratio to the better peer";
/// The name of the first row of that table.
pub(crate) const MEAN: &str = "**Geometric mean**";
/// The name of its second row, if a baseline was measured.
pub(crate) const BASELINE_MEAN: &str = "Geometric mean of the baseline";
/// The targets for the primary's CPU time, relative to the best peer.
const MEAN_RATIO_MAX: f64 = 0.7;
const WORST_RATIO_MAX: f64 = 0.95;
/// The target for the time per write of a single client, relative to the best peer.
const SINGLE_CLIENT_RATIO_MAX: f64 = 0.95;
/// The target for the throughput of `BullMQ`, relative to the best peer.
const BULLMQ_RATIO_MIN: f64 = 1.1;
/// The target for the throughput of a saturated server, relative to `--baseline`. It allows for noise.
const PEAK_RATIO_MIN: f64 = 0.95;

/// The measurements of one group in one round.
#[derive(Clone, Copy, Debug)]
pub(super) struct Round {
    /// The sample at full speed, with the primary's CPU time.
    pub(super) primary: Sample,
    /// That sample with the CPU time of all servers.
    pub(super) group: Sample,
    /// The sample at the workload's fixed rate, if it has one.
    pub(super) paced: Option<Sample>,
}

/// A quantity that is compared.
struct Metric {
    name: &'static str,
    unit: &'static str,
    decimals: usize,
    value: fn(&Round) -> Option<f64>,
    /// Returns the better of two values.
    best: fn(f64, f64) -> f64,
}

const CPU: Metric = Metric {
    name: "Primary's CPU time",
    unit: "µs per operation",
    decimals: 2,
    value: |round| Some(round.primary.cpu_us()),
    best: f64::min,
};
const GROUP_CPU: Metric =
    Metric { name: "Group's CPU time", value: |round| Some(round.group.cpu_us()), ..CPU };
const THROUGHPUT: Metric = Metric {
    name: "Throughput",
    unit: "operations per second",
    decimals: 0,
    value: |round| Some(round.primary.rate()),
    best: f64::max,
};
const P50: Metric = Metric {
    name: "p50 latency",
    unit: "µs",
    decimals: 0,
    value: |round| Some(float(round.paced?.p50_us)),
    best: f64::min,
};
const P99: Metric =
    Metric { name: "p99 latency", value: |round| Some(float(round.paced?.p99_us)), ..P50 };
const METRICS: [Metric; 5] = [CPU, GROUP_CPU, THROUGHPUT, P50, P99];

/// The results of one workload.
pub(super) struct Row {
    pub(super) case: &'static Case,
    /// The rounds of each program.
    pub(super) rounds: Vec<Vec<Round>>,
}

impl Row {
    /// Returns the median of each program.
    fn medians(&self, metric: &Metric) -> Vec<Option<f64>> {
        let values = |rounds: &[Round]| rounds.iter().map(metric.value).collect::<Option<Vec<_>>>();
        self.rounds.iter().map(|rounds| Some(median(&values(rounds)?))).collect()
    }
}

/// The results of all workloads.
pub(super) struct Results<'a> {
    /// The labels of the programs. Those other than Redoubt and the baseline are peers.
    pub(super) labels: Vec<&'a str>,
    pub(super) rows: Vec<Row>,
}

impl Results<'_> {
    /// Checks the targets of the workloads that were measured.
    pub(super) fn check_targets(&self, verdicts: &mut Verdicts) {
        if let Some(mean) = self.mean(REDOUBT, &CPU).filter(|_| self.rows.len() == CASES.len()) {
            check_target(verdicts, "production: mean CPU time ratio", mean, MEAN_RATIO_MAX);
        }
        if let Some(worst) = self.ratios(REDOUBT, &CPU).into_iter().reduce(f64::max) {
            check_target(verdicts, "production: worst CPU time ratio", worst, WORST_RATIO_MAX);
        }
        for row in &self.rows {
            let name = |what: &str| format!("production: {}: {what}", row.case.name);
            let speed = |program| self.ratio(row, program, &THROUGHPUT).unwrap_or(f64::NAN);
            let own = speed(REDOUBT);
            match (row.case.traffic, row.case.setup, self.baseline()) {
                (Traffic::BullMq(_), ..) => {
                    check_minimum(verdicts, &name("throughput ratio"), own, BULLMQ_RATIO_MIN);
                }
                (Traffic::Requests { connections: 1, .. }, ..) => {
                    let name = name("time per write ratio");
                    check_target(verdicts, &name, own.recip(), SINGLE_CLIENT_RATIO_MAX);
                }
                (_, Setup::Saturated, Some(baseline)) => {
                    let name = name("throughput ratio to the baseline");
                    check_minimum(verdicts, &name, own / speed(baseline), PEAK_RATIO_MIN);
                }
                _ => {}
            }
        }
    }

    /// Formats a table of ratios, and a table of values for each metric.
    pub(super) fn tables(&self) -> String {
        let mut text = table_header(RATIOS, &METRICS.map(|metric| metric.name));
        let means = |program| METRICS.map(|metric| self.mean(program, &metric));
        line(&mut text, MEAN, &means(REDOUBT), 2);
        if let Some(baseline) = self.baseline() {
            line(&mut text, BASELINE_MEAN, &means(baseline), 2);
        }
        for row in &self.rows {
            let ratios = METRICS.map(|metric| self.ratio(row, REDOUBT, &metric));
            line(&mut text, row.case.name, &ratios, 2);
        }
        for metric in &METRICS {
            text.push('\n');
            text += &table_header(&format!("{}, {}", metric.name, metric.unit), &self.labels);
            for row in &self.rows {
                line(&mut text, row.case.name, &row.medians(metric), metric.decimals);
            }
        }
        text
    }

    fn baseline(&self) -> Option<usize> {
        self.labels.iter().position(|&label| label == BASELINE_LABEL)
    }

    /// Returns the value of `program` relative to that of the peer with the best value.
    fn ratio(&self, row: &Row, program: usize, metric: &Metric) -> Option<f64> {
        best_peer_ratio(&self.labels, &row.medians(metric), program, metric.best)
    }

    /// Returns the ratios of the workloads that have replicas.
    fn ratios(&self, program: usize, metric: &Metric) -> Vec<f64> {
        let rows = self.rows.iter().filter(|row| row.case.setup != Setup::Saturated);
        rows.filter_map(|row| self.ratio(row, program, metric)).collect()
    }

    fn mean(&self, program: usize, metric: &Metric) -> Option<f64> {
        let ratios = self.ratios(program, metric);
        (!ratios.is_empty()).then(|| geometric_mean(ratios.into_iter()))
    }
}

/// Returns the value of `program` relative to the `best` value of a peer. `values` and `labels` have an entry per program.
pub(super) fn best_peer_ratio(
    labels: &[&str],
    values: &[Option<f64>],
    program: usize,
    best: fn(f64, f64) -> f64,
) -> Option<f64> {
    let peers = (0..labels.len()).filter(|&at| at != REDOUBT && labels[at] != BASELINE_LABEL);
    Some(values[program]? / peers.filter_map(|peer| values[peer]).reduce(best)?)
}

/// Appends a table row, unless it has no values.
pub(super) fn line(text: &mut String, name: &str, values: &[Option<f64>], decimals: usize) {
    if values.iter().any(Option::is_some) {
        let cell =
            |value: Option<f64>| value.map_or(String::new(), |value| format!("{value:.decimals$}"));
        let cells: Vec<_> = values.iter().copied().map(cell).collect();
        let _ = writeln!(text, "| {name} | {} |", cells.join(" | "));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a row with the CPU time and the elapsed time of each program.
    fn row(setup: Setup, times: [(u64, u64); 4]) -> Row {
        let rounds = times.map(|(cpu_ns, elapsed_us)| {
            let sample = Sample { operations: 1, elapsed_us, cpu_ns, p50_us: 0, p99_us: 0 };
            vec![Round { primary: sample, group: sample, paced: None }]
        });
        Row { case: CASES.iter().find(|case| case.setup == setup).unwrap(), rounds: rounds.into() }
    }

    #[test]
    fn each_metric_has_its_own_best_peer_and_the_baseline_is_none() {
        let rows = vec![
            row(Setup::Cluster, [(4, 4), (8, 16), (16, 8), (2, 2)]),
            row(Setup::Saturated, [(9, 9), (1, 1), (1, 1), (8, 8)]),
        ];
        let results = Results { labels: vec!["Redoubt", "A", "B", BASELINE_LABEL], rows };
        let text = results.tables();
        assert!(text.contains("| **Geometric mean** | 0.50 | 0.50 | 2.00 |  |  |"), "{text}");
        assert!(text.contains("of the baseline | 0.25 | 0.25 | 4.00 |"), "{text}");
        assert!(text.contains("| Cluster node | 250000 | 62500 | 125000 | 500000 |"), "{text}");
    }
}
