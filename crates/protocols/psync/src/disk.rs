//! Decides whether a replica's disk would serve clients better than that of its primary.
//!
//! A promotable replica that can save sends `REPLCONF DISK latency,is_measured[,node ID]` about once per second, and any
//! other replica `REPLCONF DISK -`. Only Redoubt primaries receive this, and those that do not support it ignore it.
//!
//! The decision is relative, so a problem that all nodes share causes no failover. It also requires persistence: a replica
//! gains credit while its disk is better, loses it twice as fast otherwise, and loses all when the primary's recovers.

use crate::primary::ReplicaId;
use base::{Millis, NodeId};
use std::collections::BTreeMap;

/// The name of the REPLCONF option.
pub(crate) const OPTION: &str = "disk";
/// The factor by which the disk of a successor must be faster.
const SPEEDUP_MIN: u64 = 5;
/// The highest latency of a successor's disk.
const LATENCY_MAX: Millis = Millis(1_000);
/// The most credit from one comparison. A longer interval is a process pause, which is no evidence about disks.
const STEP_MAX: Millis = Millis(500);

/// The condition of a node's disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DiskStatus {
    /// The disk does not impair writes.
    #[default]
    Healthy,
    /// The disk delays the replies to writes.
    Slow,
    /// A disk operation does not complete.
    Stalled,
    /// The disk returns errors for which a primary rejects writes, for example because it is full.
    Failing,
}

/// The report of a replica that could take over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskReport {
    /// The current latency of the disk.
    pub latency: Millis,
    /// The latency predicts that as a primary. Otherwise it only shows that the disk is not stalled.
    pub is_measured: bool,
    /// The ID of the replica in its cluster.
    pub cluster_node: Option<NodeId>,
}

/// The time for which each replica has had a better disk than the primary.
#[derive(Debug, Default)]
pub struct DiskComparison {
    credits: BTreeMap<ReplicaId, Millis>,
    updated_at: Option<Millis>,
}

impl DiskStatus {
    /// Returns the name in INFO and in the log.
    pub fn as_str(self) -> &'static str {
        match self {
            DiskStatus::Healthy => "healthy",
            DiskStatus::Slow => "slow",
            DiskStatus::Stalled => "stalled",
            DiskStatus::Failing => "failing",
        }
    }
}

impl DiskReport {
    /// Returns whether the replica should replace a primary whose disk has `status` and `latency`.
    pub fn is_better_than(&self, status: DiskStatus, latency: Millis) -> bool {
        let is_faster = self.latency.0 <= latency.0 / SPEEDUP_MIN;
        self.latency <= LATENCY_MAX
            && match status {
                DiskStatus::Healthy => false,
                DiskStatus::Slow => is_faster && self.is_measured,
                DiskStatus::Stalled => is_faster,
                DiskStatus::Failing => true,
            }
    }

    pub(crate) fn encode(&self) -> String {
        let node = self.cluster_node.map(|id| format!(",{id}")).unwrap_or_default();
        format!("{},{}{node}", self.latency.0, u8::from(self.is_measured))
    }

    /// Parses a report, and ignores fields that later versions append.
    pub(crate) fn parse(value: &[u8]) -> Option<DiskReport> {
        let mut fields = std::str::from_utf8(value).ok()?.split(',');
        Some(DiskReport {
            latency: Millis(fields.next()?.parse().ok()?),
            is_measured: fields.next()? == "1",
            cluster_node: fields.next().and_then(|id| NodeId::parse(id.as_bytes())),
        })
    }
}

impl DiskComparison {
    /// Records which replicas have a `better` disk at `now`.
    pub fn update(&mut self, now: Millis, better: &[ReplicaId]) {
        let step = now.since(self.updated_at.replace(now).unwrap_or(now)).min(STEP_MAX);
        self.credits.retain(|id, credit| {
            *credit = if better.contains(id) { *credit + step } else { credit.since(step + step) };
            credit.0 > 0
        });
        for &id in better {
            self.credits.entry(id).or_default();
        }
    }

    /// Returns the credit of a replica.
    pub fn credit(&self, id: ReplicaId) -> Millis {
        self.credits.get(&id).copied().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::DiskStatus::{Failing, Healthy, Slow, Stalled};
    use super::*;

    #[test]
    fn only_a_far_better_disk_qualifies() {
        for (text, status, latency, expected) in [
            ("0,1", Healthy, 50, false),
            ("140,1", Slow, 700, true),
            ("141,1", Slow, 700, false),
            ("0,0", Slow, 700, false),
            ("0,0", Stalled, 3_000, true),
            ("2000,1", Stalled, 60_000, false),
            ("20,0", Failing, 0, true),
            ("2000,1", Failing, 0, false),
        ] {
            let report = DiskReport::parse(text.as_bytes()).unwrap();
            assert_eq!(report.encode(), text);
            assert_eq!(report.is_better_than(status, Millis(latency)), expected, "{text}");
        }
    }

    #[test]
    fn a_malformed_report_is_no_offer() {
        for text in [&b"-"[..], b"", b"1", b"-1,1", b"99999999999999999999,1", b"\xff,1"] {
            assert_eq!(DiskReport::parse(text), None);
        }
    }

    #[test]
    fn credit_requires_a_persistent_advantage() {
        let [steady, erratic] = [ReplicaId(1), ReplicaId(2)];
        let mut comparison = DiskComparison::default();
        for step in 0..=100 {
            let count = if step % 10 < 6 { 2 } else { 1 };
            comparison.update(Millis(step * 100), &[steady, erratic][..count]);
            assert!(comparison.credit(erratic) <= Millis(600));
        }
        assert_eq!(comparison.credit(steady), Millis(10_000));
        comparison.update(Millis(60_000), &[steady]);
        assert_eq!(comparison.credit(steady), Millis(10_000) + STEP_MAX);
    }
}
