//! The interface of the driver of lossless mode.

use crate::connections::blocking::Waiter;
use base::{HostPort, Millis, Offset, RunId};
use quorum::{Marker, Voter};
use std::sync::Arc;
use transport::Socket;

/// A request that the driver replies to.
#[derive(Debug)]
pub enum LosslessRequest {
    /// `LOSSLESS BOOTSTRAP`. Without addresses, the group consists of this node and its replicas.
    Bootstrap(Vec<HostPort>),
    /// `LOSSLESS ADD`.
    Add(HostPort),
    /// `LOSSLESS REMOVE`.
    Remove(RunId),
    /// `LOSSLESS DISABLE`.
    Disable,
    /// `LOSSLESS RECOVER`.
    Recover {
        /// The user has accepted the loss.
        is_forced: bool,
    },
    /// `LOSSLESS RESET`.
    Reset,
    /// `LOSSLESS RELOCATE`.
    Relocate(Vec<Voter>),
    /// `FAILOVER`, or a shutdown.
    Switchover {
        /// The address of the next primary, if the user has chosen one.
        target: Option<HostPort>,
        /// How long commands may wait.
        timeout: Option<Millis>,
    },
    /// `FAILOVER ABORT`.
    AbortSwitchover,
    /// `CLUSTER FAILOVER`.
    TakeOver,
}

/// The driver of lossless mode. No method waits for its thread.
pub trait LosslessService: Send + Sync {
    /// Passes a request to the driver, which replies to `waiter`.
    fn submit(&self, request: LosslessRequest, waiter: Option<Arc<Waiter>>);

    /// Takes over the connection of another voter. `unread` was received but not parsed.
    fn adopt_voter(&self, socket: Socket, unread: Vec<u8>);

    /// Writes the watermark for a log that is synced up to `end` and contains `marker`. The AOF writer calls this before
    /// it reports that offset as durable.
    fn record_synced(&self, marker: &Marker, end: Offset);

    /// Preserves the append-only file if it has committed writes that a snapshot with `marker` lacks.
    ///
    /// # Errors
    /// Returns the error of the disk. The snapshot must then not replace the data.
    fn retain_committed(&self, marker: &Marker) -> std::io::Result<()>;

    /// Makes the driver act on the current state.
    fn wake(&self);
}
