//! The evidence that a process has exited, on which fast failover acts without waiting for a timeout.
//!
//! Its connections have closed, and its port has refused two connections some time apart. An unreachable host refuses
//! nothing, and a server that drops its clients, or has too many, still listens.

use base::Millis;

/// The minimum interval between the two refused connections.
pub const REFUSAL_INTERVAL: Millis = Millis(50);

/// The times of the first and the last refused connection since the process was last in contact.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Refusals(Option<(Millis, Millis)>);

impl Refusals {
    /// Records a refused connection.
    pub fn record(&mut self, now: Millis) {
        self.0 = Some((self.0.map_or(now, |(first, _)| first), now));
    }

    /// Returns whether no connection has been refused.
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Returns whether the process has exited, provided that all connections with it are closed.
    pub fn show_exit(&self) -> bool {
        self.0.is_some_and(|(first, last)| last.since(first) >= REFUSAL_INTERVAL)
    }
}
