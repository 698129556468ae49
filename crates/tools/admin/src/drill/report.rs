//! Formats the results of a drill as text and as JSON.

use crate::drill::options::Fault;
use crate::drill::target::Target;
use base::{HostPort, Millis};
use serde::Serialize;
use std::fmt::Write;

/// One fault and its impact.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Round {
    pub(crate) fault: Fault,
    /// The time of the fault, in Unix milliseconds.
    pub(crate) began: Millis,
    /// The primary before and after the fault.
    pub(crate) from: HostPort,
    pub(crate) to: HostPort,
    /// The longest time between two acknowledged writes.
    pub(crate) gap_ms: u64,
    /// The time until the group could tolerate another failure.
    pub(crate) recovery_ms: u64,
    pub(crate) acknowledged: u64,
    pub(crate) lost: u64,
    /// The number of reads for which the old primary returned an outdated value.
    pub(crate) stale: u64,
    pub(crate) full_syncs: u64,
}

/// All rounds so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct Report {
    pub(crate) rounds: Vec<Round>,
}

#[derive(Serialize)]
struct JsonReport {
    faults: Vec<JsonRound>,
    without_writes_p50_ms: u64,
    without_writes_max_ms: u64,
    lost: u64,
}

#[derive(Serialize)]
struct JsonRound {
    fault: &'static str,
    unix_ms: u64,
    from: String,
    to: String,
    without_writes_ms: u64,
    whole_after_ms: u64,
    acknowledged: u64,
    lost: u64,
    stale_reads: u64,
    full_syncs: u64,
}

impl Report {
    pub(crate) fn sum(&self, field: impl Fn(&Round) -> u64) -> u64 {
        self.rounds.iter().map(field).sum()
    }

    /// Returns the median and the maximum write outage.
    pub(crate) fn gaps(&self) -> (u64, u64) {
        let mut gaps: Vec<u64> = self.rounds.iter().map(|round| round.gap_ms).collect();
        gaps.sort_unstable();
        let at = |index: usize| gaps.get(index).copied().unwrap_or(0);
        (at(gaps.len() / 2), at(gaps.len().saturating_sub(1)))
    }

    /// Returns whether the total write outage is within the error budget.
    pub(crate) fn is_within(&self, budget_ms: Option<u64>) -> bool {
        budget_ms.is_none_or(|budget| self.sum(|round| round.gap_ms) <= budget)
    }

    pub(crate) fn is_good(&self, budget_ms: Option<u64>) -> bool {
        self.sum(|round| round.lost) == 0 && self.is_within(budget_ms)
    }

    /// Formats the totals of all rounds.
    pub(crate) fn summary(&self, budget_ms: Option<u64>) -> String {
        let (p50, max) = self.gaps();
        let mut text = format!(
            "{} faults: write outage {p50} ms (median), {max} ms (maximum); {} of {} writes lost, {} stale reads, \
             {} full syncs\n",
            self.rounds.len(),
            self.sum(|round| round.lost),
            self.sum(|round| round.acknowledged),
            self.sum(|round| round.stale),
            self.sum(|round| round.full_syncs),
        );
        if let Some(budget) = budget_ms {
            let spent = self.sum(|round| round.gap_ms);
            let _ = writeln!(text, "{spent} of {budget} ms of the error budget used");
        }
        text
    }

    /// Formats the rounds and totals as JSON.
    pub(crate) fn json(&self) -> String {
        let rows = self.rounds.iter().map(|round| JsonRound {
            fault: round.fault.name(),
            unix_ms: round.began.0,
            from: round.from.to_string(),
            to: round.to.to_string(),
            without_writes_ms: round.gap_ms,
            whole_after_ms: round.recovery_ms,
            acknowledged: round.acknowledged,
            lost: round.lost,
            stale_reads: round.stale,
            full_syncs: round.full_syncs,
        });
        let (without_writes_p50_ms, without_writes_max_ms) = self.gaps();
        let faults = rows.collect();
        let lost = self.sum(|round| round.lost);
        let report = JsonReport { faults, without_writes_p50_ms, without_writes_max_ms, lost };
        serde_json::to_string(&report).expect("the report has no maps") + "\n"
    }
}

/// Lists the targets, and the number of shards that are `skipped`.
pub(crate) fn header(targets: &[Target], skipped: usize) -> String {
    let mut text = String::new();
    for Target { group, slots } in targets {
        let replicas: Vec<String> = group.replicas.iter().map(HostPort::to_string).collect();
        let slots =
            slots.as_ref().map(|slots| format!(", {} slots", slots.len())).unwrap_or_default();
        let _ =
            writeln!(text, "primary {}, replicas {}{slots}", group.primary, replicas.join(" and "));
    }
    if skipped > 0 {
        let _ = writeln!(text, "shards skipped because they have no replica: {skipped}");
    }
    text
}

/// Formats the line that is printed when a round ends.
pub(crate) fn line(number: usize, round: &Round) -> String {
    format!(
        "{number:>4}  {:<8}  {} -> {}  write outage {} ms, recovered after {} ms; {} of {} writes lost, {} stale \
         reads, {} full syncs\n",
        round.fault.name(),
        round.from,
        round.to,
        round.gap_ms,
        round.recovery_ms,
        round.lost,
        round.acknowledged,
        round.stale,
        round.full_syncs,
    )
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn report() -> Report {
        let at = |port| HostPort::new("h", port);
        let round = Round {
            fault: Fault::Kill,
            began: Millis(1_000),
            from: at(1),
            to: HostPort::new("\"<b>\n", 2),
            gap_ms: 250,
            recovery_ms: 900,
            acknowledged: 100,
            lost: 0,
            stale: 0,
            full_syncs: 1,
        };
        let later = Round { fault: Fault::Switchover, gap_ms: 10, ..round.clone() };
        Report { rounds: vec![round, later] }
    }

    #[test]
    fn drill_passes_without_lost_writes_and_within_budget() {
        let mut report = report();
        assert_eq!(report.gaps(), (250, 250));
        assert!(report.is_good(None) && report.is_good(Some(260)) && !report.is_good(Some(259)));
        report.rounds[0].lost = 1;
        assert!(!report.is_good(None));
    }
}
