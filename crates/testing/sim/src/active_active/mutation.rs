//! Deliberately broken rules of active-active replication. The simulator must detect each of them.

use activeactive::Marks;
use activeactive::entry::{EntryKind, entries};
use activeactive::message::{Frame, Plan};
use activeactive::operation::{Change, Operation, Origin};

/// A broken rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutation {
    /// A node reports that it has all writes as soon as it has sent its own.
    ReportEarly,
    /// A node that has lost data retains its marks.
    RetainMarks,
    /// Records are not stored with the data.
    LoseRecords,
    /// A snapshot has no backlog, but does not record that.
    LoseBacklog,
    /// An operation does not list the writes that it has observed.
    ForgetObserved,
    /// A removal does not report the increments that it has observed.
    ForgetRemovedSums,
    /// An operation supersedes writes that it has not observed.
    RemoveUnobserved,
    /// Disputed values are not proposed.
    IgnoreDisputes,
    /// The operations of a transaction are applied separately.
    SplitTransactions,
    /// A sender never relays the operations of other writers.
    NeverRelay,
    /// Slots migrate without their records.
    MigrateWithoutRecords,
    /// A primary serves clients before it has caught up.
    ServeEarly,
    /// A primary that has been replaced still speaks for its region.
    TrustFormerPrimary,
    /// Expired data is deleted only when all regions have delivered their writes.
    ExpireOnlyComplete,
    /// A disputed value is proposed only when all regions have its writes.
    ProposeOnlyStable,
    /// A snapshot omits a backlog that is partly on disk.
    OmitSpooledBacklog,
}

impl Mutation {
    /// All mutations.
    pub const ALL: [Mutation; 16] = [
        Mutation::ReportEarly,
        Mutation::RetainMarks,
        Mutation::LoseRecords,
        Mutation::LoseBacklog,
        Mutation::ForgetObserved,
        Mutation::ForgetRemovedSums,
        Mutation::RemoveUnobserved,
        Mutation::IgnoreDisputes,
        Mutation::SplitTransactions,
        Mutation::NeverRelay,
        Mutation::MigrateWithoutRecords,
        Mutation::ServeEarly,
        Mutation::TrustFormerPrimary,
        Mutation::ExpireOnlyComplete,
        Mutation::ProposeOnlyStable,
        Mutation::OmitSpooledBacklog,
    ];

    /// Changes the plan for the sender `writer`. The writers so far are numbered up to `last_writer`.
    pub(super) fn alter_plan(self, plan: &mut Plan, writer: u32, last_writer: u32) {
        if self == Mutation::NeverRelay {
            let others = (1..=last_writer).filter(|other| *other != writer);
            plan.direct = others.map(|other| (other, plan.slots.clone())).collect();
        }
    }

    /// Changes a frame as a sender with this mutation would.
    pub(super) fn alter_frame(self, frame: &mut Frame) {
        if let Some(report) = frame.report.as_mut().filter(|_| self == Mutation::ReportEarly) {
            let heard = report.sent;
            let complete = report.sent;
            report.marks =
                report.marks.map(|marks| marks.map(|marks| Marks { heard, complete, ..marks }));
        }
        if frame.part_of.0.is_some() {
            return;
        }
        let original = std::mem::take(&mut frame.entries);
        for entry in entries(&original) {
            if entry.header.kind != EntryKind::Operation {
                frame.entries.extend_from_slice(entry.bytes);
                continue;
            }
            let mut operation = Operation::decode(&entry).expect("a valid operation");
            self.alter_origin(&mut operation.origin);
            operation.encode(&mut frame.entries, |change| self.alter_change(change));
        }
    }

    fn alter_origin(self, origin: &mut Origin) {
        match self {
            Mutation::ForgetObserved => origin.context.seen.retain(|_| false),
            Mutation::RemoveUnobserved => origin.context.stable = origin.stamp.time,
            Mutation::SplitTransactions => origin.continues = false,
            _ => {}
        }
    }

    fn alter_change(self, mut change: Change<'_>) -> Option<Change<'_>> {
        match (self, &mut change) {
            (Mutation::IgnoreDisputes, Change::Proposal { .. }) => return None,
            (Mutation::ForgetRemovedSums, Change::Reset(reset)) => reset.runs.clear(),
            _ => {}
        }
        Some(change)
    }
}
