//! Exclusive access for work that can wait, such as CONFIG SET or the start of a snapshot.
//!
//! A thread that waits for exclusive access keeps all clients out. Behind a slow command, that would stop the server for as
//! long as that command runs. So such work makes short attempts, and lets the clients continue between them. The attempts
//! grow with the total wait, so the work also gets its turn among slow commands that overlap forever.

pub(crate) mod wait;

use crate::node::Node;
use base::clock;
use keyspace::Exclusive;

impl Node {
    /// Acquires exclusive access, unless a slow command or a long script is running. The caller must be outside a request
    /// batch, and must retry soon after `None`.
    pub fn exclusive_when_quick(&self) -> Option<Exclusive<'_>> {
        let lock = &self.data().keyspace().global_lock;
        let slow_commands = self.connections().loops().slow_commands();
        let wait = &slow_commands.exclusive_wait;
        // Attempts are spaced and limited only while a slow command is running. Any other command leaves its batch
        // soon.
        let is_contended = slow_commands.any_detached() && lock.has_readers();
        let deadline = wait.begin_attempt(clock::monotonic(), is_contended)?;
        let is_late = || slow_commands.any_detached() && clock::monotonic() > deadline;
        let exclusive = lock.try_exclusive_unless(is_late);
        // A long script makes the attempt fail without keeping clients out, so that time must not lengthen later
        // attempts.
        if exclusive.is_some() || lock.is_reserved() {
            wait.end();
        }
        exclusive
    }
}
