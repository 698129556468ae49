//! The state of a connection that is absent from its event loop, because its command runs on a replaced thread.

use crate::connection::Connection;
use engine::connections::mailbox::Message;
use engine::context::Outcome;
use engine::forwarding::Forward;

/// A slow command that has finished on a replaced thread.
pub(super) struct FinishedCommand {
    pub(super) slot: usize,
    pub(super) connection: Box<Connection>,
    pub(super) outcome: Outcome,
    pub(super) forward: Option<Box<Forward>>,
    /// The parked request waits for memory.
    pub(super) is_deferred: bool,
}

/// The messages for a connection whose command runs on a replaced thread.
pub(super) struct DeferredMail {
    pub(super) slot: usize,
    pub(super) client: u64,
    pub(super) messages: Vec<Message>,
    pub(super) push_bytes: usize,
}
