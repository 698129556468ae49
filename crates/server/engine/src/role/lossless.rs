//! The state of a node in lossless mode (see the `quorum` crate). `voter` changes it.

use super::last_writes::LastWrites;
use base::lock::{Mutex, Rank};
use base::{Millis, Offset, RunId};
use cluster::Ledger;
use quorum::{Marker, Membership, Position, Status};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The last records of lossless mode in the log. They are part of the dataset.
#[derive(Clone, Debug, Default)]
pub struct Records {
    /// The term and the voters.
    pub marker: Option<Arc<Marker>>,
    /// The slots of a cluster's shard.
    pub ledger: Option<Arc<Ledger>>,
}

impl Records {
    /// The name of the snapshot fields that contain the records.
    pub const FIELD: &[u8] = Marker::NAME.as_bytes();

    /// Applies a record. Ignores any other text.
    pub(crate) fn apply(&mut self, record: &[u8]) {
        if let Some(marker) = Marker::parse(record) {
            self.marker = Some(Arc::new(marker));
        } else if let Some(ledger) = Ledger::parse(record) {
            self.ledger = Some(Arc::new(ledger));
        }
    }

    /// Returns the records as text.
    pub(crate) fn encode(&self) -> Vec<String> {
        let ledger = self.ledger.iter().map(ToString::to_string);
        ledger.chain(self.marker.iter().map(ToString::to_string)).collect()
    }
}

/// One period as the primary.
#[derive(Debug)]
pub(super) struct Tenure {
    /// The ID of this voter, and the offset of its first marker.
    pub(super) start: (RunId, Offset),
    /// The replication ID, which a replica's acknowledgments must refer to.
    pub(super) replid: RunId,
    /// The last marker.
    pub(super) marker: Arc<Marker>,
}

/// The inputs of the commit offset. Their lock also serializes the changes of the barrier's tenure.
#[derive(Debug, Default)]
pub(super) struct CommitInputs {
    pub(super) tenure: Option<Tenure>,
    /// The durable offsets of the members that replicate from this node, and the replication ID that they refer to.
    pub(super) acks: Option<(RunId, Vec<(RunId, Offset)>)>,
}

impl CommitInputs {
    /// Returns the durable offsets of the members that replicate the history `replid`.
    pub(super) fn acks(&self, replid: RunId) -> &[(RunId, Offset)] {
        self.acks.as_ref().filter(|acks| acks.0 == replid).map_or(&[], |acks| &acks.1)
    }

    /// Returns the commit offset, given this node's own `durable` offset.
    pub(super) fn commit_offset(&self, durable: Offset) -> Option<Offset> {
        let tenure = self.tenure.as_ref()?;
        let (own, term_start) = tenure.start;
        tenure.marker.commit_offset(own, term_start, durable, self.acks(tenure.replid))
    }
}

/// The node's state in lossless mode.
#[derive(Debug)]
pub struct Lossless {
    records: Mutex<Records>,
    /// The status that the driver has published. Its membership changes only with exclusive access.
    pub(super) status: Mutex<Status>,
    pub(super) inputs: Mutex<CommitInputs>,
    /// The latest time for which a reply awaits a confirmation of the lease.
    pub(super) wanted: AtomicU64,
    /// The replicas thread must be woken when more of the log is committed.
    ///
    /// That thread sets the flag and then loads the stable offset, and a publisher does the reverse. `SeqCst` ensures
    /// that one of them sees the other's store.
    pub(super) is_commit_awaited: AtomicBool,
    pub(super) last_writes: LastWrites,
    /// The position of a log with an uncommitted tail, and the offset at which that starts.
    pub(super) truncation: Mutex<Option<(Position, Offset)>>,
}

impl Default for Lossless {
    fn default() -> Lossless {
        Lossless {
            records: Mutex::new(Rank::Leaf, Records::default()),
            status: Mutex::new(Rank::Leaf, Status::default()),
            inputs: Mutex::new(Rank::Leaf, CommitInputs::default()),
            wanted: AtomicU64::new(0),
            is_commit_awaited: AtomicBool::new(false),
            last_writes: LastWrites::default(),
            truncation: Mutex::new(Rank::Leaf, None),
        }
    }
}

impl Lossless {
    /// Returns the node's ID in its group.
    pub fn voter_id(&self) -> Option<RunId> {
        if let Membership::Member { id, .. } = self.membership() { Some(id) } else { None }
    }

    /// Returns the primary that this node's group waits for during `LOSSLESS DISABLE`.
    pub fn disabling_primary(&self) -> Option<base::HostPort> {
        let marker = self.voter_id().and(self.records().marker)?;
        marker.author().map(|author| author.address.clone())
    }

    /// Returns the node's part in lossless mode.
    pub fn membership(&self) -> Membership {
        self.status.lock().membership
    }

    /// Returns the status that the driver has published.
    pub fn status(&self) -> Status {
        self.status.lock().clone()
    }

    /// Returns the last records in the log.
    pub fn records(&self) -> Records {
        self.records.lock().clone()
    }

    /// Replaces the records. Requires the exclusive keyspace lock.
    pub fn set_records(&self, records: Records) {
        *self.records.lock() = records;
    }

    /// Returns the slots of this node's shard, if it is a member of a group in a cluster.
    pub fn ledger(&self) -> Option<Arc<Ledger>> {
        self.voter_id().and_then(|_| self.records().ledger)
    }

    /// Returns the latest time for which a reply awaits a confirmation of the lease.
    pub fn wanted_lease(&self) -> Millis {
        Millis(self.wanted.load(Ordering::SeqCst))
    }

    /// Makes the link thread drop the log after `end` before it connects, if the log is then still at `from`.
    pub fn request_truncation(&self, from: Position, end: Offset) {
        *self.truncation.lock() = Some((from, end));
    }

    /// Returns whether a truncation may be due.
    pub fn has_truncation(&self) -> bool {
        self.truncation.lock().is_some()
    }

    pub(super) fn has_tenure(&self) -> bool {
        self.inputs.lock().tenure.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_needs_two_disks_in_the_same_history() {
        let id = |digit| RunId::parse(&[digit; 40]).unwrap();
        let voter = |digit| quorum::Voter { id: id(digit), address: base::HostPort::new("h", 1) };
        let at = Offset(100);
        let voters = b"abc".map(voter).into();
        let marker = Arc::new(Marker { at, ..Marker::new(id(b'0'), 1, voters) });
        let tenure = Some(Tenure { start: (id(b'a'), at), replid: id(b'1'), marker });
        let mut inputs = CommitInputs { tenure, acks: None };
        for (replid, own, expected) in
            [(b'2', 200, None), (b'1', 150, Some(150)), (b'1', 300, Some(200))]
        {
            inputs.acks = Some((id(replid), vec![(id(b'b'), Offset(200))]));
            assert_eq!(inputs.commit_offset(Offset(own)), expected.map(Offset));
        }
    }
}
