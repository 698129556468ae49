//! Actions that the state machine emits for its driver.
//!
//! The driver must perform actions strictly in the order in which [`crate::Cluster::poll_action`] returns them.
//! Messages that follow an [`Action::Save`] depend on the saved state being durable: a vote, an epoch or newly claimed
//! slots.

use base::HostPort;
use std::sync::Arc;

/// Identifies a connection. A state machine never reuses an ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LinkId(pub u64);

/// An operation for the driver to perform.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Write [`crate::Cluster::file`] durably if it has changed, and call `handle_saved` or `handle_save_failed` before
    /// performing any later action.
    Save,
    /// Apply the server's desired role, which has changed. See [`crate::Cluster::desired_role`].
    DesiredRole,
    /// Open a connection, then call `handle_connected`, `handle_refused` or `handle_closed`.
    Connect(LinkId, HostPort),
    /// Send a message.
    Send(LinkId, Arc<[u8]>),
    /// Close a connection that the state machine has already removed.
    Disconnect(LinkId),
    /// Deliver a Pub/Sub message from another node to local subscribers.
    Publish(crate::wire::Publication),
    /// Handle a step in moving subscribers, which the given node has sent.
    Subscribers(base::NodeId, crate::wire::SubscriberMove),
    /// Log a line.
    Log(Level, String),
}

/// The severity of a log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// The `debug` level of Redis.
    Debug,
    /// The `verbose` level of Redis.
    Verbose,
    /// The `notice` level of Redis.
    Notice,
    /// The `warning` level of Redis, for conditions that need an operator's attention.
    Warning,
}
