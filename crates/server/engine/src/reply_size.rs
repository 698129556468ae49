//! Limits the size of replies that a request can amplify, such as `MGET` with a repeated key or `SRANDMEMBER` with a
//! huge negative count. A request of a few bytes could otherwise exhaust memory.

use crate::connections::client::ClientInfo;
use crate::error::CommandError;
use crate::node::Node;

/// Replies up to this size are always allowed, subject to the output buffer limit.
pub const REPLY_BYTES: usize = 512 << 20;
/// The size is checked whenever the reply has grown by this many bytes.
const STEP_BYTES: usize = 1 << 20;

/// Tracks the size of one reply while it is written.
#[derive(Debug)]
pub struct ReplySizeLimit {
    start: usize,
    next_check_at: usize,
}

impl ReplySizeLimit {
    /// Starts tracking a reply that begins at `position` in its connection's output.
    pub fn from(position: usize) -> ReplySizeLimit {
        ReplySizeLimit { start: position, next_check_at: STEP_BYTES }
    }

    /// Checks the reply to `client`, which has reached `position`. Call this between elements.
    ///
    /// # Errors
    /// Returns `OutputLimit`, which closes the connection, or `ReplyTooLong` if the reply exceeds both [`REPLY_BYTES`]
    /// and all other memory in use.
    #[inline]
    pub fn check(
        &mut self,
        node: &Node,
        client: &ClientInfo,
        position: usize,
    ) -> Result<(), CommandError> {
        if position < self.next_check_at { Ok(()) } else { self.measure(node, client, position) }
    }

    #[cold]
    fn measure(
        &mut self,
        node: &Node,
        client: &ClientInfo,
        position: usize,
    ) -> Result<(), CommandError> {
        self.next_check_at = position.saturating_add(STEP_BYTES);
        if position > hard_limit(node, client) {
            return Err(CommandError::OutputLimit);
        }
        let len = position - self.start;
        // Used memory includes the reply itself.
        let is_more_than_all = || len as u64 > crate::memory::usage::used_memory() / 2;
        if len > REPLY_BYTES && is_more_than_all() {
            return Err(CommandError::ReplyTooLong);
        }
        Ok(())
    }
}

/// Returns the hard output buffer limit, above which the connection is closed.
pub fn hard_limit(node: &Node, client: &ClientInfo) -> usize {
    let limits = node.settings().client_output_buffer_limit.get();
    let hard = usize::try_from(client.output_limit(&limits).hard_bytes);
    hard.ok().filter(|&bytes| bytes > 0).unwrap_or(usize::MAX)
}
