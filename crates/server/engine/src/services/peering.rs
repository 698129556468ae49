//! The interface through which REGION and INFO reach the driver of active-active replication.

use crate::connections::blocking::Waiter;
use base::Millis;
use std::sync::Arc;

/// A request that the driver replies to.
#[derive(Debug)]
pub enum PeeringRequest {
    /// `REGION SYNC`: the encoded greeting of another region.
    Sync {
        /// The sender has protocol version 2.
        is_old: bool,
        /// The greeting.
        bytes: Vec<u8>,
    },
    /// `REGION FRAME`: an encoded frame.
    Frame {
        /// Whether `bytes` are compressed.
        is_compressed: bool,
        /// The frame.
        bytes: Vec<u8>,
    },
    /// `REGION MARKS`: the encoded journal of slots that are migrating to this node.
    Marks(Vec<u8>),
    /// `REGION WAIT`.
    Wait {
        /// The number of regions to wait for.
        regions: usize,
        /// The result of [`PeeringService::written`] when the client sent the command.
        written: u64,
        /// The monotonic time at which the wait ends.
        deadline: Option<Millis>,
    },
}

/// The state of replication to one region.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerStatus {
    /// The name of the region, or its address if it has no name.
    pub name: String,
    /// The address in use, or the first configured one.
    pub address: String,
    /// `up`, `down` or `sync`.
    pub link: &'static str,
    /// The age of the oldest local write that the region has not acknowledged.
    pub lag_ms: u64,
    /// The number of writes in the backlog that have not been sent.
    pub pending: u64,
    /// The time since the last reply.
    pub last_io_s: Option<u64>,
    /// The cause of the current problem, without commas, or an empty string.
    pub error: String,
    /// The region has acknowledged the local writes up to this time.
    pub acknowledged: u64,
}

/// The state of active-active replication.
#[derive(Clone, Debug, Default)]
pub struct PeeringStatus {
    /// An upper estimate of the number of elements with writes that not all regions have confirmed.
    pub records: u64,
    /// The size of the backlog in memory.
    pub backlog_memory_bytes: u64,
    /// The size of the backlog on disk.
    pub backlog_disk_bytes: u64,
    /// The number of discarded writes.
    pub conflicts: u64,
    /// The number of full syncs that this node has received.
    pub full_syncs: u64,
    /// The bytes of frames that were sent.
    pub sent_bytes: u64,
    /// The bytes of frames that were received.
    pub received_bytes: u64,
    /// The other regions. Empty on a replica.
    pub peers: Vec<PeerStatus>,
}

/// The driver of active-active replication.
pub trait PeeringService: Send + Sync {
    /// Returns the time of the latest local write.
    fn written(&self) -> u64;

    /// Passes a request to the driver, which replies to `waiter`.
    fn submit(&self, request: PeeringRequest, waiter: Arc<Waiter>);

    /// Returns the current state.
    fn status(&self) -> PeeringStatus;
}
