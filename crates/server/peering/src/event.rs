//! The messages that other threads send to the `region` thread.

use engine::connections::blocking::Waiter;
use engine::services::PeeringRequest;
use std::sync::Arc;

/// A message to the thread.
#[derive(Debug)]
pub(crate) enum Event {
    /// The journal has writes, or the term has changed.
    Written,
    Request(PeeringRequest, Arc<Waiter>),
    Link(u64, LinkEvent),
}

/// What has happened to a link.
#[derive(Debug)]
pub(crate) enum LinkEvent {
    /// The connection with this number has been established and authenticated.
    Connected(u64),
    /// The reply to the oldest request, and the number of bytes that the request had.
    Reply(resp::Value, usize),
    /// The connection, or the attempt, has failed.
    Failed(String),
}
