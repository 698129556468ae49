//! Passes large strings between an event loop and the keyspace without copying them.
//!
//! The event loop lends the buffer of a large request, and a command can store that buffer as the value. In the other
//! direction, a command writes only the header of its reply, and the event loop sends the value from the keyspace's
//! allocation.

use std::sync::Arc;
pub use values::string::{SHARED_BYTES_MIN, SharedBytes};

/// The large values of the command that a worker is running.
#[derive(Debug, Default)]
pub struct LargeValues {
    /// The buffer that contains the request, if it is lent.
    pub request: Option<Arc<Vec<u8>>>,
    /// Whether the worker's owner takes `reply` after each command.
    pub is_reply_taken: bool,
    /// The contents of the bulk string whose header ends the output. The line ending is still to be written.
    pub reply: Option<SharedBytes>,
    /// The keys that a [long read](crate::context::long_read) has reserved.
    pub(crate) reserved_keys: Vec<Box<[u8]>>,
}
