//! The actions of the replica's state machine.

use crate::Level;
use crate::failover::PromotionStatus;
use base::{HostPort, Offset, RunId};

/// An action that the driver must perform, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Write a line to the log.
    Log(Level, String),
    /// Open a connection to the primary, then call `handle_connected` or `handle_closed`.
    Connect(HostPort),
    /// Send bytes to the primary.
    Send(Vec<u8>),
    /// Open the snapshot channel, a second connection to the primary. Then call `handle_snapshot_connected` or
    /// `handle_snapshot_closed`.
    ConnectForSnapshot(HostPort),
    /// Send bytes to the primary on the snapshot channel.
    SendForSnapshot(Vec<u8>),
    /// Close the snapshot channel, if it is open.
    DisconnectForSnapshot,
    /// Make this epoch durable before performing any later action.
    Persist {
        /// The primary's epoch, which is newer than the stored one.
        epoch: u64,
    },
    /// Start loading a snapshot into a staging dataset. The old dataset remains live.
    StartSnapshot {
        /// The history that the snapshot belongs to.
        replid: RunId,
        /// The offset of the snapshot point.
        offset: Offset,
        /// The length of the snapshot, if the primary announced it.
        length: Option<u64>,
    },
    /// The next bytes of the snapshot.
    SnapshotBytes(Vec<u8>),
    /// The snapshot is complete. Finish loading, swap the dataset, reset the log to the offset and the history to the
    /// ID of `StartSnapshot` (without a secondary ID), disconnect this node's replicas, then call `handle_loaded`. If
    /// loading fails, retain the old data and report the error.
    EndSnapshot,
    /// The snapshot will not be completed. Discard the staging dataset.
    AbortSnapshot,
    /// The primary accepted a partial resync. If `replid` differs from the node's ID, shift the history to it at the
    /// applied offset, and disconnect this node's replicas so that they learn the new ID.
    Continue {
        /// The replication ID from now on.
        replid: RunId,
    },
    /// Bytes of the replication stream. Parse and apply them, append them to the log unchanged, and call `applied`.
    Stream(Vec<u8>),
    /// Report the status of the promotion request to the FAILOVER state machine.
    Switchover(PromotionStatus),
    /// Close the connection and discard bytes that were received but not applied.
    Disconnect {
        /// The reason, for the driver's log.
        reason: String,
    },
}
