//! Distinguishes a slow server from a hung one, for Sentinel, Cluster and lossless mode alike.
//!
//! A slow command is no failure: a spare thread continues its event loop, and health checks wait for none of its locks.
//! A server is *hung* once an event loop has been unable to serve its clients for `hang-timeout`.

use crate::gates::BUSY;
use crate::node::Node;
use base::Millis;

impl Node {
    /// Returns the longest time for which an event loop has not served its clients.
    pub fn unresponsive_for(&self, now: Millis) -> Millis {
        let mailboxes = self.connections().loops().mailboxes().iter();
        now.since(mailboxes.filter_map(|mailbox| mailbox.served_at()).min().unwrap_or(now))
    }

    /// Returns whether the server must fail its health checks.
    pub fn is_hung(&self, now: Millis) -> bool {
        self.unresponsive_for(now).0 > self.settings().hang_timeout.count()
    }

    /// Returns whether a slow command or script is running, whose locks a health check must not wait for.
    pub fn has_slow_command(&self) -> bool {
        self.connections().loops().slow_commands().any()
    }

    /// Returns whether a long script keeps all clients from their keys.
    pub fn is_blocked_by_script(&self) -> bool {
        self.active_gates() & BUSY != 0
            || self.data().reservations().holds_all() && self.has_slow_command()
    }
}
