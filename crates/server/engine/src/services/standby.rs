//! The interface of the driver of active-passive replication.

use standby::ActivePassiveState;
use std::io;

/// The driver of active-passive replication.
pub trait StandbyService: Send + Sync {
    /// Makes the region state durable. Blocks until it is.
    ///
    /// # Errors
    /// Returns an error that names the file if it cannot be written.
    fn save(&self, state: &ActivePassiveState) -> io::Result<()>;

    /// Makes the driver act on the current state. Does not block.
    fn wake(&self);
}
