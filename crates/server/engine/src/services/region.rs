//! The interface of the driver of active-active replication.

use super::region_access::RegionAccess;
use crate::args::Request;
use crate::command::CommandEntry;
use crate::connections::blocking::Waiter;
use crate::region::{LockedKeys, PendingWrite, Removal};
use base::Millis;
use std::sync::Arc;

/// A request that the driver replies to.
#[derive(Debug)]
pub enum RegionRequest {
    /// `REGION SYNC`: the encoded greeting of another region.
    Sync(Vec<u8>),
    /// `REGION FRAME`: an encoded frame.
    Frame {
        /// Whether `bytes` are compressed.
        is_compressed: bool,
        /// The frame.
        bytes: Vec<u8>,
    },
    /// `REGION MARKS`: the encoded marks of slots that are migrating to this node.
    Marks(Vec<u8>),
    /// `REGION WAIT`.
    Wait {
        /// The number of regions to wait for.
        regions: usize,
        /// The result of [`RegionService::written`] when the client sent the command.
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
    /// The number of changed elements that have not been sent.
    pub pending: usize,
    /// The time since the last reply.
    pub last_io_s: Option<u64>,
    /// The cause of the current problem, without commas, or an empty string.
    pub error: String,
    /// The region has acknowledged the local writes up to this time.
    pub acknowledged: u64,
}

/// The state of active-active replication.
#[derive(Clone, Debug, Default)]
pub struct RegionStatus {
    /// The number of elements with writes that not all regions have confirmed.
    pub records: usize,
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
pub trait RegionService: Send + Sync {
    /// Notes the state of the keys of a write command that is about to run in database `db`.
    fn begin_write(
        &self,
        keys: &mut LockedKeys<'_>,
        db: u32,
        command: &CommandEntry,
        request: Request<'_>,
    ) -> Box<dyn PendingWrite>;

    /// Records the removal of expired or evicted data.
    fn record_removals(&self, keys: &mut LockedKeys<'_>, removals: Vec<Removal>);

    /// Starts a term as the primary. No command runs meanwhile.
    fn become_primary(&self);

    /// Returns whether this primary serves its data. Takes no lock.
    fn access(&self) -> RegionAccess;

    /// Returns the Unix time up to which expired data may be deleted.
    fn expiry_horizon(&self) -> Millis;

    /// Returns an upper estimate of the memory that is freed once all regions have confirmed the current writes.
    fn unconfirmed_bytes(&self) -> u64;

    /// Returns a number below `region::REGIONS_MAX` that no other region has.
    fn rank(&self) -> u64;

    /// Returns the time of the latest local write.
    fn written(&self) -> u64;

    /// Returns the encoded marks of the slots for which `is_included` returns true.
    fn export_marks(&self, is_included: &dyn Fn(u16) -> bool) -> Vec<u8>;

    /// Passes a request to the driver, which replies to `waiter`.
    fn submit(&self, request: RegionRequest, waiter: Arc<Waiter>);

    /// Returns the current state.
    fn status(&self) -> RegionStatus;
}
