//! A test node with the built-in commands.

use base::Offset;
use engine::role::replication::ReplicaRow;
use psync::primary::Channel;
use psync::primary::ReplicaState;
use std::ops::{Deref, DerefMut};
use testnode::TestNode;

pub(crate) use testnode::Contents;

/// A node with one session.
pub(crate) struct Server(TestNode);

impl Server {
    /// Creates an empty primary.
    pub(crate) fn new() -> Server {
        Server(TestNode::new(&crate::all(), &[]))
    }
}

impl Deref for Server {
    type Target = TestNode;

    fn deref(&self) -> &TestNode {
        &self.0
    }
}

impl DerefMut for Server {
    fn deref_mut(&mut self) -> &mut TestNode {
        &mut self.0
    }
}

/// Returns the INFO and ROLE entry of a replica that has no lag.
pub(crate) fn replica_row(port: u16, state: ReplicaState, offset: Offset) -> ReplicaRow {
    ReplicaRow {
        host: "127.0.0.1".into(),
        port,
        state,
        channel: Channel::Only,
        offset,
        durable: None,
        acked_at: None,
        lag_bytes: 0,
        is_trusted: true,
    }
}
