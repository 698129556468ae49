//! The link between a request and the thread that [pins](super::pinning) its values.

use super::key::TierKey;
use std::any::Any;
use std::sync::mpsc::{self, Receiver, Sender};

/// Keeps the values of a request in memory until it is dropped.
#[derive(Debug)]
pub(crate) struct Lease(Sender<()>);

/// The keys of a [`Lease`], before they are loaded.
#[derive(Debug)]
pub(crate) struct LeaseRequest {
    pub(super) keys: Vec<TierKey>,
    pub(super) bytes: u64,
    pub(super) end: Receiver<()>,
}

/// A request, and an object that notifies the requester when it is dropped.
pub(super) type LeaseJob = (LeaseRequest, Box<dyn Any + Send>);

impl Lease {
    /// Creates a lease on `keys`, whose cold values need `bytes` of memory.
    pub(crate) fn new(keys: Vec<TierKey>, bytes: u64) -> (Lease, LeaseRequest) {
        let (sender, end) = mpsc::channel();
        (Lease(sender), LeaseRequest { keys, bytes, end })
    }

    /// Ends the lease, and returns whether it was still valid.
    pub(crate) fn end(self) -> bool {
        self.0.send(()).is_ok()
    }
}
